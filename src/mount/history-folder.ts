/**
 * The virtual `.history` folder. It has one timestamped subfolder for each retained state of the
 * mounted folder.
 */

import type { Block } from '../api-protocol/index.js'
import { ErrnoError } from './errors.js'
import type { Inode } from './inodes.js'
import type { ListedEntry } from './metadata-cache.js'
import type { NodeLink } from './node-link.js'
import { factsOf, HISTORY_NAME, type Tree } from './tree.js'

/**
 * Maximum number of retained states listed in `.history`. Older states can still be opened by
 * timestamp.
 */
const LISTED_MAX = 1000

/** Resolves and lists the timestamped subfolders of `.history`. */
export class HistoryFolder {
  readonly folder: Inode
  readonly #tree: Tree
  readonly #link: NodeLink
  readonly #path: string

  /**
   * Adds the `.history` inode to the root of `tree`.
   * @param path the cluster path that is mounted
   */
  constructor(tree: Tree, link: NodeLink, path: string) {
    this.#tree = tree
    this.#link = link
    this.#path = path
    const { root } = tree.inodes
    this.folder = tree.inodes.put(root, HISTORY_NAME, { ...root.facts, mode: 0o555 })
    // Keep the inode for the lifetime of the mount, even if the kernel forgets it.
    this.folder.lookups = 1
  }

  /**
   * Returns the inode of the mounted folder as it was at a given time.
   * @param name a date or timestamp in UTC
   * @throws ENOENT if no state from that time is retained
   */
  async lookUp(name: string): Promise<Inode> {
    const time = timeOf(name)
    if (time === undefined) throw new ErrnoError('ENOENT')
    const known = this.#tree.inodes.child(this.folder, name)
    if (known !== undefined) return known
    return await this.#link.call(async (client, options) => {
      const { block } = await client.history.showBlock({ block: time }, options)
      if (block === undefined) throw new ErrnoError('ENOENT')
      const at = { path: this.#path, at: block.height, stale: true }
      const { entry } = await client.namespace.statPath(at, options)
      if (entry === undefined) throw new ErrnoError('ENOENT')
      return this.#tree.inodes.put(this.folder, name, factsOf(entry), block.height)
    })
  }

  /** Lists the most recent retained states in chronological order. */
  readonly load = async (after: string, limit: number): Promise<ListedEntry[]> => {
    const blocks: Block[] = []
    await this.#link.call(async (client, options) => {
      blocks.length = 0
      const pages = client.history.listBlocks({ limit: LISTED_MAX }, options)
      for await (const page of pages) blocks.push(...page.blocks)
    })
    const names = [...new Set(blocks.map(({ time }) => nameOf(time)))].sort()
    const { facts } = this.folder
    return names
      .filter((name) => name > after)
      .slice(0, limit)
      .map((name) => ({ name, facts }))
  }
}

function timeOf(name: string): string | undefined {
  if (!/^\d{4}-\d\d-\d\d(T\d\d:\d\d(:\d\d)?Z?)?$/.test(name)) return undefined
  const withTime = name.includes('T') ? name : `${name}T00:00`
  const time = new Date(withTime.endsWith('Z') ? withTime : `${withTime}Z`)
  return Number.isNaN(time.getTime()) ? undefined : time.toISOString()
}

/**
 * Returns the folder name for a block's time. Rounds up to a whole second, because a name resolves
 * to the last state at or before that time.
 */
function nameOf(time: string): string {
  const second = Math.ceil(Date.parse(time) / 1000) * 1000
  return new Date(second).toISOString().replace('.000Z', 'Z')
}
