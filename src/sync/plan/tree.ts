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

/** The removal or replacement of a file, about which the pair asks or has asked. */
export interface AskedLoss {
  /** The side that would lose the file. */
  side: Side
  /** What would become of it. '' for a removal. */
  change: string
  /** True if it may be a person's work, and is asked about only because there is so much of that. */
  isSaved: boolean
  /** Set if what takes its place looks encrypted. */
  isEncrypted?: true
  /** True once a person has allowed exactly this change. */
  isAllowed: boolean
}

/**
 * The three trees of a pair: base, local and remote. It stores observations, never pending work, so any state of it
 * that was saved is a correct one to start from.
 */
export class SyncTree {
  /** The folder of the pair. It has no entries, and exists on both sides. */
  readonly root = new SyncItem(0, true)
  /** Items whose three states are not equal, or that are lost. Only they need a plan. */
  readonly unsettled = new Set<SyncItem>()
  /** Items that have changed since the owner of the tree emptied this set. */
  readonly unsaved = new Set<SyncItem>()
  /** Remote folders whose version is not the listed one. */
  readonly unlisted = new Set<SyncItem>()
  /** Items with the name of a conflict copy. */
  readonly conflicts = new Set<SyncItem>()
  /** Local folders that are unreadable or have skipped names. Some may be gone by now. */
  readonly incomplete = new Set<SyncItem>()
  /** Local folders that a scan has found at a path that is not selected. They need a plan even if they are settled. */
  readonly unselected = new Set<SyncItem>()
  /** Files whose version in the cluster has lost its bytes. It is not saved. */
  readonly lost = new Set<SyncItem>()
  /** An item leaves it when it is settled, or its base has lost its content. */
  readonly asked = new Map<SyncItem, AskedLoss>()
  /** Number of files and symlinks that have a base. */
  files = 0
  /** Number of items that have any state. */
  size = 0
  nextKey = 1
  /** Equal for names that the local file system doesn't tell apart. */
  readonly localKey: (name: string) => string
  #byId = new ItemsById()

  constructor(localKey: (name: string) => string = (name) => name) {
    this.localKey = localKey
  }

  newItem(isFolder: boolean): SyncItem {
    return new SyncItem(this.nextKey++, isFolder)
  }

  has(item: SyncItem, side: Side): boolean {
    return item === this.root || item[side] !== undefined
  }

  /** The item with this id in the cluster. */
  withId(id: number): SyncItem | undefined {
    return this.#byId.get(id)
  }

  child({ folder }: SyncItem, side: Side, name: string): SyncItem | undefined {
    const local = folder?.local.get(this.localKey(name))
    if (side === 'local') return local
    return local?.remote?.name === name && isAtOnePlace(local)
      ? local
      : folder?.remoteOnly.get(name)
  }

  /** A copy, so the tree may change meanwhile. */
  children({ folder }: SyncItem, side: Side): SyncItem[] {
    if (folder === undefined) return []
    const local = [...folder.local.values()]
    return side === 'local' ? local : [...local.filter(isAtOnePlace), ...folder.remoteOnly.values()]
  }

  /** The item and everything below it, parents first. */
  subtree(item: SyncItem, side: Side): SyncItem[] {
    const items = [item]
    for (const above of items)
      if (above.folder) for (const each of this.children(above, side)) items.push(each)
    return items
  }

  /** Names with `/` between them, from the folder of the pair on; '' for the root. */
  pathOf(item: SyncItem, side: Side): string {
    if (item === this.root) return ''
    const entry = item[side]
    assert(entry !== undefined, 'the item is on this side')
    return this.pathAt(entry.parent, entry.name, side)
  }

  pathAt(parent: SyncItem, name: string, side: Side): string {
    return parent === this.root ? name : `${this.pathOf(parent, side)}/${name}`
  }

  /** Whether `item` is `folder` or below it. */
  isInside(item: SyncItem, folder: SyncItem, side: Side): boolean {
    let at: SyncItem | undefined = item
    while (at !== undefined && at !== folder) at = at[side]?.parent
    return at !== undefined
  }

  /** The name must be free. The children of a folder stay with it: see {@link drop}. */
  set(item: SyncItem, side: Side, entry: SyncEntry | undefined): void {
    const wasKnown = isKnown(item)
    const before = item[side]
    const isMoved = before?.parent !== entry?.parent || before?.name !== entry?.name
    if (!isMoved) item[side] = entry
    else if (side === 'local') this.#place(item, entry, item.remote)
    else this.#place(item, item.local, entry)
    this.#update(item, wasKnown)
  }

  setBase(item: SyncItem, entry: SyncEntry | undefined): void {
    const wasKnown = isKnown(item)
    if (item.folder === undefined) this.files += Number(!!entry) - Number(!!item.base)
    if (item.base && item.base.content !== entry?.content) rememberState(item, item.base)
    if (item.base?.content !== entry?.content) this.asked.delete(item)
    if (entry && item.formerVersion !== undefined) item.formerVersion = undefined
    item.base = entry
    this.#update(item, wasKnown)
  }

  /** Adds an item from the database. Its folders may come later. */
  restore(item: SyncItem, base?: SyncEntry, local?: SyncEntry, remote?: SyncEntry): void {
    this.#place(item, local, remote)
    if (base && !item.folder) this.files++
    item.base = base
    this.#update(item, false)
  }

  /** Gives the item both entries, and moves it between the contents of their folders. */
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

  /** Notes that the item and everything below it are gone from one side. */
  drop(item: SyncItem, side: Side): void {
    for (const each of this.subtree(item, side)) {
      if (side === 'remote' && each.folder) each.folder.listedVersion = 0
      this.set(each, side, undefined)
    }
  }

  /** Drops all remote entries, and their ids and versions. */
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

  /** Call it after `set` has given the item its remote entry. */
  setVersion(item: SyncItem, id: number, version: number): void {
    if (this.#byId.get(id) === item && item.version === version) return
    this.#byId.delete(item)
    item.id = id
    if (id >= 0) this.#byId.add(item)
    item.version = version
    this.setLost(item, false)
    this.#noteListing(item)
  }

  setLost(item: SyncItem, isLost: boolean): void {
    if (isLost === this.lost.has(item)) return
    toggle(this.lost, item, isLost)
    this.#update(item, isKnown(item))
  }

  setAsked(item: SyncItem, loss: AskedLoss | undefined): void {
    if (loss) this.asked.set(item, loss)
    else if (!this.asked.delete(item)) return
    this.unsaved.add(item)
  }

  /** Whether the planner looks at the item. */
  needsPlan(item: SyncItem): boolean {
    return this.unsettled.has(item) || (!!item.local && this.unselected.has(item.local.parent))
  }

  /** Notes what the listing of a local folder has left out. */
  setGaps(
    item: SyncItem,
    { skipped, unreadable }: Partial<Pick<FolderContents, 'skipped' | 'unreadable'>>,
  ): void {
    Object.assign(item.folder!, { skipped, unreadable })
    toggle(this.incomplete, item, skipped !== undefined || unreadable !== undefined)
  }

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
    // V8 keeps each time in an object of its own, which equal times can share.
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

/** Whether the item is in any of the three trees. */
export function isKnown({ base, local, remote }: SyncItem): boolean {
  return base !== undefined || local !== undefined || remote !== undefined
}

/** Whether the item has the same folder and name on both sides. */
function isAtOnePlace({ local, remote }: SyncItem): boolean {
  return local !== undefined && remote !== undefined && isSamePlace(local, remote)
}

function toggle(items: Set<SyncItem>, item: SyncItem, isMember: boolean): void {
  if (isMember) items.add(item)
  else items.delete(item)
}
