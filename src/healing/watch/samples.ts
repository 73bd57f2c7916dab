/** Keeps measurements of the cluster for charts: the last hour in detail, older ones as averages. */
import { CLOCK_TOLERANCE_MS, HOUR_MS } from '../../base/index.js'

export interface ClusterSample {
  timeMs: number
  /** Bytes per second between the cluster and its clients. */
  inRate: number
  outRate: number
  /** How long a write takes on the slowest node, and on average. */
  writeMsMax: number
  writeMs: number
  /** Bytes used on all nodes. */
  usedBytes: number
}

const SAMPLES = 360
/** The time that each level covers. Each has {@link SAMPLES} samples, so all of them take 70 KB. */
const RANGES_MS = [HOUR_MS, 24 * HOUR_MS, 7 * 24 * HOUR_MS, 30 * 24 * HOUR_MS]
export const SAMPLE_EVERY_MS = HOUR_MS / SAMPLES

/** A forecast needs samples of at least this time. */
const FORECAST_MS_MIN = 24 * HOUR_MS
const FORECAST_MS_MAX = 365 * 24 * HOUR_MS

export class Samples {
  readonly #levels: ClusterSample[][] = RANGES_MS.map(() => [])
  /** Samples of each level that are not averaged yet. */
  readonly #open: ClusterSample[][] = RANGES_MS.map(() => [])

  add(sample: ClusterSample): void {
    RANGES_MS.forEach((rangeMs, level) => {
      const open = this.#open[level]!
      const stepMs = rangeMs / SAMPLES
      const samples = this.#levels[level]!
      // Samples from a clock that was ahead would stay at the end of every chart.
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

  /** The samples of this time until now, the oldest first. */
  read(rangeMs: number, nowMs: number): { stepMs: number; samples: ClusterSample[] } {
    const found = RANGES_MS.findIndex((covered) => covered >= rangeMs)
    const level = found < 0 ? RANGES_MS.length - 1 : found
    const samples = [...this.#levels[level]!, ...this.#open[level]!.slice(-1)]
    return {
      stepMs: RANGES_MS[level]! / SAMPLES,
      samples: samples.filter(({ timeMs }) => timeMs >= nowMs - rangeMs),
    }
  }

  /** Time until `freeBytes` are used if the files grow as before. Undefined if it is not known. */
  fullInMs(freeBytes: number): number | undefined {
    const samples = this.#levels.at(-1)!
    const first = samples[0]
    const last = samples.at(-1)
    if (first === undefined || last === undefined) return undefined
    const tookMs = last.timeMs - first.timeMs
    const grownBytes = last.usedBytes - first.usedBytes
    if (tookMs < FORECAST_MS_MIN || grownBytes <= 0) return undefined
    const leftMs = (freeBytes / grownBytes) * tookMs
    // Whole hours, so that the forecast doesn't change all the time.
    return leftMs > FORECAST_MS_MAX ? undefined : Math.round(leftMs / HOUR_MS) * HOUR_MS
  }

  toJson(): string {
    return JSON.stringify(this.#levels)
  }

  /** Continues with saved samples. Ignores text that is damaged. */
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
