/** Formats byte sizes for display in command output and node messages. */

const UNITS = ['KiB', 'MiB', 'GiB', 'TiB', 'PiB']

/**
 * Formats a size in binary units with about three significant digits, for example `512 B` or
 * `1.5 MiB`.
 */
export function humanBytes(bytes: number): string {
  if (bytes < 1024) return `${Math.round(bytes)} B`
  let value = bytes
  let unit = -1
  // 1023.96 would print as "1024.0".
  while (value >= 1023.95 && unit < UNITS.length - 1) {
    value /= 1024
    unit++
  }
  return `${value.toFixed(value >= 99.95 ? 0 : 1)} ${UNITS[unit]}`
}
