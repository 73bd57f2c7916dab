/**
 * Decides when a pair's problem warrants a desktop notification: shortly after it starts, and
 * periodically while it lasts.
 */
import { basename } from 'node:path'
import {
  type AbortOptions,
  DAY_MS,
  HOUR_MS,
  MINUTE_MS,
  plural,
  type WallClock,
} from '../../base/index.js'
import type { DesktopNotification } from './desktop.js'
import type { SyncPair } from './pair-files.js'
import type { SyncStatus } from './status.js'

export interface PairWithStatus {
  pair: SyncPair
  status: SyncStatus
}

interface TroubleKind {
  /** Returns how many problems of this kind the pair has. An increase counts as a new problem. */
  count(status: SyncStatus): number
  text(status: SyncStatus): string
  /**
   * Identifies the specific problem. If the subject changes, the user is notified without waiting
   * for `againMs` or `remindMs`.
   */
  subject?(status: SyncStatus): string | undefined
  /** Minimum time between two notifications if the problem has recurred or grown. */
  againMs: number
  /** Time after which the user is reminded of an unchanged problem. */
  remindMs: number
}

const KINDS: readonly TroubleKind[] = [
  {
    count: ({ state }) => Number(state === 'asking' || state === 'stopped'),
    text: ({ state, message }) =>
      `${state === 'asking' ? 'is waiting for your answer' : 'has stopped'}: ${message}`,
    // The id's prefix stays the same while a question grows.
    subject: ({ halt }) => (halt?.cause === 'mass-change' ? halt.id?.split('.')[0] : undefined),
    againMs: 15 * MINUTE_MS,
    remindMs: 4 * HOUR_MS,
  },
  {
    count: ({ conflictCount }) => conflictCount,
    text: ({ conflictCount, conflicts: [path = ''] }) =>
      `has ${plural(conflictCount, 'conflict copy', 'conflict copies')}: ${path}`,
    againMs: 15 * MINUTE_MS,
    remindMs: DAY_MS,
  },
  {
    count: ({ problemCount }) => problemCount,
    text: ({ problemCount, problems: [first] }) =>
      `has ${plural(problemCount, 'file')} that can't be synced${first ? `: ${first.path}: ${first.reason}` : ''}`,
    // Programs that keep a file open cause these problems all day long.
    againMs: 6 * HOUR_MS,
    remindMs: DAY_MS,
  },
]

/**
 * Time, in milliseconds, that a problem must last before the user is notified, because brief
 * problems often resolve themselves.
 */
const LASTS_MS = 5_000
/** Minimum time between any two notifications. */
const GAP_MS = MINUTE_MS
/** Retry delay after a notification could not be shown, since the user may log in later. */
const NO_DESKTOP_MS = 10 * MINUTE_MS
const LINES_MAX = 3

interface Trouble {
  /** Time at which the problem started, or undefined while it is absent. */
  sinceMs: number | undefined
  /** Time of the last notification, or undefined if there has been none. */
  toldAtMs?: number
  /** The lowest problem count seen since the last notification. */
  toldCount: number
  /** Subject of the last notification. See {@link TroubleKind.subject}. */
  toldSubject?: string | undefined
}

/**
 * Shows rate-limited desktop notifications about halted pairs, conflicts and files that cannot be
 * synced.
 */
export class SyncNotifier {
  readonly #show: (notification: DesktopNotification, options: AbortOptions) => Promise<boolean>
  /** The wall clock, which is used because it keeps running while a laptop sleeps. */
  readonly #clock: WallClock
  readonly #troubles = new Map<string, Trouble>()
  #last = { atMs: 0, restMs: 0 }

  constructor(
    show: (notification: DesktopNotification, options: AbortOptions) => Promise<boolean>,
    clock: WallClock,
  ) {
    this.#show = show
    this.#clock = clock
  }

  /**
   * Shows all problems that are due in a single notification.
   * @returns milliseconds until the next check, or undefined if no pair has a problem
   */
  async notifyDue(
    pairs: readonly PairWithStatus[],
    options: AbortOptions = {},
  ): Promise<number | undefined> {
    const nowMs = this.#clock.now()
    // A clock that jumps backwards must not suppress notifications.
    const ageOf = (atMs: number) => Math.abs(nowMs - atMs)
    const due: { trouble: Trouble; count: number; subject: string | undefined; line: string }[] = []
    let hasTrouble = false
    for (const { pair, status } of pairs) {
      for (const [at, kind] of KINDS.entries()) {
        const key = `${pair.id} ${at}`
        const count = pair.isPaused ? 0 : kind.count(status)
        const trouble = this.#troubles.get(key) ?? { sinceMs: undefined, toldCount: 0 }
        this.#troubles.set(key, trouble)
        trouble.toldCount = Math.min(trouble.toldCount, count)
        trouble.sinceMs = count === 0 ? undefined : (trouble.sinceMs ?? nowMs)
        if (trouble.sinceMs === undefined) continue
        hasTrouble = true
        const waitMs = count > trouble.toldCount ? kind.againMs : kind.remindMs
        const isTold = trouble.toldAtMs !== undefined && ageOf(trouble.toldAtMs) < waitMs
        const subject = kind.subject?.(status) ?? trouble.toldSubject
        if ((isTold && subject === trouble.toldSubject) || ageOf(trouble.sinceMs) < LASTS_MS)
          continue
        due.push({
          trouble,
          count,
          subject,
          line: `“${basename(pair.local)}” ${kind.text(status)}`,
        })
      }
    }
    if (due.length > 0 && ageOf(this.#last.atMs) >= this.#last.restMs) {
      const more = due.length > LINES_MAX ? `${due.length - LINES_MAX} more. ` : ''
      const lines = [
        ...due.slice(0, LINES_MAX).map(({ line }) => line),
        `${more}See: dps-node sync status`,
      ]
      const isShown = await this.#show({ title: 'Sync needs your attention', lines }, options)
      this.#last = { atMs: nowMs, restMs: isShown ? GAP_MS : NO_DESKTOP_MS }
      for (const { trouble, count, subject } of isShown ? due : [])
        Object.assign(trouble, { toldAtMs: nowMs, toldCount: count, toldSubject: subject })
    }
    return hasTrouble ? LASTS_MS : undefined
  }
}
