/** Encodes what surrounds a command: its entry in the log, its outcome, and the position of the state. */

import { DpsError, decodeMessage, errorReasonOf, isErrorCode, wireBytes } from '../../base/index.js'
import { configurationOf, type SnapshotMeta } from '../../raft/index.js'
import {
  ProposeRequest,
  SnapshotHead,
  SnapshotTail,
  StateMark as WireMark,
} from '../../wire/metadata/metadata.js'
import * as wire from '../../wire/state/messages.js'
import type { LogEntry, Outcome, Proposal, Refused } from '../../wire/state/types.js'
import { decodeEnvelope, encodeState, recordCodec } from './state-codec.js'

const MEMBERS_MAX = 10_000
const PROPOSE_ID_CHARS_MAX = 256

/** The log position, time and configuration that a state has reached. */
export interface StateMark extends SnapshotMeta {
  /** The feature level of the cluster, or of an applied command if that is higher. Programs of a lower level can't read the records. */
  level: number
  timeMs: number
  /** The part of `timeMs` that the leader doubted. Missing if it is 0. */
  unconfirmedMs?: number
}

export function encodeProposal(proposal: Proposal): Uint8Array {
  return encodeState(wire.Proposal, proposal)
}

/** The body is a view of `bytes`. @throws INVALID_ARGUMENT */
export function decodeProposal(bytes: Uint8Array): Proposal {
  const proposal = decodeEnvelope(wire.Proposal, bytes)
  const { session, seq, lowest, tag, version } = proposal
  if (session === 0 ? seq + lowest > 0 : lowest < 1 || lowest > seq) {
    throw bad(`proposal: ${seq} in session ${session}, unanswered from ${lowest}`)
  }
  if (tag === 0 || version === 0) throw bad('proposal: no command')
  return proposal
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
  const proposal = given instanceof Uint8Array ? given : encodeProposal(given)
  return encodeState(wire.LogEntry, { timeMs, proposal, ...doubt })
}

/** @throws INVALID_ARGUMENT */
export function decodeEntry(data: Uint8Array): Omit<LogEntry, 'proposal'> & { proposal: Proposal } {
  const entry = decodeEnvelope(wire.LogEntry, data)
  return { ...entry, proposal: decodeProposal(entry.proposal) }
}

/** The tag of the command in an encoded entry. Undefined if the entry is malformed. */
export function tagOfEntry(data: Uint8Array): number | undefined {
  try {
    return decodeEntry(data).proposal.tag
  } catch {
    return undefined
  }
}

export function encodeOutcome(outcome: Outcome): Uint8Array {
  return encodeState(wire.Outcome, outcome)
}

/** @throws INVALID_ARGUMENT */
export function decodeOutcome(bytes: Uint8Array): Outcome {
  return decodeEnvelope(wire.Outcome, bytes)
}

export const SESSIONS = recordCodec('a session', wire.SessionRecord)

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

function bad(message: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', message)
}

/** The error for a refusal. A code that this program doesn't know becomes INTERNAL. */
export function refusal({ code, reason = '', message, hint }: Refused): DpsError {
  const details = { reason: errorReasonOf(reason), ...(hint !== '' && { hint }) }
  return new DpsError(isErrorCode(code) ? code : 'INTERNAL', message, details)
}
