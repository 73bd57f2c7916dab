/** Formats counts for display in commands, node messages and the web app. */

/**
 * Formats a number with thousands separators, for example `1,234,567`. `toLocaleString` is avoided
 * because its first call takes longer than a request to the node.
 */
export function grouped(value: number): string {
  return String(value).replace(/(?<!\.\d*)\B(?=(\d{3})+\b)/g, ',')
}

/**
 * Formats a count with the singular or plural form of a noun, for example `1 file` or `2 files`.
 * The forms may include a verb: `plural(n, 'file is', 'files are')`.
 */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${grouped(count)} ${count === 1 ? one : many}`
}
