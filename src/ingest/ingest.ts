/**
 * Splits a byte stream into chunks, builds the manifest, and stores both.
 *
 * Data is held in slabs, which are shared-memory buffers. This module fills a slab, worker threads
 * hash it (each chunk as well as the whole file), and the store then copies it. The number of slabs
 * bounds memory use and provides backpressure: a reader that outpaces the rest of the pipeline
 * waits for a free slab.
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

/** Size of a slab in bytes. A slab can hold at least one chunk of the maximum size. */
export const SLAB_BYTES = MAX_CHUNK_BYTES

export interface IngestComponents {
  store: Pick<ChunkStore, 'put'>
  hashes: HashPool
  slabs: SlabPool
  /** Receives the manifests that are not written to the store because `onlyHash` is set. */
  onManifest?: ((block: ManifestBlock) => void) | undefined
}

export interface IngestInit {
  chunking: Chunking
  /** Computes the hashes without writing anything to the store. */
  onlyHash: boolean
  lease?: Lease
  /** Progress callback, called with the number of bytes read since the previous call. */
  onRead(bytes: number): void
  /** Delays further reading after this many bytes. No slab is held for it, as others share them. */
  throttle?: ((bytes: number, options: AbortOptions) => Promise<void>) | undefined
}

/**
 * Receives every chunk and manifest of a file in order, even if they are not written to the store.
 */
export interface ChunkSink {
  /**
   * Accepts a batch of blocks, which may contain both chunks and manifests. Resolves once their
   * buffers may be reused.
   */
  add(chunks: readonly NewChunk[]): Promise<void>
}

export interface IngestOptions extends AbortOptions {
  sink?: ChunkSink
  /**
   * Returns the SHA-256 of the whole file. Set it if the source hashes the data itself, to avoid
   * hashing it twice. Called after the source has ended.
   */
  sha256?: (() => Digest) | undefined
}

/** The result of storing one file. */
export interface Ingested {
  /** The CID of the file's manifest. */
  cid: CID
  sizeBytes: number
  chunks: number
  /** Total size, in bytes, of the chunks and manifests that were not already stored. */
  newBytes: number
  /** SHA-256 of the whole file. For a single-chunk file, it equals the chunk's digest. */
  sha256: Digest
}

export interface PartOptions {
  cutter: Cutter
  sink: ChunkSink
  /** A running hash that is updated with all of the part's data. */
  whole: StreamHash | undefined
  /**
   * Waits until the sink has accepted all chunks before reading more, so that a crash loses at most
   * one slab.
   */
  isSerial: boolean
}

/**
 * Splits files into chunks and stores them together with their manifests. Its methods throw the
 * same errors as `ChunkStore.put`.
 */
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
    await this.#init.throttle?.(bytes.length, options)
    return { ...tree, ...result, sha256: digest }
  }

  /**
   * Stores many in-memory, single-chunk files with one call to the store. This is the batched form
   * of {@link small}.
   */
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
   * Reads the source to the end and stores it as one file. Nothing is durable until the caller
   * issues a barrier. If the reader or the store fails, rejects with that error once all started
   * work has finished.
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
    // A promise chain is used instead of a `SerialQueue`, because an error must stop all subsequent
    // work.
    let inOrder: Promise<void> = Promise.resolve()
    let hashedBefore: Promise<unknown> = Promise.resolve()
    let runs = 0
    const backlog = new ConcurrencyLimit()
    try {
      while (true) {
        await backlog.acquire()
        // Wait for data before taking a slab, so that a slow source doesn't block other callers.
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
          const file = await this.#onlyRun(slab.buffer, run, storing).finally(slab.release)
          await this.#init.throttle?.(run.bytes, { signal })
          return file
        }
        const bytes = slab.buffer.subarray(0, run.bytes)
        const hashed = options.sha256 ? Promise.resolve() : whole.update(bytes)
        const chunks = afterBoth(hashedBefore, this.#hash(slab.buffer, run))
        const work = chunks.then(async (all) => {
          await this.#put(all, result, storing)
          return all.map(({ digest }) => digest)
        })
        hashedBefore = chunks
        // An error aborts the reader and the other runs, and is rethrown at the end.
        work.catch((error) => controller.abort(error))
        inOrder = afterBoth(inOrder, work)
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
        await this.#init.throttle?.(run.bytes, { signal })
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

  /**
   * Stores a file that fits into one slab, writing its chunks and manifest with a single call to
   * the store.
   */
  async #onlyRun(buffer: Uint8Array, run: Run, options: IngestOptions): Promise<Ingested> {
    const bytes = buffer.subarray(0, run.bytes)
    const hashing = Promise.resolve(options.sha256?.() ?? this.#components.hashes.digest(bytes))
    // The hash of a single-chunk file equals that chunk's digest.
    const blocks: NewChunk[] =
      run.sizes.length === 1
        ? [{ digest: await hashing, kind: 'chunk', bytes }]
        : await afterBoth(hashing, this.#hash(buffer, run))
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
   * Splits part of a file into chunks and passes them to the sink, without storing them or building
   * a manifest. Errors are handled as in {@link stream}.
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
        hashed = afterBoth(hashed, this.#hash(buffer, run))
        const added = hashed.then((chunks) => sink.add(chunks))
        stored = afterBoth(stored, afterBoth(read, added).finally(release))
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
    const stored = await afterBoth(sink?.add(chunks) ?? Promise.resolve(), storing)
    for (const [i, { stored: isNew }] of stored.entries()) {
      if (isNew) result.newBytes += chunks[i]!.bytes.length
    }
  }
}

export interface SmallTree extends Pick<Ingested, 'cid' | 'sizeBytes' | 'chunks'> {
  /** SHA-256 of the file's data. */
  digest: Digest
  /** The file's chunks and its manifest. Storing them in one call is faster for small files. */
  blocks: readonly NewChunk[]
}

/**
 * Splits and hashes a file that is in memory, and builds its manifest. The chunks are views of
 * `bytes`.
 *
 * @param known the file's SHA-256, if the caller already has it
 */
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
  const cutter = cutterFor(chunking)
  for (let at = 0; at < bytes.length; ) {
    const end = at + cutter.cut(bytes.subarray(at), true)
    const isWhole = at === 0 && end >= bytes.length
    const chunk = isWhole ? bytes : bytes.subarray(at, end)
    const ofChunk = isWhole ? digest : await hashes.digest(chunk)
    blocks.push({ digest: ofChunk, bytes: chunk, kind: 'chunk' })
    await builder.add(ofChunk, chunk.length)
    at = end
  }
  return { ...(await builder.finish(digest)), digest, blocks }
}

/** Returns the blocks of all the given files, without duplicates. */
export function blocksOf(trees: readonly Pick<SmallTree, 'blocks'>[]): NewChunk[] {
  const blocks = trees.flatMap((tree) => tree.blocks)
  return [...new Map(blocks.map((block) => [digestKey(block.digest), block])).values()]
}

/**
 * Waits until both `before` and `work` have settled. Rejects if either one failed, and otherwise
 * returns the result of `work`. Awaiting the last task of such a chain therefore guarantees that
 * all of its tasks have finished.
 */
export async function afterBoth<T>(before: Promise<unknown>, work: Promise<T>): Promise<T> {
  await Promise.allSettled([before, work])
  await before
  return work
}

/** A run of consecutive chunks that share one slab. */
interface Run {
  sizes: number[]
  bytes: number
  /** True if this is the last run of the source. */
  last: boolean
}

/** Fills slabs and finds the chunk boundaries in them. */
class RunCutter {
  readonly #reader: ByteReader
  readonly #cutter: Cutter
  /**
   * Leftover bytes after the last complete chunk. They are copied to the start of the next slab.
   */
  #carried: Uint8Array = new Uint8Array(0)
  readonly #chunkMax: number

  constructor(reader: ByteReader, cutter: Cutter) {
    this.#reader = reader
    this.#cutter = cutter
    this.#chunkMax = cutter.maxBytes
  }

  /** Waits until enough data is available for at least one chunk. */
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
