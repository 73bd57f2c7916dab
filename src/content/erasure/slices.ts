/** Calculates the parity of an extent, and chunks that are lost. One stripe at a time is in memory. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../../base/index.js'
import { FileTreeBuilder } from '../builders.js'
import { AUTO_CHUNKING, chunkSizeAt } from '../chunking.js'
import { type ChunkKind, cidOf, type Digest, digestKey, formatCid, sha256 } from '../cid.js'
import { ComposedTreeBuilder } from '../composed-tree.js'
import { fileChunks } from '../file-map.js'
import type { ManifestBlock } from '../manifest.js'
import { encodeParity, rebuildShards, type Shard } from './coder.js'
import {
  decodeStripeMap,
  type ErasureCode,
  encodeStripeMap,
  packManifests,
  type StripedChunk,
  type StripeMap,
  sliceChunks,
  sliceCount,
  sliceName,
  stripeWith,
  unpackManifests,
} from './stripe-map.js'

export interface NewBlock {
  digest: Digest
  kind: ChunkKind
  bytes: Uint8Array
}

export interface ExtentSource {
  /** The number of the extent. */
  extent: number
  code: ErasureCode
  /** The chunks of all files in the extent, in the order of the files. */
  chunks: readonly StripedChunk[]
  /** The manifests that lead from the file_ids to these chunks. */
  manifests: readonly Uint8Array[]
  load(chunk: StripedChunk, options: AbortOptions): Promise<Uint8Array>
  /** Stores a parity shard, the map, or a manifest of a slice. */
  emit(block: NewBlock): Promise<void> | void
}

export interface Slice {
  cid: CID
  sizeBytes: number
}

/** @returns the slices in their order. Every node gets the same ones. */
export async function encodeSlices(
  source: ExtentSource,
  options: AbortOptions = {},
): Promise<Slice[]> {
  const { extent, code, chunks, load, emit } = source
  const emitChunk = async (bytes: Uint8Array): Promise<StripedChunk> => {
    const digest = sha256(bytes)
    await emit({ digest, kind: 'chunk', bytes })
    return { digest, sizeBytes: bytes.length }
  }
  const packed = await withoutDerived(source.manifests, chunks)
  const manifests = await emitChunk(packManifests(packed))
  const parity: Digest[][] = []
  for (let at = 0; at < chunks.length; at += code.data) {
    const data = await Promise.all(
      chunks.slice(at, at + code.data).map((chunk) => load(chunk, options)),
    )
    const sizeBytes = Math.max(...data.map(({ length }) => length))
    const shards = data.length === 1 ? 0 : code.parity
    const stripe = Array.from({ length: shards }, () => new Uint8Array(sizeBytes))
    if (shards > 0) await encodeParity(data, stripe, options)
    const digests: Digest[] = []
    for (const bytes of stripe) digests.push((await emitChunk(bytes)).digest)
    parity.push(digests)
  }
  const leavesOut = packed.length < source.manifests.length
  const map = { code, chunks, manifests, parity, leavesOut }
  const encoded = await emitChunk(encodeStripeMap(map))
  const slices: Slice[] = []
  for (let number = 0; number < sliceCount(code); number++) {
    slices.push(await buildSlice(map, { encoded, extent, number }, emit))
  }
  return slices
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

/** The manifests of all files in an extent, by the key of their digests. */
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
  map: StripeMap
  /** The chunk that contains the map. */
  encoded: StripedChunk
  /** Chunks that are in every slice, and the manifests of the files, by digest. */
  blocks: Map<string, Uint8Array>
}

/** @throws DATA_LOSS if the content is not a slice */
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
  const [, encoded, packed] = head
  if (encoded === undefined || packed === undefined) {
    throw new DpsError('DATA_LOSS', `${formatCid(slice)} is not a slice`)
  }
  const map = decodeStripeMap(encoded.bytes)
  const blocks = await manifestsIn(map, packed.bytes)
  for (const { ref, bytes } of [encoded, packed]) blocks.set(digestKey(ref.digest), bytes)
  return { map, encoded: encoded.ref, blocks }
}

/**
 * Builds the name and the manifests of a slice.
 *
 * @param init.encoded the chunk that contains the map
 */
export async function buildSlice(
  map: StripeMap,
  { encoded, extent, number }: { encoded: StripedChunk; extent: number; number: number },
  emit: ExtentSource['emit'],
): Promise<Slice> {
  const load = async (cid: CID): Promise<Uint8Array> => {
    throw new DpsError('INTERNAL', `${formatCid(cid)}: a slice shares no manifests`)
  }
  const tree = new ComposedTreeBuilder(load, (block) => emit({ ...block, kind: 'manifest' }))
  const bytes = sliceName({ extent, slice: number })
  const name = { digest: sha256(bytes), sizeBytes: bytes.length }
  await emit({ digest: name.digest, kind: 'chunk', bytes })
  for (const { digest, sizeBytes } of [name, ...sliceChunks(map, encoded, number)]) {
    await tree.add({ digest, level: -1, sizeBytes, chunks: 1 })
  }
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
    const what = `stripe ${stripe.at} has ${found.length} chunks left, and ${dataShards} are needed`
    throw new DpsError('DATA_LOSS', what)
  }
  const bytes = new Uint8Array(shards[number]!.sizeBytes)
  await rebuildShards(dataShards, found, [{ number, bytes }], options)
  if (digestKey(sha256(bytes)) === key) return bytes
  throw new DpsError('DATA_LOSS', `${formatCid(cidOf('chunk', lost))} was calculated wrongly`)
}
