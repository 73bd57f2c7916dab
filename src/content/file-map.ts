/**
 * Looks up the chunks of a file by offset in its manifest tree. Each manifest's level, counts and
 * lengths are checked against its parent. On a mismatch, the file is rejected with
 * INVALID_ARGUMENT, even if every manifest is valid on its own.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { cidOf, DIGEST_BYTES, type Digest, digestOf, formatCid, kindOf } from './cid.js'
import { decodeManifest } from './codec.js'
import { type FileNode, isFileNode, type LoadManifest, type Manifest } from './manifest.js'
import { checkLengths, chunksBelow, chunksPerChild, type FilePosition } from './shape.js'
import { mismatch, notRoot } from './walk.js'

export interface FileChunk {
  /**
   * The chunk's digest. It is a view of a larger buffer, so copy it before keeping it long-term.
   */
  digest: Digest
  sizeBytes: number
  /** Offset of the chunk's first byte in the file. */
  offset: number
}

/**
 * A compact in-memory form of one file manifest, together with its position in the file. It uses 48
 * bytes per child, compared with about 200 for a decoded manifest.
 */
export class MapNode {
  /** Level of the node in the tree. At level 0, its children are chunks. */
  readonly level: number
  /** File offset of the first byte that the node covers. */
  readonly start: number
  /** File offset just past the last byte that the node covers. */
  readonly end: number
  /**
   * The node's position in an ordinary file, which constrains the lengths of its children.
   * Undefined if the children may have any length, as in a composed file.
   */
  readonly position: FilePosition | undefined
  readonly #digests: Uint8Array
  /** The end offset of each child within the file. */
  readonly #ends: Float64Array
  readonly #chunks: Float64Array

  constructor(node: FileNode, start: number, position: FilePosition | undefined) {
    const { level, digests, sizesBytes } = node
    this.level = level
    this.start = start
    this.position = position
    this.#digests = new Uint8Array(digests.length * DIGEST_BYTES)
    this.#ends = new Float64Array(digests.length)
    this.#chunks = new Float64Array(digests.length)
    let end = start
    for (let i = 0; i < digests.length; i++) {
      this.#digests.set(digests[i]!, i * DIGEST_BYTES)
      end += sizesBytes[i]!
      this.#ends[i] = end
      this.#chunks[i] = chunksBelow(node, i)
    }
    this.end = end
  }

  /** Approximate memory used by the node, in bytes. */
  get sizeBytes(): number {
    return this.#digests.length + this.#ends.length * 16
  }

  /** Number of direct children of the node. */
  get children(): number {
    return this.#ends.length
  }

  /**
   * Returns the index of the child that contains `offset`, which must be between `start` and `end`.
   */
  indexAt(offset: number): number {
    let low = 0
    let high = this.#ends.length - 1
    while (low < high) {
      const middle = (low + high) >> 1
      if (this.#ends[middle]! > offset) high = middle
      else low = middle + 1
    }
    return low
  }

  /**
   * Returns the child at `index`. At level 0 it is a chunk. At higher levels it is a manifest, and
   * the size and offset describe the data below it.
   */
  child(index: number): FileChunk {
    const offset = index === 0 ? this.start : this.#ends[index - 1]!
    const digest = this.#digests.subarray(index * DIGEST_BYTES, (index + 1) * DIGEST_BYTES)
    return { digest, sizeBytes: this.#ends[index]! - offset, offset }
  }

  /**
   * Returns the number of chunks below the child at `index`, or 1 if the child is itself a chunk.
   */
  chunksBelow(index: number): number {
    return this.#chunks[index]!
  }
}

/**
 * A cache of loaded manifest nodes. A node may be evicted at any time, and is then reloaded on
 * demand.
 */
export interface MapNodes {
  /**
   * Returns the cached node that starts at file offset `start`, if any.
   * @param level the node's level, or `ROOT_LEVEL` for the root
   */
  get(level: number, start: number): MapNode | undefined
  set(level: number, start: number, node: MapNode): void
}

/**
 * The pseudo-level under which the root is cached, because its real level is unknown until it has
 * been loaded.
 */
const ROOT_LEVEL = -1

/**
 * A cache that keeps only the most recently loaded node of each level, that is, the path from the
 * root to the last chunk accessed.
 */
class LastNodes implements MapNodes {
  readonly #nodes = new Map<number, MapNode>()

  get(level: number, start: number): MapNode | undefined {
    const node = this.#nodes.get(level)
    return node?.start === start ? node : undefined
  }

  set(level: number, _start: number, node: MapNode): void {
    this.#nodes.set(level, node)
  }
}

export interface FileMapOptions {
  /**
   * The cache for loaded nodes.
   * @default keeps one node for each level
   */
  nodes?: MapNodes
  /**
   * Size of the file in bytes, used if its CID refers to a raw chunk. If omitted, the chunk is
   * loaded to determine the size.
   */
  rawSizeBytes?: number | undefined
}

/**
 * Looks up the chunks of a file by offset, loading manifests on demand. Its methods propagate
 * errors from `load`, and throw INVALID_ARGUMENT if a manifest is malformed or contradicts its
 * parent.
 */
export class FileMap {
  readonly #cid: CID
  readonly #load: LoadManifest
  readonly #nodes: MapNodes
  readonly #rawSizeBytes: number | undefined
  /** Loads in progress, so that concurrent reads load each node only once. */
  readonly #loading = new Map<string, Promise<MapNode>>()

  constructor(cid: CID, load: LoadManifest, options: FileMapOptions = {}) {
    this.#cid = cid
    this.#load = load
    this.#nodes = options.nodes ?? new LastNodes()
    this.#rawSizeBytes = options.rawSizeBytes
  }

  /**
   * Returns the leaf node that lists the chunk at `offset`, or undefined if the offset is past the
   * end of the file. Only manifests that are not cached are loaded.
   */
  leafAt(offset: number, options: AbortOptions = {}): Promise<MapNode | undefined> {
    return this.nodeAt(offset, 0, options)
  }

  /**
   * Returns the leaf node for `offset` using only cached manifests. Unlike {@link leafAt}, it is
   * synchronous and also returns undefined on a cache miss.
   */
  knownLeafAt(offset: number): MapNode | undefined {
    let node = this.#nodes.get(ROOT_LEVEL, 0)
    if (node === undefined || offset >= node.end) return undefined
    while (node !== undefined && node.level > 0) {
      node = this.#nodes.get(node.level - 1, node.child(node.indexAt(offset)).offset)
    }
    return node
  }

  /**
   * Returns the node at the given level that covers `offset`, or the root if the tree has fewer
   * levels. Otherwise it behaves like {@link leafAt}.
   */
  async nodeAt(
    offset: number,
    level: number,
    options: AbortOptions = {},
  ): Promise<MapNode | undefined> {
    let node = await this.root(options)
    if (offset >= node.end) return undefined
    while (node.level > level) {
      const index = node.indexAt(offset)
      const { offset: start } = node.child(index)
      const cached = this.#nodes.get(node.level - 1, start)
      node = cached ?? (await this.#loadChild(node, index, options))
    }
    return node
  }

  /**
   * Returns the root node, loading it if necessary.
   * @throws INVALID_ARGUMENT if the CID refers to a directory
   */
  async root(options: AbortOptions = {}): Promise<MapNode> {
    const root = this.#nodes.get(ROOT_LEVEL, 0)
    return root ?? this.#once(ROOT_LEVEL, 0, () => this.#loadRoot(options))
  }

  async #loadRoot(options: AbortOptions): Promise<MapNode> {
    if (kindOf(this.#cid) === 'manifest') {
      return this.setRoot(decodeManifest(await this.#load(this.#cid, options)))
    }
    const sizeBytes = this.#rawSizeBytes ?? (await this.#load(this.#cid, options)).length
    return this.#keepRoot(onlyChunk(digestOf(this.#cid), sizeBytes))
  }

  /**
   * Sets the root from a manifest that the caller has already loaded.
   * @throws INVALID_ARGUMENT if the manifest describes a directory
   */
  setRoot(manifest: Manifest): MapNode {
    return this.#keepRoot(fileRoot(manifest, this.#cid))
  }

  #keepRoot(root: FileNode): MapNode {
    const node = new MapNode(root, 0, positionOf(root))
    this.#nodes.set(ROOT_LEVEL, 0, node)
    return node
  }

  async #loadChild(parent: MapNode, index: number, options: AbortOptions): Promise<MapNode> {
    const { digest, sizeBytes, offset } = parent.child(index)
    const level = parent.level - 1
    return this.#once(level, offset, async () => {
      const bytes = await this.#load(cidOf('manifest', digest), { offset, ...options })
      const position = positionBelow(parent.position, parent.level, index)
      const claim = { level, chunks: parent.chunksBelow(index), sizeBytes }
      const child = fileChild(decodeManifest(bytes), claim, position)
      const node = new MapNode(child, offset, position)
      this.#nodes.set(level, offset, node)
      return node
    })
  }

  #once(level: number, start: number, load: () => Promise<MapNode>): Promise<MapNode> {
    const key = `${level}/${start}`
    const running = this.#loading.get(key)
    if (running !== undefined) return running
    const loading = load().finally(() => this.#loading.delete(key))
    this.#loading.set(key, loading)
    return loading
  }
}

function onlyChunk(digest: Digest, sizeBytes: number): FileNode {
  const digests = [digest]
  const sizesBytes = [sizeBytes]
  return { type: 'file-leaf', level: 0, digests, sizesBytes, sizeBytes, chunks: 1 }
}

/**
 * Checks that a manifest is the root of a file, and returns it.
 * @throws INVALID_ARGUMENT if it is a directory or an inner node
 */
export function fileRoot(manifest: Manifest, cid: CID): FileNode {
  if (isFileNode(manifest)) {
    if (manifest.type === 'composed' || manifest.root !== undefined) return manifest
    throw notRoot(cid)
  }
  throw new DpsError('INVALID_ARGUMENT', `${formatCid(cid)} is a directory`)
}

/**
 * Returns the position of an ordinary file's root node, or undefined for an empty or composed file.
 */
export function positionOf({ sizeBytes, chunks, root }: FileNode): FilePosition | undefined {
  return root?.chunking && { chunking: root.chunking, firstChunk: 0, chunks, sizeBytes }
}

/** Returns the position of the child at `index`, given its parent's position and level. */
export function positionBelow(
  parent: FilePosition | undefined,
  level: number,
  index: number,
): FilePosition | undefined {
  return parent && { ...parent, firstChunk: parent.firstChunk + index * chunksPerChild(level) }
}

/** The properties that a manifest declares for one of its children. */
export interface ChildClaim {
  level: number
  chunks: number
  sizeBytes: number
}

/**
 * Checks that a child manifest matches what its parent declares about it, and returns it.
 * @param position the child's position, or undefined inside a composed file
 * @throws INVALID_ARGUMENT on a mismatch
 */
export function fileChild(
  child: Manifest,
  claim: ChildClaim,
  position: FilePosition | undefined,
): FileNode {
  if (
    !isFileNode(child) ||
    (child.type === 'composed' && position !== undefined) ||
    // A composed file may contain whole files.
    (child.root !== undefined && position !== undefined) ||
    child.level !== claim.level ||
    child.chunks !== claim.chunks ||
    child.sizeBytes !== claim.sizeBytes
  ) {
    throw mismatch('a manifest of a file')
  }
  if (position !== undefined) checkLengths(child, position)
  return child
}

export interface RangeOptions extends AbortOptions {
  /**
   * Byte offset at which the range starts.
   * @default 0
   */
  offset?: number
  /**
   * Length of the range in bytes.
   * @default to the end
   */
  length?: number
  /**
   * Size of the file in bytes, used if its CID refers to a raw chunk. If omitted, the chunk is
   * loaded to determine the size.
   */
  rawSizeBytes?: number
}

/**
 * Yields the chunks that overlap a byte range of a file, in order. The first and last chunk may
 * extend beyond the range. Only the manifests needed for the range are loaded. A range past the end
 * of the file yields nothing.
 * @throws INVALID_ARGUMENT if the CID refers to a directory
 */
export async function* fileChunks(
  cid: CID,
  load: LoadManifest,
  options: RangeOptions = {},
): AsyncGenerator<FileChunk, void, undefined> {
  const { offset: from = 0, length = Infinity, signal } = options
  const abort = signal === undefined ? {} : { signal }
  const to = from + length
  const map = new FileMap(cid, load, { rawSizeBytes: options.rawSizeBytes })
  const { end } = await map.root(abort)
  for (let at = from; at < Math.min(to, end); ) {
    const leaf = (await map.leafAt(at, abort))!
    for (let i = leaf.indexAt(at); i < leaf.children; i++) {
      const chunk = leaf.child(i)
      if (chunk.offset >= to) return
      yield chunk
    }
    at = leaf.end
  }
}
