/**
 * Encodes and decodes the messages of the chunk exchange protocol. See
 * `protos/dps/exchange/v1/exchange.proto`.
 *
 * These messages are the payloads of RPC frames. Chunk data is never part of a message. It travels
 * in the frame body, so that it does not have to be copied through protobuf. To keep messages
 * compact, a list of digests is packed into one byte string and a list of booleans into a bitmap.
 *
 * Every message comes from an untrusted peer, so the decoders enforce the limits on counts and
 * lengths defined here and throw INVALID_ARGUMENT for malformed input. A response that has one
 * result per digest must match the number of digests in its request. Decoded digests are copied,
 * because they outlive the network buffers that the payload points into.
 */
import type { CID } from 'multiformats/cid'
import { DpsError, decodeMessage, wireBytes } from '../base/index.js'
import {
  type ChunkKind,
  CODEC_MANIFEST,
  CODEC_RAW,
  cidOf,
  DIGEST_BYTES,
  type Digest,
  digestOf,
  kindOf,
} from '../content/index.js'
import {
  FindReply,
  FindRequest,
  HasReply,
  HasRequest,
  ReplicateReply,
  ReplicateRequest,
  RetrieveManyReply,
  RetrieveManyRequest,
  RetrieveReply,
  RetrieveRequest,
  StoreReply,
  StoreRequest,
  SyncReply,
} from '../wire/exchange/exchange.js'

/** Maximum number of digests in one `has` request. A full request is 32 KiB long. */
export const HAS_DIGESTS_MAX = 1024
/** Maximum number of digests in one `retrieve-many` request. */
export const RETRIEVE_DIGESTS_MAX = 128
/**
 * Maximum number of chunks in one `store` request. The header of a full request is about 40 KiB
 * long.
 */
export const STORE_CHUNKS_MAX = 1024
/** Maximum number of peers that a `retrieve` request can exclude from referrals. */
export const AVOIDED_PEERS_MAX = 8
const LEASE_CHARS_MAX = 128
const PROVIDER_ADDRS_MAX = 16
const ADDR_CHARS_MAX = 256
const PEER_ID_CHARS_MAX = 128

/** The id and addresses of a peer to fetch from. */
export interface PeerAddress {
  peerId: string
  /** The peer's multiaddrs. May be empty if the receiver already knows the peer. */
  addrs: string[]
}

/** A question about a block that doesn't reveal its digest. */
export interface FindQuestion {
  /** The block's discovery key. */
  key: Uint8Array
  proof: Uint8Array
  /** The block is sent with the response if it is no larger than this. */
  sizeMaxBytes: number
}

/** Encodes a `find` request. */
export function encodeFindRequest({ key, proof, sizeMaxBytes }: FindQuestion): Uint8Array {
  return FindRequest.encode({ key: wireBytes(key), proof: wireBytes(proof), sizeMaxBytes })
}

/** Decodes a `find` request. Its proof is not verified here. */
export function decodeFindRequest(bytes: Uint8Array): FindQuestion {
  const { key, proof, sizeMaxBytes } = decodeMessage('find request', () =>
    FindRequest.decode(bytes),
  )
  return { key: digestFrom('find request', key), proof: new Uint8Array(proof), sizeMaxBytes }
}

/** Encodes the response to a `find` request. The block, if any, is sent in the frame body. */
export function encodeFindReply(proof: Uint8Array): Uint8Array {
  return FindReply.encode({ proof: wireBytes(proof) })
}

/** Decodes the response to a `find` request into the provider's unverified proof. */
export function decodeFindReply(bytes: Uint8Array): Uint8Array {
  return decodeMessage('find reply', () => FindReply.decode(bytes)).proof
}

/** Encodes a `has` request, which asks a peer which of the given chunks it has. */
export function encodeHasRequest(digests: readonly Digest[], onlyPublic = false): Uint8Array {
  return HasRequest.encode({ digests: packDigests(digests), onlyPublic })
}

/**
 * Decodes a `has` request into its digests.
 *
 * @throws INVALID_ARGUMENT if the request is malformed, is empty or has too many digests
 */
export function decodeHasRequest(bytes: Uint8Array): { digests: Digest[]; onlyPublic: boolean } {
  const { digests, onlyPublic } = decodeMessage('has request', () => HasRequest.decode(bytes))
  return { digests: unpackDigests('has request', digests, HAS_DIGESTS_MAX), onlyPublic }
}

/** Encodes the response to a `has` request, with one bit per requested digest. */
export function encodeHasReply(present: readonly boolean[]): Uint8Array {
  return HasReply.encode({ present: encodeBits(present) })
}

/** Decodes the response to a `has` request for `count` digests into one boolean per digest. */
export function decodeHasReply(bytes: Uint8Array, count: number): boolean[] {
  const { present } = decodeMessage('has reply', () => HasReply.decode(bytes))
  return decodeBits('has reply', present, count)
}

/**
 * The conditions under which a fetching peer accepts a referral to another peer that requested the
 * chunk earlier. They are sent only by peers that will offer the chunk to others.
 */
export interface ShareTerms {
  /** True if the provider must send the chunk itself instead of a referral. */
  insists: boolean
  /** Ids of the peers that the fetcher doesn't want to be referred to. */
  avoid: readonly string[]
}

/**
 * The fields of a `retrieve` request that let fetchers download from each other.
 */
export interface Sharing {
  terms?: ShareTerms | undefined
  /**
   * True if a provider referred the caller to this peer. The peer should then wait for the chunk to
   * arrive before it responds.
   */
  isReferred?: boolean
}

/** Encodes a `retrieve` request for a single chunk of at most `sizeMaxBytes`. */
export function encodeRetrieveRequest(
  digest: Digest,
  sizeMaxBytes: number,
  { terms, isReferred = false }: Sharing = {},
): Uint8Array {
  const shares = terms && { shares: true, insists: terms.insists, avoid: [...terms.avoid] }
  return RetrieveRequest.encode({ digest: wireBytes(digest), sizeMaxBytes, isReferred, ...shares })
}

/**
 * Decodes a `retrieve` request. `terms` is set only if the caller will share the chunk with other
 * peers.
 */
export function decodeRetrieveRequest(
  bytes: Uint8Array,
): { digest: Digest; sizeMaxBytes: number } & Sharing {
  const { digest, sizeMaxBytes, shares, insists, avoid, isReferred } = decodeMessage(
    'retrieve request',
    () => RetrieveRequest.decode(bytes, { limits: { avoid: AVOIDED_PEERS_MAX } }),
  )
  return {
    digest: digestFrom('retrieve request', digest),
    sizeMaxBytes,
    ...(shares && { terms: { insists, avoid } }),
    ...(isReferred && { isReferred }),
  }
}

/**
 * Encodes the response to a `retrieve` request. The chunk itself is sent in the frame body.
 *
 * @param helper if set, the response is a referral to this peer
 */
export function encodeRetrieveReply(usersWait: boolean, helper?: PeerAddress): Uint8Array {
  const referral = helper && { helperPeerId: helper.peerId, helperAddrs: fitted(helper.addrs) }
  return RetrieveReply.encode({ usersWait, ...referral })
}

/**
 * Decodes the response to a `retrieve` request. `helper` is set if the response is a referral to
 * another peer.
 */
export function decodeRetrieveReply(bytes: Uint8Array): {
  usersWait: boolean
  helper?: PeerAddress
} {
  const { usersWait, helperPeerId, helperAddrs } = decodeMessage('retrieve reply', () =>
    RetrieveReply.decode(bytes, { limits: { helperAddrs: PROVIDER_ADDRS_MAX } }),
  )
  if (helperPeerId === '') return { usersWait }
  return { usersWait, helper: peerFrom('retrieve reply', helperPeerId, helperAddrs) }
}

/**
 * Encodes a `retrieve-many` request for several small blocks with a total size of at most
 * `bodyMaxBytes`.
 */
export function encodeRetrieveManyRequest(
  digests: readonly Digest[],
  bodyMaxBytes: number,
): Uint8Array {
  return RetrieveManyRequest.encode({ digests: packDigests(digests), bodyMaxBytes })
}

/**
 * Decodes a `retrieve-many` request into the requested digests and the size limit of the response
 * body.
 */
export function decodeRetrieveManyRequest(bytes: Uint8Array): {
  digests: Digest[]
  bodyMaxBytes: number
} {
  const what = 'retrieve-many request'
  const { digests, bodyMaxBytes } = decodeMessage(what, () => RetrieveManyRequest.decode(bytes))
  return { digests: unpackDigests(what, digests, RETRIEVE_DIGESTS_MAX), bodyMaxBytes }
}

/** The response to a `retrieve-many` request. Both arrays have one item per requested digest. */
export interface RetrievedMany {
  /** The size of each block in bytes, or 0 if the block was not sent. */
  sizesBytes: number[]
  missing: boolean[]
  usersWait: boolean
}

/**
 * Encodes the response to a `retrieve-many` request. The blocks themselves are concatenated in the
 * frame body.
 */
export function encodeRetrieveManyReply({ missing, ...rest }: RetrievedMany): Uint8Array {
  return RetrieveManyReply.encode({ ...rest, missing: encodeBits(missing) })
}

/**
 * Decodes the response to a `retrieve-many` request.
 *
 * @throws INVALID_ARGUMENT if the response does not describe `count` blocks with a total of
 *   `bodyBytes` bytes
 */
export function decodeRetrieveManyReply(
  bytes: Uint8Array,
  count: number,
  bodyBytes: number,
): RetrievedMany {
  const what = 'retrieve-many reply'
  const limits = { sizesBytes: RETRIEVE_DIGESTS_MAX }
  const { sizesBytes, missing, usersWait } = decodeMessage(what, () =>
    RetrieveManyReply.decode(bytes, { limits }),
  )
  if (
    sizesBytes.length !== count ||
    sizesBytes.reduce((sum, size) => sum + size, 0) !== bodyBytes
  ) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `${what}: the block sizes don't match the request or the body`,
    )
  }
  return { sizesBytes, missing: decodeBits(what, missing, count), usersWait }
}

/** Describes one chunk in a `store` request. The chunk's bytes are sent in the request body. */
export interface StoredChunkHead {
  digest: Digest
  kind: ChunkKind
  sizeBytes: number
}

/**
 * Encodes a `store` request for chunks that belong to the transaction `lease`. With `syncLater`,
 * the peer responds without waiting for the disk.
 */
export function encodeStoreRequest(
  lease: string,
  chunks: readonly StoredChunkHead[],
  syncLater = false,
  reserveShare = 0,
): Uint8Array {
  return StoreRequest.encode({
    lease,
    syncLater,
    reservePercent: Math.round(100 * reserveShare),
    digests: packDigests(chunks.map(({ digest }) => digest)),
    sizesBytes: chunks.map(({ sizeBytes }) => sizeBytes),
    manifests: encodeBits(chunks.map(({ kind }) => kind === 'manifest')),
  })
}

/** The rest of a disk's reserve is needed to return the freed space to the file system. */
const RESERVE_SHARE_MAX = 0.5

/**
 * Decodes and validates a `store` request.
 *
 * @throws INVALID_ARGUMENT if the transaction name is invalid or the chunk descriptions are
 *   inconsistent
 */
export function decodeStoreRequest(bytes: Uint8Array): {
  lease: string
  chunks: StoredChunkHead[]
  syncLater: boolean
  /** See `ChunkPutOptions.reserveShare`. Absent if the request may not use the reserve. */
  reserveShare?: number
} {
  const wire = decodeMessage('store request', () =>
    StoreRequest.decode(bytes, { limits: { sizesBytes: STORE_CHUNKS_MAX } }),
  )
  const { lease, sizesBytes } = wire
  if (!/^[!-~]+$/.test(lease) || lease.length > LEASE_CHARS_MAX) {
    throw bad('store request: missing or invalid transaction name')
  }
  const digests = unpackDigests('store request', wire.digests, STORE_CHUNKS_MAX)
  if (sizesBytes.length !== digests.length) {
    throw bad(`store request: ${sizesBytes.length} sizes for ${digests.length} digests`)
  }
  const manifests = decodeBits('store request', wire.manifests, digests.length)
  const chunks = digests.map((digest, i): StoredChunkHead => {
    return { digest, kind: manifests[i] ? 'manifest' : 'chunk', sizeBytes: sizesBytes[i]! }
  })
  const reserveShare = Math.min(RESERVE_SHARE_MAX, wire.reservePercent / 100)
  return { lease, chunks, syncLater: wire.syncLater, ...(reserveShare > 0 && { reserveShare }) }
}

/**
 * Encodes the response to a `store` request.
 *
 * @param stored for each chunk in the request, whether it was new to this node
 * @param runId identifies the current server process. Empty if the chunks are already durable
 */
export function encodeStoreReply(stored: readonly boolean[], runId = ''): Uint8Array {
  return StoreReply.encode({ stored: encodeBits(stored), runId })
}

/**
 * Decodes the response to a `store` request with `count` chunks. `stored` reports which chunks were
 * new to the peer.
 */
export function decodeStoreReply(
  bytes: Uint8Array,
  count: number,
): { stored: boolean[]; runId: string } {
  const { stored, runId } = decodeMessage('store reply', () => StoreReply.decode(bytes))
  return { stored: decodeBits('store reply', stored, count), runId }
}

/**
 * Encodes the response to a `sync` request. The caller uses `runId` to detect that the server has
 * restarted.
 */
export function encodeSyncReply(runId: string): Uint8Array {
  return SyncReply.encode({ runId })
}

/**
 * Decodes the response to a `sync` request and returns the server's run id, which changes on every
 * restart.
 */
export function decodeSyncReply(bytes: Uint8Array): string {
  return decodeMessage('sync reply', () => SyncReply.decode(bytes)).runId
}

/**
 * Encodes a `replicate` request, which asks a peer to copy `cid` from the peer `from`. Addresses
 * that exceed the protocol limits are omitted.
 */
export function encodeReplicateRequest(cid: CID, from: PeerAddress, order: Uint8Array): Uint8Array {
  return ReplicateRequest.encode({
    digest: wireBytes(digestOf(cid)),
    kind: codecOfKind(kindOf(cid)),
    fromPeerId: from.peerId,
    fromAddrs: fitted(from.addrs),
    order: wireBytes(order),
  })
}

/**
 * Decodes and validates a `replicate` request, returning the CID to copy, the peer to copy it from,
 * and the publisher's order, which is not validated here.
 */
export function decodeReplicateRequest(bytes: Uint8Array): {
  cid: CID
  from: PeerAddress
  order: Uint8Array
} {
  const wire = decodeMessage('replicate request', () =>
    ReplicateRequest.decode(bytes, { limits: { fromAddrs: PROVIDER_ADDRS_MAX } }),
  )
  const from = peerFrom('replicate request', wire.fromPeerId, wire.fromAddrs)
  const kind = kindFrom('replicate request', wire.kind)
  const cid = cidOf(kind, digestFrom('replicate request', wire.digest))
  return { cid, from, order: new Uint8Array(wire.order) }
}

/** Drops addresses that are too long for a message and truncates the list to the maximum count. */
function fitted(addrs: readonly string[]): string[] {
  return addrs.filter((addr) => addr.length <= ADDR_CHARS_MAX).slice(0, PROVIDER_ADDRS_MAX)
}

function peerFrom(what: string, peerId: string, addrs: string[]): PeerAddress {
  if (!/^[A-Za-z0-9]+$/.test(peerId) || peerId.length > PEER_ID_CHARS_MAX) {
    throw bad(`${what}: missing or invalid source peer id`)
  }
  if (addrs.some((addr) => !addr.startsWith('/') || addr.length > ADDR_CHARS_MAX)) {
    throw bad(`${what}: invalid multiaddr`)
  }
  return { peerId, addrs }
}

/** The result of a `replicate` request, as reported by the peer that made the copy. */
export interface Replicated {
  chunks: number
  /** Number of bytes that the peer did not already have. */
  newBytes: number
}

/** Encodes the response to a `replicate` request, which reports how much was copied. */
export function encodeReplicateReply({ chunks, newBytes }: Replicated): Uint8Array {
  return ReplicateReply.encode({ chunks, newBytes })
}

/**
 * Decodes the response to a `replicate` request into the number of chunks and the number of new
 * bytes.
 */
export function decodeReplicateReply(bytes: Uint8Array): Replicated {
  const { chunks, newBytes } = decodeMessage('replicate reply', () => ReplicateReply.decode(bytes))
  return { chunks, newBytes }
}

function packDigests(digests: readonly Digest[]): Uint8Array<ArrayBuffer> {
  const packed = new Uint8Array(digests.length * DIGEST_BYTES)
  digests.forEach((digest, index) => {
    packed.set(digest, index * DIGEST_BYTES)
  })
  return packed
}

function unpackDigests(what: string, packed: Uint8Array, countMax: number): Digest[] {
  const count = packed.byteLength / DIGEST_BYTES
  if (!Number.isInteger(count) || count < 1 || count > countMax) {
    throw bad(`${what}: invalid digest list of ${packed.byteLength} bytes`)
  }
  // Copy the digests, because the payload is a view of the network buffers and the digests outlive
  // the call.
  const copy = new Uint8Array(packed)
  return Array.from({ length: count }, (_, index) =>
    copy.subarray(index * DIGEST_BYTES, (index + 1) * DIGEST_BYTES),
  )
}

/** Packs booleans into a bitmap, starting with the least significant bit of the first byte. */
function encodeBits(values: readonly boolean[]): Uint8Array<ArrayBuffer> {
  const bits = new Uint8Array(Math.ceil(values.length / 8))
  values.forEach((is, index) => {
    if (is) bits[index >> 3]! |= 1 << (index & 7)
  })
  return bits
}

function decodeBits(what: string, bits: Uint8Array, count: number): boolean[] {
  if (bits.byteLength !== Math.ceil(count / 8)) {
    throw bad(`${what}: a bitmap of ${bits.byteLength} bytes does not match ${count} digests`)
  }
  return Array.from({ length: count }, (_, index) => (bits[index >> 3]! & (1 << (index & 7))) !== 0)
}

function codecOfKind(kind: ChunkKind): number {
  return kind === 'chunk' ? CODEC_RAW : CODEC_MANIFEST
}

function kindFrom(what: string, codec: number): ChunkKind {
  if (codec === CODEC_RAW) return 'chunk'
  if (codec === CODEC_MANIFEST) return 'manifest'
  throw bad(`${what}: unknown chunk kind ${codec}`)
}

function digestFrom(what: string, digest: Uint8Array): Digest {
  if (digest.byteLength !== DIGEST_BYTES) {
    throw bad(`${what}: invalid digest length of ${digest.byteLength} bytes`)
  }
  return new Uint8Array(digest)
}

function bad(message: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', message)
}
