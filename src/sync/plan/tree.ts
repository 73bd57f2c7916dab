import { assert } from '../../base/index.js'
import { rememberState } from './earlier.js'
import {
  type FolderContents,
  isSameEntry,
  isSamePlace,
  type Side,
  type SyncEntry,
  SyncItem,
} from './entry.js'
import { ItemsById } from './items-by-id.js'
import { isConflictName } from './names.js'

/** A removal or replacement of a file for which the pair has requested confirmation. */
export interface AskedLoss {
  /** The side that would lose the file. */
  side: Side
  /** What would happen to the file, as returned by `changeOf`. It is '' for a removal. */
  change: string
  /**
   * True if the change may be the user's own edit, and needs confirmation only because there are so
   * many edits.
   */
  isSaved: boolean
  /** Set if the replacement file looks encrypted. */
  isEncrypted?: true
  /** True once the user has approved exactly this change. */
  isAllowed: boolean
}

/**
 * Holds the base, local and remote trees of a pair. It stores only observations, never pending
 * work, so any saved state is a valid starting point.
 */
export class SyncTree {
  /**
   * The item for the pair's folder. It has no base, local or remote entry, and always exists on
   * both sides.
   */
  readonly root = new SyncItem(0, true)
  /**
   * Items whose base, local and remote states differ, or whose content the cluster has lost. Only
   * these items need planning.
   */
  readonly unsettled = new Set<SyncItem>()
  /**
   * Items that have changed since the tree was last saved. The owner of the tree clears this set.
   */
  readonly unsaved = new Set<SyncItem>()
  /** Remote folders whose current version has not been listed yet. */
  readonly unlisted = new Set<SyncItem>()
  /** Items that are named like a conflict copy. */
  readonly conflicts = new Set<SyncItem>()
  /**
   * Local folders that are unreadable or contain skipped names. Some of them may no longer exist.
   */
  readonly incomplete = new Set<SyncItem>()
  /**
   * Local folders that a scan found at an unselected path. They need planning even if they are
   * settled.
   */
  readonly unselected = new Set<SyncItem>()
  /** Files whose current version the cluster has lost. This set is not persisted. */
  readonly lost = new Set<SyncItem>()
  /**
   * Removals and replacements for which the user's confirmation was requested. An entry is dropped
   * when its item is back in sync or the content of its base changes.
   */
  readonly asked = new Map<SyncItem, AskedLoss>()
  /** Number of files and symlinks that have been synced, and therefore have a base. */
  files = 0
  /** Number of items that exist in the base, local or remote tree. */
  size = 0
  nextKey = 1
  /**
   * Maps a name to a key that is equal for all names that the local file system treats as the same.
   */
  readonly localKey: (name: string) => string
  #byId = new ItemsById()

  constructor(localKey: (name: string) => string = (name) => name) {
    this.localKey = localKey
  }

  /** Creates an item with a new key. It becomes part of the tree once it is given an entry. */
  newItem(isFolder: boolean): SyncItem {
    return new SyncItem(this.nextKey++, isFolder)
  }

  /** Checks whether an item exists on the given side. Always true for the root. */
  has(item: SyncItem, side: Side): boolean {
    return item === this.root || item[side] !== undefined
  }

  /** Returns the item that has this id in the cluster, if any. */
  withId(id: number): SyncItem | undefined {
    return this.#byId.get(id)
  }

  /**
   * Returns the child with the given name on one side, if any. Local names are compared as the
   * local file system compares them.
   */
  child({ folder }: SyncItem, side: Side, name: string): SyncItem | undefined {
    const local = folder?.local.get(this.localKey(name))
    if (side === 'local') return local
    return local?.remote?.name === name && isAtOnePlace(local)
      ? local
      : folder?.remoteOnly.get(name)
  }

  /**
   * Returns a folder's children on one side. The array is a copy, so the tree may be modified while
   * iterating over it.
   */
  children({ folder }: SyncItem, side: Side): SyncItem[] {
    if (folder === undefined) return []
    const local = [...folder.local.values()]
    return side === 'local' ? local : [...local.filter(isAtOnePlace), ...folder.remoteOnly.values()]
  }

  /** Returns the item and all of its descendants on one side, parents first. */
  subtree(item: SyncItem, side: Side): SyncItem[] {
    const items = [item]
    for (const above of items)
      if (above.folder) for (const each of this.children(above, side)) items.push(each)
    return items
  }

  /**
   * Returns an item's `/`-separated path on one side, relative to the pair's folder. The path of
   * the root is ''.
   */
  pathOf(item: SyncItem, side: Side): string {
    if (item === this.root) return ''
    const entry = item[side]
    assert(entry !== undefined, 'the item is on this side')
    return this.pathAt(entry.parent, entry.name, side)
  }

  /** Returns the path that an entry named `name` in `parent` has, or would have, on one side. */
  pathAt(parent: SyncItem, name: string, side: Side): string {
    return parent === this.root ? name : `${this.pathOf(parent, side)}/${name}`
  }

  /** Checks whether `item` is `folder` itself or one of its descendants on the given side. */
  isInside(item: SyncItem, folder: SyncItem, side: Side): boolean {
    let at: SyncItem | undefined = item
    while (at !== undefined && at !== folder) at = at[side]?.parent
    return at !== undefined
  }

  /**
   * Sets or clears an item's entry on one side. The new name must be free. A folder keeps its
   * children; use {@link drop} to remove them too.
   */
  set(item: SyncItem, side: Side, entry: SyncEntry | undefined): void {
    const wasKnown = isKnown(item)
    const before = item[side]
    const isMoved = before?.parent !== entry?.parent || before?.name !== entry?.name
    if (!isMoved) item[side] = entry
    else if (side === 'local') this.#place(item, entry, item.remote)
    else this.#place(item, item.local, entry)
    this.#update(item, wasKnown)
  }

  /**
   * Sets or clears an item's base. If the content changes, the old base is remembered as an earlier
   * state and any pending confirmation is dropped.
   */
  setBase(item: SyncItem, entry: SyncEntry | undefined): void {
    const wasKnown = isKnown(item)
    if (item.folder === undefined) this.files += Number(!!entry) - Number(!!item.base)
    if (item.base && item.base.content !== entry?.content) rememberState(item, item.base)
    if (item.base?.content !== entry?.content) this.asked.delete(item)
    if (entry && item.formerVersion !== undefined) item.formerVersion = undefined
    item.base = entry
    this.#update(item, wasKnown)
  }

  /** Adds an item that was loaded from the database. Its parent folders may be added later. */
  restore(item: SyncItem, base?: SyncEntry, local?: SyncEntry, remote?: SyncEntry): void {
    this.#place(item, local, remote)
    if (base && !item.folder) this.files++
    item.base = base
    this.#update(item, false)
  }

  /**
   * Sets an item's local and remote entries, and updates the child maps of its old and new parents.
   */
  #place(item: SyncItem, local: SyncEntry | undefined, remote: SyncEntry | undefined): void {
    if (local !== item.local) {
      if (item.local) item.local.parent.folder!.local.delete(this.localKey(item.local.name))
      assert(!local || !this.child(local.parent, 'local', local.name), 'the name is free')
    }
    if (item.remote) {
      item.remote.parent.folder!.remoteOnly.delete(item.remote.name)
      item.remote.parent.folder!.remoteCount--
      item.remote = undefined
    }
    assert(!remote || !this.child(remote.parent, 'remote', remote.name), 'the name is free')
    if (local) local.parent.folder!.local.set(this.localKey(local.name), item)
    item.local = local
    item.remote = remote
    if (remote === undefined) return
    remote.parent.folder!.remoteCount++
    if (!isAtOnePlace(item)) remote.parent.folder!.remoteOnly.set(remote.name, item)
  }

  /** Records that the item and all of its descendants are gone from one side. */
  drop(item: SyncItem, side: Side): void {
    for (const each of this.subtree(item, side)) {
      if (side === 'remote' && each.folder) each.folder.listedVersion = 0
      this.set(each, side, undefined)
    }
  }

  /** Drops all remote entries, along with their ids and versions. */
  forgetRemote(): void {
    for (const child of this.children(this.root, 'remote')) this.drop(child, 'remote')
    for (const item of this.subtree(this.root, 'local')) {
      this.#byId.delete(item)
      item.id = -1
      item.version = 0
      this.unsaved.add(item)
    }
    this.#byId = new ItemsById()
    this.setListed(this.root, 0)
  }

  /**
   * Records an item's id and version in the cluster. Call it after `set` has given the item its
   * remote entry.
   */
  setVersion(item: SyncItem, id: number, version: number): void {
    if (this.#byId.get(id) === item && item.version === version) return
    this.#byId.delete(item)
    item.id = id
    if (id >= 0) this.#byId.add(item)
    item.version = version
    this.setLost(item, false)
    this.#noteListing(item)
  }

  /** Records whether the cluster has lost the content of a file's current version. */
  setLost(item: SyncItem, isLost: boolean): void {
    if (isLost === this.lost.has(item)) return
    toggle(this.lost, item, isLost)
    this.#update(item, isKnown(item))
  }

  /** Sets or clears the confirmation record for a file's removal or replacement. */
  setAsked(item: SyncItem, loss: AskedLoss | undefined): void {
    if (loss) this.asked.set(item, loss)
    else if (!this.asked.delete(item)) return
    this.unsaved.add(item)
  }

  /** Checks whether the planner needs to examine the item. */
  needsPlan(item: SyncItem): boolean {
    return this.unsettled.has(item) || (!!item.local && this.unselected.has(item.local.parent))
  }

  /**
   * Records which names the listing of a local folder skipped, or why the folder was unreadable.
   */
  setGaps(
    item: SyncItem,
    { skipped, unreadable }: Partial<Pick<FolderContents, 'skipped' | 'unreadable'>>,
  ): void {
    Object.assign(item.folder!, { skipped, unreadable })
    toggle(this.incomplete, item, skipped !== undefined || unreadable !== undefined)
  }

  /**
   * Records the version at which a remote folder was completely listed. Pass 0 to force a new
   * listing.
   */
  setListed(item: SyncItem, version: number): void {
    item.folder!.listedVersion = version
    this.#noteListing(item)
  }

  #noteListing(item: SyncItem): void {
    this.unsaved.add(item)
    if (item.folder === undefined) return
    toggle(
      this.unlisted,
      item,
      this.has(item, 'remote') && item.version !== item.folder.listedVersion,
    )
  }

  #update(item: SyncItem, wasKnown: boolean): void {
    const { base, local, remote } = item
    const isSettled =
      base && local && remote && isSameEntry(base, remote) && isSameEntry(local, remote)
    if (isSettled) item.base = item.local = remote
    if (isSettled) this.asked.delete(item)
    // V8 stores each timestamp in its own heap object, which equal timestamps can share.
    if (item.ctimeMs === item.diskMtimeMs) item.ctimeMs = item.diskMtimeMs
    const known = isKnown(item)
    this.size += Number(known) - Number(wasKnown)
    toggle(this.unsettled, item, known && (!isSettled || this.lost.has(item)))
    if (local === undefined) this.unselected.delete(item)
    toggle(this.conflicts, item, isConflictName((local ?? remote)?.name ?? ''))
    if (!known) this.#byId.delete(item)
    this.#noteListing(item)
  }
}

/** Checks whether the item exists in the base, local or remote tree. */
export function isKnown({ base, local, remote }: SyncItem): boolean {
  return base !== undefined || local !== undefined || remote !== undefined
}

/** Checks whether the item has the same parent and name on both sides. */
function isAtOnePlace({ local, remote }: SyncItem): boolean {
  return local !== undefined && remote !== undefined && isSamePlace(local, remote)
}

function toggle(items: Set<SyncItem>, item: SyncItem, isMember: boolean): void {
  if (isMember) items.add(item)
  else items.delete(item)
}
