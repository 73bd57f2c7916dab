/**
 * The write-back buffer of one file that is open for writing.
 *
 * The node holds the file's working content under a write handle, which all programs on this mount
 * share. Forwarding each `write` from the kernel would cost one round trip per write, so writes are
 * acknowledged immediately and buffered until they are worth a call. Several calls can be in
 * flight, but never for overlapping ranges, because the later write must win. When the buffer is
 * full, the writing program blocks (backpressure).
 *
 * Small files take two shortcuts. A new file may be "unsent": the node doesn't learn about it until
 * it is closed, and then receives it in a batch (see new-files.ts). And a small file that was
 * written sequentially stays in memory in full, so that the journal can keep it and `close` can
 * return before the commit.
 *
 * Invariants:
 * - Reads from the node, resizes and syncs flush the buffer first, so they see all earlier writes.
 * - A write that the node refuses is sticky. The program has already been told that it succeeded, so
 *   all later writes, flushes and syncs fail, and closing discards the uncommitted changes instead
 *   of committing part of them.
 * - A write that can't reach the node stays in the buffer, and one that has reached it is kept
 *   until it is durable (see remote-file.ts). If such changes can't be committed, closing hands
 *   them to `onUnsaved`.
 * - `onProgress` reports where the latest changes are, so that after a crash the next server can
 *   tell whether any were lost.
 */

import type { FileState, OpenedFile } from '../api-protocol/index.js'
import { DpsError, delay, nowNs, toDpsError, withDeadline } from '../base/index.js'
import { pooledCopy } from './buffer-pool.js'
import {
  type ContentChange,
  type SentRange,
  TRUNCATE,
  type UnsavedChanges,
} from './content-change.js'
import type { JournalWriting } from './journal.js'
import { isTransient } from './node-link.js'
import { isHandleLost, RemoteFile, type RemoteFileOwner, type RemoteWork } from './remote-file.js'
import type { RemoteFiles } from './remote-files.js'
import { WritingHandles } from './writing-handles.js'

/**
 * Maximum size, in bytes, of the data in one call to the node. Matches the kernel's largest write.
 */
const CALL_BYTES_MAX = 1024 * 1024
/** Number of buffered bytes at which writes are sent to the node. */
const SEND_BYTES = 512 * 1024
const CALLS_AT_ONCE = 4
const RANGES_MAX = 1000
/**
 * Maximum number of buffered bytes. A program that writes faster than the node can accept blocks at
 * this limit.
 */
const BUFFERED_BYTES_MAX = 4 * 1024 * 1024
/** Maximum size, in bytes, of a sequentially written file that is kept in memory in full. */
const WHOLE_BYTES_MAX = 1024 * 1024
/** Delay, in milliseconds, between attempts to commit a closed file while the drive is unreachable. */
const CLOSE_RETRY_MS = 1_000
const REFUSALS: ReadonlySet<string> = new Set(['RESOURCE_EXHAUSTED', 'PERMISSION_DENIED'])

interface BufferedRange {
  offset: number
  pieces: Buffer[]
  length: number
}

/** File attributes to apply with the next commit. `mtimeNs` is in nanoseconds since the epoch. */
export interface PendingAttributes {
  mode?: number
  uid?: number
  gid?: number
  mtimeNs?: bigint
}

/** A new file that has not been created on the node yet. */
export interface UnsentFile {
  /** Creates the file with the given content, and resolves once it is committed. */
  save(data: Buffer, attributes: PendingAttributes): Promise<FileState>
}

export interface EditedContentOwner extends Pick<RemoteFileOwner, 'path' | 'onFailure'> {
  /** Returns the attributes that programs see. */
  attributes(): ReturnType<RemoteFileOwner['attributes']> & { mtimeNs: bigint }
  /** Called with the file's state after each response from the node. */
  onState(state: FileState): void
  /**
   * Called to report where the latest changes are stored. The handle is negative if
   * the file does not exist on the node yet.
   */
  onProgress(
    state: JournalWriting['state'] | 'ended',
    file: Pick<RemoteFile, 'handle' | 'mayMap'>,
  ): void
  /**
   * Takes over the changes of a closed file that could not be committed.
   * @param cause the conflict, if the file could not be resumed
   */
  onUnsaved(unsaved: UnsavedChanges, cause: unknown): void
}

/** A file that is open for writing on the node, together with its buffered writes. */
export class EditedContent {
  readonly remote: RemoteFile
  /** Creates the file together with others. Undefined once the file exists on the node. */
  #unsent: UnsentFile | undefined
  readonly #files: RemoteFiles
  readonly #owner: EditedContentOwner
  #buffered: BufferedRange[] = []
  #bufferedBytes = 0
  /** End offset of the writes that the node may not have received yet. */
  #unsentEnd = 0
  /** The running send loop. Set until all buffered ranges have been sent. */
  #sending: Promise<void> | undefined
  /**
   * The in-flight calls of `#sending`. `#callsEnd` is the end offset of the last range that they
   * carry.
   */
  readonly #calls = new Set<Promise<void>>()
  #callsEnd = 0
  #syncing: Promise<void> | undefined
  /** Number of syncs started so far. */
  #syncs = 0
  /** The error with which the node has refused a write. */
  #failure: unknown
  /** The error that has stopped the send loop, although its writes can be sent again later. */
  #stall: unknown
  /** Number of commits in progress. */
  #committing = 0
  /**
   * The entire content, as long as the file is small and has been written sequentially from empty.
   */
  #whole: { pieces: Buffer[]; sizeBytes: number } | undefined
  /**
   * Number of bytes of `#whole` that are in the journal, or undefined if the journal doesn't have
   * the file.
   */
  #keptBytes: number | undefined
  /**
   * Whether the journal has the current content. True from {@link keep} until the next change or
   * commit.
   */
  isKept = false
  /** Whether the node will never commit the changes, because the file was removed or replaced. */
  isDiscarded = false
  #isEmpty: boolean
  readonly #hasQuota: boolean
  /** Attributes to send to the node with the next commit. */
  #attributes: PendingAttributes = {}
  /** The FUSE handles that have made changes and have not been closed or synced since. */
  readonly writing = new WritingHandles()
  /** Whether the file has uncommitted changes. */
  isChanged: boolean
  /**
   * Whether a response has reported content that someone else committed, so that the kernel's pages
   * must be invalidated before a program relies on them.
   */
  hasStalePages = false
  /** CID of the committed content, according to the latest response. */
  #cid: string
  /** Whether a program has requested a lock on the file. */
  isLocked = false
  /**
   * If true, the node's handle stays open until the last program closes the file, not just the last
   * writer.
   */
  staysOpen = false
  /**
   * True while the node's handle is open only because the file was removed. Reads are then served
   * from the committed content.
   */
  isIdle = false
  /**
   * Additional handles that the node has opened for this file. They are closed together with the
   * main handle.
   */
  readonly otherHandles: number[] = []
  /** Set once closing has started. Resolves when the file is closed on the node. */
  closing: Promise<void> | undefined
  /** Resolves once the node is certain to see the close before any later call. */
  closeSent: Promise<void> | undefined
  /** The pending retry of the save. Set only after closing has failed. */
  savingAgain: Promise<void> | undefined

  /** @param opened.truncates true if opening has truncated the file */
  constructor(
    files: RemoteFiles,
    opened: Pick<OpenedFile, 'handle' | 'file'> & { unsent?: UnsentFile; truncates?: boolean },
    owner: EditedContentOwner,
  ) {
    this.#unsent = opened.unsent
    this.#files = files
    this.#cid = opened.file?.cid ?? ''
    this.#owner = owner
    this.remote = new RemoteFile(files, opened, {
      ...owner,
      isChanged: () => !this.isCommitted,
      onReopened: (state, formerHandle) => {
        owner.onProgress('ended', { handle: formerHandle, mayMap: false })
        this.#unsent = undefined
        // A new file must not inherit the attributes of the one that it replaces.
        const { mode, uid, gid } = owner.attributes()
        const isReplacing = this.remote.base.cid === '' && state.version > 0
        if (isReplacing) this.setAttributes({ mode, uid, gid })
        this.#report(this.#progress)
        this.take(state)
      },
    })
    if (opened.truncates && opened.file?.isChanged) this.remote.kept.add(TRUNCATE)
    this.#isEmpty = opened.file?.sizeBytes === 0
    if (this.#isEmpty) this.#whole = { pieces: [], sizeBytes: 0 }
    this.#hasQuota = opened.file?.hasQuota ?? false
    this.isChanged = opened.file?.isChanged ?? true
    this.#report(this.isChanged ? 'sent' : 'clean')
  }

  /** The node's handle for this file. It changes when the file is reopened. */
  get handle(): number {
    return this.remote.handle
  }

  /** Whether all changes are committed. Unlike `!isChanged`, it is false during the commit. */
  get isCommitted(): boolean {
    return !this.isChanged && this.#committing === 0
  }

  get #progress(): JournalWriting['state'] {
    return this.#bufferedBytes > 0 ? 'buffered' : this.isCommitted ? 'clean' : 'sent'
  }

  /** Records that this mount holds the mapping claim, or that it was refused. */
  setMayMap(mayMap: boolean): void {
    this.remote.mayMap = mayMap
    this.#report(this.#progress)
  }

  #report(state: JournalWriting['state'] | 'ended'): void {
    if (state === 'clean') [this.isKept, this.#keptBytes] = [false, undefined]
    // A file that does not exist on the node yet would be lost in a crash.
    const shown = this.isKept ? 'kept' : this.#unsent === undefined ? state : 'buffered'
    this.#owner.onProgress(state === 'ended' ? state : shown, this.remote)
  }

  /**
   * Marks the entire content as stored in the journal. The caller must then write the returned
   * bytes to the journal.
   *
   * @returns the bytes that the journal doesn't have yet, or undefined if the file can't be
   *   journaled, for example because it is not entirely in memory
   */
  keep(): { added: Buffer; isFirst: boolean } | undefined {
    // After a crash, the content is rewritten through a new handle, which would not hold any locks.
    if (this.#whole === undefined || this.isLocked || this.remote.mayMap || this.hasFailed)
      return undefined
    const { pieces, sizeBytes } = this.#whole
    // Under a quota, the program must get an error if the data doesn't fit.
    if (this.#hasQuota && sizeBytes > 0) return undefined
    const isFirst = this.#keptBytes === undefined
    const added: Buffer[] = []
    for (let left = sizeBytes - (this.#keptBytes ?? 0), at = pieces.length - 1; left > 0; at--) {
      added.push(pieces[at]!.subarray(-left))
      left -= added.at(-1)!.byteLength
    }
    this.#keptBytes = sizeBytes
    this.isKept = true
    this.#report('kept')
    return { added: Buffer.concat(added.reverse()), isFirst }
  }

  /**
   * Drops the in-memory copy of the content. Call this when the node may hold different content, or
   * additional state such as locks.
   */
  forgetContent(): void {
    this.#whole = undefined
    this.#isEmpty = false
    this.isIdle = false
  }

  /**
   * Marks the file as modified and updates its mtime. Must be called before each change to the
   * content.
   */
  #changing(state: 'buffered' | 'sent', isNews: boolean): void {
    const wasKept = this.isKept
    this.isKept = false
    this.isIdle = false
    if (isNews || wasKept) this.#report(state)
    this.isChanged = true
    this.#attributes.mtimeNs = nowNs()
  }

  /**
   * The modification time that has not been committed yet, if any, in nanoseconds since the epoch.
   */
  get mtimeNs(): bigint | undefined {
    return this.#attributes.mtimeNs
  }

  /**
   * Ensures that the file exists on the node. Call this before using the file's path in another
   * call.
   */
  async ensureCreated(): Promise<void> {
    if (this.#unsent === undefined) return
    if (this.closing === undefined) await this.remote.resume()
    else await this.closing.catch(() => {})
  }

  /**
   * Waits until the file is committed, if it is being closed.
   * @throws if the commit fails, or takes longer than a call may wait for the drive
   */
  async closed(): Promise<void> {
    const { closing } = this
    if (closing === undefined) return
    await withDeadline(this.#files.link.maxWaitMs, 'the node', () =>
      closing.catch((error) => this.savingAgain ?? Promise.reject(error)),
    )
  }

  /**
   * Buffers a copy of `data` at `offset`. If the buffer is now full, returns a promise that
   * resolves when it has space again.
   */
  write(offset: number, data: Buffer): Promise<void> | undefined {
    this.#throwFailure()
    this.#changing('buffered', this.#bufferedBytes === 0)
    const whole = this.#whole
    if (offset !== whole?.sizeBytes || offset + data.byteLength > WHOLE_BYTES_MAX)
      this.#whole = undefined
    this.#unsentEnd = Math.max(this.#unsentEnd, offset + data.byteLength)
    for (let at = 0; at < data.byteLength; at += CALL_BYTES_MAX) {
      const part = data.subarray(at, at + CALL_BYTES_MAX)
      // Pieces that are smaller, or that `#whole` shares, would never return to the pool.
      const isPooled = part.byteLength === CALL_BYTES_MAX && this.#whole === undefined
      const piece = isPooled ? pooledCopy([part], CALL_BYTES_MAX) : Buffer.from(part)
      this.#add(offset + at, piece)
      this.#whole?.pieces.push(piece)
    }
    if (this.#whole !== undefined) this.#whole.sizeBytes += data.byteLength
    if (this.#bufferedBytes >= SEND_BYTES) this.#send()
    return this.#bufferedBytes < BUFFERED_BYTES_MAX ? undefined : this.#room()
  }

  /**
   * Waits until the buffer has space again. It doesn't wait for the buffer to drain, so that the
   * next call is always ready to be sent.
   */
  async #room(): Promise<void> {
    while (this.#bufferedBytes >= BUFFERED_BYTES_MAX && this.#sending !== undefined) {
      await (this.#calls.size > 0 ? Promise.race(this.#calls) : this.#sending)
    }
    if (this.#bufferedBytes >= BUFFERED_BYTES_MAX) throw this.#stall
  }

  #add(offset: number, data: Buffer): void {
    const last = this.#buffered.at(-1)
    this.#bufferedBytes += data.byteLength
    const isNext = last !== undefined && last.offset + last.length === offset
    if (isNext && last.length + data.byteLength <= CALL_BYTES_MAX) {
      last.pieces.push(data)
      last.length += data.byteLength
    } else this.#buffered.push({ offset, pieces: [data], length: data.byteLength })
  }

  /**
   * Sends all buffered writes, and resolves once the node has received them.
   * @throws if any write has failed, including an earlier one; UNAVAILABLE if the drive can't be
   *   reached, in which case the writes stay buffered
   */
  async flush(): Promise<void> {
    this.#throwFailure()
    if (this.#unsent !== undefined) await this.remote.resume()
    while (this.#bufferedBytes > 0 || this.#sending !== undefined) {
      this.#send()
      await this.#sending
      if (this.#stall !== undefined) throw this.#stall
    }
    this.#throwFailure()
  }

  /**
   * Flushes the buffer unless this is a small new file, whose data can be sent with the call that
   * closes it. Files under a quota are always flushed, because the program must get an error if the
   * data doesn't fit.
   */
  async flushUnlessSmall(): Promise<void> {
    if (!this.#isSmall) await this.flush()
  }

  get #isSmall(): boolean {
    const isNew = this.#isEmpty && this.#sending === undefined && !this.hasFailed
    const [first, ...others] = this.#buffered
    if (!isNew || this.#hasQuota || others.length > 0) return false
    return first === undefined ? this.#unsent !== undefined : first.offset === 0
  }

  #send(): void {
    if (this.#calls.size > 0) this.#startCalls()
    this.#sending ??= this.#sendAll().finally(() => {
      this.#sending = undefined
    })
  }

  /**
   * Sends the buffered ranges in concurrent calls. A range that may overlap a call in flight has to
   * wait, because the later write must win.
   */
  #startCalls(): void {
    while (this.#buffered[0] !== undefined && (this.#failure ?? this.#stall) === undefined) {
      const mustWait =
        this.#calls.size >= CALLS_AT_ONCE || this.#buffered[0].offset < this.#callsEnd
      if (mustWait && this.#calls.size > 0) return
      const ranges = this.#takeRanges()
      this.#callsEnd = Math.max(...ranges.map(({ offset, data }) => offset + data.byteLength))
      const call = this.#sendRanges(ranges).finally(() => this.#calls.delete(call))
      this.#calls.add(call)
    }
  }

  async #sendAll(): Promise<void> {
    this.#stall = undefined
    for (this.#startCalls(); this.#calls.size > 0; this.#startCalls())
      await Promise.race(this.#calls)
    if (this.#failure !== undefined) {
      this.#buffered = []
      this.#bufferedBytes = 0
    }
    if (this.#bufferedBytes > 0) return
    this.#unsentEnd = 0
    this.#report('sent')
  }

  /**
   * Removes and returns as many ranges from the front of the buffer as fit into one call. The
   * ranges are in ascending order and don't overlap.
   */
  #takeRanges(): SentRange[] {
    const ranges: SentRange[] = []
    let bytes = 0
    let end = 0
    while (this.#buffered[0] !== undefined) {
      const { offset, pieces, length } = this.#buffered[0]
      const isFull = bytes + length > CALL_BYTES_MAX || ranges.length === RANGES_MAX
      if (ranges.length > 0 && (isFull || offset < end)) break
      this.#buffered.shift()
      bytes += length
      end = offset + length
      const join = this.#whole === undefined ? pooledCopy : Buffer.concat
      ranges.push({ offset, data: pieces.length === 1 ? pieces[0]! : join(pieces, length) })
    }
    return ranges
  }

  async #sendRanges(ranges: SentRange[]): Promise<void> {
    this.#isEmpty = false
    try {
      const isShared = this.#whole !== undefined
      const sizeBytes = ranges.reduce((sum, { data }) => sum + data.byteLength, 0)
      this.take(await this.remote.apply({ kind: 'write', ranges }, { isShared }))
      this.#bufferedBytes -= sizeBytes
    } catch (error) {
      this.#putBack(ranges)
      if (isTransient(error) || this.remote.failure) this.#stall = error
      else this.#failure = error
    }
  }

  /** Returns ranges to the front of the buffer. Ranges in flight never overlap, so any order works. */
  #putBack(ranges: SentRange[]): void {
    const back = ranges.map(({ offset, data }) => ({ offset, pieces: [data], length: data.length }))
    this.#buffered.unshift(...back)
  }

  /**
   * The entire content, if it is in memory. Small files are often read back right away, for example
   * by a compiler.
   */
  get whole(): Buffer | undefined {
    const whole = this.#whole
    if (whole === undefined || (this.hasFailed && !this.isKept)) return undefined
    if (whole.pieces.length !== 1) whole.pieces = [Buffer.concat(whole.pieces)]
    return whole.pieces[0]
  }

  /**
   * Flushes the buffer, then reads up to `length` bytes at `offset` from the node, including
   * uncommitted changes.
   */
  async read(offset: number, length: number): Promise<Buffer> {
    await this.flush()
    const read = await this.remote.call(
      (edit, options, handle) => edit.readFile({ handle, offset, length }, options),
      { needsData: true },
    )
    return asBuffer(read.data)
  }

  /**
   * Flushes the buffer, then applies a change that must be ordered after all earlier writes.
   * @param first a cheaper call with the same effect, which is tried first
   */
  async change(change: ContentChange, first?: RemoteWork<FileState>): Promise<void> {
    await this.flush()
    this.#changing('sent', !this.isChanged)
    this.forgetContent()
    this.take(await this.remote.apply(change, { ...(first && { first }) }))
  }

  /** Truncates or extends the file to `sizeBytes`. */
  async resize(sizeBytes: number): Promise<void> {
    await this.change({ kind: 'resize', sizeBytes })
    if (sizeBytes > 0 || this.#unsentEnd > 0) return
    this.#whole = { pieces: [], sizeBytes }
    this.#keptBytes = undefined
  }

  /** Records attributes to send to the node with the next commit. */
  setAttributes(given: PendingAttributes): void {
    this.isChanged = true
    this.#attributes = { ...this.#attributes, ...given }
  }

  /**
   * Runs `work`, which commits the file with the pending attributes. If it fails, they stay pending
   * for the next commit.
   */
  async #commit(work: (given: PendingAttributes) => RemoteWork<FileState>): Promise<void> {
    const given = this.#attributes
    // The mtime identifies the commit if its response is lost.
    if (!this.remote.kept.isEmpty) given.mtimeNs ??= this.#owner.attributes().mtimeNs
    this.#attributes = {}
    this.#committing++
    try {
      this.take(await this.remote.commit(given.mtimeNs, work(given)), { isOwnCommit: true })
    } catch (error) {
      this.#attributes = { ...given, ...this.#attributes }
      throw error
    } finally {
      this.#committing--
    }
  }

  /** Whether a write was refused, or the file could not be resumed after an outage. */
  get hasFailed(): boolean {
    return (this.#failure ?? this.remote.failure) !== undefined
  }

  /** Makes the writes that the node has received durable, so that their memory is released. */
  checkpoint(): Promise<void> {
    return this.closing ? this.closed() : this.remote.checkpoint()
  }

  /** Commits all changes, and resolves once the commit is complete. */
  async sync(): Promise<void> {
    // The file is being closed, so the node's handle is no longer valid.
    if (this.closing !== undefined) {
      await this.closed()
      if (this.savingAgain === undefined) this.#throwFailure()
      return
    }
    this.writing.clear()
    await this.flush()
    if (this.isChanged) this.#syncing = this.#sync()
    await this.#syncing
  }

  async #sync(): Promise<void> {
    this.isChanged = false
    const number = ++this.#syncs
    try {
      await this.#commit(
        (given) => (edit, options, handle) =>
          edit.syncFile({ handle, writers: this.writing.writers, ...given }, options),
      )
    } catch (error) {
      this.isChanged = true
      throw error
    }
    // A later sync may still be running.
    if (!this.isChanged && number === this.#syncs) this.#report('clean')
  }

  /**
   * Closes the file on the node, and resolves once its changes are committed. While the drive is
   * unreachable, it keeps trying, unless the journal has the file.
   */
  close(): Promise<void> {
    if (this.closing === undefined) {
      this.closeSent = new Promise((resolve) => {
        this.closing = this.#closeOrKeep(resolve)
        this.closing.catch(() => {}).then(resolve)
      })
    }
    return this.closing!
  }

  async #closeOrKeep(onSent: () => void): Promise<void> {
    const { remote } = this
    const { signal } = this.#files.link
    remote.beginClose()
    try {
      for (;;) {
        const error = await this.#close(onSent).catch((error: unknown) => error)
        if (error === undefined) return
        const isUnsaved = !this.isCommitted && !remote.isUnlinked && !this.isKept
        // The node has refused the changes, and the program has been told.
        const isRefused = !remote.failure && REFUSALS.has(toDpsError(error).code)
        if (!isUnsaved || isRefused) throw error
        const mayPass = !remote.failure && (isTransient(error) || isHandleLost(error))
        if (!mayPass || signal.aborted) {
          this.#handOver()
          throw error
        }
        await delay(CLOSE_RETRY_MS, { signal }).catch(() => {})
      }
    } finally {
      remote.end()
    }
  }

  #handOver(): void {
    const { remote } = this
    // Part of the changes would be a mix of old and new content.
    if (!remote.isComplete || this.#failure !== undefined) return
    const changes = remote.kept.all()
    while (this.#buffered.length > 0) changes.push({ kind: 'write', ranges: this.#takeRanges() })
    const { mode, uid, gid, mtimeNs } = { ...this.#owner.attributes(), ...this.#attributes }
    const attributes = { mode, uid, gid, mtimeNs }
    const base = { ...remote.base, path: this.#owner.path() ?? remote.base.path }
    this.#owner.onUnsaved({ base, changes, attributes }, remote.failure)
    remote.end({ keepsCheckpoint: true })
  }

  /** Saves a small file that does not exist on the node yet, in a batch with other new files. */
  async #save(unsent: UnsentFile): Promise<void> {
    const state = await this.#withLastRanges(([range]) =>
      unsent.save(range?.data ?? Buffer.alloc(0), this.#attributes),
    )
    this.isDiscarded = isDiscarded(state)
    this.#owner.onState(state)
    this.#end()
  }

  /**
   * Reports that the node's handle is closed.
   * @throws if the journal has the only copy of the content, even though the node closed the file
   *   without an error
   */
  #end(): void {
    if (this.isKept) this.#throwFailure()
    if (this.isKept && this.isDiscarded) throw new DpsError('NOT_FOUND', 'the file was removed')
    this.#report('ended')
  }

  async #close(onSent: () => void): Promise<void> {
    const { remote } = this
    await remote.naming.settled()
    if (this.#unsent !== undefined && this.#isSmall) return await this.#save(this.#unsent)
    await remote.checkpointed()
    await this.#syncing?.catch(() => {})
    const isWanted = !this.isCommitted && !remote.isUnlinked
    const hasAll = !this.#isSmall || !isWanted
    const stall = hasAll && isWanted && (await this.flush().catch((error: unknown) => error))
    if (isTransient(stall)) throw stall
    await this.#sending
    for (const other of this.otherHandles.splice(0)) await this.#release(other, this.hasFailed)
    // If some writes failed, committing the rest would mix old and new content.
    if (this.hasFailed || !isWanted) {
      this.#report(this.hasFailed ? 'buffered' : 'closed')
      const released = this.#release(this.handle, this.hasFailed)
      if (this.isCommitted) onSent()
      await released
      if (remote.failure) throw remote.failure
      return this.#end()
    }
    if (hasAll) this.#report('closed')
    const { writers } = this.writing
    await this.#withLastRanges((ranges) =>
      this.#commit(
        (given) => (edit, options, handle) =>
          edit.closeFile({ handle, ranges, writers, ...given }, options),
      ),
    )
    this.#end()
  }

  /** Runs the call that closes the file with the remaining writes, which stay buffered if it fails. */
  async #withLastRanges<T>(close: (ranges: SentRange[]) => Promise<T>): Promise<T> {
    const ranges = this.#takeRanges()
    try {
      const result = await close(ranges)
      this.#bufferedBytes = 0
      return result
    } catch (error) {
      this.#putBack(ranges)
      throw error
    }
  }

  /** Closes a handle that has nothing to commit, so it doesn't matter if the node has lost it. */
  async #release(handle: number, discard: boolean): Promise<void> {
    if (handle < 0) return
    try {
      const request = { handle, discard }
      this.take(
        await this.#files.link.call(({ edit }, options) => edit.closeFile(request, options)),
      )
    } catch (error) {
      if (!isHandleLost(error)) throw error
    }
  }

  /**
   * Passes the node's state of the file to `onState`, merged with the size and attributes that have
   * not been sent yet.
   */
  take(state: FileState, { isOwnCommit = false } = {}): void {
    if (state.cid !== this.#cid && !isOwnCommit) this.hasStalePages = true
    this.#cid = state.cid
    this.isDiscarded = isDiscarded(state)
    const sizeBytes = Math.max(state.sizeBytes, this.#unsentEnd)
    this.remote.learn(state)
    this.#owner.onState({ ...state, ...this.#attributes, sizeBytes })
  }

  /**
   * Throws if an earlier write has failed. Its data is lost, so every later call on the file must
   * fail.
   */
  #throwFailure(): void {
    const cause = this.#failure ?? this.remote.failure
    if (cause === undefined) return
    const isFull = toDpsError(cause).code === 'RESOURCE_EXHAUSTED'
    const code = isFull ? 'RESOURCE_EXHAUSTED' : 'INTERNAL'
    throw new DpsError(code, 'a write to the file failed', { cause })
  }
}

/**
 * Checks whether the node will never commit a file's changes, because the file was removed or
 * replaced.
 */
export function isDiscarded({ isChanged, path }: FileState): boolean {
  return isChanged && path === ''
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}
