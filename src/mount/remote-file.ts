/**
 * A file that is open for writing on the node, and that stays open across a restart, a failover or
 * a lost connection. The model is NFS version 3 (RFC 1813, sections 3.3.7 and 3.3.21).
 *
 * The node holds uncommitted changes and locks under a handle, and loses them with it. This class
 * therefore keeps every change until a commit or a checkpoint has made it durable. After a
 * reconnection, or when the node rejects the handle, the next call first resumes the file: it
 * reopens it if necessary, retakes its locks and replays the changes.
 *
 * Invariants:
 * - A replay never overwrites what another writer has committed. The file fails instead, and its
 *   owner saves the kept changes elsewhere.
 * - No call reaches a new handle before the replay is complete.
 * - An unreachable drive never fails the file, only the calls that have waited too long.
 */
import { randomUUID } from 'node:crypto'
import type { FileState, OpenedFile, PathEntry } from '../api-protocol/index.js'
import { DAY_MS, DpsError, delay, SerialQueue, toDpsError } from '../base/index.js'
import {
  type ChangeBase,
  type ContentChange,
  type EditClient,
  isTruncation,
  replaceWith,
  sendChange,
} from './content-change.js'
import { ErrnoError } from './errors.js'
import type { RangeLock } from './journal.js'
import { KeptChanges } from './kept-changes.js'
import { type CallAttempt, entryAt, isTransient } from './node-link.js'
import type { RemoteFiles } from './remote-files.js'

/**
 * Maximum time, in milliseconds, to wait for locks that this mount held through another node. That
 * node releases them after a minute without contact, or they expire 20 seconds after its crash.
 */
const RECLAIM_MS = 90_000
const RECLAIM_RETRY_MS = 500
/** Time, in milliseconds, for the change feed to report the moves that happened during an outage. */
const MOVED_MS = 1_000
/** Maximum number of times that one call reopens a file on the same connection. */
const REOPENS_MAX = 3

/** The owner of a {@link RemoteFile}. */
export interface RemoteFileOwner {
  /** Returns the file's current path, or undefined if it has none. */
  path(): string | undefined
  /** Returns the attributes with which to create the file again if it was never committed. */
  attributes(): {
    mode: number
    uid: number
    gid: number
    userAttributes?: ReadonlyMap<string, Uint8Array>
  }
  /** Checks whether the file has uncommitted changes, including any that were not sent yet. */
  isChanged(): boolean
  /** Called after the file has got a new handle, before `base` is updated from `state`. */
  onReopened(state: FileState, formerHandle: number): void
  /** Called when the file can't be resumed. All later calls fail with this error. */
  onFailure(error: unknown): void
}

export type RemoteWork<T> = (edit: EditClient, options: CallAttempt, handle: number) => Promise<T>

interface CallOptions {
  /** Accepts content that others have committed, provided that nothing depends on the old one. */
  follows?: boolean
  /** See {@link NodeLink.call}. */
  needsData?: boolean
}

/** Thrown inside a call to resume the file first. */
const MUST_RESUME = new ErrnoError('EIO')

/** The node's side of a file that is open for writing. */
export class RemoteFile {
  /** The node's handle. Negative if the node has never opened the file. */
  handle: number
  base: ChangeBase
  readonly kept: KeptChanges
  /** Serializes reopening with renames and removals, because it could bring the old name back. */
  readonly naming = new SerialQueue()
  /** The locks that local programs hold. */
  locks: RangeLock[] = []
  /** Whether this mount holds the mapping claim, so that no other machine may memory-map the file. */
  mayMap = false
  /** Whether a local program has removed or replaced the file. */
  isUnlinked = false
  /** False while some uncommitted changes are not kept, as after a crash of the mount server. */
  isComplete = true
  /** The reason why the file can't be resumed, if any. */
  failure: unknown
  readonly #files: RemoteFiles
  readonly #owner: RemoteFileOwner
  #version: number
  /** Whether the committed content is known to be empty, so that nothing needs it. */
  #isBaseEmpty: boolean
  /** The connection on which the handle was last known to be valid, or -1. */
  #epoch: number
  /** The connection on which the file was last opened or resumed. */
  #resumedEpoch: number
  #resuming: Promise<void> | undefined
  /** Whether closing has begun. The file then needs neither its locks nor a keepalive. */
  isClosing = false
  /** The handle that is being prepared by a replay. */
  #nextHandle: number | undefined
  /** The handle of a replay that has timed out. The node may still have it. */
  #abandonedHandle: number | undefined
  /** Name of this file's checkpoint, once one may exist. */
  #checkpoint: string | undefined
  #checkpointing: Promise<void> | undefined
  /** Wall-clock time of the last checkpoint, because the time that a laptop sleeps counts too. */
  #checkpointedAtMs = 0
  /** Ranges that programs have unlocked, but that the node may still hold. */
  #unreleased: RangeLock[] = []

  constructor(
    files: RemoteFiles,
    { handle, file }: Pick<OpenedFile, 'handle' | 'file'>,
    owner: RemoteFileOwner,
  ) {
    const { path = '', cid = '', version = 0 } = file ?? {}
    this.handle = handle
    this.base = { path, cid, replaces: [], commits: [] }
    this.kept = new KeptChanges((addedBytes) => files.count(addedBytes))
    this.#files = files
    this.#owner = owner
    this.#version = version
    this.#epoch = handle < 0 ? -1 : files.link.epoch
    this.#resumedEpoch = this.#epoch
    this.#isBaseEmpty = version > 0 && file?.sizeBytes === 0 && !file.isChanged
    files.add(this)
  }

  /** The handles that the node must keep open for this file. */
  get handles(): number[] {
    return [this.handle, this.#nextHandle ?? -1].filter((handle) => handle > 0)
  }

  /** Whether other programs depend on this file's state on the node even while it is idle. */
  get holdsLocks(): boolean {
    return this.locks.length > 0 || this.#unreleased.length > 0 || this.mayMap
  }

  /**
   * Runs `work` with a valid handle, resuming the file first if necessary.
   *
   * @throws UNAVAILABLE if the drive can't be reached in time; ESTALE if an unchanged file has lost
   *   its handle and was replaced since; {@link failure} if the file can't be resumed
   */
  async call<T>(work: RemoteWork<T>, options: CallOptions = {}): Promise<T> {
    for (let reopens = 0; ; ) {
      if (this.#epoch !== this.#files.link.epoch || this.failure) await this.resume(options)
      const { handle } = this
      try {
        return await this.#files.link.call(({ edit }, attempt) => {
          if (attempt.epoch !== this.#epoch || handle !== this.handle) throw MUST_RESUME
          return work(edit, attempt, handle)
        }, options)
      } catch (error) {
        if (error === MUST_RESUME) continue
        if (!isHandleLost(error) || ++reopens > REOPENS_MAX) throw error
        if (handle === this.handle) this.doubt()
      }
    }
  }

  /** Records that the last program has closed the file. */
  beginClose(): void {
    this.isClosing = true
    this.mayMap = false
    this.locks = []
    this.#unreleased = []
  }

  /** Makes the next call check first that the handle is still valid. */
  doubt(): void {
    this.#epoch = -1
  }

  /**
   * Applies a change on the node, and keeps it.
   *
   * @param options.isShared true if the change's buffers are also used elsewhere
   * @param options.first a cheaper call with the same effect, which is tried first
   */
  async apply(
    change: ContentChange,
    { isShared = false, first }: { isShared?: boolean; first?: RemoteWork<FileState> } = {},
  ): Promise<FileState> {
    for (let attempts = 0; ; ) {
      let used = 0
      const state = await this.call((edit, options, handle) => {
        used = handle
        if (first !== undefined && attempts++ === 0) return first(edit, options, handle)
        return sendChange(change, edit, options, handle)
      })
      // A replay that has begun in the meantime doesn't include this change.
      if (used !== this.handle || this.#nextHandle !== undefined) continue
      // A change without effect must not be replayed, because a lock may bring in new content.
      if (state.isChanged) this.kept.add(change, isShared)
      if (isTruncation(change)) this.isComplete = true
      return state
    }
  }

  /**
   * Runs `work`, which commits the file with the given mtime, and then drops the committed changes.
   */
  async commit(mtimeNs: bigint | undefined, work: RemoteWork<FileState>): Promise<FileState> {
    const { end } = this.kept
    const mark = String(mtimeNs)
    this.base.commits = [...this.base.commits.filter((each) => each !== mark), mark]
    const state = await this.call(work)
    this.learn(state)
    // A removed file is never committed, so its changes are still needed.
    if (state.path === '' && state.isChanged) return state
    const { commits } = this.base
    this.base.commits = commits.slice(commits.indexOf(mark) + 1)
    this.kept.dropBefore(end)
    this.isComplete = true
    if (!this.kept.hasCheckpoint && this.#checkpointing === undefined) this.#dropCheckpoint()
    return state
  }

  /** Records the committed version that the node has reported, unless a later one is known. */
  learn({ path, cid, version, sizeBytes, isChanged }: FileState): void {
    if (path) this.base.path = path
    if (!(version >= this.#version) || version === 0) return
    if (!isChanged || cid !== this.base.cid) this.#isBaseEmpty = !isChanged && sizeBytes === 0
    this.#version = version
    Object.assign(this.base, { cid, replaces: [] })
  }

  /** Records that this file was renamed over another one, which its commit may therefore replace. */
  replace({ cid, replaces, commits }: Omit<ChangeBase, 'path'>): void {
    if (this.#version > 0) return
    this.base.replaces = [cid, ...replaces].filter((each) => each !== '')
    this.base.commits = [...commits, ...this.base.commits]
  }

  /** Checks whether an entry has content that this file is based on or has committed itself. */
  isOwn({ cid, mtimeNs, sizeBytes }: Pick<PathEntry, 'cid' | 'mtimeNs' | 'sizeBytes'>): boolean {
    const { base } = this
    // Locking a new file commits it empty, and nothing is lost by replacing an empty file.
    if (base.cid === '' && sizeBytes === 0) return true
    return cid === base.cid || base.replaces.includes(cid) || base.commits.includes(`${mtimeNs}`)
  }

  /** Makes the kept changes durable, and drops them. Joins the checkpoint in progress, if any. */
  checkpoint(): Promise<void> {
    this.#checkpointing ??= this.#saveCheckpoint().finally(() => {
      this.#checkpointing = undefined
    })
    return this.#checkpointing
  }

  async #saveCheckpoint(): Promise<void> {
    const { end } = this.kept
    this.#checkpoint ??= randomUUID()
    const checkpoint = this.#checkpoint
    await this.call((edit, options, handle) => edit.saveCheckpoint({ handle, checkpoint }, options))
    this.kept.dropBefore(end, checkpoint)
    this.#checkpointedAtMs = Date.now()
    this.isComplete = true
  }

  /**
   * Whether the file needs a checkpoint even though it keeps little memory: either because the
   * source of a copy could disappear, or because its checkpoint must not expire.
   */
  get needsCheckpoint(): boolean {
    const isOld = this.kept.hasCheckpoint && Date.now() - this.#checkpointedAtMs > DAY_MS
    return !this.isClosing && (this.kept.hasCopies || isOld)
  }

  /** Resolves once no checkpoint is in progress. */
  async checkpointed(): Promise<void> {
    await this.#checkpointing?.catch(() => {})
  }

  #dropCheckpoint(): void {
    if (this.#checkpoint !== undefined) this.#files.dropCheckpoint(this.#checkpoint)
    this.#checkpoint = undefined
  }

  /**
   * Releases the kept changes after the file was closed.
   * @param keepsCheckpoint true if the changes were handed to someone who still needs it
   */
  end({ keepsCheckpoint = false } = {}): void {
    this.kept.dropBefore(this.kept.end)
    if (!keepsCheckpoint) this.#dropCheckpoint()
    this.#files.delete(this)
  }

  /** Records that a lock owner has locked a range or, with `isHeld` false, unlocked it. */
  setLock(range: RangeLock, isHeld: boolean): void {
    const end = range.end || Infinity
    const others = this.locks.flatMap((held) => {
      const heldEnd = held.end || Infinity
      if (held.owner !== range.owner || heldEnd <= range.start || end <= held.start) return held
      return [
        ...(held.start < range.start ? [{ ...held, end: range.start }] : []),
        ...(end < heldEnd ? [{ ...held, start: end }] : []),
      ]
    })
    this.locks = isHeld ? [...others, range] : others
  }

  /**
   * Unlocks a range, and returns the file's state. Returns undefined if the handle is gone, and the
   * lock with it.
   */
  async unlock(range: RangeLock): Promise<FileState | undefined> {
    this.setLock(range, false)
    try {
      return await this.call((edit, options, handle) =>
        edit.unlockFile({ handle, ...range }, options),
      )
    } catch (error) {
      if (error instanceof ErrnoError) return undefined
      // The handle may outlast the outage, and would then keep the lock.
      if (isTransient(error)) {
        this.#unreleased.push(range)
        this.doubt()
      }
      throw error
    }
  }

  /**
   * Ensures that the node has the file open with all of its locks and changes. Joins the attempt in
   * progress, if any. It throws the same errors as {@link call}.
   */
  async resume({ follows = false }: CallOptions = {}): Promise<void> {
    // The other attempt may not accept new content.
    if (follows) await this.#resuming?.catch(() => {})
    if (this.failure) throw this.failure
    if (this.#epoch === this.#files.link.epoch) return
    this.#resuming ??= this.naming
      .run(() => this.#resume(follows))
      .catch((error) => {
        if (isTransient(error) || error instanceof ErrnoError) throw error
        this.failure = error
        this.#owner.onFailure(error)
        throw error
      })
      .finally(() => {
        this.#resuming = undefined
      })
    await this.#resuming
  }

  async #resume(follows: boolean): Promise<void> {
    const { link } = this.#files
    for (let losses = 0; ; ) {
      const epoch = await link.call(async (_, attempt) => attempt.epoch)
      try {
        const state = await this.#stateIfOpen()
        if (state === undefined) await this.#reopen(follows)
        else await this.#catchUp(state, { wasDisconnected: epoch !== this.#resumedEpoch })
        const { handle } = this
        for (const range of this.#unreleased) {
          await this.#send((edit, options) => edit.unlockFile({ handle, ...range }, options))
        }
        this.#resumedEpoch = epoch
        this.#unreleased = []
        // The node may have restarted again. If so, the next call finds out.
        this.#epoch = epoch
        return
      } catch (error) {
        if (!isHandleLost(error)) throw error
        if (link.epoch === epoch && ++losses > REOPENS_MAX) throw error
      }
    }
  }

  /** Returns the file's state on the node, or undefined if the handle is no longer usable. */
  async #stateIfOpen(): Promise<FileState | undefined> {
    const { handle } = this
    if (handle < 0) return undefined
    try {
      return await this.#send((edit, options) => edit.statFile({ handle }, options))
    } catch (error) {
      if (!isHandleLost(error)) throw error
      // A handle that has lost its locks is still open.
      await this.#discard(handle)
      return undefined
    }
  }

  /** Continues with a handle that is still valid, unless the file was replaced during an outage. */
  async #catchUp(state: FileState, { wasDisconnected = false }): Promise<void> {
    const { handle } = this
    const { path } = state
    if (path) this.base.path = path
    // Locking or renaming a new file commits it, and the response may have been lost. Any other
    // version in `state` may be that of another client of the node, so it is checked first.
    if (this.base.cid === '') this.learn(state)
    if (wasDisconnected && this.#owner.isChanged() && !this.isUnlinked) {
      const entry = path === '' ? undefined : await entryAt(this.#files.link, path)
      if (entry !== undefined && !this.isOwn(entry)) throw this.#conflict('changed')
      if (entry === undefined && (path === '' || this.base.cid !== '')) {
        // The file may have been moved just now.
        await delay(MOVED_MS, { signal: this.#files.link.signal })
        const later = await this.#send((edit, options) => edit.statFile({ handle }, options))
        if (later.path === path || later.path === '') throw this.#conflict('removed')
      }
    }
    this.learn(state)
  }

  async #reopen(follows: boolean): Promise<void> {
    if (!this.isComplete) throw new DpsError('DATA_LOSS', `writes to ${this.base.path} were lost`)
    if (this.#abandonedHandle !== undefined) await this.#discard(this.#abandonedHandle)
    const { handle, file } = await this.#open()
    this.#nextHandle = handle
    try {
      let state = file!
      this.#checkContent(state, follows)
      if (this.holdsLocks) {
        state = await this.#reclaim(handle, state)
        this.#checkContent(state, follows)
      }
      for (const change of this.#changesFor(state)) {
        state = await this.#send((edit, options) => sendChange(change, edit, options, handle))
      }
      if (state.version === 0 && !this.isUnlinked) await this.#setUserAttributes(state.path)
      const former = this.handle
      this.handle = handle
      this.#owner.onReopened(state, former)
      this.learn(state)
    } catch (error) {
      if (isTransient(error)) this.#abandonedHandle = handle
      else await this.#discard(handle)
      throw error
    } finally {
      this.#nextHandle = undefined
    }
  }

  #changesFor({ sizeBytes }: FileState): ContentChange[] {
    const { path, cid } = this.base
    // A new file has opened the one that it replaces.
    if (cid === '' && sizeBytes > 0) this.kept.startEmpty()
    const changes = this.kept.all()
    if (cid === '' || this.#isBaseEmpty || isTruncation(changes[0])) return changes
    return this.isUnlinked ? [...replaceWith({ path, cid }), ...changes] : changes
  }

  /** Opens the file at its current path or, if it was removed here, as a new file without a path. */
  async #open(): Promise<OpenedFile> {
    const { mode, uid, gid } = this.#owner.attributes()
    const create = this.base.cid === '' || this.isUnlinked
    const request = { client: this.#files.client, mode, uid, gid, create, replays: true }
    const open = (path: string) =>
      this.#send((edit, options) => edit.openWrite({ ...request, path }, options))
    if (this.isUnlinked) return await this.#openUnlinked(open)
    for (let hasWaited = false; ; hasWaited = true) {
      const path = this.#owner.path()
      try {
        if (path !== undefined) return await open(path)
      } catch (error) {
        if (!['NOT_FOUND', 'FAILED_PRECONDITION'].includes(toDpsError(error).code)) throw error
      }
      if (!hasWaited) await delay(MOVED_MS, { signal: this.#files.link.signal })
      else if (path === this.#owner.path()) throw this.#conflict('removed')
    }
  }

  /** Creates a file in the nearest folder that still exists, and removes it before any commit. */
  async #openUnlinked(open: (path: string) => Promise<OpenedFile>): Promise<OpenedFile> {
    for (let folder = this.base.path; ; ) {
      folder = folder.slice(0, Math.max(0, folder.lastIndexOf('/')))
      const path = `${folder}/.unlinked-${randomUUID()}`
      try {
        const opened = await open(path)
        await this.#send((edit, options) => edit.unlinkPath({ path }, options)).catch((error) => {
          // The node has restarted again, which the next call with the handle reports.
          if (toDpsError(error).code !== 'NOT_FOUND') throw error
        })
        return { ...opened, file: { ...opened.file!, path: '' } }
      } catch (error) {
        if (toDpsError(error).code !== 'NOT_FOUND' || folder === '') throw error
      }
    }
  }

  #checkContent(state: FileState, follows: boolean): void {
    // Clients of one node share a file's uncommitted changes, so a replay would mix with theirs.
    const isNew = state.version === 0 && state.sizeBytes === 0
    const isInUse = state.isChanged && !isNew && !this.base.commits.includes(`${state.mtimeNs}`)
    if (isInUse && this.#owner.isChanged()) throw this.#conflict('changed')
    if (state.version === 0 || this.isOwn(state)) return
    if (follows && !this.#isRelied) return
    throw this.#conflict('changed')
  }

  /** Whether changes or locks depend on the content that the file had. */
  get #isRelied(): boolean {
    return this.#owner.isChanged() || this.locks.length > 0
  }

  #conflict(what: 'changed' | 'removed' | 'locked'): unknown {
    if (!this.#isRelied) return new ErrnoError('ESTALE')
    const message = `someone else ${what} ${this.base.path} while this mount was disconnected`
    return new DpsError('ABORTED', message)
  }

  /** Retakes the locks and the mapping claim, and returns the file's state afterwards. */
  async #reclaim(handle: number, opened: FileState): Promise<FileState> {
    const untilMs = performance.now() + RECLAIM_MS
    const wait = async () => {
      if (performance.now() > untilMs) throw this.#conflict('locked')
      await delay(RECLAIM_RETRY_MS, { signal: this.#files.link.signal })
    }
    let state = opened
    for (const range of this.locks) {
      for (; ; await wait()) {
        const outcome = await this.#send((edit, options) =>
          edit.lockFile({ handle, ...range }, options),
        )
        state = outcome.file ?? state
        if (outcome.state === 'held') break
        const isOwn = this.locks.some(({ owner }) => owner === outcome.conflict?.owner)
        if (!isOwn) throw this.#conflict('locked')
      }
    }
    // The node doesn't say who holds a claim, so it may be this mount through another node.
    for (; this.mayMap && !this.isUnlinked; await wait()) {
      const claim = await this.#send((edit, options) => edit.claimMapping({ handle }, options))
      if (claim.isGranted) break
    }
    return state
  }

  async #setUserAttributes(path: string): Promise<void> {
    for (const [name, value] of this.#owner.attributes().userAttributes ?? []) {
      await this.#send((edit, options) => edit.setUserAttribute({ path, name, value }, options))
    }
  }

  /** Closes a handle without committing, if the node still has it. */
  async #discard(handle: number): Promise<void> {
    await this.#send((edit, options) => edit.closeFile({ handle, discard: true }, options)).catch(
      () => {},
    )
  }

  #send<T>(work: (edit: EditClient, options: CallAttempt) => Promise<T>): Promise<T> {
    return this.#files.link.call(({ edit }, options) => work(edit, options))
  }
}

/** Checks whether an error means that the node no longer has a handle, or its locks or writes. */
export function isHandleLost(error: unknown): boolean {
  return !(error instanceof ErrnoError) && toDpsError(error).code === 'FAILED_PRECONDITION'
}
