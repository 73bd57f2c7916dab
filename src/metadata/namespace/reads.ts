/** Functions that read the namespace from a view of the state. */

import { type AbortOptions, DpsError, shellWord } from '../../base/index.js'
import type {
  Attributes,
  NamespaceEntry,
  NamespaceTotals,
  Origin,
  Place,
  TransactionRecord,
} from '../../wire/state/types.js'
import type { FileId } from '../contents/index.js'
import {
  type Getter,
  type KeyText,
  type PageRange,
  textOfKey,
  type View,
} from '../machine/index.js'
import { CHANGED_FOLDER, ENTRIES, FOLDER_POLICIES, TRANSACTIONS } from './codec.js'
import { folderPolicy, inheritsPolicy } from './folder-policies.js'
import {
  ALL_ENTRIES,
  CHANGED_FOLDERS_RANGE,
  EXPIRY_RANGE,
  entryDirectoryOf,
  entryNameOf,
  entryRange,
  FOLDER_POLICIES_KEY,
  numberOfKey,
  readExpiryKey,
  TRANSACTION_RANGE,
  TRASH_RANGE,
} from './keys.js'
import {
  type NamespaceTree,
  positionOf,
  readDirectory,
  readEntry,
  readTotals,
  readTransaction,
} from './records.js'
import { isInScope, isShown, rangesInScope, type ScopeOptions } from './scope.js'
import type { DirectoryId, FileEntry, NamespaceId } from './types.js'
import {
  checkAttached,
  checkExpected,
  checkNames,
  isAttached,
  notFound,
  pathOf,
  spotAt,
} from './walk.js'

/** The number of rows to read from disk at once: a page of 1,000 entries, and one to see whether more follow. */
const PAGE_ROWS = 1001

/** An entry, with the fields of the directory's own record if it is a directory. */
export interface EntryInfo {
  /** The last name of the path. Empty for the root. */
  name: string
  kind: NamespaceEntry['kind']
  id: NamespaceId
  /** Of a file or symlink: whether it may have had another name or folder. */
  hasMoved?: boolean
  attributes: Attributes
  /** The time of the last change, in nanoseconds since the epoch. */
  ctimeNs: bigint
  /** The log index of the last change. The version of a directory changes with everything below it. */
  version: number
  /** 0 for directories and symlinks. */
  sizeBytes: number
  fileId?: FileId
  /** The SHA-256 of a file's bytes (32 bytes), if its put knew it. */
  sha256?: Uint8Array
  /** The SHA-1 of a file's bytes (20 bytes), if it is known. */
  sha1?: Uint8Array
  /** Only for a file. */
  policy?: string
  /** Whether this is the policy of the folder. */
  isInherited?: boolean
  /** The node that put the content at this path, and the time. Missing if the put named no author. */
  origin?: Origin
  /** Only for a symlink. */
  target?: string
  directoryId?: DirectoryId
  /** The number of entries in a directory. */
  entries?: number
  /** The cluster's time at which the entry is removed. Undefined: never. */
  expiresAtMs?: number
  /** Only for objects of S3: their metadata, tags, checksum and lock. An encoded `ObjectDetails`. */
  details?: Uint8Array
}

export function namespaceTree(state: Getter): NamespaceTree {
  return {
    directory: (id) => readDirectory(state, id),
    entry: (directory, name) => readEntry(state, directory, name),
  }
}

/** The current path of a place, beginning at the root. Undefined if the directory was removed. */
export function pathAt(state: Getter, place: Place): string | undefined {
  const tree = namespaceTree(state)
  try {
    checkAttached(tree, place.directoryId)
  } catch {
    return undefined
  }
  return pathOf(tree, place)
}

/**
 * The current path of an entry of an earlier state. Undefined if it was removed.
 *
 * @param seenIn the directory in which it was
 */
export function currentPathOf(
  state: Getter,
  { id, kind, name }: Pick<EntryInfo, 'id' | 'kind' | 'name'>,
  seenIn: DirectoryId,
): string | undefined {
  if (kind === 'directory') return pathAt(state, { directoryId: id, names: [] })
  const now = positionOf(state, id, { directoryId: seenIn, name })
  return now && pathAt(state, { directoryId: now.directoryId, names: [now.name] })
}

/**
 * Returns the entry at a place. Doesn't follow symlinks.
 *
 * @throws NOT_FOUND if there is none, FAILED_PRECONDITION if a part of the path is not a directory, INVALID_ARGUMENT
 * for an invalid name
 */
export function statEntry(state: Getter, place: Place): EntryInfo {
  const tree = namespaceTree(state)
  checkNames(tree, place)
  if (place.names.length === 0) {
    checkAttached(tree, place.directoryId)
    return infoOf(state, '', { kind: 'directory', directoryId: place.directoryId })
  }
  const { name, entry } = spotAt(tree, place)
  if (entry === undefined) throw notFound(tree, place)
  return infoOf(state, name, entry)
}

/** @throws FAILED_PRECONDITION if the entry is not a file, and the errors of {@link statEntry} */
export function fileAt(state: Getter, place: Place): EntryInfo & { fileId: FileId } {
  const info = statEntry(state, place)
  const { fileId } = info
  if (fileId !== undefined) return info as EntryInfo & { fileId: FileId }
  const path = pathOf(namespaceTree(state), place)
  if (info.kind === 'directory') {
    throw new DpsError('FAILED_PRECONDITION', `${path} is a directory`, {
      hint: `list it with: dps-node ls ${shellWord(path)}`,
    })
  }
  throw new DpsError('FAILED_PRECONDITION', `${path} is a symlink to '${info.target}'`, {
    hint: 'symlinks are not followed: use the path of the target',
  })
}

/**
 * Checks that an entry has the expected version. For a folder, changes below it count too.
 *
 * @param expected 0 if there must be no entry
 * @throws ABORTED unless the entry has this version, ALREADY_EXISTS if there should be none
 */
export function checkVersion(state: Getter, place: Place, expected: number): void {
  const tree = namespaceTree(state)
  let entry: NamespaceEntry | undefined = { kind: 'directory', directoryId: place.directoryId }
  for (const name of place.names) {
    entry = entry?.kind === 'directory' ? tree.entry(entry.directoryId, name) : undefined
  }
  checkExpected(tree, place, entry, expected, true)
}

/** The entry with this name in a directory, which may have been removed. */
export function entryIn(
  state: Getter,
  directoryId: DirectoryId,
  name: string,
): EntryInfo | undefined {
  const entry = readEntry(state, directoryId, name)
  return entry && infoOf(state, name, entry)
}

/** @throws DATA_LOSS if the entry is a directory whose record is missing */
export function infoOf(state: Getter, name: string, entry: NamespaceEntry): EntryInfo {
  if (entry.kind === 'directory') {
    const { directoryId, expiresAtMs } = entry
    const record = readDirectory(state, directoryId)
    if (record === undefined) {
      throw new DpsError('DATA_LOSS', `directory ${directoryId} has no record`)
    }
    const { attributes, ctimeNs, treeVersion: version, entries } = record
    return {
      name,
      kind: 'directory',
      id: directoryId,
      attributes,
      ctimeNs,
      version,
      sizeBytes: 0,
      directoryId,
      entries,
      ...(expiresAtMs !== undefined && { expiresAtMs }),
    }
  }
  if (entry.kind === 'file') return { name, ...entry }
  return { name, sizeBytes: 0, ...entry }
}

/**
 * Lists the entries of a directory after a name, in the byte order of their names. Each page shows the
 * directory at one moment. An entry that is renamed between two pages may appear twice or not at all.
 *
 * @param options.isThere called with the state of the first page; if it returns false, nothing is listed
 * @param options.isRemoved also lists a removed directory
 * @param options.scope only the entries in it, and the folders that lead to it
 * @throws NOT_FOUND if the directory is removed while it is being listed
 */
export async function* listEntries(
  view: View,
  directoryId: DirectoryId,
  options: AbortOptions &
    ScopeOptions & {
      after?: string
      limit?: number
      isThere?: () => boolean
      isRemoved?: boolean
    } = {},
): AsyncGenerator<EntryInfo[]> {
  const { after, limit = Number.POSITIVE_INFINITY, signal, isThere = () => true, scope } = options
  const tree = namespaceTree(view)
  const all = entryRange(directoryId, after)
  const pathTo = (...names: string[]) => pathOf(tree, { directoryId, names })
  const isListed = ({ name, kind }: EntryInfo) => isShown(scope, { path: pathTo(name), kind })
  let listed = 0
  let isFirst = true
  for (const { gte, lt } of scope ? rangesInScope(scope, directoryId, pathTo()) : [all]) {
    let from: Uint8Array | undefined = Buffer.compare(gte, all.gte) > 0 ? gte : all.gte
    while (from !== undefined && listed < limit && Buffer.compare(from, lt) < 0) {
      const range: PageRange = { gte: from, lt, limit: Math.min(PAGE_ROWS, limit - listed) }
      const read: [EntryInfo[], Uint8Array | undefined] | undefined = await view.page(
        range,
        (rows, next): [EntryInfo[], Uint8Array | undefined] | undefined => {
          if (isFirst && !isThere()) return undefined
          if (!options.isRemoved) checkAttached(tree, directoryId)
          const infos = rows.map(([key, value]) =>
            infoOf(view, entryNameOf(key), ENTRIES.decode(value)),
          )
          // The folder may have left the scope meanwhile, and a name that leads to the scope may be that of a file.
          return [scope && !isInScope(scope, pathTo()) ? infos.filter(isListed) : infos, next]
        },
        signal === undefined ? {} : { signal },
      )
      if (read === undefined) return
      isFirst = false
      const [page] = read
      listed += page.length
      from = read[1]
      if (page.length > 0) yield page
    }
  }
}

/** Some entries of one folder. */
export interface FolderPage {
  /** Names that lead to the folder, from where the walk began. */
  folder: readonly string[]
  entries: EntryInfo[]
}

/** Lists a folder and all folders below it. A folder is listed after the page that contains its entry. */
export async function* walkEntries(
  view: View,
  directoryId: DirectoryId,
  options: AbortOptions = {},
): AsyncGenerator<FolderPage> {
  const todo: { id: DirectoryId; folder: readonly string[] }[] = [{ id: directoryId, folder: [] }]
  for (let next = todo.pop(); next !== undefined; next = todo.pop()) {
    const { id, folder } = next
    for await (const entries of listEntries(view, id, options)) {
      for (const { name, directoryId } of entries) {
        if (directoryId !== undefined) todo.push({ id: directoryId, folder: [...folder, name] })
      }
      yield { folder, entries }
    }
  }
}

/**
 * The policy of a file, or the one that new files in a folder get.
 *
 * @returns `from`: the path to which the policy was applied. Undefined if there is none
 */
export function policyAt(state: Getter, place: Place): { policy: string; from?: string } {
  const info = statEntry(state, place)
  const tree = namespaceTree(state)
  if (info.kind === 'symlink') return { policy: '' }
  if (info.kind === 'file' && !inheritsPolicy(info)) {
    return { policy: info.policy!, from: pathOf(tree, place) }
  }
  const { policy, from } = folderPolicy(state, info.directoryId ?? spotAt(tree, place).directoryId)
  const path = from === undefined ? undefined : pathAt(state, { directoryId: from, names: [] })
  return {
    policy: info.policy ?? policy,
    ...(path !== undefined && { from: path }),
  }
}

/** Folders whose files must still get another policy, with the log index at which this began. */
export async function changedFolders(
  view: View,
  options: AbortOptions = {},
): Promise<{ directoryId: DirectoryId; marked: number }[]> {
  const found: { directoryId: DirectoryId; marked: number }[] = []
  for await (const rows of view.range({ ...CHANGED_FOLDERS_RANGE, limit: PAGE_ROWS }, options)) {
    for (const [key, value] of rows) {
      found.push({ directoryId: numberOfKey(key), marked: CHANGED_FOLDER.decode(value) })
    }
  }
  return found
}

/** Finds the paths of files by their contents. @param wanted file ids in hexadecimal */
export function pathsNaming(
  view: View,
  wanted: ReadonlySet<string>,
  options: AbortOptions = {},
): AsyncGenerator<{ path: string; fileId: FileId }> {
  const isWanted = ({ fileId }: FileEntry) => wanted.has(Buffer.from(fileId).toString('hex'))
  return filesWhere(view, isWanted, options)
}

/** Some of the paths of files and folders with this policy. */
export async function pathsWithPolicy(
  view: View,
  name: string,
  limit: number,
  options: AbortOptions = {},
): Promise<string[]> {
  const folders = [...(view.get(FOLDER_POLICIES_KEY)?.record(FOLDER_POLICIES) ?? [])]
  const paths = folders
    .filter(([, policy]) => policy === name)
    .flatMap(([directoryId]) => pathAt(view, { directoryId, names: [] }) ?? [])
    .slice(0, limit)
  if (paths.length === limit) return paths
  for await (const { path } of filesWhere(view, ({ policy }) => policy === name, options)) {
    paths.push(path)
    if (paths.length === limit) break
  }
  return paths
}

/** Slow, because it reads every entry of the namespace. */
async function* filesWhere(
  view: View,
  isWanted: (file: FileEntry) => boolean,
  options: AbortOptions,
): AsyncGenerator<{ path: string; fileId: FileId }> {
  const tree = namespaceTree(view)
  for await (const rows of view.range(ALL_ENTRIES, options)) {
    for (const [key, value] of rows) {
      const entry = ENTRIES.decode(value)
      if (entry.kind !== 'file' || !isWanted(entry)) continue
      const directoryId = entryDirectoryOf(key)
      if (!isAttached(tree, directoryId)) continue
      const path = pathOf(tree, { directoryId, names: [entryNameOf(key)] })
      yield { path, fileId: entry.fileId }
    }
  }
}

/** All write transactions that are not closed yet. */
export async function* transactions(
  view: View,
  options: AbortOptions = {},
): AsyncGenerator<TransactionRecord & { transactionId: number }> {
  for await (const rows of view.range(TRANSACTION_RANGE, options)) {
    for (const [key, value] of rows)
      yield { transactionId: numberOfKey(key), ...TRANSACTIONS.decode(value) }
  }
}

/**
 * The entries that have expired, at most `limit`, and the time at which the next one expires. Undefined: none
 * does.
 *
 * @param isDue false holds back an entry whose time is over. The caller should then look again later
 */
export async function expiredEntries(
  view: View,
  {
    nowMs,
    limit,
    isDue = () => true,
    ...options
  }: AbortOptions & {
    nowMs: number
    limit: number
    isDue?(key: KeyText, expiresAtMs: number): boolean
  },
): Promise<{ entries: { directoryId: DirectoryId; name: string }[]; nextMs: number | undefined }> {
  const entries: { directoryId: DirectoryId; name: string }[] = []
  let nextMs: number | undefined
  for await (const rows of view.range(EXPIRY_RANGE, options)) {
    for (const [key] of rows) {
      const { expiresAtMs, ...entry } = readExpiryKey(key)
      if (expiresAtMs > nowMs) return { entries, nextMs: expiresAtMs }
      if (isDue(textOfKey(key), expiresAtMs)) entries.push(entry)
      else nextMs = Number.POSITIVE_INFINITY
      if (entries.length === limit) return { entries, nextMs: nowMs }
    }
  }
  return { entries, nextMs }
}

export function transactionOf(state: Getter, transactionId: number): TransactionRecord | undefined {
  return readTransaction(state, transactionId)
}

/** Up to `limit` detached directories that still have to be pruned. */
export async function detachedDirectories(
  view: View,
  limit: number,
  options: AbortOptions = {},
): Promise<DirectoryId[]> {
  const found: DirectoryId[] = []
  for await (const rows of view.range({ ...TRASH_RANGE, limit }, options)) {
    found.push(...rows.map(([key]) => numberOfKey(key)))
  }
  return found
}

/** Up to `limit` names of a directory. Works for detached directories too. */
export async function namesOf(
  view: View,
  directoryId: DirectoryId,
  limit = PAGE_ROWS,
  options: AbortOptions = {},
): Promise<string[]> {
  const names: string[] = []
  for await (const rows of view.range({ ...entryRange(directoryId), limit }, options)) {
    names.push(...rows.map(([key]) => entryNameOf(key)))
  }
  return names
}

export function namespaceTotals(state: Getter): NamespaceTotals {
  return readTotals(state)
}
