/**
 * Finds the identical photos in one timeline, so that each is shown once.
 *
 * Identical files can be far apart in a timeline, because a date may come from a sidecar, a name or
 * a modification time. A page therefore can't find them among its own items. The index is updated
 * folder by folder, and knows only what was added to it, so it says nothing about other folders.
 */
import { roleOf, VARIANT_ROLES } from '../../base/index.js'

export interface TimelineFile {
  name: string
  sizeBytes: number
  mtimeMs: number
  cid: string
  /** In base64. A file that was uploaded in parts or modified in place may have none. */
  sha256: string | undefined
  version: number
}

export interface TimelineItem extends TimelineFile {
  /** The capture time, or '' if it is unknown. */
  time: string
  /** Whether the time was recorded in a file, rather than guessed from the name. */
  isRecorded: boolean
  /** The sort key: the capture time read as UTC, or else the modification time. */
  sortMs: number
  companions: TimelineFile[] | undefined
}

/** An item and its folder, which is relative to the timeline's and is '' or ends with a slash. */
export interface PhotoCopy {
  prefix: string
  item: TimelineItem
}

/** A file in the index, which is the main file of an item or a companion. */
interface Occurrence extends PhotoCopy {
  file: TimelineFile
  isRemoved: boolean
}

/** The files that have the same bytes. */
interface IdenticalFiles {
  /** The SHA-256 and the CIDs under which the group is known. */
  keys: string[]
  sizeBytes: number
  /** Main files come first, starting with the one that represents them. */
  occurrences: Occurrence[]
  /** The year of the group's tile, or undefined if it has no tile of its own. */
  year: number | undefined
}

/** A file that has to be hashed, because a file with another CID has the same size. */
export interface UnhashedFile {
  /** Relative to the timeline's folder. */
  path: string
  cid: string
}

/** Google Takeout's folder for a year, such as `Photos from 2021` or `Fotos von 2021`. */
const YEAR_FOLDER = /(?<!\d)(19|20)\d\d\/$/

const keyOf = (file: TimelineFile) => file.sha256 ?? file.cid
const isMain = ({ file, item }: Occurrence) => file === item
const pathOf = ({ prefix, file }: Occurrence) => prefix + file.name

/** Returns an item's edited copies, RAW file and Live Photo video. */
const variantsOf = ({ companions = [] }: TimelineItem) =>
  companions.filter(({ name }) => VARIANT_ROLES.includes(roleOf(name)))

/** Returns the files of an item that are compared. Empty files are failed uploads, not photos. */
const comparedIn = (item: TimelineItem) =>
  [item, ...variantsOf(item)].filter(({ sizeBytes }) => sizeBytes > 0)

/** Orders by the best date, then the most complete item, and then originals before albums. */
function byPreference(a: Occurrence, b: Occurrence): number {
  const prefer = (score: (each: Occurrence) => number | boolean) => +score(b) - +score(a)
  return (
    prefer(isMain) ||
    prefer(({ item }) => item.isRecorded) ||
    prefer(({ item }) => item.time !== '') ||
    prefer(({ item }) => variantsOf(item).length) ||
    prefer(({ prefix }) => YEAR_FOLDER.test(prefix)) ||
    a.item.sortMs - b.item.sortMs ||
    prefer(({ item }) => -item.name.length) ||
    (pathOf(a) < pathOf(b) ? -1 : 1)
  )
}

/** Adds to a counter in a map, and deletes the counter when it reaches zero. */
function addTo(counts: Map<number, number>, key: number, change: number): void {
  const count = (counts.get(key) ?? 0) + change
  if (count === 0) counts.delete(key)
  else counts.set(key, count)
}

/**
 * An index of items by content. Updates take time in proportion to the items that they concern.
 * Call {@link settle} between updates and queries.
 */
export class IdenticalPhotos {
  readonly #groups = new Map<string, IdenticalFiles>()
  readonly #changed = new Set<IdenticalFiles>()
  readonly #unhashed = new Set<IdenticalFiles>()
  readonly #groupsBySize = new Map<number, number>()
  readonly #tilesByYear = new Map<number, number>()
  #items = 0
  #files = 0

  /** The number of items that were added. */
  get items(): number {
    return this.#items
  }

  /** The number of files in these items. */
  get files(): number {
    return this.#files
  }

  /** The number of items that remain when identical ones count once. */
  get tiles(): number {
    return [...this.#tilesByYear.values()].reduce((sum, count) => sum + count, 0)
  }

  /** The years that have tiles, in no particular order. */
  get years(): number[] {
    return [...this.#tilesByYear.keys()]
  }

  /** Adds the items of one folder, and returns a function that removes them again. */
  add(prefix: string, items: readonly TimelineItem[]): () => void {
    const added = items.flatMap((item) =>
      comparedIn(item).map((file): Occurrence => ({ prefix, item, file, isRemoved: false })),
    )
    for (const occurrence of added) {
      const group = this.#groups.get(keyOf(occurrence.file)) ?? this.#newGroup(occurrence.file)
      group.occurrences.push(occurrence)
      this.#changed.add(group)
    }
    this.#count(items, 1)
    return () => {
      this.#count(items, -1)
      for (const occurrence of added) {
        occurrence.isRemoved = true
        this.#changed.add(this.#groups.get(keyOf(occurrence.file))!)
      }
    }
  }

  #count(items: readonly TimelineItem[], sign: 1 | -1): void {
    for (const { sizeBytes, sortMs, companions = [] } of items) {
      this.#items += sign
      this.#files += sign * (1 + companions.length)
      if (sizeBytes === 0) addTo(this.#tilesByYear, new Date(sortMs).getUTCFullYear(), sign)
    }
  }

  #newGroup(file: TimelineFile): IdenticalFiles {
    const { sizeBytes, sha256 } = file
    const group = { keys: [keyOf(file)], sizeBytes, occurrences: [], year: undefined }
    this.#groups.set(keyOf(file), group)
    addTo(this.#groupsBySize, sizeBytes, 1)
    if (sha256 === undefined) this.#unhashed.add(group)
    return group
  }

  /** Returns the files that may be identical to another one although their CIDs differ. */
  unhashed(): UnhashedFile[] {
    return [...this.#unhashed]
      .filter(({ sizeBytes }) => this.#groupsBySize.get(sizeBytes)! > 1)
      .map(({ occurrences: [first] }) => ({ path: pathOf(first!), cid: first!.file.cid }))
  }

  /** Records the hash of a file from {@link unhashed}, which may join it with others. */
  setHash(cid: string, sha256: string): void {
    const group = this.#groups.get(cid)!
    const joined = this.#groups.get(sha256) ?? group
    this.#unhashed.delete(group)
    if (joined === group) group.keys.push(sha256)
    else {
      joined.keys.push(...group.keys.splice(0))
      joined.occurrences = joined.occurrences.concat(group.occurrences.splice(0))
    }
    for (const key of joined.keys) this.#groups.set(key, joined)
    this.#changed.add(group).add(joined)
  }

  /** Chooses the items that represent the groups that have changed. */
  settle(): void {
    for (const group of this.#changed) {
      if (group.year !== undefined) addTo(this.#tilesByYear, group.year, -1)
      const all = group.occurrences.filter(({ isRemoved }) => !isRemoved).toSorted(byPreference)
      // An album may have only the edited copy of a photo, which that photo's tile already covers.
      // An item with variants of its own keeps its tile, so two items never hide each other.
      const hasTile =
        all.length > 0 &&
        (all.every(isMain) || all.some((each) => isMain(each) && variantsOf(each.item).length > 0))
      group.occurrences = all
      group.year = hasTile ? new Date(all[0]!.item.sortMs).getUTCFullYear() : undefined
      if (group.year !== undefined) addTo(this.#tilesByYear, group.year, 1)
      if (all.length > 0) continue
      for (const key of group.keys) this.#groups.delete(key)
      addTo(this.#groupsBySize, group.sizeBytes, -1)
      this.#unhashed.delete(group)
    }
    this.#changed.clear()
  }

  /** Checks whether another item's tile covers this one, which must have been added. */
  isCovered(item: TimelineItem): boolean {
    const group = this.#groups.get(keyOf(item))
    return group !== undefined && (group.year === undefined || group.occurrences[0]!.item !== item)
  }

  /** Returns the other items that an item's tile covers. */
  copiesOf(item: TimelineItem): PhotoCopy[] {
    const mainsIn = (group: IdenticalFiles | undefined) => group?.occurrences.filter(isMain) ?? []
    const same = mainsIn(this.#groups.get(keyOf(item)))
    const variants = same.flatMap((each) => variantsOf(each.item))
    const groups = new Set(variants.map((file) => this.#groups.get(keyOf(file))))
    const covered = [...groups].filter((group) => group?.year === undefined).flatMap(mainsIn)
    return [...same.slice(1), ...covered]
  }
}
