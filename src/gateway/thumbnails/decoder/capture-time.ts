/**
 * Converts the dates that cameras and editors write to capture times. A capture time is the
 * camera's local time, such as `2024-07-14T23:30:00`. The time zone is omitted on purpose, so that
 * an evening abroad stays on the same day wherever the photo is viewed. If a file only records UTC,
 * the time ends with `Z`. An unknown time is ''.
 */

/** Earliest plausible year. Cameras write zeros for an unknown time. */
const YEAR_MIN = 1900
/**
 * Matches the default dates of clocks that were never set. For 2000-01-01 only midnight matches, so
 * that real photos from that day keep their time.
 */
const UNSET_CLOCK = /^(1904-01-01|1969-12-31|1970-01-01|1980-01-01|2000-01-01T00:00:00)/
const DATE =
  /^\s*(\d{4})[-:/.] ?(\d\d?)[-:/.] ?(\d\d?)(?!\d)(?:\/?[ T]+(\d\d?):(\d\d)(?::(\d\d))?[.\d]*( UTC|Z)?)?/
const CAMERA_LENGTH_MAX = 80

/**
 * Formats a date whose UTC fields hold the camera's clock time. Returns '' if the date is
 * implausible.
 */
export function clockText(date: Date): string {
  const year = date.getUTCFullYear()
  if (!(year >= YEAR_MIN && year <= 9999)) return ''
  const time = date.toISOString().slice(0, 19)
  return UNSET_CLOCK.test(time) ? '' : time
}

/**
 * Converts a date such as `2024:07:14 23:30:00`, `2024-07-14T23:30:00.123-07:00` or
 * `2024-07-15 06:30:00 UTC` to a capture time. A date without a time yields midnight.
 */
export function timeOf(text: unknown): string {
  const match = DATE.exec(typeof text === 'string' ? text : '')
  if (match === null) return ''
  const [year, month, day, ...clock] = match.slice(1, 7).map((n = '') => n.padStart(2, '0'))
  const written = `${year}-${month}-${day}T${clock.join(':')}`
  // The comparison rejects 30 February, which `Date` would turn into March.
  if (clockText(new Date(`${written}Z`)) !== written) return ''
  return match[7] ? `${written}Z` : written
}

/** Returns the name of a camera, without repeating a make that the model already includes. */
export function cameraOf(make: unknown, model: unknown): string {
  const [brand = '', name = ''] = [make, model].map((text) =>
    typeof text === 'string' ? text.replace(/\p{C}.*/su, '').trim() : '',
  )
  const hasBrand = name.toLowerCase().includes(brand.toLowerCase().split(' ')[0]!)
  return (hasBrand ? name : `${brand} ${name}`).trim().slice(0, CAMERA_LENGTH_MAX)
}
