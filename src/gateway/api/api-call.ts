/** One call of a client, whatever its protocol. */

import { Deadline, DpsError, type Party } from '../../base/index.js'
import type { Actor, CallerOptions, Scope } from '../../metadata/index.js'
import {
  callersSpanOf,
  isRequestId,
  newRequestId,
  newTraceId,
  traceIdOf,
} from '../../observability/index.js'
import {
  authorise,
  callerOf,
  EVERYTHING,
  NOBODY,
  type PathUse,
  type Principal,
  partyOf,
  seesEverything,
  type Verb,
} from '../access/principal.js'
import { type AwaitedClient, CallMemory, MemoryBudget } from '../limits/budget.js'

/**
 * How the audit log treats a call, if not as usual.
 *
 * - `continued`: it continues another call, which is in the log: that one has opened the file, or begun the upload
 * - `private`: it concerns nobody but the caller. Admins read the log
 * - `stepwise`: it changes many entries one after another, so each of its errors may follow changes
 */
export type AuditKind = 'continued' | 'private' | 'stepwise'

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
  /** Without it, a client that stalls keeps its memory. */
  client?: AwaitedClient | undefined
  /** Bytes of the request that are in memory, or may arrive before the handler asks for them. @default 0 */
  arrivingBytes?: number | undefined
  /**
   * `always`: the call is never refused, because it costs nothing or its protocol has waited for room.
   * `twice`: also as a stranger's call while it is authenticated, because its client decides how long that takes.
   * @default 'once'
   */
  admission?: 'once' | 'twice' | 'always' | undefined
  /** The network address of the sender. */
  from: string
  /** Whether the call certainly changes nothing, although its verb allows it. @default false */
  isSafe?: boolean | undefined
  audit?: AuditKind | undefined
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
export interface ServiceOptions extends CallerOptions {
  /** Aborts when the client disconnects or cancels, the deadline passes, or the node stops. */
  readonly signal: AbortSignal
  readonly requestId: string
  readonly traceId: string
  /** Allows stale reads of the metadata. Set by the runner. */
  onStale?: () => void
  /** The caller, for commands that the audit log of the cluster records. */
  actor(): Actor
}

/** The verbs of calls that change no files. */
const READING: ReadonlySet<Verb> = new Set(['read', 'guest', 'view'])

/** Belongs to no budget of a server. */
const UNCOUNTED = new CallMemory(new MemoryBudget(), { name: '' })

export class ApiCall {
  readonly name: string
  readonly verb: Verb
  readonly connection: object
  readonly client: AwaitedClient | undefined
  readonly arrivingBytes: number
  readonly admission: NonNullable<ApiCallInit['admission']>
  readonly from: string
  readonly isSafe: boolean
  readonly audit: AuditKind | undefined
  /** Undefined if the call must not get a stale answer. */
  readonly reportStale: ApiCallInit['reportStale']
  /** For the audit log: the name of a changed user, node or other thing without a path. Must not contain secrets. */
  subject = ''
  /** Set when the call has proposed a command for the audit log of the cluster. Its entries there have this id. */
  auditId: string | undefined
  readonly options: ServiceOptions
  /** On the clock of `performance.now()`. */
  readonly startedMs: number = performance.now()
  readonly authenticate: () => Principal | Promise<Principal>
  /** Undefined if the call may take any time. The runner clears it. */
  deadline: Deadline | undefined
  /** `NOBODY` until the call runs. */
  principal: Principal = NOBODY
  /** Set by the runner. The protocol calls `endAnswer`. */
  memory = UNCOUNTED
  /** Called by {@link cancel}. Set by the runner. */
  onCancel: ((reason: DpsError) => void) | undefined
  /** The span of the client that contains this call, if it has said so. */
  readonly callersSpan: string | undefined
  /** Set by a call that may end the rights of its own caller, and must still answer. */
  outlivesRights = false
  /** Set by the runner. A call that is over can't be cancelled. */
  isOver = false
  /** Returns the error as the caller should get it. Set by the runner, for protocols that send errors themselves. */
  explain: (thrown: unknown) => unknown = asItIs
  readonly #controller = new AbortController()
  readonly #timeoutMs: number | undefined
  #paths: readonly string[]
  #use: PathUse = {}
  #isPublic = false
  #rightsEndMs = Infinity

  constructor(init: ApiCallInit) {
    const { name, verb, paths, connection, requestId, traceparent, timeoutMs } = init
    this.name = name
    this.verb = verb
    this.connection = connection
    this.client = init.client
    this.arrivingBytes = init.arrivingBytes ?? 0
    this.admission = init.admission ?? 'once'
    this.from = init.from
    this.audit = init.audit
    this.isSafe = init.isSafe ?? false
    this.reportStale = this.isSafe || READING.has(verb) ? init.reportStale : undefined
    this.authenticate = init.authenticate
    this.options = {
      signal: this.#controller.signal,
      requestId: isRequestId(requestId) ? requestId : newRequestId(),
      traceId: traceIdOf(traceparent) ?? newTraceId(),
      actor: () => this.#actor(),
    }
    this.callersSpan = callersSpanOf(traceparent)
    this.#paths = paths ?? EVERYTHING
    this.#timeoutMs = timeoutMs
  }

  #actor(): Actor {
    const { principal, from } = this
    // Not the id of the request, which the caller chooses.
    this.auditId ??= newRequestId()
    return {
      who: principal.name,
      account: partyOf(principal, from).name,
      from,
      callId: this.auditId,
    }
  }

  /** All paths that the call reads or changes. */
  get paths(): readonly string[] {
    const { sources } = this.#use
    return sources === undefined ? this.#paths : [...sources, ...this.#paths]
  }

  /** The folders within which this call must read. Undefined if the caller may see everything. */
  get scope(): Scope | undefined {
    return seesEverything(this.principal) ? undefined : this.principal.paths
  }

  /** Whose share of the memory a long upload uses. Undefined for the owner of the node. */
  get limitedParty(): Party | undefined {
    return this.options.caller && this.memory.party
  }

  get isPublic(): boolean {
    return this.#isPublic
  }

  /**
   * Adds the paths that the call reads or changes, when they are known only after the request was
   * decoded. @throws like {@link authorise}
   */
  usePaths(paths: readonly string[], use: PathUse = {}): void {
    this.#paths = paths
    this.#use = use
    this.#isPublic = false
    this.authorise()
  }

  /** Like {@link usePaths}, for paths at which a bucket allows this call to everybody. */
  usePublicPaths(paths: readonly string[]): void {
    this.#paths = paths
    this.#isPublic = true
    this.authorise()
  }

  /** Checks the rights of the principal, and has each command of the call check them again. @throws like {@link authorise} */
  authorise(): void {
    const action = { ...this.#use, verb: this.verb, paths: this.#paths, isPublic: this.#isPublic }
    authorise(this.principal, action)
    const caller = callerOf(this.principal, action)
    if (caller !== undefined) this.options.caller = caller
  }

  /** Ends the call with `reason`. Its handler learns it from the signal. */
  cancel(reason: DpsError): void {
    if (this.isOver || this.#controller.signal.aborted) return
    this.onCancel?.(reason)
    this.#controller.abort(reason)
  }

  /** Cancels the call after its timeout, or when its rights end. @param rightsMs for how long they last */
  beginDeadline(rightsMs: number, fromMs = this.startedMs): void {
    this.#rightsEndMs = performance.now() + rightsMs
    const leftMs = fromMs + (this.#timeoutMs ?? Infinity) - performance.now()
    if (Math.min(leftMs, rightsMs) === Infinity) return
    this.deadline = new Deadline(Math.min(leftMs, rightsMs), () =>
      rightsMs < leftMs
        ? new DpsError('UNAUTHENTICATED', 'the token has expired')
        : new DpsError('DEADLINE_EXCEEDED', `not done within ${this.#timeoutMs} ms`),
    )
    this.deadline.onPassed((reason) => this.cancel(reason as DpsError))
  }

  /** Lets the timeout begin again, because more of the request has arrived. */
  renewDeadline(): void {
    if (this.deadline === undefined || this.isOver) return
    this.deadline.clear()
    this.beginDeadline(this.#rightsEndMs - performance.now(), performance.now())
  }
}

function asItIs(thrown: unknown): unknown {
  return thrown
}
