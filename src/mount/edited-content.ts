/**
 * A file that programs of this machine are changing. The node has its content; this keeps the latest writes until
 * they are worth a call.
 */
import { DpsError, freeMemory, nowNs, raceSignal, SerialQueue, toDpsError } from '../base/index.js'
import type { ApiClient } from '../client/index.js'
import type { FileState, OpenedFile } from '../contract/index.js'
import type { JournalWriting } from './journal.js'
import { type CallAttempt, NODE_TIMEOUT_MS, type NodeLink } from './node-link.js'

/** As much as the kernel writes at once. */
const CALL_BYTES_MAX = 1024 * 1024
/** Writes are sent when they add up to this size. */
const SEND_BYTES = 512 * 1024
const CALLS_AT_ONCE = 4
const RANGES_MAX = 1000
/** A program that writes faster than the node accepts waits at this limit. */
const BUFFERED_BYTES_MAX = 4 * 1024 * 1024
/** A file up to this size stays in memory as a whole, if it was written in order. */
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

/** Nanoseconds since the epoch. */
export interface GivenAttributes {
  mode?: number
  uid?: number
  gid?: number
  mtimeNs?: bigint
}

/** A file that the node doesn't know yet. */
export interface UnsentFile {
  /** Creates it and keeps it open, because it is large or something else is done with it than closing it. */
  open(): Promise<OpenedFile>
  /** Resolves when the file is committed with this content. */
  save(data: Buffer, attributes: GivenAttributes): Promise<FileState>
}

export interface EditedContentEvents {
  /** Receives what the node says about the file. */
  onState(state: FileState): void
  /** Tells where the latest changes are. `handle` is that of the node, or negative if the node doesn't know the file yet. */
  onProgress(state: JournalWriting['state'] | 'ended', handle: number): void
}

export type EditClient = ApiClient['edit']

export class EditedContent {
  #handle: number
  /** Set until the node knows the file. */
  #unsent: UnsentFile | undefined
  #introducing: Promise<void> | undefined
  readonly #link: NodeLink
  readonly #onState: EditedContentEvents['onState']
  readonly #onProgress: EditedContentEvents['onProgress']
  #buffered: BufferedRange[] = []
  #bufferedBytes = 0
  /** The end of the writes that the node may not have yet. */
  #unsentEnd = 0
  /** Set until all buffered ranges are sent. */
  #sending: Promise<void> | undefined
  /** The running calls of `#sending`, and the end of the last range in them. */
  readonly #calls = new Set<Promise<void>>()
  #callsEnd = 0
  #syncing: Promise<void> | undefined
  /** Number of syncs that have begun. */
  #syncs = 0
  #failure: unknown
  /** The whole content, while it is small and was written in order from an empty file. */
  #whole: { pieces: Buffer[]; sizeBytes: number } | undefined
  /** How much of it the journal has. Undefined: nothing. */
  #keptBytes: number | undefined
  /** True from {@link keep} until the next change or commit. */
  isKept = false
  /** See {@link isDiscarded}. */
  isDiscarded = false
  #isEmpty: boolean
  readonly #hasQuota: boolean
  /** Attributes that the node gets with the next commit. */
  #attributes: GivenAttributes = {}
  /** Programs with changes that are neither closed nor synced, by their handles. */
  readonly writing = new Set<number>()
  /** Whether there are changes that are not committed. */
  isChanged: boolean
  /** Whether a program has asked for a lock. */
  isLocked = false
  /** It is closed with the last program that has it open, and not with the last one that writes. */
  staysOpen = false
  /** True while it is open only because its file is removed. Programs read the committed content meanwhile. */
  isIdle = false
  /** Whether no other machine may map the file into memory. */
  mayMap = false
  /** Further handles of the node for this file, which are closed together with it. */
  readonly otherHandles: number[] = []
  /** Resolves when the file is closed at the node. */
  closing: Promise<void> | undefined
  /** Resolves when the node gets to know that the file is closed, before all later calls. */
  closeSent: Promise<void> | undefined
  /** Writing the content again, and changing the name, must not overlap. Otherwise the old name would come back. */
  readonly naming = new SerialQueue()
  /** Set when closing has failed, and the content is written again. */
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

  /** The handle of the node. Valid after {@link flush}. */
  get handle(): number {
    return this.#handle
  }

  #report(state: JournalWriting['state'] | 'ended'): void {
    if (state === 'clean') [this.isKept, this.#keptBytes] = [false, undefined]
    // A file that the node doesn't know would be lost in a crash.
    const shown = this.isKept ? 'kept' : this.#unsent === undefined ? state : 'buffered'
    this.#onProgress(state === 'ended' ? state : shown, this.#handle)
  }

  /**
   * Declares that the journal has the whole content. The caller must write it there.
   *
   * @returns the bytes that the journal lacks. Undefined if the content is not in memory as a whole
   */
  keep(): { added: Buffer; isFirst: boolean } | undefined {
    // After a crash, the content is written with a new handle, which would have no locks.
    if (this.#whole === undefined || this.isLocked || this.mayMap || this.hasFailed)
      return undefined
    const { pieces, sizeBytes } = this.#whole
    // The program must be told if there is no room.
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

  /** Call it when the node may have another content, or more than the content. */
  forgetContent(): void {
    this.#whole = undefined
    this.#isEmpty = false
    this.isIdle = false
  }

  /** Call it before each change of the content. */
  #changing(state: 'buffered' | 'sent', isNews: boolean): void {
    const wasKept = this.isKept
    this.isKept = false
    this.isIdle = false
    if (isNews || wasKept) this.#report(state)
    this.isChanged = true
    this.#attributes.mtimeNs = nowNs()
  }

  /** The time of the last change, while it is not committed. Nanoseconds since the epoch. */
  get mtimeNs(): bigint | undefined {
    return this.#attributes.mtimeNs
  }

  /** Resolves when the node knows the file. Call it before its name is used in another call. */
  async introduce(): Promise<void> {
    if (this.#unsent === undefined) return
    if (this.closing === undefined) await this.#introduce()
    else await this.closing.catch(() => {})
  }

  /** Resolves when a closed file is committed. @throws if that has failed, or takes as long as a call may wait for a node */
  async closed(): Promise<void> {
    await this.closing?.catch((error) => {
      if (this.savingAgain === undefined) throw error
      return raceSignal(this.savingAgain, AbortSignal.timeout(NODE_TIMEOUT_MS))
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

  /** Resolves at once while there is room. This keeps a copy of `data`. */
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

  /** Resolves as soon as there is room again, so that the node always has the next call. */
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

  /** Resolves when the node has everything that was written. @throws what made an earlier write fail */
  async flush(): Promise<void> {
    await this.#introduce()
    while (this.#bufferedBytes > 0 || this.#sending !== undefined) {
      this.#send()
      await this.#sending
    }
    this.#throwFailure()
  }

  /**
   * As {@link flush}, but a small new file may wait for the call that closes it. With a quota it doesn't, because the program
   * must be told if there is no room.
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

  /** Sends several calls at a time, unless they may overlap: then the later write must win. */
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

  /** Takes ranges in the order of their offsets, as many as fit into one call. */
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

  /** The whole content, if it is in memory. It is read again soon, for example by a compiler. */
  get whole(): Buffer | undefined {
    const whole = this.#whole
    if (whole === undefined || (this.hasFailed && !this.isKept)) return undefined
    if (whole.pieces.length !== 1) whole.pieces = [Buffer.concat(whole.pieces)]
    return whole.pieces[0]
  }

  async read(offset: number, length: number): Promise<Buffer> {
    await this.flush()
    const request = { handle: this.handle, offset, length }
    try {
      const read = await this.#link.call(({ edit }, options) => edit.readFile(request, options))
      return asBuffer(read.data)
    } catch (error) {
      // The node was restarted. What was committed is still there, but not the rest, and no locks.
      const isUnknown = toDpsError(error).code === 'FAILED_PRECONDITION'
      if (isUnknown && (this.isChanged || this.isLocked)) this.#failure ??= error
      throw error
    }
  }

  /** Makes a change that depends on everything that was written before. */
  async change(
    work: (edit: EditClient, options: CallAttempt, handle: number) => Promise<FileState>,
  ): Promise<void> {
    await this.flush()
    this.#changing('sent', !this.isChanged)
    this.forgetContent()
    await this.#call((edit, options) => work(edit, options, this.handle))
  }

  async resize(sizeBytes: number): Promise<void> {
    await this.change((edit, options, handle) => edit.resizeFile({ handle, sizeBytes }, options))
    if (sizeBytes > 0 || this.#unsentEnd > 0) return
    this.#whole = { pieces: [], sizeBytes }
    this.#keptBytes = undefined
  }

  setAttributes(given: GivenAttributes): void {
    this.isChanged = true
    this.#attributes = { ...this.#attributes, ...given }
  }

  /** Sends the attributes with `work`, and again with the next call if this fails. */
  async #callWithAttributes(
    work: (edit: EditClient, given: GivenAttributes, options: CallAttempt) => Promise<FileState>,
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

  /** Whether something that a program has written is lost. */
  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  /** Resolves when all changes are committed. */
  async sync(): Promise<void> {
    // The node doesn't know the handle any more.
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

  /** Resolves when the changes are committed. If only this call fails, the node commits them later. */
  close(): Promise<void> {
    if (this.closing === undefined) {
      this.closeSent = new Promise((resolve) => {
        this.closing = this.#close(resolve)
        this.closing.catch(() => {}).then(resolve)
      })
    }
    return this.closing!
  }

  /** Sends the node a small file that it doesn't know yet, together with others. */
  async #save(unsent: UnsentFile): Promise<void> {
    const [range] = this.#takeRanges()
    this.#bufferedBytes = 0
    const state = await unsent.save(range?.data ?? Buffer.alloc(0), this.#attributes)
    this.isDiscarded = isDiscarded(state)
    this.#onState(state)
    this.#end()
  }

  /** @throws if only the journal has the content, although the node has closed the file without an error */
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
    // Without the writes that have failed, the content would be a mixture.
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

  /** Passes on what the node says, together with the changes that it doesn't have yet. */
  take(state: FileState): void {
    this.isDiscarded = isDiscarded(state)
    const sizeBytes = Math.max(state.sizeBytes, this.#unsentEnd)
    this.#onState({ ...state, ...this.#attributes, sizeBytes })
  }

  /** What a program has written is lost. So each of its next calls must fail. */
  #throwFailure(): void {
    if (this.#failure === undefined) return
    const isFull = toDpsError(this.#failure).code === 'RESOURCE_EXHAUSTED'
    const code = isFull ? 'RESOURCE_EXHAUSTED' : 'INTERNAL'
    throw new DpsError(code, 'writing has failed', { cause: this.#failure })
  }
}

/** Whether the node will never commit the changes of a file, because the file was removed or replaced. */
export function isDiscarded({ isChanged, path }: FileState): boolean {
  return isChanged && path === ''
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}
