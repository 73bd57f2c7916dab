/**
 * Finds the chunks of a file by their offset, through its tree of manifests. Each manifest is
 * checked against its parent: level, counts, lengths. If they disagree, the content is rejected
 * with INVALID_ARGUMENT, even if each manifest is valid by itself.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { cidOf, DIGEST_BYTES, type Digest, digestOf, formatCid, kindOf } from './cid.js'
import { decodeManifest } from './codec.js'
import { type FileNode, isFileNode, type LoadManifest, type Manifest } from './manifest.js'
import { checkLengths, chunksBelow, chunksPerChild, type FilePosition } from './shape.js'
import { mismatch, notRoot } from './walk.js'

export interface FileChunk {
  /** A view on a larger buffer. Copy it to keep it for longer. */
  digest: Digest
  sizeBytes: number
  /** Offset of the chunk's first byte in the file. */
  offset: number
}

/**
 * One manifest of a file, at its place in the file. It takes 48 bytes for each child, where a
 * decoded manifest takes about 200.
 */
export class MapNode {
  /** 0 if its children are chunks. */
  readonly level: number
  /** Offset of the first byte in the file. */
  readonly start: number
  /** Offset after its last byte. */
  readonly end: number
  /** The position that the node's children must match; undefined if they may have any length. */
  readonly position: FilePosition | undefined
  readonly #digests: Uint8Array
  /** Offset in the file at which each child ends. */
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

  /** Memory that the node takes. */
  get sizeBytes(): number {
    return this.#digests.length + this.#ends.length * 16
  }

  get children(): number {
    return this.#ends.length
  }

  /** Index of the child with this offset, which must be between `start` and `end`. */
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

  /** A chunk on level 0. On higher levels it is a manifest, with the size and offset of the content below it. */
  child(index: number): FileChunk {
    const offset = index === 0 ? this.start : this.#ends[index - 1]!
    const digest = this.#digests.subarray(index * DIGEST_BYTES, (index + 1) * DIGEST_BYTES)
    return { digest, sizeBytes: this.#ends[index]! - offset, offset }
  }

  chunksBelow(index: number): number {
    return this.#chunks[index]!
  }
}

/** Keeps nodes that were used. A node that it has dropped is loaded again. */
export interface MapNodes {
  /** @param level that of the node, or `ROOT_LEVEL` for the root */
  get(level: number, start: number): MapNode | undefined
  set(level: number, start: number, node: MapNode): void
}

/** The level under which the root is kept, because its own level is not known before it is loaded. */
const ROOT_LEVEL = -1

/** Keeps the nodes between the root and the last chunk: one for each level. */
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
  /** @default keeps one node for each level */
  nodes?: MapNodes
  /** Length of the chunk of a raw CID, if known. Otherwise the chunk is loaded to find out. */
  rawSizeBytes?: number | undefined
}

/**
 * Finds the chunks of a file by offset, and loads manifests as it needs them. Its methods throw the errors of `load`,
 * and INVALID_ARGUMENT if a manifest is malformed or contradicts its parent.
 */
export class FileMap {
  readonly #cid: CID
  readonly #load: LoadManifest
  readonly #nodes: MapNodes
  readonly #rawSizeBytes: number | undefined
  /** Nodes that are being loaded, so that reads at the same time load each one once. */
  readonly #loading = new Map<string, Promise<MapNode>>()

  constructor(cid: CID, load: LoadManifest, options: FileMapOptions = {}) {
    this.#cid = cid
    this.#load = load
    this.#nodes = options.nodes ?? new LastNodes()
    this.#rawSizeBytes = options.rawSizeBytes
  }

  /**
   * Returns the node that lists the chunk with this offset; undefined beyond the end of the file.
   * Loads only the manifests that are not in memory.
   */
  leafAt(offset: number, options: AbortOptions = {}): Promise<MapNode | undefined> {
    return this.nodeAt(offset, 0, options)
  }

  /** Like {@link leafAt}, without waiting. Also undefined if a manifest is not in memory. */
  knownLeafAt(offset: number): MapNode | undefined {
    let node = this.#nodes.get(ROOT_LEVEL, 0)
    if (node === undefined || offset >= node.end) return undefined
    while (node !== undefined && node.level > 0) {
      node = this.#nodes.get(node.level - 1, node.child(node.indexAt(offset)).offset)
    }
    return node
  }

  /** Like {@link leafAt}, for the node of any level. Returns the root if its level is lower. */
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

  /** Returns the root, and loads it if needed. @throws INVALID_ARGUMENT for a directory */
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

  /** Sets the root, if the caller has loaded it already. @throws INVALID_ARGUMENT for a directory */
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

/** @throws INVALID_ARGUMENT unless the manifest is the root of a file */
export function fileRoot(manifest: Manifest, cid: CID): FileNode {
  if (isFileNode(manifest)) {
    if (manifest.type === 'composed' || manifest.root !== undefined) return manifest
    throw notRoot(cid)
  }
  throw new DpsError('INVALID_ARGUMENT', `${formatCid(cid)} is a directory`)
}

/** The place of an ordinary file's root; undefined for an empty or composed file. */
export function positionOf({ sizeBytes, chunks, root }: FileNode): FilePosition | undefined {
  return root?.chunking && { chunking: root.chunking, firstChunk: 0, chunks, sizeBytes }
}

/** The place of a child below a node with this place and level. */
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
 * @param position undefined below the manifest of a composed file
 * @throws INVALID_ARGUMENT unless the child is what its parent says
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
  /** @default 0 */
  offset?: number
  /** Number of bytes from `offset`. @default to the end */
  length?: number
  /** Length of the chunk of a raw CID, if known. Otherwise the chunk is loaded to find out. */
  rawSizeBytes?: number
}

/**
 * Returns the chunks that contain a range of a file, in order. The first and last chunk may extend
 * beyond the range. Only the manifests of the range are loaded. Beyond the end of the file there
 * are no chunks.
 * @throws INVALID_ARGUMENT for a directory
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
