/** Encodes and decodes the exchange's messages, see `protos/dps/exchange/v1/exchange.proto`. */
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

/** Digests in one `has` request, which is then 32 KiB long. */
export const HAS_DIGESTS_MAX = 1024
/** Digests in one `retrieve-many` request. */
export const RETRIEVE_DIGESTS_MAX = 128
/** Chunks in one `store` request, whose header is then about 40 KiB long. */
export const STORE_CHUNKS_MAX = 1024
/** Peers that one `retrieve` request may ask not to be referred to. */
export const AVOIDED_PEERS_MAX = 8
const LEASE_CHARS_MAX = 128
const PROVIDER_ADDRS_MAX = 16
const ADDR_CHARS_MAX = 256
const PEER_ID_CHARS_MAX = 128

/** The peer to fetch from. */
export interface PeerAddress {
  peerId: string
  /** Multiaddrs. May be empty if the receiver already knows the peer. */
  addrs: string[]
}

export function encodeHasRequest(digests: readonly Digest[]): Uint8Array {
  return HasRequest.encode({ digests: packDigests(digests) })
}

export function decodeHasRequest(bytes: Uint8Array): Digest[] {
  const { digests } = decodeMessage('has request', () => HasRequest.decode(bytes))
  return unpackDigests('has request', digests, HAS_DIGESTS_MAX)
}

export function encodeHasReply(present: readonly boolean[]): Uint8Array {
  return HasReply.encode({ present: encodeBits(present) })
}

export function decodeHasReply(bytes: Uint8Array, count: number): boolean[] {
  const { present } = decodeMessage('has reply', () => HasReply.decode(bytes))
  return decodeBits('has reply', present, count)
}

/** The terms of a fetcher that will offer the chunk to others, and so may be referred to an earlier one. */
export interface ShareTerms {
  /** True if the provider must send the chunk itself. */
  insists: boolean
  /** Ids of the peers that the fetcher doesn't want to be referred to. */
  avoid: readonly string[]
}

/** The part of a `retrieve` request by which fetchers help each other. Peers of 0.2.0 ignore it. */
export interface Sharing {
  terms?: ShareTerms | undefined
  /** True if a provider has referred the caller to this peer, which should wait until it has the chunk. */
  isReferred?: boolean
}

export function encodeRetrieveRequest(
  digest: Digest,
  sizeMaxBytes: number,
  { terms, isReferred = false }: Sharing = {},
): Uint8Array {
  const shares = terms && { shares: true, insists: terms.insists, avoid: [...terms.avoid] }
  return RetrieveRequest.encode({ digest: wireBytes(digest), sizeMaxBytes, isReferred, ...shares })
}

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

/** @param helper makes the reply a referral to this peer */
export function encodeRetrieveReply(usersWait: boolean, helper?: PeerAddress): Uint8Array {
  const referral = helper && { helperPeerId: helper.peerId, helperAddrs: fitted(helper.addrs) }
  return RetrieveReply.encode({ usersWait, ...referral })
}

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

export function encodeRetrieveManyRequest(
  digests: readonly Digest[],
  bodyMaxBytes: number,
): Uint8Array {
  return RetrieveManyRequest.encode({ digests: packDigests(digests), bodyMaxBytes })
}

export function decodeRetrieveManyRequest(bytes: Uint8Array): {
  digests: Digest[]
  bodyMaxBytes: number
} {
  const what = 'retrieve-many request'
  const { digests, bodyMaxBytes } = decodeMessage(what, () => RetrieveManyRequest.decode(bytes))
  return { digests: unpackDigests(what, digests, RETRIEVE_DIGESTS_MAX), bodyMaxBytes }
}

/** The reply to `retrieve-many`. Both lists have an item for each digest of the request. */
export interface RetrievedMany {
  /** 0 for a block that was not sent. */
  sizesBytes: number[]
  missing: boolean[]
  usersWait: boolean
}

export function encodeRetrieveManyReply({ missing, ...rest }: RetrievedMany): Uint8Array {
  return RetrieveManyReply.encode({ ...rest, missing: encodeBits(missing) })
}

/** @throws INVALID_ARGUMENT if the reply doesn't describe `count` blocks with `bodyBytes` bytes in all */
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
    throw new DpsError('INVALID_ARGUMENT', `${what}: its sizes don't match the request or the body`)
  }
  return { sizesBytes, missing: decodeBits(what, missing, count), usersWait }
}

/** One chunk of a `store` request. Its bytes are in the request's body. */
export interface StoredChunkHead {
  digest: Digest
  kind: ChunkKind
  sizeBytes: number
}

export function encodeStoreRequest(
  lease: string,
  chunks: readonly StoredChunkHead[],
  syncLater = false,
): Uint8Array {
  return StoreRequest.encode({
    lease,
    syncLater,
    digests: packDigests(chunks.map(({ digest }) => digest)),
    sizesBytes: chunks.map(({ sizeBytes }) => sizeBytes),
    manifests: encodeBits(chunks.map(({ kind }) => kind === 'manifest')),
  })
}

export function decodeStoreRequest(bytes: Uint8Array): {
  lease: string
  chunks: StoredChunkHead[]
  syncLater: boolean
} {
  const wire = decodeMessage('store request', () =>
    StoreRequest.decode(bytes, { limits: { sizesBytes: STORE_CHUNKS_MAX } }),
  )
  const { lease, sizesBytes } = wire
  if (!/^[!-~]+$/.test(lease) || lease.length > LEASE_CHARS_MAX) {
    throw bad('store request: it names no transaction')
  }
  const digests = unpackDigests('store request', wire.digests, STORE_CHUNKS_MAX)
  if (sizesBytes.length !== digests.length) {
    throw bad(`store request: ${sizesBytes.length} sizes for ${digests.length} digests`)
  }
  const manifests = decodeBits('store request', wire.manifests, digests.length)
  const chunks = digests.map((digest, i): StoredChunkHead => {
    return { digest, kind: manifests[i] ? 'manifest' : 'chunk', sizeBytes: sizesBytes[i]! }
  })
  return { lease, chunks, syncLater: wire.syncLater }
}

/**
 * @param stored whether each chunk of the request was not there before
 * @param runId empty if the chunks are on the disk
 */
export function encodeStoreReply(stored: readonly boolean[], runId = ''): Uint8Array {
  return StoreReply.encode({ stored: encodeBits(stored), runId })
}

export function decodeStoreReply(
  bytes: Uint8Array,
  count: number,
): { stored: boolean[]; runId: string } {
  const { stored, runId } = decodeMessage('store reply', () => StoreReply.decode(bytes))
  return { stored: decodeBits('store reply', stored, count), runId }
}

export function encodeSyncReply(runId: string): Uint8Array {
  return SyncReply.encode({ runId })
}

export function decodeSyncReply(bytes: Uint8Array): string {
  return decodeMessage('sync reply', () => SyncReply.decode(bytes)).runId
}

export function encodeReplicateRequest(cid: CID, from: PeerAddress): Uint8Array {
  return ReplicateRequest.encode({
    digest: wireBytes(digestOf(cid)),
    kind: codecOfKind(kindOf(cid)),
    fromPeerId: from.peerId,
    fromAddrs: fitted(from.addrs),
  })
}

export function decodeReplicateRequest(bytes: Uint8Array): { cid: CID; from: PeerAddress } {
  const wire = decodeMessage('replicate request', () =>
    ReplicateRequest.decode(bytes, { limits: { fromAddrs: PROVIDER_ADDRS_MAX } }),
  )
  const from = peerFrom('replicate request', wire.fromPeerId, wire.fromAddrs)
  const kind = kindFrom('replicate request', wire.kind)
  const cid = cidOf(kind, digestFrom('replicate request', wire.digest))
  return { cid, from }
}

/** Returns the addresses that fit into a message. */
function fitted(addrs: readonly string[]): string[] {
  return addrs.filter((addr) => addr.length <= ADDR_CHARS_MAX).slice(0, PROVIDER_ADDRS_MAX)
}

function peerFrom(what: string, peerId: string, addrs: string[]): PeerAddress {
  if (!/^[A-Za-z0-9]+$/.test(peerId) || peerId.length > PEER_ID_CHARS_MAX) {
    throw bad(`${what}: no peer id to fetch from`)
  }
  if (addrs.some((addr) => !addr.startsWith('/') || addr.length > ADDR_CHARS_MAX)) {
    throw bad(`${what}: an address is not a multiaddr`)
  }
  return { peerId, addrs }
}

/** The result of a replicate request at the peer that copied the content. */
export interface Replicated {
  chunks: number
  /** Bytes that the peer did not have before. */
  newBytes: number
}

export function encodeReplicateReply({ chunks, newBytes }: Replicated): Uint8Array {
  return ReplicateReply.encode({ chunks, newBytes })
}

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
    throw bad(`${what}: ${packed.byteLength} bytes of digests`)
  }
  // Copied, because the payload is a view on the network's buffers, and the digests outlive the
  // call.
  const copy = new Uint8Array(packed)
  return Array.from({ length: count }, (_, index) =>
    copy.subarray(index * DIGEST_BYTES, (index + 1) * DIGEST_BYTES),
  )
}

/** Packs one bit for each value, beginning with the lowest bit of the first byte. */
function encodeBits(values: readonly boolean[]): Uint8Array<ArrayBuffer> {
  const bits = new Uint8Array(Math.ceil(values.length / 8))
  values.forEach((is, index) => {
    if (is) bits[index >> 3]! |= 1 << (index & 7)
  })
  return bits
}

function decodeBits(what: string, bits: Uint8Array, count: number): boolean[] {
  if (bits.byteLength !== Math.ceil(count / 8)) {
    throw bad(`${what}: ${bits.byteLength} bytes of bits for ${count} digests`)
  }
  return Array.from({ length: count }, (_, index) => (bits[index >> 3]! & (1 << (index & 7))) !== 0)
}

function codecOfKind(kind: ChunkKind): number {
  return kind === 'chunk' ? CODEC_RAW : CODEC_MANIFEST
}

function kindFrom(what: string, codec: number): ChunkKind {
  if (codec === CODEC_RAW) return 'chunk'
  if (codec === CODEC_MANIFEST) return 'manifest'
  throw bad(`${what}: unknown kind of chunk ${codec}`)
}

function digestFrom(what: string, digest: Uint8Array): Digest {
  if (digest.byteLength !== DIGEST_BYTES) {
    throw bad(`${what}: a digest of ${digest.byteLength} bytes`)
  }
  return new Uint8Array(digest)
}

function bad(message: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', message)
}
