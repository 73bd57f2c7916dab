/** Time series charts that share one time range and one crosshair. */
import { type ReactNode, useState } from 'react'
import { readSamples, type Sample } from '../api/monitor'
import { PersistentStore, useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { formatBytes, formatTick, formatTime } from '../ui/format'

const HOUR_MS = 3_600_000
const RANGES = [
  ['1 h', HOUR_MS],
  ['24 h', 24 * HOUR_MS],
  ['7 days', 7 * 24 * HOUR_MS],
  ['30 days', 30 * 24 * HOUR_MS],
] as const

const range = new PersistentStore<number>('chart-range', HOUR_MS)
/** Minimum polling interval, which matches the sampling interval of the shortest range. */
const READ_EVERY_MS = 10_000
const RANGE_STEPS = 360

/**
 * Shows the traffic and write latency charts, with a selector for the time range.
 *
 * @param children additional panels to show beside the charts
 */
export function Charts({ children }: { children: ReactNode }) {
  const rangeMs = useStore(range)
  const [cursorMs, setCursor] = useState<number>()
  const everyMs = Math.max(READ_EVERY_MS, rangeMs / RANGE_STEPS)
  const { value } = useQuery((signal) => readSamples(rangeMs, signal), `${rangeMs}`, everyMs)
  const shared = {
    samples: value?.samples ?? [],
    stepMs: value?.stepMs ?? 0,
    rangeMs,
    cursorMs,
    onCursor: setCursor,
  }
  return (
    <section>
      <div className="flex over-time">
        <h2 className="grow">Over time</h2>
        <fieldset className="seg">
          <legend className="sr">Time range for all charts</legend>
          {RANGES.map(([title, ms]) => (
            <button
              key={title}
              type="button"
              aria-pressed={ms === rangeMs}
              onClick={() => range.set(ms)}
            >
              {title}
            </button>
          ))}
        </fieldset>
      </div>
      <div className="charts">
        <Chart
          {...shared}
          title="Traffic"
          lines={['in', 'out']}
          values={({ inRate, outRate }) => [inRate, outRate]}
          format={(value) => `${formatBytes(Math.round(value))}/s`}
          smallest={1000}
        />
        <Chart
          {...shared}
          title="Write latency"
          lines={['slowest node', 'average']}
          values={({ writeMsMax, writeMs }) => [writeMsMax, writeMs]}
          format={(value) => `${value < 10 ? value.toFixed(1) : Math.round(value)} ms`}
          smallest={1}
        />
        {children}
      </div>
    </section>
  )
}

interface ChartProps {
  title: string
  /** Legend labels for the two lines. */
  lines: readonly [string, string]
  values(sample: Sample): readonly [number, number]
  format(value: number): string
  /** Minimum value for the top of the y-axis. */
  smallest: number
  samples: readonly Sample[]
  stepMs: number
  rangeMs: number
  /** Time under the pointer, shared by all charts. */
  cursorMs: number | undefined
  onCursor(ms: number | undefined): void
}

const WIDTH = 400
const HEIGHT = 110

function Chart(props: ChartProps) {
  const { title, lines, values, format, smallest, samples, stepMs, rangeMs, cursorMs } = props
  const endMs = samples.at(-1)?.timeMs ?? 0
  const startMs = endMs - rangeMs
  const top = niceTop(Math.max(smallest, ...samples.flatMap((sample) => values(sample))))
  const xOf = (ms: number) => ((ms - startMs) / rangeMs) * WIDTH
  const yOf = (value: number) => HEIGHT - (value / top) * (HEIGHT - 8)
  const path = (line: 0 | 1) =>
    samples
      .map((sample, at) => {
        const before = samples[at - 1]
        // Leave a gap where there are no samples because the node was off.
        const isConnected = before && sample.timeMs - before.timeMs < 3 * stepMs
        const y = yOf(values(sample)[line]).toFixed(1)
        return `${isConnected ? 'L' : 'M'}${xOf(sample.timeMs).toFixed(1)} ${y}`
      })
      .join('')
  const shown = cursorMs === undefined ? samples.at(-1) : nearest(samples, cursorMs)
  const [first, second] = shown ? values(shown) : [0, 0]
  const follow = (event: React.PointerEvent<SVGSVGElement>) => {
    const { left, width } = event.currentTarget.getBoundingClientRect()
    props.onCursor(startMs + ((event.clientX - left) / width) * rangeMs)
  }
  return (
    <div className="panel chart">
      <header>
        <h3>{title}</h3>
        <span className="grow" />
        <span className="small">{cursorMs !== undefined && shown && formatTime(shown.timeMs)}</span>
      </header>
      <div className="plot">
        <span className="caption">{format(top)}</span>
        <svg
          viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
          preserveAspectRatio="none"
          role="img"
          aria-label={`${title} now: ${lines[0]} ${format(first)}, ${lines[1]} ${format(second)}`}
          onPointerMove={follow}
          onPointerLeave={() => props.onCursor(undefined)}
        >
          {[8, (HEIGHT + 8) / 2, HEIGHT - 0.5].map((y) => (
            <line key={y} className="grid-line" x1={0} x2={WIDTH} y1={y} y2={y} />
          ))}
          <path className="second-line" d={path(1)} />
          <path className="first-line" d={path(0)} />
          {cursorMs !== undefined && shown && (
            <line
              className="cursor"
              x1={xOf(shown.timeMs)}
              x2={xOf(shown.timeMs)}
              y1={0}
              y2={HEIGHT}
            />
          )}
        </svg>
      </div>
      <div className="axis caption">
        {[0, 0.25, 0.5, 0.75].map((part) => (
          <span key={part}>
            {endMs > 0 && formatTick(startMs + part * rangeMs, rangeMs > 24 * HOUR_MS)}
          </span>
        ))}
        <span>now</span>
      </div>
      <p className="legend caption">
        <i /> {lines[0]} <b>{format(first)}</b>
        <i className="second" /> {lines[1]} <b>{format(second)}</b>
      </p>
    </div>
  )
}

function nearest(samples: readonly Sample[], ms: number): Sample | undefined {
  let best: Sample | undefined
  for (const sample of samples) {
    if (!best || Math.abs(sample.timeMs - ms) < Math.abs(best.timeMs - ms)) best = sample
  }
  return best
}

/** Rounds a value up to the next number in the series 1, 2, 5, 10, 20, 50… */
function niceTop(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value))
  return [1, 2, 5, 10].map((step) => step * power).find((step) => step >= value) ?? value
}
