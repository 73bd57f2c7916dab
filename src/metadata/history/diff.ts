/** Compares two sealed states and reports the differences as changes to paths. */
import { diffTrees, type PageSource, type RowDifference } from '../../signed-history/index.js'
import { isSameFile } from '../contents/index.js'
import {
  type DirectoryId,
  ENTRIES,
  entryDirectoryOf,
  entryNameOf,
  idOf,
  isShown,
  leadsToScope,
  type NamespaceEntry,
  type NamespaceId,
  pathAt,
  ROOT_DIRECTORY,
  readDirectory,
  type Scope,
} from '../namespace/index.js'
import type { SealedVersion } from '../replica/index.js'
import { type Change, PREFIX, textOfKey } from '../state-machine/index.js'
import { SealedView } from './past-view.js'

/**
 * Yields the changes between two sealed states. A moved or removed folder is reported as a single
 * change, without its contents. A file that was both moved and modified is reported as moved and
 * then as changed. The generator also yields undefined as it processes rows, so that the caller can
 * let other work run.
 *
 * @param scopeAt returns the caller's scope in a state. Paths outside of it are treated as
 *   nonexistent, so a folder that was moved into it is reported as added, without its contents
 */
export function* diffStates(
  pages: PageSource,
  before: SealedVersion,
  after: SealedVersion,
  scopeAt: (state: SealedView) => Scope | undefined = () => undefined,
): Generator<Change | undefined, void, undefined> {
  const foldersOf = (state: SealedView) => new Folders(state, scopeAt(state))
  const old = foldersOf(new SealedView(pages, before))
  const now = foldersOf(new SealedView(pages, after))
  const rows = function* () {
    for (const row of diffTrees(pages, before.root, after.root)) yield entryRowOf(row, old, now)
  }
  /** Ids of the entries that have appeared in a new location. */
  const arrived = new Set<NamespaceId>()
  for (const row of rows()) {
    if (row?.after && row.after.id !== row.before?.id && mayHaveMoved(row.after.entry))
      arrived.add(row.after.id)
    yield
  }
  const left = new Map<NamespaceId, Placed>()
  for (const row of arrived.size === 0 ? [] : rows()) {
    if (row?.before && arrived.has(row.before.id)) left.set(row.before.id, row.before)
    yield
  }
  for (const row of rows()) {
    yield* row === undefined ? [] : changesOf(row, left)
    yield
  }
}

/** An entry together with its path in one of the two states. */
interface Placed {
  id: NamespaceId
  entry: NamespaceEntry
  path: string
}

interface EntryRow {
  before: Placed | undefined
  after: Placed | undefined
  /** False if the parent folder doesn't exist in the later state. */
  hasFolder: boolean
}

function entryRowOf(
  { key, ...row }: RowDifference,
  old: Folders,
  now: Folders,
): EntryRow | undefined {
  if (!textOfKey(key).startsWith(PREFIX.entries)) return undefined
  const folder = entryDirectoryOf(key)
  const placed = (bytes: Uint8Array | undefined, folders: Folders) => {
    const path = folders.pathOf(folder, entryNameOf(key))
    if (bytes === undefined || path === undefined) return undefined
    const entry = ENTRIES.decode(bytes)
    return folders.shows(path, entry) ? { id: idOf(entry), entry, path } : undefined
  }
  // Hide the rows of a folder that was moved into the scope, because they would reveal changes made
  // while it was outside.
  const after = now.isBelowHidden(folder, old) ? undefined : placed(row.after, now)
  return { before: placed(row.before, old), after, hasFolder: now.has(folder) }
}

function mayHaveMoved(entry: NamespaceEntry): boolean {
  return entry.kind === 'directory' || entry.hasMoved === true
}

/**
 * Converts one differing row into the changes to report.
 *
 * @param left the previous locations of the entries that have moved
 */
function changesOf(
  { before, after, hasFolder }: EntryRow,
  left: ReadonlyMap<NamespaceId, Placed>,
): Change[] {
  const replaced = before && !left.has(before.id) ? before : undefined
  if (after === undefined) {
    // The entries inside a removed folder are not reported.
    if (replaced === undefined || !hasFolder) return []
    return [{ kind: 'removed', path: replaced.path, version: versionOf(replaced.entry) }]
  }
  const change = { path: after.path, version: versionOf(after.entry) }
  const source = left.get(after.id)
  if (source === undefined) return [{ kind: replaced ? 'changed' : 'added', ...change }]
  const moved: Change = { kind: 'moved', from: source.path, ...change }
  const [a, b] = [source.entry, after.entry]
  const isChanged = a.kind === 'file' && b.kind === 'file' && !isSameFile(a.fileId, b.fileId)
  return isChanged ? [moved, { kind: 'changed', ...change }] : [moved]
}

/** Returns an entry's version, or 0 for a folder, whose version is stored in a separate record. */
function versionOf(entry: NamespaceEntry): number {
  return entry.kind === 'directory' ? 0 : entry.version
}

/**
 * Resolves and caches the folder paths of one state, because many changes share the same folder.
 */
class Folders {
  readonly #state: SealedView
  readonly #scope: Scope | undefined
  readonly #paths = new Map<DirectoryId, string | undefined>()

  constructor(state: SealedView, scope: Scope | undefined) {
    this.#state = state
    this.#scope = scope
  }

  shows(path: string, { kind }: NamespaceEntry): boolean {
    return isShown(this.#scope, { path, kind })
  }

  /** Checks whether the folder exists in this state and is visible to the caller. */
  has(directoryId: DirectoryId): boolean {
    const path = this.pathOf(directoryId)
    return path !== undefined && leadsToScope(this.#scope, path)
  }

  /**
   * Checks whether the folder or one of its ancestors was outside of the scope in the earlier
   * state.
   */
  isBelowHidden(directoryId: DirectoryId, earlier: Folders): boolean {
    if (earlier.#scope === undefined || !this.has(directoryId)) return false
    for (let at = directoryId; at !== ROOT_DIRECTORY; ) {
      if (earlier.pathOf(at) !== undefined && !earlier.has(at)) return true
      at = readDirectory(this.#state, at)!.parentId
    }
    return false
  }

  /**
   * Returns the path of a folder, or of the entry `name` in it. Returns undefined if the folder
   * doesn't exist in this state.
   */
  pathOf(directoryId: DirectoryId, name?: string): string | undefined {
    if (!this.#paths.has(directoryId)) {
      this.#paths.set(directoryId, pathAt(this.#state, { directoryId, names: [] }))
    }
    const path = this.#paths.get(directoryId)
    if (path === undefined || name === undefined) return path
    return path === '/' ? `/${name}` : `${path}/${name}`
  }
}
