/**
 * Records the changes made through this node and the requests that it denied, each with the user
 * and the network address. Listings merge these entries with the permission and membership changes
 * that the cluster records (`metadata/audit`).
 *
 * The entries are stored on this node's disk in files of bounded size, so that repeated attempts
 * can't fill the disk. Denied requests and anonymous changes have separate files, so that they
 * can't push out the changes of authenticated users and programs.
 */
import { join } from 'node:path'
import {
  CLOCK_TOLERANCE_MS,
  type ErrorCode,
  redactSecrets,
  type WallClock,
  yieldEvery,
} from '../../base/index.js'
import type { AuditRecord } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { BoundedLog } from './bounded-log.js'

/** Maximum size, in bytes, of the change log, which is enough for about 250,000 changes. */
const CHANGES_BYTES_MAX = 64 * 1024 * 1024
const ANONYMOUS_BYTES_MAX = 16 * 1024 * 1024
const REFUSED_BYTES_MAX = 8 * 1024 * 1024
/** Time window within which identical denied requests are aggregated into a count. */
const COUNTED_MS = 60_000
/**
 * Maximum number of distinct denied requests to aggregate at a time. Beyond this, denied requests
 * are counted together without recording their sender.
 */
const ATTEMPTS_MAX = 1000
const TEXT_CHARACTERS_MAX = 1024
const PATHS_MAX = 8
const PAGE_MAX = 1000

export interface AuditedCall {
  /** The name of the principal. */
  who: string
  /** The network address of the sender. */
  from: string
  /** The name of the call, for example `NamespaceService/RemovePath`. */
  method: string
  paths: readonly string[]
  /** Name of the affected user, node or other pathless resource. Empty if the call has paths. */
  subject: string
  code: 'OK' | ErrorCode
  requestId: string
  /**
   * Id of the call in the cluster's audit log, if that log records the same change. In that case,
   * this entry is listed only after the cluster's entry has been evicted.
   */
  callId?: string | undefined
}

export interface AuditEntry extends AuditedCall {
  /** Time of the entry in microseconds since the epoch. It is unique on this node. */
  timeUs: number
  /**
   * For a denied request, the number of times it was repeated. For a change, the number of
   * additional parts it had.
   */
  count?: number
  /**
   * The node through which the change was made. Set only for entries from the cluster's audit log.
   */
  node?: { name: string; peerId: string }
}

export interface AuditFilter {
  /**
   * Selects entries before this time. To get the next page, pass the `timeUs` of the last entry.
   */
  beforeUs?: number | undefined
  /** Selects entries at or after this time, in milliseconds since the epoch. */
  sinceMs?: number
  /** Selects the entries of this user, including those of the user's tokens. */
  who?: string
  /** Selects entries for this path or any path below it. */
  path?: string
  /** Selects only denied requests. */
  isRefused?: boolean
  /**
   * Maximum number of entries to return.
   *
   * @default 1000, which is also the upper limit
   */
  limit?: number
}

export interface AuditLogComponents {
  clock: WallClock
  log: Log
}

/**
 * This node's audit log, which keeps separate bounded logs for changes, anonymous changes and
 * denied requests.
 */
export class AuditLog {
  readonly serviceId = 'audit'
  readonly #clock: WallClock
  readonly #changes: BoundedLog
  readonly #anonymous: BoundedLog
  readonly #refused: BoundedLog
  /** Denied requests from the last minute, each with its repeat count. */
  readonly #attempts = new Map<string, { call: AuditedCall; untilMs: number; more: number }>()
  #lastUs = 0

  /**
   * Creates an audit log that writes JSON Lines files.
   *
   * @param dir the directory for the log files
   */
  constructor({ clock, log }: AuditLogComponents, dir: string) {
    this.#clock = clock
    let failedMs = Number.NEGATIVE_INFINITY
    const onError = (error: unknown) => {
      // Rate-limit the warning, because a full disk would otherwise log one for every call.
      if (Math.abs(clock.now() - failedMs) > COUNTED_MS)
        log.warn({ err: error }, 'could not write to the audit log; entries were lost')
      failedMs = clock.now()
    }
    const init = { onError, dir: join(dir, 'changes'), bytesMax: CHANGES_BYTES_MAX }
    this.#changes = new BoundedLog(init)
    this.#anonymous = new BoundedLog({
      ...init,
      dir: join(dir, 'anonymous'),
      bytesMax: ANONYMOUS_BYTES_MAX,
    })
    this.#refused = new BoundedLog({
      ...init,
      dir: join(dir, 'refused'),
      bytesMax: REFUSED_BYTES_MAX,
    })
  }

  /** Writes the pending repeat counts and waits until all entries have been written. */
  async stop(): Promise<void> {
    this.#writeCounts(Number.POSITIVE_INFINITY)
    await Promise.all([this.#changes, this.#anonymous, this.#refused].map((log) => log.settled()))
  }

  /** Records a change, whether it succeeded or failed. */
  change(call: AuditedCall): void {
    this.#changes.append(this.#lineOf(limited(call)))
  }

  /** Records a change that was made to a public bucket without an access key. */
  changeAnonymously(call: AuditedCall): void {
    this.#anonymous.append(this.#lineOf(limited(call)))
  }

  /** Records a denied request. Identical requests during the next minute are only counted. */
  refuse(refused: AuditedCall): void {
    const given = limited(refused)
    const nowMs = this.#clock.now()
    this.#writeCounts(nowMs)
    const isKnown = this.#attempts.has(keyOf(given))
    const isTooMuch = !isKnown && this.#attempts.size >= ATTEMPTS_MAX
    const call = isTooMuch ? { ...given, ...SOMEBODY } : given
    const attempt = this.#attempts.get(keyOf(call))
    if (attempt !== undefined) {
      attempt.more++
      return
    }
    this.#attempts.set(keyOf(call), { call, untilMs: nowMs + COUNTED_MS, more: 0 })
    this.#refused.append(this.#lineOf(call))
  }

  /**
   * Returns one page of the entries that match the filter, newest first, merged with the cluster's
   * entries.
   *
   * @param records all entries of the cluster's audit log, newest first
   */
  async list(
    filter: AuditFilter = {},
    records: readonly AuditRecord[] = [],
  ): Promise<AuditEntry[]> {
    const limit = Math.min(filter.limit || PAGE_MAX, PAGE_MAX)
    this.#writeCounts(this.#clock.now())
    const logs = filter.isRefused
      ? [this.#refused]
      : [this.#changes, this.#anonymous, this.#refused]
    const shared = filter.isRefused
      ? []
      : entriesOf(records).filter((entry) => matches(entry, { ...filter, beforeUs: undefined }))
    const sharedCalls = new Set(shared.map(({ callId }) => callId))
    const isWanted = (entry: AuditEntry) => matches(entry, filter) && !sharedCalls.has(entry.callId)
    const found = await Promise.all(
      logs.map((log) => newest(log, { ...filter, limit, isWanted }, this.#nowUs() + 1)),
    )
    return [...found.flat(), ...shared.filter((entry) => matches(entry, filter))]
      .sort((a, b) => b.timeUs - a.timeUs)
      .slice(0, limit)
  }

  /** Writes the repeat counts of denied requests whose aggregation window has ended. */
  #writeCounts(nowMs: number): void {
    // The map iterates from oldest to newest.
    for (const [key, { call, untilMs, more }] of this.#attempts) {
      // The second comparison fails if the clock has jumped backwards.
      if (untilMs > nowMs && untilMs <= nowMs + COUNTED_MS) return
      this.#attempts.delete(key)
      if (more > 0) this.#refused.append(this.#lineOf(call, more))
    }
  }

  /**
   * Returns the current time in microseconds. It is later than the last entry's time, unless the
   * clock has jumped backwards.
   */
  #nowUs(): number {
    const nowUs = this.#clock.now() * 1000
    const hasClockGoneBack = nowUs < this.#lastUs - CLOCK_TOLERANCE_MS * 1000
    return hasClockGoneBack ? nowUs : Math.max(this.#lastUs + 1, nowUs)
  }

  #lineOf(call: AuditedCall, count?: number): string {
    this.#lastUs = this.#nowUs()
    return JSON.stringify({ timeUs: this.#lastUs, ...call, count })
  }
}

const SOMEBODY = { who: 'others', from: '', subject: '', paths: [] }

function keyOf({ who, from, method, subject, code }: AuditedCall): string {
  return JSON.stringify([who, from, method, subject, code])
}

/**
 * Truncates a call's subject and paths and redacts secrets. The sender controls these strings, and
 * denied requests stay in memory for a while.
 */
function limited({ paths, subject, ...call }: AuditedCall): AuditedCall {
  return {
    ...call,
    subject: redactSecrets(shortened(subject)),
    paths: [...new Set(paths)].slice(0, PATHS_MAX).map(shortened).map(redactSecrets),
  }
}

function shortened(text: string): string {
  if (text.length <= TEXT_CHARACTERS_MAX) return text
  // Copy the text, because a slice would keep the whole string in memory.
  return `${Buffer.from(text.slice(0, TEXT_CHARACTERS_MAX)).toString()}…`
}

/**
 * Returns the newest entries of one log that match the filter, newest first.
 *
 * @param endUs a time before which all entries were written
 */
async function newest(
  log: BoundedLog,
  filter: AuditFilter & { limit: number; isWanted(entry: AuditEntry): boolean },
  endUs: number,
): Promise<AuditEntry[]> {
  const found: AuditEntry[] = []
  const turn = yieldEvery(1000)
  let laterUs = endUs
  for await (const lines of log.newestFirst()) {
    for (const line of lines) {
      await turn()
      const entry = entryOf(line)
      if (entry === undefined) continue
      // Clamp the time of an entry written while the clock was ahead, so that pages stay in order.
      entry.timeUs = Math.min(entry.timeUs, laterUs - 1)
      laterUs = entry.timeUs
      if (filter.sinceMs !== undefined && entry.timeUs < filter.sinceMs * 1000) return found
      if (filter.isWanted(entry)) found.push(entry)
      if (found.length >= filter.limit) return found
    }
  }
  return found
}

/**
 * Converts the cluster's audit records to entries. Each gets a unique time in log order, so that a
 * page can continue from any entry.
 */
function entriesOf(records: readonly AuditRecord[]): AuditEntry[] {
  let laterUs = Number.POSITIVE_INFINITY
  return records.map(({ timeMs, who, from, action, subject, path, callId, more, ...record }) => {
    // Use the end of the millisecond, because local entries count up from its start.
    laterUs = Math.min(timeMs * 1000 + 999, laterUs - 1)
    return {
      timeUs: laterUs,
      who: who || 'node',
      from,
      method: action,
      paths: path === '' ? [] : [path],
      subject,
      code: 'OK',
      requestId: '',
      callId,
      count: more,
      node: { name: record.nodeName, peerId: record.peerId },
    }
  })
}

/**
 * Parses one line of the log. Returns undefined if the line is empty or was only partly written.
 */
function entryOf(line: string): AuditEntry | undefined {
  try {
    return line === '' ? undefined : JSON.parse(line)
  } catch {
    return undefined
  }
}

function matches(entry: AuditEntry, { beforeUs, sinceMs, who, path }: AuditFilter): boolean {
  if (sinceMs !== undefined && entry.timeUs < sinceMs * 1000) return false
  if (beforeUs !== undefined && entry.timeUs >= beforeUs) return false
  const isWho = who === undefined || entry.who === who || entry.who.startsWith(`${who} (`)
  const below = path === '/' ? '/' : `${path}/`
  return isWho && (path === undefined || entry.paths.some((at) => `${at}/`.startsWith(below)))
}
