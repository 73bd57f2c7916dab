/** Converts between the messages of `protos/dps/metadata/v1/metadata.proto` and the types of this module. */
import {
  DpsError,
  decodeMessage,
  type ErrorCode,
  type ErrorReason,
  errorReasonOf,
  isErrorCode,
  wireBytes,
} from '../../base/index.js'
import { configurationOf, type SnapshotMeta } from '../../raft/index.js'
import {
  Expired,
  ExpireSessions,
  FeatureLevel,
  OpenedSession,
  ProposeRequest,
  Refusal,
  SnapshotHead,
  SnapshotTail,
  StateMark as WireMark,
} from '../../wire/metadata/metadata.js'
import type { Proposer } from './command.js'
import { readU64, writeU64 } from './keys.js'
import { briefBytes, PackedReader, packed } from './packed.js'
import type { ExpireSessions as ExpireSessionsCommand, SessionRecord } from './session-types.js'
import type { RecordCodec } from './state-value.js'

const ENTRY_FORMAT = 1
/** Has the confirmed time in 8 more bytes at the end. */
const DOUBTED_ENTRY_FORMAT = 2
/** Like the former, and the time is an estimate. */
const ESTIMATED_ENTRY_FORMAT = 3
const ENTRY_HEAD_BYTES = 9
const PROPOSAL_HEAD_BYTES = 28
/** Set in the version of a proposal that names its caller. */
const HAS_CALLER = 0x8000
/** Set in the version of a proposal whose body follows a proposer. */
const HAS_PROPOSER = 0x4000
const PROPOSER_TEXT_BYTES_MAX = 256
const SESSION_BYTES = 24
const EXPIRE_SESSIONS_MAX = 1024
const MEMBERS_MAX = 10_000
const PROPOSE_ID_CHARS_MAX = 256

export interface Proposal {
  /** 0 means no session: the command may then apply more than once. */
  session: number
  seq: number
  lowest: number
  tag: number
  version: number
  /** An encoded `Caller`. Undefined if the node makes the change by itself, or for its owner. */
  caller?: Uint8Array | undefined
  body: Uint8Array
  proposer?: Proposer | undefined
}

export type Outcome =
  | { status: 'done'; result: Uint8Array }
  | ({ status: 'refused' } & Refused)
  | { status: 'unknownSession' }
  /**
   * The number was used before. Its answer was deleted after the proposer had confirmed receiving it, or
   * belongs to another command.
   */
  | { status: 'forgotten' }
  | { status: 'tooManyOpen' }

/** The log position, time and configuration that a state has reached. */
export interface StateMark extends SnapshotMeta {
  /** The highest feature level of the applied commands. Programs of a lower level can't read the records. */
  level: number
  timeMs: number
  /** The part of `timeMs` that the leader doubted. Missing if it is 0. */
  unconfirmedMs?: number
}

export function encodeProposal(given: Proposal): Uint8Array {
  const proposal = withProposerInBody(given)
  const bytes = briefBytes(proposalBytes(proposal))
  writeProposal(bytes, 0, proposal)
  return bytes
}

function proposalBytes({ caller, body }: Proposal): number {
  return PROPOSAL_HEAD_BYTES + (caller === undefined ? 0 : 2 + caller.byteLength) + body.byteLength
}

function withProposerInBody(proposal: Proposal): Proposal {
  const { proposer, version } = proposal
  if (proposer === undefined) return proposal
  const { peerId, who, account, from, callId } = proposer
  const body = packed((into) => {
    for (const text of [peerId, who, account, from, callId]) into.text(text)
    into.bytes(proposal.body)
  })
  return { ...proposal, version: version | HAS_PROPOSER, body, proposer: undefined }
}

function splitProposer(bytes: Uint8Array): { proposer: Proposer; body: Uint8Array } {
  const reader = new PackedReader(bytes)
  const text = () => {
    const found = reader.text()
    if (Buffer.byteLength(found) <= PROPOSER_TEXT_BYTES_MAX) return found
    throw bad('proposal: a name of the proposer is too long')
  }
  const proposer = { peerId: text(), who: text(), account: text(), from: text(), callId: text() }
  return { proposer, body: bytes.subarray(bytes.byteLength - reader.left) }
}

function writeProposal(into: Uint8Array, at: number, proposal: Proposal): void {
  const { session, seq, lowest, tag, version, caller, body } = proposal
  writeU64(into, at, session)
  writeU64(into, at + 8, seq)
  writeU64(into, at + 16, lowest)
  writeU16(into, at + 24, tag)
  writeU16(into, at + 26, caller === undefined ? version : version | HAS_CALLER)
  if (caller !== undefined) {
    writeU16(into, at + PROPOSAL_HEAD_BYTES, caller.byteLength)
    into.set(caller, at + PROPOSAL_HEAD_BYTES + 2)
  }
  into.set(body, at + proposalBytes(proposal) - body.byteLength)
}

/** The body is a view of `bytes`. @throws INVALID_ARGUMENT */
export function decodeProposal(bytes: Uint8Array): Proposal {
  if (bytes.byteLength < PROPOSAL_HEAD_BYTES) throw bad('proposal: too short')
  const session = exactU64('proposal', bytes, 0)
  const seq = exactU64('proposal', bytes, 8)
  const lowest = exactU64('proposal', bytes, 16)
  if (session === 0 ? seq + lowest > 0 : lowest < 1 || lowest > seq) {
    throw bad(`proposal: ${seq} in session ${session}, unanswered from ${lowest}`)
  }
  const tag = readU16(bytes, 24)
  const marked = readU16(bytes, 26)
  const version = marked & ~(HAS_CALLER | HAS_PROPOSER)
  if (tag === 0 || version === 0) throw bad('proposal: no command')
  const proposal: Proposal = {
    session,
    seq,
    lowest,
    tag,
    version,
    body: bytes.subarray(PROPOSAL_HEAD_BYTES),
  }
  if (marked & HAS_CALLER) {
    const end = 2 + readU16(proposal.body, 0)
    if (proposal.body.byteLength < end) throw bad('proposal: too short for its caller')
    proposal.caller = proposal.body.subarray(2, end)
    proposal.body = proposal.body.subarray(end)
  }
  return marked & HAS_PROPOSER ? { ...proposal, ...splitProposer(proposal.body) } : proposal
}

/** What the leader adds to the time of an entry if it doubts this time. */
export interface DoubtedTime {
  /** The time that has certainly come. */
  confirmedMs: number
  /** True if the time was counted on without a clock, so that it may be too early. */
  isTimeEstimated?: boolean
}

/**
 * Encodes the data of a log entry.
 *
 * @param given a proposal, or its encoded bytes
 */
export function encodeEntry(
  timeMs: number,
  given: Proposal | Uint8Array,
  doubt?: DoubtedTime,
): Uint8Array {
  const proposal = given instanceof Uint8Array ? given : withProposerInBody(given)
  const encoded = proposal instanceof Uint8Array
  const sizeBytes = encoded ? proposal.byteLength : proposalBytes(proposal)
  const end = ENTRY_HEAD_BYTES + sizeBytes
  const data = briefBytes(doubt === undefined ? end : end + 8)
  data[0] = ENTRY_FORMAT
  if (doubt !== undefined) {
    data[0] = doubt.isTimeEstimated ? ESTIMATED_ENTRY_FORMAT : DOUBTED_ENTRY_FORMAT
    writeU64(data, end, doubt.confirmedMs)
  }
  writeU64(data, 1, timeMs)
  if (encoded) data.set(proposal, ENTRY_HEAD_BYTES)
  else writeProposal(data, ENTRY_HEAD_BYTES, proposal)
  return data
}

/** The number of the command in an encoded entry, without decoding the rest. */
export function commandNumberOf(data: Uint8Array): number {
  return readU16(data, ENTRY_HEAD_BYTES + 24)
}

/** @throws UNIMPLEMENTED for a newer format, INVALID_ARGUMENT for malformed bytes */
export function decodeEntry(
  data: Uint8Array,
): { timeMs: number; proposal: Proposal } & Partial<DoubtedTime> {
  const format = data[0]
  const isTimeEstimated = format === ESTIMATED_ENTRY_FORMAT
  if (format !== ENTRY_FORMAT && format !== DOUBTED_ENTRY_FORMAT && !isTimeEstimated) {
    throw new DpsError('UNIMPLEMENTED', `unknown format ${format} of a log entry`, {
      hint: 'another member runs a newer dps-node: update this one',
    })
  }
  const end = format === ENTRY_FORMAT ? data.byteLength : data.byteLength - 8
  if (end < ENTRY_HEAD_BYTES) throw bad('log entry: too short')
  const timeMs = exactU64('log entry', data, 1)
  const proposal = decodeProposal(data.subarray(ENTRY_HEAD_BYTES, end))
  if (format === ENTRY_FORMAT) return { timeMs, proposal }
  return { timeMs, confirmedMs: exactU64('log entry', data, end), isTimeEstimated, proposal }
}

const STATUSES = ['done', 'refused', 'unknownSession', 'forgotten', 'tooManyOpen'] as const

export function encodeOutcome(outcome: Outcome): Uint8Array {
  const body = bodyOf(outcome)
  const bytes = new Uint8Array(1 + body.byteLength)
  bytes[0] = STATUSES.indexOf(outcome.status)
  bytes.set(body, 1)
  return bytes
}

function bodyOf(outcome: Outcome): Uint8Array {
  if (outcome.status === 'done') return outcome.result
  if (outcome.status !== 'refused') return NOTHING
  const { code, reason = '', message, hint } = outcome
  return Refusal.encode({ code, reason, message, hint })
}

const NOTHING = new Uint8Array(0)

/** @throws INVALID_ARGUMENT */
export function decodeOutcome(bytes: Uint8Array): Outcome {
  const status = STATUSES[bytes[0] ?? -1]
  const body = bytes.subarray(1)
  if (status === undefined) throw bad(`outcome: unknown status ${bytes[0]}`)
  if (status === 'done') return { status, result: body }
  if (status !== 'refused') return { status }
  const wire = decodeMessage('refusal', () => Refusal.decode(body))
  const code = isErrorCode(wire.code) ? wire.code : 'INTERNAL'
  const reason = errorReasonOf(wire.reason)
  return { status, code, ...(reason && { reason }), message: wire.message, hint: wire.hint }
}

export function encodeLevel(level: number): Uint8Array {
  return FeatureLevel.encode({ level })
}

export function decodeLevel(bytes: Uint8Array): number {
  return decodeMessage('feature level', () => FeatureLevel.decode(bytes)).level
}

export function encodeOpenedSession({ session }: { session: number }): Uint8Array {
  return OpenedSession.encode({ session })
}

export function decodeOpenedSession(bytes: Uint8Array): { session: number } {
  const { session } = decodeMessage('opened session', () => OpenedSession.decode(bytes))
  return { session }
}

export function encodeExpireSessions({ sessions }: ExpireSessionsCommand): Uint8Array {
  return ExpireSessions.encode({ sessions: [...sessions] })
}

export function decodeExpireSessions(bytes: Uint8Array): ExpireSessionsCommand {
  const { sessions } = decodeMessage('expire sessions', () =>
    ExpireSessions.decode(bytes, { limits: { sessions: EXPIRE_SESSIONS_MAX } }),
  )
  if (!sessions.every(Number.isSafeInteger)) throw bad('expire sessions: an id beyond 2^53')
  return { type: 'expireSessions', sessions }
}

export function encodeExpired({ count }: { count: number }): Uint8Array {
  return Expired.encode({ count })
}

export function decodeExpired(bytes: Uint8Array): { count: number } {
  const { count } = decodeMessage('expired', () => Expired.decode(bytes))
  return { count }
}

export const SESSIONS: RecordCodec<SessionRecord> = {
  encode: ({ lowest, highest, activeMs }, into) => {
    into.u64(lowest)
    into.u64(highest)
    into.u64(activeMs)
  },
  decode: (bytes) =>
    decodeMessage('session', () => {
      const from = new PackedReader(bytes)
      const record = { lowest: from.u64(), highest: from.u64(), activeMs: from.u64() }
      from.end()
      return record
    }),
  bytesMax: () => SESSION_BYTES,
}

export function encodeMark({ configuration, ...rest }: StateMark): Uint8Array {
  return WireMark.encode(markToWire({ configuration, ...rest }))
}

export function decodeMark(bytes: Uint8Array): StateMark {
  return markFromWire(decodeMessage('state mark', () => WireMark.decode(bytes, MARK_LIMITS)))
}

const MARK_LIMITS = { limits: { voters: MEMBERS_MAX, learners: MEMBERS_MAX } }

function markToWire({ configuration, unconfirmedMs = 0, ...mark }: StateMark): WireMark {
  const { level, index, term, timeMs } = mark
  const { voters, learners } = configuration
  return {
    level,
    index,
    term,
    timeMs,
    unconfirmedMs,
    voters: [...voters],
    learners: [...learners],
  }
}

function markFromWire({ voters, learners, ...mark }: WireMark): StateMark {
  const { level, index, term, timeMs, unconfirmedMs } = mark
  for (const value of [level, index, term, timeMs, unconfirmedMs]) {
    if (!Number.isSafeInteger(value)) throw bad('state mark: a number beyond 2^53')
  }
  const configuration = configurationOf(voters, learners)
  return { level, index, term, timeMs, configuration, ...(unconfirmedMs > 0 && { unconfirmedMs }) }
}

export function encodeSnapshotHead(mark: StateMark): Uint8Array {
  return SnapshotHead.encode({ mark: markToWire(mark) })
}

export function decodeSnapshotHead(bytes: Uint8Array): StateMark {
  const { mark } = decodeMessage('snapshot head', () =>
    SnapshotHead.decode(bytes, { limits: { mark: MARK_LIMITS.limits } }),
  )
  if (mark === undefined) throw bad('snapshot head: no mark')
  return markFromWire(mark)
}

export interface SnapshotTotals {
  records: number
  /** 32 bytes. */
  digest: Uint8Array
}

export function encodeSnapshotTail({ records, digest }: SnapshotTotals): Uint8Array {
  return SnapshotTail.encode({ records, digest: wireBytes(digest) })
}

export function decodeSnapshotTail(bytes: Uint8Array): SnapshotTotals {
  const { records, digest } = decodeMessage('snapshot tail', () => SnapshotTail.decode(bytes))
  return { records, digest }
}

/** The member to which a proposal is forwarded. */
export interface ProposeTarget {
  clusterId: string
  /** The member's Raft id. */
  to: string
  /** The sender's Raft id, if it waits until it has applied the command itself. */
  waiting?: string
}

export function encodeProposeRequest(target: ProposeTarget): Uint8Array {
  return ProposeRequest.encode(target)
}

export function decodeProposeRequest(bytes: Uint8Array): ProposeTarget {
  const { clusterId, to, waiting } = decodeMessage('propose', () => ProposeRequest.decode(bytes))
  if ([clusterId, to, waiting].some(({ length }) => length > PROPOSE_ID_CHARS_MAX)) {
    throw bad('propose: an id that is too long')
  }
  return { clusterId, to, ...(waiting !== '' && { waiting }) }
}

function exactU64(what: string, bytes: Uint8Array, at: number): number {
  const value = readU64(bytes, at)
  if (!Number.isSafeInteger(value)) throw bad(`${what}: a number beyond 2^53`)
  return value
}

function writeU16(into: Uint8Array, at: number, value: number): void {
  into[at] = value >>> 8
  into[at + 1] = value
}

function readU16(from: Uint8Array, at: number): number {
  return (from[at]! << 8) | from[at + 1]!
}

function bad(message: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', message)
}

/** Why a command, or one of its items, was not applied. */
export interface Refused {
  code: ErrorCode
  reason?: ErrorReason
  message: string
  /** Empty if there is none. */
  hint: string
}

export function refusal({ code, reason, message, hint }: Refused): DpsError {
  return new DpsError(code, message, { reason, ...(hint !== '' && { hint }) })
}
