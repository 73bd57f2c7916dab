/** Protocol-independent representation of the API's service methods. */

import {
  create,
  type DescMessage,
  type DescMethod,
  type DescMethodBiDiStreaming,
  type DescMethodClientStreaming,
  type DescMethodServerStreaming,
  type DescMethodUnary,
  type DescService,
  fromBinary,
  type MessageShape,
  toBinary,
} from '@bufbuild/protobuf'
import { MethodOptions_IdempotencyLevel } from '@bufbuild/protobuf/wkt'
import { fromWire, type Init, type Plain, toWire } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { EVERYTHING, type Verb } from '../access/principal.js'
import type { ApiCall, AuditKind } from './api-call.js'
import { map } from './progress.js'
import { checkItems, DEFAULT_SIZE, type MethodSize } from './sizes.js'

/**
 * The implementation of a service, with one record per method. Adding a method without a record is
 * a compile error.
 */
export type ServiceMethods<S extends DescService> = {
  [M in keyof S['method']]: MethodRecord<S['method'][M]>
}

interface MethodRecord<M extends DescMethod> {
  /** The permission that the caller needs. */
  readonly verb: Verb
  /**
   * Returns the namespace paths that a call accesses. If omitted, the call affects everything, so
   * users limited to certain folders can't make it.
   */
  readonly paths?: (request: Plain<M['input']>) => readonly string[]
  /**
   * Whether the method limits its results to `call.scope`. If so, users limited to certain folders
   * may also read the ancestors of those folders.
   */
  readonly isScoped?: true
  /**
   * Returns additional paths that the call only reads, as opposed to the `paths` that it changes.
   */
  readonly sources?: (request: Plain<M['input']>) => readonly string[]
  /**
   * Whether the method affects everything below its paths. Set this if no commit checks the
   * caller's rights for each entry.
   */
  readonly isRecursive?: true
  /**
   * Request size limits and memory reservations of the method.
   *
   * @default {@link DEFAULT_SIZE}
   */
  readonly size?: Partial<MethodSize<Plain<M['input']>>>
  readonly audit?: AuditKind
  /**
   * Whether the method may wait indefinitely for the cluster to free up space for its data. Such
   * calls have no deadline.
   */
  readonly waitsForRoom?: true
  /**
   * The method's handler. It must pass `call.options` to the services that it calls, and throw a
   * `DpsError` on failure.
   */
  readonly run: RunOf<M>
}

/**
 * Path selector for methods that reveal nothing about files, or that authorize their paths
 * themselves.
 */
export const noPaths = () => []
/** Path selector for methods that access the root folder. */
export const topFolder = () => ['/']
/** Path selector for methods that access the `path` field of their request. */
export const requestPath = ({ path }: { path: string }) => [path]

type RunOf<M extends DescMethod> =
  M extends DescMethodUnary<infer I, infer O>
    ? (request: Plain<I>, call: ApiCall) => Promise<Init<Plain<O>>> | Init<Plain<O>>
    : M extends DescMethodServerStreaming<infer I, infer O>
      ? (request: Plain<I>, call: ApiCall) => AsyncIterable<Init<Plain<O>>>
      : M extends DescMethodBiDiStreaming<infer I, infer O>
        ? (requests: AsyncIterable<Plain<I>>, call: ApiCall) => AsyncIterable<Init<Plain<O>>>
        : M extends DescMethodClientStreaming<infer I, infer O>
          ? (requests: AsyncIterable<Plain<I>>, call: ApiCall) => Promise<Init<Plain<O>>>
          : never

type AnyMessage = MessageShape<DescMessage>
type AnyRecord = Omit<MethodRecord<DescMethod>, 'run'> & {
  run(request: AnyMessage, call: ApiCall): unknown
}

/**
 * Protobuf decoding options. Unknown fields are dropped, because keeping them would use a hundred
 * times their encoded size in memory.
 */
export const BINARY_OPTIONS = { readUnknownFields: false }

/**
 * One API method. Decodes and authorizes its requests, reserves memory, runs its handler and
 * encodes its responses.
 */
export class ApiMethod {
  /** Name for metrics and log lines, for example `NodeService/Status`. */
  readonly name: string
  readonly desc: DescMethod
  readonly verb: Verb
  readonly size: MethodSize
  readonly audit: AuditKind | undefined
  readonly waitsForRoom: boolean
  /**
   * Whether messages are converted to and from plain objects. The handlers of gRPC's built-in
   * services use them unconverted.
   */
  readonly #isMapped: boolean
  readonly #record: AnyRecord

  constructor(desc: DescMethod, record: AnyRecord) {
    this.name = `${desc.parent.name}/${desc.name}`
    this.desc = desc
    this.size = { ...DEFAULT_SIZE, ...record.size }
    this.verb = record.verb
    this.audit = record.audit
    this.waitsForRoom = record.waitsForRoom ?? false
    this.#isMapped = desc.parent.typeName.startsWith('dps.')
    this.#record = record
  }

  /** Whether the method takes a single request and returns a single response. */
  get isUnary(): boolean {
    return this.desc.methodKind === 'unary'
  }

  /**
   * Whether the method is client-streaming: the client sends any number of messages and gets one
   * response.
   */
  get isUpload(): boolean {
    return this.desc.methodKind === 'client_streaming'
  }

  /**
   * The paths to authorize before the request is decoded: everything, unless the method derives its
   * paths from the request.
   */
  get firstPaths(): readonly string[] {
    return this.#record.paths === undefined ? EVERYTHING : []
  }

  /** Whether the method is declared to have no side effects. */
  get isSafe(): boolean {
    return this.desc.idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS
  }

  /**
   * Authorizes the request's paths and runs the handler. Returns a response to pass to
   * {@link toWire}, a promise of one, or an async iterable of them for a stream.
   */
  invoke(received: AnyMessage, call: ApiCall): unknown {
    const plain = (message: object) => fromWire(this.desc.input.name, message)
    const convert = this.isUpload ? (all: never) => map(all, plain) : plain
    const request = this.#isMapped ? (convert(received as never) as AnyMessage) : received
    const { paths, sources, isScoped, isRecursive } = this.#record
    if (!this.isSafe) call.subject = subjectOf(request)
    if (paths !== undefined)
      call.usePaths(paths(request), { sources: sources?.(request), isScoped, isRecursive })
    return this.#runWithRoom(request, call)
  }

  /** Converts a handler's response to its protobuf message. */
  toWire(answer: unknown): AnyMessage {
    const { output } = this.desc
    if (!this.#isMapped) return create(output, answer as never)
    return toWire(output.name, answer as object) as AnyMessage
  }

  /**
   * Serves a unary call in the binary encoding and returns the encoded response. `message` is
   * decoded synchronously.
   */
  async serveUnary(message: Uint8Array, call: ApiCall): Promise<Uint8Array> {
    checkItems(message, this.size)
    const request = this.#decode(message)
    const waiting = call.memory.reserveRequest(this.size.workBytes, call.options)
    if (waiting !== undefined) await waiting
    return toBinary(this.desc.output, this.toWire(await this.invoke(request, call)))
  }

  /** Runs the handler as soon as memory has been reserved for its response. */
  #runWithRoom(request: AnyMessage, call: ApiCall): unknown {
    const { answerBytes } = this.size
    const bytes = typeof answerBytes === 'number' ? answerBytes : answerBytes(request as never)
    const waiting = call.memory.reserveResponse(bytes, call.options)
    if (waiting === undefined) return this.#record.run(request, call)
    const answer = waiting.then(() => this.#record.run(request, call))
    if (this.isUnary) return answer
    // Avoid an unhandled rejection if the stream is closed before it is read.
    answer.catch(() => {})
    return laterStream(answer)
  }

  #decode(bytes: Uint8Array): AnyMessage {
    try {
      return fromBinary(this.desc.input, bytes, BINARY_OPTIONS)
    } catch (cause) {
      const what = `api: malformed ${this.desc.name} request`
      throw new DpsError('INVALID_ARGUMENT', what, { cause })
    }
  }
}

/**
 * Names of the request fields that identify the resource that a method changes, if it isn't a path.
 * None of these fields ever holds a secret.
 */
const SUBJECT_FIELDS = ['name', 'node', 'peer', 'id', 'disk', 'cid', 'addr']

/** Returns the name of the resource that a request changes, for the audit log. */
function subjectOf(request: AnyMessage): string {
  const fields = request as unknown as Record<string, unknown>
  const found = SUBJECT_FIELDS.map((name) => fields[name])
  return found.find((value) => typeof value === 'string' && value !== '')?.toString() ?? ''
}

async function* laterStream(answers: Promise<unknown>) {
  yield* (await answers) as AsyncIterable<unknown>
}

/** Pairs each method of a service definition with its implementation. */
export function methodsOf<S extends DescService>(
  service: S,
  records: ServiceMethods<S>,
): ApiMethod[] {
  return service.methods.map((desc) => new ApiMethod(desc, records[desc.localName] as AnyRecord))
}
