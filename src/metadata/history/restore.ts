/**
 * Restores paths to their state in a history block. This changes only the namespace and copies no
 * file data.
 */
import type { AbortOptions } from '../../base/index.js'
import type { Metadata } from '../client/index.js'
import { isPublicPolicy, privateTwin } from '../contents/index.js'
import {
  checkVersion,
  DEFAULT_POLICY,
  type DirectoryId,
  type EntryInfo,
  folderPolicy,
  isInScope,
  listEntries,
  ownPolicy,
  type Place,
  PutBatch,
  type PutContent,
  type PutItem,
  pathOfNames,
  ROOT_DIRECTORY,
  readEntry,
  readTotals,
  statEntry,
} from '../namespace/index.js'
import { type CallerOptions, refusal, type View } from '../state-machine/index.js'
import { folderIdAt, folderIdsAlong, type RestoredMoment } from './readers.js'
import {
  type Detour,
  detourOf,
  type FormerFolder,
  fileDetourOf,
  formerFolder,
  type NamesakeOptions,
  noSafePlace,
  RestorePlaces,
} from './restore-places.js'

export interface RestoreSource {
  metadata: Pick<Metadata, 'execute'>
  /** Peer id of this node. */
  peerId: string
  past: View
  /** When the entries of `past` were current. */
  moment: RestoredMoment
  now: View
}

export interface Restored {
  files: number
  folders: number
  links: number
  /** Error messages for the entries that could not be restored, limited to `LISTED_MAX`. */
  failures: string[]
  failed: number
  /** The shared namesakes that were avoided, limited to `LISTED_MAX`, and their total number. */
  detours: Detour[]
  detourCount: number
}

type RestoreOptions = AbortOptions & CallerOptions & NamesakeOptions

interface RestoreTarget {
  entry: EntryInfo
  to: Place
  version?: number | undefined
  /** The folder that the entry was in. Undefined if the person has chosen the destination. */
  home?: FormerFolder | undefined
}

/** An entry of the past, and the path that it is restored to. */
interface PlacedEntry {
  info: EntryInfo
  names: readonly string[]
  /** The id of the folder that receives the entry, if it exists. */
  folder: DirectoryId | undefined
}

const LISTED_MAX = 100

/**
 * Restores a path, and everything below it, from a sealed state. Entries that were added since then
 * are kept, and unchanged entries are skipped. If the restore fails partway, the entries restored
 * so far remain. Shared namesakes are treated as `restore-places.ts` describes.
 *
 * @param from the path in the sealed state
 * @param to the path to restore to
 * @param version the expected version of `to` and everything below it. If given, files that change
 *   during the restore are left alone and counted as failed
 * @throws NOT_FOUND if the path didn't exist in the sealed state
 * @throws FAILED_PRECONDITION if the path leads into a shared namesake, and there is no detour
 * @throws the errors of {@link checkVersion}
 */
export async function restorePath(
  source: RestoreSource,
  { from, ...target }: { from: Place; to: Place; version?: number | undefined },
  options: RestoreOptions = {},
): Promise<Restored> {
  const entry = statEntry(source.past, from)
  const isInPlace = pathOfNames(from.names) === pathOfNames(target.to.names)
  const above = from.names.slice(0, -1)
  const home = isInPlace ? formerFolder(above, folderIdsAlong(source.past, above)) : undefined
  return await restoreEntry(source, { entry, home, ...target }, options)
}

/** Restores an entry of `source.past` like {@link restorePath}. It may be in the trash. */
export async function restoreEntry(
  source: RestoreSource,
  target: RestoreTarget,
  { namesakes, ...options }: RestoreOptions = {},
): Promise<Restored> {
  const { metadata, peerId: by, now } = source
  const { to, version, home } = target
  const counts = { files: 0, folders: 0, links: 0, failed: 0, detourCount: 0 }
  const restored: Restored = { ...counts, failures: [], detours: [] }
  const fail = (message: string) => {
    if (restored.failed++ < LISTED_MAX) restored.failures.push(message)
  }
  const note = (detour: Detour) => {
    if (restored.detourCount++ < LISTED_MAX) restored.detours.push(detour)
  }
  if (version !== undefined) checkVersion(now, to, version)
  const places = new RestorePlaces(now, { ...options, namesakes })
  if (namesakes === 'ask') {
    for await (const _ of placedEntries(source, target, places, note, options));
    if (restored.detourCount > 0) return restored
  }
  const ids = new WeakMap<Place, number>()
  const batch = new PutBatch(async (items) => {
    const sourceIds = items.map(({ place }) => ids.get(place)!)
    // These ids return a deleted folder's permissions, so they must match the path.
    const isInPlace = restored.detours.every(
      ({ path }) => !isInScope([path], pathOfNames(to.names)),
    )
    const parentIds = home && isInPlace ? folderIdsAlong(source.past, home.names) : []
    const command = { type: 'bringBack' as const, items, by, sourceIds, parentIds }
    const result = await metadata.execute(command, options)
    for (const [n, change] of result.items.entries()) {
      const { kind } = items[n]!.content
      if ('code' in change) fail(refusal(change).message)
      else restored[kind === 'file' ? 'files' : kind === 'directory' ? 'folders' : 'links']++
    }
  })
  const onDetour = (detour: Detour, isTop: boolean) => {
    note(detour)
    if (detour.to !== '') return
    if (isTop) throw noSafePlace(detour)
    fail(noSafePlace(detour).message)
  }
  const firstNewId = readTotals(now).nextId
  for await (const page of placedEntries(source, target, places, onDetour, options)) {
    for (const { info, names, folder } of page) {
      const name = names.at(-1)!
      if (folder !== undefined && isSameEntry(now, folder, { ...info, name })) continue
      // A file is addressed by its folder's id, so that a concurrent rename can't redirect it. New
      // folders and their entries need full paths to get their permissions back.
      const isPinned = info.kind !== 'directory' && folder !== undefined && folder < firstNewId
      const place = isPinned
        ? { directoryId: folder, names: [name] }
        : { directoryId: ROOT_DIRECTORY, names }
      ids.set(place, info.id)
      const content = contentOf(info, policyOf(source, info, folder))
      const item: PutItem = { place, content, attributes: info.attributes }
      if (version === undefined || info.kind === 'directory') {
        await batch.add(item)
        continue
      }
      const there = folder === undefined ? undefined : readEntry(now, folder, name)
      // An entry that has changed since the check has a higher version than the folder had.
      const expected = there === undefined || there.kind === 'directory' ? 0 : there.version
      await batch.add({ ...item, expected: Math.min(expected, version) })
    }
  }
  await batch.flush()
  return restored
}

/**
 * Yields an entry and everything below it in pages, parents first, each with its destination. It
 * omits the folders for which there is none.
 */
async function* placedEntries(
  { past, now, moment }: RestoreSource,
  { entry, to, home }: RestoreTarget,
  places: RestorePlaces,
  onDetour: (detour: Detour, isTop: boolean) => void,
  { signal }: AbortOptions,
): AsyncGenerator<PlacedEntry[]> {
  const copyOf = home ? undefined : to.names
  const choose = async (folder: FormerFolder, wanted: readonly string[], isTop: boolean) => {
    if (isTop && home === undefined) return wanted
    const chosen = await places.choose(folder, wanted, moment, { copyOf, isParentPlaced: !isTop })
    const detour = detourOf(wanted, chosen)
    if (detour !== undefined) onDetour(detour, isTop)
    return chosen
  }
  const placed = (info: EntryInfo, names: readonly string[]) => [
    { info, names, folder: folderIdAt(now, names.slice(0, -1)) },
  ]
  const chooseName = async (info: EntryInfo, wanted: readonly string[], isTop: boolean) => {
    if (info.kind !== 'file' || (isTop && home === undefined)) return wanted
    const chosen = await places.chooseName(info, wanted, moment)
    const detour = fileDetourOf(wanted, chosen)
    if (detour !== undefined) onDetour(detour, isTop)
    return chosen
  }
  if (entry.directoryId === undefined) {
    const above = to.names.slice(0, -1)
    const folder = home ? await choose(home, above, true) : above
    const chosen = folder && (await chooseName(entry, [...folder, to.names.at(-1)!], true))
    if (chosen !== undefined) yield placed(entry, chosen)
    return
  }
  const top: FormerFolder = { id: entry.directoryId, names: to.names, parent: home }
  const topNames = await choose(top, to.names, true)
  if (topNames === undefined) return
  if (topNames.length > 0) yield placed(entry, topNames)
  const todo = [{ former: top, names: topNames }]
  for (let next = todo.pop(); next !== undefined; next = todo.pop()) {
    const { former: parent, names } = next
    for await (const entries of listEntries(past, parent.id!, { signal, isRemoved: true })) {
      const folder = folderIdAt(now, names)
      const page: PlacedEntry[] = []
      for (const info of entries) {
        const wanted = [...names, info.name]
        if (info.directoryId === undefined) {
          const chosen = await chooseName(info, wanted, false)
          if (chosen !== undefined) page.push({ info, names: chosen, folder })
          continue
        }
        const former = { id: info.directoryId, names: [...parent.names, info.name], parent }
        const chosen = await choose(former, wanted, false)
        if (chosen === undefined) continue
        page.push(...placed(info, chosen))
        todo.push({ former, names: chosen })
      }
      yield page
    }
  }
}

function isSameEntry(now: View, folder: DirectoryId, { name, ...info }: EntryInfo): boolean {
  const entry = readEntry(now, folder, name)
  if (entry?.kind !== info.kind) return false
  if (entry.kind === 'directory') return true
  const { mode, uid, gid, mtimeNs } = entry.attributes
  const { attributes } = info
  const isSame =
    mode === attributes.mode &&
    uid === attributes.uid &&
    gid === attributes.gid &&
    mtimeNs === attributes.mtimeNs
  if (entry.kind === 'symlink') return isSame && entry.target === info.target
  return isSame && Buffer.compare(entry.fileId, info.fileId!) === 0
}

/** Returns the policy to restore a file with. A version that was private inherits no public one. */
function policyOf({ past, now }: RestoreSource, info: EntryInfo, folder?: DirectoryId): string {
  const own = ownPolicy(info) || DEFAULT_POLICY
  if (own !== DEFAULT_POLICY || folder === undefined) return own
  const { policy } = folderPolicy(now, folder)
  const wouldPublish = isPublicPolicy(now, policy) && !isPublicPolicy(past, info.policy || own)
  return wouldPublish ? privateTwin(now, policy) : own
}

function contentOf(info: EntryInfo, policy: string): PutContent {
  const { kind, fileId, sizeBytes, target = '', details, sha256 } = info
  if (fileId !== undefined) {
    const file = { kind: 'file' as const, fileId, sizeBytes, policy }
    return { ...file, ...(details && { details }), ...(sha256 && { sha256 }) }
  }
  return kind === 'symlink' ? { kind, target } : { kind: 'directory' }
}
