/**
 * Deduplicates commands: decides whether a command in a session is new or already has a response
 * (Raft dissertation, section 6.3).
 */

import { crc32c } from '../../base/index.js'
import type { Proposal } from '../../wire/state/types.js'
import { encodeOutcome, SESSIONS } from './codec.js'
import { type KeyText, keyOf, PREFIX, writeU32 } from './keys.js'
import type { StateTransaction } from './state-transaction.js'

/** Maximum number of commands in flight per session. It bounds the number of stored responses. */
export const SESSION_WINDOW = 4096

/** Idle time after which a session is deleted. It is much longer than any retry takes. */
export const SESSION_TTL_MS = 3_600_000

/** Size, in bytes, of the command checksum at the start of a stored response. */
const HEAD_BYTES = 4

/** Returns the key of a client session's record. */
export function sessionKey(session: number): KeyText {
  return keyOf(PREFIX.sessions, session)
}

/** Returns the key of the stored response for a session and sequence number. */
export function outcomeKey(session: number, seq: number): KeyText {
  return keyOf(PREFIX.outcomes, session, seq)
}

/**
 * Registers a proposal in its session: marks the session as used, and deletes the responses that
 * the client has already received.
 *
 * @returns the encoded outcome if the command must not be applied, for example because it is a
 *   duplicate. Undefined if it should be applied
 */
export function claim(
  view: StateTransaction,
  proposal: Proposal,
  timeMs: number,
): Uint8Array | undefined {
  const { session, seq } = proposal
  if (session === 0) return undefined
  const key = sessionKey(session)
  const found = view.get(key)
  if (found === undefined) return encodeOutcome({ status: 'unknownSession' })
  const record = found.record(SESSIONS)
  const { highest } = record
  const lowest = Math.max(record.lowest, Math.min(proposal.lowest, seq))
  if (seq >= lowest + SESSION_WINDOW) return encodeOutcome({ status: 'tooManyOpen' })
  for (let gone = record.lowest; gone < lowest && gone <= highest; gone++) {
    view.delete(outcomeKey(session, gone))
  }
  const used = { lowest, highest: Math.max(highest, seq, lowest - 1), activeMs: timeMs }
  if (seq < record.lowest) {
    view.putRecord(key, { ...record, activeMs: timeMs }, SESSIONS)
    return encodeOutcome({ status: 'forgotten' })
  }
  view.putRecord(key, used, SESSIONS)
  // Retries can reorder commands, so a sequence number below the highest may still be new.
  const stored = seq <= highest ? view.get(outcomeKey(session, seq))?.bytes : undefined
  if (stored === undefined) return undefined
  // A resumed virtual machine snapshot reuses its sequence numbers for different commands.
  const isSame = Buffer.compare(stored.subarray(0, HEAD_BYTES), headOf(proposal, 0)) === 0
  return isSame ? stored.subarray(HEAD_BYTES) : encodeOutcome({ status: 'forgotten' })
}

/** Stores the outcome of a command in its session, so that a retry gets the same response. */
export function remember(view: StateTransaction, proposal: Proposal, outcome: Uint8Array): void {
  const stored = headOf(proposal, outcome.byteLength)
  stored.set(outcome, HEAD_BYTES)
  view.putNew(outcomeKey(proposal.session, proposal.seq), stored)
}

/** Allocates a stored response: the command's checksum, followed by `roomBytes` zero bytes. */
function headOf({ tag, body }: Proposal, roomBytes: number): Uint8Array {
  const checksum = body.byteLength === 0 ? tag : crc32c(body, tag)
  const bytes = new Uint8Array(HEAD_BYTES + roomBytes)
  writeU32(bytes, 0, checksum)
  return bytes
}
