/** The timeline on the History page. */
import { type KeyboardEvent, type PointerEvent, useMemo, useRef } from 'react'
import type { Block } from '../api/history'
import { formatTick, formatTime } from '../ui/format'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS
/** Candidate intervals between axis labels. */
const STEPS_MS = [
  ...[1, 5, 15, 30].map((count) => count * MINUTE_MS),
  ...[1, 3, 6, 12].map((count) => count * HOUR_MS),
  ...[1, 2, 7, 30].map((count) => count * DAY_MS),
]
/**
 * Position along the axis, from 0 to 1, beyond which labels are drawn to the left of their tick so
 * that they stay visible.
 */
const EDGE_SHARE = 0.95
const TICKS_MAX = 9
/** Number of columns in the timeline. Blocks that fall in the same column are stacked. */
const COLUMNS = 60
const STACK_MAX = 7

interface TimelineProps {
  /** The history blocks, oldest first. */
  blocks: readonly Block[]
  /** Index of the selected block. */
  index: number
  onChange(index: number): void
}

/**
 * Builds the time scale, which maps times to positions from 0 to 1 with some padding at both ends,
 * and chooses its ticks.
 */
function scaleOf(blocks: readonly Block[]) {
  const first = blocks[0]!.time
  const length = Math.max(Date.now() - first, 10 * MINUTE_MS)
  const start = first - length * 0.03
  const end = first + length * 1.02
  const step = STEPS_MS.find((ms) => (end - start) / ms <= TICKS_MAX) ?? (end - start) / TICKS_MAX
  // Align the labels to full hours and midnight in the local time zone.
  const offset = new Date(first).getTimezoneOffset() * MINUTE_MS
  const ticks: number[] = []
  for (let at = Math.ceil((start - offset) / step) * step + offset; at < end; at += step)
    ticks.push(at)
  return { shareOf: (time: number) => (time - start) / (end - start), ticks, step }
}

/**
 * Draws history blocks along a time axis, as a slider that selects a block by dragging or with the
 * arrow keys.
 */
export function Timeline({ blocks, index, onChange }: TimelineProps) {
  const line = useRef<HTMLDivElement>(null)
  const { shareOf, ticks, step } = useMemo(() => scaleOf(blocks), [blocks])
  const columns = useMemo(() => {
    const heights = new Map<number, number>()
    return blocks.map(({ time }) => {
      const column = Math.floor(shareOf(time) * COLUMNS)
      const level = heights.get(column) ?? 0
      heights.set(column, level + 1)
      return { column, level }
    })
  }, [blocks, shareOf])
  const shown = blocks[index]!

  const choose = (event: PointerEvent<HTMLElement>) => {
    const { left, width } = line.current!.getBoundingClientRect()
    const wanted = (event.clientX - left) / width
    const distance = ({ time }: Block) => Math.abs(shareOf(time) - wanted)
    let nearest = 0
    for (const [position, block] of blocks.entries()) {
      if (distance(block) <= distance(blocks[nearest]!)) nearest = position
    }
    onChange(nearest)
  }
  const onKeyDown = (event: KeyboardEvent) => {
    const last = blocks.length - 1
    const target = {
      ArrowLeft: index - 1,
      ArrowDown: index - 1,
      ArrowRight: index + 1,
      ArrowUp: index + 1,
      Home: 0,
      End: last,
    }[event.key]
    if (target === undefined) return
    event.preventDefault()
    onChange(Math.min(last, Math.max(0, target)))
  }

  return (
    <div
      ref={line}
      className="timeline"
      role="slider"
      tabIndex={0}
      aria-label="Point in time"
      aria-valuemin={1}
      aria-valuemax={blocks.length}
      aria-valuenow={index + 1}
      aria-valuetext={formatTime(shown.time)}
      onKeyDown={onKeyDown}
      onPointerDown={(event) => {
        event.currentTarget.setPointerCapture(event.pointerId)
        choose(event)
      }}
      onPointerMove={(event) => event.buttons === 1 && choose(event)}
    >
      {ticks.map((at) => (
        <span
          key={at}
          className={shareOf(at) > EDGE_SHARE ? 'tick-label last' : 'tick-label'}
          style={{ left: `${shareOf(at) * 100}%` }}
        >
          {formatTick(at, step >= DAY_MS)}
        </span>
      ))}
      {columns.map(({ column, level }, position) =>
        level < STACK_MAX ? (
          <i
            key={blocks[position]!.height}
            className={position <= index ? 'past' : 'since'}
            style={{ left: `${((column + 0.5) / COLUMNS) * 100}%`, bottom: 30 + level * 10 }}
          />
        ) : null,
      )}
      <b style={{ left: `${((columns[index]!.column + 0.5) / COLUMNS) * 100}%` }} />
    </div>
  )
}
