/** Encodes and decodes Bitswap messages. See `protos/dps/ipfs/v1/bitswap.proto`. */
import { CID } from 'multiformats/cid'
import type { Uint8ArrayList } from 'uint8arraylist'
import { decodeMessage, wireBytes } from '../../base/index.js'
import { CODE_SHA256, CODEC_DAG_PB, DIGEST_BYTES } from '../../content/index.js'
import { BitswapMessage } from '../../wire/ipfs/bitswap.js'

export const BITSWAP_PROTOCOL = '/ipfs/bitswap/1.2.0'

const WANTS_PRESENCE = 1
const IS_ABSENT = 1

/** A request from another node for one block. */
export interface BlockWant {
  cid: CID
  /**
   * Whether the peer wants the block's data. If false, it only asks whether this node has the
   * block.
   */
  wantsBlock: boolean
  /** Whether the peer wants an explicit response if this node doesn't have the block. */
  wantsRefusal: boolean
}

export interface BlockReply {
  blocks: Uint8Array[]
  /** CIDs of blocks that the other node doesn't have. */
  absent: CID[]
}

const decode = (bytes: Uint8ArrayList) =>
  decodeMessage('a Bitswap message', () => BitswapMessage.decode(bytes))

/**
 * Decodes the wantlist of a Bitswap message, skipping cancellations and entries with malformed
 * CIDs.
 */
export function decodeWants(bytes: Uint8ArrayList): BlockWant[] {
  const entries = decode(bytes).wantlist?.entries ?? []
  return entries.flatMap(({ cid: cidBytes, cancel, kind, sendDontHave }) => {
    const cid = decodeCid(cidBytes)
    if (cancel || cid === undefined) return []
    return [{ cid, wantsBlock: kind !== WANTS_PRESENCE, wantsRefusal: sendDontHave }]
  })
}

/**
 * Encodes a message that requests one block and asks the peer to respond even if it doesn't have
 * it.
 */
export const encodeWant = (cid: CID) => encodeEntry(cid, { cancel: false })
/** Encodes a message that cancels the request for one block. */
export const encodeCancel = (cid: CID) => encodeEntry(cid, { cancel: true })

function encodeEntry(cid: CID, { cancel }: { cancel: boolean }): Uint8Array {
  const want = { cid: wireBytes(cid.bytes), priority: 1, cancel, kind: 0, sendDontHave: true }
  return BitswapMessage.encode({ wantlist: { entries: [want] }, blocks: [], presences: [] })
}

/** Encodes a message that delivers one block, together with its CID prefix. */
export function encodeBlock({ bytes }: CID, data: Uint8Array): Uint8Array {
  // A CIDv0 has no prefix of its own, because it starts directly with the multihash.
  const isVersion0 = bytes.length === 2 + DIGEST_BYTES
  const prefix = isVersion0
    ? Uint8Array.of(0, CODEC_DAG_PB, CODE_SHA256, DIGEST_BYTES)
    : bytes.slice(0, 4)
  const block = { prefix, data: wireBytes(data) }
  return BitswapMessage.encode({ blocks: [block], presences: [] })
}

/** Encodes a message that tells a peer whether this node has a block. */
export function encodePresence(cid: CID, isHere: boolean): Uint8Array {
  const presence = { cid: wireBytes(cid.bytes), kind: isHere ? 0 : IS_ABSENT }
  return BitswapMessage.encode({ blocks: [], presences: [presence] })
}

/** Decodes a peer's reply into the blocks that it sent and the CIDs that it reports as missing. */
export function decodeReply(bytes: Uint8ArrayList): BlockReply {
  const { blocks, presences } = decode(bytes)
  const absent = presences.filter(({ kind }) => kind === IS_ABSENT)
  return {
    blocks: blocks.map(({ data }) => data),
    absent: absent.flatMap(({ cid }) => decodeCid(cid) ?? []),
  }
}

function decodeCid(bytes: Uint8Array): CID | undefined {
  try {
    return CID.decode(bytes)
  } catch {
    return undefined
  }
}
