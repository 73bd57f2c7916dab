/** Locks of files and ranges. The cluster keeps them, so they count on all machines. */
import { childController, toDpsError } from '../base/index.js'
import { Refusal } from './errors.js'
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
  /** By inode. The kernel reports the last `close` after the program has gone on, and the next lock must not overtake it. */
  readonly #releasing = new Map<number, Promise<void>>()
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
    await this.#releasing.get(inode.node)
    const { cid, sizeBytes } = inode.facts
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
        if (answer.file !== undefined) edited.take(answer.file)
        break
      }
    } finally {
      this.#waiting.delete(id)
      controller.dispose()
    }
    const { isFlock, handle, pid } = request
    const held = { node: inode.node, owner, isFlock, handle, pid }
    this.#remember(held)
    this.#components.journal.addLock(held)
    // The last owner may have been another machine.
    if (inode.facts.cid !== cid || inode.facts.sizeBytes !== sizeBytes) await forget(inode)
  }

  /** Returns the lock in the way, or undefined. */
  async test(inode: Inode, request: LockRequest): Promise<LockRequest | undefined> {
    const { link, files } = this.#components
    await this.#releasing.get(inode.node)
    const edited = await files.editLocked(inode)
    await edited.flush()
    const lock = { handle: edited.handle, ...rangeOf(request) }
    const { state, conflict } = await link.call(({ edit }, options) => edit.testLock(lock, options))
    if (state === 'held' || conflict === undefined) return undefined
    const { owner, start, end, exclusive } = conflict
    const type = exclusive ? 'write' : 'read'
    // A process of another machine has no number here.
    const pid = this.#held.get(inode.node)?.get(owner)?.pid ?? 0
    return { ...request, start, end: end === 0 ? OFFSET_MAX : end - 1, type, pid }
  }

  async #unlock(inode: Inode, request: LockRequest): Promise<void> {
    const { link, files } = this.#components
    const owner = ownerOf(request)
    if (!this.#held.get(inode.node)?.has(owner)) return
    const edited = await files.editLocked(inode)
    // The node would commit the changes too, but without their time.
    const failure = await edited.sync().catch((error: unknown) => ({ error }))
    if (edited.hasFailed) {
      // The next owner must not get a part of the changes. Dropping them ends all locks of the file.
      files.giveUp(inode, edited)
      for (const each of this.#held.get(inode.node)?.keys() ?? []) this.#forget(inode.node, each)
    } else {
      const lock = { handle: edited.handle, ...rangeOf(request) }
      try {
        edited.take(await link.call(({ edit }, options) => edit.unlockFile(lock, options)))
      } finally {
        if (request.start === 0 && request.end >= OFFSET_MAX / 2) this.#forget(inode.node, owner)
      }
    }
    if (failure) throw failure.error
  }

  #forget(node: number, owner: string): void {
    this.#components.journal.dropLock(node, owner)
    this.#held.get(node)?.delete(owner)
    if (this.#held.get(node)?.size === 0) this.#held.delete(node)
  }

  /** A process that closes any descriptor of a file loses its ranges. */
  async closed(inode: Inode, owner: bigint): Promise<void> {
    if (this.#held.has(inode.node)) await this.#unlockAll(inode, owner, false)
  }

  /**
   * An open file that is closed for the last time loses its `flock`, and its ranges (`F_OFD_SETLK`). The kernel doesn't ask
   * for the second.
   */
  async released(inode: Inode, handle: number): Promise<void> {
    const { node } = inode
    const own = [...(this.#held.get(node)?.values() ?? [])].filter((each) => each.handle === handle)
    if (own.length === 0) return
    const before = this.#releasing.get(node)
    const releasing = (async () => {
      await before
      // Nobody is left to get an error.
      for (const { owner, isFlock } of own)
        await this.#unlockAll(inode, BigInt(`0x${owner.slice(1)}`), isFlock).catch(() => {})
    })()
    this.#releasing.set(node, releasing)
    await releasing
    if (this.#releasing.get(node) === releasing) this.#releasing.delete(node)
  }

  #unlockAll(inode: Inode, owner: bigint, isFlock: boolean): Promise<void> {
    const all = { handle: 0, start: 0, end: OFFSET_MAX, type: 'unlock' as const, pid: 0 }
    return this.#unlock(inode, { ...all, owner, isFlock })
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
