/**
 * WebDAV locks, which a client acquires on a path with one request and then holds for a limited
 * time. Like the locks on open files, they are stored in the replicated state, so they apply on all
 * nodes. Each one also takes a `flock` on the file that is at the path at that moment.
 *
 * A lock is maintained by the node that created it. It is released shortly after that node crashes
 * or the lock's holder loses write access to the path.
 */
import { randomUUID } from 'node:crypto'
import { type AbortOptions, DpsError, SerialQueue } from '../../base/index.js'
import {
  type Caller,
  type CallerOptions,
  END_OF_FILE,
  entryIn,
  type FileLock,
  type LockedFile,
  lockedFiles,
  lockSessionOf,
  locksOf,
  type MetadataClient,
  mayWrite,
  pathAt,
  placeOf,
  plainPath,
  ROOT_DIRECTORY,
  statEntry,
  type View,
} from '../../metadata/index.js'
import { NodeLocks, type NodeLocksComponents, type WantedLock } from './node-locks.js'

/**
 * Maximum number of WebDAV locks that one node maintains. `LOCKS_OF_USER_MAX` is the limit per
 * user.
 */
const LOCKS_MAX = 4096
const LOCKS_OF_USER_MAX = 1024
/** Interval at which the lock holders' permissions are checked while any locks exist. */
const CHECK_MS = 1_000
const OWNER = /^path ([\w-]+) (all|one)$/
const WHOLE = { start: 0, end: END_OF_FILE }

/** A WebDAV write lock (RFC 4918, section 6). */
export interface PathLock {
  /** The lock's ID, which is a UUID. */
  readonly id: string
  readonly path: string
  readonly isExclusive: boolean
  /** Whether the lock also covers everything under the path. */
  readonly isDeep: boolean
  /**
   * The client's own description of the lock owner. Empty for a lock that another node maintains.
   */
  readonly note: string
  /**
   * The timeout with which the lock was acquired or last refreshed, not the remaining time. 0 for a
   * lock that another node maintains.
   */
  readonly ttlMs: number
}

export interface WantedPathLock extends Omit<PathLock, 'id'> {
  /** The user whose lock limit this lock counts against. */
  user: string
}

interface OwnLock {
  readonly lock: PathLock
  readonly user: string
  readonly caller: Caller | undefined
  /** The lock targets: the path itself, followed by the file at that path if there is one. */
  readonly files: readonly [LockedFile, ...LockedFile[]]
  readonly timer: NodeJS.Timeout
}

export interface PathLocksComponents extends NodeLocksComponents {
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'onApplied'>
}

/** Acquires, refreshes, releases and lists WebDAV locks on paths, across the cluster. */
export class PathLocks {
  readonly serviceId = 'path-locks'
  readonly #components: PathLocksComponents
  readonly #locks: NodeLocks
  readonly #own = new Map<string, OwnLock>()
  /**
   * Serializes lock requests. Overlapping locks are separate records, so conflicts between them
   * must be checked one request at a time.
   */
  readonly #locking = new SerialQueue()
  #checks: NodeJS.Timeout | undefined

  constructor(components: PathLocksComponents) {
    this.#components = components
    this.#locks = new NodeLocks(components, () => this.#forgetAll())
  }

  /** Does nothing, because the lock session is opened when the first lock is acquired. */
  async start(): Promise<void> {}

  /** Releases all locks that this node maintains. */
  async stop(): Promise<void> {
    this.#forgetAll()
    await this.#locks.stop()
  }

  /**
   * Tries to acquire a lock without waiting. Returns undefined if a conflicting lock exists.
   *
   * @throws NOT_FOUND if the path's parent folder does not exist, RESOURCE_EXHAUSTED if there are
   *   too many locks
   */
  lock(
    wanted: WantedPathLock,
    options: AbortOptions & CallerOptions = {},
  ): Promise<PathLock | undefined> {
    return this.#locking.run(async () => {
      this.#checkCount(wanted.user)
      const { path, isExclusive, isDeep } = wanted
      const others = await this.on(path, { ...options, isWithBelow: isDeep })
      if (others.some((other) => other.isExclusive || isExclusive)) return undefined
      const id = randomUUID()
      const view = await this.#components.metadata.read({ ...options, stale: true })
      const file = lockedFileAt(view, placeOf(path).names)
      if (file === undefined)
        throw new DpsError('NOT_FOUND', `the parent folder of ${path} does not exist`)
      const owner = `path ${id} ${isDeep ? 'all' : 'one'}`
      const files = [file, ...flockAt(view, file)] as const
      if (!(await this.#lockAll(files, { owner, isExclusive, ...WHOLE }, options))) return undefined
      const { user, ...lock } = { ...wanted, id, path: plainPath(path) }
      const { caller } = options
      this.#own.set(id, { lock, user, caller, files, timer: this.#timerOf(id, lock.ttlMs) })
      this.#checks ??= setInterval(() => this.#endRevoked().catch(() => {}), CHECK_MS).unref()
      return lock
    })
  }

  async #lockAll(
    files: readonly LockedFile[],
    wanted: WantedLock,
    options: AbortOptions,
  ): Promise<boolean> {
    let held = 0
    try {
      for (const file of files) {
        if ((await this.#locks.lock(file, wanted, options)).state !== 'held') return false
        held++
      }
      return true
    } finally {
      if (held < files.length) await this.#unlockAll(files.slice(0, held), wanted.owner)
    }
  }

  async #unlockAll(files: readonly LockedFile[], owner: string): Promise<void> {
    await Promise.all(files.map((file) => this.#locks.unlock(file, { owner, ...WHOLE })))
  }

  /**
   * Resets a lock's timeout to `ttlMs` from now. Returns undefined if this node does not maintain
   * the lock.
   */
  refresh(id: string, ttlMs: number): PathLock | undefined {
    const own = this.#own.get(id)
    if (own === undefined) return undefined
    clearTimeout(own.timer)
    const lock = { ...own.lock, ttlMs }
    this.#own.set(id, { ...own, lock, timer: this.#timerOf(id, ttlMs) })
    return lock
  }

  /**
   * Releases a lock, even if another node maintains it. Returns false if no lock with this ID
   * covers the path.
   */
  async unlock(path: string, id: string, options: AbortOptions = {}): Promise<boolean> {
    const own = this.#own.get(id)
    const { metadata } = this.#components
    const view = await metadata.read(options)
    const held = heldOn(view, placeOf(path).names, this.#components.clock.now())
    const found = held.find(({ lock }) => lock.id === id)
    if (found === undefined) return false
    const { file, record } = found
    if (own === undefined) {
      for (const each of [file, ...flockAt(view, file)]) {
        const command = { type: 'setLock', action: 'unlock', file: each, lock: record } as const
        await metadata.execute(command, options)
      }
    } else {
      this.#forget(id)
      await this.#unlockAll(own.files, record.owner)
    }
    return true
  }

  /**
   * Returns the locks that cover a path.
   *
   * @param isMember also includes the locks on the parent folder, which protect that folder's list
   *   of entries
   * @param isWithBelow also includes the locks on everything under the path
   * @param stale reads from the local replica, which may be out of date
   */
  async on(
    path: string,
    {
      isMember = false,
      isWithBelow = false,
      ...options
    }: AbortOptions & { isMember?: boolean; isWithBelow?: boolean; stale?: boolean } = {},
  ): Promise<PathLock[]> {
    const { metadata, clock } = this.#components
    const view = await metadata.read(options)
    const nowMs = clock.now()
    const { names } = placeOf(path)
    const found = heldOn(view, names, nowMs, isMember).map(({ lock }) => this.#described(lock))
    if (!isWithBelow) return found
    const above = names.length === 0 ? '/' : `${plainPath(path)}/`
    for await (const { held, waiting: _, ...file } of lockedFiles(view, options)) {
      const locks = held.flatMap((record) => lockOf(view, record, nowMs) ?? [])
      if (locks.length === 0 || file.kind !== 'path') continue
      const at = pathOf(view, file)
      if (at === undefined || !at.startsWith(above) || at === '/') continue
      found.push(...locks.map((lock) => this.#described({ ...lock, path: at })))
    }
    return found
  }

  #described(lock: PathLock): PathLock {
    return { ...lock, ...this.#own.get(lock.id)?.lock, path: lock.path }
  }

  #checkCount(user: string): void {
    const ofUser = [...this.#own.values()].filter((own) => own.user === user).length
    if (this.#own.size < LOCKS_MAX && ofUser < LOCKS_OF_USER_MAX) return
    throw new DpsError('RESOURCE_EXHAUSTED', 'there are too many locks on this node')
  }

  #timerOf(id: string, ttlMs: number): NodeJS.Timeout {
    return setTimeout(() => this.#end(id), ttlMs).unref()
  }

  async #endRevoked(): Promise<void> {
    const { metadata, clock } = this.#components
    const view = await metadata.read({ stale: true })
    for (const [id, { caller, files, lock }] of this.#own) {
      const path = pathOf(view, files[0]) ?? lock.path
      if (!mayWrite(view, caller, path, clock.now())) this.#end(id)
    }
  }

  #end(id: string): void {
    const own = this.#own.get(id)
    if (own === undefined) return
    this.#forget(id)
    const owner = `path ${id} ${own.lock.isDeep ? 'all' : 'one'}`
    // If the cluster is unreachable, this node's lock session expires anyway.
    this.#unlockAll(own.files, owner).catch(() => {})
  }

  #forget(id: string): void {
    clearTimeout(this.#own.get(id)?.timer)
    this.#own.delete(id)
    if (this.#own.size > 0) return
    clearInterval(this.#checks)
    this.#checks = undefined
  }

  #forgetAll(): void {
    for (const id of [...this.#own.keys()]) this.#forget(id)
  }
}

/** Returns the lock target for a path, or undefined if its parent folder does not exist. */
function lockedFileAt(view: View, names: readonly string[]): LockedFile | undefined {
  if (names.length === 0) return { kind: 'path', id: ROOT_DIRECTORY, name: '' }
  try {
    const place = { directoryId: ROOT_DIRECTORY, names: names.slice(0, -1) }
    const { directoryId } = statEntry(view, place)
    if (directoryId === undefined) return undefined
    return { kind: 'path', id: directoryId, name: names.at(-1)! }
  } catch {
    return undefined
  }
}

/**
 * Returns the `flock` target for the file at a locked path, or an empty array if there is no file
 * there.
 */
function flockAt(view: View, { id, name }: LockedFile): LockedFile[] {
  const entry = entryIn(view, id, name)
  return entry?.kind === 'file' ? [{ kind: 'flock', id: entry.id, name: '' }] : []
}

/** Returns the current path of a lock, or undefined if its folder was removed. */
function pathOf(view: View, { id: directoryId, name }: LockedFile): string | undefined {
  return name === '' ? '/' : pathAt(view, { directoryId, names: [name] })
}

function heldOn(view: View, names: readonly string[], nowMs: number, isMember = false) {
  const found: { file: LockedFile; record: FileLock; lock: PathLock }[] = []
  for (let length = names.length; length >= 0; length--) {
    const file = lockedFileAt(view, names.slice(0, length))
    if (file === undefined) continue
    for (const record of locksOf(view, file).held) {
      const lock = lockOf(view, record, nowMs)
      const isCovered = length === names.length || (isMember && length === names.length - 1)
      if (lock === undefined || !(isCovered || lock.isDeep)) continue
      found.push({ file, record, lock: { ...lock, path: `/${names.slice(0, length).join('/')}` } })
    }
  }
  return found
}

function lockOf(
  view: View,
  { session, owner, isExclusive }: FileLock,
  nowMs: number,
): PathLock | undefined {
  const [, id, range] = OWNER.exec(owner) ?? []
  // Ignore expired sessions, because a crashed node's session remains until someone needs one of
  // its locks.
  const isOver = (lockSessionOf(view, session)?.expiresAtMs ?? 0) <= nowMs
  if (id === undefined || isOver) return undefined
  return { id, path: '', isExclusive, isDeep: range === 'all', note: '', ttlMs: 0 }
}
