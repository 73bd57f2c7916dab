/** What a plan consists of, and what each part of it does to the tree. */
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

/** A change of the disk or the cluster. `side` is the one that changes. */
export type SyncAction = { item: SyncItem; side: Side } & (
  | {
      /**
       * - `create`, `update`: copies the item from the other side
       * - `repair`: uploads a file again whose bytes the cluster has lost
       * - `attributes`: sets the time and the executable bit
       * - `remove`: a local item goes to the local trash; a remote folder goes with everything below it
       * - `evict`: deletes the local copy of an item that is not selected
       */
      type: 'create' | 'update' | 'repair' | 'attributes' | 'remove' | 'evict'
    }
  /** `conflict` moves a file away and makes it an item of its own, so that the other side's file can take its name. */
  | { type: 'move' | 'conflict'; to: ItemPlace }
)

/** Whether the action copies the item from the other side. */
export function isTransfer({ type }: SyncAction): boolean {
  return type === 'create' || type === 'update' || type === 'repair'
}

/** A change of the tree alone. */
export type Correction =
  /** A local and a remote item with the same path become one. */
  | { type: 'join'; local: SyncItem; remote: SyncItem }
  /**
   * - `agree`: what is equal on both sides becomes the base
   * - `forget`: drops the base, so that nothing is removed or replaced because of it
   * - `yield`: gives up a local move
   * - `split`: makes the local item, with all below it, a new one. The remote item stays as it is
   * - `unlist`: drops what is known below a remote folder that is not synced
   */
  | { type: 'agree' | 'forget' | 'yield' | 'split' | 'unlist'; item: SyncItem }

/** Applies a correction of a plan. It changes only the tree, and no file. */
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

/** The item that has a base stays. At most one of the two has one. */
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

/** The base with everything that is equal on both sides. Both must have the item. */
export function agreedEntry({ base: before, local, remote }: SyncItem): SyncEntry | undefined {
  if (isSameEntry(local!, remote!)) return remote
  const hasSameContent = isSameContent(local!, remote!)
  if (before === undefined && !hasSameContent) return undefined
  // With such a first base, the cluster's place and time win, and so does an executable bit.
  const base = before ?? changed(local!, { mode: withExecutable(local!.mode, false) })
  const { parent, name } = isSamePlace(local!, remote!) ? remote! : base
  return changed(hasSameContent ? remote! : base, {
    parent,
    name,
    mode: (isExecutable(local!) === isExecutable(remote!) ? remote! : base).mode,
    mtimeMs: (local!.mtimeMs === remote!.mtimeMs ? remote! : base).mtimeMs,
  })
}

/** The entry that `create`, `update`, `repair` or `attributes` gives to its side. */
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
 * Changes the tree as the action has changed its side.
 *
 * @returns the item that has the changed entry. It is a new one after a local `conflict`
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
