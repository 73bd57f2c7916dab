/**
 * Commits the entries of one write by group commit: the first entry goes at once, and those that arrive while its
 * command runs go into the next one together.
 */

import type { CID } from 'multiformats/cid'
import { DpsError } from '../base/index.js'
import {
  type Caller,
  type CommandOf,
  coldVaultOf,
  contentOf,
  type EntryChange,
  type ExecuteOptions,
  holdersOf,
  type MetadataClient,
  onlyChange,
  type PlacedHolder,
  PUT_BYTES_MAX,
  PUT_ITEMS_MAX,
  type PutItem,
  pathAt,
  putItemBytesMax,
  type ResultOf,
  refusal,
  type StateClient,
  type View,
  type WrittenContent,
} from '../metadata/index.js'
import type { RequestIds } from '../observability/index.js'
import type { ChunkStore, Lease } from '../store/index.js'
import type { EndedExtent } from './extent-writer.js'
import type { HolderChoice } from './holder-choice.js'
import type { LocalPlacements, TransactionName } from './local-placements.js'
import type { SharedChange } from './shared-change.js'
import type { WriteTransactions } from './transaction.js'
import { checkCopies, type WantedCopies } from './wanted-copies.js'

/** Longest wait for the path of a committed entry, because the rest of the put waits too. */
const PATH_MS = 2_000
/** With this many waiting entries, callers that add more have to wait. */
const WAITING_MAX = 4 * PUT_ITEMS_MAX

export interface CommitsComponents {
  holderChoice: Pick<HolderChoice, 'onlineCounter'>
  metadata: StateClient
  placementSync: Pick<LocalPlacements, 'place' | 'placeSoon'>
  store: Pick<ChunkStore, 'barrier'>
  /** Peer id of this node, which makes the changes. */
  peerId: string
}

export interface CommitsInit {
  transaction: TransactionName
  /** True if other writes use the transaction too. It stays open, and each command is a change of its own. */
  isShared?: boolean | undefined
  /** See `WriteInit.isBatch`. */
  isBatch?: boolean | undefined
  lease: Lease
  /** Called for each file that the cluster keeps now. */
  onKept(written: WrittenContent): void
  wanted: WantedCopies
  caller: Caller | undefined
  change?: SharedChange | undefined
  /** For the log of the leader. */
  ids?: RequestIds
  signal: AbortSignal
}

/**
 * The result for one entry, with its current path: a folder above may have been renamed
 * meanwhile.
 */
export interface Committed extends EntryChange {
  /** Undefined when its folder has been removed since. */
  path: string | undefined
  /** The number of nodes that must fail before the file can't be read; undefined for other entries. */
  copies: number | undefined
}

/** A file whose blocks were sent, but are perhaps not durable yet. */
export interface WrittenFile {
  cid: CID
  /** The bytes that were not stored before. */
  newBytes: number
  /** Set if its blocks on this disk may be older than the lease of the write. */
  isUnleased?: boolean
  /** Waits for its holders. Undefined if nothing was sent, because the cluster has the file. */
  end(): Promise<EndedFile | undefined>
}

export type EndedFile = Omit<EndedExtent, 'written'> & { written: WrittenContent }

/** An entry, and the functions that get its outcome. */
interface PendingEntry {
  item: PutItem
  file: WrittenFile | undefined
  /** Set once the holders have answered. */
  ended?: EndedFile | undefined
  done(change: Committed): void
  failed(error: unknown): void
}

interface Components extends CommitsComponents {
  transactions: Pick<WriteTransactions, 'nextTtlMs' | 'addSpare' | 'forgetSpare'>
}

export class Commits {
  /** The log index of the first commit. 0 until then. */
  change = 0
  readonly #components: Components
  readonly #init: CommitsInit
  #waiting: PendingEntry[] = []
  #running: Promise<void> | undefined
  /** True once the last entries were added. */
  #isFinishing = false
  #isClosed = false
  #failure: { error: unknown } | undefined

  constructor(components: Components, init: CommitsInit) {
    this.#components = components
    this.#init = init
  }

  /** See `Write.add`. */
  async add(item: PutItem, file?: WrittenFile): Promise<{ outcome: Promise<Committed> }> {
    const outcome = this.#enqueue(item, file)
    if (this.#waiting.length >= WAITING_MAX) await this.#running
    this.#throwFailure()
    return { outcome }
  }

  /** Whether a whole commit has failed. Then all further entries fail too. */
  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  /** Resolves when everything added so far is committed. */
  async drain(): Promise<void> {
    while (this.#running !== undefined) await this.#running
    this.#throwFailure()
  }

  /** Resolves when everything is committed. The command with the last entries closes the transaction, unless it is shared. */
  async finish(
    last: readonly { item: PutItem; file: WrittenFile }[],
  ): Promise<Promise<Committed>[]> {
    const outcomes = last.map(({ item, file }) => this.#enqueue(item, file))
    this.#isFinishing = true
    await this.drain()
    if (!this.#isClosed && !this.#init.isShared) await this.#commit([])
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
          // The size of an item is only known with its holders.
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
    // In the same turn as the last look at the queue, so that no entry is left there.
    this.#running = undefined
  }

  async #waitForHolders(batch: readonly PendingEntry[]): Promise<void> {
    const files = batch.filter((entry) => entry.file !== undefined && !('ended' in entry))
    if (files.length === 0) return
    const end = async (entry: PendingEntry) => {
      entry.ended = await entry.file!.end()
      entry.item = withWritten(entry.item, entry.ended)
    }
    // The content must be durable before anyone can see its entry, even after a power cut.
    await Promise.all([this.#components.store.barrier(this.#init), ...files.map(end)])
  }

  async #commit(batch: readonly PendingEntry[]): Promise<void> {
    await this.#checkCopies(batch)
    const { items, index } = await this.#put(batch)
    const own = batch.filter(({ ended }, i) => ended?.isOwn && items[i] && !('code' in items[i]))
    const view = await this.#viewAt(index)
    await this.#place(
      own.map(({ file }) => file!),
      index,
    )
    const known = this.#init.isBatch ? undefined : view
    const copiesOnline = known && this.#components.holderChoice.onlineCounter()
    for (const [i, { item, file, ended, done, failed }] of batch.entries()) {
      const change = items[i]
      if (change === undefined)
        failed(new DpsError('INTERNAL', 'the cluster returned no result for a put'))
      else if ('code' in change) failed(refusal(change))
      else {
        if (ended !== undefined && !this.#isClosed) this.#init.onKept(ended.written)
        const copies = file && known && copiesOnline?.(known, file.cid.bytes)
        done({ path: known && pathAt(known, item.place), copies, ...change })
      }
    }
  }

  async #put(batch: readonly PendingEntry[]): Promise<Required<ResultOf<'put'>>> {
    const { metadata, transactions, peerId: by } = this.#components
    const { transaction, isShared, wanted, caller, change, signal } = this.#init
    const { transactionId, clusterId } = transaction
    const closes = !isShared && this.#isFinishing && this.#waiting.length === 0
    const nextTtlMs = closes ? transactions.nextTtlMs : undefined
    const next = nextTtlMs !== undefined && { nextTtlMs }
    const put = {
      transactionId,
      ...withPlacements(batch),
      closes,
      ...next,
      ...(isShared && { change: 0 }),
      copies: wanted.copies,
      by,
    }
    const sentAtMs = Date.now()
    try {
      const options = { ...this.#init.ids, signal, clusterId, caller, isReadBack: true }
      const execute = (more = {}) => metadata.execute({ type: 'put', ...put, ...more }, options)
      const { items, index = 0 } = await (change?.run(
        (shared) => execute({ ...shared, reportsIds: true }),
        (result) => result.index ?? 0,
      ) ?? execute())
      this.#isClosed = closes
      this.change ||= index
      if (next) transactions.addSpare({ transactionId: index, clusterId }, sentAtMs)
      return { items, index }
    } catch (error) {
      transactions.forgetSpare()
      throw error
    }
  }

  /** Waits only for files that the lease doesn't cover, or that peers of the swarm may ask for at once. */
  async #place(own: readonly WrittenFile[], index: number): Promise<void> {
    const { placementSync } = this.#components
    const { lease, wanted } = this.#init
    const cids = own.map(({ cid }) => cid)
    if (own.some(({ isUnleased }) => isUnleased)) await placementSync.place(cids, undefined, index)
    else if (wanted.isWhole) await placementSync.place(cids, lease, index)
    else placementSync.placeSoon(cids, lease, index)
  }

  /** @throws UNAVAILABLE if a file has fewer copies than its policy demands */
  async #checkCopies(batch: readonly PendingEntry[]): Promise<void> {
    const { wanted, signal } = this.#init
    if (wanted.strictPolicy === undefined) return
    const { metadata, holderChoice, peerId } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const copiesOnline = holderChoice.onlineCounter()
    for (const { file, ended } of batch) {
      if (file === undefined) continue
      const { bytes } = file.cid
      // The file refers to a cold content, and nothing was written.
      if (ended === undefined && coldVaultOf(view, bytes) !== undefined) continue
      const online = copiesOnline(view, bytes)
      if (contentOf(view, bytes) === undefined || (online === 0 && !ended?.isOwn)) {
        checkCopies(ended?.copies ?? 0, wanted, ended?.problem)
        continue
      }
      // A content that the cluster has already stays where it is, and this node becomes another holder.
      const isNew = ended?.isOwn && !holdersOf(view, bytes).includes(peerId)
      checkCopies(online + (isNew ? 1 : 0), wanted)
    }
  }

  /**
   * Returns this node's state once it includes the commit, or undefined when that takes too long.
   */
  async #viewAt(index: number): Promise<View | undefined> {
    try {
      return await this.#components.metadata.read({ index, timeoutMs: PATH_MS })
    } catch {
      // The entry is committed, so a failure to find its path must not fail the put.
      return undefined
    }
  }
}

function withWritten(item: PutItem, ended: EndedFile | undefined): PutItem {
  if (item.content.kind !== 'file') return item
  return { ...item, content: { ...item.content, written: ended?.written ?? 'nothing' } }
}

/** The first entries that fit into one command. */
function fitting(entries: readonly PendingEntry[]): PendingEntry[] {
  let bytes = 0
  const end = entries.findIndex(({ item, ended }) => {
    // Small files share the list of their holders.
    bytes += putItemBytesMax(wholeCopiesOf(ended) ? withWritten(item, undefined) : item)
    return bytes > PUT_BYTES_MAX
  })
  return entries.slice(0, end === -1 ? entries.length : Math.max(1, end))
}

function wholeCopiesOf(ended: EndedFile | undefined): readonly PlacedHolder[] | undefined {
  const { written } = ended ?? {}
  return written && 'holders' in written && !written.coding ? written.holders : undefined
}

/** Names each set of holders of whole copies once. */
function withPlacements(
  batch: readonly PendingEntry[],
): Pick<CommandOf<'put'>, 'items' | 'placements'> {
  const placements = new Map<string, { index: number; holders: readonly PlacedHolder[] }>()
  const items = batch.map(({ item, ended }) => {
    const holders = wholeCopiesOf(ended)
    if (holders === undefined || item.content.kind !== 'file') return item
    const key = holders.map(({ peerId, state }) => `${state} ${peerId}`).join()
    const { index } = placements.get(key) ?? { index: placements.size }
    placements.set(key, { index, holders })
    const { written: _, ...content } = item.content
    // The first placement is used for files that name none.
    return { ...item, content: index === 0 ? content : { ...content, written: index } }
  })
  if (placements.size === 0) return { items }
  return { items, placements: [...placements.values()].map(({ holders }) => holders) }
}

/**
 * Puts one entry that needs no transaction: a folder, a symlink, or a file that is stored already.
 *
 * @throws the reason why the entry was refused, for example ABORTED if it has another version than expected
 */
export async function putOne(
  {
    metadata,
    peerId: by,
  }: Pick<CommitsComponents, 'peerId'> & { metadata: Pick<MetadataClient, 'execute'> },
  item: PutItem,
  options: ExecuteOptions,
): Promise<EntryChange> {
  const put = { type: 'put' as const, items: [item], closes: false, by }
  return onlyChange(await metadata.execute(put, options))
}
