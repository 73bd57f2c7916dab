/**
 * Stores cluster measurements for charts: the last hour at full resolution, and older data as
 * averages.
 */
import { CLOCK_TOLERANCE_MS, HOUR_MS } from '../../base/index.js'

export interface ClusterSample {
  timeMs: number
  /** Bytes per second received from clients. `outRate` is the rate in the opposite direction. */
  inRate: number
  outRate: number
  /** Write latency on the slowest node. `writeMs` is the average over the nodes. */
  writeMsMax: number
  writeMs: number
  /** Total bytes used across all nodes. */
  usedBytes: number
}

const SAMPLES = 360
/**
 * Time span covered by each resolution level. Each level has {@link SAMPLES} samples, and the data
 * takes about 70 KB in total.
 */
const RANGES_MS = [HOUR_MS, 24 * HOUR_MS, 7 * 24 * HOUR_MS, 30 * 24 * HOUR_MS]
export const SAMPLE_EVERY_MS = HOUR_MS / SAMPLES

/** Minimum time span that the samples must cover before a forecast is made. */
const FORECAST_MS_MIN = 24 * HOUR_MS
const FORECAST_MS_MAX = 365 * 24 * HOUR_MS

/**
 * Fixed-size time series of cluster samples at four resolutions, covering an hour, a day, a week
 * and 30 days.
 */
export class Samples {
  readonly #levels: ClusterSample[][] = RANGES_MS.map(() => [])
  /** For each level, the samples that have not been averaged yet. */
  readonly #open: ClusterSample[][] = RANGES_MS.map(() => [])

  /**
   * Adds a sample to every level, averaging the pending samples whenever a level's time step ends.
   */
  add(sample: ClusterSample): void {
    RANGES_MS.forEach((rangeMs, level) => {
      const open = this.#open[level]!
      const stepMs = rangeMs / SAMPLES
      const samples = this.#levels[level]!
      // Samples taken while the clock was running ahead are dropped, because they would stay at the
      // end of every chart.
      for (const list of [samples, open]) {
        while ((list.at(-1)?.timeMs ?? 0) > sample.timeMs + CLOCK_TOLERANCE_MS) list.pop()
      }
      const [first] = open
      if (first && Math.floor(first.timeMs / stepMs) !== Math.floor(sample.timeMs / stepMs)) {
        samples.push(average(open))
        if (samples.length > SAMPLES) samples.shift()
        open.length = 0
      }
      open.push(sample)
    })
  }

  /**
   * Returns the samples from the last `rangeMs` milliseconds, oldest first, at the finest
   * resolution that covers the range.
   */
  read(rangeMs: number, nowMs: number): { stepMs: number; samples: ClusterSample[] } {
    const found = RANGES_MS.findIndex((covered) => covered >= rangeMs)
    const level = found < 0 ? RANGES_MS.length - 1 : found
    const samples = [...this.#levels[level]!, ...this.#open[level]!.slice(-1)]
    return {
      stepMs: RANGES_MS[level]! / SAMPLES,
      samples: samples.filter(({ timeMs }) => timeMs >= nowMs - rangeMs),
    }
  }

  /**
   * Estimates the time until `freeBytes` are used up at the current growth rate. Returns undefined
   * if there is too little data, usage is not growing, or the result is more than a year.
   */
  fullInMs(freeBytes: number): number | undefined {
    const samples = this.#levels.at(-1)!
    const first = samples[0]
    const last = samples.at(-1)
    if (first === undefined || last === undefined) return undefined
    const tookMs = last.timeMs - first.timeMs
    const grownBytes = last.usedBytes - first.usedBytes
    if (tookMs < FORECAST_MS_MIN || grownBytes <= 0) return undefined
    const leftMs = (freeBytes / grownBytes) * tookMs
    // Rounded to whole hours, so that the forecast doesn't change constantly.
    return leftMs > FORECAST_MS_MAX ? undefined : Math.round(leftMs / HOUR_MS) * HOUR_MS
  }

  /** Serializes the averaged samples for {@link load}. */
  toJson(): string {
    return JSON.stringify(this.#levels)
  }

  /** Restores samples that were saved by {@link toJson}. Corrupt input is ignored. */
  load(json: string): void {
    let levels: unknown
    try {
      levels = JSON.parse(json)
    } catch {
      return
    }
    if (!Array.isArray(levels)) return
    this.#levels.forEach((samples, level) => {
      if (Array.isArray(levels[level])) samples.push(...levels[level].slice(-SAMPLES))
    })
  }
}

function average(samples: readonly ClusterSample[]): ClusterSample {
  const mean = (value: (sample: ClusterSample) => number) =>
    samples.reduce((total, sample) => total + value(sample), 0) / samples.length
  return {
    timeMs: samples[0]!.timeMs,
    inRate: Math.round(mean(({ inRate }) => inRate)),
    outRate: Math.round(mean(({ outRate }) => outRate)),
    writeMsMax: Math.max(...samples.map(({ writeMsMax }) => writeMsMax)),
    writeMs: Number(mean(({ writeMs }) => writeMs).toPrecision(3)),
    usedBytes: samples.at(-1)!.usedBytes,
  }
}
