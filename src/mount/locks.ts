/** File locks and byte-range locks. The cluster stores them, so they apply across all machines. */
import { childController, delay, toDpsError } from '../base/index.js'
import { ErrnoError } from './errors.js'
import type { Inode } from './inodes.js'
import type { JournalLock, MountJournal } from './journal.js'
import type { MountedFiles } from './mounted-files.js'
import type { NodeLink } from './node-link.js'
import type { LockRequest } from './protocol/request.js'
import type { RemoteFile } from './remote-file.js'
import type { Tree } from './tree.js'

/** Timeout, in milliseconds, of one blocking lock call. The call is repeated when it times out. */
const WAIT_MS = 30_000
/** Interval, in milliseconds, at which a read-only caller checks whether a writer has unlocked. */
const READER_POLL_MS = 500
/** The offset that the kernel uses to mean "end of file". */
const OFFSET_MAX = 2 ** 63

export interface MountLocksComponents {
  link: NodeLink
  tree: Pick<Tree, 'pathOf'>
  files: MountedFiles
  journal: MountJournal
  /**
   * Invalidates the kernel's cached data and attributes of a file, and resolves when that is done.
   */
  forget(inode: Inode): Promise<void>
}

/**
 * Forwards `fcntl` and `flock` locks to the node, and tracks their owners so that closing a file
 * releases them.
 */
export class MountLocks {
  readonly #components: MountLocksComponents
  /** The owners that hold locks, keyed by node ID. */
  readonly #held = new Map<number, Map<string, JournalLock>>()
  /**
   * Pending lock releases, keyed by node ID. The kernel reports the last `close` asynchronously,
   * and the program's next lock request must not overtake it.
   */
  readonly #releasing = new Map<number, Promise<void>>()
  readonly #waiting = new Map<number, AbortController>()

  constructor(components: MountLocksComponents) {
    this.#components = components
    for (const lock of components.journal.locks()) this.#remember(lock)
  }

  /**
   * Acquires or releases a lock (`setlk` and `setlkw`). Fails with EAGAIN on a conflict, or with
   * EDEADLK if waiting would deadlock.
   * @param id the FUSE request ID, which {@link interrupt} uses to cancel the wait
   */
  async set(
    inode: Inode,
    request: LockRequest,
    { id, wait }: { id: number; wait: boolean },
  ): Promise<void> {
    const { link, files, forget } = this.#components
    // A file in the history never changes, and its path would lead to the current file.
    if (inode.height > 0) return
    if (request.type === 'unlock') return await this.#unlock(inode, request)
    await this.#releasing.get(inode.node)
    const { cid, sizeBytes } = inode.facts
    const edited = await files.editLocked(inode).catch(unlessReadOnly(request.type === 'read'))
    if (edited === undefined) return await this.#setAsReader(inode, request, { id, wait })
    const { remote } = edited
    // Locking commits a new file. Do that here, so that the commit is recognized after an outage.
    await (inode.facts.version === 0 && sizeBytes > 0 ? edited.sync() : edited.flush())
    const owner = ownerOf(request)
    const range = rangeOf(request)
    const controller = childController(link.signal)
    const { signal } = controller
    this.#waiting.set(id, controller)
    try {
      for (;;) {
        const answer = await remote.call(
          (edit, options, handle) =>
            edit
              .lockFile(
                { handle, wait, ...range },
                { signal, timeoutMs: wait ? WAIT_MS : options.timeoutMs },
              )
              .catch((error) => {
                if (signal.aborted) throw signal.reason
                const { code } = toDpsError(error)
                if (code === 'PERMISSION_DENIED' && request.type === 'read')
                  return 'skipped' as const
                if (!wait || code !== 'DEADLINE_EXCEEDED') throw error
                return undefined
              }),
          { follows: true },
        )
        if (answer === 'skipped') return await this.#setAsReader(inode, request, { id, wait })
        if (answer === undefined) continue
        if (answer.state === 'refused') throw new ErrnoError('EAGAIN')
        if (answer.state === 'deadlock') throw new ErrnoError('EDEADLK')
        if (answer.file !== undefined) edited.take(answer.file)
        break
      }
    } finally {
      this.#waiting.delete(id)
      controller.dispose()
    }
    const { isFlock, handle, pid } = request
    const held = { node: inode.node, owner, isFlock, handle, pid }
    remote.setLock(range, true)
    this.#record(held, remote)
    // The previous lock owner may have changed the file on another machine.
    const isChanged = inode.facts.cid !== cid || inode.facts.sizeBytes !== sizeBytes
    if (!isChanged && !edited.hasStalePages) return
    edited.hasStalePages = false
    await forget(inode)
  }

  /**
   * Grants a shared lock to a caller who may not write the file, and so must not block its writers.
   * The lock is not stored. It is granted only while no writer has one, and the open file then
   * keeps its version.
   */
  async #setAsReader(
    inode: Inode,
    request: LockRequest,
    { id, wait }: { id: number; wait: boolean },
  ): Promise<void> {
    const { link, tree } = this.#components
    const path = tree.pathOf(inode)
    const controller = childController(link.signal)
    this.#waiting.set(id, controller)
    try {
      let found = await this.#testAsReader(path, request)
      while (found.conflict !== undefined) {
        if (!wait) throw new ErrnoError('EAGAIN')
        await delay(READER_POLL_MS, { signal: controller.signal })
        found = await this.#testAsReader(path, request)
      }
      // `flock` often guards a command that opens the file itself, but a byte range is read through
      // this descriptor, which must not pass off an old version as the current one.
      if (!request.isFlock && found.cid !== inode.facts.cid) throw new ErrnoError('ESTALE')
    } finally {
      this.#waiting.delete(id)
      controller.dispose()
    }
  }

  /** Returns the CID of the file at `path` and any conflicting lock, with only read access. */
  #testAsReader(path: string, request: LockRequest) {
    const { link, journal } = this.#components
    return link.call(async ({ edit }, options) => {
      const { handle, file } = await edit.openRead({ client: journal.client, path }, options)
      const { conflict } = await edit
        .testLock({ handle, ...rangeOf(request) }, options)
        .finally(() => edit.closeFile({ handle }, options))
      return { cid: file?.cid, conflict }
    })
  }

  /** Returns a lock that conflicts with `request`, or undefined if there is none (`getlk`). */
  async test(inode: Inode, request: LockRequest): Promise<LockRequest | undefined> {
    if (inode.height > 0) return undefined
    await this.#releasing.get(inode.node)
    const { files, tree } = this.#components
    const edited = await files.editLocked(inode).catch(unlessReadOnly(true))
    await edited?.flush()
    const { conflict } = await (edited?.remote.call(
      (edit, options, handle) => edit.testLock({ handle, ...rangeOf(request) }, options),
      { follows: true },
    ) ?? this.#testAsReader(tree.pathOf(inode), request))
    if (conflict === undefined) return undefined
    const { owner, start, end, exclusive } = conflict
    const type = exclusive ? 'write' : 'read'
    // A process on another machine has no local PID.
    const pid = this.#held.get(inode.node)?.get(owner)?.pid ?? 0
    return { ...request, start, end: end === 0 ? OFFSET_MAX : end - 1, type, pid }
  }

  async #unlock(inode: Inode, request: LockRequest): Promise<void> {
    const { files } = this.#components
    const owner = ownerOf(request)
    const held = this.#held.get(inode.node)?.get(owner)
    if (held === undefined) return
    // Without the node's handle, the file has already lost its locks.
    const { edited } = inode
    const isOpen = edited !== undefined && edited.closing === undefined
    // Unlocking would commit the changes too, but without their mtime.
    const failure = isOpen && (await edited.sync().catch((error: unknown) => ({ error })))
    if (!isOpen || edited.hasFailed) {
      // The next owner must not see partial changes. Discarding them releases all locks on the
      // file.
      if (isOpen) files.discardChanges(inode, edited)
      this.#forgetAll(inode)
    } else {
      const { remote } = edited
      const range = rangeOf(request)
      const unlocked = remote.unlock(range)
      if (request.start === 0 && request.end >= OFFSET_MAX / 2) this.#forget(inode.node, owner)
      else this.#record(held, remote)
      const state = await unlocked
      if (state !== undefined) edited.take(state)
    }
    if (failure) throw failure.error
  }

  #forgetAll({ node }: Inode): void {
    for (const owner of this.#held.get(node)?.keys() ?? []) this.#forget(node, owner)
  }

  #record(lock: JournalLock, { locks }: RemoteFile): void {
    const ranges = locks.filter(({ owner }) => owner === lock.owner)
    this.#remember(lock)
    this.#components.journal.addLock({ ...lock, ranges })
  }

  #forget(node: number, owner: string): void {
    this.#components.journal.dropLock(node, owner)
    this.#held.get(node)?.delete(owner)
    if (this.#held.get(node)?.size === 0) this.#held.delete(node)
  }

  /**
   * Releases an owner's byte-range locks on a file. POSIX requires this whenever a process closes
   * any descriptor of the file.
   */
  async closed(inode: Inode, owner: bigint): Promise<void> {
    if (this.#held.has(inode.node)) await this.#unlockAll(inode, owner, false)
  }

  /**
   * Releases the `flock` and `F_OFD_SETLK` locks of an open file after its last `close`. The kernel
   * sends no unlock request for the latter.
   */
  async released(inode: Inode, handle: number): Promise<void> {
    const { node } = inode
    const own = [...(this.#held.get(node)?.values() ?? [])].filter((each) => each.handle === handle)
    if (own.length === 0) return
    const before = this.#releasing.get(node)
    const releasing = (async () => {
      await before
      // Errors are ignored, because there is no caller left to report them to.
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

  /**
   * Cancels a blocked lock request with EINTR. Returns false if the request is not waiting for a
   * lock.
   */
  interrupt(id: number): boolean {
    const waiting = this.#waiting.get(id)
    waiting?.abort(new ErrnoError('EINTR'))
    return waiting !== undefined
  }

  #remember(lock: JournalLock): void {
    const owners = this.#held.get(lock.node) ?? new Map<string, JournalLock>()
    this.#held.set(lock.node, owners.set(lock.owner, lock))
  }
}

/**
 * Formats a lock owner ID for the node. The kernel randomizes owner IDs per mount, so they don't
 * collide between the mounts of a node.
 */
function ownerOf({ owner, isFlock }: Pick<LockRequest, 'owner' | 'isFlock'>): string {
  return `${isFlock ? 'f' : 'p'}${owner.toString(16)}`
}

/** Returns an error handler that, if `isOptional`, ignores that the caller may not write the file. */
function unlessReadOnly(isOptional: boolean) {
  return (error: unknown): undefined => {
    if (!isOptional || toDpsError(error).code !== 'PERMISSION_DENIED') throw error
    return undefined
  }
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
