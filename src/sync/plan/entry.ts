/** Defines the items of a pair, and the states that are recorded for each of them. */

export type Side = 'local' | 'remote'
export const SIDES: readonly Side[] = ['local', 'remote']

/** Returns `remote` for `local`, and vice versa. */
export function otherSide(side: Side): Side {
  return side === 'local' ? 'remote' : 'local'
}

export interface ItemPlace {
  readonly parent: SyncItem
  readonly name: string
}

/**
 * An immutable state of an item. When an item's base, local and remote states are equal, they share
 * one object.
 */
export interface SyncEntry extends ItemPlace {
  readonly kind: 'file' | 'symlink' | 'folder'
  /**
   * The base64 SHA-256 of a file, the target of a symlink, or '' for a folder. Undefined for a
   * local file that has not been hashed since it changed. Equal to `cid` while the hash of a remote
   * file is unknown.
   */
  readonly content: string | undefined
  /** CID of the file. Set only if the cluster does not know the file's SHA-256. */
  readonly cid: string | undefined
  readonly sizeBytes: number
  /**
   * Permission bits. All of them are copied to a new entry, but afterwards only the executable bit
   * of files is compared.
   */
  readonly mode: number
  /**
   * Modification time in whole milliseconds since the epoch, even if the local disk is less
   * precise. 0 for anything but a file.
   */
  readonly mtimeMs: number
}

/**
 * Compact representation of an entry, which allocates `cid` only if it is set. See {@link SyncItem}
 * for the memory costs.
 */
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

/** Creates an entry with the given values. It uses less memory than an object literal. */
export function newEntry(values: SyncEntry): SyncEntry {
  return new Entry(values)
}

/** An earlier state of a file, as a prefix of its `content` hash and its modification time. */
export type EarlierState = readonly [hash: string, mtimeMs: number]

/**
 * An inode number or Windows file id. It is a bigint if and only if a number cannot represent it
 * exactly, so two values can be compared with `===`.
 */
export type InodeNumber = number | bigint

/** The local and remote children of a folder item, and the state of its listings. */
export class FolderContents {
  /** The local children, keyed by name as the local file system compares names. */
  readonly local = new Map<string, SyncItem>()
  /**
   * The remote children that are not in `local` under the same name. Use `SyncTree.child` and
   * `SyncTree.children` to access all remote children.
   */
  readonly remoteOnly = new Map<string, SyncItem>()
  /** Total number of remote children. */
  remoteCount = 0
  /**
   * Version of the remote folder at which its children were last listed completely, or 0 if it was
   * never listed.
   */
  listedVersion = 0
  /**
   * Local names that are not tracked as items, each with the reason. The reason is empty if the
   * name is ignored.
   */
  skipped: ReadonlyMap<string, string> | undefined
  /**
   * Reason why the local folder could not be listed. If it is set, `local` holds the previous
   * listing.
   */
  unreadable: string | undefined
}

/**
 * A file, symlink or folder in a pair. An item keeps its identity when it is moved or modified on
 * either side.
 *
 * Each field costs 8 bytes per file, but a `declare`d field costs memory only where it is set.
 * Numeric fields are initialised in the constructor, because V8 would use 16 more bytes in every
 * item for a field that starts as a number, as soon as one item stores a value beyond 31 bits in
 * it.
 */
export class SyncItem {
  /** Key of the item in the pair's database. */
  readonly key: number
  /** The item's children if it is a folder, or undefined for a file or symlink. */
  readonly folder: FolderContents | undefined
  /** The state on which both sides last agreed. */
  base: SyncEntry | undefined
  /** The last observed state on each side, or undefined if the item was absent there. */
  local: SyncEntry | undefined
  remote: SyncEntry | undefined
  /** The item's id and version in the cluster. The id is -1 if it has none. */
  id: number
  version: number
  /** Next item in the same hash bucket. Used only by `ItemsById`. */
  nextInChain: SyncItem | undefined
  /**
   * Inode number and times from the last `stat`. For a folder, `diskMtimeMs` is its creation time.
   */
  inode: InodeNumber
  diskMtimeMs: number
  ctimeMs: number
  /**
   * Checksum of the item's record in the database, or 0 if it has no record. Used only by
   * `PairState`.
   */
  checksum: number
  /** The earlier states, stored as JSON because that takes a sixth of the memory of the arrays. */
  declare private earlierJson: string | undefined
  /**
   * Remote version of the item's last base, or 0 if it is unknown. Set only during a merge in which
   * the local file may be the newer one.
   */
  declare formerVersion: number | undefined

  constructor(key: number, isFolder: boolean) {
    this.key = key
    this.folder = isFolder ? new FolderContents() : undefined
    this.id = -1
    this.inode = this.version = this.diskMtimeMs = this.ctimeMs = this.checksum = 0
  }

  /** The file's previously synced states, oldest first. */
  get earlier(): readonly EarlierState[] | undefined {
    return this.earlierJson === undefined ? undefined : JSON.parse(this.earlierJson)
  }

  set earlier(states: readonly EarlierState[] | undefined) {
    if (states || this.earlierJson) this.earlierJson = states && JSON.stringify(states)
  }
}

/** Returns a copy of an entry with the given fields replaced. */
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

/** Returns a copy of an entry with a different parent and name. */
export function placedAt(entry: SyncEntry, { parent, name }: ItemPlace): SyncEntry {
  return changed(entry, { parent, name })
}

/** Checks whether two locations have the same parent and exactly the same name. */
export function isSamePlace(a: ItemPlace, b: ItemPlace): boolean {
  return a.parent === b.parent && a.name === b.name
}

/**
 * Checks whether two entries have the same kind and content. Returns false if a local file has not
 * been hashed yet.
 */
export function isSameContent(a: SyncEntry, b: SyncEntry): boolean {
  return a.kind === b.kind && a.content !== undefined && a.content === b.content
}

/** Checks whether an entry is a regular file that its owner may execute. */
export function isExecutable({ kind, mode }: SyncEntry): boolean {
  return kind === 'file' && (mode & 0o100) !== 0
}

/**
 * Sets or clears the executable bits of a mode. They are set for the owner and for everyone who may
 * read the file.
 */
export function withExecutable(mode: number, executable: boolean): number {
  if (((mode & 0o100) !== 0) === executable) return mode
  return executable ? mode | 0o100 | ((mode & 0o444) >> 2) : mode & ~0o111
}

/**
 * Checks whether two entries have the same executable bit and modification time, which are the
 * attributes that sync compares.
 */
export function isSameAttributes(a: SyncEntry, b: SyncEntry): boolean {
  return isExecutable(a) === isExecutable(b) && a.mtimeMs === b.mtimeMs
}

/** Checks whether two entries have the same location, content and attributes. */
export function isSameEntry(a: SyncEntry, b: SyncEntry): boolean {
  return a === b || (isSamePlace(a, b) && isSameContent(a, b) && isSameAttributes(a, b))
}
