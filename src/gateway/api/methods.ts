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
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from '@bufbuild/protobuf'
import { MethodOptions_IdempotencyLevel } from '@bufbuild/protobuf/wkt'
import { DpsError } from '../../base/index.js'
import { EVERYTHING, type Verb } from '../access/principal.js'
import type { ApiCall } from './api-call.js'
import { checkItems, type MethodSize, sizeOf } from './sizes.js'

/** The implementation of a service. Each method gets the decoded request and the call. */
export type ServiceMethods<S extends DescService> = {
  [M in keyof S['method']]: MethodOf<S['method'][M]>
}

type MethodOf<M extends DescMethod> =
  M extends DescMethodUnary<infer I, infer O>
    ? (
        request: MessageShape<I>,
        call: ApiCall,
      ) => Promise<MessageInitShape<O>> | MessageInitShape<O>
    : M extends DescMethodServerStreaming<infer I, infer O>
      ? (request: MessageShape<I>, call: ApiCall) => AsyncIterable<MessageInitShape<O>>
      : M extends DescMethodBiDiStreaming<infer I, infer O>
        ? (
            requests: AsyncIterable<MessageShape<I>>,
            call: ApiCall,
          ) => AsyncIterable<MessageInitShape<O>>
        : M extends DescMethodClientStreaming<infer I, infer O>
          ? (
              requests: AsyncIterable<MessageShape<I>>,
              call: ApiCall,
            ) => Promise<MessageInitShape<O>>
          : never

/**
 * The verb of each method, and the paths of the namespace that it uses. A method without paths concerns
 * everything, so people who may use only some folders can't call it.
 */
export type ServiceRights<S extends DescService> = {
  readonly [M in keyof S['method']]: Verb | MethodRights<S['method'][M]['input']>
}

interface MethodRights<I extends DescMessage> {
  readonly verb: Verb
  paths(request: MessageShape<I>): readonly string[]
  /**
   * True if the method reads only within `call.scope`. Then people who may use only some folders may also ask for the
   * folders that lead to theirs.
   */
  readonly isScoped?: true
}

type AnyMessage = MessageShape<DescMessage>
type Run = (request: AnyMessage, call: ApiCall) => unknown

/** Unknown fields would take a hundred times their size. */
export const BINARY_OPTIONS = { readUnknownFields: false }

export class ApiMethod {
  /** Name for metrics and log lines: `NodeService/Status`. */
  readonly name: string
  readonly desc: DescMethod
  readonly verb: Verb
  readonly size: MethodSize
  readonly #rights: MethodRights<DescMessage> | undefined
  readonly #run: Run

  constructor(desc: DescMethod, rights: Verb | MethodRights<DescMessage>, run: Run) {
    this.name = `${desc.parent.name}/${desc.name}`
    this.desc = desc
    this.size = sizeOf(this.name)
    this.verb = typeof rights === 'string' ? rights : rights.verb
    this.#rights = typeof rights === 'string' ? undefined : rights
    this.#run = run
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
    return this.#rights === undefined ? EVERYTHING : []
  }

  /** Whether the method changes nothing. */
  get isSafe(): boolean {
    return this.desc.idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS
  }

  /** Returns a message or a promise of it; for a stream an async iterable. */
  invoke(request: AnyMessage, call: ApiCall): unknown {
    const { paths, isScoped } = this.#rights ?? {}
    if (!this.isSafe) call.subject = subjectOf(request)
    if (paths !== undefined) call.usePaths(paths(request), isScoped)
    return this.#runWithRoom(request, call)
  }

  /** Answers a unary call whose messages are binary. The bytes of `message` are decoded at once. */
  async answer(message: Uint8Array, call: ApiCall): Promise<Uint8Array> {
    const { output } = this.desc
    checkItems(message, this.size)
    const request = this.#decode(message)
    const waiting = call.memory.reserveRequest(this.size.workBytes, call.options)
    if (waiting !== undefined) await waiting
    const answer = await this.invoke(request, call)
    return toBinary(output, create(output, answer as MessageInitShape<DescMessage>))
  }

  /** Runs the method as soon as there is memory for its answer. */
  #runWithRoom(request: AnyMessage, call: ApiCall): unknown {
    const { answerBytes } = this.size
    const bytes = typeof answerBytes === 'number' ? answerBytes : answerBytes(request as never)
    const waiting = call.memory.reserveAnswer(bytes, call.options)
    if (waiting === undefined) return this.#run(request, call)
    const answer = waiting.then(() => this.#run(request, call))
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
  rights: ServiceRights<S>,
  implementation: ServiceMethods<S>,
): ApiMethod[] {
  return service.methods.map((desc) => {
    const name = desc.localName as keyof S['method']
    return new ApiMethod(desc, rights[name] as Verb, implementation[name] as Run)
  })
}
