/** The locks that clients of this node have on files of the cluster. */
import {
  type AbortOptions,
  DpsError,
  raceSignal,
  toDpsError,
  type WallClock,
} from '../../base/index.js'
import {
  conflictOf,
  type FileLock,
  fileLocksKey,
  type LockAction,
  type LockedFile,
  type LockRange,
  lockSessionOf,
  locksOf,
  type MetadataClient,
} from '../../metadata/index.js'

/** After a crash of this node, its locks are free after this time. */
const TTL_MS = 20_000
const RENEW_MS = TTL_MS / 4
/** A session without locks ends after this time. */
const IDLE_MS = 2_000
/** Interval for checking whether the owner of a lock has crashed. */
const REVIEW_MS = 2_000
/** Time for which the end of a session waits for the cluster. */
const END_MS = 2_000

export interface NodeLocksComponents {
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'onApplied'>
  /** The cluster's clock. */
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
  /** On the clock of `performance.now()`. */
  expiresMs: number
  readonly transactions: Set<number>
  /** Locks by file and owner. */
  readonly locks: Set<string>
  timer: NodeJS.Timeout
  idleMs: number
  isOver: boolean
}

export class NodeLocks {
  readonly #components: NodeLocksComponents
  readonly #onLost: () => void
  #session: Promise<OwnLockSession> | undefined

  /** @param onLost called when the cluster may have given the locks of this node to others */
  constructor(components: NodeLocksComponents, onLost: () => void) {
    this.#components = components
    this.#onLost = onLost
  }

  async stop(): Promise<void> {
    const session = await this.#session?.catch(() => undefined)
    if (session !== undefined) await this.#end(session).catch(() => {})
  }

  /** @param waits resolves when the lock is free, and never with `refused` */
  async lock(
    file: LockedFile,
    wanted: WantedLock,
    { waits = false, ...options }: AbortOptions & { waits?: boolean } = {},
  ): Promise<LockOutcome> {
    const session = await this.#opened()
    const key = keyOf(file, wanted)
    const isNew = !session.locks.has(key)
    session.locks.add(key)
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
      // The lock came at the same moment.
      if (state === 'held') await this.#set(session, 'unlock', file, wanted)
      throw error
    }
  }

  async unlock(file: LockedFile, range: LockRange & { owner: string }): Promise<void> {
    const session = await this.#session?.catch(() => undefined)
    const key = keyOf(file, range)
    if (!session?.locks.has(key)) return
    await this.#set(session, 'unlock', file, { ...range, isExclusive: false })
    if (range.start === 0 && range.end === Number.MAX_SAFE_INTEGER) session.locks.delete(key)
  }

  /** Returns a lock of another owner that prevents this one. */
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
   * Connects a transaction with the locks of this node: if they are lost, it can't commit anything more.
   * @throws FAILED_PRECONDITION if they are lost already
   */
  async bind(transactionId: number): Promise<void> {
    const session = await this.#session
    if (session === undefined) throw lost()
    session.transactions.add(transactionId)
    await this.#renew(session)
  }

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
    const command = { type: 'openLockSession' as const, holder, ttlMs: TTL_MS }
    const { session: id } = await metadata.execute(command)
    const timer = setInterval(() => this.#tick(session), IDLE_MS / 2).unref()
    const shared = { transactions: new Set<number>(), locks: new Set<string>() }
    const session: OwnLockSession = { id, expiresMs, ...shared, timer, idleMs: 0, isOver: false }
    return session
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

  async #end(session: OwnLockSession): Promise<void> {
    this.#forget(session)
    const command = { type: 'endLockSessions' as const, sessions: [session.id] }
    // If nobody answers, the session expires by itself.
    const signal = AbortSignal.timeout(END_MS)
    await this.#components.metadata.execute(command, { signal })
  }

  /** Returns false if the session was over before. */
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

  /** Resolves when a lock that has waited belongs to its owner. */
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
  return new DpsError('FAILED_PRECONDITION', 'the locks of this node are lost', {
    hint: 'open the file again',
  })
}
