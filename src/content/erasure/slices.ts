/**
 * Erasure-codes an extent into slices and reconstructs lost chunks, holding one stripe in memory at
 * a time.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, plural } from '../../base/index.js'
import { FileTreeBuilder } from '../builders.js'
import { AUTO_CHUNKING, chunkSizeAt } from '../chunking.js'
import { type ChunkKind, cidOf, type Digest, digestKey, formatCid, sha256 } from '../cid.js'
import { ComposedTreeBuilder } from '../composed-tree.js'
import { fileChunks } from '../file-map.js'
import type { ManifestBlock } from '../manifest.js'
import { COMPOSED_AVERAGE_BYTES_MIN, COMPOSED_SHORT_CHUNKS_MAX } from '../shape.js'
import { encodeParity, rebuildShards, type Shard } from './coder.js'
import {
  decodeStripeMap,
  type ErasureCode,
  encodeStripeMap,
  packManifests,
  type SliceName,
  type StripedChunk,
  type StripeMap,
  shardOfSlice,
  sliceChunks,
  sliceCount,
  sliceName,
  sliceNameOf,
  stripeWith,
  unpackManifests,
} from './stripe-map.js'

/** A chunk or manifest that is ready to be stored. */
export interface NewBlock {
  digest: Digest
  kind: ChunkKind
  bytes: Uint8Array
}

export interface Slice {
  cid: CID
  sizeBytes: number
}

/** The new blocks to store for each slice, indexed by slice number. */
export type SliceBlocks = NewBlock[][]

export interface SliceEncoderInit extends AbortOptions {
  code: ErasureCode
  /** The random ID shared by all slices of this encoding. See {@link SliceName.id}. */
  id: number
}

/**
 * Erasure-codes an extent incrementally as its chunks arrive. Between calls, it buffers less than
 * one stripe of data.
 */
export class SliceEncoder {
  readonly #init: SliceEncoderInit
  readonly #chunks: StripedChunk[] = []
  readonly #parity: Promise<Digest[]>[] = []
  #stripe: NewBlock[] = []

  constructor(init: SliceEncoderInit) {
    this.#init = init
  }

  /**
   * Appends chunks and encodes every stripe that they complete. Calls may overlap, and the chunks
   * are striped in call order.
   *
   * @param chunks the next chunks. Their bytes must not change until their stripe has been returned
   * @returns the shards of the newly completed stripes, grouped by slice
   */
  add(chunks: readonly NewBlock[]): Promise<SliceBlocks> {
    const full: NewBlock[][] = []
    for (const chunk of chunks) {
      this.#chunks.push({ digest: chunk.digest, sizeBytes: chunk.bytes.length })
      if (this.#stripe.push(chunk) === this.#init.code.data) full.push(this.#stripe.splice(0))
    }
    return this.#encode(full)
  }

  /**
   * Encodes the last stripe, builds the stripe map, and returns the finished slices.
   * @param manifests the manifests that lead from the extent's file_ids to its chunks. There must
   *   be at least one
   * @returns the slices, and in `blocks` what remains to be stored: the last stripe, the map and
   *   the slices' manifests
   * @throws INVALID_ARGUMENT if a slice would have more than a thousand short chunks
   */
  async finish(
    manifests: readonly Uint8Array[],
  ): Promise<{ slices: Slice[]; blocks: SliceBlocks }> {
    const { code, id } = this.#init
    const chunks = this.#chunks
    const blocks = await this.#encode(this.#stripe.length > 0 ? [this.#stripe.splice(0)] : [])
    const inAll = (bytes: Uint8Array): StripedChunk => {
      const digest = sha256(bytes)
      for (const ofSlice of blocks) ofSlice.push({ digest, kind: 'chunk', bytes })
      return { digest, sizeBytes: bytes.length }
    }
    const packed = await withoutDerived(manifests, chunks)
    const map = {
      code,
      chunks,
      manifests: inAll(packManifests(packed)),
      parity: await Promise.all(this.#parity),
      leavesOut: packed.length < manifests.length,
    }
    const encoded = inAll(encodeStripeMap(map))
    const slices: Slice[] = []
    for (const [slice, ofSlice] of blocks.entries()) {
      slices.push(
        await buildSlice(map, encoded, { id, slice }, (block) => void ofSlice.push(block)),
      )
    }
    return { slices, blocks }
  }

  async #encode(stripes: readonly NewBlock[][]): Promise<SliceBlocks> {
    const { code } = this.#init
    const first = this.#parity.length
    const encoding = stripes.map((data) => this.#parityOf(data))
    for (const [i, parity] of encoding.entries()) {
      const digests = parity.then((all) =>
        stripes[i]!.length > 1 ? all.map((each) => each.digest) : [],
      )
      // Avoid an unhandled rejection. The error is thrown by the `await` below.
      digests.catch(() => {})
      this.#parity.push(digests)
    }
    const shards = (await Promise.all(encoding)).map((parity, i) => [...stripes[i]!, ...parity])
    return Array.from({ length: sliceCount(code) }, (_, slice) =>
      shards.flatMap((stripe, i) => stripe[shardOfSlice(code, first + i, slice)] ?? []),
    )
  }

  /**
   * Computes the parity shards of a stripe. If the stripe has only one chunk, each parity shard is
   * that chunk itself.
   */
  async #parityOf(data: readonly NewBlock[]): Promise<NewBlock[]> {
    const { code } = this.#init
    if (data.length === 1) return Array(code.parity).fill(data[0])
    const shards = data.map(({ bytes }) => bytes)
    const sizeBytes = Math.max(...shards.map(({ length }) => length))
    const parity = Array.from({ length: code.parity }, () => new Uint8Array(sizeBytes))
    await encodeParity(shards, parity, this.#init)
    return parity.map((bytes) => ({ digest: sha256(bytes), kind: 'chunk', bytes }))
  }
}

/**
 * Filters out the manifests that `manifestsIn` can derive from the chunks. The first manifest is
 * always kept, because the result is stored as a chunk, and a chunk can't be empty.
 */
async function withoutDerived(
  manifests: readonly Uint8Array[],
  chunks: readonly StripedChunk[],
): Promise<readonly Uint8Array[]> {
  const derived = new Set<string>()
  for await (const { digest } of derivedManifests(chunks)) derived.add(digestKey(digest))
  return manifests.filter((bytes, i) => i === 0 || !derived.has(digestKey(sha256(bytes))))
}

/**
 * Yields, for each chunk that is small enough, the manifest of a file consisting of just that chunk
 * under the default chunking.
 */
async function* derivedManifests(chunks: readonly StripedChunk[]): AsyncGenerator<ManifestBlock> {
  for (const { digest, sizeBytes } of chunks) {
    if (sizeBytes > chunkSizeAt(AUTO_CHUNKING, 0)) continue
    const blocks: ManifestBlock[] = []
    const builder = new FileTreeBuilder(AUTO_CHUNKING, (block) => void blocks.push(block))
    await builder.add(digest, sizeBytes)
    await builder.finish(digest)
    yield* blocks
  }
}

/**
 * Returns the manifests of all files in an extent, keyed by `digestKey`. This includes the
 * derivable manifests that were omitted from storage.
 *
 * @param packed the bytes of the chunk that `StripeMap.manifests` refers to
 * @throws DATA_LOSS if `packed` is malformed
 */
export async function manifestsIn(
  { chunks, leavesOut }: StripeMap,
  packed: Uint8Array,
): Promise<Map<string, Uint8Array>> {
  const found = new Map<string, Uint8Array>()
  for (const bytes of unpackManifests(packed)) found.set(digestKey(sha256(bytes)), bytes)
  for await (const { digest, bytes } of derivedManifests(leavesOut ? chunks : [])) {
    found.set(digestKey(digest), bytes)
  }
  return found
}

/** The decoded header chunks at the start of a slice. */
export interface SliceHead {
  name: SliceName
  map: StripeMap
  /** The digest and size of the chunk that contains the stripe map. */
  encoded: StripedChunk
  /** The chunks common to all slices, plus the manifests of the extent's files, keyed by digest. */
  blocks: Map<string, Uint8Array>
}

/**
 * Loads and decodes the first three chunks of a slice: its name, the stripe map and the packed
 * manifests. They are loaded concurrently, after the slice's manifest.
 *
 * @param load loads a block. It is told the size of a chunk, but not that of a manifest
 * @throws DATA_LOSS if the CID doesn't refer to a slice
 */
export async function readSliceHead(
  slice: CID,
  load: (cid: CID, known?: { sizeBytes: number }) => Promise<Uint8Array>,
): Promise<SliceHead> {
  const refs: StripedChunk[] = []
  for await (const { digest, sizeBytes } of fileChunks(slice, (cid) => load(cid))) {
    if (refs.push({ digest: digest.slice(), sizeBytes }) === 3) break
  }
  const [first, encoded, packed] = await Promise.all(
    refs.map(async (ref) => {
      return { ref, bytes: await load(cidOf('chunk', ref.digest), { sizeBytes: ref.sizeBytes }) }
    }),
  )
  const name = first && sliceNameOf(first.bytes)
  if (name === undefined || encoded === undefined || packed === undefined) {
    throw new DpsError('DATA_LOSS', `${formatCid(slice)} is not a slice`)
  }
  const map = decodeStripeMap(encoded.bytes)
  const blocks = await manifestsIn(map, packed.bytes)
  for (const { ref, bytes } of [encoded, packed]) blocks.set(digestKey(ref.digest), bytes)
  return { name, map, encoded: encoded.ref, blocks }
}

/**
 * Builds and emits the name chunk and the manifests of a slice. If the slice's chunks are too short
 * on average for a composed file, a chunk of zeros is appended as padding.
 *
 * @param encoded the chunk that contains the stripe map
 */
export async function buildSlice(
  map: StripeMap,
  encoded: StripedChunk,
  { id, slice }: SliceName,
  emit: (block: NewBlock) => Promise<void> | void,
): Promise<Slice> {
  const load = async (cid: CID): Promise<Uint8Array> => {
    throw new DpsError('INTERNAL', `${formatCid(cid)}: a slice must not share manifests`)
  }
  const tree = new ComposedTreeBuilder(load, (block) => emit({ ...block, kind: 'manifest' }))
  const add = (chunk: StripedChunk) => tree.add({ ...chunk, level: -1, chunks: 1 })
  const addNew = async (bytes: Uint8Array) => {
    const digest = sha256(bytes)
    await emit({ digest, kind: 'chunk', bytes })
    await add({ digest, sizeBytes: bytes.length })
  }
  await addNew(sliceName({ id, slice }))
  const chunks = sliceChunks(map, encoded, slice)
  for (const chunk of chunks) await add(chunk)
  const leastBytes = (1 + chunks.length - COMPOSED_SHORT_CHUNKS_MAX) * COMPOSED_AVERAGE_BYTES_MIN
  const lacking = leastBytes - tree.sizeBytes
  if (lacking > 0) await addNew(new Uint8Array(lacking + COMPOSED_AVERAGE_BYTES_MIN))
  const { cid, sizeBytes } = await tree.finish()
  return { cid, sizeBytes }
}

/**
 * Reconstructs a lost chunk from the other shards of its stripe, and verifies its digest.
 *
 * @param load loads a shard, or returns undefined if no node has it
 * @returns the chunk, or undefined if the map doesn't list it
 * @throws DATA_LOSS if too few shards remain
 */
export async function rebuildChunk(
  map: StripeMap,
  lost: Digest,
  load: (chunk: StripedChunk, options: AbortOptions) => Promise<Uint8Array | undefined>,
  options: AbortOptions = {},
): Promise<Uint8Array | undefined> {
  const stripe = stripeWith(map, lost)
  if (stripe === undefined) return undefined
  const { dataShards, shards } = stripe
  const key = digestKey(lost)
  const number = shards.findIndex(({ digest }) => digestKey(digest) === key)
  const waiting = shards.flatMap((chunk, i) =>
    digestKey(chunk.digest) === key ? [] : [{ number: i, chunk }],
  )
  const found: Shard[] = []
  // Load only as many shards as needed, trying the next candidate for each one that is unavailable.
  while (found.length < dataShards && waiting.length > 0) {
    const some = waiting.splice(0, dataShards - found.length)
    const loaded = await Promise.all(some.map(({ chunk }) => load(chunk, options)))
    for (const [i, bytes] of loaded.entries()) {
      if (bytes !== undefined) found.push({ number: some[i]!.number, bytes })
    }
  }
  if (found.length < dataShards) {
    const what = `stripe ${stripe.at} has only ${plural(found.length, 'chunk')} left, but ${dataShards} are needed`
    throw new DpsError('DATA_LOSS', what)
  }
  const bytes = new Uint8Array(shards[number]!.sizeBytes)
  await rebuildShards(dataShards, found, [{ number, bytes }], options)
  if (digestKey(sha256(bytes)) === key) return bytes
  throw new DpsError(
    'DATA_LOSS',
    `${formatCid(cidOf('chunk', lost))} was reconstructed incorrectly`,
  )
}
