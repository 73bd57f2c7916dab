/**
 * Locks that programs take on a path by a request, and keep for a time: those of WebDAV. They are locks of the cluster like
 * those of open files, so they hold on all nodes. Each also takes a `flock` of the file that has the path then.
 * The node that has made a lock keeps it.
 * If this node crashes, or the holder may no longer write there, the lock ends soon after.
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

/** The most locks that one node keeps, and that one user has there. */
const LOCKS_MAX = 4096
const LOCKS_OF_USER_MAX = 1024
/** Time between two checks of the holders' rights, while there are locks. */
const CHECK_MS = 1_000
const OWNER = /^path ([\w-]+) (all|one)$/
const WHOLE = { start: 0, end: END_OF_FILE }

/** A write lock of WebDAV (RFC 4918, section 6). */
export interface PathLock {
  /** A UUID. */
  readonly id: string
  readonly path: string
  readonly isExclusive: boolean
  /** Whether it also covers everything below the path. */
  readonly isDeep: boolean
  /** The owner, as the program that locks has described it. Empty for a lock that another node keeps. */
  readonly note: string
  /** The time for which it was taken or last refreshed, not what is left. 0 for a lock that another node keeps. */
  readonly ttlMs: number
}

export interface WantedPathLock extends Omit<PathLock, 'id'> {
  /** For the limit of each user. */
  user: string
}

interface OwnLock {
  readonly lock: PathLock
  readonly user: string
  readonly caller: Caller | undefined
  /** The path, and its file. */
  readonly files: readonly [LockedFile, ...LockedFile[]]
  readonly timer: NodeJS.Timeout
}

export interface PathLocksComponents extends NodeLocksComponents {
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'onApplied'>
}

export class PathLocks {
  readonly serviceId = 'path-locks'
  readonly #components: PathLocksComponents
  readonly #locks: NodeLocks
  readonly #own = new Map<string, OwnLock>()
  /** Two overlapping locks have different records, so they are compared one after the other. */
  readonly #locking = new SerialQueue()
  #checks: NodeJS.Timeout | undefined

  constructor(components: PathLocksComponents) {
    this.#components = components
    this.#locks = new NodeLocks(components, () => this.#forgetAll())
  }

  async start(): Promise<void> {}

  async stop(): Promise<void> {
    this.#forgetAll()
    await this.#locks.stop()
  }

  /**
   * Takes a lock without waiting. Returns undefined if another lock prevents it.
   *
   * @throws NOT_FOUND if the folder above the path doesn't exist, RESOURCE_EXHAUSTED with too many locks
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
      if (file === undefined) throw new DpsError('NOT_FOUND', `there is no folder for ${path}`)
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

  /** Lets a lock last for this time from now on. Returns undefined if this node doesn't keep it. */
  refresh(id: string, ttlMs: number): PathLock | undefined {
    const own = this.#own.get(id)
    if (own === undefined) return undefined
    clearTimeout(own.timer)
    const lock = { ...own.lock, ttlMs }
    this.#own.set(id, { ...own, lock, timer: this.#timerOf(id, ttlMs) })
    return lock
  }

  /** Ends a lock, also one that another node keeps. Returns whether the path has it. */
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
   * The locks that cover a path.
   *
   * @param isMember also those of its parent folder, which protect that folder's list of names
   * @param isWithBelow also those of everything below the path
   * @param stale reads this node's own replica, which may be behind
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
    // If nobody answers, the session of this node ends too.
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

/** The place of a lock. Undefined if there is no folder above it. */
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

/** What `flock` locks at a locked path. Nothing unless there is a file. */
function flockAt(view: View, { id, name }: LockedFile): LockedFile[] {
  const entry = entryIn(view, id, name)
  return entry?.kind === 'file' ? [{ kind: 'flock', id: entry.id, name: '' }] : []
}

/** Where a lock is now. Undefined if its folder was removed. */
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
  // The session of a crashed node stays until somebody needs one of its locks.
  const isOver = (lockSessionOf(view, session)?.expiresAtMs ?? 0) <= nowMs
  if (id === undefined || isOver) return undefined
  return { id, path: '', isExclusive, isDeep: range === 'all', note: '', ttlMs: 0 }
}
