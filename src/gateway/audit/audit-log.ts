/**
 * Records the changes that were made through this node, and the attempts that it has refused, with the person and the
 * address. Lists them together with the changes of rights and members, which the cluster records (`metadata/audit`).
 *
 * Both are on the disk of this node, in files of limited size, so nobody can fill the disk by trying. Refused
 * attempts and anonymous changes have files of their own, so they can't displace the changes of people and programs.
 */
import { join } from 'node:path'
import {
  CLOCK_TOLERANCE_MS,
  type ErrorCode,
  type WallClock,
  withoutSecrets,
  yieldEvery,
} from '../../base/index.js'
import type { AuditRecord } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { BoundedLog } from './bounded-log.js'

/** About 250,000 changes. */
const CHANGES_BYTES_MAX = 64 * 1024 * 1024
const ANONYMOUS_BYTES_MAX = 16 * 1024 * 1024
const REFUSED_BYTES_MAX = 8 * 1024 * 1024
/** Equal attempts within this time are counted together. */
const COUNTED_MS = 60_000
/** So many different attempts are counted at a time. Further ones are counted as one, without their sender. */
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
  /** The name of a user, a node or another thing that has no path. Empty if the call has paths. */
  subject: string
  code: 'OK' | ErrorCode
  requestId: string
  /** Set if the log of the cluster has the same change. It is listed only if that entry was displaced. */
  callId?: string | undefined
}

export interface AuditEntry extends AuditedCall {
  /** Microseconds since the epoch. Unique on this node. */
  timeUs: number
  /** How many further equal attempts were refused, or further pieces a change had. */
  count?: number
  /** Only for entries of the cluster: the node through which the change was made. */
  node?: { name: string; peerId: string }
}

export interface AuditFilter {
  /** Only entries before this `timeUs`. Pass that of the last entry to get the next page. */
  beforeUs?: number | undefined
  /** Only entries from this time on, in milliseconds since the epoch. */
  sinceMs?: number
  /** Only entries of this user, and of the user's tokens. */
  who?: string
  /** Only this path, and paths below it. */
  path?: string
  /** Only refused attempts. */
  isRefused?: boolean
  /** @default 1000, which is also the maximum */
  limit?: number
}

export interface AuditLogComponents {
  clock: WallClock
  log: Log
}

export class AuditLog {
  readonly serviceId = 'audit'
  readonly #clock: WallClock
  readonly #changes: BoundedLog
  readonly #anonymous: BoundedLog
  readonly #refused: BoundedLog
  /** Attempts of the last minute, with their number after the first one. */
  readonly #attempts = new Map<string, { call: AuditedCall; untilMs: number; more: number }>()
  #lastUs = 0

  /** @param dir the folder for its files, which have one JSON object in each line */
  constructor({ clock, log }: AuditLogComponents, dir: string) {
    this.#clock = clock
    let failedMs = Number.NEGATIVE_INFINITY
    const onError = (error: unknown) => {
      // A full disk would otherwise cause a line for each call.
      if (Math.abs(clock.now() - failedMs) > COUNTED_MS)
        log.warn({ err: error }, 'audit entries are lost')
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

  async stop(): Promise<void> {
    this.#writeCounts(Number.POSITIVE_INFINITY)
    await Promise.all([this.#changes, this.#anonymous, this.#refused].map((log) => log.settled()))
  }

  /** Records a change, or a change that has failed. */
  change(call: AuditedCall): void {
    this.#changes.append(this.#lineOf(limited(call)))
  }

  /** Records a change that somebody has made without a key, in a public bucket. */
  changeAnonymously(call: AuditedCall): void {
    this.#anonymous.append(this.#lineOf(limited(call)))
  }

  /** Records a refused attempt. Equal attempts within the next minute are only counted. */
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
   * The newest entries first.
   *
   * @param records all entries of the cluster, the newest first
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

  /** Writes how often attempts were repeated, if their minute has passed. */
  #writeCounts(nowMs: number): void {
    // The oldest are first.
    for (const [key, { call, untilMs, more }] of this.#attempts) {
      // The second comparison fails after the clock was set back.
      if (untilMs > nowMs && untilMs <= nowMs + COUNTED_MS) return
      this.#attempts.delete(key)
      if (more > 0) this.#refused.append(this.#lineOf(call, more))
    }
  }

  /** Later than the last entry, unless the clock was set back. */
  #nowUs(): number {
    const nowUs = this.#clock.now() * 1000
    const isSetBack = nowUs < this.#lastUs - CLOCK_TOLERANCE_MS * 1000
    return isSetBack ? nowUs : Math.max(this.#lastUs + 1, nowUs)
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

/** The sender chooses these texts, and attempts stay in memory for a while. */
function limited({ paths, subject, ...call }: AuditedCall): AuditedCall {
  return {
    ...call,
    subject: withoutSecrets(shortened(subject)),
    paths: [...new Set(paths)].slice(0, PATHS_MAX).map(shortened).map(withoutSecrets),
  }
}

function shortened(text: string): string {
  if (text.length <= TEXT_CHARACTERS_MAX) return text
  // A part of a string would keep the whole string in memory.
  return `${Buffer.from(text.slice(0, TEXT_CHARACTERS_MAX)).toString()}…`
}

/** @param endUs all entries were written before this time */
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
      // An entry from a clock that was ahead gets the latest possible time, so that the pages stay in order.
      entry.timeUs = Math.min(entry.timeUs, laterUs - 1)
      laterUs = entry.timeUs
      if (filter.sinceMs !== undefined && entry.timeUs < filter.sinceMs * 1000) return found
      if (filter.isWanted(entry)) found.push(entry)
      if (found.length >= filter.limit) return found
    }
  }
  return found
}

/** Gives each record a time of its own, in the order of the log, so that pages can continue at any entry. */
function entriesOf(records: readonly AuditRecord[]): AuditEntry[] {
  let laterUs = Number.POSITIVE_INFINITY
  return records.map(({ timeMs, who, from, action, subject, path, callId, more, ...record }) => {
    // Local entries of the same millisecond count up from its beginning.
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

/** Returns undefined for a line that was written only in part. */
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
