/**
 * Splits a stream of bytes into chunks, creates the manifest, and stores both.
 *
 * The bytes are in slabs, which are buffers of shared memory. This module fills a slab, workers
 * hash it (each chunk, and the whole file as well), then the store copies it. The number of slabs
 * limits the memory: when the reader is faster than the rest, it waits for a free slab.
 */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, childController, copyBytes, copyOf } from '../base/index.js'
import {
  AUTO_CHUNKING,
  type Chunking,
  type Cutter,
  cutterFor,
  type Digest,
  digestKey,
  FileTreeBuilder,
  type HashPool,
  MAX_CHUNK_BYTES,
  type ManifestBlock,
  type SlabPool,
  type StreamHash,
} from '../content/index.js'
import type { ChunkStore, Lease, NewChunk } from '../store/index.js'
import { ConcurrencyLimit } from './concurrency-limit.js'
import type { ByteReader } from './reader.js'

/** Size of a slab: it holds at least one chunk of the largest size. */
export const SLAB_BYTES = MAX_CHUNK_BYTES

export interface IngestComponents {
  store: Pick<ChunkStore, 'put'>
  hashes: HashPool
  slabs: SlabPool
  /** Gets the manifests that are not stored because of `onlyHash`. */
  onManifest?: ((block: ManifestBlock) => void) | undefined
}

export interface IngestInit {
  chunking: Chunking
  /** Puts nothing into the store. */
  onlyHash: boolean
  lease?: Lease
  /** Called with the number of bytes that were read since the last call. */
  onRead(bytes: number): void
}

/** Receives every chunk and manifest of a file in their order, also if the store doesn't. */
export interface ChunkSink {
  /** Resolves when the bytes may be reused. One call may have both chunks and manifests. */
  add(chunks: readonly NewChunk[]): Promise<void>
}

export interface IngestOptions extends AbortOptions {
  sink?: ChunkSink
  /** Set if the source hashes its bytes itself, so that they aren't hashed twice. Called after its end. */
  sha256?: (() => Digest) | undefined
}

/** The result of storing one file. */
export interface Ingested {
  /** The CID of the file's manifest. */
  cid: CID
  sizeBytes: number
  chunks: number
  /** Bytes of the chunks and manifests that were not stored before. */
  newBytes: number
  /** Hash of the whole content. For a single chunk it equals the chunk's digest. */
  sha256: Digest
}

export interface PartOptions {
  cutter: Cutter
  sink: ChunkSink
  /** Gets all bytes. */
  whole: StreamHash | undefined
  /** Reads on only when the sink has taken all chunks, so that a crash loses at most one slab. */
  isSerial: boolean
}

/** Cuts files into chunks, and stores these with their manifests. Its methods throw the errors of `ChunkStore.put`. */
export class Ingest {
  readonly #components: IngestComponents
  readonly #init: IngestInit

  constructor(components: IngestComponents, init: IngestInit) {
    this.#components = components
    this.#init = init
  }

  /** Stores a file that is already in memory and fits into one chunk. */
  async small(bytes: Uint8Array, options: IngestOptions = {}): Promise<Ingested> {
    const { chunking, onRead } = this.#init
    const result = { newBytes: 0 }
    const { blocks, digest, ...tree } = await smallTree(bytes, this.#components.hashes, chunking)
    if (bytes.length > 0) onRead(bytes.length)
    await this.#put(blocks, result, options)
    return { ...tree, ...result, sha256: digest }
  }

  /** Like {@link small}, for many files with one call of the store. */
  async manySmall(files: readonly Uint8Array[], options: AbortOptions = {}): Promise<Ingested[]> {
    const { chunking, onRead, onlyHash, lease } = this.#init
    const { hashes, store } = this.#components
    const trees = await Promise.all(files.map((bytes) => smallTree(bytes, hashes, chunking)))
    const all = trees.flatMap(({ blocks }) => blocks)
    if (onlyHash) this.#passManifests(all)
    const stored = onlyHash ? [] : await store.put(all, { ...options, ...(lease && { lease }) })
    let next = 0
    return trees.map(({ cid, sizeBytes, chunks, blocks, digest }) => {
      let newBytes = 0
      for (const { bytes } of blocks) if (stored[next++]?.stored) newBytes += bytes.length
      onRead(sizeBytes)
      return { cid, sizeBytes, chunks, newBytes, sha256: digest }
    })
  }

  /**
   * Reads the source to its end. Nothing is durable before the caller's barrier. Rejects with the
   * error of the reader or the store, after all work that it started has ended.
   */
  async stream(reader: ByteReader, options: IngestOptions = {}): Promise<Ingested> {
    const { hashes, slabs } = this.#components
    const controller = childController(options.signal)
    const { signal } = controller
    const storing = { ...options, signal }
    const result = { newBytes: 0 }
    const cutter = new RunCutter(reader, cutterFor(this.#init.chunking))
    const whole = hashes.stream()
    // Chunks may be hashed in any order, but the manifest must list them in the order of the
    // file.
    const builder = new FileTreeBuilder(this.#init.chunking, (block) =>
      this.#put([{ ...block, kind: 'manifest' }], result, storing),
    )
    // Not a `SerialQueue`: an error must stop everything after it.
    let inOrder: Promise<void> = Promise.resolve()
    let hashedBefore: Promise<unknown> = Promise.resolve()
    let runs = 0
    const backlog = new ConcurrencyLimit()
    try {
      while (true) {
        await backlog.acquire()
        // Waits before taking a slab, so that a slow source doesn't block other callers.
        await cutter.gather({ signal })
        const slab = await slabs.acquire({ signal })
        let run: Run
        try {
          run = await cutter.next(slab.buffer, { signal })
        } catch (error) {
          slab.release()
          throw error
        }
        if (run.bytes === 0) {
          slab.release()
          break
        }
        runs++
        this.#init.onRead(run.bytes)
        if (run.last && runs === 1) {
          return await this.#onlyRun(slab.buffer, run, storing).finally(slab.release)
        }
        const bytes = slab.buffer.subarray(0, run.bytes)
        const hashed = options.sha256 ? Promise.resolve() : whole.update(bytes)
        const chunks = inTurn(hashedBefore, this.#hash(slab.buffer, run))
        const work = chunks.then(async (all) => {
          await this.#put(all, result, storing)
          return all.map(({ digest }) => digest)
        })
        hashedBefore = chunks
        // An error stops the reader and the other runs. It is thrown at the end.
        work.catch((error) => controller.abort(error))
        inOrder = inTurn(inOrder, work)
          .then(async (digests) => {
            for (const [i, digest] of digests.entries()) await builder.add(digest, run.sizes[i]!)
          })
          .finally(async () => {
            await hashed.catch(() => {})
            slab.release()
          })
          .then(() => hashed)
        inOrder.catch((error) => controller.abort(error))
        backlog.add(inOrder)
        if (run.last) break
      }
      await inOrder
      const sha256 = options.sha256?.() ?? (await whole.digest())
      return { ...(await builder.finish(sha256)), ...result, sha256 }
    } catch (error) {
      controller.abort(error)
      await inOrder.catch(() => {})
      throw error
    } finally {
      whole.close()
      controller.dispose()
    }
  }

  /** Stores a file that fits into one slab. Its chunks and its manifest take one call of the store. */
  async #onlyRun(buffer: Uint8Array, run: Run, options: IngestOptions): Promise<Ingested> {
    const bytes = buffer.subarray(0, run.bytes)
    const hashing = Promise.resolve(options.sha256?.() ?? this.#components.hashes.digest(bytes))
    // The hash of a file with one chunk is that chunk's digest.
    const blocks: NewChunk[] =
      run.sizes.length === 1
        ? [{ digest: await hashing, kind: 'chunk', bytes }]
        : await inTurn(hashing, this.#hash(buffer, run))
    const digests = blocks.map(({ digest }) => digest)
    const builder = new FileTreeBuilder(this.#init.chunking, (block) => {
      blocks.push({ ...block, kind: 'manifest' })
    })
    for (const [i, digest] of digests.entries()) await builder.add(digest, run.sizes[i]!)
    const sha256 = await hashing
    const result = { ...(await builder.finish(sha256)), newBytes: 0, sha256 }
    await this.#put(blocks, result, options)
    return result
  }

  /**
   * Cuts a part of a file, and passes its chunks to the sink. Stores nothing, and makes no manifest. Rejects like
   * {@link stream}.
   */
  async part(reader: ByteReader, { cutter, sink, whole, isSerial }: PartOptions): Promise<void> {
    const runs = new RunCutter(reader, cutter)
    const controller = new AbortController()
    const { signal } = controller
    const backlog = new ConcurrencyLimit()
    let hashed: Promise<NewChunk[]> = Promise.resolve([])
    let stored: Promise<unknown> = hashed
    try {
      for (let isLast = false; !isLast; ) {
        await (isSerial ? stored : backlog.acquire())
        await runs.gather({ signal })
        const { buffer, release } = await this.#components.slabs.acquire({ signal })
        const run = await runs.next(buffer, { signal }).catch((error) => {
          release()
          throw error
        })
        isLast = run.last || run.bytes === 0
        const read = Promise.resolve(whole?.update(buffer.subarray(0, run.bytes)))
        hashed = inTurn(hashed, this.#hash(buffer, run))
        const added = hashed.then((chunks) => sink.add(chunks))
        stored = inTurn(stored, inTurn(read, added).finally(release))
        stored.catch((error) => controller.abort(error))
        backlog.add(stored)
      }
    } finally {
      await stored
    }
  }

  async #hash(buffer: Uint8Array, run: Run): Promise<NewChunk[]> {
    const views: Uint8Array[] = []
    let at = 0
    for (const size of run.sizes) {
      views.push(buffer.subarray(at, at + size))
      at += size
    }
    const digests = await Promise.all(views.map((view) => this.#components.hashes.digest(view)))
    return digests.map((digest, i) => ({ digest, kind: 'chunk', bytes: views[i]! }))
  }

  #passManifests(blocks: readonly NewChunk[]): void {
    for (const block of blocks) if (block.kind === 'manifest') this.#components.onManifest?.(block)
  }

  async #put(
    chunks: readonly NewChunk[],
    result: { newBytes: number },
    { sink, sha256: _, ...options }: IngestOptions,
  ): Promise<void> {
    if (this.#init.onlyHash) {
      this.#passManifests(chunks)
      return sink?.add(chunks)
    }
    const { lease } = this.#init
    const storing = this.#components.store.put(chunks, { ...options, ...(lease && { lease }) })
    const stored = await inTurn(sink?.add(chunks) ?? Promise.resolve(), storing)
    for (const [i, { stored: isNew }] of stored.entries()) {
      if (isNew) result.newBytes += chunks[i]!.bytes.length
    }
  }
}

export interface SmallTree extends Pick<Ingested, 'cid' | 'sizeBytes' | 'chunks'> {
  /** The sha2-256 of the file's bytes. */
  digest: Digest
  /** The chunk and its manifest. One call stores both, which is faster for small files. */
  blocks: readonly NewChunk[]
}

/** Hashes a file that fits into one chunk, and creates its manifest. @param known its sha2-256, if the caller has it */
export async function smallTree(
  bytes: Uint8Array,
  hashes: HashPool,
  chunking: Chunking = AUTO_CHUNKING,
  known?: Digest,
): Promise<SmallTree> {
  const blocks: NewChunk[] = []
  const builder = new FileTreeBuilder(chunking, (block) => {
    blocks.push({ ...block, kind: 'manifest' })
  })
  const digest = known ?? (await hashes.digest(bytes))
  if (bytes.length > 0) {
    blocks.push({ digest, bytes, kind: 'chunk' })
    await builder.add(digest, bytes.length)
  }
  return { ...(await builder.finish(digest)), digest, blocks }
}

/** All blocks of these files. Blocks that several files have are listed once. */
export function blocksOf(trees: readonly Pick<SmallTree, 'blocks'>[]): NewChunk[] {
  const blocks = trees.flatMap((tree) => tree.blocks)
  return [...new Map(blocks.map((block) => [digestKey(block.digest), block])).values()]
}

/**
 * Waits until both `before` and `work` have settled. Rejects if either failed, else returns the
 * result of `work`. So awaiting the last task of a chain means that all of them have ended.
 */
export async function inTurn<T>(before: Promise<unknown>, work: Promise<T>): Promise<T> {
  await Promise.allSettled([before, work])
  await before
  return work
}

/** The consecutive chunks in one slab. */
interface Run {
  sizes: number[]
  bytes: number
  /** True when the source ended with this run. */
  last: boolean
}

/** Fills slabs and finds the chunk boundaries in them. */
class RunCutter {
  readonly #reader: ByteReader
  readonly #cutter: Cutter
  /** Bytes read after the last complete chunk. They go to the start of the next slab. */
  #carried: Uint8Array = new Uint8Array(0)
  readonly #chunkMax: number

  constructor(reader: ByteReader, cutter: Cutter) {
    this.#reader = reader
    this.#cutter = cutter
    this.#chunkMax = cutter.maxBytes
  }

  /** Waits for enough bytes for at least one chunk. */
  async gather(options: AbortOptions): Promise<void> {
    const carried = this.#carried.length
    if (this.#reader.hasEnded) return
    await this.#reader.gather(this.#chunkMax - carried, SLAB_BYTES - carried, options)
  }

  async next(into: Uint8Array, options: AbortOptions): Promise<Run> {
    copyBytes(into, this.#carried)
    let filled = this.#carried.length
    filled += await this.#reader.fill(into.subarray(filled), options)
    const isEnd = this.#reader.hasEnded
    const sizes: number[] = []
    let at = 0
    while (at < filled) {
      const size = this.#cutter.cut(into.subarray(at, filled), isEnd)
      if (size === 0) break
      sizes.push(size)
      at += size
    }
    this.#carried = copyOf(into.subarray(at, filled))
    return { sizes, bytes: at, last: isEnd && at === filled }
  }
}
