/** Defines the actions and corrections that make up a plan, and their effects on the tree. */
import {
  changed,
  type ItemPlace,
  isExecutable,
  isSameContent,
  isSameEntry,
  isSamePlace,
  otherSide,
  placedAt,
  type Side,
  type SyncEntry,
  type SyncItem,
  withExecutable,
} from './entry.js'
import type { SyncTree } from './tree.js'

/** A change to the local folder or the cluster. `side` is the side that changes. */
export type SyncAction = { item: SyncItem; side: Side } & (
  | {
      /**
       * The kind of change.
       *
       * - `create`, `update`: copies the item from the other side
       * - `repair`: uploads a file again because the cluster has lost its content
       * - `attributes`: sets the modification time and the executable bit
       * - `remove`: moves a local item to the local trash, or removes a remote item with everything
       *   below it
       * - `evict`: deletes the local copy of an item that is not selected
       */
      type: 'create' | 'update' | 'repair' | 'attributes' | 'remove' | 'evict'
    }
  /**
   * `conflict` renames a file and turns it into a separate item, so that the other side's file can
   * take its name.
   */
  | { type: 'move' | 'conflict'; to: ItemPlace }
)

/** Checks whether an action copies the item from the other side. */
export function isTransfer({ type }: SyncAction): boolean {
  return type === 'create' || type === 'update' || type === 'repair'
}

/** A change to the sync tree that does not touch any files. */
export type Correction =
  /** Merges a local item and a remote item that have the same path into one item. */
  | { type: 'join'; local: SyncItem; remote: SyncItem }
  /**
   * Corrections that apply to a single item.
   *
   * - `agree`: makes whatever is equal on both sides the new base
   * - `forget`: drops the base, so that it cannot cause a removal or replacement
   * - `yield`: abandons a local move in favour of the remote location
   * - `split`: turns the local item and its descendants into new items, and leaves the remote item
   *   unchanged
   * - `unlist`: drops the known contents of a remote folder that is not synced
   */
  | { type: 'agree' | 'forget' | 'yield' | 'split' | 'unlist'; item: SyncItem }

/** Applies one of a plan's corrections to the tree, without touching any file. */
export function correct(tree: SyncTree, correction: Correction): void {
  if (correction.type === 'join') {
    join(tree, correction.local, correction.remote)
    return
  }
  const { type, item } = correction
  if (type === 'agree') tree.setBase(item, agreedEntry(item))
  else if (type === 'forget') tree.setBase(item, undefined)
  else if (type === 'yield') tree.setBase(item, placedAt(item.base!, item.local!))
  else if (type === 'split') split(tree, item, item.local!.parent)
  else {
    for (const child of tree.children(item, 'remote')) tree.drop(child, 'remote')
    tree.setListed(item, 0)
  }
}

/**
 * Merges a local-only item and a remote-only item. At most one of them has a base, in which case
 * that item survives.
 */
function join(tree: SyncTree, local: SyncItem, remote: SyncItem): void {
  const [from, to, side] = remote.base
    ? [local, remote, 'local' as const]
    : [remote, local, 'remote' as const]
  const entry = from[side]
  tree.set(from, side, undefined)
  tree.set(to, side, entry)
  if (side === 'local') takeLocalFacts(tree, from, to)
  else tree.setVersion(to, from.id, from.version)
  if (side === 'remote' && from.folder) tree.setListed(to, from.folder.listedVersion)
  for (const child of tree.children(from, side)) {
    if (child.base?.parent === from) tree.setBase(child, changed(child.base, { parent: to }))
    tree.set(child, side, changed(child[side]!, { parent: to }))
  }
}

function split(tree: SyncTree, item: SyncItem, parent: SyncItem): void {
  const [copy, entry] = [tree.newItem(item.folder !== undefined), item.local!]
  tree.set(item, 'local', undefined)
  tree.setBase(item, undefined)
  tree.set(copy, 'local', changed(entry, { parent }))
  takeLocalFacts(tree, item, copy)
  for (const child of tree.children(item, 'local')) split(tree, child, copy)
}

function takeLocalFacts(tree: SyncTree, from: SyncItem, to: SyncItem): void {
  to.inode = from.inode
  to.diskMtimeMs = from.diskMtimeMs
  to.ctimeMs = from.ctimeMs
  if (from.folder) tree.setGaps(to, from.folder)
}

/**
 * Returns the item's base, updated with every property on which both sides agree. The item must
 * exist on both sides.
 */
export function agreedEntry({ base: before, local, remote }: SyncItem): SyncEntry | undefined {
  if (isSameEntry(local!, remote!)) return remote
  const hasSameContent = isSameContent(local!, remote!)
  if (before === undefined && !hasSameContent) return undefined
  // With this initial base, the cluster's location and time win, and so does a set executable bit.
  const base = before ?? changed(local!, { mode: withExecutable(local!.mode, false) })
  const { parent, name } = isSamePlace(local!, remote!) ? remote! : base
  return changed(hasSameContent ? remote! : base, {
    parent,
    name,
    mode: (isExecutable(local!) === isExecutable(remote!) ? remote! : base).mode,
    mtimeMs: (local!.mtimeMs === remote!.mtimeMs ? remote! : base).mtimeMs,
  })
}

/**
 * Returns the entry that a `create`, `update`, `repair` or `attributes` action should produce on
 * its side.
 */
export function wantedEntry({ type, item, side }: SyncAction): SyncEntry {
  const source = item[otherSide(side)]!
  const own = item[side]
  if (own === undefined) return source
  if (type === 'repair') return changed(own, { cid: source.cid })
  if (own.kind !== 'file' || source.kind !== 'file') return placedAt(source, own)
  const { base = own, local = own, remote = own } = item
  const mode = withExecutable(
    own.mode,
    isExecutable(isExecutable(remote) === isExecutable(base) ? local : remote),
  )
  if (type === 'update') return changed(source, { parent: own.parent, name: own.name, mode })
  return changed(own, { mode, mtimeMs: (remote.mtimeMs === base.mtimeMs ? local : remote).mtimeMs })
}

/**
 * Updates the tree to reflect a completed action.
 *
 * @returns the item that holds the changed entry, which is a new item after a local `conflict`
 */
export function recordAction(tree: SyncTree, action: SyncAction): SyncItem {
  const { item, side } = action
  if (action.type === 'remove' || action.type === 'evict') {
    const gone = tree.subtree(item, side)
    tree.drop(item, side)
    for (const each of gone) tree.setBase(each, undefined)
    return item
  }
  const entry = 'to' in action ? placedAt(item[side]!, action.to) : wantedEntry(action)
  tree.set(item, side, entry)
  if (side === 'remote' && isTransfer(action)) tree.setLost(item, false)
  if (action.type === 'conflict') {
    const [copy, { local }] = [tree.newItem(false), item]
    tree.set(item, 'local', undefined)
    tree.set(copy, 'local', local)
    takeLocalFacts(tree, item, copy)
    return side === 'local' ? copy : item
  }
  if (item.local && item.remote) tree.setBase(item, agreedEntry(item))
  return item
}
