/**
 * Scans the local folder for changes, and detects which items have been moved.
 *
 * A scan has two phases. `collect` lists the stale folders and records arrivals (entries that are
 * new at their location) and departures (items that are no longer at theirs). `apply` then moves,
 * adds and drops items in the tree. In between, the engine checks that the disk is still mounted,
 * because an unplugged disk looks as if everything had been deleted.
 *
 * Arrivals are matched with departures. Inode numbers alone are not enough, because they are reused
 * and FAT renumbers them on every mount. A folder matches by inode plus creation time or a known
 * child, and otherwise by location. A file matches by location, by inode plus content, or by
 * content alone. A missed move only costs a transfer and never loses data.
 *
 * The scan is careful not to report false removals. A name counts as missing only if both the
 * listing and `stat` agree. An unreadable folder keeps its previous children, a folder that changes
 * while it is listed is queued for another scan, and mount points are never entered. An item that
 * has become ignored loses its base, so it stays in the cluster.
 *
 * Files are not read unless their size matches that of a departed file, so scanning an unchanged
 * tree needs only listings and `stat` calls.
 */
import { type AbortOptions, yieldEvery } from '../../base/index.js'
import { isText } from '../../content/index.js'
import {
  changed,
  type InodeNumber,
  newEntry,
  type SyncEntry,
  type SyncItem,
  type SyncTree,
} from '../plan/index.js'
import { drain } from './drain.js'
import { isJunkFile, type PathFilter, STATE_FOLDER } from './filter.js'
import {
  concurrentChangeError,
  type DiskTraits,
  isOutdated,
  isSameStamp,
  type LocalFolder,
  reasonOf,
  type Snapshot,
  type Stamp,
} from './local-folder.js'
import type { DiskStat } from './ports.js'
import type { Transfers } from './transfers.js'

/** The local folders that must be rescanned, each mapped to whether the rescan is recursive. */
export type StaleFolders = Map<SyncItem, boolean>

export interface LocalScanComponents {
  tree: SyncTree
  local: LocalFolder
  filter: PathFilter
  traits: DiskTraits
  transfers: Pick<Transfers, 'defersChange'>
}

interface Found {
  name: string
  stat: DiskStat
  /** Content hash or symlink target, as in `SyncEntry`. */
  content: string | undefined
}

interface Listing {
  /**
   * The entries that need processing. Unchanged files, which are the majority, are in `unchanged`
   * instead.
   */
  found: Found[]
  unchanged: SyncItem[]
  skipped: Map<string, string> | undefined
  unreadable: string | undefined
}

/**
 * A directory entry that has appeared at its location since the previous scan, because it is new or
 * was moved there.
 */
class Arrival implements Found {
  readonly name: string
  readonly stat: DiskStat
  content: string | undefined
  /** The parent folder, which is either a known item or itself newly found. */
  readonly above: { item: SyncItem | undefined; path: string }
  listing: Listing | undefined
  item: SyncItem | undefined

  constructor({ name, stat, content }: Found, above: Arrival['above']) {
    this.name = name
    this.stat = stat
    this.content = content
    this.above = above
  }

  get path(): string {
    return pathIn(this.above.path, this.name)
  }
}

/**
 * Returns the stamp (inode, size, mtime and ctime) that was last recorded for an item's local file.
 */
export function stampOf({ inode, diskMtimeMs, ctimeMs, local }: SyncItem): Stamp {
  return { inode, sizeBytes: local?.sizeBytes ?? 0, mtimeMs: diskMtimeMs, ctimeMs }
}

/**
 * Records an item's inode and times from a `stat` result. For a folder, the creation time is stored
 * instead of the modification time.
 */
export function setStamp(item: SyncItem, stat: DiskStat): void {
  item.inode = stat.inode
  item.diskMtimeMs = item.folder ? stat.birthtimeMs : stat.mtimeMs
  item.ctimeMs = item.folder ? 0 : stat.ctimeMs
}

/**
 * Returns the size and modification time from `stamp` if the file has changed since its last scan,
 * and undefined otherwise. The size may be unchanged.
 */
export function laterThanScan(item: SyncItem, { sizeBytes, mtimeMs }: Stamp) {
  const isLater = sizeBytes !== item.local!.sizeBytes || mtimeMs !== item.diskMtimeMs
  return isLater ? { sizeBytes, mtimeMs: Math.floor(mtimeMs) } : undefined
}

/** Updates an item's local entry and stamp to match a file version that has just been read. */
export function setSnapshot(tree: SyncTree, item: SyncItem, { stamp, content }: Snapshot): void {
  const later = laterThanScan(item, stamp)
  item.diskMtimeMs = stamp.mtimeMs
  item.ctimeMs = stamp.ctimeMs
  tree.set(item, 'local', changed(item.local!, { content, ...later }))
}

/**
 * A single scan of the local folder. `collect` does not add, move or remove any items, so the
 * caller can verify the folder before committing the result with `apply`.
 */
export class LocalScan {
  /**
   * Folders that changed while they were being listed, and must be rescanned. If this is empty, a
   * missing item was not in any of the listed folders.
   */
  readonly again: StaleFolders = new Map()
  readonly #components: LocalScanComponents
  readonly #options: AbortOptions
  readonly #turn = yieldEvery(20)
  readonly #listed = new Set<SyncItem>()
  /** Entries that are new at their location, parents before children. */
  readonly #arrivals: Arrival[] = []
  /** Items that are no longer at their recorded location, including their descendants. */
  readonly #departed = new Set<SyncItem>()
  /** Missing items that have been found again at another location. */
  readonly #matched = new Set<SyncItem>()
  /**
   * Files that were read so soon after a modification that another write might not change their
   * times.
   */
  readonly #unquiet = new Set<Found>()
  /**
   * Maps each newly found folder to the previous parent of a child that has kept its name and
   * inode. This identifies moved folders.
   */
  #withKnownChild: Map<Arrival['above'], SyncItem> | undefined
  #device = 0
  #mountPoints: ReadonlySet<string> = new Set()

  constructor(components: LocalScanComponents, options: AbortOptions) {
    this.#components = components
    this.#options = options
  }

  /**
   * Lists the stale folders and matches new entries with missing items. Call {@link apply} to
   * commit the result.
   * @throws ABORTED if the local folder does not exist
   */
  async collect(stale: StaleFolders): Promise<void> {
    const { tree, local } = this.#components
    const root = local.disk.stat('')
    if (root === undefined) throw concurrentChangeError()
    this.#device = root.device
    this.#mountPoints = local.disk.mountPoints()
    const starts: StaleFolders = new Map()
    if (root.inode !== tree.root.inode) starts.set(tree.root, true)
    tree.root.inode = root.inode
    for (const [folder, isDeep] of stale) {
      if (!tree.has(folder, 'local')) continue
      starts.set(folder, isDeep || starts.get(folder) === true)
      // If the folder has moved, scanning its parent reveals that.
      for (let at = folder; at !== tree.root && !this.#isInPlace(at); ) {
        at = at.local!.parent
        starts.set(at, starts.get(at) === true)
      }
    }
    const lengths = new Map(
      [...starts.keys()].map((each) => [each, tree.pathOf(each, 'local').length]),
    )
    for (const [folder, isDeep] of [...starts].sort(
      ([a], [b]) => lengths.get(a)! - lengths.get(b)!,
    )) {
      if (!this.#departed.has(folder))
        await this.#visit(folder, tree.pathOf(folder, 'local'), isDeep)
    }
    await this.#match()
  }

  /** Checks whether `collect` found the item missing from its recorded location. */
  hasLeft(item: SyncItem): boolean {
    return this.#departed.has(item)
  }

  #isInPlace(folder: SyncItem): boolean {
    const { tree, local } = this.#components
    try {
      local.expectFolder(tree.pathOf(folder, 'local'), folder.inode)
      return true
    } catch {
      return false
    }
  }

  async #visit(folder: SyncItem, path: string, isDeep: boolean): Promise<void> {
    const { tree, filter } = this.#components
    if (this.#listed.has(folder)) return
    this.#listed.add(folder)
    // While the folder was unreadable, no scan could reach its subfolders.
    isDeep ||= folder.folder!.unreadable !== undefined
    const listing = await this.#list(path, folder.inode, folder)
    if (listing === undefined) {
      this.again.set(folder, isDeep)
      return
    }
    tree.setGaps(folder, listing)
    if (listing.unreadable !== undefined) return
    const missing = new Set(folder.folder!.local.values())
    for (const item of listing.unchanged) missing.delete(item)
    const above = { item: folder, path }
    const subfolders: [SyncItem, string][] = []
    for (const found of drain(listing.found)) {
      const item = this.#itemAt(folder, found)
      if (item === undefined) {
        await this.#arrive(found, above, folder)
        continue
      }
      missing.delete(item)
      if (item.folder) subfolders.push([item, pathIn(path, found.name)])
      else if (!this.#isUnchanged(item, found) && !this.#components.transfers.defersChange(item)) {
        if (this.#components.local.snapshots.delete(item.local!))
          this.again.set(folder, this.again.get(folder) ?? false)
        else this.#observe(item, item.local, found, item.local!)
      }
    }
    for (const item of missing)
      for (const each of tree.subtree(item, 'local')) this.#departed.add(each)
    for (const [item, below] of subfolders) {
      if (isDeep || item.folder!.unreadable) await this.#visit(item, below, true)
      if (!filter.isSelected(below)) tree.unselected.add(item)
    }
  }

  /**
   * Returns the item that was at this location in the previous scan, if the entry is still the same
   * item.
   */
  #itemAt(folder: SyncItem, found: Found): SyncItem | undefined {
    const { tree, traits } = this.#components
    const item = tree.child(folder, 'local', found.name)
    if (item === undefined) return undefined
    const { name, kind } = item.local!
    // HFS+ lists each name in its own Unicode form.
    const hasName =
      name === found.name || (traits.foldsUnicode && name.normalize() === found.name.normalize())
    if (!hasName || kind !== found.stat.kind) return undefined
    const { inode } = found.stat
    // Migrates a record that has only the rounded value of a large inode number.
    if (typeof inode === 'bigint' && item.inode === Number(inode)) {
      item.inode = inode
      tree.unsaved.add(item)
    }
    return item.inode === inode ? item : undefined
  }

  #isUnchanged(item: SyncItem, { stat }: Found): boolean {
    return !item.folder && isSameStamp(stat, stampOf(item)) && !this.#hasOtherMode(item, stat)
  }

  /**
   * Checks whether a file's executable bit has changed. This is needed because a `chmod` within one
   * clock tick does not change the stamp.
   */
  #hasOtherMode({ local }: SyncItem, { kind, mode }: DiskStat): boolean {
    return (
      this.#components.traits.hasModes && kind === 'file' && ((mode ^ local!.mode) & 0o100) !== 0
    )
  }

  /**
   * Records an entry and all of its descendants as newly found.
   *
   * @param known the nearest ancestor that is still at its recorded location
   */
  async #arrive(found: Found, above: Arrival['above'], known: SyncItem): Promise<void> {
    const arrival = new Arrival(found, above)
    if (found.stat.kind === 'folder') {
      arrival.listing = await this.#list(arrival.path, found.stat.inode)
      if (arrival.listing === undefined) {
        this.again.set(known, true)
        return
      }
    }
    this.#arrivals.push(arrival)
    if (arrival.listing === undefined) return
    for (const child of drain(arrival.listing.found)) await this.#arrive(child, arrival, known)
  }

  /**
   * Lists a folder. Returns undefined if the folder is no longer at this path.
   *
   * @param known the folder's item, or undefined if the folder is newly found
   */
  async #list(path: string, inode: InodeNumber, known?: SyncItem): Promise<Listing | undefined> {
    const { local, tree } = this.#components
    await this.#turn()
    this.#options.signal?.throwIfAborted()
    const listing: Listing = { found: [], unchanged: [], skipped: undefined, unreadable: undefined }
    try {
      local.expectFolder(path, inode)
      local.disk.watch(path)
      const keys = new Set<string>()
      for (const [name, found] of this.#entries(path, known)) {
        const key = tree.localKey(name)
        if (typeof found !== 'string' && !keys.has(key)) {
          keys.add(key)
          const item = known && this.#itemAt(known, found)
          if (item && this.#isUnchanged(item, found)) listing.unchanged.push(item)
          else listing.found.push(found)
          continue
        }
        listing.skipped ??= new Map()
        listing.skipped.set(
          name,
          typeof found === 'string'
            ? found
            : 'another name in this folder differs only in case or Unicode form',
        )
      }
      local.expectFolder(path, inode)
      return listing
    } catch (error) {
      return isOutdated(error)
        ? undefined
        : { found: [], unchanged: [], skipped: undefined, unreadable: reasonOf(error) }
    }
  }

  /**
   * Yields each name in a folder with its entry or the reason for skipping it. A name counts as
   * missing only if the listing and `stat` agree, because network drives and failing disks can get
   * either one wrong.
   */
  *#entries(path: string, known: SyncItem | undefined): Generator<[string, Found | string]> {
    const { local, tree } = this.#components
    const names = local.disk.names(path)
    const keys = new Set(names.map(tree.localKey))
    for (const [key, item] of known?.folder?.local ?? [])
      if (!keys.has(key)) names.push(item.local!.name)
    const absent: string[] = []
    const inspect = (name: string) => this.#tryInspect(pathIn(path, name), name)
    for (const name of names) {
      if (path === '' && name === STATE_FOLDER) continue
      const found = inspect(name)
      if (found !== undefined) yield [name, found]
      else if (keys.has(tree.localKey(name)) && !isJunkFile(name)) absent.push(name)
    }
    const stillListed = new Set(absent.length > 0 ? local.disk.names(path) : [])
    for (const name of absent)
      if (stillListed.has(name))
        yield [name, inspect(name) ?? "it is listed in its folder, but the system can't find it"]
  }

  /**
   * Inspects an entry, and turns an error that affects only this entry into a reason for skipping
   * it. An example is the mount point of an unreachable network drive.
   */
  #tryInspect(path: string, name: string): Found | string | undefined {
    try {
      return this.#inspect(path, name)
    } catch (error) {
      const { code } = error as { code?: string }
      // Without search permission on the folder, all of its entries fail.
      if (code === undefined || code === 'EACCES' || isOutdated(error)) throw error
      return reasonOf(error)
    }
  }

  /**
   * Inspects one entry of a folder.
   * @returns the entry; the reason if it is skipped; '' if it is ignored; or undefined if it counts
   *   as absent
   */
  #inspect(path: string, name: string): Found | string | undefined {
    const { local, filter } = this.#components
    // Skip mount points, because their files would appear removed whenever they are unmounted. Do
    // not even stat them, because a mount may hang.
    if (this.#mountPoints.has(path))
      return filter.isIgnored(path, true)
        ? ''
        : 'it is a mount point, which is never synced: ignore it, or mount it elsewhere'
    const stat = local.disk.stat(path)
    if (stat === undefined || (stat.kind === 'file' && isJunkFile(name))) return undefined
    if (filter.isIgnored(path, stat.kind === 'folder')) return ''
    if (!isText(name)) return 'its name is not valid UTF-8'
    if (stat.kind === 'other') return 'it is not a regular file, folder or symlink'
    if (stat.kind === 'folder' && stat.device !== this.#device) {
      return 'it is on another file system, which is never synced: ignore it, or move it elsewhere'
    }
    if (stat.kind === 'file') return { name, stat, content: undefined }
    const content = stat.kind === 'folder' ? '' : local.disk.readLink(path)
    return isText(content) ? { name, stat, content } : 'its target is not valid UTF-8'
  }

  /**
   * Detects moves by matching newly found entries with missing items. A missed move costs time but
   * never loses data.
   */
  async #match(): Promise<void> {
    const { tree } = this.#components
    if (this.#arrivals.length === 0) return
    const absent = [...tree.unsettled].filter(({ base, local }) => base && !local)
    const candidates = [...absent, ...this.#departed]
    const placeKey = (parent: SyncItem, name: string) => `${parent.key}/${tree.localKey(name)}`
    const byInode = new Map(candidates.map((item) => [item.inode, item]))
    const byPlace = new Map(
      candidates.map((item) => [placeKey(lastOf(item).parent, lastOf(item).name), item]),
    )
    const atPlace = ({ above, name }: Arrival) => byPlace.get(placeKey(above.item!, name))

    const folders = this.#arrivals.filter(({ listing }) => listing !== undefined)
    const byPath = new Map(folders.map((each) => [each.path, each]))
    for (const each of folders) {
      const item = byInode.get(each.stat.inode)
      if (item?.folder && this.#isSameFolder(item, each, { byInode, byPath }))
        this.#give(each, item)
    }
    for (const each of folders) {
      this.#give(each, atPlace(each))
      each.item ??= tree.newItem(true)
    }

    const leaves = this.#arrivals.filter(({ listing }) => listing === undefined)
    await this.#hash(leaves, candidates, byInode)
    const movedTo = ({ stat, content }: Arrival) => {
      const item = byInode.get(stat.inode)
      return item && content !== undefined && content === contentOf(item) ? item : undefined
    }
    // A new inode under a known name is an edit, even if the editor has kept the old file under
    // another name.
    for (const each of leaves) {
      const item = atPlace(each)
      if (item && (!movedTo(each) || contentOf(item) === each.content)) this.#give(each, item)
    }
    for (const each of leaves) this.#give(each, movedTo(each))
    for (const each of leaves) this.#give(each, atPlace(each))
    const byContent = new Map<string | undefined, SyncItem[]>()
    for (const item of candidates) {
      if (this.#matched.has(item) || lastOf(item).sizeBytes === 0 || !contentOf(item)) continue
      const equal = byContent.get(contentOf(item)) ?? []
      byContent.set(contentOf(item), equal)
      equal.push(item)
    }
    for (const each of leaves) if (!each.item) this.#give(each, byContent.get(each.content)?.pop())
  }

  /**
   * Checks whether a newly found folder is the known item with the same inode. Inode numbers are
   * reused, so the creation time or a child must match too.
   */
  #isSameFolder(
    item: SyncItem,
    arrival: Arrival,
    {
      byInode,
      byPath,
    }: { byInode: ReadonlyMap<InodeNumber, SyncItem>; byPath: ReadonlyMap<string, Arrival> },
  ): boolean {
    const { birthtimeMs } = arrival.stat
    const inPlace = item.local && byPath.get(this.#components.tree.pathOf(item, 'local'))
    // With coarse timestamps, folders that were created together have the same creation time.
    const isAmbiguous = Number.isInteger(birthtimeMs) && inPlace?.stat.birthtimeMs === birthtimeMs
    if (birthtimeMs !== 0 && birthtimeMs === item.diskMtimeMs && !isAmbiguous) return true
    // After FAT is remounted, a folder and its child may get the inode numbers of others that are
    // still in place.
    if (inPlace) return false
    this.#withKnownChild ??= new Map(
      this.#arrivals.flatMap(({ above, name, stat }) => {
        const known = byInode.get(stat.inode)?.local
        return known?.name === name ? [[above, known.parent] as const] : []
      }),
    )
    return this.#withKnownChild.get(arrival) === item
  }

  /**
   * Hashes each newly found file that has the same size as a missing file, because it may have been
   * moved.
   */
  async #hash(
    leaves: readonly Arrival[],
    candidates: readonly SyncItem[],
    byInode: ReadonlyMap<InodeNumber, SyncItem>,
  ): Promise<void> {
    const sizes = new Set(
      candidates.flatMap((item) =>
        !item.folder && contentOf(item) ? [lastOf(item).sizeBytes] : [],
      ),
    )
    for (const each of leaves) {
      if (each.content !== undefined || !sizes.has(each.stat.sizeBytes)) continue
      const item = byInode.get(each.stat.inode)
      const known = item?.local
      // FAT has no ctime and renumbers its inodes on every mount, so a file at another location may
      // have the same stamp.
      const isInPlace = known?.name === each.name && known.parent === each.above.item
      if (isInPlace && known.kind === 'file' && isSameStamp(each.stat, stampOf(item!)))
        each.content = known.content
      else {
        const { local } = this.#components
        await this.#turn()
        const isQuiet = local.untilQuietMs(each.stat) === 0
        each.content = await local
          .durableHash(each.path, each.stat, this.#options)
          .catch(() => undefined)
        if (!isQuiet) this.#unquiet.add(each)
        this.#options.signal?.throwIfAborted()
      }
    }
  }

  #give(arrival: Arrival, item: SyncItem | undefined): void {
    if (arrival.item || !item || this.#matched.has(item) || !item.folder !== !arrival.listing)
      return
    arrival.item = item
    this.#matched.add(item)
  }

  /**
   * Returns the new paths of the unselected folders that have moved into the selection. Call it
   * before {@link apply}.
   */
  movedIntoSelection(): string[] {
    const { tree, filter } = this.#components
    const wasUnselected = (item: SyncItem | undefined) =>
      !!item?.folder && !!item.local && !filter.isSelected(tree.pathOf(item, 'local'))
    const moved = new Set(
      this.#arrivals.filter(({ item, path }) => wasUnselected(item) && filter.isSelected(path)),
    )
    return [...moved].flatMap(({ above, path }) => (moved.has(above as Arrival) ? [] : path))
  }

  /**
   * Commits the scan by moving, adding and dropping items in the tree. This consumes the collected
   * entries.
   */
  apply(): void {
    const { tree, filter } = this.#components
    const before = new Map([...this.#matched].map((item) => [item, lastOf(item)]))
    const opened = new Set(this.#listed)
    for (const { item, listing } of this.#arrivals) {
      if (!item || !listing) continue
      tree.setGaps(item, listing)
      if (listing.unreadable === undefined) opened.add(item)
    }
    const gone: SyncItem[] = []
    const ignored: SyncItem[] = []
    for (const item of this.#departed) {
      const { parent, name } = item.local!
      if (!opened.has(parent) && !this.#matched.has(item)) continue
      if (parent.folder!.skipped?.has(name))
        for (const each of tree.subtree(item, 'local')) ignored.push(each)
      gone.push(item)
    }
    this.#doubtLookalikes(gone)
    for (const item of gone) tree.set(item, 'local', undefined)
    for (const each of drain(this.#arrivals)) {
      each.item ??= tree.newItem(false)
      this.#observe(each.item, before.get(each.item), each, {
        parent: each.above.item!,
        name: each.name,
      })
      if (each.listing && !filter.isSelected(each.path)) tree.unselected.add(each.item)
    }
    for (const item of gone) if (!item.local) tree.drop(item, 'local')
    // An item that is now ignored was not removed. Dropping its base keeps it in the cluster.
    for (const item of ignored) if (!item.local) tree.setBase(item, undefined)
  }

  /**
   * Forces a rehash of files that have the same size and time as a missing file, on disks like FAT.
   * Without a ctime or stable inodes, the missing file could have replaced one of them undetected.
   */
  #doubtLookalikes(gone: readonly SyncItem[]): void {
    const { tree, traits } = this.#components
    if (traits.hasModes) return
    const keyOf = ({ local, diskMtimeMs }: SyncItem) => `${local!.sizeBytes} ${diskMtimeMs}`
    const isFile = (item: SyncItem) => item.local!.kind === 'file' && !this.#matched.has(item)
    const missing = new Set(gone.filter(isFile).map(keyOf))
    if (missing.size === 0) return
    for (const item of tree.subtree(tree.root, 'local').slice(1)) {
      if (isFile(item) && missing.has(keyOf(item)) && !this.#departed.has(item))
        tree.set(item, 'local', changed(item.local!, { content: undefined }))
    }
  }

  #observe(
    item: SyncItem,
    before: SyncEntry | undefined,
    found: Found,
    { parent, name }: Pick<SyncEntry, 'parent' | 'name'>,
  ): void {
    const { tree, traits } = this.#components
    const { stat } = found
    const kind = stat.kind as SyncEntry['kind']
    // The disk may have rounded the time. For an item that was missing, `before` is the base, and
    // may be older than the stamp.
    const keepsTime =
      before?.kind === 'file' &&
      stat.mtimeMs === item.diskMtimeMs &&
      // The planner recognises a file that was emptied by a crash from its unchanged time.
      (stat.sizeBytes === 0 ||
        (stat.sizeBytes === before.sizeBytes &&
          (!found.content || !before.content || found.content === before.content)))
    const assumedMode = before?.kind === kind ? before.mode : kind === 'file' ? 0o644 : 0o755
    setStamp(item, stat)
    const entry = newEntry({
      parent,
      name,
      kind,
      content: this.#unquiet.has(found) ? undefined : found.content,
      cid: undefined,
      sizeBytes: kind === 'file' ? stat.sizeBytes : 0,
      mode: traits.hasModes ? stat.mode : assumedMode,
      mtimeMs: kind !== 'file' ? 0 : keepsTime ? before.mtimeMs : Math.floor(stat.mtimeMs),
    })
    tree.set(item, 'local', entry)
  }
}

function pathIn(folder: string, name: string): string {
  return folder === '' ? name : `${folder}/${name}`
}

/** Returns the last known entry of an item that has left its local location. */
function lastOf({ local, base }: SyncItem): SyncEntry {
  return (local ?? base)!
}

function contentOf({ local, base }: SyncItem): string | undefined {
  return local?.content ?? base?.content
}
