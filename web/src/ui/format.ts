/** Formats sizes, times and counts for display. */
import { plural } from '../../../src/base/plural'

const UNITS = ['B', 'KB', 'MB', 'GB', 'TB', 'PB']

/**
 * Formats a size in decimal units with at most three significant digits, such as `1.24 GB`,
 * `96.3 MB` or `212 KB`.
 */
export function formatBytes(bytes: number): string {
  let unit = 0
  let value = bytes
  // Switch units at 999.5, which would otherwise round to 1000.
  while (value >= 999.5 && unit < UNITS.length - 1) {
    value /= 1000
    unit++
  }
  if (unit === 0) return `${value} B`
  const decimals = unit === 1 || value >= 99.95 ? 0 : unit >= 3 && value < 9.995 ? 2 : 1
  return `${value.toFixed(decimals).replace(/\.0+$/, '')} ${UNITS[unit]}`
}

/**
 * Formats the used space and capacity of a disk or node. A capacity of 0 means that the size is
 * unknown.
 */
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

/**
 * Formats a time with less detail the older it is: `Today, 11:42`, `Yesterday, 17:05`,
 * `Tue, 16:31`, `6 Nov` or `6 Nov 2024`.
 */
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

/** Formats a date as `Today`, `Tuesday, 10 November` or, for other years, `10 November 2024`. */
export function formatDay(ms: number, nowMs = Date.now()): string {
  const date = new Date(ms)
  const now = new Date(nowMs)
  if (date.toDateString() === now.toDateString()) return 'Today'
  if (date.getFullYear() !== now.getFullYear()) return dayAndYear.format(date)
  return day.format(date).replace(/^(\w+) /, '$1, ')
}

/** Formats a date and time, such as `Tuesday, 10 November, 18:00`. */
export function formatMoment(ms: number): string {
  return `${formatDay(ms)}, ${clock.format(new Date(ms))}`
}

/** Formats when a photo was taken. Midnight means that only the day is known, and is omitted. */
export function formatCaptureTime(ms: number): string {
  const isMidnight = new Date(ms).setHours(0, 0, 0, 0) === ms
  return dayAndYear.format(ms) + (isMidnight ? '' : `, ${clock.format(ms)}`)
}

const weekdayAndDay = new Intl.DateTimeFormat(LANGUAGE, { weekday: 'short', day: 'numeric' })

/** Formats a label for a time axis: `Tue 10` if `isDay` is set, and `18:00` otherwise. */
export function formatTick(ms: number, isDay: boolean): string {
  const time = new Date(ms)
  return isDay ? weekdayAndDay.format(time).replace(',', '') : clock.format(time)
}

/** Formats a time for use in the middle of a sentence, such as `today, 11:42`. */
export function formatTimeInSentence(ms: number): string {
  return formatTime(ms).replace(/^(Today|Yesterday)/, (day) => day.toLowerCase())
}

/** Formats a time with its full date and seconds, for example for tooltips. */
export function formatExactTime(ms: number): string {
  return exact.format(ms)
}

/**
 * Formats an approximate duration, such as `about 40 s`, `about 1 min 35 s` or `about 2 h 10 min`.
 */
export function formatDuration(ms: number): string {
  const seconds = Math.max(1, Math.round(ms / 1000))
  if (seconds < 60) return `about ${seconds} s`
  const minutes = Math.floor(seconds / 60)
  // Round down to 5 s, so that a countdown doesn't flicker.
  const rest = Math.floor((seconds % 60) / 5) * 5
  if (minutes < 10) return `about ${minutes} min${rest > 0 ? ` ${rest} s` : ''}`
  if (minutes < 60) return `about ${minutes} min`
  return `about ${Math.floor(minutes / 60)} h ${minutes % 60} min`
}

export { plural }

/**
 * Splits a file name into a stem that can be truncated and an ending that must stay visible. The
 * ending is the extension, plus the last word before it in long names.
 */
export function splitName(name: string): [stem: string, ending: string] {
  const dot = name.lastIndexOf('.')
  const extension = dot > 0 && name.length - dot <= 10 ? dot : name.length
  const space = name.lastIndexOf(' ', extension - 1)
  const isLong = name.length > 40 && space > 0 && name.length - space <= 20
  const cut = isLong ? space + 1 : extension
  return [name.slice(0, cut), name.slice(cut)]
}

/**
 * Returns a suffix for a free space figure that mentions the overflow vault, or an empty string if
 * no vault accepts overflow. It has no number because the vault's capacity is unknown.
 */
export function overflowNote(vaults: readonly { name: string; takesOverflow: boolean }[] = []) {
  const overflow = vaults.find(({ takesOverflow }) => takesOverflow)
  return overflow ? `, and more in ${overflow.name}` : ''
}
