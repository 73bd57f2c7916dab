/** The mount's connection to the node. Calls are retried while the drive is unreachable. */
import type { PathEntry } from '../api-protocol/index.js'
import { childController, DpsError, delay, toDpsError, withDeadline } from '../base/index.js'
import { type ApiClient, refuseOldNode } from '../client/index.js'
import { ErrnoError } from './errors.js'

/**
 * Default time, in milliseconds, that a call waits for the drive. After that, the call fails and
 * the program gets EIO.
 */
const WAIT_MS = 120_000
const RETRY_MS = 100
/** Delay, in milliseconds, before retrying on a node that is running but has no quorum. */
const NO_QUORUM_RETRY_MS = 500
/**
 * Timeout, in milliseconds, of a single attempt. A node without a quorum responds after about 10
 * seconds.
 */
const CALL_MS = 60_000

export interface NodeLinkInit {
  /**
   * Connects to the running node. Resolves to undefined if no node is running.
   *
   * @param onStale the callback to give to the client, if it is allowed to read without a quorum
   */
  connect(onStale: (since: string) => void): Promise<ApiClient | undefined>
  /**
   * Maximum time, in milliseconds, that a call waits for the drive.
   * @default 120_000
   */
  maxWaitMs?: number | undefined
}

/**
 * Maximum number of slow attempts that may extend a call's deadline. An attempt can also be slow
 * because a connection or proxy is waiting for a node that is gone.
 */
const LONG_ATTEMPTS_MAX = 3

export interface CallAttempt {
  signal: AbortSignal
  timeoutMs: number
  /**
   * Whether this is a retry. An earlier attempt may have taken effect even though its response was
   * lost.
   */
  isRepeated: boolean
  /** The {@link NodeLink.epoch} of the connection that this attempt uses. */
  epoch: number
}

/** Callbacks for a new connection that replaces a lost one. */
export interface Reconnection {
  /** Runs before any other call on the connection. Its errors are ignored. */
  prepare(client: ApiClient, options: Pick<CallAttempt, 'signal' | 'timeoutMs'>): Promise<void>
  onReady(): void
}

/** A shared API client for the node that reconnects and retries when the node is unreachable. */
export class NodeLink {
  /**
   * Set whenever a node without a quorum responds. Changes after `since` (ISO 8601) may be missing
   * from that response. Each response creates a new object, so callers can compare by identity.
   */
  lastStale: { since: string } | undefined
  /**
   * Number of connections lost so far. Like NFS's write verifier, a change means that the node may
   * have lost the state of open files.
   */
  epoch = 0
  reconnection: Reconnection | undefined
  /** Maximum time, in milliseconds, that a call waits for the drive. */
  readonly maxWaitMs: number
  readonly #init: NodeLinkInit
  readonly #stopped = childController()
  #client: Promise<ApiClient | undefined> | undefined
  /** The result of `#client`, once it is connected. */
  #ready: ApiClient | undefined
  /**
   * The error from the last attempt to connect, for example because the running node uses a
   * different format.
   */
  #connectError: unknown

  constructor(init: NodeLinkInit) {
    this.#init = init
    this.maxWaitMs = init.maxWaitMs ?? WAIT_MS
  }

  /**
   * Runs `work` against the node, and retries it while the node is unreachable, silent or without a
   * quorum.
   *
   * @param options.needsData true if the call reads file data. It then isn't retried on a running
   *   node, because the data may be lost permanently
   * @throws UNAVAILABLE or DEADLINE_EXCEEDED after {@link maxWaitMs}
   */
  async call<T>(
    work: (client: ApiClient, attempt: CallAttempt) => Promise<T>,
    { needsData = false } = {},
  ): Promise<T> {
    const { maxWaitMs } = this
    let deadline = performance.now() + maxWaitMs
    let longAttempts = 0
    const controller = childController(this.#stopped.signal)
    const { signal } = controller
    try {
      for (let isRepeated = false; ; ) {
        signal.throwIfAborted()
        const client = this.#ready ?? (await this.#clientBefore(deadline))
        let refusal: DpsError | undefined
        if (client !== undefined) {
          const startMs = performance.now()
          try {
            return await work(client, { signal, timeoutMs: CALL_MS, isRepeated, epoch: this.epoch })
          } catch (thrown) {
            if (thrown instanceof ErrnoError) throw thrown
            const error = toDpsError(thrown)
            if (signal.aborted) throw error
            if (isNodeAway(error)) {
              this.drop(client)
              // The node was reachable during that time, for example over a slow link, so the wait
              // for it only starts now.
              if (performance.now() - startMs > CALL_MS / 2 && ++longAttempts <= LONG_ATTEMPTS_MAX)
                deadline = performance.now() + maxWaitMs
            } else if (needsData || !isTransient(error)) throw error
            else refusal = error
            isRepeated = true
          }
        }
        // A device that was removed would wait in vain.
        if (this.#connectError instanceof DpsError && this.#connectError.code === 'UNAUTHENTICATED')
          throw this.#connectError
        if (performance.now() >= deadline) throw refusal ?? this.#unreachable()
        await delay(refusal ? NO_QUORUM_RETRY_MS : RETRY_MS, { signal })
      }
    } finally {
      controller.dispose()
    }
  }

  #clientBefore(deadline: number): Promise<ApiClient | undefined> {
    const leftMs = Math.max(RETRY_MS, deadline - performance.now())
    return withDeadline(leftMs, 'the node', () => this.client()).catch(() => undefined)
  }

  #unreachable(): DpsError {
    const details = { reason: 'NODE_NOT_RUNNING', cause: this.#connectError } as const
    return new DpsError('UNAVAILABLE', "the drive can't be reached", details)
  }

  /** Whether the node responded the last time that it was tried. */
  get isConnected(): boolean {
    return this.#ready !== undefined
  }

  /**
   * Returns the client that all calls share, connecting first if necessary. Resolves to undefined
   * if the node can't be reached.
   */
  async client(): Promise<ApiClient | undefined> {
    this.#client ??= this.#connect()
    const connecting = this.#client
    const client = await connecting
    if (client === undefined && this.#client === connecting) this.#client = undefined
    return client
  }

  async #connect(): Promise<ApiClient | undefined> {
    let client: ApiClient | undefined
    try {
      client = await this.#init.connect((since) => {
        this.lastStale = { since }
      })
      const options = { signal: this.signal, timeoutMs: CALL_MS }
      if (client !== undefined && this.epoch > 0) {
        await this.reconnection?.prepare(client, options).catch((thrown) => {
          if (isTransient(thrown)) throw thrown
        })
        setImmediate(() => this.reconnection?.onReady())
      }
      this.#connectError = undefined
    } catch (error) {
      client?.close()
      client = undefined
      this.#connectError = error
    }
    this.#ready = client
    return client
  }

  /** Cancels all calls and closes the client. */
  stop(): void {
    this.#stopped.abort(new DpsError('CANCELLED', 'the folder was unmounted'))
    void this.#client?.then((client) => client?.close())
  }

  /** A signal that is aborted when the link is stopped. */
  get signal(): AbortSignal {
    return this.#stopped.signal
  }

  /**
   * Drops a client whose connection was lost, so that the next call locates the node again. Its
   * address may have changed.
   */
  drop(client: ApiClient): void {
    if (client !== this.#ready) return
    this.#client = undefined
    this.#ready = undefined
    this.epoch++
    client.close()
  }
}

/**
 * Returns a new client, unless its node is too old. {@link NodeLinkInit.connect} must make this
 * check, because a call that fails may give up its changes, whereas a failure to connect keeps them.
 */
export async function admitNode(client: ApiClient): Promise<ApiClient> {
  try {
    await refuseOldNode(client, { timeoutMs: CALL_MS })
    return client
  } catch (error) {
    client.close()
    throw error
  }
}

/** Checks whether an error only means that the drive can't be reached, or that the mount has ended. */
export function isTransient(thrown: unknown): boolean {
  if (thrown instanceof ErrnoError) return false
  return ['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'CANCELLED'].includes(toDpsError(thrown).code)
}

/** Returns the current entry at a path, or undefined if there is none. */
export async function entryAt(link: NodeLink, path: string): Promise<PathEntry | undefined> {
  try {
    return (await link.call(({ namespace }, options) => namespace.statPath({ path }, options)))
      .entry
  } catch (thrown) {
    if (toDpsError(thrown).code !== 'NOT_FOUND') throw thrown
    return undefined
  }
}

/**
 * Checks whether an error means that the node itself has stopped, rather than that part of its
 * cluster is offline.
 */
export function isNodeAway(thrown: unknown): boolean {
  const { code, reason } = toDpsError(thrown)
  if (reason === 'NODE_UNREACHABLE' || reason === 'NODE_STOPPING') return true
  return code === 'CANCELLED' || code === 'UNAUTHENTICATED'
}
