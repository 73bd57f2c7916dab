/** Sizes, times and counts as people read them. */
import { plural } from '../../../src/base/plural'

const UNITS = ['B', 'KB', 'MB', 'GB', 'TB', 'PB']

/** 1.24 GB, 96.3 MB, 212 KB: three digits at most after the first thousand bytes. */
export function formatBytes(bytes: number): string {
  let unit = 0
  let value = bytes
  // 999.5 would be shown as 1000.
  while (value >= 999.5 && unit < UNITS.length - 1) {
    value /= 1000
    unit++
  }
  if (unit === 0) return `${value} B`
  const decimals = unit === 1 || value >= 99.95 ? 0 : unit >= 3 && value < 9.995 ? 2 : 1
  return `${value.toFixed(decimals).replace(/\.0+$/, '')} ${UNITS[unit]}`
}

/** How full a disk or a node is. A capacity of 0 means that its size is unknown. */
export function formatSpace(usedBytes: number, capacityBytes: number): string {
  const used = formatBytes(usedBytes)
  return capacityBytes > 0 ? `${used} of ${formatBytes(capacityBytes)}` : `${used}, size unknown`
}

const DAY_MS = 86_400_000

const LANGUAGE = 'en-GB'
const clock = new Intl.DateTimeFormat(LANGUAGE, { hour: '2-digit', minute: '2-digit' })
const weekday = new Intl.DateTimeFormat(LANGUAGE, { weekday: 'short' })
const dayAndMonth = new Intl.DateTimeFormat(LANGUAGE, { day: 'numeric', month: 'short' })
const wholeDate = new Intl.DateTimeFormat(LANGUAGE, {
  day: 'numeric',
  month: 'short',
  year: 'numeric',
})
const exact = new Intl.DateTimeFormat(LANGUAGE, { dateStyle: 'full', timeStyle: 'medium' })

/** Today, 11:42 · Yesterday, 17:05 · Tue, 16:31 · 6 Nov · 6 Nov 2024 */
export function formatTime(ms: number, nowMs = Date.now()): string {
  const midnight = new Date(nowMs).setHours(0, 0, 0, 0)
  const time = new Date(ms)
  const daysAgo = Math.ceil((midnight - ms) / DAY_MS)
  if (ms >= midnight && ms < midnight + DAY_MS) return `Today, ${clock.format(time)}`
  if (daysAgo === 1) return `Yesterday, ${clock.format(time)}`
  if (daysAgo > 1 && daysAgo < 7) return `${weekday.format(time)}, ${clock.format(time)}`
  const isThisYear = time.getFullYear() === new Date(nowMs).getFullYear()
  return (isThisYear ? dayAndMonth : wholeDate).format(time)
}

const day = new Intl.DateTimeFormat(LANGUAGE, { weekday: 'long', day: 'numeric', month: 'long' })
const dayAndYear = new Intl.DateTimeFormat(LANGUAGE, { dateStyle: 'long' })

/** Today · Tuesday, 10 November · 10 November 2024 */
export function formatDay(ms: number, nowMs = Date.now()): string {
  const date = new Date(ms)
  const now = new Date(nowMs)
  if (date.toDateString() === now.toDateString()) return 'Today'
  if (date.getFullYear() !== now.getFullYear()) return dayAndYear.format(date)
  return day.format(date).replace(/^(\w+) /, '$1, ')
}

/** Tuesday, 10 November, 18:00 */
export function formatMoment(ms: number): string {
  return `${formatDay(ms)}, ${clock.format(new Date(ms))}`
}

const weekdayAndDay = new Intl.DateTimeFormat(LANGUAGE, { weekday: 'short', day: 'numeric' })

/** 18:00 · Tue 10: labels of a time line */
export function formatTick(ms: number, isDay: boolean): string {
  const time = new Date(ms)
  return isDay ? weekdayAndDay.format(time).replace(',', '') : clock.format(time)
}

/** today, 11:42: for the middle of a sentence. */
export function formatTimeInSentence(ms: number): string {
  return formatTime(ms).replace(/^(Today|Yesterday)/, (day) => day.toLowerCase())
}

export function formatExactTime(ms: number): string {
  return exact.format(ms)
}

/** about 40 s · about 1 min 35 s · about 2 h 10 min */
export function formatDuration(ms: number): string {
  const seconds = Math.max(1, Math.round(ms / 1000))
  if (seconds < 60) return `about ${seconds} s`
  const minutes = Math.floor(seconds / 60)
  // Steps of 5 s, so that the last digit doesn't jump all the time.
  const rest = Math.floor((seconds % 60) / 5) * 5
  if (minutes < 10) return `about ${minutes} min${rest > 0 ? ` ${rest} s` : ''}`
  if (minutes < 60) return `about ${minutes} min`
  return `about ${Math.floor(minutes / 60)} h ${minutes % 60} min`
}

export { plural }

/**
 * Divides a name into a part that may be shortened and an ending that stays readable: the
 * extension, and the last word before it in long names.
 */
export function splitName(name: string): [stem: string, ending: string] {
  const dot = name.lastIndexOf('.')
  const extension = dot > 0 && name.length - dot <= 10 ? dot : name.length
  const space = name.lastIndexOf(' ', extension - 1)
  const isLong = name.length > 40 && space > 0 && name.length - space <= 20
  const cut = isLong ? space + 1 : extension
  return [name.slice(0, cut), name.slice(cut)]
}

/** Follows the free space of disks. The room of the overflow is not known, so it has no number. */
export function overflowNote(vaults: readonly { name: string; takesOverflow: boolean }[] = []) {
  const overflow = vaults.find(({ takesOverflow }) => takesOverflow)
  return overflow ? `, and more in ${overflow.name}` : ''
}
