/**
 * A fast codec for the most frequent frames: appends, heartbeats and their answers. It produces and
 * reads the same bytes as protons does for `RaftFrame`, at a tenth of the cost.
 */
import { RaftMessage as WireMessage } from '../../wire/raft/raft.js'
import type { EntryId, Message } from '../core/types.js'

export const FRAME_KIND = { hello: 1, message: 2, refusal: 3, ping: 4, pong: 5 } as const

export const MESSAGE_TYPE = {
  vote: 1,
  voteReply: 2,
  append: 3,
  appendReply: 4,
  heartbeat: 5,
  heartbeatReply: 6,
  snapshot: 7,
  timeoutNow: 8,
  transfer: 9,
  readIndex: 10,
  readIndexReply: 11,
  termNotice: 12,
} as const

/** A message with the default value in every field. */
export const BLANK: Readonly<WireMessage> = WireMessage.decode(new Uint8Array(0))

/**
 * Tags of `RaftFrame` (kind, message) and `RaftMessage`: each has the field number and the wire
 * type.
 */
const TAG = {
  kind: 0x08,
  message: 0x1a,
  type: 0x08,
  term: 0x10,
  index: 0x18,
  logTerm: 0x20,
  prevIndex: 0x28,
  commit: 0x30,
  round: 0x38,
  /** The first of two bytes. The second one is `CHECKSUM_TAG_END`. */
  checksum: 0xa8,
} as const

const CHECKSUM_TAG_END = 0x01
const CHECKSUM_MAX = 2 ** 32 - 1

/** Longest short frame: 6 bytes of header, then seven numbers with their tags. */
const BYTES_MAX = 6 + 7 * 9
const PREFIX_BYTES = 4
/** Longest varint here: all numbers are below 2^53. */
const VARINT_BYTES_MAX = 8
/** Values below this take one byte as a varint. */
const ONE_BYTE = 0x80

/** @returns undefined for every other type of message */
export function encodeShort(message: Message): Uint8Array | undefined {
  const { term } = message
  switch (message.type) {
    case 'append': {
      const { prevIndex, prevTerm: logTerm, prevChecksum: checksum = 0, commit } = message
      return frameOf(MESSAGE_TYPE.append, { term, logTerm, prevIndex, commit, checksum })
    }
    case 'appendReply':
      if (message.rejected) return undefined
      return frameOf(MESSAGE_TYPE.appendReply, { term, index: message.index })
    case 'heartbeat': {
      const { commit, round, held } = message
      return frameOf(MESSAGE_TYPE.heartbeat, { term, commit, round, ...fieldsOfHeld(held) })
    }
    case 'heartbeatReply': {
      const { round, held, conflict } = message
      if (conflict) return undefined
      return frameOf(MESSAGE_TYPE.heartbeatReply, { term, round, ...fieldsOfHeld(held) })
    }
    default:
      return undefined
  }
}

type Numbers = Partial<
  Record<'term' | 'index' | 'logTerm' | 'prevIndex' | 'commit' | 'round' | 'checksum', number>
>

/** The fields in which a heartbeat or its reply names an entry. */
export function fieldsOfHeld(held: EntryId | undefined): Numbers | undefined {
  return held && { prevIndex: held.index, logTerm: held.term, checksum: held.checksum }
}

function frameOf(
  type: number,
  { term = 0, index = 0, logTerm = 0, prevIndex = 0, commit = 0, round = 0, checksum = 0 }: Numbers,
): Uint8Array {
  const out = Buffer.allocUnsafe(BYTES_MAX)
  out[0] = TAG.kind
  out[1] = FRAME_KIND.message
  out[2] = TAG.message
  out[4] = TAG.type
  out[5] = type
  let at = 6
  at = writeField(out, at, TAG.term, term)
  at = writeField(out, at, TAG.index, index)
  at = writeField(out, at, TAG.logTerm, logTerm)
  at = writeField(out, at, TAG.prevIndex, prevIndex)
  at = writeField(out, at, TAG.commit, commit)
  at = writeField(out, at, TAG.round, round)
  if (checksum !== 0) {
    out[at++] = TAG.checksum
    at = writeField(out, at, CHECKSUM_TAG_END, checksum)
  }
  out[3] = at - PREFIX_BYTES
  return out.subarray(0, at)
}

/** Writes a field. Zero is the default value, so it is left out. */
function writeField(out: Buffer, at: number, tag: number, value: number): number {
  if (value === 0) return at
  out[at++] = tag
  while (value >= ONE_BYTE) {
    out[at++] = (value % ONE_BYTE) | ONE_BYTE
    value = Math.floor(value / ONE_BYTE)
  }
  out[at++] = value
  return at
}

/** @returns undefined for frames that `encodeShort` doesn't write; use `decodeInFull` for them */
export function decodeShort(bytes: Uint8Array): WireMessage | undefined {
  const { length } = bytes
  const begins =
    bytes[0] === TAG.kind && bytes[1] === FRAME_KIND.message && bytes[2] === TAG.message
  if (!begins || length > BYTES_MAX || bytes[3] !== length - PREFIX_BYTES) return undefined
  if (bytes[4] !== TAG.type || !isShort(bytes[5]!)) return undefined
  const message = { ...BLANK, type: bytes[5]! }
  let at = 6
  while (at < length) {
    const tag = bytes[at++]!
    if (tag === TAG.checksum && bytes[at++] !== CHECKSUM_TAG_END) return undefined
    let value = 0
    let factor = 1
    for (const end = at + VARINT_BYTES_MAX; ; factor *= ONE_BYTE) {
      const byte = bytes[at++]
      if (byte === undefined || at > end) return undefined
      // Not the shortest encoding, so `encodeShort` didn't write it.
      if (byte === 0 && factor > 1) return undefined
      value += (byte % ONE_BYTE) * factor
      if (byte < ONE_BYTE) break
    }
    if (!Number.isSafeInteger(value)) return undefined
    if (tag === TAG.term) message.term = value
    else if (tag === TAG.index) message.index = value
    else if (tag === TAG.logTerm) message.logTerm = value
    else if (tag === TAG.prevIndex) message.prevIndex = value
    else if (tag === TAG.commit) message.commit = value
    else if (tag === TAG.round) message.round = value
    else if (tag === TAG.checksum && value <= CHECKSUM_MAX) message.checksum = value
    else return undefined
  }
  return message
}

function isShort(type: number): boolean {
  return type >= MESSAGE_TYPE.append && type <= MESSAGE_TYPE.heartbeatReply
}
