/**
 * Receives delta uploads from sync and `put`. An upload describes a file as a sequence of new
 * bytes, ranges of the version that it replaces (the base), and chunks that were saved in its draft
 * (see `drafts.ts`).
 *
 * New bytes are chunked, hashed and sent to their holders as they arrive. Whole chunks of the base
 * or the draft are shared instead of being transferred again. If a range starts or ends inside a
 * chunk, this node loads that chunk and treats the covered bytes as new. With content-defined
 * chunking, the sender can announce its own chunk boundaries, which are followed if they are within
 * the allowed chunk sizes.
 *
 * If all bytes are new, their SHA-256 is computed along the way and the result is an ordinary file.
 * Otherwise this node has not seen all of the data, so the result is a composed file, whose hash
 * may be computed later. A resumed `put` instead reads the saved chunks back, so that its CID does
 * not depend on interruptions.
 *
 * If the base cannot be read, the upload fails with FAILED_PRECONDITION and the sender must send
 * the whole file, because the new version would otherwise inherit the missing data.
 *
 * Quotas, the garbage budget and the memory for chunk lists are checked continuously as the data
 * arrives, because the declared size may be missing or wrong, and a small request can refer to a
 * huge number of chunks.
 */

import type { CID } from 'multiformats/cid'
import type { UploadPart } from '../../api-protocol/index.js'
import { DpsError, type Party, raceSignal, toDpsError } from '../../base/index.js'
import {
  type Chunking,
  ComposedTreeBuilder,
  type Cutter,
  chunkCount,
  chunkSizeAt,
  cidOf,
  cidOfBytes,
  cutterFor,
  type Digest,
  type EmitManifest,
  FileMap,
  FileTreeBuilder,
  type HashPool,
  type LoadManifest,
  MIN_CHUNK_BYTES,
  type SlabPool,
} from '../../content/index.js'
import { StreamReader } from '../../ingest/index.js'
import {
  coldParts,
  holdersOf,
  namesOfPath,
  plainPath,
  type StateReader,
  type View,
} from '../../metadata/index.js'
import { requestIdsOf } from '../../observability/index.js'
import type { CallOptions } from '../../read/index.js'
import type { ChunkStore, NewChunk } from '../../store/index.js'
import {
  copiesOfPut,
  loadedRuns,
  type Write,
  type WriteInit,
  type Writes,
  type WrittenFile,
} from '../../write/index.js'
import { ChunkLists, type CountChunks } from './chunk-lists.js'
import { type ContentHasher, knownHash } from './content-hasher.js'
import type { DraftInit, DraftName, Drafts, DraftWriter } from './drafts.js'
import { ingestOf } from './put-file.js'
import { allowanceAt, checkQuota, type GarbageBudget, type RunningPuts } from './quotas.js'
import { entryAt } from './sync-plan.js'

export interface UploadsComponents {
  metadata: StateReader
  writes: Pick<Writes, 'begin'>
  drafts: Pick<Drafts, 'list' | 'using'>
  store: Pick<ChunkStore, 'put'>
  hashes: HashPool
  slabs: SlabPool
  hasher: Pick<ContentHasher, 'add'>
  garbageBudget: GarbageBudget
  puts: RunningPuts
  /** Peer ID of this node. */
  peerId: string
}

/** The sender's description of an upload and of the draft that saves its progress. */
export interface UploadDraft {
  /** The final size of the file in bytes. 0 means unknown, in which case no progress is saved. */
  sizeBytes: number
  draft:
    | {
        name: string
        /**
         * The token returned by {@link Uploads.listDraft} if the upload reuses the draft's chunks,
         * or otherwise empty.
         */
        token?: string
        /**
         * Modification time of the source. If the file at the destination has this time and size,
         * its chunks count as already stored. Must be set only if the caller may read that file.
         */
        mtimeNs?: bigint | undefined
      }
    | undefined
  /** The party whose memory budget the upload counts against, or undefined for no limit. */
  party?: Party | undefined
}

export interface UploadInit
  extends UploadDraft,
    Pick<DraftInit, 'view' | 'place'>,
    Omit<WriteInit, 'wanted'> {
  path: string
  policy: string
  chunking: Chunking
  /** The file being replaced, if the upload may refer to ranges of it. */
  base?: { cid: CID; sizeBytes: number } | undefined
  /**
   * Whether to read back the chunks of a resumed upload to compute its hash, so that the result is
   * an ordinary file instead of a composed one. Ignored if any chunks are in cold storage.
   */
  isOrdinary?: boolean
  /** Progress callback, called with the number of bytes that were just received or reused. */
  onRead?: (sizeBytes: number) => void
}

export interface StoredParts {
  file: WrittenFile
  sizeBytes: number
  chunks: number
  /** SHA-256 of the whole file. Undefined for a composed file. */
  sha256?: Digest
}

type Commit<T> = (write: Write, stored: StoredParts) => Promise<T>

interface Chunk {
  digest: Digest
  sizeBytes: number
}

/**
 * Receives uploads that can reuse chunks from the previous version of a file and from interrupted
 * attempts.
 */
export class Uploads {
  readonly #components: UploadsComponents
  readonly #lists = new ChunkLists()

  constructor(components: UploadsComponents) {
    this.#components = components
  }

  /**
   * Returns the chunks of an upload's draft that do not need to be sent again. See
   * {@link Drafts.list}.
   */
  async listDraft(path: string, upload: UploadDraft, call: CallOptions) {
    const { metadata, drafts } = this.#components
    const draft = draftOf(await metadata.read(call), path, upload)!
    return await this.#lists.run(upload.party, (count) => drafts.list(draft, { ...call, count }))
  }

  /**
   * Stores an uploaded file and calls `commit` to add it to the namespace. New bytes are sent to
   * their holders as they arrive, and whole chunks of the base and the draft are shared. If no
   * chunks are shared, the result is an ordinary file.
   *
   * @throws INVALID_ARGUMENT for a range or chunk that does not exist; FAILED_PRECONDITION if one
   *   is unreadable, in which case the sender must send its data; RESOURCE_EXHAUSTED if a limit is
   *   exceeded; any error from `parts`, {@link Drafts.using} or the write
   */
  receive<T>(parts: AsyncIterable<UploadPart>, init: UploadInit, commit: Commit<T>): Promise<T> {
    return this.#lists.run(init.party, (count) => this.#receive(parts, { ...init, count }, commit))
  }

  async #receive<T>(
    parts: AsyncIterable<UploadPart>,
    init: UploadInit & { count: CountChunks },
    commit: Commit<T>,
  ): Promise<T> {
    const { writes, drafts, garbageBudget, puts, hasher, peerId } = this.#components
    const { view, path, place, base, chunking, caller, change, signal } = init
    const room = allowanceAt(view, place, { caller })
    checkQuota(room, init.sizeBytes)
    // Count the expected chunks up front, so that a file that is too large is rejected before it is
    // sent.
    init.count(
      chunking.kind === 'fixed'
        ? chunkCount(chunking, init.sizeBytes)
        : init.sizeBytes / chunking.avgBytes,
    )
    garbageBudget.takeWrite(room)
    const wanted = copiesOfPut(view, init.policy)
    const write = await writes.begin({ wanted, change, caller, signal, ...requestIdsOf(init) })
    const count = puts.counter()
    let [sizeBytes, newBytes] = [0, 0]
    const onBytes = (bytes: number, isNew: boolean) => {
      sizeBytes += bytes
      checkQuota(room, sizeBytes)
      init.onRead?.(bytes)
      if (!isNew) return
      newBytes += bytes
      count(room, newBytes)
      garbageBudget.take(room, bytes)
    }
    try {
      const how = { ...init, write, draft: draftOf(view, path, init) }
      return await drafts.using(how, async (draft, signal) => {
        const upload = new Upload(this.#components, { ...init, write, draft, signal, onBytes })
        const stored = await upload.store(parts)
        const { cid } = stored.file
        // Don't hash the file on a node that has no copy of the base, because it would have to
        // fetch the whole file.
        const isHere = base === undefined || holdersOf(view, base.cid.bytes).includes(peerId)
        const isHashed = stored.sha256 === undefined && isHere
        const hash = isHashed ? await knownHash(hasher, cid, write.loader(cid)) : {}
        return await commit(write, { ...stored, ...hash })
      })
    } finally {
      count(room, 0)
      write.close()
    }
  }
}

function draftOf(
  view: View,
  path: string,
  { sizeBytes, draft }: UploadDraft,
): (DraftName & { token: string }) | undefined {
  if (draft === undefined) return undefined
  const { name, token = '', mtimeNs } = draft
  const there = mtimeNs === undefined ? undefined : entryAt(view, namesOfPath(path))
  const isLike = there?.sizeBytes === sizeBytes && there.attributes.mtimeNs === mtimeNs
  return { path, name, token, file: isLike && there.fileId ? cidOfBytes(there.fileId) : undefined }
}

interface AttemptInit extends Pick<UploadInit, 'path' | 'chunking' | 'base' | 'isOrdinary'> {
  write: Write
  draft: DraftWriter
  count: CountChunks
  signal: AbortSignal
  /** Called for each piece of the file before it is stored. May throw to reject the piece. */
  onBytes(bytes: number, isNew: boolean): void
}

/** A single attempt at receiving a file. */
class Upload {
  readonly #components: UploadsComponents
  readonly #init: AttemptInit
  readonly #chunks: Chunk[] = []
  /** Total size, in bytes, of `#chunks`. */
  #sizeBytes = 0
  /** The chunk sizes announced by the sender, by file offset. */
  readonly #cuts = new Map<number, number>()
  #isOver = false
  #map: FileMap | undefined
  /** The most recently loaded chunk of the base. */
  #loaded: { offset: number; bytes: Uint8Array } | undefined

  constructor(components: UploadsComponents, init: AttemptInit) {
    this.#components = components
    this.#init = init
  }

  async store(parts: AsyncIterable<UploadPart>): Promise<StoredParts> {
    const { draft, base, chunking, isOrdinary, signal } = this.#init
    const source = parts[Symbol.asyncIterator]()
    const pieces = this.#piecesOf(() => raceSignal(source.next(), signal))
    let sha256: Digest | undefined
    try {
      for (let next = (await pieces.next()).value; next !== undefined; ) {
        if (next instanceof Uint8Array) {
          ;({ next, sha256 } = await this.#storeRun(next, pieces))
          continue
        }
        this.#push(next)
        draft.skip(next.sizeBytes)
        sha256 = undefined
        next = (await pieces.next()).value
      }
    } finally {
      // Not awaited, because the iterators may be blocked on a client that never sends anything
      // more.
      for (const each of [pieces, source]) each.return?.(undefined).catch(() => {})
      this.#isOver = true
    }
    if (
      sha256 === undefined &&
      (isOrdinary || this.#sizeBytes === 0) &&
      isCutBy(chunking, this.#chunks)
    )
      sha256 = await this.#readBack()
    const emit: EmitManifest = (block) => draft.add([{ ...block, kind: 'manifest' }])
    const { cid, sizeBytes, chunks } = await (sha256
      ? ordinaryTree(this.#chunks, { chunking, sha256, emit })
      : composedTree(this.#chunks, emit))
    const file = await draft.finish(cid, sizeBytes, this.#map && base!.cid)
    return { file, sizeBytes, chunks, ...(sha256 && { sha256 }) }
  }

  #push({ digest, sizeBytes }: Chunk): void {
    this.#init.count(this.#chunks.length + 1)
    this.#chunks.push({ digest, sizeBytes })
    this.#sizeBytes += sizeBytes
  }

  /**
   * Stores consecutive new bytes, up to the next shared chunk. If `pieces` throws, the complete
   * chunks received so far are stored before the error is rethrown.
   *
   * @returns the next piece, and the `sha256` of the stored bytes if they start at the beginning of
   *   the file
   */
  async #storeRun(first: Uint8Array, pieces: AsyncIterator<Piece, undefined>) {
    const { chunking, draft } = this.#init
    let next: Piece | undefined = first
    let failure: { error: unknown } | undefined
    async function* bytes(): AsyncGenerator<Uint8Array> {
      try {
        for (; next instanceof Uint8Array; next = (await pieces.next()).value) yield next
      } catch (error) {
        failure = { error }
      }
    }
    const reader = new StreamReader(bytes())
    const cutter = this.#cutter(() => failure !== undefined)
    const add = (chunks: readonly NewChunk[]) => {
      for (const { digest, bytes } of chunks) this.#push({ digest, sizeBytes: bytes.length })
      return draft.add(chunks)
    }
    const whole = this.#sizeBytes === 0 ? this.#components.hashes.stream() : undefined
    try {
      const options = { cutter, sink: { add }, whole, isSerial: draft.isResumed }
      await ingestOf(this.#components, chunking).part(reader, options)
      if (failure !== undefined) throw failure.error
      return { next, sha256: await whole?.digest() }
    } finally {
      whole?.close()
      await reader.close()
    }
  }

  /**
   * Returns a cutter that uses the sender's chunk boundaries where they were announced, and the
   * configured chunking elsewhere.
   */
  #cutter(isBrokenOff: () => boolean): Cutter {
    let offset = this.#sizeBytes
    const own = cutterFor(this.#init.chunking, offset)
    const cut = (buffer: Uint8Array, isEnd: boolean) => {
      const final = isEnd && !isBrokenOff()
      const told = this.#cuts.get(offset)
      const isWhole = told !== undefined && (final || told <= buffer.length)
      const size =
        told === undefined ? own.cut(buffer, final) : isWhole ? Math.min(told, buffer.length) : 0
      offset += size
      return size
    }
    return { maxBytes: own.maxBytes, cut }
  }

  /**
   * Converts the upload's parts into new bytes and shared chunks. Expands each range into its
   * chunks, and records the sender's chunk boundaries.
   */
  async *#piecesOf(
    nextPart: () => Promise<IteratorResult<UploadPart>>,
  ): AsyncGenerator<Piece, undefined> {
    const { draft, chunking, onBytes } = this.#init
    let offset = 0
    let cutEnd = 0
    const counted = (piece: Piece) => {
      const isNew = piece instanceof Uint8Array
      const sizeBytes = isNew ? piece.length : piece.sizeBytes
      if (this.#isOver) throw new DpsError('CANCELLED', 'the upload has already ended')
      onBytes(sizeBytes, isNew)
      offset += sizeBytes
      return piece
    }
    /**
     * A short chunk that is held back so that it can be merged with any new bytes that follow.
     * Otherwise every line appended to a log file would become its own chunk.
     */
    let short: BaseChunk | undefined
    for (;;) {
      const { done, value: part } = await nextPart()
      if (short !== undefined) {
        const isJoined = !done && (part instanceof Uint8Array || 'chunkBytes' in part)
        yield counted(isJoined ? await this.#bytesOf(short) : short)
        short = undefined
      }
      if (done) return
      if (part instanceof Uint8Array) yield counted(part)
      else if ('kept' in part) yield counted(draft.use(part.kept))
      else if ('chunkBytes' in part) {
        const { chunkBytes } = part
        if (chunking.kind !== 'fastcdc' || offset < cutEnd) continue
        if (chunkBytes < chunking.minBytes || chunkBytes > chunking.maxBytes) continue
        // Discard the boundaries that are behind the current position, including those that were
        // not used.
        for (const at of this.#cuts.keys()) {
          if (at >= this.#sizeBytes) break
          this.#cuts.delete(at)
        }
        this.#cuts.set(offset, chunkBytes)
        cutEnd = offset + chunkBytes
      } else {
        for await (const piece of this.#rangeOf(part)) {
          if (short !== undefined) yield counted(short)
          const isShort = !(piece instanceof Uint8Array) && piece.sizeBytes < MIN_CHUNK_BYTES
          short = isShort ? piece : undefined
          if (!isShort) yield counted(piece)
        }
      }
    }
  }

  /**
   * Yields the chunks of the base that a range covers. If the range starts or ends inside a chunk,
   * the covered bytes of that chunk are yielded as new data.
   */
  async *#rangeOf(range: { offset: number; length: number }) {
    const { base } = this.#init
    const end = range.offset + range.length
    if (base === undefined || end > base.sizeBytes) {
      const bytes = `bytes ${range.offset} to ${end}`
      throw new DpsError('INVALID_ARGUMENT', `the file being replaced does not contain ${bytes}`)
    }
    this.#map ??= await this.#mapOf(base.cid)
    for (let at = range.offset; at < end; ) {
      const leaf = (await this.#map.leafAt(at))!
      const chunk: BaseChunk = leaf.child(leaf.indexAt(at))
      const { offset, sizeBytes } = chunk
      if (at === offset && offset + sizeBytes <= end) yield chunk
      else yield (await this.#bytesOf(chunk)).subarray(at - offset, end - offset)
      at = offset + sizeBytes
    }
  }

  async #mapOf(base: CID): Promise<FileMap> {
    const { write, path, count } = this.#init
    const what = `the previous version of ${plainPath(path)}`
    if (!(await write.isKept(base))) throw unreadable(what)
    const map = new FileMap(base, write.loader(base))
    const root = await map.root()
    let chunks = 0
    for (let at = 0; at < root.children; at++) chunks += root.chunksBelow(at)
    try {
      // Count all chunks of the base, because the commit compares the new file against every one of
      // them.
      count(chunks)
    } catch (cause) {
      throw unreadable(what, cause)
    }
    return map
  }

  async #bytesOf({ digest, offset }: BaseChunk): Promise<Uint8Array> {
    const { base, write, path } = this.#init
    if (this.#loaded?.offset !== offset) {
      const loading = write.loader(base!.cid)(cidOf('chunk', digest), { offset })
      const bytes = await loading.catch((cause) => {
        if (!isLost(cause)) throw cause
        throw unreadable(`the previous version of ${plainPath(path)}`, cause)
      })
      this.#loaded = { offset, bytes }
    }
    return this.#loaded.bytes
  }

  /**
   * Reads the file's chunks back and returns its SHA-256. Returns undefined if a quota prevented
   * some chunks from being saved in the draft, or if some are in cold storage.
   */
  async #readBack(): Promise<Digest | undefined> {
    const { draft, write, path, signal } = this.#init
    const locate = await draft.locate()
    const kept = this.#chunks.map(({ digest }) => locate(digest))
    if (!kept.every((chunk) => chunk !== undefined)) return undefined
    const view = await this.#components.metadata.read({ stale: true, signal })
    const sources = [...new Set(kept.map(({ source }) => source))]
    if (sources.some(({ bytes }) => coldParts(view, bytes).length > 0)) return undefined
    const blocks = kept.map((chunk) => {
      return { ...chunk, kind: 'chunk' as const, load: write.loader(chunk.source) }
    })
    const hash = this.#components.hashes.stream()
    try {
      for await (const run of loadedRuns(blocks))
        await Promise.all(run.map(({ bytes }) => hash.update(bytes, { signal })))
      return await hash.digest()
    } catch (cause) {
      if (!isLost(cause)) throw cause
      await draft.drop()
      throw unreadable(`the partial upload of ${plainPath(path)}`, cause)
    } finally {
      hash.close()
    }
  }
}

type BaseChunk = Chunk & { offset: number }
type Piece = Uint8Array | BaseChunk

/** Checks whether the chunk sizes are valid for an ordinary file with the given chunking. */
function isCutBy(chunking: Chunking, chunks: readonly Chunk[]): boolean {
  let offset = 0
  return chunks.every(({ sizeBytes }, at) => {
    const most = chunking.kind === 'fixed' ? chunkSizeAt(chunking, offset) : chunking.maxBytes
    const least = chunking.kind === 'fixed' ? most : chunking.minBytes
    offset += sizeBytes
    return sizeBytes <= most && (sizeBytes >= least || at === chunks.length - 1)
  })
}

async function ordinaryTree(
  chunks: readonly Chunk[],
  { chunking, sha256, emit }: { chunking: Chunking; sha256: Digest; emit: EmitManifest },
) {
  const tree = new FileTreeBuilder(chunking, emit)
  for (const { digest, sizeBytes } of chunks) await tree.add(digest, sizeBytes)
  return await tree.finish(sha256)
}

async function composedTree(chunks: readonly Chunk[], emit: EmitManifest) {
  const load: LoadManifest = () =>
    Promise.reject(
      new DpsError(
        'INTERNAL',
        'unexpected attempt to load a manifest while building a file from chunks',
      ),
    )
  const tree = new ComposedTreeBuilder(load, emit)
  for (const chunk of chunks) await tree.add({ ...chunk, level: -1, chunks: 1 })
  return await tree.finish()
}

function isLost(error: unknown): boolean {
  return ['NOT_FOUND', 'DATA_LOSS'].includes(toDpsError(error).code)
}

function unreadable(what: string, cause?: unknown): DpsError {
  const hint = 'send the whole file'
  return new DpsError('FAILED_PRECONDITION', `${what} can't be read right now`, { hint, cause })
}
