/** Searches the sealed states for a file or a path. */
import { diffTrees, type PageSource, rowsOf, TreeCursor } from '../../signed-history/index.js'
import {
  ENTRIES,
  type EntryInfo,
  entryDirectoryOf,
  entryNameOf,
  type FileEntry,
  namespaceTree,
  type Place,
  pathAt,
  spotAt,
  statEntry,
} from '../namespace/index.js'
import type { SealedVersion } from '../replica/index.js'
import { type Getter, type KeyText, PREFIX, rangeOf, textOfKey } from '../state-machine/index.js'
import { SealedView } from './past-view.js'

export interface KeptState {
  readonly height: number
  readonly timeMs: number
  readonly version: SealedVersion
}

/** A file version that existed at the same path in a series of consecutive sealed states. */
export interface FoundContent {
  path: string
  fileId: Uint8Array
  first: KeptState
  last: KeptState
}

/** Collects search results, and merges identical results from consecutive states. */
class Findings {
  readonly found: FoundContent[] = []
  readonly #latest = new Map<string, FoundContent>()
  #previous: KeptState | undefined

  add(state: KeptState, contents: Iterable<{ path: string; fileId: Uint8Array }>): void {
    for (const { path, fileId } of contents) {
      const name = `${Buffer.from(fileId).toString('hex')} ${path}`
      const known = this.#latest.get(name)
      if (known !== undefined && known.last === this.#previous) {
        known.last = state
        continue
      }
      const finding = { path, fileId, first: state, last: state }
      this.#latest.set(name, finding)
      this.found.push(finding)
    }
    this.#previous = state
  }
}

/**
 * Finds every path at which the matching files existed. Reads the first state in full, and only the
 * differences for the later ones. Yields after each row, so that the caller can let other work run.
 *
 * @param states ordered oldest first
 * @param alsoAt a fallback: in states without a matching file, the file at this path is reported
 *   instead
 */
export function* findFiles(
  pages: PageSource,
  states: readonly KeptState[],
  isWanted: (file: FileEntry) => boolean,
  alsoAt?: { path: string; place: Place },
): Generator<void, FoundContent[], undefined> {
  const findings = new Findings()
  const places = new Map<KeyText, { place: Place; fileId: Uint8Array }>()
  const note = (key: Uint8Array, value: Uint8Array | undefined) => {
    const entry = value && ENTRIES.decode(value)
    const place = { directoryId: entryDirectoryOf(key), names: [entryNameOf(key)] }
    if (entry?.kind === 'file' && isWanted(entry))
      places.set(textOfKey(key), { place, fileId: entry.fileId })
    else places.delete(textOfKey(key))
  }
  let previous: KeptState | undefined
  for (const state of states) {
    const { root } = state.version
    if (previous === undefined) {
      for (const [key, value] of rowsOf(new TreeCursor(pages, root), rangeOf(PREFIX.entries))) {
        note(key, value)
        yield
      }
    } else {
      for (const { key, after } of diffTrees(pages, previous.version.root, root)) {
        if (textOfKey(key).startsWith(PREFIX.entries)) note(key, after)
        yield
      }
    }
    const view = new SealedView(pages, state.version)
    const contents: { path: string; fileId: Uint8Array }[] = []
    for (const { place, fileId } of places.values()) {
      // The path is undefined if the file is inside a removed folder.
      const path = pathAt(view, place)
      if (path !== undefined) contents.push({ path, fileId })
      yield
    }
    const isFound = contents.length > 0 || alsoAt === undefined
    const fileId = isFound ? undefined : entryAt(view, alsoAt.place)?.fileId
    findings.add(state, fileId === undefined ? contents : [{ path: alsoAt!.path, fileId }])
    previous = state
  }
  return findings.found
}

/**
 * Finds every file version that ever existed at a path, plus the versions that the file now at that
 * path had under other paths. The other parameters and the result are the same as for
 * {@link findFiles}.
 *
 * @param now the current state
 */
export function* findPath(
  pages: PageSource,
  states: readonly KeptState[],
  { path, place }: { path: string; place: Place },
  now: Getter,
): Generator<void, FoundContent[], undefined> {
  const current = entryAt(now, place)
  if (current?.kind === 'file' && current.hasMoved) {
    return yield* findFiles(pages, states, ({ id }) => id === current.id, { path, place })
  }
  // A file that has never moved is still in its original folder, even if that folder's path has
  // changed.
  const position = current?.kind === 'file' ? spotAt(namespaceTree(now), place) : undefined
  const inFolder = position && { directoryId: position.directoryId, names: [position.name] }
  const findings = new Findings()
  for (const state of states) {
    const view = new SealedView(pages, state.version)
    const own = inFolder && entryAt(view, inFolder)?.fileId
    const fileId = own ?? entryAt(view, place)?.fileId
    const then = (own && pathAt(view, inFolder)) ?? path
    findings.add(state, fileId === undefined ? [] : [{ path: then, fileId }])
    yield
  }
  return findings.found
}

function entryAt(view: Getter, place: Place): EntryInfo | undefined {
  try {
    return statEntry(view, place)
  } catch {
    return undefined
  }
}
