/**
 * Encodes and decodes the envelopes around commands (proposals, log entries and outcomes), and the
 * mark that records the state's position.
 */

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
import { isStateErrorKind, StateError } from './state-errors.js'

const MEMBERS_MAX = 10_000
const PROPOSE_ID_CHARS_MAX = 256

/** The log position, time and configuration that a state has reached. */
export interface StateMark extends SnapshotMeta {
  /**
   * The feature level of the cluster, or that of an applied command if it is higher. Programs with
   * a lower level can't read the records.
   */
  level: number
  timeMs: number
  /** How many milliseconds of `timeMs` the leader considered unconfirmed. It is omitted if 0. */
  unconfirmedMs?: number
}

/** Encodes a proposal: a command together with its session, sequence number and caller. */
export function encodeProposal(proposal: Proposal): Uint8Array {
  return encodeState(wire.Proposal, proposal)
}

/**
 * Decodes and validates a proposal. Its body is a view of `bytes`, not a copy.
 *
 * @throws INVALID_ARGUMENT if the proposal is malformed
 */
export function decodeProposal(bytes: Uint8Array): Proposal {
  const proposal = decodeEnvelope(wire.Proposal, bytes)
  const { session, seq, lowest, tag, version } = proposal
  if (session === 0 ? seq + lowest > 0 : lowest < 1 || lowest > seq) {
    throw bad(
      `proposal: invalid sequence number ${seq} in session ${session} (lowest unanswered: ${lowest})`,
    )
  }
  if (tag === 0 || version === 0) throw bad('proposal: no command')
  return proposal
}

/** Extra fields that the leader adds to a log entry when it doubts the entry's timestamp. */
export interface DoubtedTime {
  /** The latest time that has definitely been reached. */
  confirmedMs: number
  /** True if the time was extrapolated without a wall clock, so it may be too early. */
  isTimeEstimated?: boolean
}

/**
 * Encodes the data of a log entry, which consists of the leader's time and a proposal.
 *
 * @param given the proposal, either as an object or already encoded
 */
export function encodeEntry(
  timeMs: number,
  given: Proposal | Uint8Array,
  doubt?: DoubtedTime,
): Uint8Array {
  const proposal = given instanceof Uint8Array ? given : encodeProposal(given)
  return encodeState(wire.LogEntry, { timeMs, proposal, ...doubt })
}

/**
 * Decodes the data of a log entry, including its proposal.
 *
 * @throws INVALID_ARGUMENT if the entry is malformed
 */
export function decodeEntry(data: Uint8Array): Omit<LogEntry, 'proposal'> & { proposal: Proposal } {
  const entry = decodeEnvelope(wire.LogEntry, data)
  return { ...entry, proposal: decodeProposal(entry.proposal) }
}

/**
 * Returns the tag of the command in an encoded log entry, or undefined if the entry is malformed.
 */
export function tagOfEntry(data: Uint8Array): number | undefined {
  try {
    return decodeEntry(data).proposal.tag
  } catch {
    return undefined
  }
}

/**
 * Encodes the outcome of a command, as it is stored in the session and returned to the proposer.
 */
export function encodeOutcome(outcome: Outcome): Uint8Array {
  return encodeState(wire.Outcome, outcome)
}

/**
 * Decodes the outcome of a command.
 *
 * @throws INVALID_ARGUMENT if the outcome is malformed
 */
export function decodeOutcome(bytes: Uint8Array): Outcome {
  return decodeEnvelope(wire.Outcome, bytes)
}

export const SESSIONS = recordCodec('a session', wire.SessionRecord)

/** Encodes a state mark for storage under `MARK_KEY`. */
export function encodeMark({ configuration, ...rest }: StateMark): Uint8Array {
  return WireMark.encode(markToWire({ configuration, ...rest }))
}

/**
 * Decodes a stored state mark.
 *
 * @throws INVALID_ARGUMENT if the mark is malformed
 */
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
    if (!Number.isSafeInteger(value)) throw bad('state mark: a number exceeds 2^53')
  }
  const configuration = configurationOf(voters, learners)
  return { level, index, term, timeMs, configuration, ...(unconfirmedMs > 0 && { unconfirmedMs }) }
}

/** Encodes the payload of a snapshot's first piece, which contains the state mark. */
export function encodeSnapshotHead(mark: StateMark): Uint8Array {
  return SnapshotHead.encode({ mark: markToWire(mark) })
}

/**
 * Decodes the payload of a snapshot's first piece and returns the state mark.
 *
 * @throws INVALID_ARGUMENT if the payload is malformed
 */
export function decodeSnapshotHead(bytes: Uint8Array): StateMark {
  const { mark } = decodeMessage('snapshot head', () =>
    SnapshotHead.decode(bytes, { limits: { mark: MARK_LIMITS.limits } }),
  )
  if (mark === undefined) throw bad('snapshot head: no mark')
  return markFromWire(mark)
}

export interface SnapshotTotals {
  records: number
  /** The chained SHA-256 hash (32 bytes) of all pieces before the tail. */
  digest: Uint8Array
}

/**
 * Encodes the payload of a snapshot's last piece: the number of records and the hash of all earlier
 * pieces.
 */
export function encodeSnapshotTail({ records, digest }: SnapshotTotals): Uint8Array {
  return SnapshotTail.encode({ records, digest: wireBytes(digest) })
}

/**
 * Decodes the payload of a snapshot's last piece.
 *
 * @throws INVALID_ARGUMENT if the payload is malformed
 */
export function decodeSnapshotTail(bytes: Uint8Array): SnapshotTotals {
  const { records, digest } = decodeMessage('snapshot tail', () => SnapshotTail.decode(bytes))
  return { records, digest }
}

/** The member to which a proposal is forwarded. */
export interface ProposeTarget {
  clusterId: string
  /** Raft id of the target member. */
  to: string
  /**
   * Raft id of the sender. It is set if the sender will wait until it has applied the command
   * itself.
   */
  waiting?: string
}

/** Encodes the header of a forwarded proposal. The proposal itself is sent as the request body. */
export function encodeProposeRequest(target: ProposeTarget): Uint8Array {
  return ProposeRequest.encode(target)
}

/**
 * Decodes the header of a forwarded proposal.
 *
 * @throws INVALID_ARGUMENT if it is malformed or contains an id that is too long
 */
export function decodeProposeRequest(bytes: Uint8Array): ProposeTarget {
  const { clusterId, to, waiting } = decodeMessage('propose', () => ProposeRequest.decode(bytes))
  if ([clusterId, to, waiting].some(({ length }) => length > PROPOSE_ID_CHARS_MAX)) {
    throw bad('propose: an id is too long')
  }
  return { clusterId, to, ...(waiting !== '' && { waiting }) }
}

function bad(message: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', message)
}

/**
 * Converts the outcome of a rejected command back into an error. A code that this program doesn't
 * know becomes INTERNAL.
 */
export function refusal({ code, reason = '', message, hint, kind, args = [] }: Refused): DpsError {
  try {
    if (kind !== undefined && isStateErrorKind(kind)) return new StateError(kind, args)
  } catch {
    // A newer member may send arguments that this program doesn't know.
  }
  const text = message || ['the change was rejected', kind ?? code, ...args].join(': ')
  const details = { reason: errorReasonOf(reason), ...(hint !== '' && { hint }) }
  return new DpsError(isErrorCode(code) ? code : 'INTERNAL', text, details)
}
