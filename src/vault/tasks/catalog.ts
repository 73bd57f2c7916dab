/**
 * Keeps the cluster's catalog in the vault. Two clusters share no state, so the order of their steps protects them:
 * this one writes its catalog and then looks for a take-over; one that takes over adds its key and then reads the
 * catalogs. At least one of them sees the other.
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

/** Enough to notice a listing that is cut. With all of them, each backup would cost as much as the vault is large. */
const SAMPLED_PACKS = 256
const SAMPLED_FROM_PACKS = 1000
/** At least one batch of retired objects. */
const DELETING_MAX = 1000
/** Limits the record of the vault. A catalog that arrives after this many further failed writes counts as foreign. */
const PENDING_MAX = 32
/** Each step of cooling adds a hold list. This many short ones are merged, so that catalogs don't grow with the steps. */
const MERGED_LISTS = 64
const SHORT_LIST_BYTES = 16 * 1024

interface CatalogChanges {
  /** Contents that are about to become cold. */
  held?: AsyncIterable<FileId> | Iterable<FileId>
  /** Ends the holds of contents that are no longer cold. It reads the records of all contents. */
  isCompacted?: boolean
  /** Recorded once the catalog counts. */
  state?: Partial<VaultState>
}

/**
 * Writes a catalog unless the vault has an equal one. When it resolves, the prune of every cluster honours it.
 *
 * @throws FAILED_PRECONDITION if another cluster has taken over, and the errors of the store
 */
export async function writeCatalog(turn: VaultTurn, changes: CatalogChanges = {}): Promise<void> {
  const { repository, options } = turn
  const packer = await turn.packer()
  const current = ownCatalog(turn)
  // An older copy may have purged bytes again, and lack the locks.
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
  // The upload of an interrupted write may still arrive, also after an earlier attempt of it was deleted.
  pendingCatalogs = pendingCatalogs.filter(
    (name, at, { length }) => at >= length - PENDING_MAX || fields.replaces.includes(name),
  )
  if (isNeeded) {
    const object = await packer.seal('catalogs', fields)
    catalog = object.name
    // After a crash, it must not pass for the catalog of another cluster.
    await turn.note({ pendingCatalogs: [...pendingCatalogs, catalog] })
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
  await turn.note(
    { ...changes.state, ...undone, catalog, pendingCatalogs, foreignCatalogs: holding },
    replaced,
  )
}

/** A full vault takes no catalog, and must still get room. Some providers report that as a missing right. */
export function unlessFull(error: unknown): void {
  if (!['RESOURCE_EXHAUSTED', 'PERMISSION_DENIED'].includes(toDpsError(error).code)) throw error
}

/** Whether the catalog may name packs that were deleted, because the store was too full for a new one. */
export function isCatalogStale({ catalog, pendingCatalogs }: VaultState): boolean {
  return pendingCatalogs.includes(catalog)
}

/** It lasts until the next catalog. */
export async function noteCatalogStale(turn: VaultTurn): Promise<void> {
  const { state } = turn.vault
  if (state.catalog !== '' && !isCatalogStale(state))
    await turn.note({ pendingCatalogs: [...state.pendingCatalogs, state.catalog] })
}

/** Undefined if there is none yet, or it can't be read. */
export function ownCatalog({ repository, vault }: VaultTurn): Catalog | undefined {
  return repository.catalogs.get(vault.state.catalog)
}

/** The catalogs of former clusters, and of a past that this one has left. */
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

/** @returns the digests of the hold lists. The new ones were read back */
async function writeHolds(
  turn: VaultTurn,
  { held, isCompacted = false }: CatalogChanges,
): Promise<string[]> {
  const { repository, options } = turn
  const packer = await turn.packer()
  const former = ownCatalog(turn)?.holds
  const isSound = former?.every((name) => repository.has('tree', Buffer.from(name, 'hex')))
  const isContinued = isSound && !isCompacted
  // A cold file that a corrupt table hides would lose its hold.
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

/** If there are many short lists, removes some of them from `holds`. @returns one list with all of their contents */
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

/** The contents that are cold in a vault, by default in that of the turn. */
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
  // From the end, where listings are cut. An odd step also notices one that lacks every second name.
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
