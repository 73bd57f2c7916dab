/** Stores a file that consists of new bytes, ranges of the version that it replaces, and chunks of its draft. */

import type { CID } from 'multiformats/cid'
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
  fastCdcChunking,
  type HashPool,
  type LoadManifest,
  MIN_CHUNK_BYTES,
  type SlabPool,
} from '../../content/index.js'
import type { UploadPart } from '../../contract/index.js'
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
import { checkRoom, type GarbageBudget, type RunningPuts, roomAt } from './quotas.js'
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
  /** Peer id of this node. */
  peerId: string
}

/** What a sender says about its draft. */
export interface UploadDraft {
  /** The size that the file will have. 0 if it is unknown, and then no progress is kept. */
  sizeBytes: number
  draft:
    | {
        name: string
        /** That of {@link Uploads.listDraft}, if the upload uses its chunks. Otherwise empty. */
        token?: string
        /** Only for a caller that may read the file at the path. If that has this time and `sizeBytes`, its chunks are kept ones. */
        mtimeNs?: bigint | undefined
      }
    | undefined
  /** Whose share of the memory the upload uses. Undefined: it has no limit. */
  party?: Party | undefined
}

export interface UploadInit
  extends UploadDraft,
    Pick<DraftInit, 'view' | 'place'>,
    Omit<WriteInit, 'wanted'> {
  path: string
  policy: string
  chunking: Chunking
  /** The file that is replaced, if ranges may refer to it. */
  base?: { cid: CID; sizeBytes: number } | undefined
  /** Reads the chunks of a resumed upload back for their hash, so that the file is an ordinary one and not composed. Cold ones are not read. */
  isOrdinary?: boolean
  /** Called with the number of bytes that have just arrived, or were kept. */
  onRead?: (sizeBytes: number) => void
}

export interface StoredParts {
  file: WrittenFile
  sizeBytes: number
  chunks: number
  /** Undefined for a composed file. */
  sha256?: Digest
}

type Commit<T> = (write: Write, stored: StoredParts) => Promise<T>

interface Chunk {
  digest: Digest
  sizeBytes: number
}

export class Uploads {
  readonly #components: UploadsComponents
  readonly #lists = new ChunkLists()

  constructor(components: UploadsComponents) {
    this.#components = components
  }

  /** See {@link Drafts.list}. */
  async listDraft(path: string, upload: UploadDraft, call: CallOptions) {
    const { metadata, drafts } = this.#components
    const draft = draftOf(await metadata.read(call), path, upload)!
    return await this.#lists.run(upload.party, (count) => drafts.list(draft, { ...call, count }))
  }

  /**
   * Stores a file, and lets `commit` put it. New bytes go to their holders while they arrive. Whole chunks of the base
   * and of the draft are shared. If there are none, the result is an ordinary file.
   *
   * @throws INVALID_ARGUMENT for a range or chunk that doesn't exist; FAILED_PRECONDITION if one can't be read, so that
   * the sender must send its bytes; RESOURCE_EXHAUSTED; the errors of `parts`, {@link Drafts.using} and the write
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
    const room = roomAt(view, place, { caller })
    checkRoom(room, init.sizeBytes)
    // So a file that is too large is refused before it is sent.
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
      checkRoom(room, sizeBytes)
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
        // A node without a copy would have to fetch the whole file for its hash.
        const isHere = base === undefined || holdersOf(view, base.cid.bytes).includes(peerId)
        const isHashed = stored.sha256 === undefined && (isHere || stored.sizeBytes === 0)
        const hash = isHashed ? await knownHash(hasher, cid, write.loader(cid)) : {}
        return await commit(write, { ...stored, ...hash })
      })
    } finally {
      count(room, 0)
      write.close()
    }
  }

  /** Stores a file that is in memory, with the chunks that an upload by sync would have. */
  async store(bytes: Uint8Array, write: Write, signal: AbortSignal): Promise<StoredParts> {
    const sink = write.beginFile()
    const reader = new StreamReader(only(bytes))
    const ingest = ingestOf(this.#components, fastCdcChunking())
    const { cid, sizeBytes, chunks, sha256 } = await ingest.stream(reader, { signal, sink })
    return { file: await sink.finish(cid, sizeBytes), sizeBytes, chunks, sha256 }
  }
}

async function* only(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes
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
  /** Called for the next bytes of the file, before they are stored. It may refuse them. */
  onBytes(bytes: number, isNew: boolean): void
}

/** One attempt to receive a file. */
class Upload {
  readonly #components: UploadsComponents
  readonly #init: AttemptInit
  readonly #chunks: Chunk[] = []
  /** Of `#chunks`. */
  #sizeBytes = 0
  /** The sizes of the chunks that the sender has cut, by their offsets. */
  readonly #cuts = new Map<number, number>()
  #isOver = false
  #map: FileMap | undefined
  /** The chunk of the base whose bytes were needed last. */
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
      // Not awaited, because they wait for a client that may send nothing more.
      for (const each of [pieces, source]) each.return?.(undefined).catch(() => {})
      this.#isOver = true
    }
    if (sha256 === undefined && isOrdinary && isCutBy(chunking, this.#chunks))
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
   * Stores new bytes up to the next shared chunk. If `pieces` throws, the whole chunks until then are stored first.
   *
   * @returns `sha256`: only if the bytes are the beginning of the file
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

  /** Follows the sender's cuts where it has told them. */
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

  /** Replaces each range by its chunks, and notes the sender's cuts. */
  async *#piecesOf(
    nextPart: () => Promise<IteratorResult<UploadPart>>,
  ): AsyncGenerator<Piece, undefined> {
    const { draft, chunking, onBytes } = this.#init
    let offset = 0
    let cutEnd = 0
    const counted = (piece: Piece) => {
      const isNew = piece instanceof Uint8Array
      const sizeBytes = isNew ? piece.length : piece.sizeBytes
      if (this.#isOver) throw new DpsError('CANCELLED', 'the upload has ended')
      onBytes(sizeBytes, isNew)
      offset += sizeBytes
      return piece
    }
    /** A short chunk is joined with new bytes that follow. Otherwise each line that is appended to a log would be a chunk. */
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
        // Also those that were not followed.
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

  /** Where a range begins or ends inside a chunk, these bytes count as new. */
  async *#rangeOf(range: { offset: number; length: number }) {
    const { base } = this.#init
    const end = range.offset + range.length
    if (base === undefined || end > base.sizeBytes) {
      const bytes = `bytes ${range.offset} to ${end}`
      throw new DpsError('INVALID_ARGUMENT', `the file that is replaced has no ${bytes}`)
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
    const what = `the version of ${plainPath(path)} that is replaced`
    if (!(await write.isKept(base))) throw unreadable(what)
    const map = new FileMap(base, write.loader(base))
    const root = await map.root()
    let chunks = 0
    for (let at = 0; at < root.children; at++) chunks += root.chunksBelow(at)
    try {
      // The commit compares the file with all of them.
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
        throw unreadable(`the version of ${plainPath(path)} that is replaced`, cause)
      })
      this.#loaded = { offset, bytes }
    }
    return this.#loaded.bytes
  }

  /** Returns the SHA-256 of the file. Undefined if a quota had no room to keep all chunks in the draft, or some are cold. */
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
      throw unreadable(`the saved part of ${plainPath(path)}`, cause)
    } finally {
      hash.close()
    }
  }
}

type BaseChunk = Chunk & { offset: number }
type Piece = Uint8Array | BaseChunk

/** Whether an ordinary file may have these chunks. */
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
    Promise.reject(new DpsError('INTERNAL', 'a list of chunks has no manifests'))
  const tree = new ComposedTreeBuilder(load, emit)
  for (const chunk of chunks) await tree.add({ ...chunk, level: -1, chunks: 1 })
  return await tree.finish()
}

function isLost(error: unknown): boolean {
  return ['NOT_FOUND', 'DATA_LOSS'].includes(toDpsError(error).code)
}

function unreadable(what: string, cause?: unknown): DpsError {
  const hint = 'send the whole file'
  return new DpsError('FAILED_PRECONDITION', `${what} can't be read now`, { hint, cause })
}
