/**
 * Divides the chunks of an extent into stripes, and distributes the shards of all stripes over
 * slices, one slice per holder.
 *
 * A slice is a composed file that consists of its name, the stripe map, the manifests of the
 * extent's files, and one shard of each stripe. A holder can therefore store, verify and send a
 * slice like any other file. The stripe map in each slice describes all of the slices.
 */
import { assert, DpsError } from '../../base/index.js'
import { compareDigests, DIGEST_BYTES, type Digest } from '../cid.js'
import { COMPOSED_AVERAGE_BYTES_MIN } from '../shape.js'
import { DATA_SHARDS_MAX, PARITY_SHARDS_MAX } from './matrix.js'

/**
 * Maximum number of chunks in an erasure-coded extent. With more, the stripe map might not fit into
 * a single chunk.
 */
export const STRIPED_CHUNKS_MAX = 16_384

/** The parameters of a Reed-Solomon code, written like `4+2`. */
export interface ErasureCode {
  /** Number of data shards in a stripe. */
  data: number
  /** Number of parity shards in a stripe. The data survives the loss of this many holders. */
  parity: number
}

export interface StripedChunk {
  digest: Digest
  sizeBytes: number
}

/**
 * Describes all shards of an erasure-coded extent. See docs/internals/formats.md#erasure-coding.
 */
export interface StripeMap {
  code: ErasureCode
  /** The data chunks of all files in the extent, in order. */
  chunks: readonly StripedChunk[]
  /** The chunk that contains the packed manifests of the extent's files; see `packManifests`. */
  manifests: StripedChunk
  /**
   * True if the manifests of single-chunk files were omitted, because they can be derived from the
   * chunks.
   */
  leavesOut: boolean
  /**
   * The digests of each stripe's parity shards. The list is empty for a single-chunk stripe, where
   * each parity shard is the chunk itself.
   */
  parity: readonly (readonly Digest[])[]
}

export interface Stripe {
  dataShards: number
  /** The stripe's data shards, followed by its parity shards. */
  shards: readonly StripedChunk[]
}

/**
 * The format versions of a stripe map. Version 2 marks a map whose derivable manifests were
 * omitted.
 */
const FORMATS = [1, 2] as const
const SIZE_BYTES = 4
const REF_BYTES = DIGEST_BYTES + SIZE_BYTES
const HEADER_BYTES = 3 + SIZE_BYTES + REF_BYTES

/**
 * Returns the number of slices that an erasure code produces, which equals the number of holders.
 */
export function sliceCount({ data, parity }: ErasureCode): number {
  return data + parity
}

/**
 * Checks whether an erasure code is supported: it must have 2 to 16 data shards and 1 to 4 parity
 * shards.
 */
export function isErasureCode({ data, parity }: ErasureCode): boolean {
  const isWithin = (value: number, min: number, max: number) =>
    Number.isInteger(value) && value >= min && value <= max
  return isWithin(data, 2, DATA_SHARDS_MAX) && isWithin(parity, 1, PARITY_SHARDS_MAX)
}

/**
 * Parses an erasure code such as `4+2` (4 data shards and 2 parity shards). Returns undefined if
 * the text is not a supported code.
 */
export function erasureCodeOf(text: string): ErasureCode | undefined {
  const [, data, parity] = /^([1-9]\d?)\+(\d)$/.exec(text) ?? []
  const code = { data: Number(data), parity: Number(parity) }
  return isErasureCode(code) ? code : undefined
}

function stripeCount({ data }: ErasureCode, chunks: number): number {
  return Math.ceil(chunks / data)
}

/**
 * Returns the data and parity shards of one stripe.
 * @param at the zero-based index of the stripe, which must exist
 */
export function stripeAt({ code, chunks, parity }: StripeMap, at: number): Stripe {
  const data = chunks.slice(at * code.data, (at + 1) * code.data)
  const [first] = data
  assert(first !== undefined, `there is no stripe ${at}`)
  if (data.length === 1) {
    return { dataShards: 1, shards: Array(1 + code.parity).fill(first) }
  }
  const sizeBytes = Math.max(...data.map((chunk) => chunk.sizeBytes))
  const others = parity[at]!.map((digest) => ({ digest, sizeBytes }))
  return { dataShards: data.length, shards: [...data, ...others] }
}

/**
 * Finds the stripe that contains the given chunk as a data or parity shard. Returns undefined if
 * there is none.
 */
export function stripeWith(map: StripeMap, digest: Digest): (Stripe & { at: number }) | undefined {
  const isIt = (other: Digest) => other[0] === digest[0] && compareDigests(other, digest) === 0
  const chunk = map.chunks.findIndex((each) => isIt(each.digest))
  const at =
    chunk >= 0 ? Math.floor(chunk / map.code.data) : map.parity.findIndex((each) => each.some(isIt))
  return at < 0 ? undefined : { ...stripeAt(map, at), at }
}

export interface SliceName {
  /** A random ID below 2^53, shared by all slices from the same encoding of an extent. */
  id: number
  /** The zero-based index of the slice. */
  slice: number
}

const NAME_BYTES = 9

/**
 * Encodes a slice's name as its first chunk. The name ensures that extents with identical data
 * still get distinct slices.
 */
export function sliceName({ id, slice }: SliceName): Uint8Array {
  const out = new Uint8Array(NAME_BYTES)
  new DataView(out.buffer).setBigUint64(0, BigInt(id))
  out[8] = slice
  return out
}

/**
 * Decodes the first chunk of a slice: a big-endian u64 ID followed by a u8 slice index. Returns
 * undefined if the chunk is not 9 bytes long.
 */
export function sliceNameOf(chunk: Uint8Array): SliceName | undefined {
  if (chunk.length !== NAME_BYTES) return undefined
  const view = new DataView(chunk.buffer, chunk.byteOffset)
  return { id: Number(view.getBigUint64(0)), slice: chunk[8]! }
}

/**
 * Returns the chunks of a slice that follow its name. Shards rotate among the slices from stripe to
 * stripe, so that data shards are spread evenly and all holders serve reads.
 *
 * @param encoded the chunk that contains the stripe map
 */
export function sliceChunks(map: StripeMap, encoded: StripedChunk, slice: number): StripedChunk[] {
  const refs = [encoded, map.manifests]
  for (let at = 0; at < stripeCount(map.code, map.chunks.length); at++) {
    const shard = stripeAt(map, at).shards[shardOfSlice(map.code, at, slice)]
    if (shard !== undefined) refs.push(shard)
  }
  return refs
}

/** Returns the index of the shard that the given slice stores for the given stripe. */
export function shardOfSlice(code: ErasureCode, stripe: number, slice: number): number {
  const slices = sliceCount(code)
  return (slice + slices - (stripe % slices)) % slices
}

/**
 * Estimates the total size, in bytes, of all slices for the given chunks, including the zero
 * padding that short chunks may need.
 */
export function slicesBytes(code: ErasureCode, chunks: readonly StripedChunk[]): number {
  const map = HEADER_BYTES + chunks.length * (REF_BYTES + (code.parity / code.data) * DIGEST_BYTES)
  let bytes = sliceCount(code) * map
  for (let at = 0; at < chunks.length; at += code.data) {
    const sizes = chunks
      .slice(at, at + code.data)
      .map(({ sizeBytes }) => Math.max(sizeBytes, COMPOSED_AVERAGE_BYTES_MIN))
    bytes += sizes.reduce((sum, size) => sum + size, 0) + code.parity * Math.max(...sizes)
  }
  return bytes
}

/**
 * Encodes a stripe map as a single chunk (docs/internals/formats.md#erasure-coding). The map must
 * list 1 to 16,384 chunks.
 */
export function encodeStripeMap(map: StripeMap): Uint8Array {
  const { code, chunks, manifests, parity, leavesOut } = map
  const isPossible = isErasureCode(code) && chunks.length > 0 && chunks.length <= STRIPED_CHUNKS_MAX
  assert(isPossible, `${code.data}+${code.parity} with ${chunks.length} chunks can't be striped`)
  const digests = parity.flat()
  const length = HEADER_BYTES + chunks.length * REF_BYTES + digests.length * DIGEST_BYTES
  const out = new Uint8Array(length)
  const view = new DataView(out.buffer)
  out.set([FORMATS[leavesOut ? 1 : 0], code.data, code.parity])
  view.setUint32(3, chunks.length)
  let at = 3 + SIZE_BYTES
  for (const { digest, sizeBytes } of [manifests, ...chunks]) {
    out.set(digest, at)
    view.setUint32(at + DIGEST_BYTES, sizeBytes)
    at += REF_BYTES
  }
  for (const digest of digests) {
    out.set(digest, at)
    at += DIGEST_BYTES
  }
  assert(at === length, 'a stripe map with too few parity shards')
  return out
}

/**
 * Decodes a stripe map. The returned digests are views of `bytes`.
 * @throws DATA_LOSS if the bytes are not a valid stripe map
 */
export function decodeStripeMap(bytes: Uint8Array): StripeMap {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const format = FORMATS.find((each) => each === bytes[0])
  if (bytes.length < HEADER_BYTES || format === undefined) throw malformed('unknown format')
  const code = { data: bytes[1]!, parity: bytes[2]! }
  const count = view.getUint32(3)
  if (!isErasureCode(code) || count === 0 || count > STRIPED_CHUNKS_MAX)
    throw malformed('invalid erasure code or chunk count')
  const stripes = stripeCount(code, count)
  const coded = count % code.data === 1 ? stripes - 1 : stripes
  const length = HEADER_BYTES + count * REF_BYTES + coded * code.parity * DIGEST_BYTES
  if (bytes.length !== length) throw malformed(`${bytes.length} bytes instead of ${length}`)
  let at = 3 + SIZE_BYTES
  const digest = () => {
    at += DIGEST_BYTES
    return bytes.subarray(at - DIGEST_BYTES, at)
  }
  const ref = () => {
    const found = { digest: digest(), sizeBytes: view.getUint32(at) }
    at += SIZE_BYTES
    return found
  }
  const manifests = ref()
  const chunks = Array.from({ length: count }, ref)
  const parity = Array.from({ length: stripes }, (_, i) =>
    Array.from({ length: i < coded ? code.parity : 0 }, digest),
  )
  return { code, chunks, manifests, parity, leavesOut: format === FORMATS[1] }
}

function malformed(what: string): DpsError {
  return new DpsError('DATA_LOSS', `a stripe map is malformed: ${what}`)
}

/**
 * Packs manifests into one chunk, each prefixed with its length. They are stored as plain data
 * because a holder must keep them without having all the chunks that they reference.
 */
export function packManifests(manifests: readonly Uint8Array[]): Uint8Array {
  const out = new Uint8Array(manifests.reduce((sum, { length }) => sum + SIZE_BYTES + length, 0))
  const view = new DataView(out.buffer)
  let at = 0
  for (const bytes of manifests) {
    view.setUint32(at, bytes.length)
    out.set(bytes, at + SIZE_BYTES)
    at += SIZE_BYTES + bytes.length
  }
  return out
}

/**
 * Yields the manifests in a chunk created by `packManifests`.
 * @throws DATA_LOSS if the chunk is malformed
 */
export function* unpackManifests(packed: Uint8Array): Generator<Uint8Array> {
  const view = new DataView(packed.buffer, packed.byteOffset, packed.byteLength)
  for (let at = 0; at < packed.length; ) {
    const start = at + SIZE_BYTES
    const end = start <= packed.length ? start + view.getUint32(at) : start
    if (end > packed.length) throw new DpsError('DATA_LOSS', 'packed manifests are malformed')
    yield packed.subarray(start, end)
    at = end
  }
}
