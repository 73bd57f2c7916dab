/** A single client call, independent of the protocol that carried it. */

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
 * Special handling of a call in the audit log:
 *
 * - `continued`: the call continues one that is already logged, such as the call that opened the
 *   file or started the upload
 * - `private`: the call concerns only the caller, and admins can read the log
 * - `stepwise`: the call changes many entries one at a time, so it may have made changes even if it
 *   fails
 */
export type AuditKind = 'continued' | 'private' | 'stepwise'

export interface ApiCallInit {
  /** Name for metrics and log lines, for example `NodeService/Status` or `Http/get`. */
  name: string
  verb: Verb
  /**
   * Paths that the call accesses. Empty if they are not known until the request is decoded.
   *
   * @default the call affects everything
   */
  paths?: readonly string[] | undefined
  /** Authenticates the caller. Throws if the caller must be rejected regardless of the request. */
  authenticate(): Principal | Promise<Principal>
  /** The connection on which the call arrived. */
  connection: object
  /**
   * Handle for disconnecting the client if it stalls. Without it, a stalled client keeps its
   * memory.
   */
  client?: AwaitedClient | undefined
  /**
   * Number of request bytes that are already in memory, or that may arrive before the handler reads
   * them.
   *
   * @default 0
   */
  arrivingBytes?: number | undefined
  /**
   * How the call goes through admission control:
   * - `once`: it is admitted after authentication
   * - `twice`: it is also admitted as a stranger's call during authentication, because the client
   *   controls how long that takes
   * - `always`: it is never rejected, because it costs nothing or its protocol has already waited
   *   for capacity
   *
   * @default 'once'
   */
  admission?: 'once' | 'twice' | 'always' | undefined
  /** The network address of the sender. */
  from: string
  /**
   * Whether the call is guaranteed to change nothing, even though its verb allows changes.
   *
   * @default false
   */
  isSafe?: boolean | undefined
  audit?: AuditKind | undefined
  /**
   * Tells the client that the response may be missing changes made after `sinceMs` (milliseconds
   * since the epoch). Set only if the client accepts a stale read from this node's replica while
   * there is no quorum. Ignored for calls that may change something.
   */
  reportStale?: ((sinceMs: number) => void) | undefined
  /** The request id as the client sent it. An invalid id is replaced with a new one. */
  requestId: unknown
  /** The W3C Trace Context header as the client sent it. */
  traceparent: unknown
  /** Timeout of the call in milliseconds, or undefined for no timeout. */
  timeoutMs: number | undefined
}

/** Per-call options that are passed to the services behind the API. */
export interface ServiceOptions extends CallerOptions {
  /** Aborts when the client disconnects or cancels, the deadline passes, or the node stops. */
  readonly signal: AbortSignal
  readonly requestId: string
  readonly traceId: string
  /**
   * Callback that reports a stale read of the metadata. The runner sets it if stale reads are
   * allowed.
   */
  onStale?: () => void
  /** Returns the caller's identity, for commands that are recorded in the cluster's audit log. */
  actor(): Actor
}

/** The verbs of calls that don't change any files. */
export const READING: ReadonlySet<Verb> = new Set(['read', 'guest', 'view'])

/**
 * Placeholder memory account for calls that have not been admitted. It is not part of any server's
 * budget.
 */
const UNCOUNTED = new CallMemory(new MemoryBudget(), { name: '' })

/** The state of one call: its caller, paths, deadline, cancellation signal and memory account. */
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
  /** Reports a stale read to the client. Undefined if the call must not be served stale data. */
  readonly reportStale: ApiCallInit['reportStale']
  /**
   * Name of the user, node or other pathless resource that the call changes, for the audit log.
   * Must not contain secrets.
   */
  subject = ''
  /**
   * Id of the call's entries in the cluster's audit log. Set once the call has proposed an audited
   * command.
   */
  auditId: string | undefined
  readonly options: ServiceOptions
  /** Start time of the call, from `performance.now()`. */
  readonly startedMs: number = performance.now()
  readonly authenticate: () => Principal | Promise<Principal>
  /**
   * The call's deadline, or undefined if it has none. The runner clears it when the call finishes.
   */
  deadline: Deadline | undefined
  /** The authenticated caller. It is `NOBODY` until the call runs. */
  principal: Principal = NOBODY
  /**
   * The call's memory account, set by the runner. The protocol calls its `releaseResponse` method
   * once the response is sent.
   */
  memory = UNCOUNTED
  /** Called by {@link cancel}. Set by the runner. */
  onCancel: ((reason: DpsError) => void) | undefined
  /** Id of the client's parent span, if the client sent one. */
  readonly callersSpan: string | undefined
  /**
   * Whether the call keeps running after its caller's rights have changed. A call that may itself
   * change them, such as a move of one of the caller's folders, sets this so that it can respond.
   */
  outlivesRights = false
  /** Whether the call has finished, after which it can't be cancelled. Set by the runner. */
  isOver = false
  /**
   * Converts an error into the form that the caller should see. Set by the runner, for protocols
   * that send errors themselves.
   */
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
    // Don't use the request id, because the caller controls it.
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

  /** The folders that this call may read, or undefined if the caller can see everything. */
  get scope(): Scope | undefined {
    return seesEverything(this.principal) ? undefined : this.principal.paths
  }

  /** The party that a long upload's memory is charged to. Undefined for the node's owner. */
  get limitedParty(): Party | undefined {
    return this.options.caller && this.memory.party
  }

  /** Whether the call is allowed because a public bucket grants everyone access to its paths. */
  get isPublic(): boolean {
    return this.#isPublic
  }

  /**
   * Sets the paths that the call reads or changes, and authorizes them. Use this if the paths are
   * not known until the request is decoded.
   *
   * @throws the same errors as {@link authorise}
   */
  usePaths(paths: readonly string[], use: PathUse = {}): void {
    this.#paths = paths
    this.#use = use
    this.#isPublic = false
    this.authorise()
  }

  /**
   * Sets the call's paths like {@link usePaths}, but skips the path check. Use this if a public
   * bucket allows the call for everyone.
   */
  usePublicPaths(paths: readonly string[]): void {
    this.#paths = paths
    this.#isPublic = true
    this.authorise()
  }

  /**
   * Checks the principal's rights, and stores the caller in the options so that the rights are
   * checked again when each metadata command commits.
   *
   * @throws the same errors as {@link authorise}
   */
  authorise(): void {
    const action = { ...this.#use, verb: this.verb, paths: this.#paths, isPublic: this.#isPublic }
    authorise(this.principal, action)
    const caller = callerOf(this.principal, action)
    if (caller !== undefined) this.options.caller = caller
  }

  /**
   * Switches the call to a principal with other folders, and returns true. Returns false if that
   * principal may not make the call, or if the call depends on all of the caller's folders.
   */
  continueAs(principal: Principal): boolean {
    if (this.#use.isScoped || this.#paths.length === 0) return false
    try {
      authorise(principal, { ...this.#use, verb: this.verb, paths: this.#paths })
    } catch {
      return false
    }
    this.principal = principal
    return true
  }

  /** Cancels the call with `reason`, which aborts the signal passed to its handler. */
  cancel(reason: DpsError): void {
    if (this.isOver || this.#controller.signal.aborted) return
    this.onCancel?.(reason)
    this.#controller.abort(reason)
  }

  /**
   * Starts a timer that cancels the call when it times out or the caller's rights expire, whichever
   * comes first.
   *
   * @param rightsMs time until the caller's rights expire, in milliseconds
   */
  beginDeadline(rightsMs: number, fromMs = this.startedMs): void {
    this.#rightsEndMs = performance.now() + rightsMs
    const leftMs = fromMs + (this.#timeoutMs ?? Infinity) - performance.now()
    if (Math.min(leftMs, rightsMs) === Infinity) return
    const errorOf = () =>
      rightsMs < leftMs
        ? new DpsError('UNAUTHENTICATED', 'the token has expired')
        : new DpsError('DEADLINE_EXCEEDED', `timed out after ${this.#timeoutMs} ms`)
    this.deadline = new Deadline(Math.min(leftMs, rightsMs), { errorOf })
    this.deadline.onExpired((reason) => this.cancel(reason as DpsError))
  }

  /** Restarts the call's timeout. Call this when more of the request has arrived. */
  renewDeadline(): void {
    if (this.deadline === undefined || this.isOver) return
    this.deadline.clear()
    this.beginDeadline(this.#rightsEndMs - performance.now(), performance.now())
  }
}

function asItIs(thrown: unknown): unknown {
  return thrown
}
