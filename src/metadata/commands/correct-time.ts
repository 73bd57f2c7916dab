/**
 * The `correctTime` and `correctDates` commands. After a wrong clock has been fixed, they correct
 * the time in the state and the timestamps that were written to records while the clock was wrong.
 * All functions are pure.
 */

import * as wire from '../../wire/state/messages.js'
import type { TimeCorrection } from '../../wire/state/types.js'
import { AUDIT_RECORDS } from '../audit/index.js'
import { LOCK_SESSION_TTL_MS_MAX, LOCK_SESSIONS } from '../locks/index.js'
import { CLUSTER_KEY, CLUSTER_RECORD, INVITATION_RECORDS, NODE_RECORDS } from '../members/index.js'
import {
  type Attributes,
  DIRECTORIES,
  ENTRIES,
  entryDirectoryOf,
  entryNameOf,
  expiryKey,
  type NamespaceEntry,
  NOTES,
  PAST_VERSIONS,
  TOTALS_KEY,
  TRANSACTION_TTL_MS_MAX,
  TRANSACTIONS,
} from '../namespace/index.js'
import { RETAINED, RETAINED_KEY, RETENTION, RETENTION_KEY } from '../seals/index.js'
import {
  bytesOfKey,
  defineCommand,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  type RecordCodec,
  recordCodec,
  SESSIONS,
  type StateTransaction,
} from '../state-machine/index.js'
import { DEVICE_RECORDS, LOGINS, QUESTION_RECORDS, TOKENS } from '../users/index.js'

const CORRECTION_KEY = keyOf(PREFIX.meta, 'time')
/** Maximum number of records that one `correctDates` command corrects. */
export const CORRECTED_MAX = 256

const CORRECTION = recordCodec('a correction of the time', wire.TimeCorrection)

/** Returns the time correction that is in progress, or undefined if there is none. */
export function readCorrection(state: Getter): TimeCorrection | undefined {
  return state.get(CORRECTION_KEY)?.record(CORRECTION)
}

/**
 * Applies a time correction to individual timestamps. A timestamp that is right, or has already
 * been corrected, is left unchanged.
 */
export class TimestampCorrector {
  readonly #correction: TimeCorrection
  readonly nowMs: number

  constructor(correction: TimeCorrection, nowMs: number) {
    this.#correction = correction
    this.nowMs = nowMs
  }

  /** Corrects the timestamp, in milliseconds, of an event that has already happened. */
  past(timeMs: number): number {
    const { shiftMs, notBeforeMs, beyondMs = 0, atMs } = this.#correction
    // If the clock was behind, the wrong timestamps are much closer to its time than to the correct
    // time.
    const isWrong = shiftMs < 0 ? timeMs > this.nowMs : timeMs < atMs - shiftMs / 2
    if (!isWrong) return timeMs
    // If the clock was wrong in several ways, use the latest possible timestamp, so that nothing
    // expires too early.
    const byMs = timeMs + shiftMs < notBeforeMs ? -beyondMs : shiftMs
    return Math.min(atMs, Math.max(0, timeMs + byMs))
  }

  /** Corrects the timestamp of a past event that is given in nanoseconds. See {@link past}. */
  pastNs(timeNs: bigint): bigint {
    const timeMs = Number(timeNs / 1_000_000n)
    return timeNs + BigInt(this.past(timeMs) - timeMs) * 1_000_000n
  }

  /** Corrects a deadline that was set at the time `setMs` or later. */
  deadline(timeMs: number, setMs: number): number {
    return timeMs > setMs ? timeMs + this.past(setMs) - setMs : timeMs
  }

  /** Corrects a deadline for which it is unknown when it was set. The result may be too early. */
  shortDeadline(timeMs: number): number {
    const { shiftMs, notBeforeMs, beyondMs = 0, atMs } = this.#correction
    const isWrong = shiftMs < 0 ? timeMs + shiftMs >= notBeforeMs : timeMs < atMs - shiftMs / 2
    return isWrong ? timeMs + shiftMs : Math.max(0, timeMs - beyondMs)
  }

  /** Corrects the expiry time of a lease that its holder keeps renewing. */
  lease(timeMs: number, ttlMsMax: number): number {
    if (this.#correction.shiftMs < 0) return Math.min(timeMs, this.nowMs + ttlMsMax)
    return this.shortDeadline(timeMs)
  }
}

/**
 * Corrects an entry's ctime and mtime. Programs can set any mtime, so the mtime is assumed to come
 * from the clock, and is corrected, only if it is within a minute of the ctime.
 */
function timesOf(
  dates: TimestampCorrector,
  { attributes, ctimeNs }: { attributes: Attributes; ctimeNs: bigint },
): { attributes: Attributes; ctimeNs: bigint } {
  const corrected = dates.pastNs(ctimeNs)
  const ageNs = ctimeNs - attributes.mtimeNs
  const isFromClock = ageNs > -60_000_000_000n && ageNs < 60_000_000_000n
  const mtimeNs = attributes.mtimeNs + (isFromClock ? corrected - ctimeNs : 0n)
  return { attributes: { ...attributes, mtimeNs }, ctimeNs: corrected }
}

function entryOf(dates: TimestampCorrector, entry: NamespaceEntry): NamespaceEntry {
  if (entry.kind === 'directory') return entry
  const times = timesOf(dates, entry)
  if (entry.kind === 'symlink' || entry.origin === undefined) return { ...entry, ...times }
  const { origin, expiresAtMs } = entry
  return {
    ...entry,
    ...times,
    origin: { ...origin, timeMs: dates.past(origin.timeMs) },
    ...(expiresAtMs !== undefined && { expiresAtMs: dates.deadline(expiresAtMs, origin.timeMs) }),
  }
}

type Correct = (dates: TimestampCorrector, bytes: Uint8Array) => Uint8Array

function withCodec<T>(
  codec: RecordCodec<T>,
  correct: (dates: TimestampCorrector, record: T) => T,
): Correct {
  return (dates, bytes) => codec.encode(correct(dates, codec.decode(bytes)))
}

/**
 * Maps key prefixes to the functions that correct a record's timestamps. It covers only the records
 * whose timestamps affect decisions. The order matters: records that grant access are corrected
 * first, and the record that tells the leader a correction is needed comes last.
 */
export const DATED_RECORDS: Readonly<Record<KeyText, Correct>> = {
  [PREFIX.tokens]: (dates, bytes) => {
    const token = TOKENS.decode(bytes)
    const expiresAtMs = dates.deadline(token.expiresAtMs, token.createdAtMs)
    return TOKENS.encode({ ...token, createdAtMs: dates.past(token.createdAtMs), expiresAtMs })
  },
  [PREFIX.logins]: withCodec(LOGINS, (dates, logins) =>
    logins.map((login) => ({ ...login, createdAtMs: dates.past(login.createdAtMs) })),
  ),
  [PREFIX.questions]: withCodec(QUESTION_RECORDS, (dates, questions) =>
    questions.map((question) => ({ ...question, atMs: dates.past(question.atMs) })),
  ),
  [PREFIX.devices]: withCodec(DEVICE_RECORDS, (dates, device) => ({
    ...device,
    contactAtMs: dates.past(device.contactAtMs),
    notedAtMs: dates.past(device.notedAtMs),
  })),
  [PREFIX.invitations]: (dates, bytes) => {
    const invitation = INVITATION_RECORDS.decode(bytes)
    return INVITATION_RECORDS.encode({
      ...invitation,
      expiresAtMs: dates.shortDeadline(invitation.expiresAtMs),
    })
  },
  [PREFIX.nodes]: (dates, bytes) => {
    const node = NODE_RECORDS.decode(bytes)
    const stateSinceMs = dates.past(node.stateSinceMs)
    return NODE_RECORDS.encode({ ...node, stateSinceMs, joinedAtMs: dates.past(node.joinedAtMs) })
  },
  [PREFIX.sessions]: withCodec(SESSIONS, (dates, session) => ({
    ...session,
    activeMs: dates.past(session.activeMs),
  })),
  [PREFIX.lockSessions]: withCodec(LOCK_SESSIONS, (dates, session) => ({
    ...session,
    expiresAtMs: dates.lease(session.expiresAtMs, LOCK_SESSION_TTL_MS_MAX),
  })),
  [PREFIX.transactions]: withCodec(TRANSACTIONS, (dates, transaction) => ({
    ...transaction,
    startedAtMs: dates.past(transaction.startedAtMs),
    expiresAtMs: dates.lease(transaction.expiresAtMs, TRANSACTION_TTL_MS_MAX),
  })),
  [RETAINED_KEY]: withCodec(RETAINED, (dates, blocks) =>
    blocks.map((block) => ({ ...block, timeMs: dates.past(block.timeMs) })),
  ),
  [RETENTION_KEY]: withCodec(RETENTION, (dates, retention) => ({
    ...retention,
    countedMs: Math.min(retention.countedMs, dates.nowMs),
  })),
  [PREFIX.entries]: withCodec(ENTRIES, entryOf),
  [PREFIX.directories]: withCodec(DIRECTORIES, (dates, directory) => ({
    ...directory,
    ...timesOf(dates, directory),
  })),
  [PREFIX.pastVersions]: withCodec(PAST_VERSIONS, (dates, version) => ({
    ...version,
    entry: entryOf(dates, version.entry),
    endedAtMs: dates.past(version.endedAtMs),
  })),
  [PREFIX.notes]: withCodec(NOTES, (dates, note) => ({ ...note, timeMs: dates.past(note.timeMs) })),
  [PREFIX.audit]: withCodec(AUDIT_RECORDS, (dates, entry) => ({
    ...entry,
    timeMs: dates.past(entry.timeMs),
  })),
  [CLUSTER_KEY]: (dates, bytes) => {
    const cluster = CLUSTER_RECORD.decode(bytes)
    return CLUSTER_RECORD.encode({ ...cluster, createdAtMs: dates.past(cluster.createdAtMs) })
  },
}

/**
 * Returns the encoded record with its timestamps corrected, or undefined if none of them is wrong.
 */
export function correctedRecord(
  dates: TimestampCorrector,
  key: KeyText,
  bytes: Uint8Array,
): Uint8Array | undefined {
  if (key === TOTALS_KEY) return undefined
  const corrected = (DATED_RECORDS[key] ?? DATED_RECORDS[key.slice(0, 2)])?.(dates, bytes)
  return corrected && Buffer.compare(corrected, bytes) !== 0 ? corrected : undefined
}

const correctTime = defineCommand({
  type: 'correctTime',
  tag: 44,
  request: wire.CorrectTime,
  audit: null,
  apply: ({ view, timeMs }, { shiftMs, notBeforeMs, beyondMs = 0 }) => {
    const correction = { shiftMs, notBeforeMs, beyondMs, atMs: timeMs }
    view.putRecord(CORRECTION_KEY, correction, CORRECTION)
    return {}
  },
})

const correctDates = defineCommand({
  type: 'correctDates',
  tag: 45,
  request: wire.CorrectDates,
  audit: null,
  apply: ({ view, timeMs }, { atMs, keys, isLast }) => {
    const correction = readCorrection(view)
    if (correction?.atMs !== atMs) return {}
    const dates = new TimestampCorrector(correction, timeMs)
    for (const key of keys) {
      const before = view.get(key)?.bytes
      const after = before && correctedRecord(dates, key, before)
      if (before === undefined || after === undefined) continue
      view.put(key, after)
      if (key.startsWith(PREFIX.entries)) moveExpiry(view, bytesOfKey(key), before, after)
    }
    if (isLast) view.delete(CORRECTION_KEY)
    return {}
  },
})

function moveExpiry(
  view: StateTransaction,
  key: Uint8Array,
  before: Uint8Array,
  after: Uint8Array,
): void {
  const [old, next] = [ENTRIES.decode(before).expiresAtMs, ENTRIES.decode(after).expiresAtMs]
  if (old === undefined || next === undefined || old === next) return
  view.delete(expiryKey(old, entryDirectoryOf(key), entryNameOf(key)))
  view.put(expiryKey(next, entryDirectoryOf(key), entryNameOf(key)), new Uint8Array(0))
}

export const TIME_COMMANDS = [correctTime, correctDates] as const

/** Describes how to correct the timestamps that were written while a clock was wrong. */
export interface TimeShift {
  /** Milliseconds to add to a wrong timestamp. It is negative if the clock was ahead. */
  shiftMs: number
  /**
   * The last time at which the clock was known to be right, or 0 if unknown. No corrected timestamp
   * is earlier than this.
   */
  notBeforeMs: number
  /**
   * How much further the time is moved back, in milliseconds, in addition to undoing the
   * unconfirmed clock jumps. Timestamps from before those jumps are moved back only by this amount.
   */
  beyondMs?: number
}
