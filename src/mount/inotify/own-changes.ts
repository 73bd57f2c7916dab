/**
 * Tells the changes that were made through this mount from all others. The kernel has already
 * raised their events, and a watcher that reacts by changing the file would otherwise never stop.
 */
import { type Inode, isPlacedSince } from '../inodes.js'
import { writesWith } from '../open-handles.js'
import type { FuseRequest } from '../protocol/request.js'
import type { Tree } from '../tree.js'
import type { NameInFolder } from './actor.js'

/** Time, in milliseconds, for which the change feed is expected to report a removal. */
const EXPECT_MS = 10_000

const keyOf = (node: number, name: string) => `${node}/${name}`

/** Remembers what programs have recently changed through this mount. */
export class OwnChanges {
  readonly #tree: Tree
  readonly #modified = new WeakSet<Inode>()
  /** The names with a request in progress. The feed may report a change before its reply. */
  readonly #running = new Map<string, Promise<unknown>>()
  /** The names that were removed or renamed, and how often. The oldest come first. */
  readonly #removed = new Map<string, { count: number; untilMs: number }>()

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** Takes note of a request that the file system has started to handle. */
  observe(request: FuseRequest, reply: Promise<unknown>): void {
    switch (request.operation) {
      case 'unlink':
      case 'rmdir':
        this.#removing(keyOf(request.node, request.name), reply)
        break
      case 'rename':
        this.#removing(keyOf(request.node, request.from), reply)
        this.#modifying(request.toNode, request.to, reply)
        break
      case 'create':
      case 'mknod':
      case 'mkdir':
      case 'symlink':
      case 'link':
        this.#modifying(request.node, request.name, reply)
        break
      case 'open':
      case 'setattr':
      case 'setxattr':
      case 'removexattr': {
        if (request.operation === 'open' && !writesWith(request.flags)) break
        const inode = this.#tree.inodes.get(request.node)
        if (inode?.parent !== undefined) this.#modifying(inode.parent.node, inode.name, reply)
      }
    }
  }

  /** Checks whether this mount gave the entry its `version`, or has overwritten that since. */
  hasModified({ folder, name }: NameInFolder, version: number): boolean {
    if (this.#running.has(keyOf(folder.node, name))) return true
    const inode = this.#tree.inodes.child(folder, name)
    if (inode === undefined || !this.#modified.has(inode)) return false
    if (inode.edited !== undefined || isPlacedSince(inode, version)) return true
    this.#modified.delete(inode)
    return false
  }

  /** Checks whether this mount has removed or renamed the entry. Each removal counts once. */
  takeRemoval({ folder, name }: NameInFolder): boolean {
    const key = keyOf(folder.node, name)
    return (this.#removed.get(key)?.untilMs ?? 0) > performance.now() && this.#uncount(key)
  }

  /** Stops expecting removals of a name that somebody else has created again. */
  forgetRemovals({ folder, name }: NameInFolder): void {
    this.#removed.delete(keyOf(folder.node, name))
  }

  #modifying(node: number, name: string, reply: Promise<unknown>): void {
    const { inodes } = this.#tree
    const key = keyOf(node, name)
    this.#running.set(key, reply)
    const ended = () => {
      if (this.#running.get(key) === reply) this.#running.delete(key)
      const inode = inodes.get(node)?.children?.get(name)
      if (inode !== undefined) this.#modified.add(inode)
    }
    reply.then(ended, ended)
  }

  #removing(key: string, reply: Promise<unknown>): void {
    const now = performance.now()
    // The feed never reports the removal of a file that was not committed.
    for (const [old, { untilMs }] of this.#removed) {
      if (untilMs > now) break
      this.#removed.delete(old)
    }
    const count = (this.#removed.get(key)?.count ?? 0) + 1
    this.#removed.delete(key)
    this.#removed.set(key, { count, untilMs: now + EXPECT_MS })
    reply.catch(() => this.#uncount(key))
  }

  #uncount(key: string): boolean {
    const removed = this.#removed.get(key)
    if (removed !== undefined && --removed.count === 0) this.#removed.delete(key)
    return removed !== undefined
  }
}
