/**
 * A progress bar on stderr that shows bytes, rate and remaining time. It prints nothing if stderr
 * is not a terminal.
 */
import { type Clock, systemClock } from '../../base/index.js'
import { grouped, humanBytes, humanTime } from './format.js'
import type { Output } from './io.js'

export interface ProgressBarInit {
  enabled: boolean
  /** Whether to draw the bar in color. */
  colors: boolean
  clock?: Clock
}

// The rate is averaged over this window, which is long enough to be steady and short enough to
// reveal a stall.
const WINDOW_MS = 10_000
const REDRAW_MS = 100

/**
 * Draws a single-line progress indicator that is updated in place. It draws nothing unless it is
 * enabled.
 */
export class ProgressBar {
  readonly enabled: boolean
  readonly #out: Output
  readonly #colors: boolean
  readonly #clock: Clock
  #label = ''
  #samples: { atMs: number; workedBytes: number }[] = []
  #drawnAtMs = Number.NEGATIVE_INFINITY
  #visible = false

  constructor(out: Output, init: ProgressBarInit) {
    this.#out = out
    this.enabled = init.enabled
    this.#colors = init.colors
    this.#clock = init.clock ?? systemClock
  }

  /** Starts a new step by setting its label and resetting the rate. */
  start(label: string): void {
    this.#label = label
    this.#samples = []
  }

  /** Shows a status message in place of the bar, for steps whose progress can't be measured. */
  waiting(text: string): void {
    if (!this.enabled) return
    this.#visible = true
    this.#out.write(`\r${text.slice(0, this.#out.columns - 1)}\x1b[K`)
  }

  /**
   * Records progress and redraws the bar, at most ten times per second.
   *
   * @param totalBytes the total size, or 0 if unknown
   * @param freeBytes the part of `doneBytes` that didn't have to be transferred. It is excluded
   *   from the rate, so that the remaining time is accurate for a resumed transfer
   */
  update(doneBytes: number, totalBytes: number, extra = '', freeBytes = 0): void {
    if (!this.enabled) return
    const nowMs = this.#clock.monotonicMs()
    this.#samples.push({ atMs: nowMs, workedBytes: doneBytes - freeBytes })
    while (this.#samples.length > 2 && nowMs - this.#samples[0]!.atMs > WINDOW_MS) {
      this.#samples.shift()
    }
    if (nowMs - this.#drawnAtMs < REDRAW_MS) return
    this.#drawnAtMs = nowMs
    this.#visible = true
    this.#out.write(`\r${this.render(doneBytes, totalBytes, extra)}\x1b[K`)
  }

  /**
   * Shows progress as a count of items, such as chunks to verify. It is throttled in the same way
   * as {@link update}.
   */
  updateCount(done: number, total: number, noun: string): void {
    if (!this.enabled) return
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - this.#drawnAtMs < REDRAW_MS) return
    this.#drawnAtMs = nowMs
    this.#visible = true
    const of = total > 0 ? ` of ${grouped(total)}` : ''
    this.#out.write(`\r${this.#label} ${grouped(done)}${of} ${noun}\x1b[K`)
  }

  /**
   * Returns the progress line (label, bar, bytes, rate and remaining time), shortened to fit the
   * terminal's width.
   */
  render(doneBytes: number, totalBytes: number, extra: string): string {
    const rate = this.#rate()
    const parts = [this.#label]
    if (totalBytes > 0) {
      const share = Math.min(1, doneBytes / totalBytes)
      parts.push(this.#bar(share), `${String(Math.floor(share * 100)).padStart(3)}%`)
      parts.push(`${humanBytes(doneBytes)} / ${humanBytes(totalBytes)}`)
    } else {
      parts.push(humanBytes(doneBytes))
    }
    if (rate > 0) parts.push(`${humanBytes(rate)}/s`)
    if (rate > 0 && totalBytes > doneBytes) {
      parts.push(`${humanTime(((totalBytes - doneBytes) / rate) * 1000)} left`)
    }
    if (extra !== '') parts.push(extra)
    // Drop trailing parts until the line fits, because a wrapped line can't be redrawn in place.
    const limit = this.#out.columns - 1
    while (parts.length > 1 && parts.join('  ').length > limit) parts.pop()
    const text = parts.join('  ').slice(0, limit)
    // Add colors last, because escape codes take up no columns.
    return this.#colors ? text.replace(/\[([=> ]+)\]/, '[\x1b[36m$1\x1b[0m]') : text
  }

  /** Erases the bar, so that a line can be printed in its place. */
  clear(): void {
    if (!this.#visible) return
    this.#visible = false
    this.#drawnAtMs = Number.NEGATIVE_INFINITY
    this.#out.write('\r\x1b[K')
  }

  #rate(): number {
    const first = this.#samples[0]
    const last = this.#samples.at(-1)
    if (first === undefined || last === undefined || last.atMs <= first.atMs) return 0
    return ((last.workedBytes - first.workedBytes) / (last.atMs - first.atMs)) * 1000
  }

  #bar(share: number): string {
    const width = this.#out.columns >= 100 ? 30 : this.#out.columns >= 70 ? 16 : 8
    const full = Math.round(share * width)
    return `[${'='.repeat(Math.max(0, full - 1))}${full > 0 ? '>' : ''}${' '.repeat(width - full)}]`
  }
}
