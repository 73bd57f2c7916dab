/**
 * Restores paths to their state in a history block. This changes only the namespace and copies no
 * file data.
 */
import type { AbortOptions } from '../../base/index.js'
import type { Metadata } from '../client/index.js'
import {
  checkVersion,
  DEFAULT_POLICY,
  type DirectoryId,
  type EntryInfo,
  idOf,
  ownPolicy,
  type Place,
  PutBatch,
  type PutContent,
  type PutItem,
  pathOfNames,
  ROOT_DIRECTORY,
  readEntry,
  statEntry,
  walkEntries,
} from '../namespace/index.js'
import { refusal, type View } from '../state-machine/index.js'

export interface RestoreSource {
  metadata: Pick<Metadata, 'execute'>
  /** Peer id of this node. */
  peerId: string
  past: View
  now: View
}

export interface Restored {
  files: number
  folders: number
  links: number
  /** Error messages for the entries that could not be restored, limited to `FAILURES_MAX`. */
  failures: string[]
  failed: number
}

const FAILURES_MAX = 100

/**
 * Restores a path, and everything below it, from a sealed state. Entries that were added since then
 * are kept, and unchanged entries are skipped. If the restore fails partway, the entries restored
 * so far remain.
 *
 * @param from the path in the sealed state
 * @param to the path to restore to
 * @param version the expected version of `to` and everything below it. If given, files that change
 *   during the restore are left alone and counted as failed
 * @throws NOT_FOUND if the path didn't exist in the sealed state
 * @throws the errors of {@link checkVersion}
 */
export async function restorePath(
  source: RestoreSource,
  { from, ...target }: { from: Place; to: Place; version?: number | undefined },
  options: AbortOptions = {},
): Promise<Restored> {
  const entry = statEntry(source.past, from)
  const isInPlace = pathOfNames(from.names) === pathOfNames(target.to.names)
  const parentIds = isInPlace ? foldersAbove(source.past, from.names) : []
  return await restoreEntry(source, { entry, parentIds, ...target }, options)
}

/** Restores an entry of `source.past` like {@link restorePath}. It may be in the trash. */
export async function restoreEntry(
  source: RestoreSource,
  {
    entry,
    to,
    version,
    parentIds = [],
  }: { entry: EntryInfo; to: Place; version?: number | undefined; parentIds?: DirectoryId[] },
  options: AbortOptions = {},
): Promise<Restored> {
  const restored: Restored = { files: 0, folders: 0, links: 0, failures: [], failed: 0 }
  const ids = new WeakMap<Place, number>()
  const batch = new PutBatch(async (items) => {
    const { metadata, peerId: by } = source
    const sourceIds = items.map(({ place }) => ids.get(place)!)
    const command = { type: 'bringBack' as const, items, by, sourceIds, parentIds }
    const result = await metadata.execute(command, options)
    for (const [n, change] of result.items.entries()) {
      if ('code' in change) {
        restored.failed++
        if (restored.failures.length < FAILURES_MAX) restored.failures.push(refusal(change).message)
        continue
      }
      const { kind } = items[n]!.content
      restored[kind === 'file' ? 'files' : kind === 'directory' ? 'folders' : 'links']++
    }
  })
  if (version !== undefined) checkVersion(source.now, to, version)
  const add = (info: EntryInfo, names: readonly string[], folder: DirectoryId | undefined) => {
    const item = itemOf(info, names)
    ids.set(item.place, info.id)
    if (version === undefined || info.kind === 'directory') return batch.add(item)
    const now = folder === undefined ? undefined : readEntry(source.now, folder, names.at(-1)!)
    // An entry that has changed since the check has a higher version than the folder had.
    const expected = now === undefined || now.kind === 'directory' ? 0 : now.version
    return batch.add({ ...item, expected: Math.min(expected, version) })
  }
  if (!isUnchanged(source.now, to.names, entry)) {
    await add(entry, to.names, folderAt(source.now, to.names.slice(0, -1)))
  }
  if (entry.directoryId !== undefined) {
    const walk = { signal: options.signal, isRemoved: true }
    for await (const page of walkEntries(source.past, entry.directoryId, walk)) {
      const names = [...to.names, ...page.folder]
      const current = folderAt(source.now, names)
      for (const info of page.entries) {
        const isSame = current !== undefined && isSameEntry(source.now, current, info)
        if (!isSame) await add(info, [...names, info.name], current)
      }
    }
  }
  await batch.flush()
  return restored
}

/** Returns the ids of the folders above a path that exists, starting at the top level. */
function foldersAbove(state: View, names: readonly string[]): DirectoryId[] {
  const ids: DirectoryId[] = []
  for (const name of names.slice(0, -1))
    ids.push(idOf(readEntry(state, ids.at(-1) ?? ROOT_DIRECTORY, name)!))
  return ids
}

function folderAt(now: View, names: readonly string[]): DirectoryId | undefined {
  let id: DirectoryId | undefined = ROOT_DIRECTORY
  for (const name of names) {
    const entry = readEntry(now, id, name)
    if (entry?.kind !== 'directory') return undefined
    id = entry.directoryId
  }
  return id
}

function isUnchanged(now: View, names: readonly string[], info: EntryInfo): boolean {
  if (names.length === 0) return true
  const folder = folderAt(now, names.slice(0, -1))
  return folder !== undefined && isSameEntry(now, folder, { ...info, name: names.at(-1)! })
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

function itemOf(info: EntryInfo, names: readonly string[]): PutItem {
  const place = { directoryId: ROOT_DIRECTORY, names }
  return { place, content: contentOf(info), attributes: info.attributes }
}

function contentOf(info: EntryInfo): PutContent {
  const { kind, fileId, sizeBytes, target = '', details, sha256 } = info
  if (fileId !== undefined) {
    const file = {
      kind: 'file' as const,
      fileId,
      sizeBytes,
      policy: ownPolicy(info) || DEFAULT_POLICY,
    }
    return { ...file, ...(details && { details }), ...(sha256 && { sha256 }) }
  }
  return kind === 'symlink' ? { kind, target } : { kind: 'directory' }
}
