/**
 * Follows the cluster's change feed and invalidates the affected entries in the kernel's caches.
 */

import type { EntryChange, FeedPosition } from '../api-protocol/index.js'
import { delay } from '../base/index.js'
import { type Inode, invalidateListing, isPlacedSince, limitFreshness } from './inodes.js'
import { invalidateName, invalidateTree } from './metadata-cache.js'
import { isNodeAway, type NodeLink } from './node-link.js'
import type { KernelNotice } from './protocol/replies.js'
import type { Tree } from './tree.js'

const RETRY_MS = 250

/** Learns of changes before they are applied to the inode table. */
export interface ChangeObserver {
  changed(change: EntryChange): void
  /** Called if changes after `version` may have been missed. */
  missed(version: number): void
}

/**
 * Applies namespace changes to this mount's inode table, and sends the matching invalidation
 * notices to the kernel.
 */
export class ChangeFollower {
  observer: ChangeObserver | undefined
  readonly #tree: Tree
  readonly #link: NodeLink
  readonly #notify: (notice: KernelNotice) => void

  constructor(tree: Tree, link: NodeLink, notify: (notice: KernelNotice) => void) {
    this.#tree = tree
    this.#link = link
    this.#notify = notify
  }

  /**
   * Follows the change feed until the node link is stopped. Reconnects after errors, and resumes
   * from the last position.
   */
  async run(): Promise<void> {
    const { signal } = this.#link
    const { feed } = this.#tree
    let since: FeedPosition | undefined
    while (!signal.aborted) {
      const client = await this.#link.client()
      try {
        const rights = await client?.access.whoAmI({}, { signal })
        // A feed that resumes is silent until something changes, so don't wait for its first page.
        if (rights !== undefined) feed.connect(this.#tree.topFolders(rights.paths))
        const request = since === undefined ? {} : { since }
        const pages = client?.namespace.followChanges(request, { signal }) ?? []
        for await (const { position, isReset, changes } of pages) {
          if (isReset) this.#forgetAll()
          if (isReset && since !== undefined) this.observer?.missed(since.index)
          for (const change of changes) {
            if (change.kind === 'moved') await this.#lookUpTarget(change)
            this.observer?.changed(change)
            this.apply(change)
          }
          since = position
          feed.reached(position?.index ?? 0, isReset)
        }
      } catch (error) {
        // The next attempt reports the changes that were missed.
        if (client !== undefined && isNodeAway(error)) this.#link.drop(client)
      }
      feed.disconnect()
      await delay(RETRY_MS, { signal }).catch(() => {})
    }
  }

  /**
   * Loads the folders on the path to the destination of a move. Programs may be using the moved
   * entry, and they can only continue to do so if its new ancestors have inodes.
   */
  async #lookUpTarget({ from, path, version }: EntryChange): Promise<void> {
    const { inode } = this.#find(from)
    const isUsed = inode !== undefined && (inode.opened > 0 || inode.facts.kind === 'directory')
    if (!isUsed || isPlacedSince(inode, version)) return
    const tree = this.#tree
    let folder = tree.inodes.root
    try {
      for (const name of tree.namesBelow(path)?.slice(0, -1) ?? [])
        folder = tree.inodes.child(folder, name) ?? (await tree.load(folder, name))
    } catch {
      // The folder has been moved again in the meantime, so the entry is treated as removed.
    }
  }

  /**
   * Applies one change to the inode table, and invalidates what the kernel has cached about the
   * entry and its folder.
   */
  apply({ kind, path, from, version }: EntryChange): void {
    if (kind === 'moved') this.#invalidate(from, kind, version)
    this.#invalidate(path, kind, version)
    if (kind === 'moved') {
      this.#moved(from, path, version)
      return
    }
    const { parent, name, inode } = this.#find(path)
    if (parent === undefined) {
      if (inode !== undefined) this.#changed(inode)
      return
    }
    if (this.#isKnown({ kind, path, version }, inode)) return
    // The name was reused before this notification arrived.
    if (inode !== undefined && isPlacedSince(inode, version + 1)) return
    if (kind === 'changed') {
      if (inode !== undefined) this.#changed(inode)
      // If programs have the file open, the path gets a new inode. Also, the kernel ignores a notice
      // about an inode whose lookup it is still processing, but not one about the name.
      if (inode?.facts.kind === 'directory') return
      this.#notify({ kind: 'entry', parent: parent.node, name, expireOnly: true })
      return
    }
    this.#changed(parent)
    if (inode === undefined) {
      if (kind === 'added') parent.isComplete = false
      return
    }
    if (kind === 'added') this.#changed(inode)
    else this.#remove(inode)
    this.#notify({ kind: 'entry', parent: parent.node, name, expireOnly: kind === 'added' })
  }

  /** Invalidates the server's own cache of a path, and of the folder that contains it. */
  #invalidate(path: string, kind: EntryChange['kind'], version: number): void {
    const tree = this.#tree
    if (kind !== 'changed' && tree.leadsToRoot(path)) this.#forgetAll()
    const names = tree.namesBelow(path)
    if (names === undefined) return
    const { inodes } = tree
    const inode = inodes.find(names)
    const isKnown = this.#isKnown({ kind, path, version }, inode)
    if (inode !== undefined && !isKnown && kind !== 'changed') invalidateTree(inode)
    const parentNames = names.slice(0, -1)
    const parent = inodes.find(parentNames)
    if (parent !== undefined) invalidateListing(parent)
    for (const each of [inode, parent]) if (each !== undefined) limitFreshness(each)
    if (isKnown) return
    if (parent !== undefined)
      invalidateName(parent, names.at(-1) ?? '', { version, isRemoval: kind === 'removed' })
    // The folder's mtime may have changed too.
    const above = inodes.find(names.slice(0, -2))
    if (above !== undefined) invalidateName(above, parentNames.at(-1) ?? '', { version })
  }

  /**
   * Checks whether this mount added or changed an entry itself, has already loaded the change, or
   * is making a newer one.
   */
  #isKnown({ kind, path, version }: Omit<EntryChange, 'from'>, inode: Inode | undefined): boolean {
    if (kind !== 'added' && kind !== 'changed') return false
    if (inode === undefined) return kind === 'added' && this.#tree.creating.has(path)
    return inode.edited !== undefined || inode.facts.version >= version
  }

  #moved(from: string, to: string, version: number): void {
    const source = this.#find(from)
    const target = this.#find(to)
    for (const { parent } of [source, target]) if (parent !== undefined) this.#changed(parent)
    const { inode, parent } = source
    // This mount made the move itself, or has already seen a later state.
    const isKnown = target.inode !== undefined && isPlacedSince(target.inode, version)
    if (target.parent !== undefined && !isKnown) {
      // If this mount is performing the move right now, it already knows both entries.
      if (this.#tree.moving.has(to)) return
      target.parent.isComplete = false
      if (target.inode !== undefined) this.#remove(target.inode)
      const { node } = target.parent
      this.#notify({ kind: 'entry', parent: node, name: target.name, expireOnly: true })
    }
    if (inode === undefined || parent === undefined || isPlacedSince(inode, version)) return
    if (target.parent === undefined || isKnown) this.#remove(inode)
    else {
      this.#tree.inodes.move(inode, target.parent, target.name)
      inode.movedVersion = version
    }
    this.#notify({ kind: 'entry', parent: parent.node, name: source.name, expireOnly: false })
  }

  /**
   * Detaches a removed inode. Also invalidates the attributes of all folders and open files in its
   * subtree, because programs may still be using them.
   */
  #remove(inode: Inode): void {
    const below = [inode]
    for (const each of below) {
      for (const child of each.children?.values() ?? []) below.push(child)
      if (each.opened > 0 || each.facts.kind === 'directory') {
        this.#notify({ kind: 'inode', node: each.node, onlyAttributes: true })
      }
    }
    this.#tree.inodes.detach(inode)
  }

  #find(path: string): { parent?: Inode; name: string; inode?: Inode } {
    const names = this.#tree.namesBelow(path)
    const { inodes } = this.#tree
    if (names === undefined) return { name: '' }
    const name = names.at(-1)
    if (name === undefined) return { name: '', inode: inodes.root }
    const parent = inodes.find(names.slice(0, -1))
    const inode = parent && inodes.child(parent, name)
    return { name, ...(parent && { parent }), ...(inode && { inode }) }
  }

  #changed(inode: Inode): void {
    inode.freshUntil = 0
    const onlyAttributes = inode.facts.kind !== 'file'
    this.#notify({ kind: 'inode', node: inode.node, onlyAttributes })
  }

  /**
   * Invalidates all inodes that belong to the current state, because anything may have changed
   * after a gap in the change feed. Inodes from the history are left alone.
   */
  #forgetAll(): void {
    this.#tree.feed.distrust()
    for (const inode of this.#tree.inodes.values()) {
      if (inode.height > 0) continue
      inode.isComplete = false
      this.#changed(inode)
      if (inode.parent === undefined) continue
      const { node } = inode.parent
      this.#notify({ kind: 'entry', parent: node, name: inode.name, expireOnly: true })
    }
  }
}
