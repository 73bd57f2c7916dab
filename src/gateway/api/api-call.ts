/** One call of a client, whatever its protocol. */
import { DpsError, TIMER_MS_MAX } from '../../base/index.js'
import {
  callersSpanOf,
  isRequestId,
  newRequestId,
  newTraceId,
  traceIdOf,
} from '../../observability/index.js'
import {
  type Action,
  authorise,
  EVERYTHING,
  NOBODY,
  type Principal,
  type Verb,
} from '../access/principal.js'

export interface ApiCallInit {
  /** Name for metrics and log lines, for example `NodeService/Status` or `Http/get`. */
  name: string
  verb: Verb
  /** Empty if they are known only after the request was decoded. @default the call concerns everything */
  paths?: readonly string[] | undefined
  /** Returns who makes the call. Throws when the caller is refused whatever it asks for. */
  authenticate(): Principal | Promise<Principal>
  /** The connection on which the call arrived. */
  connection: object
  /** The network address of the sender. */
  from: string
  /** Whether the call certainly changes nothing, although its verb allows it. @default false */
  isSafe?: boolean | undefined
  /**
   * Set if the client accepts an answer from this node's replica while there is no quorum. Tells the client that changes
   * after `sinceMs` (since the epoch) may be missing. Ignored for calls that may change something.
   */
  reportStale?: ((sinceMs: number) => void) | undefined
  /** As the client sent them. Invalid ones are replaced. */
  requestId: unknown
  /** Header of W3C Trace Context. */
  traceparent: unknown
  /** The call fails after this time. Absent: it may take any time. */
  timeoutMs: number | undefined
}

/** Passed to the services behind the API. */
export interface ServiceOptions {
  /** Aborts when the client disconnects or cancels, the deadline passes, or the node stops. */
  readonly signal: AbortSignal
  readonly requestId: string
  readonly traceId: string
  /** Allows stale reads of the metadata. Set by the runner. */
  onStale?: () => void
}

/** The verbs of calls that change no files. */
const READING: ReadonlySet<Verb> = new Set(['read', 'guest', 'view'])

export class ApiCall implements Action {
  readonly name: string
  readonly verb: Verb
  readonly connection: object
  readonly from: string
  readonly isSafe: boolean
  /** Undefined if the call must not get a stale answer. */
  readonly reportStale: ApiCallInit['reportStale']
  /** For the audit log: the name of a changed user, node or other thing without a path. Must not contain secrets. */
  subject = ''
  readonly options: ServiceOptions
  /** These two are on the clock of `performance.now()`. */
  readonly startedMs: number = performance.now()
  readonly authenticate: () => Principal | Promise<Principal>
  deadlineMs: number
  /** `NOBODY` until the call runs. */
  principal: Principal = NOBODY
  /** Called by {@link cancel}. Set by the runner. */
  onCancel: ((reason: DpsError) => void) | undefined
  /** The span of the client that contains this call, if it has said so. */
  readonly callersSpan: string | undefined
  /** Set by the runner. A call that is over can't be cancelled. */
  isOver = false
  /** Returns the error as the caller should get it. Set by the runner, for protocols that send errors themselves. */
  explain: (thrown: unknown) => unknown = asItIs
  readonly #controller = new AbortController()
  readonly #timeoutMs: number | undefined
  #paths: readonly string[]
  #isFiltered = false
  #isPublic = false
  #hasExpiringRights = false

  constructor(init: ApiCallInit) {
    const { name, verb, paths, connection, requestId, traceparent, timeoutMs } = init
    this.name = name
    this.verb = verb
    this.connection = connection
    this.from = init.from
    this.isSafe = init.isSafe ?? false
    this.reportStale = this.isSafe || READING.has(verb) ? init.reportStale : undefined
    this.authenticate = init.authenticate
    this.options = {
      signal: this.#controller.signal,
      requestId: isRequestId(requestId) ? requestId : newRequestId(),
      traceId: traceIdOf(traceparent) ?? newTraceId(),
    }
    this.callersSpan = callersSpanOf(traceparent)
    this.#paths = paths ?? EVERYTHING
    this.#timeoutMs = timeoutMs
    this.deadlineMs =
      timeoutMs === undefined
        ? Number.POSITIVE_INFINITY
        : this.startedMs + Math.min(timeoutMs, TIMER_MS_MAX)
  }

  get paths(): readonly string[] {
    return this.#paths
  }

  get isPublic(): boolean {
    return this.#isPublic
  }

  get isFiltered(): boolean {
    return this.#isFiltered
  }

  /**
   * Adds the paths that the call reads or changes, when they are known only after the request was
   * decoded. @throws like {@link authorise}
   *
   * @param isFiltered see {@link Action}
   */
  usePaths(paths: readonly string[], isFiltered = false): void {
    this.#paths = paths
    this.#isFiltered = isFiltered
    this.#isPublic = false
    authorise(this.principal, this)
  }

  /** Like {@link usePaths}, for paths at which a bucket allows this call to everybody. */
  usePublicPaths(paths: readonly string[]): void {
    this.#paths = paths
    this.#isPublic = true
    authorise(this.principal, this)
  }

  /** Ends the call with `reason`. Its handler learns it from the signal. */
  cancel(reason: DpsError): void {
    if (this.isOver || this.#controller.signal.aborted) return
    this.onCancel?.(reason)
    this.#controller.abort(reason)
  }

  /** Ends the call when the rights of its sender end, `leftMs` from now. */
  limitTo(leftMs: number): void {
    const endMs = performance.now() + leftMs
    if (endMs >= this.deadlineMs) return
    this.deadlineMs = endMs
    this.#hasExpiringRights = true
  }

  expire(): void {
    if (this.#hasExpiringRights) {
      this.cancel(new DpsError('UNAUTHENTICATED', 'the token has expired'))
      return
    }
    this.cancel(new DpsError('DEADLINE_EXCEEDED', `not done within ${this.#timeoutMs} ms`))
  }
}

function asItIs(thrown: unknown): unknown {
  return thrown
}
