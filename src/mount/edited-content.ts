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
 * - A failed write is sticky. The program has already been told that it succeeded, so all later
 *   writes, flushes and syncs fail, and closing discards the uncommitted changes instead of
 *   committing part of them.
 * - `onProgress` reports where the latest changes are, so that after a crash the next server can
 *   tell whether any were lost.
 */

import type { FileState, OpenedFile } from '../api-protocol/index.js'
import {
  DpsError,
  freeMemory,
  nowNs,
  SerialQueue,
  toDpsError,
  withDeadline,
} from '../base/index.js'
import type { ApiClient } from '../client/index.js'
import type { JournalWriting } from './journal.js'
import { type CallAttempt, NODE_TIMEOUT_MS, type NodeLink } from './node-link.js'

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

interface BufferedRange {
  offset: number
  pieces: Buffer[]
  length: number
}

interface SentRange {
  offset: number
  data: Buffer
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
  /**
   * Creates the file on the node and leaves it open. Used when the file grows large, or needs any
   * operation other than closing.
   */
  open(): Promise<OpenedFile>
  /** Creates the file with the given content, and resolves once it is committed. */
  save(data: Buffer, attributes: PendingAttributes): Promise<FileState>
}

export interface EditedContentEvents {
  /** Called with the file's state after each response from the node. */
  onState(state: FileState): void
  /**
   * Called to report where the latest changes are stored. `handle` is the node's handle, or
   * negative if the file does not exist on the node yet.
   */
  onProgress(state: JournalWriting['state'] | 'ended', handle: number): void
}

export type EditClient = ApiClient['edit']

/** A file that is open for writing on the node, together with its buffered writes. */
export class EditedContent {
  #handle: number
  /** Callbacks that create the file on the node. Undefined once the file exists there. */
  #unsent: UnsentFile | undefined
  #introducing: Promise<void> | undefined
  readonly #link: NodeLink
  readonly #onState: EditedContentEvents['onState']
  readonly #onProgress: EditedContentEvents['onProgress']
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
  #failure: unknown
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
  readonly writing = new Set<number>()
  /** Whether the file has uncommitted changes. */
  isChanged: boolean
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
   * Whether this mount holds the mapping claim, so that no other machine may memory-map the file.
   */
  mayMap = false
  /**
   * Additional handles that the node has opened for this file. They are closed together with the
   * main handle.
   */
  readonly otherHandles: number[] = []
  /** Set once closing has started. Resolves when the file is closed on the node. */
  closing: Promise<void> | undefined
  /** Resolves once the node is certain to see the close before any later call. */
  closeSent: Promise<void> | undefined
  /**
   * Serializes save retries with renames and removals. If they overlapped, a retry could bring the
   * old name back.
   */
  readonly naming = new SerialQueue()
  /** The pending retry of the save. Set only after closing has failed. */
  savingAgain: Promise<void> | undefined

  constructor(
    link: NodeLink,
    opened: Pick<OpenedFile, 'handle' | 'file'> & { unsent?: UnsentFile },
    { onState, onProgress }: EditedContentEvents,
  ) {
    this.#handle = opened.handle
    this.#unsent = opened.unsent
    this.#link = link
    this.#onState = onState
    this.#onProgress = onProgress
    this.#isEmpty = opened.file?.sizeBytes === 0
    if (this.#isEmpty) this.#whole = { pieces: [], sizeBytes: 0 }
    this.#hasQuota = opened.file?.hasQuota ?? false
    this.isChanged = opened.file?.isChanged ?? true
    this.#report(this.isChanged ? 'sent' : 'clean')
  }

  /** The node's handle for this file. Only valid after {@link flush}. */
  get handle(): number {
    return this.#handle
  }

  #report(state: JournalWriting['state'] | 'ended'): void {
    if (state === 'clean') [this.isKept, this.#keptBytes] = [false, undefined]
    // A file that does not exist on the node yet would be lost in a crash.
    const shown = this.isKept ? 'kept' : this.#unsent === undefined ? state : 'buffered'
    this.#onProgress(state === 'ended' ? state : shown, this.#handle)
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
    if (this.#whole === undefined || this.isLocked || this.mayMap || this.hasFailed)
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
    if (this.closing === undefined) await this.#introduce()
    else await this.closing.catch(() => {})
  }

  /**
   * Waits until the file is committed, if it is being closed.
   * @throws if the commit fails, or if retrying it takes longer than `NODE_TIMEOUT_MS`
   */
  async closed(): Promise<void> {
    await this.closing?.catch((error) => {
      const { savingAgain } = this
      if (savingAgain === undefined) throw error
      return withDeadline(NODE_TIMEOUT_MS, 'the node', () => savingAgain)
    })
  }

  async #introduce(): Promise<void> {
    if (this.#unsent === undefined || this.#failure !== undefined) return
    this.#introducing ??= this.#open(this.#unsent)
    await this.#introducing
  }

  async #open(unsent: UnsentFile): Promise<void> {
    try {
      const { handle } = await unsent.open()
      this.#report('ended')
      this.#unsent = undefined
      this.#handle = handle
      this.#report(this.#bufferedBytes > 0 ? 'buffered' : 'sent')
    } catch (error) {
      this.#failure = error
    }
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
      const piece = Buffer.from(data.subarray(at, at + CALL_BYTES_MAX))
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
   * @throws if any write has failed, including an earlier one
   */
  async flush(): Promise<void> {
    await this.#introduce()
    while (this.#bufferedBytes > 0 || this.#sending !== undefined) {
      this.#send()
      await this.#sending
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
    const isNew = this.#isEmpty && this.#sending === undefined && this.#failure === undefined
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
    while (this.#buffered[0] !== undefined && this.#failure === undefined) {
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
    await this.#introduce()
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
      ranges.push({ offset, data: pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces) })
    }
    return ranges
  }

  async #sendRanges(ranges: SentRange[]): Promise<void> {
    this.#isEmpty = false
    const { handle } = this
    try {
      await this.#call((edit, options) => edit.writeFile({ handle, ranges }, options))
    } catch (error) {
      this.#failure = error
    }
    this.#bufferedBytes -= ranges.reduce((sum, { data }) => sum + data.byteLength, 0)
    if (this.#whole === undefined) for (const { data } of ranges) freeMemory(data)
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
    const request = { handle: this.handle, offset, length }
    try {
      const read = await this.#link.call(({ edit }, options) => edit.readFile(request, options))
      return asBuffer(read.data)
    } catch (error) {
      // The node has restarted. Committed data is still there, but uncommitted changes and locks
      // are lost.
      const isUnknown = toDpsError(error).code === 'FAILED_PRECONDITION'
      if (isUnknown && (this.isChanged || this.isLocked)) this.#failure ??= error
      throw error
    }
  }

  /**
   * Flushes the buffer, then runs `work`, a modification that must be ordered after all earlier
   * writes.
   */
  async change(
    work: (edit: EditClient, options: CallAttempt, handle: number) => Promise<FileState>,
  ): Promise<void> {
    await this.flush()
    this.#changing('sent', !this.isChanged)
    this.forgetContent()
    await this.#call((edit, options) => work(edit, options, this.handle))
  }

  /** Truncates or extends the file to `sizeBytes`. */
  async resize(sizeBytes: number): Promise<void> {
    await this.change((edit, options, handle) => edit.resizeFile({ handle, sizeBytes }, options))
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
   * Runs the node call `work` with the pending attributes. If the call fails, they stay pending for
   * the next call.
   */
  async #callWithAttributes(
    work: (edit: EditClient, given: PendingAttributes, options: CallAttempt) => Promise<FileState>,
  ): Promise<void> {
    const given = this.#attributes
    this.#attributes = {}
    try {
      await this.#call((edit, options) => work(edit, given, options))
    } catch (error) {
      this.#attributes = { ...given, ...this.#attributes }
      throw error
    }
  }

  /** Whether any data that a program wrote has been lost. */
  get hasFailed(): boolean {
    return this.#failure !== undefined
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
    const { handle } = this
    try {
      await this.#callWithAttributes((edit, given, options) =>
        edit.syncFile({ handle, ...given }, options),
      )
    } catch (error) {
      this.isChanged = true
      throw error
    }
    // A later sync may still be running.
    if (!this.isChanged && number === this.#syncs) this.#report('clean')
  }

  /**
   * Closes the file on the node, and resolves once its changes are committed. If only the close
   * call itself fails, the node commits them later.
   */
  close(): Promise<void> {
    if (this.closing === undefined) {
      this.closeSent = new Promise((resolve) => {
        this.closing = this.#close(resolve)
        this.closing.catch(() => {}).then(resolve)
      })
    }
    return this.closing!
  }

  /** Saves a small file that does not exist on the node yet, in a batch with other new files. */
  async #save(unsent: UnsentFile): Promise<void> {
    const [range] = this.#takeRanges()
    this.#bufferedBytes = 0
    const state = await unsent.save(range?.data ?? Buffer.alloc(0), this.#attributes)
    this.isDiscarded = isDiscarded(state)
    this.#onState(state)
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
    await this.#introducing
    if (this.#unsent !== undefined && this.#isSmall) return await this.#save(this.#unsent)
    const ranges = this.#isSmall ? this.#takeRanges() : []
    const hasAll = ranges.length === 0
    if (hasAll) await this.flush().catch(() => {})
    else this.#bufferedBytes = 0
    await this.#syncing?.catch(() => {})
    if (this.#unsent !== undefined) return this.#end()
    // If some writes failed, committing the rest would mix old and new content.
    const discard = this.#failure !== undefined
    if (hasAll) this.#report(discard ? 'buffered' : 'closed')
    for (const other of this.otherHandles) {
      await this.#call((edit, options) => edit.closeFile({ handle: other, discard }, options))
    }
    const { handle } = this
    await this.#callWithAttributes((edit, given, options) => {
      const closed = edit.closeFile({ handle, discard, ranges, ...given }, options)
      if (hasAll && !discard && !this.isKept) onSent()
      return closed
    })
    this.#end()
  }

  async #call(work: (edit: EditClient, options: CallAttempt) => Promise<FileState>): Promise<void> {
    this.take(await this.#link.call(({ edit }, options) => work(edit, options)))
  }

  /**
   * Passes the node's state of the file to `onState`, merged with the size and attributes that have
   * not been sent yet.
   */
  take(state: FileState): void {
    this.isDiscarded = isDiscarded(state)
    const sizeBytes = Math.max(state.sizeBytes, this.#unsentEnd)
    this.#onState({ ...state, ...this.#attributes, sizeBytes })
  }

  /**
   * Throws if an earlier write has failed. Its data is lost, so every later call on the file must
   * fail.
   */
  #throwFailure(): void {
    if (this.#failure === undefined) return
    const isFull = toDpsError(this.#failure).code === 'RESOURCE_EXHAUSTED'
    const code = isFull ? 'RESOURCE_EXHAUSTED' : 'INTERNAL'
    throw new DpsError(code, 'a write to the file failed', { cause: this.#failure })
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
