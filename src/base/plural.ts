/** Numbers of things as people read them: in commands, in messages of the node, and in the web app. */

/** `1,234,567`. `toLocaleString` does the same, but its first call takes longer than asking a node. */
export function grouped(value: number): string {
  return String(value).replace(/(?<!\.\d*)\B(?=(\d{3})+\b)/g, ',')
}

/** `1 file`, `2 files`. The words may include a verb: `plural(n, 'file is', 'files are')`. */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${grouped(count)} ${count === 1 ? one : many}`
}
