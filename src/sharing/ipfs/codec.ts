/** Encodes and decodes the messages of Bitswap, see `protos/dps/ipfs/v1/bitswap.proto`. */
import { CID } from 'multiformats/cid'
import type { Uint8ArrayList } from 'uint8arraylist'
import { decodeMessage, wireBytes } from '../../base/index.js'
import { CODE_SHA256, CODEC_DAG_PB, DIGEST_BYTES } from '../../content/index.js'
import { BitswapMessage } from '../../wire/ipfs/bitswap.js'

export const BITSWAP_PROTOCOL = '/ipfs/bitswap/1.2.0'

const WANTS_PRESENCE = 1
const IS_ABSENT = 1

/** A block that another node asks for. */
export interface BlockWant {
  cid: CID
  /** False: it only asks whether the block is here. */
  wantsBlock: boolean
  /** Whether it also wants an answer if the block is not here. */
  wantsRefusal: boolean
}

export interface BlockReply {
  blocks: Uint8Array[]
  /** CIDs of blocks that the other node doesn't have. */
  absent: CID[]
}

const decode = (bytes: Uint8ArrayList) =>
  decodeMessage('a message of Bitswap', () => BitswapMessage.decode(bytes))

/** Leaves out requests that were cancelled, and those with malformed CIDs. */
export function decodeWants(bytes: Uint8ArrayList): BlockWant[] {
  const entries = decode(bytes).wantlist?.entries ?? []
  return entries.flatMap(({ cid: cidBytes, cancel, kind, sendDontHave }) => {
    const cid = decodeCid(cidBytes)
    if (cancel || cid === undefined) return []
    return [{ cid, wantsBlock: kind !== WANTS_PRESENCE, wantsRefusal: sendDontHave }]
  })
}

export const encodeWant = (cid: CID) => encodeEntry(cid, { cancel: false })
export const encodeCancel = (cid: CID) => encodeEntry(cid, { cancel: true })

function encodeEntry(cid: CID, { cancel }: { cancel: boolean }): Uint8Array {
  const want = { cid: wireBytes(cid.bytes), priority: 1, cancel, kind: 0, sendDontHave: true }
  return BitswapMessage.encode({ wantlist: { entries: [want] }, blocks: [], presences: [] })
}

export function encodeBlock({ bytes }: CID, data: Uint8Array): Uint8Array {
  // A CID of version 0 has no prefix of its own: it begins with the hash.
  const isVersion0 = bytes.length === 2 + DIGEST_BYTES
  const prefix = isVersion0
    ? Uint8Array.of(0, CODEC_DAG_PB, CODE_SHA256, DIGEST_BYTES)
    : bytes.slice(0, 4)
  const block = { prefix, data: wireBytes(data) }
  return BitswapMessage.encode({ blocks: [block], presences: [] })
}

export function encodePresence(cid: CID, isHere: boolean): Uint8Array {
  const presence = { cid: wireBytes(cid.bytes), kind: isHere ? 0 : IS_ABSENT }
  return BitswapMessage.encode({ blocks: [], presences: [presence] })
}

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
