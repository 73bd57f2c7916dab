/** The items of a pair, and what is known about each. */

export type Side = 'local' | 'remote'
export const SIDES: readonly Side[] = ['local', 'remote']

export function otherSide(side: Side): Side {
  return side === 'local' ? 'remote' : 'local'
}

export interface ItemPlace {
  readonly parent: SyncItem
  readonly name: string
}

/** One state of an item. Equal states share one object. */
export interface SyncEntry extends ItemPlace {
  readonly kind: 'file' | 'symlink' | 'folder'
  /**
   * The SHA-256 of a file in base64, the target of a symlink, or '' for a folder. Undefined for a local file that wasn't
   * read since it changed. Equal to `cid` while the hash of a remote file is unknown.
   */
  readonly content: string | undefined
  /** Only for a remote file of which the cluster doesn't know the SHA-256. */
  readonly cid: string | undefined
  readonly sizeBytes: number
  /** Permission bits. New entries get all of them; afterwards only the executable bit of files is compared. */
  readonly mode: number
  /** Whole milliseconds since the epoch, also if the local disk stores less. 0 unless it is a file. */
  readonly mtimeMs: number
}

/** Most entries have no `cid`, and no room for one. See {@link SyncItem} for the numbers. */
class Entry implements SyncEntry {
  readonly parent: SyncItem
  readonly name: string
  readonly kind: SyncEntry['kind']
  readonly content: string | undefined
  declare readonly cid: string | undefined
  readonly sizeBytes: number
  readonly mode: number
  readonly mtimeMs: number

  constructor(values: SyncEntry) {
    this.parent = values.parent
    this.name = values.name
    this.kind = values.kind
    this.content = values.content
    this.sizeBytes = values.sizeBytes
    this.mode = values.mode
    this.mtimeMs = values.mtimeMs
    if (values.cid !== undefined) this.cid = values.cid
  }
}

/** An entry with these values that takes less memory than an object literal. */
export function newEntry(values: SyncEntry): SyncEntry {
  return new Entry(values)
}

/** The beginning of a file's `content`, and its time. */
export type EarlierState = readonly [hash: string, mtimeMs: number]

/** An inode number, or a file id of Windows. It is a bigint if and only if a number would round it, so `===` compares two. */
export type InodeNumber = number | bigint

export class FolderContents {
  /** By name, as the local file system compares names. */
  readonly local = new Map<string, SyncItem>()
  /** The remote children that are not in `local` with the same name. Use `SyncTree.child` and `children` for all. */
  readonly remoteOnly = new Map<string, SyncItem>()
  /** The number of all remote children. */
  remoteCount = 0
  /** The version of the remote folder for which its children are complete. 0: it was never listed. */
  listedVersion = 0
  /** Names on the disk that are no items, each with the reason. The reason is empty if the name is ignored. */
  skipped: ReadonlyMap<string, string> | undefined
  /** Why the local folder couldn't be listed. `local` is then what it was before. */
  unreadable: string | undefined
}

/**
 * A file, symlink or folder. It stays the same item through moves and new contents on both sides.
 *
 * Each field costs 8 bytes for each file, but a `declare`d one only where it is set. The numbers get their first values
 * in the constructor: V8 would give a field that begins as a number 16 more bytes in all items, once one item has a
 * value beyond 31 bits there.
 */
export class SyncItem {
  /** Identifies the item in the database of the pair. */
  readonly key: number
  /** Undefined for a file or symlink. */
  readonly folder: FolderContents | undefined
  /** The state on which both sides last agreed. */
  base: SyncEntry | undefined
  /** The last observations. Undefined: it wasn't there. */
  local: SyncEntry | undefined
  remote: SyncEntry | undefined
  /** The id and version in the cluster. -1 if it has no id. */
  id: number
  version: number
  /** Only for `ItemsById`. */
  nextInChain: SyncItem | undefined
  /** From the last `stat`. For a folder, `diskMtimeMs` is the time of its creation. */
  inode: InodeNumber
  diskMtimeMs: number
  ctimeMs: number
  /** Only for `PairState`: the checksum of the item's record in the database, or 0 if it has none. */
  checksum: number
  /** As JSON, which takes a sixth of the memory of the arrays. */
  declare private earlierJson: string | undefined
  /** During a merge in which the local file may be the newer one: the version of its last base, or 0 if that is unknown. */
  declare formerVersion: number | undefined

  constructor(key: number, isFolder: boolean) {
    this.key = key
    this.folder = isFolder ? new FolderContents() : undefined
    this.id = -1
    this.inode = this.version = this.diskMtimeMs = this.ctimeMs = this.checksum = 0
  }

  /** Former bases of a file, the oldest first. */
  get earlier(): readonly EarlierState[] | undefined {
    return this.earlierJson === undefined ? undefined : JSON.parse(this.earlierJson)
  }

  set earlier(states: readonly EarlierState[] | undefined) {
    if (states || this.earlierJson) this.earlierJson = states && JSON.stringify(states)
  }
}

/** A copy with other values. */
export function changed(entry: SyncEntry, to: Partial<SyncEntry>): SyncEntry {
  return newEntry({
    parent: to.parent ?? entry.parent,
    name: to.name ?? entry.name,
    kind: to.kind ?? entry.kind,
    content: 'content' in to ? to.content : entry.content,
    cid: 'cid' in to ? to.cid : entry.cid,
    sizeBytes: to.sizeBytes ?? entry.sizeBytes,
    mode: to.mode ?? entry.mode,
    mtimeMs: to.mtimeMs ?? entry.mtimeMs,
  })
}

export function placedAt(entry: SyncEntry, { parent, name }: ItemPlace): SyncEntry {
  return changed(entry, { parent, name })
}

export function isSamePlace(a: ItemPlace, b: ItemPlace): boolean {
  return a.parent === b.parent && a.name === b.name
}

/** False while the content of a local file is unknown. */
export function isSameContent(a: SyncEntry, b: SyncEntry): boolean {
  return a.kind === b.kind && a.content !== undefined && a.content === b.content
}

export function isExecutable({ kind, mode }: SyncEntry): boolean {
  return kind === 'file' && (mode & 0o100) !== 0
}

/** Sets or clears the executable bits of a mode. They are set for the owner, and for all who may read the file. */
export function withExecutable(mode: number, executable: boolean): number {
  if (((mode & 0o100) !== 0) === executable) return mode
  return executable ? mode | 0o100 | ((mode & 0o444) >> 2) : mode & ~0o111
}

export function isSameAttributes(a: SyncEntry, b: SyncEntry): boolean {
  return isExecutable(a) === isExecutable(b) && a.mtimeMs === b.mtimeMs
}

export function isSameEntry(a: SyncEntry, b: SyncEntry): boolean {
  return a === b || (isSamePlace(a, b) && isSameContent(a, b) && isSameAttributes(a, b))
}
