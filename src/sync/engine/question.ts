/**
 * Builds the question about a mass change, and lets any computer check whether a decision covers
 * one of its own changes.
 */
import { createHash } from 'node:crypto'
import {
  type AskedLoss,
  isSameContent,
  otherSide,
  type Side,
  type SyncItem,
  type SyncTree,
} from '../plan/index.js'
import { isAtOrBelow } from './filter.js'
import type { MassChangeDecision } from './ports.js'
import type { ChangedPlace, MassChange } from './report.js'

export const EXAMPLES = 5
const PLACES_MAX = 100
/**
 * Maximum number of entries in `fingerprints`. They follow a header that holds the side and the
 * highest version of any removed folder. Each entry is a hash of the id, size and time, followed by
 * a hash of the content, which the cluster may not know.
 */
const FINGERPRINTS_MAX = 10_000
const ENTRY_CHARS = 16
const KEY_CHARS = 11
const UNKNOWN = 'AAAAA'
const FOLDER = 'folder'

/**
 * Describes what would happen to a file on this side: '' for a removal, and otherwise its new size,
 * time and content.
 */
export function changeOf(item: SyncItem, side: Side): string {
  const next = item[otherSide(side)]
  // If the content is the same, the file has moved out of the synced folders.
  if (!next || isSameContent(next, item[side]!)) return ''
  return `${next.sizeBytes} ${next.mtimeMs}|${next.content === next.cid ? '' : next.content}`
}

/**
 * Builds the confirmation request for the pending removals and replacements on one side. Returns
 * undefined if there are none.
 *
 * @param prefix the prefix of the question's id
 */
export function questionOf(
  tree: SyncTree,
  side: Side,
  prefix: string,
): Omit<MassChange, 'synced'> | undefined {
  const asked = askedOn(tree, side).sort(([a], [b]) => a.key - b.key)
  if (asked.length === 0) return undefined
  const hash = createHash('sha256').update(side)
  const files = asked.map(([item, { change }]) => {
    const removed = Number(change === '')
    const path = tree.pathOf(item, side)
    hash.update(`\0${item.key} ${change} ${path}`)
    return { path, isFolder: false, removed, replaced: 1 - removed }
  })
  const removed = files.reduce((sum, each) => sum + each.removed, 0)
  return {
    cause: 'mass-change',
    id: `${prefix}.${hash.digest('base64url').slice(0, 22)}`,
    side,
    removed,
    replaced: files.length - removed,
    encrypted: asked.filter(([, { isEncrypted }]) => isEncrypted).length,
    examples: files.slice(0, EXAMPLES).map(({ path }) => path),
    places: placesOf(files),
    fingerprints: fingerprintsOf(asked, side),
  }
}

/**
 * Returns the removals and replacements on one side that are still waiting for the user's
 * confirmation.
 */
export function askedOn(tree: SyncTree, side: Side): [SyncItem, AskedLoss][] {
  return [...tree.asked].filter(
    ([item, loss]) => loss.side === side && !loss.isAllowed && item[side],
  )
}

/**
 * Summarises changed files as at most `PLACES_MAX` paths, by repeatedly merging the deepest ones
 * into their parent folders.
 */
function placesOf(files: ChangedPlace[]): ChangedPlace[] {
  let places = files
  const depthOf = ({ path }: ChangedPlace) => (path === '' ? 0 : path.split('/').length)
  while (places.length > PLACES_MAX) {
    const depth = places.reduce((most, each) => Math.max(most, depthOf(each)), 0)
    const joined = new Map<string, ChangedPlace>()
    for (const place of places) {
      const isDeep = depthOf(place) === depth
      const path = isDeep
        ? place.path.slice(0, Math.max(0, place.path.lastIndexOf('/')))
        : place.path
      const { removed = 0, replaced = 0 } = joined.get(path) ?? {}
      joined.set(path, {
        path,
        isFolder: isDeep || place.isFolder,
        removed: removed + place.removed,
        replaced: replaced + place.replaced,
      })
    }
    places = [...joined.values()]
  }
  return places.toSorted((a, b) => (a.path < b.path ? -1 : 1))
}

/**
 * Encodes the fingerprints of the changes. A removed folder covers all files in it, so those files
 * come last in case the list is truncated.
 */
function fingerprintsOf(asked: readonly [SyncItem, AskedLoss][], side: Side): string {
  const folders = new Set<SyncItem>()
  const alone: [SyncItem, string][] = []
  const inFolders: [SyncItem, string][] = []
  for (const [item, { change }] of asked) {
    const top = removedAbove(item, side).at(-1)
    if (top) folders.add(top)
    ;(top ? inFolders : alone).push([item, change])
  }
  const version = [...folders].reduce((most, each) => Math.max(most, each.version), 0)
  const entries = [...folders]
    .map((folder): [SyncItem, string] => [folder, FOLDER])
    .concat(alone, inFolders)
    .slice(0, FINGERPRINTS_MAX)
    .map(([item, change]) => fingerprintOf(item, change).join(''))
  return `${side[0]}${String(version).padStart(ENTRY_CHARS - 1, '0')}${entries.join('')}`
}

function fingerprintOf({ id }: SyncItem, change: string): [key: string, content: string] {
  const digest = (text: string, chars: number) =>
    createHash('sha256').update(text).digest('base64').slice(0, chars)
  const [state, content] = change.split('|')
  return [digest(`${id} ${state}`, KEY_CHARS), content ? digest(content, UNKNOWN.length) : UNKNOWN]
}

/** Returns the ancestors of a removed file that were removed too, innermost first. */
function removedAbove(item: SyncItem, side: Side): SyncItem[] {
  const folders: SyncItem[] = []
  if (item[otherSide(side)]) return folders
  for (let at = item[side]!.parent; at.base && !at[otherSide(side)]; at = at[side]!.parent)
    folders.push(at)
  return folders
}

/** A decision about a mass change, indexed for fast lookups. */
export class DecidedChanges {
  readonly id: string
  readonly choice: MassChangeDecision['choice']
  /** The side that would have changed, from the point of view of the computer that asked. */
  readonly side: Side
  readonly #places: readonly ChangedPlace[]
  readonly #folderVersion: number
  readonly #contents = new Map<string, string>()

  constructor({ id, choice, places, fingerprints }: MassChangeDecision) {
    this.id = id
    this.choice = choice
    this.side = fingerprints.startsWith('l') ? 'local' : 'remote'
    this.#places = places
    this.#folderVersion = Number(fingerprints.slice(1, ENTRY_CHARS))
    for (let at = ENTRY_CHARS; at < fingerprints.length; at += ENTRY_CHARS) {
      const entry = fingerprints.slice(at, at + ENTRY_CHARS)
      this.#contents.set(entry.slice(0, KEY_CHARS), entry.slice(KEY_CHARS))
    }
  }

  /** Checks whether the decision's fingerprints include this change. */
  hasFingerprint(item: SyncItem, { side, change }: AskedLoss): boolean {
    const isRemoved = (at: SyncItem) => at.version <= this.#folderVersion && this.#has(at, FOLDER)
    return this.#has(item, change) || (side === 'local' && removedAbove(item, side).some(isRemoved))
  }

  /**
   * Checks whether a change fits within the paths and counts that were shown to the user. The id
   * and the fingerprints do not prove this, because they come from a computer that may have been
   * stolen.
   *
   * @param used the number of removals and replacements that the decision has already covered for
   *   each path. It is incremented on a match
   */
  fitsShownCounts(
    tree: SyncTree,
    item: SyncItem,
    { side, change }: AskedLoss,
    used: number[],
  ): boolean {
    const path = tree.pathOf(item, side)
    const slotOf = (at: number) => 2 * at + Number(change !== '')
    // The paths are sorted, so the last match is the innermost.
    const at = this.#places.findLastIndex(
      (place, index) =>
        (place.isFolder
          ? place.path === '' || isAtOrBelow(path, place.path)
          : path === place.path) &&
        (used[slotOf(index)] ?? 0) < (change === '' ? place.removed : place.replaced),
    )
    if (at >= 0) used[slotOf(at)] = (used[slotOf(at)] ?? 0) + 1
    return at >= 0
  }

  #has(item: SyncItem, change: string): boolean {
    const [key, content] = fingerprintOf(item, change)
    const decided = this.#contents.get(key)
    return decided !== undefined && (decided === content || [decided, content].includes(UNKNOWN))
  }
}
