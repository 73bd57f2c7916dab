/** Cluster-wide file locks held by the clients of this node. */
import {
  type AbortOptions,
  DpsError,
  raceSignal,
  toDpsError,
  type WallClock,
  withDeadline,
} from '../../base/index.js'
import {
  conflictOf,
  END_OF_FILE,
  type FileLock,
  fileLocksKey,
  type LockAction,
  type LockedFile,
  type LockKind,
  type LockRange,
  lockedFiles,
  lockSessionOf,
  locksOf,
  type MetadataClient,
  type View,
} from '../../metadata/index.js'

/** Time to live of a lock session. If this node crashes, its locks are released after this time. */
const TTL_MS = 20_000
const RENEW_MS = TTL_MS / 4
/** Time after which a session that holds no locks is closed. */
const IDLE_MS = 2_000
/** Interval at which a waiting lock checks whether the current holder's session has expired. */
const REVIEW_MS = 2_000
/** Timeout for the command that closes a session. */
const END_MS = 2_000
/** Time for which a restarted node holds its former locks, so that their owners can retake them. */
const GRACE_MS = 20_000
/** Time for which a node that stops keeps its locks. A mount waits this long for it by default. */
const RESTART_MS = 120_000

export interface NodeLocksComponents {
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'onApplied'>
  /** Source of the cluster's wall-clock time. */
  clock: WallClock
  peerId: string
}

export interface WantedLock extends LockRange {
  owner: string
  isExclusive: boolean
}

export interface LockOutcome {
  state: 'held' | 'refused' | 'deadlock'
  conflict?: FileLock
}

interface OwnLockSession {
  readonly id: number
  /** Time at which the session expires, on the `performance.now()` clock. */
  expiresMs: number
  readonly transactions: Set<number>
  /** Keys of the locks in this session, each made up of a file and an owner. */
  readonly locks: Set<string>
  /** The locks from the previous process that no owner has retaken yet, by key. */
  readonly unclaimed: Map<string, { file: LockedFile; owner: string }>
  timer: NodeJS.Timeout
  idleMs: number
  isOver: boolean
}

/**
 * Acquires and releases byte-range locks in the replicated state. All locks of this node belong to
 * one lock session, which is opened on demand and renewed periodically. If the session expires, all
 * of its locks are lost. After a restart, the node adopts its former session for a grace period, as
 * an NFS server does, so that waiting programs can't take the locks first.
 */
export class NodeLocks {
  readonly #components: NodeLocksComponents
  readonly #onLost: () => void
  /** The kinds of locks to adopt from the previous process. Empty once that has been done. */
  #inherited: readonly LockKind[]
  #session: Promise<OwnLockSession> | undefined

  /**
   * Creates the lock manager without opening a session.
   *
   * @param onLost called when the cluster may have granted this node's locks to others
   * @param inherited the kinds of locks that outlast a restart
   */
  constructor(
    components: NodeLocksComponents,
    onLost: () => void,
    inherited: readonly LockKind[] = [],
  ) {
    this.#inherited = inherited
    this.#components = components
    this.#onLost = onLost
  }

  /**
   * Closes the lock session, which releases all of this node's locks. Errors are ignored, because
   * the session expires anyway.
   *
   * @param keepsLocks leaves a session that still has locks to the next process
   */
  async stop({ keepsLocks = false } = {}): Promise<void> {
    const session = await this.#session?.catch(() => undefined)
    if (session === undefined) return
    await this.#end(session, keepsLocks && session.locks.size > 0).catch(() => {})
  }

  /**
   * Acquires a lock on a byte range of a file.
   *
   * @param waits waits until the lock is granted instead of returning `refused`
   */
  async lock(
    file: LockedFile,
    wanted: WantedLock,
    { waits = false, ...options }: AbortOptions & { waits?: boolean } = {},
  ): Promise<LockOutcome> {
    const session = await this.#opened()
    const key = keyOf(file, wanted)
    const isNew = !session.locks.has(key)
    session.locks.add(key)
    session.unclaimed.delete(key)
    let state: LockOutcome['state'] = 'refused'
    try {
      const outcome = await this.#lock(session, file, wanted, { waits, ...options })
      state = outcome.state
      return outcome
    } finally {
      if (isNew && state !== 'held') session.locks.delete(key)
    }
  }

  async #lock(
    session: OwnLockSession,
    file: LockedFile,
    wanted: WantedLock,
    { waits, signal }: AbortOptions & { waits: boolean },
  ): Promise<LockOutcome> {
    const { state, id, conflict } = await this.#set(session, waits ? 'wait' : 'lock', file, wanted)
    if (state !== 'waiting') return conflict === undefined ? { state } : { state, conflict }
    try {
      await this.#granted(session, file, id, signal)
      return { state: 'held' }
    } catch (error) {
      const { state } = await this.#set(session, 'cancel', file, wanted)
      // The lock was granted just as the wait was cancelled.
      if (state === 'held') await this.#set(session, 'unlock', file, wanted)
      throw error
    }
  }

  /**
   * Releases an owner's locks on a byte range of a file. Does nothing if the owner has no locks on
   * that file.
   *
   * @param options.onlyUnclaimed releases them only if they were adopted and not retaken since
   */
  async unlock(
    file: LockedFile,
    range: LockRange & { owner: string },
    { onlyUnclaimed = false } = {},
  ): Promise<void> {
    const session = await this.#session?.catch(() => undefined)
    const key = keyOf(file, range)
    if (!session?.locks.has(key) || (onlyUnclaimed && !session.unclaimed.has(key))) return
    await this.#set(session, 'unlock', file, { ...range, isExclusive: false })
    if (range.start !== 0 || range.end !== END_OF_FILE) return
    // The owner may have locked the file again in the meantime.
    if (session.unclaimed.delete(key) || !onlyUnclaimed) session.locks.delete(key)
  }

  /**
   * Returns another owner's lock that conflicts with the requested one, if any. Locks of expired
   * sessions are ignored.
   */
  async conflict(file: LockedFile, wanted: WantedLock): Promise<FileLock | undefined> {
    const { metadata, clock } = this.#components
    const view = await metadata.read()
    const own = await this.#session?.catch(() => undefined)
    const held = locksOf(view, file).held.filter(({ session }) => {
      return (lockSessionOf(view, session)?.expiresAtMs ?? 0) > clock.now()
    })
    return conflictOf(held, { ...wanted, session: own?.id ?? 0 })
  }

  /**
   * Fences a write transaction with this node's lock session, so that the transaction cannot commit
   * anything once the locks are lost.
   *
   * @throws FAILED_PRECONDITION if the locks have already been lost
   */
  async bind(transactionId: number): Promise<void> {
    const session = await this.#session
    if (session === undefined) throw lost()
    session.transactions.add(transactionId)
    await this.#renew(session)
  }

  /** Removes a transaction that was added with {@link bind} from the lock session. */
  async unbind(transactionId: number): Promise<void> {
    ;(await this.#session?.catch(() => undefined))?.transactions.delete(transactionId)
  }

  #opened(): Promise<OwnLockSession> {
    this.#session ??= this.#open().catch((error) => {
      this.#session = undefined
      throw error
    })
    return this.#session
  }

  async #open(): Promise<OwnLockSession> {
    const { metadata, peerId: holder } = this.#components
    const expiresMs = performance.now() + TTL_MS
    const former = await this.#adoptFormer()
    const command = { type: 'openLockSession' as const, holder, ttlMs: TTL_MS }
    const id = former?.id ?? (await metadata.execute(command)).session
    const timer = setInterval(() => this.#tick(session), IDLE_MS / 2).unref()
    const unclaimed = former?.owners ?? new Map()
    const shared = { transactions: new Set<number>(), locks: new Set(unclaimed.keys()), unclaimed }
    const session: OwnLockSession = { id, expiresMs, ...shared, timer, idleMs: 0, isOver: false }
    if (former !== undefined) setTimeout(() => this.#endGrace(session), GRACE_MS).unref()
    return session
  }

  /**
   * Continues the session of this node's previous process, if it has one, so that its locks are
   * held without a gap until their owners retake them.
   */
  async adopt(): Promise<void> {
    if (this.#inherited.length === 0) return
    const former = await this.#findFormer(await this.#components.metadata.read())
    if (former === undefined) this.#inherited = []
    else await this.#opened()
  }

  async #adoptFormer() {
    if (this.#inherited.length === 0) return undefined
    const { metadata } = this.#components
    let former = await this.#findFormer(await metadata.read())
    if (former !== undefined) {
      const renewed = { session: former.id, ttlMs: TTL_MS, transactions: [] }
      await metadata.execute({ type: 'renewLockSession', ...renewed }).catch((error) => {
        if (toDpsError(error).code !== 'FAILED_PRECONDITION') throw error
        former = undefined
      })
    }
    this.#inherited = []
    return former
  }

  /** Finds an unexpired session of this node with locks of the inherited kinds, and their owners. */
  async #findFormer(view: View) {
    const { peerId, clock } = this.#components
    let id: number | undefined
    const owners: OwnLockSession['unclaimed'] = new Map()
    for await (const { held, waiting, ...file } of lockedFiles(view)) {
      if (!this.#inherited.includes(file.kind)) continue
      for (const { session, owner } of [...held, ...waiting]) {
        const { holder, expiresAtMs = 0 } = lockSessionOf(view, session) ?? {}
        if (holder !== peerId || expiresAtMs <= clock.now()) continue
        id ??= session
        if (session === id) owners.set(keyOf(file, { owner }), { file, owner })
      }
    }
    return id === undefined ? undefined : { id, owners }
  }

  /** Releases the adopted locks that nobody has retaken, and retries if that fails. */
  #endGrace(session: OwnLockSession): void {
    if (session.isOver || session.unclaimed.size === 0) return
    for (const { file, owner } of session.unclaimed.values()) {
      this.unlock(file, { owner, start: 0, end: END_OF_FILE }, { onlyUnclaimed: true }).catch(
        () => {},
      )
    }
    setTimeout(() => this.#endGrace(session), RENEW_MS).unref()
  }

  #tick(session: OwnLockSession): void {
    const leftMs = session.expiresMs - performance.now()
    session.idleMs = session.locks.size === 0 ? session.idleMs + IDLE_MS / 2 : 0
    if (leftMs <= 0) this.#lose(session)
    else if (session.idleMs > IDLE_MS) this.#end(session).catch(() => {})
    else if (leftMs < TTL_MS - RENEW_MS) this.#renew(session).catch(() => {})
  }

  async #renew(session: OwnLockSession): Promise<void> {
    const { metadata } = this.#components
    const expiresMs = performance.now() + TTL_MS
    const { id, transactions } = session
    const renewed = { session: id, ttlMs: TTL_MS, transactions: [...transactions] }
    try {
      await metadata.execute({ type: 'renewLockSession', ...renewed })
      session.expiresMs = expiresMs
    } catch (error) {
      if (toDpsError(error).code === 'FAILED_PRECONDITION') this.#lose(session)
      throw error
    }
  }

  async #end(session: OwnLockSession, keepsLocks = false): Promise<void> {
    this.#forget(session)
    const { id } = session
    const command = keepsLocks
      ? { type: 'renewLockSession' as const, session: id, ttlMs: RESTART_MS, transactions: [] }
      : { type: 'endLockSessions' as const, sessions: [id] }
    // If there is no response, the session expires on its own.
    const { metadata } = this.#components
    await withDeadline(END_MS, 'the lock session', (signal) =>
      metadata.execute(command, { signal }),
    )
  }

  /** Marks a session as closed and stops renewing it. Returns false if it was already closed. */
  #forget(session: OwnLockSession): boolean {
    if (session.isOver) return false
    session.isOver = true
    clearInterval(session.timer)
    this.#session = undefined
    return true
  }

  #lose(session: OwnLockSession): void {
    if (this.#forget(session) && session.locks.size > 0) this.#onLost()
  }

  async #set(session: OwnLockSession, action: LockAction, file: LockedFile, wanted: WantedLock) {
    const { metadata } = this.#components
    const { owner, isExclusive, start, end } = wanted
    const lock = { session: session.id, owner, isExclusive, start, end }
    try {
      return await metadata.execute({ type: 'setLock', action, file, lock })
    } catch (error) {
      if (toDpsError(error).code === 'FAILED_PRECONDITION') this.#lose(session)
      throw error
    }
  }

  /** Waits until a pending lock request has been granted. */
  async #granted(
    session: OwnLockSession,
    file: LockedFile,
    id: number,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const { metadata, clock } = this.#components
    const key = fileLocksKey(file)
    let wake = () => {}
    const stop = metadata.onApplied(() => wake(), [key])
    const timer = setInterval(() => wake(), REVIEW_MS)
    try {
      for (;;) {
        const changed = new Promise<void>((resolve) => {
          wake = resolve
        })
        if (session.expiresMs < performance.now()) throw lost()
        const view = await metadata.read({ stale: true })
        const { held, waiting } = locksOf(view, file)
        if (view.appliedIndex >= id && !waiting.some((lock) => lock.id === id)) return
        const isOver = held.some((lock) => {
          return (lockSessionOf(view, lock.session)?.expiresAtMs ?? 0) <= clock.now()
        })
        if (isOver) await metadata.execute({ type: 'reviewLocks', files: [file] })
        await raceSignal(changed, signal)
      }
    } finally {
      stop()
      clearInterval(timer)
    }
  }
}

function keyOf(file: LockedFile, { owner }: { owner: string }): string {
  return `${fileLocksKey(file)} ${owner}`
}

function lost(): DpsError {
  return new DpsError('FAILED_PRECONDITION', 'this node has lost its file locks', {
    hint: 'open the file again',
  })
}
