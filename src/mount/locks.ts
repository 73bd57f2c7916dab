/** Locks of files and ranges. The cluster keeps them, so they count on all machines. */
import { childController, toDpsError } from '../base/index.js'
import { Refusal } from './errors.js'
import { takeState } from './file-state.js'
import type { Inode } from './inodes.js'
import type { JournalLock, MountJournal } from './journal.js'
import type { MountedFiles } from './mounted-files.js'
import type { NodeLink } from './node-link.js'
import type { LockRequest } from './protocol/request.js'

/** A call that waits for a lock is repeated after this time. */
const WAIT_MS = 30_000
/** The kernel's name for the end of any file. */
const OFFSET_MAX = 2 ** 63

export interface MountLocksComponents {
  link: NodeLink
  files: MountedFiles
  journal: MountJournal
  /** Resolves when the kernel has forgotten what it knows of a file. */
  forget(inode: Inode): Promise<void>
}

export class MountLocks {
  readonly #components: MountLocksComponents
  /** Owners with locks, by inode. */
  readonly #held = new Map<number, Map<string, JournalLock>>()
  readonly #waiting = new Map<number, AbortController>()

  constructor(components: MountLocksComponents) {
    this.#components = components
    for (const lock of components.journal.locks()) this.#remember(lock)
  }

  /** @param id of the request, by which waiting can be interrupted */
  async set(
    inode: Inode,
    request: LockRequest,
    { id, wait }: { id: number; wait: boolean },
  ): Promise<void> {
    const { link, files, forget } = this.#components
    if (request.type === 'unlock') return await this.#unlock(inode, request)
    const { version } = inode.facts
    const edited = await files.editLocked(inode)
    await edited.flush()
    const owner = ownerOf(request)
    const lock = { handle: edited.handle, wait, ...rangeOf(request) }
    const controller = childController(link.signal)
    const { signal } = controller
    this.#waiting.set(id, controller)
    try {
      for (;;) {
        const answer = await link
          .call(({ edit }) => edit.lockFile(lock, { signal, ...(wait && { timeoutMs: WAIT_MS }) }))
          .catch((error) => {
            const { code } = toDpsError(error)
            if (code === 'PERMISSION_DENIED' && request.type === 'read') return 'skipped' as const
            if (!wait || code !== 'DEADLINE_EXCEEDED') throw error
            return undefined
          })
        // A reader gets no lock, and programs like SQLite would not read without one.
        if (answer === 'skipped') return
        if (answer === undefined) continue
        if (answer.state === 'refused') throw new Refusal('EAGAIN')
        if (answer.state === 'deadlock') throw new Refusal('EDEADLK')
        if (answer.file !== undefined) takeState(inode, answer.file)
        break
      }
    } finally {
      this.#waiting.delete(id)
      controller.dispose()
    }
    const held = { node: inode.node, owner, isFlock: request.isFlock }
    this.#remember(held)
    this.#components.journal.addLock(held)
    // The last owner may have been another machine.
    if (inode.facts.version !== version) await forget(inode)
  }

  /** Returns the lock in the way, or undefined. */
  async test(inode: Inode, request: LockRequest): Promise<LockRequest | undefined> {
    const { link, files } = this.#components
    const { handle } = await files.editLocked(inode)
    const lock = { handle, ...rangeOf(request) }
    const { state, conflict } = await link.call(({ edit }, options) => edit.testLock(lock, options))
    if (state === 'held' || conflict === undefined) return undefined
    const { start, end, exclusive } = conflict
    const type = exclusive ? 'write' : 'read'
    // Which process of which machine has it is not known here.
    return { ...request, start, end: end === 0 ? OFFSET_MAX - 1024 : end - 1, type, pid: 0 }
  }

  async #unlock(inode: Inode, request: LockRequest): Promise<void> {
    const { link, files } = this.#components
    const owner = ownerOf(request)
    if (!this.#held.get(inode.node)?.has(owner)) return
    const edited = await files.editLocked(inode)
    await edited.flush()
    const lock = { handle: edited.handle, ...rangeOf(request) }
    const state = await link.call(({ edit }, options) => edit.unlockFile(lock, options))
    takeState(inode, state)
    if (request.start > 0 || request.end < OFFSET_MAX / 2) return
    this.#components.journal.dropLock(inode.node, owner)
    this.#held.get(inode.node)?.delete(owner)
    if (this.#held.get(inode.node)?.size === 0) this.#held.delete(inode.node)
  }

  /** A process that closes a file loses its locks of it. So does an open file that is closed for the last time. */
  async closed(inode: Inode, owner: bigint, isFlock: boolean): Promise<void> {
    if (!this.#held.has(inode.node)) return
    const all = { handle: 0, start: 0, end: OFFSET_MAX, type: 'unlock' as const, pid: 0 }
    await this.#unlock(inode, { ...all, owner, isFlock })
  }

  /** Ends the wait of a request. Returns false if it doesn't wait for a lock. */
  interrupt(id: number): boolean {
    const waiting = this.#waiting.get(id)
    waiting?.abort(new Refusal('EINTR'))
    return waiting !== undefined
  }

  #remember(lock: JournalLock): void {
    const owners = this.#held.get(lock.node) ?? new Map<string, JournalLock>()
    this.#held.set(lock.node, owners.set(lock.owner, lock))
  }
}

/** The kernel's numbers are random for each mount, so they differ between all mounts of a node. */
function ownerOf({ owner, isFlock }: Pick<LockRequest, 'owner' | 'isFlock'>): string {
  return `${isFlock ? 'f' : 'p'}${owner.toString(16)}`
}

function rangeOf(request: LockRequest) {
  const { start, end, type, isFlock } = request
  return {
    owner: ownerOf(request),
    flock: isFlock,
    exclusive: type === 'write',
    start,
    end: end >= OFFSET_MAX / 2 ? 0 : end + 1,
  }
}
