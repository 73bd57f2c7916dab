/**
 * Maintains the cluster's catalog in the vault. Two clusters share no state, so only the order of
 * their steps protects them from each other. The owner writes its catalog and then checks for a
 * take-over. A cluster that takes over adds its key and then reads the catalogs. At least one of
 * them therefore sees the other.
 */
import { readAhead, toDpsError } from '../../base/index.js'
import { digestHex, sha256 } from '../../content/index.js'
import {
  allContents,
  type FileId,
  hasColdContents,
  retiredObjects,
  type VaultState,
} from '../../metadata/index.js'
import {
  type Catalog,
  type CatalogFields,
  decodeHoldList,
  encodeHoldList,
  encodeHoldLists,
} from '../format/catalog.js'
import { isObjectName } from '../format/envelope.js'
import { REQUESTS_AT_ONCE } from '../repository/objects.js'
import type { VaultTurn } from './turn.js'

/**
 * Maximum number of packs in the sample that a catalog lists. It is enough to detect a truncated
 * listing. Listing all packs would make the cost of every backup grow with the size of the vault.
 */
const SAMPLED_PACKS = 256
const SAMPLED_FROM_PACKS = 1000
/**
 * Maximum number of packs that a catalog announces for deletion. It must cover at least one batch
 * of retired objects.
 */
const DELETING_MAX = 1000
/**
 * Maximum number of unconfirmed catalog uploads to remember, which limits the size of the vault's
 * record. A catalog that arrives after this many more failed writes is treated as foreign.
 */
const PENDING_MAX = 32
/**
 * Number of short hold lists that triggers a merge. Each offloading step adds a list, so catalogs
 * would otherwise keep growing.
 */
const MERGED_LISTS = 64
const SHORT_LIST_BYTES = 16 * 1024

interface CatalogChanges {
  /** The files and segments that are about to become cold, and must be added to the hold lists. */
  held?: AsyncIterable<FileId> | Iterable<FileId>
  /**
   * If true, the hold lists are rebuilt without the files that are no longer cold. This scans all
   * content records.
   */
  isCompacted?: boolean
  /** Changes to the vault's state that are committed together with the new catalog. */
  state?: Partial<VaultState>
}

/**
 * Writes the cluster's catalog to the vault, unless an identical one is already there. Once this
 * resolves, every cluster's prune respects the catalog.
 *
 * @throws FAILED_PRECONDITION if another cluster has taken over the vault, and any error from the
 *   store
 */
export async function writeCatalog(turn: VaultTurn, changes: CatalogChanges = {}): Promise<void> {
  const { repository, options } = turn
  const packer = await turn.packer()
  const current = ownCatalog(turn)
  // If the store was rolled back to an older copy, it may contain purged data again and be missing
  // its locks.
  const undone = turn.lacksCatalog && { purges: '', lockedUntilMs: 0 }
  const holds = await writeHolds(turn, changes)
  const retired = retiredObjects(await turn.view(), turn.vault.id).flat()
  const fields: CatalogFields = {
    holds,
    objects: await namedObjects(turn),
    deleting: [...retired, ...repository.doomedPacks()]
      .filter((name) => isObjectName('packs', name))
      .slice(0, DELETING_MAX),
    replaces: repository.names('catalogs').filter((name) => isOwn(turn, name)),
  }
  const isEqual = (field: keyof CatalogFields) => fields[field].join() === current?.[field].join()
  const isNeeded =
    fields.replaces.length > 1 || !(isEqual('holds') && isEqual('objects') && isEqual('deleting'))
  let { catalog, pendingCatalogs } = turn.vault.state
  // The upload of an interrupted write may still arrive, even after an earlier attempt at it was
  // deleted.
  pendingCatalogs = pendingCatalogs.filter(
    (name, at, { length }) => at >= length - PENDING_MAX || fields.replaces.includes(name),
  )
  if (isNeeded) {
    const object = await packer.seal('catalogs', fields)
    catalog = object.name
    // Record the name first, so that the catalog is not mistaken for another cluster's after a
    // crash.
    await turn.commit({ pendingCatalogs: [...pendingCatalogs, catalog] })
    await packer.put(object)
    await repository.readCatalog(catalog, options)
  }
  await repository.pointTo('catalogs', catalog, options)
  await turn.checkOwner()
  const replaced = isNeeded ? fields.replaces : []
  const { valid, unreadable } = foreignCatalogs(turn)
  const holding = [
    ...valid.filter(({ holds }) => holds.length > 0).map(({ name }) => name),
    ...unreadable.filter((name) => turn.vault.state.foreignCatalogs.includes(name)),
  ]
  await turn.commit(
    { ...changes.state, ...undone, catalog, pendingCatalogs, foreignCatalogs: holding },
    replaced,
  )
}

/**
 * Ignores errors that indicate a full store, and rethrows all others. A full vault can't accept a
 * new catalog, but must still be pruned. Some providers report a full store as a permission error.
 */
export function unlessFull(error: unknown): void {
  if (!['RESOURCE_EXHAUSTED', 'PERMISSION_DENIED'].includes(toDpsError(error).code)) throw error
}

/**
 * Checks whether the current catalog may list packs that have been deleted, because the store was
 * too full to accept a new catalog.
 */
export function isCatalogStale({ catalog, pendingCatalogs }: VaultState): boolean {
  return pendingCatalogs.includes(catalog)
}

/** Marks the current catalog as stale, until the next catalog is written. */
export async function noteCatalogStale(turn: VaultTurn): Promise<void> {
  const { state } = turn.vault
  if (state.catalog !== '' && !isCatalogStale(state))
    await turn.commit({ pendingCatalogs: [...state.pendingCatalogs, state.catalog] })
}

/**
 * Returns this cluster's current catalog, or undefined if there is none yet or it can't be read.
 */
export function ownCatalog({ repository, vault }: VaultTurn): Catalog | undefined {
  return repository.catalogs.get(vault.state.catalog)
}

/**
 * Returns the catalogs that previous clusters or diverged branches wrote, grouped into valid,
 * obsolete and unreadable ones.
 */
export function foreignCatalogs(turn: VaultTurn) {
  const { repository } = turn
  const replaced = new Set([...repository.catalogs.values()].flatMap(({ replaces }) => replaces))
  const found = { valid: [] as Catalog[], obsolete: [] as string[], unreadable: [] as string[] }
  const isEmpty = ({ holds, deleting }: Catalog) =>
    holds.length === 0 && !deleting.some((pack) => repository.index.pack(pack))
  for (const name of new Set([
    ...repository.names('catalogs'),
    ...turn.vault.state.foreignCatalogs,
  ])) {
    if (isOwn(turn, name)) continue
    const catalog = repository.catalogs.get(name)
    if (replaced.has(name) || (catalog && isEmpty(catalog))) found.obsolete.push(name)
    else if (catalog === undefined) found.unreadable.push(name)
    else found.valid.push(catalog)
  }
  return found
}

function isOwn({ vault: { state } }: VaultTurn, name: string): boolean {
  return name === state.catalog || state.pendingCatalogs.includes(name)
}

/**
 * Uploads the hold lists for a new catalog, and verifies the new ones by reading them back.
 *
 * @returns the digests of all hold lists
 */
async function writeHolds(
  turn: VaultTurn,
  { held, isCompacted = false }: CatalogChanges,
): Promise<string[]> {
  const { repository, options } = turn
  const packer = await turn.packer()
  const former = ownCatalog(turn)?.holds
  const isSound = former?.every((name) => repository.has('tree', Buffer.from(name, 'hex')))
  const isContinued = isSound && !isCompacted
  // Verify the local database first, because a cold file that is hidden by a corrupt table would
  // lose its hold.
  if (!isContinued) await (await turn.view()).checkFiles?.()
  const holds = new Set(isContinued ? former : [])
  const add = async (bytes: Buffer) => {
    const digest = sha256(bytes)
    if (!packer.has('tree', digest)) await packer.add('tree', { digest, bytes })
    holds.add(digestHex(digest))
  }
  const merged = held && (await takeShortLists(turn, holds))
  if (merged) await add(merged)
  for (const fileIds of [isContinued ? [] : coldContents(turn), held ?? []])
    for await (const bytes of encodeHoldLists(fileIds)) await add(bytes)
  await packer.flush()
  const proven = new Set(isSound ? former : [])
  for (const name of holds)
    if (!proven.has(name)) await repository.read(Buffer.from(name, 'hex'), options)
  return [...holds]
}

/**
 * Merges short hold lists if there are many of them, and removes the merged ones from `holds`.
 *
 * @returns the combined list, or undefined if nothing was merged
 */
async function takeShortLists(
  { repository, options }: VaultTurn,
  holds: Set<string>,
): Promise<Buffer | undefined> {
  const short = [...holds]
    .map((name) => Buffer.from(name, 'hex'))
    .filter((digest) => repository.copiesOf(digest)[0]!.sizeBytes < SHORT_LIST_BYTES)
    .slice(0, MERGED_LISTS)
  if (short.length < MERGED_LISTS) return undefined
  const lists: FileId[][] = []
  const read = (digest: Buffer) => repository.read(digest, options)
  for await (const bytes of readAhead(short, read, REQUESTS_AT_ONCE))
    lists.push(decodeHoldList(bytes))
  for (const digest of short) holds.delete(digestHex(digest))
  return encodeHoldList(lists.flat())
}

/**
 * Yields the ids of all files and segments that are cold in a vault. The default is the vault that
 * the task is working on.
 */
export async function* coldContents(
  turn: VaultTurn,
  vault = turn.vault.name,
): AsyncGenerator<FileId> {
  const view = await turn.view()
  if (!hasColdContents(view, vault)) return
  for await (const page of allContents(view, turn.options))
    for (const { fileId, content } of page) if (content.vault === vault) yield fileId
}

async function namedObjects(turn: VaultTurn): Promise<string[]> {
  const { repository } = turn
  // Sample the last packs, because that is where listings get truncated. An odd step also detects a
  // listing that omits every second name.
  const packs = await repository.index.lastPacks(SAMPLED_FROM_PACKS)
  const step = Math.ceil(packs.length / SAMPLED_PACKS) | 1
  const sample = packs.filter((_, at) => at % step === 0)
  return [
    ...repository.names('keys'),
    ...repository.names('snapshots'),
    ...repository.names('catalogs').filter((name) => !isOwn(turn, name)),
    ...new Set([...sample, ...(await repository.index.treePacks())]),
  ].sort()
}
