/**
 * Commits the entries of one write using group commit. The first entry is sent immediately, and all
 * entries that arrive while its command is in flight are batched into the next command.
 */

import type { CID } from 'multiformats/cid'
import { DpsError } from '../base/index.js'
import {
  type Caller,
  PUT_BYTES_MAX,
  PUT_ITEMS_MAX,
  type PutItem,
  putItemBytesMax,
  type WrittenContent,
} from '../metadata/index.js'
import type { ChunkStore } from '../store/index.js'
import {
  type Committed,
  commitEntries,
  type EndedFile,
  type PutCommandComponents,
  type PutCommandInit,
  type StoredEntry,
  wholeCopiesOf,
  withWritten,
} from './put-command.js'

/** Number of queued entries at which `add` starts to apply backpressure. */
const WAITING_MAX = 4 * PUT_ITEMS_MAX

export interface CommitsComponents extends PutCommandComponents {
  store: Pick<ChunkStore, 'barrier'>
}

export interface CommitsInit extends PutCommandInit {
  /** Called for each file once the cluster has committed it. */
  onKept(written: WrittenContent): void
}

/** A file that is ready to be committed. Its blocks may not be durable yet. */
export interface WrittenFile {
  cid: CID
  /** The number of bytes that were not already stored. */
  newBytes: number
  /**
   * Set if some of the file's local blocks may predate the write's lease, and so are not protected
   * by it.
   */
  isUnleased?: boolean
  /**
   * Waits until the file's holders have stored it. Resolves to undefined if nothing was sent
   * because the cluster already has the file.
   */
  end(): Promise<EndedFile | undefined>
}

/** An entry waiting to be committed. `ended` is set once the file's holders have responded. */
interface PendingEntry extends StoredEntry {
  file: WrittenFile | undefined
  done(change: Committed): void
  failed(error: unknown): void
}

/**
 * Queues the entries of one write and commits them in order, in batches, once their data is
 * durable. A rejected entry fails on its own, but if a whole command fails, so do all later
 * entries.
 */
export class Commits {
  /** The log index of this write's first commit, or 0 if there has been none yet. */
  change = 0
  /** Whose permissions the next command checks. */
  caller: Caller | undefined
  readonly #components: CommitsComponents
  readonly #init: CommitsInit
  #waiting: PendingEntry[] = []
  #running: Promise<void> | undefined
  /** True once the final entries have been added. */
  #isFinishing = false
  #isClosed = false
  #failure: { error: unknown } | undefined

  constructor(components: CommitsComponents, init: CommitsInit) {
    this.#components = components
    this.#init = init
    this.caller = init.caller
  }

  /** Queues an entry for the next commit, waiting first if the queue is full. See `Write.add`. */
  async add(item: PutItem, file?: WrittenFile): Promise<{ outcome: Promise<Committed> }> {
    const outcome = this.#enqueue(item, file)
    if (this.#waiting.length >= WAITING_MAX) await this.#running
    this.#throwFailure()
    return { outcome }
  }

  /** Whether a commit has failed as a whole. If so, all later entries fail too. */
  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  /** Waits until all entries added so far are committed. */
  async drain(): Promise<void> {
    while (this.#running !== undefined) await this.#running
    this.#throwFailure()
  }

  /**
   * Adds the final entries, waits until everything is committed, and returns the outcomes of those
   * entries. The last command also closes the transaction.
   */
  async finish(
    last: readonly { item: PutItem; file: WrittenFile }[],
  ): Promise<Promise<Committed>[]> {
    const outcomes = last.map(({ item, file }) => this.#enqueue(item, file))
    this.#isFinishing = true
    await this.drain()
    if (!this.#isClosed) await this.#commit([])
    return outcomes
  }

  #enqueue(item: PutItem, file: WrittenFile | undefined): Promise<Committed> {
    const outcome = new Promise<Committed>((done, failed) => {
      this.#waiting.push({ item, file, done, failed })
    })
    outcome.catch(() => {})
    this.#running ??= this.#commitAll()
    return outcome
  }

  #throwFailure(): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  async #commitAll(): Promise<void> {
    // Entries that are added in the same event-loop turn go into the same commit.
    await Promise.resolve()
    while (this.#waiting.length > 0) {
      let batch = this.#waiting.slice(0, PUT_ITEMS_MAX)
      try {
        if (this.#failure === undefined) {
          // An item's encoded size is not known until its holders are.
          await this.#waitForHolders(batch)
          batch = fitting(batch)
        }
        this.#waiting.splice(0, batch.length)
        if (this.#failure === undefined) await this.#commit(batch)
      } catch (error) {
        this.#failure = { error }
      }
      if (this.#failure !== undefined) for (const { failed } of batch) failed(this.#failure.error)
    }
    // This must happen in the same tick as the last check of the queue, so that no entry is
    // stranded.
    this.#running = undefined
  }

  async #waitForHolders(batch: readonly PendingEntry[]): Promise<void> {
    const files = batch.filter((entry) => entry.file !== undefined && !('ended' in entry))
    if (files.length === 0) return
    const end = async (entry: PendingEntry) => {
      entry.ended = await entry.file!.end()
    }
    // The data must be durable before its entry becomes visible, so that it survives a power
    // failure.
    await Promise.all([this.#components.store.barrier(this.#init), ...files.map(end)])
  }

  async #commit(batch: readonly PendingEntry[]): Promise<void> {
    const closes = this.#isFinishing && this.#waiting.length === 0
    const init = { ...this.#init, caller: this.caller, closes, opensSpare: closes }
    const { index, outcomes } = await commitEntries(this.#components, init, batch)
    this.#isClosed = closes
    this.change ||= index
    for (const [i, { ended, done, failed }] of batch.entries()) {
      const outcome = outcomes[i]!
      if (outcome instanceof DpsError) failed(outcome)
      else {
        if (ended !== undefined && !closes) this.#init.onKept(ended.written)
        done(outcome)
      }
    }
  }
}

/** Returns the longest prefix of the entries that fits into one command, but at least one entry. */
function fitting(entries: readonly PendingEntry[]): PendingEntry[] {
  let bytes = 0
  const end = entries.findIndex(({ item, ended }) => {
    // Small files share their holder list, so it doesn't count towards each item's size.
    bytes += putItemBytesMax(withWritten(item, wholeCopiesOf(ended) ? undefined : ended))
    return bytes > PUT_BYTES_MAX
  })
  return entries.slice(0, end === -1 ? entries.length : Math.max(1, end))
}
