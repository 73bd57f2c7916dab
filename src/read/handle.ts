/**
 * A handle to an open file or folder. It caches the manifests and the most recently read chunks in
 * memory, for reads by offset.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  childController,
  DpsError,
  freeMemory,
  MINUTE_MS,
  type RunningOperations,
  raceSignal,
} from '../base/index.js'
import {
  cidOf,
  decodeManifest,
  type FileChunk,
  FileMap,
  formatCid,
  kindOf,
  type MapNode,
  rootInfo,
} from '../content/index.js'
import type { EntryKind } from '../ingest/index.js'
import type { ChunkStore, References } from '../store/index.js'
import type { BlockOptions, Fetcher } from './fetch.js'
import { type HandleMemory, MemoryShare } from './handle-memory.js'
import type { ContentSession } from './network.js'

/**
 * Maximum length of a single read, in bytes. Larger ranges must be streamed, so that they are never
 * in memory all at once.
 */
const READ_BYTES_MAX = 8 * 1024 * 1024
/**
 * Maximum size, in bytes, of a read result that is copied rather than returned as a view. A view
 * would keep the whole chunk in memory.
 */
const COPIED_BYTES_MAX = 64 * 1024
/**
 * Maximum distance, in bytes, from the end of the previous read at which a read still counts as
 * sequential. Some slack is needed because the kernel sends several requests at once.
 */
const NEAR_BYTES = 512 * 1024
/**
 * Minimum number of bytes that a partial read of a chunk counts as, when deciding whether to cache
 * the whole chunk.
 */
const PART_BYTES_MIN = 64 * 1024
/**
 * A whole chunk is loaded into memory once its partial reads add up to this many times its size.
 */
const PARTS_FACTOR = 2
/** Memory, in bytes, that is charged for tracking the partial reads of one chunk. */
const PARTS_ENTRY_BYTES = 128
/** Interval, in milliseconds, at which a file that is being read is reported as in use. */
const NOTE_EVERY_MS = MINUTE_MS
/**
 * The error for a closed handle. All handles share it, because capturing a stack trace costs as
 * much as a small read.
 */
const CLOSED = new DpsError('CANCELLED', 'the file was closed')

export interface HandleComponents {
  store: Pick<ChunkStore, 'getPart'>
  fetcher: Pick<Fetcher, 'loadBlock'>
  references: Pick<References, 'read'>
  memory: HandleMemory
  running: RunningOperations
  openSession(): ContentSession
  /** Reports that the file is being read. */
  noteRead?: (() => void) | undefined
}

/**
 * Reads one version of a file, by offset or as a stream. The caller must close the handle.
 *
 * While the handle is open, its locally stored chunks stay on disk, even if the path that was
 * opened is overwritten. Many handles may be open at once: {@link HandleMemory} limits their
 * memory, and an idle handle uses almost none.
 *
 * Failed reads may be retried. They throw NOT_FOUND if no peer has a chunk, UNAVAILABLE if the
 * peers that have it are unreachable, and DATA_LOSS if a chunk doesn't match the manifest.
 */
export class ContentHandle {
  readonly cid: CID
  #kind: EntryKind = 'file'
  #sizeBytes = 0
  readonly #components: HandleComponents
  readonly #endReading: () => void
  readonly #share: MemoryShare
  /**
   * The fetch session with other peers. It is opened on first use, because a locally stored file
   * doesn't need one.
   */
  #peers: { session: ContentSession; closing: ReturnType<typeof childController> } | undefined
  #map: FileMap | undefined
  /** Set while a lazy handle is loading its root manifest. */
  #opening: Promise<void> | undefined
  #notedAtMs = Number.NEGATIVE_INFINITY
  #isClosed = false
  /**
   * The byte range of the current sequence of sequential reads, and the offset that readahead has
   * reached.
   */
  #run = { from: 0, to: Number.NEGATIVE_INFINITY, aheadTo: 0 }

  /** Opens a handle, loading the root manifest from the store or from peers. */
  static async open(
    cid: CID,
    components: HandleComponents,
    { signal }: AbortOptions = {},
  ): Promise<ContentHandle> {
    const handle = new ContentHandle(cid, components)
    try {
      handle.#noteRead()
      await raceSignal(handle.#open(), signal)
      return handle
    } catch (error) {
      handle.close()
      throw error
    }
  }

  /** Creates a handle for a file of known size, without loading anything until the first read. */
  static lazy(cid: CID, components: HandleComponents, sizeBytes: number): ContentHandle {
    const handle = new ContentHandle(cid, components)
    handle.#sizeBytes = sizeBytes
    return handle
  }

  private constructor(cid: CID, components: HandleComponents) {
    this.cid = cid
    this.#components = components
    this.#endReading = components.references.read(cid)
    this.#share = new MemoryShare(components.memory)
  }

  /** Whether the handle refers to a file or a directory. */
  get kind(): EntryKind {
    return this.#kind
  }

  /** Size of the file in bytes, or the total size of all files below the folder. */
  get sizeBytes(): number {
    return this.#sizeBytes
  }

  async #open(): Promise<void> {
    const { cid } = this
    const bytes = await this.#load(cid)
    this.#checkOpen()
    const nodes = {
      get: (level: number, start: number) =>
        this.#share.get(nodeKey(level, start)) as MapNode | undefined,
      set: (level: number, start: number, node: MapNode) =>
        this.#share.set(nodeKey(level, start), node, node.sizeBytes),
    }
    if (kindOf(cid) === 'chunk') {
      this.#sizeBytes = bytes.length
      this.#map = new FileMap(cid, this.#load, { nodes, rawSizeBytes: bytes.length })
      this.#share.set(0, bytes, bytes.length)
      return
    }
    const manifest = decodeManifest(bytes)
    const { kind, sizeBytes } = rootInfo(manifest, cid)
    this.#kind = kind
    this.#sizeBytes = sizeBytes
    if (kind === 'directory') return
    this.#map = new FileMap(cid, this.#load, { nodes })
    this.#map.setRoot(manifest)
  }

  /**
   * Returns the bytes from `offset` to `offset + length`, or to the end of the file. The caller
   * must not modify them, because they may be a view into memory that other reads share. Sequential
   * reads trigger readahead, while random reads load only what they need.
   *
   * @param length at most 8 MiB
   * @throws INVALID_ARGUMENT for a folder, a negative offset or length, or a length above the limit
   * @throws CANCELLED after {@link close}
   */
  async read(offset: number, length: number, { signal }: AbortOptions = {}): Promise<Uint8Array> {
    if (length > READ_BYTES_MAX) {
      throw new DpsError('INVALID_ARGUMENT', `a read of ${length} bytes is too long`)
    }
    const end = this.#endOf(offset, length)
    this.#noteRead()
    const chunks: FileChunk[] = []
    for (let at = offset; at < end; ) {
      const chunk = this.#knownChunkAt(at) ?? (await this.#chunkAt(at))
      chunks.push(chunk)
      at = chunk.offset + chunk.sizeBytes
    }
    const isNear = Math.abs(offset - this.#run.to) <= NEAR_BYTES
    const loading = chunks.map((chunk) => {
      const from = Math.max(0, offset - chunk.offset)
      const to = Math.min(chunk.sizeBytes, end - chunk.offset)
      const part = isNear ? undefined : this.#partOf(chunk, from, to)
      if (part !== undefined) return part
      const bytes = this.#bytesOf(chunk)
      if (bytes instanceof Uint8Array) return bytes.subarray(from, to)
      return bytes.then((all) => all.subarray(from, to))
    })
    this.#loadAhead(offset, end)
    const pieces = await raceSignal(Promise.all(loading), signal)
    const [piece = new Uint8Array(0)] = pieces
    if (pieces.length > 1) return Buffer.concat(pieces)
    return piece.length <= COPIED_BYTES_MAX ? new Uint8Array(piece) : piece
  }

  /**
   * Yields the file's bytes in order, one chunk at a time. Throws the same errors as {@link read},
   * but has no length limit.
   */
  async *stream(
    options: AbortOptions & { offset?: number; length?: number } = {},
  ): AsyncGenerator<Uint8Array> {
    const { offset = 0, length = this.#sizeBytes, signal } = options
    const end = this.#endOf(offset, length)
    this.#noteRead()
    let aheadTo = offset
    for (let at = offset; at < end; ) {
      const chunk = this.#knownChunkAt(at) ?? (await raceSignal(this.#chunkAt(at), signal))
      const loading = this.#bytesOf(chunk)
      const { aheadBytes } = this.#components.memory
      // Request several chunks at once, because each request wakes a thread.
      if (aheadTo - at <= aheadBytes * 0.75) {
        const from = Math.max(chunk.offset + chunk.sizeBytes, aheadTo)
        aheadTo = Math.min(end, at + aheadBytes)
        this.#loadRange(from, aheadTo)
      }
      signal?.throwIfAborted()
      const bytes = loading instanceof Uint8Array ? loading : await raceSignal(loading, signal)
      const piece = bytes.subarray(at - chunk.offset, end - chunk.offset)
      at += piece.length
      if (at === chunk.offset + chunk.sizeBytes) this.#share.delete(chunk.offset)
      yield piece
    }
  }

  /**
   * Immediately frees the memory of a piece yielded by {@link stream}, unless something else may
   * still reference it. A freed piece becomes empty. Only call this if the handle is not shared
   * with other callers.
   */
  free(piece: Uint8Array): void {
    // Chunks from peers are also passed to the store, and a partially read chunk stays in the
    // cache.
    if (this.#peers === undefined && piece.length === piece.buffer.byteLength) freeMemory(piece)
  }

  /**
   * Cancels pending reads, frees the cached data, and releases the chunks for garbage collection.
   */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#peers?.closing.abort(CLOSED)
    this.#peers?.closing.dispose()
    this.#endReading()
    this.#peers?.session.close()
    this.#share.clear()
  }

  /** Throws if the handle has been closed or the node is stopping. */
  #checkOpen(): void {
    if (this.#isClosed) throw CLOSED
    this.#components.running.signal.throwIfAborted()
  }

  #noteRead(): void {
    const nowMs = performance.now()
    if (nowMs - this.#notedAtMs < NOTE_EVERY_MS) return
    this.#notedAtMs = nowMs
    this.#components.noteRead?.()
  }

  #endOf(offset: number, length: number): number {
    this.#checkOpen()
    if (this.#kind === 'directory') {
      throw new DpsError('INVALID_ARGUMENT', `${formatCid(this.cid)} is a directory`, {
        hint: `list it with: dps-node ls ${formatCid(this.cid)}`,
      })
    }
    if (!(offset >= 0 && length >= 0)) {
      throw new DpsError('INVALID_ARGUMENT', 'offset and length must not be negative')
    }
    return Math.min(offset + length, this.#sizeBytes)
  }

  /** Returns the chunk that contains `offset`, or undefined if a manifest must be loaded first. */
  #knownChunkAt(offset: number): FileChunk | undefined {
    const leaf = this.#map?.knownLeafAt(offset)
    return leaf?.child(leaf.indexAt(offset))
  }

  async #chunkAt(offset: number): Promise<FileChunk> {
    if (this.#map === undefined) {
      this.#opening ??= this.#open().finally(() => {
        this.#opening = undefined
      })
      await this.#opening
    }
    // The map passes these options on to `#load`.
    const options: BlockOptions = { offset }
    const leaf = (await this.#map!.leafAt(offset, options))!
    return leaf.child(leaf.indexAt(offset))
  }

  /**
   * Reads just part of a stored chunk. Returns `undefined` if using the whole chunk is better,
   * because it is already in memory or has had enough partial reads to be worth caching.
   */
  #partOf(chunk: FileChunk, from: number, to: number): Promise<Uint8Array> | undefined {
    if (this.#share.get(chunk.offset) !== undefined) return undefined
    const key = `parts of ${chunk.offset}`
    const partBytes = Math.max(to - from, PART_BYTES_MIN)
    const readBytes = partBytes + ((this.#share.get(key) as number | undefined) ?? 0)
    if (partBytes >= chunk.sizeBytes || readBytes > PARTS_FACTOR * chunk.sizeBytes) {
      this.#share.delete(key)
      return undefined
    }
    this.#share.set(key, readBytes, PARTS_ENTRY_BYTES)
    const range = { offset: from, length: to - from }
    return this.#components.store.getPart(chunk.digest, range).then(async (part) => {
      this.#checkOpen()
      return part ?? (await this.#bytesOf(chunk)).subarray(from, to)
    })
  }

  #bytesOf({ digest, sizeBytes, offset }: FileChunk): Uint8Array | Promise<Uint8Array> {
    const here = this.#share.get(offset) as Uint8Array | Promise<Uint8Array> | undefined
    if (here !== undefined) return here
    const cid = cidOf('chunk', digest)
    const loading = this.#load(cid, { sizeBytes, offset }).then((bytes) => {
      this.#checkOpen()
      if (bytes.length === sizeBytes) return bytes
      throw new DpsError(
        'DATA_LOSS',
        `${formatCid(cid)} does not have the size that its manifest specifies`,
      )
    })
    this.#share.set(offset, loading, sizeBytes)
    const keep = (bytes?: Uint8Array) => this.#share.replace(offset, loading, bytes)
    this.#components.running.track(loading.then(keep, () => keep()))
    return loading
  }

  readonly #load = (cid: CID, { sizeBytes, offset }: BlockOptions = {}): Promise<Uint8Array> => {
    if (this.#isClosed) return Promise.reject(CLOSED)
    const options = { sizeBytes, offset, ahead: true }
    return this.#components.fetcher.loadBlock(cid, this.#session, undefined, options)
  }

  readonly #session: Pick<ContentSession, 'fetch' | 'isCacheable' | 'isForeign'> = {
    fetch: (block, into) => {
      this.#checkOpen()
      const { openSession, running } = this.#components
      this.#peers ??= { session: openSession(), closing: childController(running.signal) }
      return this.#peers.session.fetch(block, into, { signal: this.#peers.closing.signal })
    },
    isCacheable: async () => (await this.#peers?.session.isCacheable?.()) ?? true,
    isForeign: async () => (await this.#peers?.session.isForeign?.()) ?? false,
  }

  /**
   * Starts readahead for sequential reads, limited to twice the number of bytes read sequentially
   * so far.
   */
  #loadAhead(offset: number, end: number): void {
    const run = this.#run
    if (Math.abs(offset - run.to) > NEAR_BYTES) {
      this.#run = { from: offset, to: end, aheadTo: end }
      return
    }
    run.to = end
    const aheadBytes = Math.min(2 * (end - run.from), this.#components.memory.aheadBytes)
    if (run.aheadTo - end > aheadBytes / 2) return
    const from = Math.max(end, run.aheadTo)
    run.aheadTo = Math.min(end + aheadBytes, this.#sizeBytes)
    this.#loadRange(from, run.aheadTo)
  }

  #loadRange(from: number, to: number): void {
    if (from >= to) return
    const load = async () => {
      for (let at = from; at < to; ) {
        const chunk = this.#knownChunkAt(at) ?? (await this.#chunkAt(at))
        this.#bytesOf(chunk)
        at = chunk.offset + chunk.sizeBytes
      }
    }
    // Ignore readahead errors, because the read that needs these bytes will report them.
    this.#components.running.track(load().catch(() => {}))
  }
}

/** Returns the cache key of a manifest. Chunks are keyed by their offsets instead. */
function nodeKey(level: number, start: number): string | number {
  return level < 0 ? level : `${level}/${start}`
}

/** The subset of a handle's interface that the gateway uses. */
export type OpenContent = Pick<ContentHandle, 'cid' | 'kind' | 'sizeBytes' | 'stream' | 'close'> &
  Partial<Pick<ContentHandle, 'free'>>
