/**
 * Read-only queries on the namespace: looking up entries, listing directories, resolving paths, and
 * finding the work that the leader's background workers have to do.
 *
 * Each entry is keyed by its parent's directory id and its name, and each directory has a separate
 * record that points to its parent. Renaming a folder is therefore cheap, but full paths are not
 * stored and have to be rebuilt by walking up to the root. Removing a folder only detaches it, so a
 * query that starts from a directory id must check that the directory is still attached.
 *
 * Functions that take a `Getter` do synchronous point lookups, and so they see the state at a
 * single moment. Functions that take a `View` scan key ranges asynchronously, and commands may be
 * applied between two pages. A long listing is therefore not a snapshot. How up to date the results
 * are depends on the view that the caller passes in.
 *
 * There is no index from file content or storage policy to paths, so `pathsNaming` and
 * `pathsWithPolicy` may scan the entire namespace.
 */

import { type AbortOptions, DpsError, shellWord } from '../../base/index.js'
import type {
  Attributes,
  NamespaceEntry,
  NamespaceTotals,
  Origin,
  Place,
  TransactionRecord,
} from '../../wire/state/types.js'
import { type FileId, isPastPolicy } from '../contents/index.js'
import {
  type Getter,
  type KeyText,
  type PageRange,
  textOfKey,
  type View,
} from '../state-machine/index.js'
import { CHANGED_FOLDER, ENTRIES, FOLDER_POLICIES, TRANSACTIONS } from './codec.js'
import { DEFAULT_POLICY, folderPolicy, inheritsPolicy } from './folder-policies.js'
import {
  ALL_ENTRIES,
  CHANGED_FOLDERS_RANGE,
  DETACHED_RANGE,
  EXPIRY_RANGE,
  entryDirectoryOf,
  entryNameOf,
  entryRange,
  FOLDER_POLICIES_KEY,
  numberOfKey,
  readExpiryKey,
  TRANSACTION_RANGE,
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

/**
 * Number of rows to read from disk at once: a page of 1,000 entries, plus one to detect whether
 * more follow.
 */
const PAGE_ROWS = 1001

/**
 * Describes a file, symlink or directory. For a directory, it includes the fields of the
 * directory's own record.
 */
export interface EntryInfo {
  /** The last component of the path. Empty for the root. */
  name: string
  kind: NamespaceEntry['kind']
  id: NamespaceId
  /** Whether this file or symlink may have been renamed or moved. */
  hasMoved?: boolean
  attributes: Attributes
  /** The time of the last change, in nanoseconds since the epoch. */
  ctimeNs: bigint
  /**
   * The log index of the last change. A directory's version changes whenever anything below it
   * changes.
   */
  version: number
  /** The file size. It is 0 for directories and symlinks. */
  sizeBytes: number
  fileId?: FileId
  /** The SHA-256 of the file's content (32 bytes), if it was known when the file was stored. */
  sha256?: Uint8Array
  /** The SHA-1 of the file's content (20 bytes), if known. */
  sha1?: Uint8Array
  /** The name of the storage policy. Set only for files. */
  policy?: string
  /** Whether `policy` is inherited from the folder. */
  isInherited?: boolean
  /** Who stored this content at this path, and when. Missing if the put had no author. */
  origin?: Origin
  /** The link target. Set only for symlinks. */
  target?: string
  directoryId?: DirectoryId
  /** The number of entries in a directory. */
  entries?: number
  /** The cluster time at which the entry will be removed, or undefined if it never expires. */
  expiresAtMs?: number
  /**
   * The metadata, tags, checksum and lock of an S3 object, as an encoded `ObjectDetails`. Set only
   * for S3 objects.
   */
  details?: Uint8Array
}

/** Wraps a state in the `NamespaceTree` interface, which the path-walking functions use. */
export function namespaceTree(state: Getter): NamespaceTree {
  return {
    directory: (id) => readDirectory(state, id),
    entry: (directory, name) => readEntry(state, directory, name),
  }
}

/**
 * Returns the current absolute path of a `Place`, or undefined if its directory has been removed.
 */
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
 * Returns the current path of an entry from an earlier state, or undefined if the entry has been
 * removed.
 *
 * @param seenIn the directory that contained the entry in the earlier state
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
 * Returns the entry at the given path. Does not follow symlinks.
 *
 * @throws NOT_FOUND if there is no such entry
 * @throws FAILED_PRECONDITION if a parent in the path is not a directory
 * @throws INVALID_ARGUMENT if a name is invalid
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

/**
 * Returns the file at the given path.
 * @throws FAILED_PRECONDITION if the entry is not a file, and the errors of {@link statEntry}
 */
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
 * Checks that an entry has the expected version. For a folder, any change below it counts as a new
 * version.
 *
 * @param expected the expected version, or 0 if the entry must not exist
 * @throws ABORTED if the entry has a different version
 * @throws ALREADY_EXISTS if the entry exists although `expected` is 0
 */
export function checkVersion(state: Getter, place: Place, expected: number): void {
  const tree = namespaceTree(state)
  let entry: NamespaceEntry | undefined = { kind: 'directory', directoryId: place.directoryId }
  for (const name of place.names) {
    entry = entry?.kind === 'directory' ? tree.entry(entry.directoryId, name) : undefined
  }
  checkExpected(tree, place, entry, expected, true)
}

/** Looks up an entry by name in a directory, even if the directory has been removed. */
export function entryIn(
  state: Getter,
  directoryId: DirectoryId,
  name: string,
): EntryInfo | undefined {
  const entry = readEntry(state, directoryId, name)
  return entry && infoOf(state, name, entry)
}

/**
 * Converts a stored entry to an `EntryInfo`. For a directory, this reads the directory's record.
 * @throws DATA_LOSS if the entry is a directory whose record is missing
 */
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
  if (entry.kind !== 'file') return { name, sizeBytes: 0, ...entry }
  // A file that was withdrawn in the trash has no policy until the leader has visited it again.
  if (isPastPolicy(entry.policy)) return { name, ...entry, policy: DEFAULT_POLICY }
  return { name, ...entry }
}

/**
 * Lists a directory's entries in pages, sorted by the byte order of their names and optionally
 * starting after `options.after`. Each page is a consistent snapshot, but an entry that is renamed
 * between two pages may appear twice or not at all.
 *
 * @param options.isThere called when the first page is read. If it returns false, nothing is listed
 * @param options.isRemoved allows listing a directory that has been removed
 * @param options.scope restricts the listing to entries in the scope and the folders that lead to
 *   it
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
          // The folder may have been moved out of the scope in the meantime, and a name on the path
          // to the scope may belong to a file.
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

/** One page of entries from a single folder. */
export interface FolderPage {
  /** The folder's path components, relative to where the walk started. */
  folder: readonly string[]
  entries: EntryInfo[]
}

/** Lists a folder recursively. Each subfolder is listed after the page that contains its entry. */
export async function* walkEntries(
  view: View,
  directoryId: DirectoryId,
  options: AbortOptions & { isRemoved?: boolean } = {},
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
 * Returns the storage policy of a file or, for a folder, the policy that new files in it inherit.
 *
 * @returns the policy name and, as `from`, the path on which the policy is set. `from` is undefined
 *   if no policy is set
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

/**
 * Returns one page of the folders whose files still need a storage policy update, each with the log
 * index at which it was marked.
 */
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

/**
 * Yields the paths of all files that have one of the given file ids. Scans the entire namespace.
 * @param wanted file ids in hexadecimal
 */
export function pathsNaming(
  view: View,
  wanted: ReadonlySet<string>,
  options: AbortOptions = {},
): AsyncGenerator<{ path: string; fileId: FileId }> {
  const isWanted = ({ fileId }: FileEntry) => wanted.has(Buffer.from(fileId).toString('hex'))
  return filesWhere(view, isWanted, options)
}

/** Returns up to `limit` paths of folders and files that use the named storage policy. */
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

/**
 * Yields the files that match a predicate. This is slow, because it scans every entry in the
 * namespace.
 */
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

/** Yields all open write transactions. */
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
 * Returns up to `limit` expired entries. `nextMs` in the result is the time at which the next entry
 * expires, or undefined if no other entry has an expiry time.
 *
 * @param isDue can return false to hold back an expired entry. The caller should then check again
 *   later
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

/**
 * Returns a write transaction's record, or undefined if the transaction is not open in this state.
 */
export function transactionOf(state: Getter, transactionId: number): TransactionRecord | undefined {
  return readTransaction(state, transactionId)
}

/** Returns up to `limit` detached directories that still have to be pruned. */
export async function detachedDirectories(
  view: View,
  limit: number,
  options: AbortOptions = {},
): Promise<DirectoryId[]> {
  const found: DirectoryId[] = []
  for await (const rows of view.range({ ...DETACHED_RANGE, limit }, options)) {
    found.push(...rows.map(([key]) => numberOfKey(key)))
  }
  return found
}

/** Returns up to `limit` entry names from a directory, even if the directory is detached. */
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

/** Returns the namespace-wide counters, such as the number of files and their total size. */
export function namespaceTotals(state: Getter): NamespaceTotals {
  return readTotals(state)
}
