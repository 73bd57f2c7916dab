/** Determines what a vault must keep in addition to its snapshots and its own cold files. */
import { cidOfBytes, digestOf } from '../../content/index.js'
import { contentOf, type FileId, listVaults, purgeOf } from '../../metadata/index.js'
import { type Catalog, decodeHoldList } from '../format/catalog.js'
import type { HoldFacts } from '../plan/facts.js'
import { unlessCorrupt } from '../repository/pack-reader.js'
import { coldContents } from './catalog.js'
import type { Survey } from './survey.js'
import type { VaultTurn } from './turn.js'

/**
 * Marks two kinds of files as needed: the cold files that other clusters' catalogs protect, and the
 * files that this cluster has offloaded to its other vaults, because those vaults may fail.
 *
 * @param dropped the names of catalogs whose holds are only counted, and not marked
 * @returns a summary of the holds, including the number of held files that this cluster doesn't
 *   have
 */
export async function keepColdFiles(
  turn: VaultTurn,
  survey: Survey,
  foreign: readonly Catalog[],
  dropped: readonly string[],
): Promise<HoldFacts> {
  const { repository } = turn
  const view = await turn.view()
  const fileIds: FileId[] = []
  for (const { name } of listVaults(view).filter(({ id }) => id !== turn.vault.id))
    for await (const fileId of coldContents(turn, name))
      if (repository.copiesOf(digestOf(cidOfBytes(fileId))).length > 0) fileIds.push(fileId)
  const heldIds: FileId[] = []
  const unknownIds = new Set<string>()
  const held = { hasPurged: false, isKnown: true }
  for (const { name, holds } of foreign) {
    for (const digest of holds) {
      const list = await readHoldList(turn, digest)
      const unknown = list?.filter((fileId) => contentOf(view, fileId) === undefined) ?? []
      held.isKnown &&= list !== undefined
      for (const fileId of unknown) unknownIds.add(Buffer.from(fileId).toString('hex'))
      held.hasPurged ||= unknown.some((fileId) => purgeOf(view, fileId) !== undefined)
      if (!dropped.includes(name)) for (const fileId of list ?? []) heldIds.push(fileId)
    }
  }
  const catalogs = [...repository.catalogs.values()].filter(({ name }) => !dropped.includes(name))
  await survey.keep(catalogs, [...fileIds, ...heldIds])
  await survey.hold(heldIds)
  return { ...held, files: unknownIds.size }
}

/**
 * Reads one of a catalog's hold lists, and returns the file ids in it. Returns undefined if the
 * list is missing or corrupt.
 */
export function readHoldList(
  { repository, options }: VaultTurn,
  digest: string,
): Promise<FileId[] | undefined> {
  return repository
    .read(Buffer.from(digest, 'hex'), options)
    .then(decodeHoldList)
    .catch(unlessCorrupt)
}
