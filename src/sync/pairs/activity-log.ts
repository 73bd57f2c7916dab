/**
 * Stores a pair's recent activity as JSON lines in two rotating files in its state folder. See
 * docs/internals/formats.md.
 */
import { appendFileSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { renamePathSync } from '../../base/index.js'
import type { PlannedStep, SyncProblem } from '../engine/index.js'
import type { PairFiles } from './pair-files.js'
import type { SyncStatus } from './status.js'

/**
 * Size, in bytes, at which the log is rotated, replacing the previous log file. This is enough for
 * about 10,000 changes.
 */
const FILE_BYTES = 1024 * 1024
const BATCH_LINES = 100

export type SyncActivity = { atMs: number } & (
  | ({ event: 'change' } & PlannedStep)
  | ({ event: 'problem' } & SyncProblem)
  | ({ event: 'state' } & Pick<SyncStatus, 'state' | 'message'>)
)

/** A size-limited log of the changes, problems and state transitions of one pair. */
export class ActivityLog {
  readonly #path: string
  #lines: string[] = []

  constructor(files: PairFiles, id: string) {
    this.#path = join(files.stateFolder(id), 'activity.jsonl')
  }

  /** Appends an event to a buffer, which is written when it is full or on {@link flush}. */
  add(activity: SyncActivity): void {
    // Start with a newline, because the previous line may be incomplete.
    this.#lines.push(`\n${JSON.stringify(activity)}`)
    if (this.#lines.length >= BATCH_LINES) this.flush()
  }

  /**
   * Logs the new problems in a status, and any transition into or out of a state in which sync is
   * waiting.
   */
  addStatus(before: SyncStatus, now: SyncStatus, atMs: number): void {
    const { state, message } = now
    const isWaiting = (each: SyncStatus) => ['offline', 'asking', 'stopped'].includes(each.state)
    const isNew = state !== before.state || (state === 'stopped' && message !== before.message)
    if (isNew && (isWaiting(now) || isWaiting(before)))
      this.add({ atMs, event: 'state', state, message })
    const known = new Set(before.problems.map(({ path }) => path))
    for (const problem of now.problems)
      if (!known.has(problem.path)) this.add({ atMs, event: 'problem', ...problem })
  }

  /**
   * Writes the buffered events and rotates the log if necessary. Never throws; if the disk is full,
   * the events are dropped.
   */
  flush(): void {
    if (this.#lines.length === 0) return
    try {
      appendFileSync(this.#path, this.#lines.splice(0).join(''), { mode: 0o600 })
      if (statSync(this.#path).size >= FILE_BYTES) renamePathSync(this.#path, `${this.#path}.1`)
    } catch {
      // Sync continues without its log.
    }
  }

  /** Returns all logged events, oldest first, skipping corrupt lines. */
  read(): SyncActivity[] {
    return [`${this.#path}.1`, this.#path].flatMap(linesOf).flatMap(activityIn)
  }
}

function linesOf(path: string): string[] {
  try {
    return readFileSync(path, 'utf8').split('\n')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw error
  }
}

function activityIn(line: string): SyncActivity[] {
  try {
    const activity: SyncActivity = JSON.parse(line)
    return Number.isSafeInteger(activity.atMs) ? [activity] : []
  } catch {
    return []
  }
}
