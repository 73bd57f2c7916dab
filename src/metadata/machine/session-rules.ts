/** Decides whether a command of a session is new or was answered before (Raft dissertation, section 6.3). */

import { crc32c } from '../../base/index.js'
import type { Proposal } from '../../wire/state/types.js'
import { encodeOutcome, SESSIONS } from './codec.js'
import type { Draft } from './draft.js'
import { type KeyText, keyOf, PREFIX, writeU32 } from './keys.js'

/** The most unanswered commands of one session. Limits the number of stored answers. */
export const SESSION_WINDOW = 4096

/** An unused session is deleted after this time, which is much longer than any retry. */
export const SESSION_TTL_MS = 3_600_000

/** A stored answer begins with the checksum of its command. */
const HEAD_BYTES = 4

export function sessionKey(session: number): KeyText {
  return keyOf(PREFIX.sessions, session)
}

export function outcomeKey(session: number, seq: number): KeyText {
  return keyOf(PREFIX.outcomes, session, seq)
}

/**
 * Marks the session as used and deletes the answers that the client has received.
 *
 * @returns the answer if the command must not be applied, for example because it was applied before
 */
export function claim(view: Draft, proposal: Proposal, timeMs: number): Uint8Array | undefined {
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
  // After retries, numbers can arrive out of order: a number below the highest may still be new.
  const stored = seq <= highest ? view.get(outcomeKey(session, seq))?.bytes : undefined
  if (stored === undefined) return undefined
  // A resumed snapshot of a virtual machine uses its numbers again, for other commands.
  const isSame = Buffer.compare(stored.subarray(0, HEAD_BYTES), headOf(proposal, 0)) === 0
  return isSame ? stored.subarray(HEAD_BYTES) : encodeOutcome({ status: 'forgotten' })
}

export function remember(view: Draft, proposal: Proposal, outcome: Uint8Array): void {
  const stored = headOf(proposal, outcome.byteLength)
  stored.set(outcome, HEAD_BYTES)
  view.putNew(outcomeKey(proposal.session, proposal.seq), stored)
}

/** The beginning of a stored answer, followed by `roomBytes` zeros. */
function headOf({ tag, body }: Proposal, roomBytes: number): Uint8Array {
  const checksum = body.byteLength === 0 ? tag : crc32c(body, tag)
  const bytes = new Uint8Array(HEAD_BYTES + roomBytes)
  writeU32(bytes, 0, checksum)
  return bytes
}
