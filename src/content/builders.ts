/**
 * Builds trees of manifests in one pass, while the children become known. Each node is filled from
 * the left, and is emitted when the next child doesn't fit. So only one node for each level is in
 * memory.
 */
import type { CID } from 'multiformats/cid'
import { assert, DpsError } from '../base/index.js'
import {
  type Chunking,
  checkChunking,
  chunkBytesMax,
  chunkSizeAt,
  effectiveChunking,
  MAX_CONTENT_BYTES,
} from './chunking.js'
import { cidOf, DIGEST_BYTES, type Digest, sha256 } from './cid.js'
import { checkEntry, checkOrder, encodeManifest } from './codec.js'
import {
  type DirectoryChild,
  type DirectoryEntry,
  type DirectoryNode,
  type FileNode,
  type FileRoot,
  MANIFEST_CHILDREN_MAX,
  type Manifest,
  type ManifestBlock,
} from './manifest.js'
import { checkFileRoot } from './shape.js'
import { childBytes, directoryEntryBytes, hasRoom } from './sizes.js'

/** Stores a manifest. The builder waits for it before it continues. */
export type EmitManifest = (block: ManifestBlock) => Promise<void> | void

function blockOf(manifest: Manifest): ManifestBlock {
  const bytes = encodeManifest(manifest)
  return { digest: sha256(bytes), bytes }
}

class FileLevel {
  digests: Digest[] = []
  sizesBytes: number[] = []
  sizeBytes = 0
  chunks = 0

  push(digest: Digest, sizeBytes: number, chunks: number): void {
    this.digests.push(digest)
    this.sizesBytes.push(sizeBytes)
    this.sizeBytes += sizeBytes
    this.chunks += chunks
  }

  get full(): boolean {
    return this.digests.length === MANIFEST_CHILDREN_MAX
  }

  /** Returns the node, and empties the level for the next one. */
  take(level: number, root?: FileRoot): FileNode {
    const { digests, sizesBytes, sizeBytes, chunks } = this
    this.digests = []
    this.sizesBytes = []
    this.sizeBytes = 0
    this.chunks = 0
    const rest = { digests, sizesBytes, sizeBytes, chunks, ...(root && { root }) }
    return level === 0
      ? { type: 'file-leaf', level, ...rest }
      : { type: 'file-index', level, ...rest }
  }
}

/**
 * Builds the manifests of one file.
 *
 * If `add` returns a promise, await it before the next call. The builder can't be used after an
 * error.
 */
export class FileTreeBuilder {
  readonly #chunking: Chunking
  readonly #emit: EmitManifest
  readonly #levels: FileLevel[] = [new FileLevel()]
  #sizeBytes = 0
  #chunks = 0
  #lastBytes = 0
  #finished = false

  /**
   * @param chunking the parameters that the chunks were cut with. The manifest records only those
   * that had an effect on this content.
   * @throws INVALID_ARGUMENT if the chunking is not allowed in a manifest
   */
  constructor(chunking: Chunking, emit: EmitManifest) {
    this.#chunking = checkChunking(chunking)
    this.#emit = emit
  }

  /**
   * Adds the next chunk. If a manifest is full, it is emitted first.
   * @param digest copied
   * @throws INVALID_ARGUMENT if the content becomes larger than 256 TiB
   */
  add(digest: Digest, sizeBytes: number): Promise<void> | void {
    assert(!this.#finished, 'a chunk was added to a finished file')
    assert(digest.length === DIGEST_BYTES, `a digest of ${digest.length} bytes`)
    this.#checkSize(sizeBytes)
    this.#sizeBytes += sizeBytes
    this.#chunks++
    this.#lastBytes = sizeBytes
    // Copied, because callers pass views on buffers that they keep or reuse.
    const own = digest.slice()
    const leaf = this.#levels[0]!
    if (!leaf.full) return leaf.push(own, sizeBytes, 1)
    return this.#flush(0).then(() => leaf.push(own, sizeBytes, 1))
  }

  // Decoders reject a manifest with chunk lengths that its chunker doesn't produce.
  #checkSize(sizeBytes: number): void {
    const most = chunkBytesMax(this.#chunking)
    assert(sizeBytes > 0 && sizeBytes <= most, `a chunk of ${sizeBytes} bytes, ${most} at most`)
    if (this.#sizeBytes + sizeBytes > MAX_CONTENT_BYTES) {
      throw new DpsError('INVALID_ARGUMENT', `content larger than ${MAX_CONTENT_BYTES} bytes`)
    }
    const chunking = this.#chunking
    if (chunking.kind === 'fixed') {
      assert(sizeBytes <= chunkSizeAt(chunking, this.#sizeBytes), `chunk of ${sizeBytes} bytes`)
    }
    if (this.#chunks === 0) return
    const least =
      chunking.kind === 'fixed'
        ? chunkSizeAt(chunking, this.#sizeBytes - this.#lastBytes)
        : chunking.minBytes
    assert(this.#lastBytes >= least, `a chunk of ${this.#lastBytes} bytes before the last`)
  }

  /** Emits the node of a level, and adds it to the level above. */
  async #flush(index: number): Promise<void> {
    const node = this.#levels[index]!.take(index)
    if (this.#levels[index + 1]?.full) await this.#flush(index + 1)
    const block = blockOf(node)
    await this.#emit(block)
    let above = this.#levels[index + 1]
    if (above === undefined) {
      above = new FileLevel()
      this.#levels.push(above)
    }
    above.push(block.digest, node.sizeBytes, node.chunks)
  }

  /**
   * Emits the remaining manifests, the root last.
   * @param wholeSha256 sha2-256 of the whole content
   */
  async finish(wholeSha256: Digest): Promise<{ cid: CID; sizeBytes: number; chunks: number }> {
    assert(!this.#finished, 'a file was finished twice')
    this.#finished = true
    // The loop can add a level, if the top one is full.
    for (let index = 0; index < this.#levels.length - 1; index++) await this.#flush(index)
    const sizeBytes = this.#sizeBytes
    const chunks = this.#chunks
    const root: FileRoot = {
      sha256: wholeSha256.slice(),
      ...(chunks > 0 && { chunking: effectiveChunking(this.#chunking, sizeBytes) }),
    }
    const top = this.#levels.length - 1
    const node = this.#levels[top]!.take(top, root)
    // Decoders must accept every file_id that is returned.
    checkFileRoot(node, root)
    const block = blockOf(node)
    await this.#emit(block)
    return { cid: cidOf('manifest', block.digest), sizeBytes, chunks }
  }
}

class DirectoryLevel<Item> {
  items: Item[] = []
  bytes = 0
  sizeBytes = 0
  entries = 0
}

/**
 * Builds the manifests of one directory. If `add` returns a promise, await it before the next call.
 */
export class DirectoryTreeBuilder {
  readonly #emit: EmitManifest
  #leaf = new DirectoryLevel<DirectoryEntry>()
  readonly #indexes: DirectoryLevel<DirectoryChild>[] = []
  #before: string | undefined
  #sizeBytes = 0
  #entries = 0

  constructor(emit: EmitManifest) {
    this.#emit = emit
  }

  /**
   * Adds the next entry. Entries come in the byte order of their names (see `compareNames`).
   * @throws INVALID_ARGUMENT if the name is invalid, a duplicate or out of order
   */
  add(entry: DirectoryEntry): Promise<void> | void {
    checkEntry(entry)
    checkOrder(this.#before, entry.name)
    if (this.#sizeBytes + entry.sizeBytes > MAX_CONTENT_BYTES) {
      throw new DpsError('INVALID_ARGUMENT', `directory larger than ${MAX_CONTENT_BYTES} bytes`)
    }
    this.#before = entry.name
    this.#sizeBytes += entry.sizeBytes
    this.#entries++
    const bytes = directoryEntryBytes(entry)
    if (hasRoom(this.#leaf.items.length, this.#leaf.bytes, bytes)) {
      return this.#push(this.#leaf, entry, bytes, 1)
    }
    return this.#flushLeaf().then(() => this.#push(this.#leaf, entry, bytes, 1))
  }

  #push<Item extends { sizeBytes: number }>(
    level: DirectoryLevel<Item>,
    item: Item,
    bytes: number,
    entries: number,
  ): void {
    level.items.push(item)
    level.bytes += bytes
    level.sizeBytes += item.sizeBytes
    level.entries += entries
  }

  async #flushLeaf(): Promise<void> {
    const leaf = this.#leaf
    this.#leaf = new DirectoryLevel()
    const digest = await this.#store(leafNode(leaf))
    await this.#addChild(0, childOf(digest, leaf, leaf.items[0]!.name))
  }

  async #flushIndex(index: number): Promise<void> {
    const level = this.#indexes[index]!
    this.#indexes[index] = new DirectoryLevel()
    const digest = await this.#store(indexNode(level, index + 1))
    await this.#addChild(index + 1, childOf(digest, level, level.items[0]!.firstName))
  }

  async #addChild(index: number, child: DirectoryChild): Promise<void> {
    if (this.#indexes[index] === undefined) this.#indexes.push(new DirectoryLevel())
    const bytes = childBytes(child)
    const { items, bytes: held } = this.#indexes[index]!
    if (!hasRoom(items.length, held, bytes)) await this.#flushIndex(index)
    this.#push(this.#indexes[index]!, child, bytes, child.entries)
  }

  async #store(node: DirectoryNode): Promise<Digest> {
    const block = blockOf(node)
    await this.#emit(block)
    return block.digest
  }

  /**
   * Emits the remaining manifests, the root last. `sizeBytes` is the content below, `entries` counts direct entries.
   */
  async finish(): Promise<{ cid: CID; sizeBytes: number; entries: number }> {
    const totals = { sizeBytes: this.#sizeBytes, entries: this.#entries }
    if (this.#indexes.length === 0) {
      return { cid: cidOf('manifest', await this.#store(leafNode(this.#leaf))), ...totals }
    }
    await this.#flushLeaf()
    for (let index = 0; index < this.#indexes.length - 1; index++) await this.#flushIndex(index)
    const top = this.#indexes.length
    const digest = await this.#store(indexNode(this.#indexes[top - 1]!, top))
    return { cid: cidOf('manifest', digest), ...totals }
  }
}

function childOf(
  digest: Digest,
  { sizeBytes, entries }: { sizeBytes: number; entries: number },
  firstName: string,
): DirectoryChild {
  return { digest, sizeBytes, entries, firstName }
}

function leafNode({ items, sizeBytes }: DirectoryLevel<DirectoryEntry>): DirectoryNode {
  return { type: 'directory-leaf', level: 0, entries: items, sizeBytes }
}

function indexNode(
  { items, sizeBytes, entries }: DirectoryLevel<DirectoryChild>,
  level: number,
): DirectoryNode {
  return { type: 'directory-index', level, children: items, entries, sizeBytes }
}
