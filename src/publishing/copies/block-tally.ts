/** Adds up the distinct blocks of a changing set of files and folders. */
import type { CID } from 'multiformats/cid'
import { DpsError } from '../../base/index.js'
import {
  type ChunkKind,
  type Digest,
  decodeManifest,
  digestKey,
  digestOf,
  formatCid,
  kindOf,
  manifestChildren,
} from '../../content/index.js'
import { getIfIntact } from '../../read/index.js'
import type { ChunkStore } from '../../store/index.js'

export interface TalliedBlock {
  digest: Digest
  kind: ChunkKind
}

/**
 * Reference counts in memory. A tree that is added or removed is read only down to the manifests that
 * it shares with the others, so the work follows the change. Calls must not overlap.
 */
export class BlockTally {
  readonly #store: Pick<ChunkStore, 'get' | 'info'>
  readonly #roots = new Map<string, CID>()
  readonly #blocks = new Map<string, { references: number; bytes: number; isExpanded: boolean }>()
  #bytes = 0

  constructor(store: Pick<ChunkStore, 'get' | 'info'>) {
    this.#store = store
  }

  /** Checks whether a block is below one of the roots. */
  has(block: TalliedBlock): boolean {
    return this.#blocks.has(blockKey(block))
  }

  /**
   * Replaces the roots, and returns the total size in bytes of their stored blocks. The sizes come from
   * the store, because a manifest may lie about them.
   */
  async count(cids: readonly CID[]): Promise<number> {
    const wanted = new Map(cids.map((cid) => [formatCid(cid), cid]))
    try {
      // Adding comes first, so that what a new version shares with the old one is not read.
      for (const [key, cid] of wanted) if (!this.#roots.has(key)) await this.#add(key, cid)
      for (const [key, cid] of this.#roots) {
        if (wanted.has(key) || (await this.#remove(key, cid))) continue
        this.#clear()
        return await this.count(cids)
      }
    } catch (error) {
      this.#clear()
      throw error
    }
    return this.#bytes
  }

  #clear(): void {
    this.#roots.clear()
    this.#blocks.clear()
    this.#bytes = 0
  }

  async #add(key: string, cid: CID): Promise<void> {
    this.#roots.set(key, cid)
    const todo: TalliedBlock[][] = [[{ digest: digestOf(cid), kind: kindOf(cid) }]]
    for (let blocks = todo.pop(); blocks !== undefined; blocks = todo.pop()) {
      const fresh = blocks.flatMap((block) => {
        const entry = this.#blocks.get(blockKey(block)) ?? {
          references: 0,
          bytes: 0,
          isExpanded: false,
        }
        this.#blocks.set(blockKey(block), entry)
        return entry.references++ === 0 ? { block, entry } : []
      })
      const infos = await this.#store.info(fresh.map(({ block }) => block.digest))
      for (const [i, { block, entry }] of fresh.entries()) {
        entry.bytes = infos[i]?.sizeBytes ?? 0
        this.#bytes += entry.bytes
        const children = block.kind === 'manifest' ? await this.#children(block) : undefined
        entry.isExpanded = children !== undefined
        if (children !== undefined) todo.push(children)
      }
    }
  }

  /** Returns false if a manifest is gone, so that its references can't be subtracted. */
  async #remove(key: string, cid: CID): Promise<boolean> {
    this.#roots.delete(key)
    const todo: TalliedBlock[] = [{ digest: digestOf(cid), kind: kindOf(cid) }]
    for (let block = todo.pop(); block !== undefined; block = todo.pop()) {
      const entry = this.#blocks.get(blockKey(block))!
      if (--entry.references > 0) continue
      this.#blocks.delete(blockKey(block))
      this.#bytes -= entry.bytes
      const children = entry.isExpanded ? await this.#children(block) : []
      if (children === undefined) return false
      for (const child of children) todo.push(child)
    }
    return true
  }

  async #children({ digest }: TalliedBlock): Promise<TalliedBlock[] | undefined> {
    const bytes = await getIfIntact(this.#store, digest, undefined)
    try {
      return bytes && [...manifestChildren(decodeManifest(bytes))]
    } catch (error) {
      if (error instanceof DpsError) return undefined
      throw error
    }
  }
}

/** Includes the kind, because a manifest that is listed as a chunk doesn't keep its children. */
export function blockKey({ digest, kind }: TalliedBlock): string {
  return (kind === 'manifest' ? 'm' : 'c') + digestKey(digest)
}
