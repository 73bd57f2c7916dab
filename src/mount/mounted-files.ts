/**
 * Manages the files that local programs have open, from `open` until their changes are committed.
 *
 * Opening a file checks with the node for the latest committed version, and changes are committed
 * when the file is closed or synced, so that other machines don't see partial changes. Append-only
 * logs are the exception: they are committed periodically, because they are never closed. If
 * another machine replaces a file that is open for reading, its handles keep the old content and the path gets a new
 * inode.
 *
 * Committed content is read by CID through `ContentReader`, without a handle on the node. A file
 * that is being modified has one `EditedContent`, which all local programs share, so they see each
 * other's writes immediately.
 *
 * A commit needs a quorum, which is too slow to wait for on every `close` of a small file. Small
 * files are therefore written to the journal and committed in the background. If that commit fails,
 * it is retried from the journal (see save-again.ts).
 *
 * Invariants:
 * - After the last writer's `close` returns, its changes survive a crash of the node or of the
 *   mount server.
 * - A restart of the node only delays the programs (see remote-file.ts). The changes that are kept
 *   for it use at most `KEPT_BYTES_MAX` of memory.
 * - If any acknowledged write is lost, or conflicts with someone else's after an outage, all
 *   existing handles of the file fail with EIO, and later opens see the last committed content.
 * - New changes to a file never overtake an earlier close whose commit is still pending.
 */
import { existsSync } from 'node:fs'
import type { FileState, OpenedFile } from '../api-protocol/index.js'
import { DpsError, delay, nowNs, toDpsError } from '../base/index.js'
import { type ContentChange, type EditClient, TRUNCATE } from './content-change.js'
import type { ContentReader } from './content-reader.js'
import { EditedContent, type UnsentFile } from './edited-content.js'
import { ErrnoError } from './errors.js'
import { newFacts, takeState } from './file-state.js'
import { type Inode, isRemoved, isUnlinked, touch } from './inodes.js'
import type { JournalContent, JournalWriting, MountJournal } from './journal.js'
import { NewFiles } from './new-files.js'
import { type CallAttempt, entryAt, type NodeLink } from './node-link.js'
import { type FileReference, OpenHandles, writesWith } from './open-handles.js'
import { OPEN, OPEN_FLAG } from './protocol/numbers.js'
import type { RemoteWork } from './remote-file.js'
import { KEPT_BYTES_MAX, type RemoteFiles } from './remote-files.js'
import { type SaveAgainComponents, saveAgain } from './save-again.js'
import { seekIn } from './seek.js'
import type { Tree } from './tree.js'

/**
 * Interval, in milliseconds, between keepalive calls. The node closes a client's files after a
 * minute without contact.
 */
const KEEP_OPEN_MS = 15_000
/** Pause, in milliseconds, after checkpoints have failed. */
const RELEASE_RETRY_MS = 1_000

/**
 * Matches names that suggest a lock file, such as git's `index.lock`. Lock files may be used for
 * mutual exclusion across machines.
 */
const LOCK_NAME = /lock/i

export interface OpenedHandle {
  handle: number
  /** Flags for the reply to `open`. See `OPEN`. */
  flags: number
}

export interface NewFile {
  name: string
  mode: number
  uid: number
  gid: number
  exclusive: boolean
  /** The flags that the program passed to `open`. */
  flags: number
}

export interface MountedFilesComponents extends SaveAgainComponents {
  tree: Tree
  link: NodeLink
  remotes: RemoteFiles
  reader: ContentReader
  journal: MountJournal
  /**
   * Invalidates the kernel's cached data and attributes of a file, and resolves when that is done.
   */
  forget(inode: Pick<Inode, 'node'>): Promise<void>
}

export interface WrittenData {
  /** The offset at which the kernel expects the data to be written. */
  offset: number
  /** The bytes to write. They are copied, so the caller may reuse the buffer. */
  data: Buffer
  /**
   * If true, the data is written at the current end of the file, which may differ from `offset` if
   * another machine has changed the file.
   */
  appends: boolean
}

type NewHandle = Pick<OpenedFile, 'handle' | 'file'> & { unsent?: UnsentFile; truncates?: boolean }

interface EditOptions {
  truncatesWith?: number | undefined
  follows?: boolean
}

/**
 * Implements the operations on open files: opening, reading, writing, syncing and closing, and
 * their recovery after a crash.
 */
export class MountedFiles {
  readonly newFiles: NewFiles
  readonly #components: MountedFilesComponents
  readonly #tree: Tree
  readonly #link: NodeLink
  readonly #reader: ContentReader
  readonly #journal: MountJournal
  readonly #forget: MountedFilesComponents['forget']
  readonly #handles: OpenHandles
  /** For each inode, the CID of the content in the kernel's page cache. */
  readonly #cachedCids = new WeakMap<Inode, string>()
  /** The files that are open on the node, including those that are being closed. */
  readonly #edited = new Set<EditedContent>()
  /** The checkpoints that were started to release memory. Rejects if none of them succeeded. */
  #releasing: Promise<unknown> | undefined
  /** Background opens, closes and commits that are still in progress. */
  readonly #running = new Set<Promise<unknown>>()
  /**
   * Number of closed files whose commit is being retried. While it is nonzero, `close` waits for
   * the commit, so that programs see the error.
   */
  #savingAgain = 0
  /** Resolves once the kernel has dropped its cached pages of all files that have lost writes. */
  #forgotten: Promise<unknown> = Promise.resolve()

  constructor(components: MountedFilesComponents) {
    const { tree, link, reader, journal, forget } = components
    this.#components = components
    this.#tree = tree
    this.#link = link
    this.#reader = reader
    this.#journal = journal
    this.#forget = forget
    this.#handles = new OpenHandles(tree, journal)
    this.newFiles = new NewFiles({ tree, link }, journal.client)
  }

  /**
   * Restores the files that were open for writing when the previous server crashed. Must be called
   * before requests are handled.
   */
  async recover(): Promise<void> {
    const corrupt = await Promise.all(this.#journal.writings().map((each) => this.#recover(each)))
    this.#forgotten = Promise.all(corrupt.map((inode) => inode && this.#forget(inode)))
  }

  /**
   * Restores one file that was open for writing. Returns its inode if the kernel's cache must be
   * invalidated, for example because some writes were lost.
   */
  async #recover({ node, handle, state, mayMap }: JournalWriting): Promise<Inode | undefined> {
    const inode = this.#tree.inodes.get(node)
    const isComplete = state === 'sent' || state === 'clean'
    // A new file that the node has never seen has a negative handle.
    const file =
      handle < 0
        ? undefined
        : await this.#link
            .call(({ edit }, options) =>
              isComplete
                ? edit.statFile({ handle }, options)
                : edit.closeFile({ handle, discard: state !== 'closed' }, options),
            )
            .catch((error) => {
              // The node has restarted too, or an earlier attempt already closed the file.
              if (toDpsError(error).code !== 'FAILED_PRECONDITION') throw error
              return undefined
            })
    const locks = this.#journal.locks().filter((lock) => lock.node === node)
    // If the node has restarted too, an unchanged file can still retake its locks.
    const mustReclaim = state === 'clean' && file === undefined && (locks.length > 0 || mayMap)
    if (((isComplete && file !== undefined) || mustReclaim) && inode !== undefined) {
      const path = this.#pathOf(inode) ?? ''
      const known = { ...inode.facts, path, offset: 0, isChanged: false, hasQuota: false }
      const edited = this.#attach(inode, { handle, file: file ?? known })
      const { writing, remote } = edited
      edited.forgetContent()
      edited.isLocked = locks.length > 0
      remote.locks = locks.flatMap(({ ranges = [] }) => ranges)
      remote.isUnlinked = isUnlinked(inode)
      remote.isComplete = !edited.isChanged && locks.every(({ ranges }) => ranges !== undefined)
      edited.setMayMap(mayMap === true)
      if (mustReclaim) {
        remote.doubt()
        await remote.resume().catch(() => this.discardChanges(inode, edited))
      }
      edited.staysOpen = edited.isLocked || isRemoved(inode)
      // It is no longer known which handles have written, so assume that all writable ones have.
      if (state === 'sent') for (const each of this.#handles.writersOf(inode)) writing.add(each)
      this.finish(inode)
      return undefined
    }
    const kept = state === 'kept' ? this.#journal.kept(node) : undefined
    const isRewritten = kept && inode && (await this.#rewrite(inode, kept))
    if (kept && !isRewritten) this.#components.stranded.add(node)
    this.#journal.endWriting(handle)
    if (isRewritten) return undefined
    this.#journal.dropKept(node)
    if (inode === undefined || state === 'clean') return undefined
    if (state === 'closed') this.#followCommit(inode, file)
    else this.#handles.markCorrupt(inode)
    return inode
  }

  /**
   * Writes the content from the journal to the node again.
   * @returns false if the file can't be reopened, for example because it was removed or the node
   *   rejects it
   */
  async #rewrite(inode: Inode, { data, attributes }: JournalContent): Promise<boolean> {
    if (isRemoved(inode)) return false
    const { client } = this.#journal
    const request = {
      client,
      path: this.#tree.pathOf(inode),
      create: true,
      truncate: true,
      replays: true,
    }
    const opened = await this.#link
      .call(({ edit }, options) => edit.openWrite(request, options))
      .catch((error) => {
        if (toDpsError(error).code === 'UNAVAILABLE') throw error
        return undefined
      })
    if (opened === undefined) return false
    if (opened.file?.hasQuota && data.byteLength > 0) {
      // An open file under a quota is never held in the journal.
      const request = { handle: opened.handle, discard: true }
      await this.#link.call(({ edit }, options) => edit.closeFile(request, options))
      return false
    }
    const edited = this.#attach(inode, { ...opened, truncates: true })
    if (data.byteLength > 0) void edited.write(0, data)
    edited.setAttributes(attributes)
    inode.facts = { ...inode.facts, ...attributes, sizeBytes: data.byteLength }
    this.#keep(inode, edited)
    for (const each of this.#handles.writersOf(inode)) edited.writing.add(each)
    this.finish(inode)
    return true
  }

  /** Switches a file's open handles over to the content that another program wrote and closed. */
  #followCommit(inode: Inode, state: FileState | undefined): void {
    if (state !== undefined) takeState(inode, state)
    else inode.facts = { ...inode.facts, version: -1 }
    this.#handles.recordContent(inode)
  }

  /**
   * Handles the loss of writes to a file. Its existing handles fail from now on, and later opens
   * see the last committed content.
   */
  #lose(inode: Inode): void {
    if (inode.opened > 0) this.#handles.markCorrupt(inode)
    this.forgetPages(inode)
  }

  /**
   * Invalidates the kernel's cached pages of a file. Later opens wait until the invalidation is
   * complete.
   */
  forgetPages(inode: Inode): void {
    this.#cachedCids.delete(inode)
    this.#forgotten = Promise.all([this.#forgotten, this.#forget(inode)])
  }

  /**
   * Discards a file's changes after a failed write, even though programs still have it open, so
   * that other programs don't have to wait for them to close it.
   */
  discardChanges(inode: Inode, edited: EditedContent): void {
    if (edited.closing !== undefined) return
    const hasPlace = edited.remote.failure === undefined
    if (edited.isKept) this.#components.stranded.add(inode.node, { hasPlace })
    const end = () => {
      this.#journal.endWriting(edited.handle)
      if (inode.edited === undefined) this.#journal.dropKept(inode.node)
      if (inode.edited === undefined) inode.facts = { ...inode.facts, version: -1 }
    }
    inode.edited = undefined
    this.#lose(inode)
    this.#forgotten = Promise.all([this.#forgotten, this.#close(edited).then(end, end)])
  }

  /**
   * Opens an existing file. Checks with the node for the current content, so that the new handle
   * sees everything that other machines closed earlier.
   *
   * @throws ESTALE if local programs still use an older version through this inode. The kernel then
   *   looks the name up again.
   */
  async open(inode: Inode, flags: number): Promise<OpenedHandle> {
    if (inode.edited?.hasFailed) this.discardChanges(inode, inode.edited)
    await this.#forgotten
    await this.#revalidate(inode)
    const { sizeBytes } = inode.facts
    const isEdited = inode.edited !== undefined && inode.edited.closing === undefined
    if (!writesWith(flags)) {
      const isPresent = inode.height === 0 && inode.parent !== undefined
      if (isPresent && inode.edited === undefined) await this.#tree.refresh(inode)
      if (inode.isReplaced || (isPresent && inode.parent === undefined))
        throw new ErrnoError('ESTALE')
      if (!isEdited) await this.#forgetOlder(inode, sizeBytes)
      return this.#opened(inode, this.#handles.add(inode, flags))
    }
    // Register the handle first, so that no other program's `close` closes the file on the node.
    const handle = this.#handles.add(inode, flags)
    const truncates = (flags & OPEN_FLAG.truncate) !== 0
    let isDirect: boolean
    try {
      const edited = await this.edit(inode, { truncatesWith: truncates ? handle : undefined })
      isDirect = mayBeShared(flags) && !(await this.#claimMapping(inode, edited))
      // A commit that was in progress has failed in the meantime.
      if (this.#handles.isCorrupt({ node: inode.node, handle })) throw new ErrnoError('ESTALE')
    } catch (error) {
      this.release(handle)
      throw error
    }
    if (!isEdited && !truncates) await this.#forgetOlder(inode, sizeBytes)
    return this.#opened(inode, handle, isDirect)
  }

  /**
   * Switches a file that is open for writing, but unchanged, to what others have committed since.
   * Otherwise an idle program would keep every later `open` on the old content.
   *
   * @throws ESTALE if the name now belongs to another file. The kernel then looks it up again
   */
  async #revalidate(inode: Inode): Promise<void> {
    const { edited } = inode
    const path = this.#pathOf(inode)
    if (edited === undefined || path === undefined) return
    const { remote } = edited
    const isIdle = () => edited.isCommitted && !edited.closing && remote.locks.length === 0
    if (!isIdle()) return
    const entry = await entryAt(this.#link, path)
    const isCurrent = entry?.cid === inode.facts.cid && !edited.hasStalePages
    if (isCurrent || !isIdle() || path !== this.#pathOf(inode)) return
    // Opening the file makes the node update it for all of its handles.
    const request = { client: this.#journal.client, path }
    const opened =
      entry?.kind === 'file' &&
      (await this.#link.call(({ edit }, options) => edit.openRead(request, options)))
    if (opened) this.#closeHandle(opened.handle)
    const state =
      opened &&
      (await remote.call((edit, options, handle) => edit.statFile({ handle }, options), {
        follows: true,
      }))
    if (!isIdle()) return
    if (!state || state.path === '') {
      inode.isReplaced = true
      this.#tree.inodes.detach(inode)
      throw new ErrnoError('ESTALE')
    }
    edited.forgetContent()
    edited.take(state)
    edited.hasStalePages = false
    await this.#forget(inode)
  }

  /**
   * Acquires the mapping claim, which allows shared memory mappings of the file on this mount.
   * @returns false if a program on another machine may have memory-mapped the file
   */
  async #claimMapping(inode: Inode, edited: EditedContent): Promise<boolean> {
    if (edited.remote.mayMap) return true
    // Claiming commits a new file. Do that here, so that the commit is recognized after an outage.
    const { version, sizeBytes } = inode.facts
    await (edited.isKept || (version === 0 && sizeBytes > 0) ? edited.sync() : edited.flush())
    const { isGranted, file } = await edited.remote.call((edit, options, handle) =>
      edit.claimMapping({ handle }, options),
    )
    edited.setMayMap(isGranted)
    if (file !== undefined) edited.remote.learn(file)
    // Another machine created the file concurrently.
    if (file !== undefined && file.sizeBytes > 0 && edited.whole?.byteLength === 0) {
      edited.forgetContent()
      takeState(inode, file)
    } else if (file !== undefined && inode.facts.version === 0) {
      inode.facts = { ...inode.facts, version: file.version, cid: file.cid }
    }
    return isGranted
  }

  /**
   * Invalidates the kernel's cache of a file if another machine has replaced its content.
   *
   * @param sizeBytes the file size that the kernel has cached
   */
  async #forgetOlder(inode: Inode, sizeBytes: number): Promise<void> {
    const { cid, sizeBytes: newBytes } = inode.facts
    const known = this.#cachedCids.get(inode) ?? cid
    if (known === cid && newBytes === sizeBytes) return
    this.#cachedCids.set(inode, cid)
    await this.#forget(inode)
  }

  /**
   * Creates a file in `parent` and opens it. While a program is filling the folder with many files,
   * creation on the node may be deferred until the file is closed.
   */
  async create(
    parent: Inode,
    { name, flags, ...attributes }: NewFile,
  ): Promise<[Inode, OpenedHandle]> {
    const path = this.#tree.childPath(parent, name)
    const truncate = (flags & OPEN_FLAG.truncate) !== 0
    const { client } = this.#journal
    const request = { client, path, create: true, truncate, replays: true, ...attributes }
    const isLock = LOCK_NAME.test(name)
    const wait = attributes.exclusive && (this.#tree.isStrict || isLock)
    const open = (edit: EditClient, { isRepeated, ...options }: CallAttempt) =>
      // The first attempt may have created the file.
      edit.openWrite({ ...request, wait, exclusive: request.exclusive && !isRepeated }, options)
    const opened =
      (isLock ? undefined : await this.newFiles.begin(parent, name, attributes)) ??
      (await this.#link.call(({ edit }, options) => open(edit, options)))
    const { file } = opened
    if (file === undefined)
      throw new DpsError('INTERNAL', `the node returned no file state for ${path}`)
    const inode = this.#tree.inodes.put(parent, name, newFacts(file))
    if (opened.created) touch(parent)
    if (opened.created) inode.createdMs = performance.now()
    if (opened.handle > 0) this.newFiles.created(parent, file.hasQuota)
    const edited = this.#attach(inode, { ...opened, truncates: truncate })
    const handle = this.#handles.add(inode, flags)
    if (opened.created || truncate) edited.writing.add(handle)
    try {
      const isDirect = mayBeShared(flags) && !(await this.#claimMapping(inode, edited))
      return [inode, this.#opened(inode, handle, isDirect)]
    } catch (error) {
      this.release(handle)
      throw error
    }
  }

  /**
   * Chooses the caching flags for a newly opened handle.
   * @param isDirect bypasses the page cache, which also makes the kernel reject shared memory
   *   mappings of the file
   */
  #opened(inode: Inode, handle: number, isDirect = false): OpenedHandle {
    if (isDirect) return { handle, flags: OPEN.directIo }
    const { cid } = inode.facts
    const isCached = inode.edited !== undefined || this.#cachedCids.get(inode) === cid
    if (!isCached) this.#cachedCids.set(inode, cid)
    return { handle, flags: isCached ? OPEN.keepCache : 0 }
  }

  /**
   * Opens a file for writing on the node, unless it is already open. All local programs share the
   * resulting handle.
   *
   * @param options.truncatesWith truncates the file on behalf of this FUSE handle
   * @param options.follows switches to the current content, even if other programs have an older
   *   version open
   * @throws ESTALE if other programs have an older version open and `follows` is not set
   */
  async edit(
    inode: Inode,
    { truncatesWith, follows = false }: EditOptions = {},
  ): Promise<EditedContent> {
    const known = inode.edited
    if (known !== undefined && known.closing === undefined) {
      if (truncatesWith !== undefined) await this.#truncate(known, truncatesWith)
      return known
    }
    // The node must see the close first. Otherwise, other clients could see the next changes too
    // early.
    if (known?.isCommitted) await known.closeSent
    else await known?.closed().catch((error) => this.#throwIfPending(inode, error))
    const path = this.#tree.pathOf(inode)
    const { client } = this.#journal
    const isShared = inode.opened > 1 && known === undefined && !follows
    const truncate = truncatesWith !== undefined && !isShared
    const request = { client, path, truncate, replays: true }
    const opened = await this.#link.call(({ edit }, options) => edit.openWrite(request, options))
    const isOther = opened.file?.cid !== inode.facts.cid && inode.facts.version >= 0
    if (isShared && isOther && inode.edited === undefined) {
      this.#closeHandle(opened.handle)
      await this.#tree.refresh(inode)
      throw new ErrnoError('ESTALE')
    }
    const edited = this.#attach(inode, { ...opened, truncates: truncate })
    if (truncate) {
      edited.writing.add(truncatesWith)
      // Truncation updates the mtime even if the file was already empty.
      const mtimeNs = nowNs()
      edited.setAttributes({ mtimeNs })
      inode.facts = { ...inode.facts, mtimeNs, ctimeNs: mtimeNs }
    } else if (truncatesWith !== undefined) await this.#truncate(edited, truncatesWith)
    return edited
  }

  /**
   * Rethrows `error` if the file's close is still pending, because new operations must not overtake
   * that commit.
   */
  #throwIfPending({ edited }: Inode, error: unknown): void {
    if (edited?.closing !== undefined) throw error
  }

  /**
   * Prepares a file for removal. If programs have it open, keeps a handle open on the node, which
   * they need in order to lock the removed file.
   */
  async beforeRemoval(inode: Inode | undefined): Promise<void> {
    await this.#saveCopies()
    await inode?.edited?.ensureCreated()
    if (inode === undefined || inode.opened === 0) return
    if (inode.edited !== undefined && inode.edited.closing === undefined) {
      inode.edited.staysOpen = true
      return
    }
    await inode.edited?.closed().catch(() => {})
    // Count this as a second program, so that existing readers keep their version of the content.
    inode.opened++
    const edited = await this.edit(inode).catch(() => undefined)
    inode.opened--
    if (edited === undefined) return
    edited.staysOpen = true
    edited.isIdle = !edited.isChanged && inode.writers === 0
    this.finish(inode)
  }

  /**
   * Checkpoints the files whose replay depends on other files, before one of those is removed,
   * renamed or saved again. A failure only matters if the node restarts, so it is ignored.
   */
  async #saveCopies(except?: EditedContent): Promise<void> {
    const files = [...this.#edited].filter((each) => each !== except && each.remote.needsCheckpoint)
    await Promise.allSettled(files.map((file) => file.checkpoint()))
  }

  /** Records that a local program has removed or replaced the file at `path`. */
  removed({ node, edited }: Inode, path: string): void {
    this.#journal.dropKept(node)
    if (edited === undefined) return
    edited.remote.isUnlinked = true
    edited.remote.base.path = path
  }

  async #truncate(edited: EditedContent, handle: number): Promise<void> {
    edited.writing.add(handle)
    await edited.resize(0)
  }

  #closeHandle(handle: number): void {
    this.inBackground(this.#link.call(({ edit }, options) => edit.closeFile({ handle }, options)))
  }

  /**
   * Opens a file on the node for locking. Switches to the current content, because the previous
   * lock owner may have changed it on another machine.
   */
  async editLocked(inode: Inode): Promise<EditedContent> {
    const edited = await this.edit(inode, { follows: true })
    edited.isLocked = true
    // A lock is only held while the node's handle is open.
    edited.staysOpen = true
    edited.forgetContent()
    if (edited.isKept) await edited.sync()
    return edited
  }

  #attach(inode: Inode, opened: NewHandle): EditedContent {
    const known = inode.edited
    if (known !== undefined && known.closing === undefined) {
      // Two programs opened the file concurrently.
      known.otherHandles.push(opened.handle)
      if (opened.truncates) known.remote.kept.add(TRUNCATE)
      return known
    }
    const { node } = inode
    const edited: EditedContent = new EditedContent(this.#components.remotes, opened, {
      path: () => this.#pathOf(inode),
      attributes: () => inode.facts,
      onFailure: () => this.discardChanges(inode, edited),
      onUnsaved: (unsaved, cause) => {
        const conflict = cause === undefined ? {} : { conflict: toDpsError(cause).message }
        const file = { ...unsaved, ...conflict, name: inode.name, path: this.#pathOf(inode) }
        this.#components.stranded.addUnsaved(file)
      },
      onState: (state) => {
        if (inode.edited === undefined || inode.edited === edited) takeState(inode, state)
      },
      onProgress: (state, { handle, mayMap }) => {
        if (state === 'ended') this.#journal.endWriting(handle)
        else this.#journal.addWriting({ node, handle, state, ...(mayMap && { mayMap }) })
        if (state !== 'clean') return
        this.#journal.dropKept(node)
        this.#handles.recordContent(inode)
      },
    })
    inode.edited = edited
    this.#edited.add(edited)
    if (opened.file !== undefined) takeState(inode, opened.file)
    this.#handles.recordContent(inode)
    return edited
  }

  #pathOf(inode: Inode): string | undefined {
    return isRemoved(inode) ? undefined : this.#tree.pathOf(inode)
  }

  #close(edited: EditedContent): Promise<void> {
    return edited.close().finally(() => this.#edited.delete(edited))
  }

  /**
   * Reads up to `size` bytes at `offset` from an open file, including local changes that are not
   * committed yet. Returns synchronously if the bytes are in memory.
   */
  read(open: FileReference, offset: number, size: number): Buffer[] | Promise<Buffer[]> {
    const { inode, position } = this.#handles.get(open)
    if (inode.facts.version < 0) {
      return this.#tree.refresh(inode).then(() => this.read(open, offset, size))
    }
    const { edited } = inode
    if (edited === undefined || edited.isIdle)
      return this.#reader.read(this.#tree.contentOf(inode), offset, size, position)
    const { whole } = edited
    if (whole !== undefined) return [whole.subarray(offset, offset + size)]
    // The node's handle is no longer valid, so wait for the commit and read the new content.
    if (edited.closing !== undefined) {
      const again = () => this.read(open, offset, size)
      return edited
        .closed()
        .catch((error) => this.#throwIfPending(inode, error))
        .then(again)
    }
    return edited.read(offset, size).then(
      (bytes) => [bytes],
      (error) => {
        if (!(error instanceof ErrnoError) || !edited.isCommitted) throw error
        // The file was replaced while the node restarted, and its handles keep the old content.
        return this.#reader.read(this.#tree.contentOf(inode), offset, size, position)
      },
    )
  }

  /**
   * Writes data to an open file. Returns undefined if the data was buffered immediately, or a
   * promise if the program has to wait.
   */
  write(open: FileReference, written: WrittenData): Promise<void> | undefined {
    const { inode } = this.#handles.get(open)
    const { edited } = inode
    const { offset, data, appends } = written
    if (edited === undefined) {
      const copy = Buffer.from(data)
      return this.edit(inode).then(() => this.write(open, { ...written, data: copy }))
    }
    edited.writing.add(open.handle)
    const at = appends ? inode.facts.sizeBytes : offset
    const accepted = edited.write(at, data)
    const sizeBytes = Math.max(inode.facts.sizeBytes, at + data.byteLength)
    const mtimeNs = edited.mtimeNs!
    inode.facts = { ...inode.facts, sizeBytes, mtimeNs, ctimeNs: mtimeNs }
    // The kernel has cached the data at the wrong offset. The invalidation takes effect after the
    // reply.
    if (at !== offset) void this.#forget(inode)
    const { keptBytes } = this.#components.remotes
    if (keptBytes >= KEPT_BYTES_MAX / 2) this.#releaseMemory()
    return keptBytes < KEPT_BYTES_MAX ? accepted : Promise.all([accepted, this.#room()]).then()
  }

  /** Starts checkpoints of the files that keep the most memory, unless some are in progress. */
  #releaseMemory(): Promise<unknown> {
    if (this.#releasing !== undefined) return this.#releasing
    const files = [...this.#edited].filter(({ remote }) => remote.kept.sizeBytes > 0)
    const averageBytes = this.#components.remotes.keptBytes / files.length
    const largest = files.filter(({ remote }) => remote.kept.sizeBytes >= averageBytes / 2)
    const release = async (file: EditedContent) => {
      const { kept } = file.remote
      const { start } = kept
      await file.checkpoint()
      if (kept.sizeBytes > 0 && kept.start === start)
        throw new DpsError('UNAVAILABLE', 'the changes could not be saved')
    }
    const releasing = Promise.allSettled(largest.map(release)).then(async (results) => {
      const [first] = results
      const isStuck = results.every(({ status }) => status === 'rejected')
      // Don't try again for every write while the drive is full.
      if (isStuck) await delay(RELEASE_RETRY_MS)
      this.#releasing = undefined
      if (isStuck && first?.status === 'rejected') throw first.reason
    })
    releasing.catch(() => {})
    this.#releasing = releasing
    return releasing
  }

  /** Waits until the kept changes are within their bound again. */
  async #room(): Promise<void> {
    while (this.#components.remotes.keptBytes >= KEPT_BYTES_MAX) await this.#releaseMemory()
  }

  /**
   * Applies a change on behalf of a program that has the file open.
   * @param first a cheaper call with the same effect, which is tried first
   */
  async change(
    open: FileReference,
    change: ContentChange,
    first?: RemoteWork<FileState>,
  ): Promise<void> {
    const edited = await this.edit(this.inodeOf(open))
    edited.writing.add(open.handle)
    await edited.change(change, first)
  }

  /** Truncates or extends an open file to `sizeBytes` (`ftruncate`). */
  async resizeOpen(open: FileReference, sizeBytes: number): Promise<void> {
    const edited = await this.edit(this.inodeOf(open))
    edited.writing.add(open.handle)
    await edited.resize(sizeBytes)
  }

  /**
   * Runs `work` with the file temporarily open for writing, whether or not a program has it open.
   */
  async editBriefly(inode: Inode, work: (edited: EditedContent) => Promise<void>): Promise<void> {
    await this.#forgotten
    inode.opened++
    inode.writers++
    try {
      await work(await this.edit(inode))
    } finally {
      inode.opened--
      inode.writers--
      this.finish(inode)
    }
  }

  /**
   * Handles each `close` by a program, including that of a duplicated descriptor, and reports
   * failed writes. Afterwards, the changes survive a crash of the node or the mount server: a small
   * file is in the journal, and any other file is committed.
   *
   * @param pid the thread that is closing the file
   */
  async flush(open: FileReference, pid = 0): Promise<void> {
    const { inode, writes } = this.#handles.get(open)
    const { edited } = inode
    if (edited === undefined || edited.closing !== undefined) return
    const { writing } = edited
    if (this.#tree.isStrict && writing.has(open.handle)) return await edited.sync()
    await edited.flushUnlessSmall()
    // Writes by other programs are committed when those programs close the file.
    const isLast = writing.has(open.handle) ? writing.size === 1 : writes && writing.size === 0
    if (!isLast || inode.parent === undefined) return
    if (isRemoved(inode)) {
      // Another machine removed the folder, because it could not see this new file in it.
      if (inode.facts.version === 0) throw new ErrnoError('ESTALE')
      return
    }
    const mayWait = edited.isChanged && inode.writers <= 1 && this.#savingAgain === 0
    if (mayWait && this.#keep(inode, edited)) return
    if (!isOtherProcess(inode.writerPid, pid)) await edited.sync()
  }

  /**
   * Writes a file's entire content to the journal.
   * @returns false if the file can't be journaled or the journal can't be written
   */
  #keep({ node, facts }: Inode, edited: EditedContent): boolean {
    const kept = edited.keep()
    if (kept === undefined) return false
    this.#journal.keep(node, kept.added, kept.isFirst, facts)
    return this.#journal.flush()
  }

  /** Makes the new attributes of a file that is open for writing as durable as its content. */
  async attributesChanged(inode: Inode, edited: EditedContent): Promise<void> {
    if (edited.isKept && this.#keep(inode, edited)) return
    if (edited.writing.size === 0) await edited.sync()
  }

  /**
   * Commits the files in a folder that programs have closed, and resolves when that is done
   * (`fsyncdir`).
   */
  async syncFolder({ children }: Inode): Promise<void> {
    const files = [...(children?.values() ?? [])].flatMap(({ edited }) => edited ?? [])
    const closed = files.filter(({ isKept, writing }) => isKept || writing.size === 0)
    await Promise.all(closed.map((edited) => edited.sync()))
  }

  /**
   * Finds the next data or hole at or after `offset` (`SEEK_DATA` and `SEEK_HOLE`).
   * @returns its offset
   * @throws ENXIO if there is none
   */
  async seek(open: FileReference, offset: number, hole: boolean): Promise<number> {
    const inode = this.inodeOf(open)
    if (inode.facts.version < 0) await this.#tree.refresh(inode)
    const { sizeBytes } = inode.facts
    const found = offset < sizeBytes ? await seekIn(this.#components, inode, { offset, hole }) : -1
    if (found < 0 || (found >= sizeBytes && !hole)) throw new ErrnoError('ENXIO')
    return Math.min(found, sizeBytes)
  }

  /** Returns the inode of an open file. */
  inodeOf(open: FileReference): Inode {
    return this.#handles.get(open).inode
  }

  /** Commits the changes to an open file, if there are any (`fsync`). */
  async sync(open: FileReference): Promise<void> {
    const { inode } = this.#handles.get(open)
    await this.#saveCopies(inode.edited)
    await inode.edited?.sync()
  }

  /** Releases a handle after its last `close`. The commit continues in the background. */
  release(handle: number): void {
    const inode = this.#handles.remove(handle)
    if (inode === undefined) return
    inode.edited?.writing.delete(handle)
    this.finish(inode)
  }

  /**
   * Commits a file's changes in the background, unless a program is still writing. Also closes the
   * node's handle once no program needs it.
   */
  finish(inode: Inode): void {
    const { edited, opened, writers } = inode
    if (edited === undefined || edited.closing !== undefined || edited.writing.size > 0) return
    if (writers > 0 || (edited.staysOpen && opened > 0)) {
      if (edited.isChanged) this.inBackground(edited.sync())
      return
    }
    const ended = (isCommitted: boolean) => {
      // The next mount of this folder finds the file in the journal.
      if (!isCommitted && this.#link.signal?.aborted) return
      this.#journal.endWriting(edited.handle)
      // A program may have reopened the file.
      if (inode.edited !== edited) return
      this.#journal.dropKept(inode.node)
      inode.edited = undefined
      if (isCommitted) {
        this.#cachedCids.set(inode, inode.facts.cid)
        this.#handles.recordContent(inode)
      } else {
        // The cluster still has the previous content.
        inode.facts = { ...inode.facts, version: -1 }
        inode.freshUntil = 0
        this.#lose(inode)
      }
      this.#tree.inodes.dropUnused(inode)
    }
    const closing = this.#close(edited).catch((error) => {
      this.#savingAgain++
      edited.savingAgain = saveAgain(this.#components, inode, edited, error).finally(() => {
        this.#savingAgain--
      })
      return edited.savingAgain
    })
    closing.then(
      () => ended(!edited.hasFailed || edited.savingAgain !== undefined),
      // If the node restarted, it still has everything that was already committed.
      () => ended(!edited.hasFailed && !edited.isChanged),
    )
    this.inBackground(closing)
  }

  /**
   * Registers background work for {@link settled} to wait for. Errors from the work are ignored.
   */
  inBackground(work: Promise<unknown>): void {
    const running = work.catch(() => {})
    this.#running.add(running)
    void running.then(() => this.#running.delete(running))
  }

  /** Waits for the pending commits of all files that have been closed so far. */
  async settled(): Promise<void> {
    await Promise.all(this.#running)
    await this.#components.stranded.settled()
    await this.#components.remotes.settled()
  }

  /**
   * Closes the files that are still open after the node link was stopped, which records their
   * changes in the journal.
   */
  async closeAll(): Promise<void> {
    await Promise.allSettled([...this.#edited].map((edited) => this.#close(edited)))
  }

  /**
   * Sends periodic keepalives, so that the node keeps this mount's files open. Runs until the node
   * link is stopped.
   */
  async keepOpen(): Promise<void> {
    const { signal } = this.#link
    while (!signal.aborted) {
      await delay(KEEP_OPEN_MS, { signal }).catch(() => {})
      if (!signal.aborted) await this.sendKeepalive().catch(() => {})
    }
  }

  /**
   * Sends a keepalive to the node, and commits files that are only being appended to. A program
   * never closes its log, and every state of a log is consistent. Other files are only committed on
   * close or sync, because other machines must not see partial changes.
   */
  async sendKeepalive(): Promise<void> {
    const edited = [...this.#handles.edited()].flatMap((inode) => inode.edited ?? [])
    await this.#components.remotes.keepOpen()
    this.inBackground(this.#saveCopies())
    for (const file of edited) {
      const isLog = file.isChanged && [...file.writing].every((each) => this.#handles.isLog(each))
      if (isLog) this.inBackground(file.sync())
    }
  }
}

/**
 * Checks whether the open flags suggest that programs may communicate through the file, as database
 * processes do. A program that exclusively creates or truncates a file is assumed to be its only
 * user.
 */
function mayBeShared(flags: number): boolean {
  const { accessMode, readWrite, exclusive, truncate, append } = OPEN_FLAG
  return (flags & accessMode) === readWrite && (flags & (exclusive | truncate | append)) === 0
}

/**
 * Checks whether a file is being closed by another process while its writer is still running. This
 * happens, for example, when a child process has inherited the descriptor.
 */
function isOtherProcess(writer: number | undefined, closer: number): boolean {
  if (!writer || !closer || writer === closer) return false
  return existsSync(`/proc/${writer}`) && !existsSync(`/proc/${closer}/task/${writer}`)
}
