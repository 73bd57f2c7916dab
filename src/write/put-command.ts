/** Commits entries whose data is durable with one `put` command, for a `Write` or the intake. */

import type { CID } from 'multiformats/cid'
import { DpsError } from '../base/index.js'
import {
  type Caller,
  type CommandOf,
  coldVaultOf,
  contentOf,
  copiesCount,
  type EntryChange,
  type ExecuteOptions,
  extentWith,
  type FileId,
  holdersOf,
  keepingPrivate,
  type MetadataClient,
  onlyChange,
  type PlacedHolder,
  type PutItem,
  pathAt,
  type ResultOf,
  refusal,
  type StateClient,
  type View,
  type WrittenContent,
  type WrittenExtent,
} from '../metadata/index.js'
import type { RequestIds } from '../observability/index.js'
import type { Lease } from '../store/index.js'
import type { EndedExtent } from './extent-writer.js'
import type { HolderChoice } from './holder-choice.js'
import { checkSecondCopy, keepingPolicy } from './known-files.js'
import type { LocalPlacements, TransactionName } from './local-placements.js'
import type { SharedChange } from './shared-change.js'
import type { WriteTransactions } from './transaction.js'
import { checkCopies, type WantedCopies } from './wanted-copies.js'

/**
 * Timeout, in milliseconds, for resolving the path of a committed entry. It is short because it
 * blocks the rest of the put.
 */
const PATH_MS = 2_000

export interface PutCommandComponents {
  holderChoice: Pick<
    HolderChoice,
    'onlineCounter' | 'countedNodes' | 'drainPreventing' | 'fullPreventing'
  >
  metadata: StateClient
  placementSync: Pick<LocalPlacements, 'place' | 'placeSoon'>
  transactions: Pick<WriteTransactions, 'nextTtlMs' | 'addSpare' | 'forgetSpare'>
  /** Peer id of this node, which is recorded as the author of the changes. */
  peerId: string
}

export interface PutCommandInit {
  transaction: TransactionName
  lease: Lease
  /** Undefined if there are no files. */
  wanted: WantedCopies | undefined
  caller: Caller | undefined
  change?: SharedChange | undefined
  /** Request ids to include in the leader's log messages. */
  ids?: RequestIds
  signal: AbortSignal
}

/** What a command does besides committing its entries. */
export interface PutCommandRole {
  /** Closes the transaction. */
  closes: boolean
  /** Opens a spare transaction. One command of each transaction should do so. */
  opensSpare: boolean
  /** Keeps the command apart, for `undo`, from the earlier commands of its transaction. */
  isSeparate?: boolean
}

/**
 * The result of committing one entry. It includes the entry's current path, because a parent folder
 * may have been renamed in the meantime.
 */
export interface Committed extends EntryChange {
  /**
   * The entry's current path. Undefined if its folder has since been removed, or if the path was
   * not resolved.
   */
  path: string | undefined
  /**
   * The number of nodes that would have to fail to make the file unreadable. Undefined for entries
   * that are not files.
   */
  copies: number | undefined
  /** True if the path kept its redundancy, and did not get the put's weaker policy. */
  keptPolicy?: boolean
}

export type EndedFile = Omit<EndedExtent, 'written'> & { written: WrittenContent }

/** An entry whose data is durable. */
export interface StoredEntry {
  item: PutItem
  /** See `WrittenFile`. */
  file: { cid: CID; isUnleased?: boolean } | undefined
  /** Where the file was stored. Undefined if the cluster already had it. */
  ended?: EndedFile | undefined
}

/**
 * Commits entries with one command, into which they must fit.
 *
 * @returns the command's log index, and for each entry its result or the error that rejected it
 * @throws if the command fails as a whole
 */
export async function commitEntries(
  components: PutCommandComponents,
  init: PutCommandInit & PutCommandRole,
  entries: readonly StoredEntry[],
): Promise<{ index: number; outcomes: (Committed | DpsError)[] }> {
  const { metadata, holderChoice } = components
  await checkAllCopies(components, init, entries)
  const { signal, wanted } = init
  // Unlike a stale read, a normal one waits for a replica that is being reopened.
  const before = await metadata.read({ stale: true, signal }).catch(() => metadata.read({ signal }))
  for (const { item, ended } of entries)
    if (wanted && (ended?.copies ?? 1) < 2) checkSecondCopy(before, holderChoice, item, wanted)
  const kept = entries.map(({ item }) => keepingPolicy(before, holderChoice, item))
  const sent = entries.map((entry, i) => (kept[i] ? { ...entry, item: kept[i] } : entry))
  const { items, index } = await execute(components, init, before, sent)
  const own = entries.filter(({ ended }, i) => ended?.isOwn && items[i] && !('code' in items[i]))
  // The entries are committed, so a failure to find their paths must not fail the put.
  const view = await metadata.read({ index, timeoutMs: PATH_MS }).catch(() => undefined)
  await place(components, init, own, index)
  const copiesOnline = holderChoice.onlineCounter()
  const outcomes = entries.map(({ item, file }, i) => {
    const change = items[i]
    if (change === undefined)
      return new DpsError('INTERNAL', 'the cluster returned no result for a put')
    if ('code' in change) return refusal(change)
    const copies = file && view && copiesOnline(view, file.cid.bytes)
    return {
      path: view && pathAt(view, item.place),
      copies,
      ...change,
      ...(kept[i] && { keptPolicy: true }),
    }
  })
  return { index, outcomes }
}

async function execute(
  { metadata, transactions, peerId: by }: PutCommandComponents,
  init: PutCommandInit & PutCommandRole,
  view: View,
  entries: readonly StoredEntry[],
): Promise<Required<ResultOf<'put'>>> {
  const { transaction, closes, opensSpare, isSeparate, wanted, caller, change, signal } = init
  const { transactionId, clusterId } = transaction
  const placed = withPlacements(entries)
  const nextTtlMs = opensSpare ? transactions.nextTtlMs : undefined
  const next = nextTtlMs !== undefined && { nextTtlMs }
  const put = {
    transactionId,
    ...placed,
    items: keepingPrivate(view, placed.items),
    closes,
    ...next,
    ...(isSeparate && { change: 0 }),
    copies: wanted?.copies,
    by,
  }
  const sentAtMs = Date.now()
  try {
    const options = { ...init.ids, signal, clusterId, caller, isReadBack: true }
    const send = (more = {}) => metadata.execute({ type: 'put', ...put, ...more }, options)
    const { items, index = 0 } = await (change?.run(
      (shared) => send({ ...shared, reportsIds: true }),
      (result) => result.index ?? 0,
    ) ?? send())
    if (next) transactions.addSpare({ transactionId: index, clusterId }, sentAtMs)
    return { items, index }
  } catch (error) {
    transactions.forgetSpare()
    throw error
  }
}

/**
 * Records that the committed files are placed on this node. This is awaited only for files that the
 * lease doesn't cover, or that swarm peers may request immediately.
 */
async function place(
  { placementSync }: PutCommandComponents,
  { lease, wanted }: PutCommandInit,
  own: readonly StoredEntry[],
  index: number,
): Promise<void> {
  const cids = own.map(({ file }) => file!.cid)
  if (own.some(({ file }) => file!.isUnleased)) await placementSync.place(cids, undefined, index)
  else if (wanted?.isWhole) await placementSync.place(cids, lease, index)
  else placementSync.placeSoon(cids, lease, index)
}

/**
 * Enforces the minimum number of copies, if the policy sets one.
 * @throws UNAVAILABLE if a file has fewer copies than its policy requires
 */
async function checkAllCopies(
  { metadata, holderChoice }: PutCommandComponents,
  { wanted, signal }: PutCommandInit,
  entries: readonly StoredEntry[],
): Promise<void> {
  if (wanted?.strictPolicy === undefined) return
  const view = await metadata.read({ stale: true, signal })
  const copiesOnline = holderChoice.onlineCounter()
  for (const { file, ended } of entries) {
    if (file === undefined) continue
    const { bytes } = file.cid
    // The file refers to data in cold storage, so nothing was written.
    if (ended === undefined && coldVaultOf(view, bytes) !== undefined) continue
    const online = copiesOnline(view, bytes)
    const copies = ended === undefined ? online : copiesAfter(view, bytes, online, ended)
    checkCopies(copies, wanted, ended?.problem)
  }
}

/**
 * Predicts the online copies of a file once `ended` is committed, following `addWritten`.
 * @param online its online copies so far
 */
function copiesAfter(view: View, fileId: FileId, online: number, ended: EndedFile): number {
  if (contentOf(view, fileId) === undefined) return ended.copies
  const added = wholeCopiesOf(ended)?.find(({ state }) => state === 'confirmed')
  const extent = extentWith(view, fileId)
  // Full copies stay on their holders, and gain one.
  if (added !== undefined && extent !== undefined && extent.coding === undefined)
    return online === 0 || !holdersOf(view, fileId).includes(added.peerId) ? online + 1 : online
  const isReplaced = online === 0 || ended.copies >= copiesCount(view, fileId)
  return isReplaced ? Math.max(online, ended.copies) : online
}

/** Returns an item that says where its file was stored. */
export function withWritten(item: PutItem, ended: EndedFile | undefined): PutItem {
  if (item.content.kind !== 'file') return item
  return { ...item, content: { ...item.content, written: ended?.written ?? 'nothing' } }
}

/** Returns the holders of a file that was stored as full copies. */
export function wholeCopiesOf(ended: EndedFile | undefined): readonly PlacedHolder[] | undefined {
  const { written } = ended ?? {}
  return written && 'holders' in written && !written.coding ? written.holders : undefined
}

/**
 * Builds the items of a `put` command. What several files share goes into `placements` and `bundles`.
 */
function withPlacements(
  entries: readonly StoredEntry[],
): Pick<CommandOf<'put'>, 'items' | 'placements' | 'bundles'> {
  const bundles: WrittenExtent[] = []
  const placements = new Map<string, { index: number; holders: readonly PlacedHolder[] }>()
  const items = entries.map(({ item, ended }) => {
    if (item.content.kind !== 'file') return item
    const { written: _, ...content } = item.content
    if (ended?.isBundle && 'holders' in ended.written) {
      if (!bundles.includes(ended.written)) bundles.push(ended.written)
      return { ...item, content: { ...content, bundle: bundles.indexOf(ended.written) } }
    }
    const holders = wholeCopiesOf(ended)
    if (holders === undefined) return withWritten(item, ended)
    const key = holders.map(({ peerId, state }) => `${state} ${peerId}`).join()
    const { index } = placements.get(key) ?? { index: placements.size }
    placements.set(key, { index, holders })
    // Files that don't specify a placement use the first one.
    return { ...item, content: index === 0 ? content : { ...content, written: index } }
  })
  return {
    items,
    ...(bundles.length > 0 && { bundles }),
    ...(placements.size > 0 && {
      placements: [...placements.values()].map(({ holders }) => holders),
    }),
  }
}

/**
 * Commits a single entry that needs no transaction: a folder, a symlink, or a file whose data is
 * already stored.
 *
 * @throws the error with which the entry was rejected, for example ABORTED if its version is not
 *   the expected one
 */
export async function putOne(
  {
    metadata,
    peerId: by,
  }: Pick<PutCommandComponents, 'peerId'> & { metadata: Pick<MetadataClient, 'execute'> },
  item: PutItem,
  options: ExecuteOptions,
): Promise<EntryChange> {
  const put = { type: 'put' as const, items: [item], closes: false, by }
  return onlyChange(await metadata.execute(put, options))
}
