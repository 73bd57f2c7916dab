/** An open file or folder. Reading by offset keeps the manifests and the last chunks in memory. */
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

/** Larger ranges are streamed, so that nobody needs them in memory at once. */
const READ_BYTES_MAX = 8 * 1024 * 1024
/** Results up to this size are copied: a view would keep a whole chunk in memory. */
const COPIED_BYTES_MAX = 64 * 1024
/**
 * A read that begins this close to the end of the last one continues it, because a kernel sends
 * several requests at once.
 */
const NEAR_BYTES = 512 * 1024
/** A read of a part of a chunk costs at least as much as one of this size. */
const PART_BYTES_MIN = 64 * 1024
/** A chunk is loaded into memory when its parts that were read add up to this many times its size. */
const PARTS_FACTOR = 2
/** Memory for remembering that parts of a chunk were read. */
const PARTS_ENTRY_BYTES = 128
/** A file that stays open is reported as used this often, while it is read. */
const NOTE_EVERY_MS = MINUTE_MS
/** Shared by all handles, because a stack trace costs as much as a small read. */
const CLOSED = new DpsError('CANCELLED', 'the file was closed')

export interface HandleComponents {
  store: Pick<ChunkStore, 'getPart'>
  fetcher: Pick<Fetcher, 'loadBlock'>
  references: Pick<References, 'read'>
  memory: HandleMemory
  running: RunningOperations
  openSession(): ContentSession
  /** Reports that the content is in use. */
  noteRead?: (() => void) | undefined
}

/**
 * Reads one version of a content, by offset or as a stream. The caller must close it.
 *
 * The stored chunks stay on this disk while it is open, even if the path that it was opened by gets
 * another content. Many handles may be open: {@link HandleMemory} limits what they keep in memory,
 * and an idle handle keeps almost nothing.
 *
 * Failures: reads may be repeated. NOT_FOUND if no peer has a chunk, UNAVAILABLE if the peers that
 * have it can't be reached, DATA_LOSS if a chunk doesn't match the manifest.
 */
export class ContentHandle {
  readonly cid: CID
  #kind: EntryKind = 'file'
  #sizeBytes = 0
  readonly #components: HandleComponents
  readonly #endReading: () => void
  readonly #share: MemoryShare
  /** Opened by the first request: a content that is stored here needs no session. */
  #peers: { session: ContentSession; closing: ReturnType<typeof childController> } | undefined
  #map: FileMap | undefined
  /** Set while a lazy handle loads its root. */
  #opening: Promise<void> | undefined
  #notedAtMs = Number.NEGATIVE_INFINITY
  #isClosed = false
  /** The last reads that followed each other: where they began and ended. */
  #run = { from: 0, to: Number.NEGATIVE_INFINITY, aheadTo: 0 }

  /** Loads the manifest, from the store or from peers. */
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

  /** A handle for a file whose size is known. It loads nothing before the first read. */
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

  get kind(): EntryKind {
    return this.#kind
  }

  /** Size of the file, or of all content below the folder. */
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
   * Returns the bytes from `offset` to `offset + length`, or to the end of the file. Don't change
   * them: they may be a view on memory that other reads use. Reads that follow each other load
   * ahead, others load only what they need.
   * @param length at most 8 MiB
   * @throws INVALID_ARGUMENT for a folder, a negative number or a larger length; CANCELLED after {@link close}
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

  /** Yields the bytes in order, chunk by chunk. Fails like {@link read}, but the length has no limit. */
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
      // Several chunks are requested together, because each request wakes a thread.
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
   * Frees the memory of a piece of {@link stream} at once, if nothing else can have it. The piece is empty afterwards.
   * Only for a caller that shares the handle with nobody.
   */
  free(piece: Uint8Array): void {
    // Chunks from peers also go to the store, and a part of a chunk stays in the share.
    if (this.#peers === undefined && piece.length === piece.buffer.byteLength) freeMemory(piece)
  }

  /** Cancels running reads, and frees the memory and the chunks. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#peers?.closing.abort(CLOSED)
    this.#peers?.closing.dispose()
    this.#endReading()
    this.#peers?.session.close()
    this.#share.clear()
  }

  /** @throws after {@link close}, and when the node stops */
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

  /** Undefined if a manifest must be loaded first. */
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
   * Reads only a part of a stored chunk. Returns `undefined` if the whole chunk is the better
   * choice: it is in memory already, or its parts were read so often that it belongs there.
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
      throw new DpsError('DATA_LOSS', `${formatCid(cid)} is not as long as its manifest says`)
    })
    this.#share.set(offset, loading, sizeBytes)
    const keep = (bytes?: Uint8Array) => this.#share.replace(offset, loading, bytes)
    this.#components.running.track(loading.then(keep, () => keep()))
    return loading
  }

  readonly #load = (cid: CID, { sizeBytes, offset }: BlockOptions = {}): Promise<Uint8Array> => {
    if (this.#isClosed) return Promise.reject(CLOSED)
    const options = { sizeBytes, offset, ahead: true }
    return this.#components.fetcher.loadBlock(cid, { fetch: this.#fetch }, undefined, options)
  }

  readonly #fetch: ContentSession['fetch'] = (block, into) => {
    this.#checkOpen()
    const { openSession, running } = this.#components
    this.#peers ??= { session: openSession(), closing: childController(running.signal) }
    return this.#peers.session.fetch(block, into, { signal: this.#peers.closing.signal })
  }

  /** Loads at most twice as much ahead as the last reads have read in order. */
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
    // The read that needs these bytes reports the error.
    this.#components.running.track(load().catch(() => {}))
  }
}

/** The key of a manifest in a share. Those of chunks are their offsets. */
function nodeKey(level: number, start: number): string | number {
  return level < 0 ? level : `${level}/${start}`
}

/** The part of a handle that the gateway uses. */
export type OpenContent = Pick<ContentHandle, 'cid' | 'kind' | 'sizeBytes' | 'stream' | 'close'> &
  Partial<Pick<ContentHandle, 'free'>>
