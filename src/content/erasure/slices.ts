/** Calculates the parity of an extent, and chunks that are lost. One stripe at a time is in memory. */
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

/** New blocks for each slice, in the order of the slices. */
export type SliceBlocks = NewBlock[][]

export interface SliceEncoderInit extends AbortOptions {
  code: ErasureCode
  /** See {@link SliceName.id}. */
  id: number
}

/** Erasure codes an extent while its chunks arrive. Between calls it keeps less than one stripe in memory. */
export class SliceEncoder {
  readonly #init: SliceEncoderInit
  readonly #chunks: StripedChunk[] = []
  readonly #parity: Promise<Digest[]>[] = []
  #stripe: NewBlock[] = []

  constructor(init: SliceEncoderInit) {
    this.#init = init
  }

  /**
   * Adds the next chunks. Calls may overlap: the chunks are striped in the order of the calls.
   *
   * @param chunks their bytes must not change any more
   * @returns the shards of the stripes that are full now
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
   * @param manifests those that lead from the file_ids in the extent to its chunks. At least one
   * @returns `blocks`: the last stripe, the map, and the manifests of the slices
   * @throws INVALID_ARGUMENT if a slice would have over a thousand short chunks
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
      // The error is thrown below.
      digests.catch(() => {})
      this.#parity.push(digests)
    }
    const shards = (await Promise.all(encoding)).map((parity, i) => [...stripes[i]!, ...parity])
    return Array.from({ length: sliceCount(code) }, (_, slice) =>
      shards.flatMap((stripe, i) => stripe[shardOfSlice(code, first + i, slice)] ?? []),
    )
  }

  /** In a stripe of one chunk, each parity shard is the chunk itself. */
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
 * Leaves out the manifests that `manifestsIn` can derive. The first one always stays, because the rest is stored
 * as a chunk, and a chunk can't be empty.
 */
async function withoutDerived(
  manifests: readonly Uint8Array[],
  chunks: readonly StripedChunk[],
): Promise<readonly Uint8Array[]> {
  const derived = new Set<string>()
  for await (const { digest } of derivedManifests(chunks)) derived.add(digestKey(digest))
  return manifests.filter((bytes, i) => i === 0 || !derived.has(digestKey(sha256(bytes))))
}

/** For each chunk, the manifest of a file that consists of this chunk, with the default chunking. */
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
 * The manifests of all files in an extent, by `digestKey`.
 *
 * @param packed the bytes of the chunk `StripeMap.manifests`
 * @throws DATA_LOSS if they are malformed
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

/** The chunks at the start of a slice. */
export interface SliceHead {
  name: SliceName
  map: StripeMap
  /** The chunk that contains the map. */
  encoded: StripedChunk
  /** Chunks that are in every slice, and the manifests of the files, by digest. */
  blocks: Map<string, Uint8Array>
}

/**
 * Loads the first three chunks of a slice: its name, the stripe map and the manifests.
 *
 * @throws DATA_LOSS if the content is not a slice
 */
export async function readSliceHead(
  slice: CID,
  load: (cid: CID) => Promise<Uint8Array>,
): Promise<SliceHead> {
  const head: { ref: StripedChunk; bytes: Uint8Array }[] = []
  for await (const { digest, sizeBytes } of fileChunks(slice, load)) {
    const bytes = await load(cidOf('chunk', digest))
    head.push({ ref: { digest: digest.slice(), sizeBytes }, bytes })
    if (head.length === 3) break
  }
  const [first, encoded, packed] = head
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
 * Builds the name and the manifests of a slice. If its chunks are too short for a composed file, zeros follow them.
 *
 * @param encoded the chunk that contains the map
 */
export async function buildSlice(
  map: StripeMap,
  encoded: StripedChunk,
  { id, slice }: SliceName,
  emit: (block: NewBlock) => Promise<void> | void,
): Promise<Slice> {
  const load = async (cid: CID): Promise<Uint8Array> => {
    throw new DpsError('INTERNAL', `${formatCid(cid)}: a slice shares no manifests`)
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
 * Calculates a lost chunk from the others of its stripe.
 *
 * @param load returns undefined if no node has the chunk
 * @returns undefined if the map doesn't contain the chunk
 * @throws DATA_LOSS if too few of the others are left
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
  // Each shard that no node has is replaced by the next one in the list.
  while (found.length < dataShards && waiting.length > 0) {
    const some = waiting.splice(0, dataShards - found.length)
    const loaded = await Promise.all(some.map(({ chunk }) => load(chunk, options)))
    for (const [i, bytes] of loaded.entries()) {
      if (bytes !== undefined) found.push({ number: some[i]!.number, bytes })
    }
  }
  if (found.length < dataShards) {
    const what = `stripe ${stripe.at} has ${plural(found.length, 'chunk')} left, and ${dataShards} are needed`
    throw new DpsError('DATA_LOSS', what)
  }
  const bytes = new Uint8Array(shards[number]!.sizeBytes)
  await rebuildShards(dataShards, found, [{ number, bytes }], options)
  if (digestKey(sha256(bytes)) === key) return bytes
  throw new DpsError('DATA_LOSS', `${formatCid(cidOf('chunk', lost))} was calculated wrongly`)
}
