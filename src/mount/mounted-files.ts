/** The files that programs of this machine have open. */
import { existsSync } from 'node:fs'
import { DpsError, delay, nowNs, toDpsError } from '../base/index.js'
import type { FileState, OpenedFile } from '../contract/index.js'
import type { ContentReader } from './content-reader.js'
import { type EditClient, EditedContent, type UnsentFile } from './edited-content.js'
import { Refusal } from './errors.js'
import { newFacts, takeState } from './file-state.js'
import { type Inode, isRemoved, touch } from './inodes.js'
import type { JournalContent, JournalWriting, MountJournal } from './journal.js'
import { NewFiles } from './new-files.js'
import type { CallAttempt, NodeLink } from './node-link.js'
import { type FileReference, OpenHandles, writesWith } from './open-handles.js'
import { OPEN, OPEN_FLAG } from './protocol/numbers.js'
import { type SaveAgainComponents, saveAgain } from './save-again.js'
import { seekIn } from './seek.js'
import type { Tree } from './tree.js'

/** The node closes the files of a client that is silent for a minute. */
const KEEP_OPEN_MS = 15_000

/** A file with such a name, as `index.lock` of git, may be there to keep other machines out. */
const LOCK_NAME = /lock/i

export interface OpenedHandle {
  handle: number
  /** See `OPEN`. */
  flags: number
}

export interface NewFile {
  name: string
  mode: number
  uid: number
  gid: number
  exclusive: boolean
  /** As for `open`. */
  flags: number
}

export interface MountedFilesComponents extends SaveAgainComponents {
  tree: Tree
  link: NodeLink
  reader: ContentReader
  journal: MountJournal
  /** Resolves when the kernel has forgotten what it knows of a file. */
  forget(inode: Pick<Inode, 'node'>): Promise<void>
}

export interface WrittenData {
  /** Where the kernel believes that the data belongs. */
  offset: number
  /** It is copied. */
  data: Buffer
  /** Adds the data at the end, which other machines may have moved. */
  appends: boolean
}

type NewHandle = Pick<OpenedFile, 'handle' | 'file'> & { unsent?: UnsentFile }

interface EditOptions {
  truncatesWith?: number | undefined
  follows?: boolean
}

export class MountedFiles {
  readonly newFiles: NewFiles
  readonly #components: MountedFilesComponents
  readonly #tree: Tree
  readonly #link: NodeLink
  readonly #reader: ContentReader
  readonly #journal: MountJournal
  readonly #forget: MountedFilesComponents['forget']
  readonly #handles: OpenHandles
  /** The content of which the kernel has pages. */
  readonly #cachedCids = new WeakMap<Inode, string>()
  /** Opening, closing and committing of edited files that has not ended yet. */
  readonly #running = new Set<Promise<unknown>>()
  /** The closed files that could not be committed yet. While there are any, `close` waits, so that programs get the error. */
  #savingAgain = 0
  /** Resolves when the kernel has forgotten the files of which a part was lost in a crash. */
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

  /** Continues where a server ended that has crashed. Call it before requests are answered. */
  async recover(): Promise<void> {
    const damaged = await Promise.all(this.#journal.writings().map((each) => this.#recover(each)))
    this.#forgotten = Promise.all(damaged.map((inode) => inode && this.#forget(inode)))
  }

  /** Returns the inode if a part of what programs have written to it is lost. Then they must not go on. */
  async #recover({ node, handle, state }: JournalWriting): Promise<Inode | undefined> {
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
              // The node has restarted too, or an earlier attempt has closed the file.
              if (toDpsError(error).code !== 'FAILED_PRECONDITION') throw error
              return undefined
            })
    if (isComplete && file !== undefined && inode !== undefined) {
      const edited = this.#attach(inode, { handle, file })
      const { writing } = edited
      edited.forgetContent()
      edited.isLocked = this.#journal.locks().some((lock) => lock.node === node)
      edited.staysOpen = edited.isLocked || isRemoved(inode)
      // Which of them have written is not known any more.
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
    else this.#handles.damage(inode)
    return inode
  }

  /** Gives the node the content that the journal has kept. @returns false if the node refuses it */
  async #rewrite(inode: Inode, { data, attributes }: JournalContent): Promise<boolean> {
    if (isRemoved(inode)) return false
    const { client } = this.#journal
    const request = { client, path: this.#tree.pathOf(inode), create: true, truncate: true }
    const opened = await this.#link
      .call(({ edit }, options) => edit.openWrite(request, options))
      .catch((error) => {
        if (toDpsError(error).code === 'UNAVAILABLE') throw error
        return undefined
      })
    if (opened === undefined) return false
    if (opened.file?.hasQuota && data.byteLength > 0) {
      // The journal keeps no open file under a quota.
      const request = { handle: opened.handle, discard: true }
      await this.#link.call(({ edit }, options) => edit.closeFile(request, options))
      return false
    }
    const edited = this.#attach(inode, opened)
    if (data.byteLength > 0) void edited.write(0, data)
    edited.setAttributes(attributes)
    inode.facts = { ...inode.facts, ...attributes, sizeBytes: data.byteLength }
    this.#keep(inode, edited)
    for (const each of this.#handles.writersOf(inode)) edited.writing.add(each)
    this.finish(inode)
    return true
  }

  /** Programs that read a file go on with what another one has closed. */
  #followCommit(inode: Inode, state: FileState | undefined): void {
    if (state !== undefined) takeState(inode, state)
    else inode.facts = { ...inode.facts, version: -1 }
    this.#handles.recordContent(inode)
  }

  /**
   * A part of what programs have written to a file is lost. They get errors from now on, and others that open the file find its
   * last committed content.
   */
  #lose(inode: Inode): void {
    if (inode.opened > 0) this.#handles.damage(inode)
    this.forgetPages(inode)
  }

  /** Lets the kernel forget the bytes that it has of a file. Programs that open a file wait for this. */
  forgetPages(inode: Inode): void {
    this.#cachedCids.delete(inode)
    this.#forgotten = Promise.all([this.#forgotten, this.#forget(inode)])
  }

  /** Drops changes that have failed, although programs still have the file open. So others needn't wait for these. */
  giveUp(inode: Inode, edited: EditedContent): void {
    if (edited.closing !== undefined) return
    if (edited.isKept) this.#components.stranded.add(inode.node)
    const end = () => {
      this.#journal.endWriting(edited.handle)
      if (inode.edited === undefined) this.#journal.dropKept(inode.node)
      if (inode.edited === undefined) inode.facts = { ...inode.facts, version: -1 }
    }
    inode.edited = undefined
    this.#lose(inode)
    this.#forgotten = Promise.all([this.#forgotten, edited.close().then(end, end)])
  }

  /**
   * Asks the node for the current content: what another machine has closed before is seen from now on.
   *
   * @throws ESTALE if programs here go on with an older content. Then the kernel looks the name up again.
   */
  async open(inode: Inode, flags: number): Promise<OpenedHandle> {
    if (inode.edited?.hasFailed) this.giveUp(inode, inode.edited)
    await this.#forgotten
    const { sizeBytes } = inode.facts
    const isEdited = inode.edited !== undefined && inode.edited.closing === undefined
    if (!writesWith(flags)) {
      const isPresent = inode.height === 0 && inode.parent !== undefined
      if (isPresent && inode.edited === undefined) await this.#tree.refresh(inode)
      if (inode.isReplaced || (isPresent && inode.parent === undefined)) throw new Refusal('ESTALE')
      if (!isEdited) await this.#forgetOlder(inode, sizeBytes)
      return this.#opened(inode, this.#handles.add(inode, flags))
    }
    // From now on the file isn't closed by others.
    const handle = this.#handles.add(inode, flags)
    const truncates = (flags & OPEN_FLAG.truncate) !== 0
    let isDirect: boolean
    try {
      const edited = await this.edit(inode, { truncatesWith: truncates ? handle : undefined })
      isDirect = mayBeShared(flags) && !(await this.#claimMapping(inode, edited))
      // Changes that were being committed have failed meanwhile.
      if (this.#handles.isDamaged({ node: inode.node, handle })) throw new Refusal('ESTALE')
    } catch (error) {
      this.release(handle)
      throw error
    }
    if (!isEdited && !truncates) await this.#forgetOlder(inode, sizeBytes)
    return this.#opened(inode, handle, isDirect)
  }

  /** @returns false if a program on another machine may have mapped the file into its memory */
  async #claimMapping(inode: Inode, edited: EditedContent): Promise<boolean> {
    if (edited.mayMap) return true
    await (edited.isKept ? edited.sync() : edited.flush())
    const { handle } = edited
    const { isGranted, file } = await this.#link.call(({ edit }, options) =>
      edit.claimMapping({ handle }, options),
    )
    edited.mayMap = isGranted
    // Another machine has created it at the same time.
    if (file !== undefined && file.sizeBytes > 0 && edited.whole?.byteLength === 0) {
      edited.forgetContent()
      takeState(inode, file)
    } else if (file !== undefined && inode.facts.version === 0) {
      inode.facts = { ...inode.facts, version: file.version, cid: file.cid }
    }
    return isGranted
  }

  /**
   * Lets the kernel forget a content that another machine has replaced.
   *
   * @param sizeBytes the size that the kernel knows
   */
  async #forgetOlder(inode: Inode, sizeBytes: number): Promise<void> {
    const { cid, sizeBytes: newBytes } = inode.facts
    const known = this.#cachedCids.get(inode) ?? cid
    if (known === cid && newBytes === sizeBytes) return
    this.#cachedCids.set(inode, cid)
    await this.#forget(inode)
  }

  async create(
    parent: Inode,
    { name, flags, ...attributes }: NewFile,
  ): Promise<[Inode, OpenedHandle]> {
    const path = this.#tree.childPath(parent, name)
    const truncate = (flags & OPEN_FLAG.truncate) !== 0
    const { client } = this.#journal
    const request = { client, path, create: true, truncate, ...attributes }
    const isLock = LOCK_NAME.test(name)
    const wait = attributes.exclusive && (this.#tree.isStrict || isLock)
    const open = (edit: EditClient, { isRepeated, ...options }: CallAttempt) =>
      // The first attempt may have created the file.
      edit.openWrite({ ...request, wait, exclusive: request.exclusive && !isRepeated }, options)
    const opened =
      (isLock ? undefined : await this.newFiles.begin(parent, name, attributes)) ??
      (await this.#link.call(({ edit }, options) => open(edit, options)))
    const { file } = opened
    if (file === undefined) throw new DpsError('INTERNAL', `no answer for ${path}`)
    const inode = this.#tree.inodes.put(parent, name, newFacts(file))
    if (opened.created) touch(parent)
    if (opened.handle > 0) this.newFiles.created(parent, file.hasQuota)
    const edited = this.#attach(inode, opened)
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

  /** @param isDirect passes by the kernel's cache. The kernel then refuses to map the file as shared memory */
  #opened(inode: Inode, handle: number, isDirect = false): OpenedHandle {
    if (isDirect) return { handle, flags: OPEN.directIo }
    const { cid } = inode.facts
    const isCached = inode.edited !== undefined || this.#cachedCids.get(inode) === cid
    if (!isCached) this.#cachedCids.set(inode, cid)
    return { handle, flags: isCached ? OPEN.keepCache : 0 }
  }

  /**
   * Opens a file at the node for changes. All programs share this handle.
   *
   * @param options.truncatesWith the handle of a program that empties the file
   * @param options.follows goes on with the current content, also if other programs have opened an older one
   * @throws ESTALE if they have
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
    // First the node must know that the file was closed. Otherwise others could see the next changes too early.
    await known?.closeSent
    if (known?.isKept) await known.closed().catch((error) => this.#throwIfPending(inode, error))
    const path = this.#tree.pathOf(inode)
    const { client } = this.#journal
    const isShared = inode.opened > 1 && known === undefined && !follows
    const truncate = truncatesWith !== undefined && !isShared
    const request = { client, path, truncate }
    const opened = await this.#link.call(({ edit }, options) => edit.openWrite(request, options))
    const isOther = opened.file?.cid !== inode.facts.cid && inode.facts.version >= 0
    if (isShared && isOther && inode.edited === undefined) {
      this.#closeHandle(opened.handle)
      await this.#tree.refresh(inode)
      throw new Refusal('ESTALE')
    }
    const edited = this.#attach(inode, opened)
    if (truncate) {
      edited.writing.add(truncatesWith)
      // Also if it was empty before.
      const mtimeNs = nowNs()
      edited.setAttributes({ mtimeNs })
      inode.facts = { ...inode.facts, mtimeNs, ctimeNs: mtimeNs }
    } else if (truncatesWith !== undefined) await this.#truncate(edited, truncatesWith)
    return edited
  }

  /** New changes must not overtake a closed content that is still on its way. */
  #throwIfPending({ edited }: Inode, error: unknown): void {
    if (edited?.closing !== undefined) throw error
  }

  /** Programs may still lock a removed file that they have open, and that needs a handle of the node. */
  async beforeRemoval(inode: Inode | undefined): Promise<void> {
    await inode?.edited?.introduce()
    if (inode === undefined || inode.opened === 0) return
    if (inode.edited !== undefined && inode.edited.closing === undefined) {
      inode.edited.staysOpen = true
      return
    }
    await inode.edited?.closed().catch(() => {})
    // As for a second program: those that read it keep their content.
    inode.opened++
    const edited = await this.edit(inode).catch(() => undefined)
    inode.opened--
    if (edited === undefined) return
    edited.staysOpen = true
    edited.isIdle = !edited.isChanged && inode.writers === 0
    this.finish(inode)
  }

  /** A program here has removed or replaced the file, so its closed content is no longer wanted. */
  removed({ node }: Inode): void {
    this.#journal.dropKept(node)
  }

  async #truncate(edited: EditedContent, handle: number): Promise<void> {
    edited.writing.add(handle)
    await edited.resize(0)
  }

  #closeHandle(handle: number): void {
    this.inBackground(this.#link.call(({ edit }, options) => edit.closeFile({ handle }, options)))
  }

  /** For a lock: the owner before may have been another machine, so the file has the current content from now on. */
  async editLocked(inode: Inode): Promise<EditedContent> {
    const edited = await this.edit(inode, { follows: true })
    edited.isLocked = true
    // A lock counts only while the file is open.
    edited.staysOpen = true
    edited.forgetContent()
    if (edited.isKept) await edited.sync()
    return edited
  }

  #attach(inode: Inode, opened: NewHandle): EditedContent {
    const known = inode.edited
    if (known !== undefined && known.closing === undefined) {
      // Two programs have opened it at the same time.
      known.otherHandles.push(opened.handle)
      return known
    }
    const { node } = inode
    const edited: EditedContent = new EditedContent(this.#link, opened, {
      onState: (state) => {
        if (inode.edited === undefined || inode.edited === edited) takeState(inode, state)
      },
      onProgress: (state, handle) => {
        if (state === 'ended') this.#journal.endWriting(handle)
        else this.#journal.addWriting({ node, handle, state })
        if (state !== 'clean') return
        this.#journal.dropKept(node)
        this.#handles.recordContent(inode)
      },
    })
    inode.edited = edited
    if (opened.file !== undefined) takeState(inode, opened.file)
    this.#handles.recordContent(inode)
    return edited
  }

  read(open: FileReference, offset: number, size: number): Buffer[] | Promise<Buffer[]> {
    const { inode, position } = this.#handles.get(open)
    if (inode.facts.version < 0) {
      return this.#tree.refresh(inode).then(() => this.read(open, offset, size))
    }
    const { edited } = inode
    if (edited === undefined || edited.isIdle)
      return this.#reader.read(inode.facts, offset, size, position)
    const { whole } = edited
    if (whole !== undefined) return [whole.subarray(offset, offset + size)]
    // The node doesn't know the handle any more, but soon the new content.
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
        if (edited.hasFailed || toDpsError(error).code !== 'FAILED_PRECONDITION') throw error
        // The node was restarted after everything was committed.
        if (inode.edited === edited) inode.edited = undefined
        this.#journal.endWriting(edited.handle)
        return this.read(open, offset, size)
      },
    )
  }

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
    // The kernel now has the data in the wrong place. It forgets this after the answer.
    if (at !== offset) void this.#forget(inode)
    return accepted
  }

  /** Changes the file for a program that has it open. */
  async change(
    open: FileReference,
    work: Parameters<EditedContent['change']>[0],
  ): Promise<EditedContent> {
    const edited = await this.edit(this.inodeOf(open))
    edited.writing.add(open.handle)
    await edited.change(work)
    return edited
  }

  async resizeOpen(open: FileReference, sizeBytes: number): Promise<void> {
    const edited = await this.edit(this.inodeOf(open))
    edited.writing.add(open.handle)
    await edited.resize(sizeBytes)
  }

  /** Runs `work` on a file that may not be open, and leaves it as it was. */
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
   * Each `close` of a program, also of a duplicate. Reports writes that have failed. Afterwards, the changes survive a crash of
   * the node or the server: a small file is in the journal, and another one is committed.
   *
   * @param pid the thread that closes it
   */
  async flush(open: FileReference, pid = 0): Promise<void> {
    const { inode, writes } = this.#handles.get(open)
    const { edited } = inode
    if (edited === undefined || edited.closing !== undefined) return
    const { writing } = edited
    if (this.#tree.isStrict && writing.has(open.handle)) return await edited.sync()
    await edited.flushUnlessSmall()
    // Writes of other programs are committed when those close the file.
    const isLast = writing.has(open.handle) ? writing.size === 1 : writes && writing.size === 0
    if (!isLast || inode.parent === undefined) return
    if (isRemoved(inode)) {
      // Another machine has removed the folder, and could not see this file in it.
      if (inode.facts.version === 0) throw new Refusal('ESTALE')
      return
    }
    const mayWait = edited.isChanged && inode.writers <= 1 && this.#savingAgain === 0
    if (mayWait && this.#keep(inode, edited)) return
    if (!isOtherProcess(inode.writerPid, pid)) await edited.sync()
  }

  /** @returns false unless the whole content was in memory, and is in the journal now */
  #keep({ node, facts }: Inode, edited: EditedContent): boolean {
    const kept = edited.keep()
    if (kept === undefined) return false
    this.#journal.keep(node, kept.added, kept.isFirst, facts)
    return this.#journal.flush()
  }

  /** Resolves when new attributes of an edited file are as safe as its content. */
  async attributesChanged(inode: Inode, edited: EditedContent): Promise<void> {
    if (edited.isKept && this.#keep(inode, edited)) return
    if (edited.writing.size === 0) await edited.sync()
  }

  /** Resolves when the closed files of a folder are committed. */
  async syncFolder({ children }: Inode): Promise<void> {
    const files = [...(children?.values() ?? [])].flatMap(({ edited }) => edited ?? [])
    const closed = files.filter(({ isKept, writing }) => isKept || writing.size === 0)
    await Promise.all(closed.map((edited) => edited.sync()))
  }

  /** @returns the next data or hole. @throws ENXIO if there is none */
  async seek(open: FileReference, offset: number, hole: boolean): Promise<number> {
    const inode = this.inodeOf(open)
    if (inode.facts.version < 0) await this.#tree.refresh(inode)
    const { sizeBytes } = inode.facts
    const found = offset < sizeBytes ? await seekIn(this.#components, inode, { offset, hole }) : -1
    if (found < 0 || (found >= sizeBytes && !hole)) throw new Refusal('ENXIO')
    return Math.min(found, sizeBytes)
  }

  /** The inode of an open file. */
  inodeOf(open: FileReference): Inode {
    return this.#handles.get(open).inode
  }

  async sync(open: FileReference): Promise<void> {
    await this.#handles.get(open).inode.edited?.sync()
  }

  /** After the last `close`. The commit goes on in the background. */
  release(handle: number): void {
    const inode = this.#handles.remove(handle)
    if (inode === undefined) return
    inode.edited?.writing.delete(handle)
    this.finish(inode)
  }

  /** Commits the changes of a file, unless a program is still writing. The last one that writes closes it at the node. */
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
      // A program may have opened the file again.
      if (inode.edited !== edited) return
      this.#journal.dropKept(inode.node)
      inode.edited = undefined
      if (isCommitted) {
        this.#cachedCids.set(inode, inode.facts.cid)
        this.#handles.recordContent(inode)
      } else {
        // The cluster still has the content before.
        inode.facts = { ...inode.facts, version: -1 }
        inode.freshUntil = 0
        this.#lose(inode)
      }
      this.#tree.inodes.dropUnused(inode)
    }
    const closing = edited.close().catch((error) => {
      this.#savingAgain++
      edited.savingAgain = saveAgain(this.#components, inode, edited, error).finally(() => {
        this.#savingAgain--
      })
      return edited.savingAgain
    })
    closing.then(
      () => ended(!edited.hasFailed || edited.savingAgain !== undefined),
      // If the node was restarted, it has everything that was committed before.
      () => ended(!edited.hasFailed && !edited.isChanged),
    )
    this.inBackground(closing)
  }

  /** {@link settled} waits for this work too. Its errors are dropped. */
  inBackground(work: Promise<unknown>): void {
    const running = work.catch(() => {})
    this.#running.add(running)
    void running.then(() => this.#running.delete(running))
  }

  /** Resolves when the files that were closed until now are committed. */
  async settled(): Promise<void> {
    await Promise.all(this.#running)
    await this.#components.stranded.settled()
  }

  /** Keeps the files open at the node. Ends with the link. */
  async keepOpen(): Promise<void> {
    const { signal } = this.#link
    while (!signal.aborted) {
      await delay(KEEP_OPEN_MS, { signal }).catch(() => {})
      if (!signal.aborted) await this.tend().catch(() => {})
    }
  }

  /**
   * Tells the node that this mount lives, and commits logs. A program never closes its log, and each state of it is
   * complete. Other files are only committed when they are closed or synced, because others must not see a part of the changes.
   */
  async tend(): Promise<void> {
    const edited = [...this.#handles.edited()].flatMap((inode) => inode.edited ?? [])
    if (edited.length === 0) return
    const { client } = this.#journal
    await this.#link.call(({ edit }, options) => edit.keepOpen({ client }, options))
    for (const file of edited) {
      const isLog = file.isChanged && [...file.writing].every((each) => this.#handles.isLog(each))
      if (isLog) this.inBackground(file.sync())
    }
  }
}

/**
 * Whether programs may talk to each other through this file, as those of a database do. Who creates a new file or empties one
 * works alone.
 */
function mayBeShared(flags: number): boolean {
  const { accessMode, readWrite, exclusive, truncate, append } = OPEN_FLAG
  return (flags & accessMode) === readWrite && (flags & (exclusive | truncate | append)) === 0
}

/** Whether the writer still runs, and the closer is not its process: for example a child that has inherited the file. */
function isOtherProcess(writer: number | undefined, closer: number): boolean {
  if (!writer || !closer || writer === closer) return false
  return existsSync(`/proc/${writer}`) && !existsSync(`/proc/${closer}/task/${writer}`)
}
