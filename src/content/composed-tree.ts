/**
 * Builds the manifest tree of a composed file from chunks and from whole subtrees of other files.
 *
 * A subtree is shared where it fits. Where it doesn't, at the edges of a change or when it is
 * small, it is replaced by its children. A change therefore creates only a few nodes per level,
 * regardless of the file's size. Nodes stay at least a quarter full, except for the last node of
 * each level and those added with `addLeaf`.
 */
import type { CID } from 'multiformats/cid'
import { type EmitManifest, FileTreeBuilder } from './builders.js'
import { AUTO_CHUNKING, chunkSizeAt } from './chunking.js'
import { cidOf, type Digest, digestOf, kindOf, sha256 } from './cid.js'
import { decodeManifest, encodeManifest } from './codec.js'
import { fileChild, fileRoot } from './file-map.js'
import {
  COMPOSED_CHILDREN_MAX,
  type ComposedNode,
  type FileNode,
  type LoadManifest,
} from './manifest.js'
import { checkComposed, chunksBelow } from './shape.js'

const CHILDREN_MIN = COMPOSED_CHILDREN_MAX / 4

/** A part of a file's tree: either a single chunk, or a manifest with everything below it. */
export interface Subtree {
  digest: Digest
  /** Level of the manifest, or -1 for a chunk. */
  level: number
  sizeBytes: number
  chunks: number
  /** Byte offset of the subtree within the file that it was taken from. */
  offset?: number
  /** True for nodes created by this builder, which are eligible to become the file's root. */
  isNew?: true
}

/** Returns the direct children of a manifest that starts at offset `start` in its file. */
function subtreesOf(node: FileNode, start = 0): Subtree[] {
  let end = start
  return node.digests.map((digest, i) => {
    const offset = end
    const sizeBytes = node.sizesBytes[i]!
    end += sizeBytes
    return { digest, level: node.level - 1, sizeBytes, chunks: chunksBelow(node, i), offset }
  })
}

/**
 * Loads a file's root and returns its direct children. A file without a manifest is returned as a
 * single chunk.
 */
export async function openFile(cid: CID, load: LoadManifest): Promise<Subtree[]> {
  const bytes = await load(cid)
  if (kindOf(cid) === 'manifest') return subtreesOf(fileRoot(decodeManifest(bytes), cid))
  return [{ digest: digestOf(cid), level: -1, sizeBytes: bytes.length, chunks: 1 }]
}

/**
 * Loads the manifest of a subtree and returns its direct children.
 * @throws INVALID_ARGUMENT if the manifest is malformed or doesn't match `subtree`
 */
export async function openSubtree(subtree: Subtree, load: LoadManifest): Promise<Subtree[]> {
  const { digest, offset } = subtree
  const bytes = await load(cidOf('manifest', digest), { offset })
  return subtreesOf(fileChild(decodeManifest(bytes), subtree, undefined), offset)
}

/**
 * Builds the manifests of a composed file from chunks and subtrees that are added in file order.
 */
export class ComposedTreeBuilder {
  readonly #load: LoadManifest
  readonly #emit: EmitManifest
  /** For each level, the children that have not been grouped into a node yet. */
  readonly #levels: Subtree[][] = [[]]
  #sizeBytes = 0
  #chunks = 0

  constructor(load: LoadManifest, emit: EmitManifest) {
    this.#load = load
    this.#emit = emit
  }

  /** Total size, in bytes, of everything added so far. */
  get sizeBytes(): number {
    return this.#sizeBytes
  }

  /** Appends a chunk or subtree. If this returns a promise, await it before the next call. */
  add(part: Subtree): Promise<void> | void {
    this.#sizeBytes += part.sizeBytes
    this.#chunks += part.chunks
    return this.#add(part)
  }

  /**
   * Appends a leaf manifest. Unlike `add`, this shares the manifest no matter how small it is, so
   * it never has to be loaded. If this returns a promise, await it before the next call.
   */
  addLeaf(leaf: Subtree & { level: 0 }): Promise<void> | void {
    this.#sizeBytes += leaf.sizeBytes
    this.#chunks += leaf.chunks
    if (this.#levels[0]!.length > 0) return this.#close(0).then(() => this.#push(leaf))
    const leaves = this.#levels[1]
    if (leaves === undefined || leaves.length + 1 === 2 * COMPOSED_CHILDREN_MAX) {
      return this.#push(leaf)
    }
    leaves.push(leaf)
  }

  /** Appends the same part `times` times. The cost is logarithmic in `times`. */
  async addRepeated(part: Subtree, times: number): Promise<void> {
    let left = times
    if (left >= 2 * COMPOSED_CHILDREN_MAX) {
      const node = await this.#node(Array(COMPOSED_CHILDREN_MAX).fill(part))
      await this.addRepeated(node, Math.floor(left / COMPOSED_CHILDREN_MAX))
      left %= COMPOSED_CHILDREN_MAX
    }
    for (; left > 0; left--) await this.add(part)
  }

  #add(part: Subtree): Promise<void> | void {
    const chunks = this.#levels[0]!
    if (part.level >= 0) return this.#addSubtree(part)
    if (chunks.length + 1 === 2 * COMPOSED_CHILDREN_MAX) return this.#push(part)
    chunks.push(part)
  }

  async #addSubtree(part: Subtree): Promise<void> {
    if (await this.#fits(part)) return this.#push(part)
    for (const child of await openSubtree(part, this.#load)) await this.#add(child)
  }

  /**
   * Checks whether a subtree can be shared unchanged. As a side effect, groups the pending children
   * that precede it into nodes, if there are enough of them.
   */
  async #fits({ level, chunks }: Subtree): Promise<boolean> {
    if (chunks < CHILDREN_MIN ** (level + 1)) return false
    for (let below = 0; below <= level && below < this.#levels.length; below++) {
      const { length } = this.#levels[below]!
      if (length > 0 && length < CHILDREN_MIN) return false
      if (length > 0) await this.#close(below)
    }
    return true
  }

  async #push(part: Subtree): Promise<void> {
    const level = part.level + 1
    while (this.#levels.length <= level) this.#levels.push([])
    const children = this.#levels[level]!
    children.push(part)
    if (children.length < 2 * COMPOSED_CHILDREN_MAX) return
    await this.#push(await this.#node(children.splice(0, COMPOSED_CHILDREN_MAX)))
  }

  /** Groups all pending children of a level into one node, or into two evenly filled nodes. */
  async #close(level: number): Promise<void> {
    const children = this.#levels[level]!.splice(0)
    const nodes = Math.ceil(children.length / COMPOSED_CHILDREN_MAX)
    const length = Math.ceil(children.length / nodes)
    for (let from = 0; from < children.length; from += length) {
      await this.#push(await this.#node(children.slice(from, from + length)))
    }
  }

  async #node(children: readonly Subtree[]): Promise<Subtree> {
    const node: ComposedNode = {
      type: 'composed',
      level: children[0]!.level + 1,
      digests: children.map(({ digest }) => digest),
      sizesBytes: children.map(({ sizeBytes }) => sizeBytes),
      chunkCounts: children.map(({ chunks }) => chunks),
      sizeBytes: children.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
      chunks: children.reduce((sum, { chunks }) => sum + chunks, 0),
    }
    // Never emit a manifest that a decoder would reject.
    checkComposed(node)
    const bytes = encodeManifest(node)
    const digest = sha256(bytes)
    await this.#emit({ digest, bytes })
    const { level, sizeBytes, chunks } = node
    return { digest, level, sizeBytes, chunks, isNew: true }
  }

  /**
   * Emits the remaining manifests, ending with the root. A file that is empty or consists of one
   * short chunk gets an ordinary file manifest, because its whole-file hash is known.
   */
  async finish(): Promise<{ cid: CID; sizeBytes: number; chunks: number }> {
    const sizeBytes = this.#sizeBytes
    const chunks = this.#chunks
    if (chunks === 0 || (chunks === 1 && sizeBytes <= chunkSizeAt(AUTO_CHUNKING, 0))) {
      const file = new FileTreeBuilder(AUTO_CHUNKING, this.#emit)
      const [chunk] = this.#levels[0]!
      if (chunk !== undefined) await file.add(chunk.digest, sizeBytes)
      return file.finish(chunk?.digest ?? sha256(new Uint8Array(0)))
    }
    for (let level = 0; ; level++) {
      const children = this.#levels[level]!
      const [root] = children
      const isTop = level === this.#levels.length - 1
      if (isTop && children.length === 1 && root?.isNew) {
        return { cid: cidOf('manifest', root.digest), sizeBytes, chunks }
      }
      if (children.length > 0) await this.#close(level)
    }
  }
}
