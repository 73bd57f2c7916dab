/**
 * A patch contains the blocks of a changed file that its base lacks. It is a composed file: the first chunk has the
 * packed manifests, and the new chunks follow. See docs/decisions/0075-coded-files-get-patches.md.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, toDpsError } from '../base/index.js'
import { MAX_CHUNK_BYTES } from './chunking.js'
import { cidOf, compareDigests, type Digest, digestKey, sha256 } from './cid.js'
import type { ComposeStore } from './compose.js'
import { ComposedTreeBuilder, openFile, openSubtree, type Subtree } from './composed-tree.js'
import { packManifests, unpackManifests } from './erasure/stripe-map.js'
import { FileMap, fileChunks } from './file-map.js'
import type { LoadManifest } from './manifest.js'

export interface PatchOptions extends AbortOptions {
  /** The most bytes of new chunks. */
  bytesMax: number
}

/** The blocks that a patch has, by the keys of their digests. */
export interface PatchBlocks {
  manifests: Map<string, Uint8Array>
  chunks: Set<string>
}

/**
 * Stores the patch from which a file can be read together with its base. Reads only the manifests that differ, and no
 * chunks. A block that the base has at another offset counts as new.
 *
 * @param store loads the manifests of both files
 * @returns undefined if the files differ too much
 */
export async function buildPatch(
  { cid, base }: { cid: CID; base: CID },
  store: ComposeStore,
  options: PatchOptions,
): Promise<{ cid: CID; sizeBytes: number } | undefined> {
  const difference = new Difference(base, store.load, options)
  if (!(await difference.find(cid))) return undefined
  const packed = packManifests(difference.manifests)
  if (packed.length > MAX_CHUNK_BYTES) return undefined
  const tree = new ComposedTreeBuilder(store.load, store.emit)
  try {
    const digest = await store.addChunk(packed)
    await tree.add({ digest, level: -1, sizeBytes: packed.length, chunks: 1 })
    for (const chunk of difference.chunks) await tree.add(chunk)
    return await tree.finish()
  } catch (error) {
    // The new chunks are too short for a composed file.
    if (toDpsError(error).code === 'INVALID_ARGUMENT') return undefined
    throw error
  } finally {
    await store.settled?.()
  }
}

/** Loads the manifests of a patch and its first chunk. */
export async function readPatch(cid: CID, load: LoadManifest): Promise<PatchBlocks> {
  const blocks: PatchBlocks = { manifests: new Map(), chunks: new Set() }
  for await (const { digest, offset } of fileChunks(cid, (block) => load(block))) {
    if (offset > 0) {
      blocks.chunks.add(digestKey(digest))
      continue
    }
    for (const bytes of unpackManifests(await load(cidOf('chunk', digest)))) {
      blocks.manifests.set(digestKey(sha256(bytes)), bytes)
    }
  }
  return blocks
}

/** The blocks of a file that its base doesn't have at the same offsets, each once. */
class Difference {
  readonly manifests: Uint8Array[] = []
  readonly chunks: Subtree[] = []
  readonly #base: FileMap
  readonly #load: LoadManifest
  readonly #options: PatchOptions
  readonly #seen = new Set<string>()
  #manifestBytes = 0
  #chunkBytes = 0

  constructor(base: CID, load: LoadManifest, options: PatchOptions) {
    this.#base = new FileMap(base, load)
    this.#options = options
    this.#load = async (cid, where) => {
      const bytes = await load(cid, where)
      this.manifests.push(bytes)
      this.#manifestBytes += bytes.length
      return bytes
    }
  }

  /** @returns false if there are too many */
  async find(cid: CID): Promise<boolean> {
    return this.#add(await openFile(cid, this.#load))
  }

  async #add(subtrees: readonly Subtree[]): Promise<boolean> {
    const { signal, bytesMax } = this.#options
    for (const subtree of subtrees) {
      signal?.throwIfAborted()
      const key = digestKey(subtree.digest)
      if (this.#seen.has(key) || isSame(await this.#inBase(subtree), subtree.digest)) continue
      this.#seen.add(key)
      if (subtree.level < 0) {
        this.chunks.push(subtree)
        this.#chunkBytes += subtree.sizeBytes
      } else if (!(await this.#add(await openSubtree(subtree, this.#load)))) return false
      if (this.#chunkBytes > bytesMax || this.#manifestBytes > MAX_CHUNK_BYTES) return false
    }
    return true
  }

  /** The block of the base that has the same level and contains the same offset. */
  async #inBase({ level, offset = 0 }: Subtree): Promise<Digest | undefined> {
    const parent = await this.#base.nodeAt(offset, level + 1)
    return parent?.level === level + 1 ? parent.child(parent.indexAt(offset)).digest : undefined
  }
}

function isSame(a: Digest | undefined, b: Digest): boolean {
  return a !== undefined && compareDigests(a, b) === 0
}
