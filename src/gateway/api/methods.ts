/** The methods of the API's services, independent of the protocol of a call. */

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
import { DpsError } from '../../base/index.js'
import { fromWire, type Init, type Plain, toWire } from '../../contract/index.js'
import { EVERYTHING, type Verb } from '../access/principal.js'
import type { ApiCall, AuditKind } from './api-call.js'
import { map } from './progress.js'
import { checkItems, DEFAULT_SIZE, type MethodSize } from './sizes.js'

/** A service: one record for each of its methods. A new method doesn't compile without its record. */
export type ServiceMethods<S extends DescService> = {
  [M in keyof S['method']]: MethodRecord<S['method'][M]>
}

interface MethodRecord<M extends DescMethod> {
  /** The right that the caller needs. */
  readonly verb: Verb
  /** The paths of the namespace that a call uses. Without them it concerns everything, so people who may use only some folders can't make it. */
  readonly paths?: (request: Plain<M['input']>) => readonly string[]
  /**
   * True if the method reads only within `call.scope`. Then people who may use only some folders may also ask for the
   * folders that lead to theirs.
   */
  readonly isScoped?: true
  /** The paths that a call only reads, although it changes its `paths`. */
  readonly sources?: (request: Plain<M['input']>) => readonly string[]
  /** True if the method changes everything below its paths, and no commit with the caller's rights checks that. */
  readonly isRecursive?: true
  /** @default {@link DEFAULT_SIZE} */
  readonly size?: Partial<MethodSize<Plain<M['input']>>>
  readonly audit?: AuditKind
  /** True if the method may wait for as long as the cluster makes room for its bytes. The node then sets it no deadline. */
  readonly waitsForRoom?: true
  /** Does the work. It passes `call.options` on, and throws a `DpsError` when it fails. */
  readonly run: RunOf<M>
}

/** For methods that show nothing of the files, or check their paths themselves. */
export const noPaths = () => []
export const topFolder = () => ['/']
export const itsPath = ({ path }: { path: string }) => [path]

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

/** Unknown fields would take a hundred times their size. */
export const BINARY_OPTIONS = { readUnknownFields: false }

export class ApiMethod {
  /** Name for metrics and log lines: `NodeService/Status`. */
  readonly name: string
  readonly desc: DescMethod
  readonly verb: Verb
  readonly size: MethodSize
  readonly audit: AuditKind | undefined
  readonly waitsForRoom: boolean
  /** False for gRPC's own services, whose handlers use the messages as they are. */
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

  get isUnary(): boolean {
    return this.desc.methodKind === 'unary'
  }

  /** Whether the client sends any number of messages, and gets one answer. */
  get isUpload(): boolean {
    return this.desc.methodKind === 'client_streaming'
  }

  /** The paths of a call before its request is decoded. */
  get firstPaths(): readonly string[] {
    return this.#record.paths === undefined ? EVERYTHING : []
  }

  /** Whether the method changes nothing. */
  get isSafe(): boolean {
    return this.desc.idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS
  }

  /** Returns an answer for {@link toWire}, or a promise of it; for a stream an async iterable. */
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

  toWire(answer: unknown): AnyMessage {
    const { output } = this.desc
    if (!this.#isMapped) return create(output, answer as never)
    return toWire(output.name, answer as object) as AnyMessage
  }

  /** Answers a unary call whose messages are binary. The bytes of `message` are decoded at once. */
  async answer(message: Uint8Array, call: ApiCall): Promise<Uint8Array> {
    checkItems(message, this.size)
    const request = this.#decode(message)
    const waiting = call.memory.reserveRequest(this.size.workBytes, call.options)
    if (waiting !== undefined) await waiting
    return toBinary(this.desc.output, this.toWire(await this.invoke(request, call)))
  }

  /** Runs the method as soon as there is memory for its answer. */
  #runWithRoom(request: AnyMessage, call: ApiCall): unknown {
    const { answerBytes } = this.size
    const bytes = typeof answerBytes === 'number' ? answerBytes : answerBytes(request as never)
    const waiting = call.memory.reserveAnswer(bytes, call.options)
    if (waiting === undefined) return this.#record.run(request, call)
    const answer = waiting.then(() => this.#record.run(request, call))
    if (this.isUnary) return answer
    // The stream may be closed before it is read.
    answer.catch(() => {})
    return laterStream(answer)
  }

  #decode(bytes: Uint8Array): AnyMessage {
    try {
      return fromBinary(this.desc.input, bytes, BINARY_OPTIONS)
    } catch (cause) {
      const what = `api: not a message of ${this.desc.name}`
      throw new DpsError('INVALID_ARGUMENT', what, { cause })
    }
  }
}

/** Fields that name what a method changes if it isn't a path. No secret has one of these names. */
const SUBJECT_FIELDS = ['name', 'node', 'peer', 'id', 'disk', 'cid', 'addr']

/** For the audit log. */
function subjectOf(request: AnyMessage): string {
  const fields = request as unknown as Record<string, unknown>
  const found = SUBJECT_FIELDS.map((name) => fields[name])
  return found.find((value) => typeof value === 'string' && value !== '')?.toString() ?? ''
}

async function* laterStream(answers: Promise<unknown>) {
  yield* (await answers) as AsyncIterable<unknown>
}

export function methodsOf<S extends DescService>(
  service: S,
  records: ServiceMethods<S>,
): ApiMethod[] {
  return service.methods.map((desc) => new ApiMethod(desc, records[desc.localName] as AnyRecord))
}
