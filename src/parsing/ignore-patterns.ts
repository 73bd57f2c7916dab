/** The patterns of `.dpsignore`, which have the syntax of gitignore(5). Sync and publish both read them with this. */
import ignore, { type Ignore } from 'ignore'

/** The library caches every path that it was asked about, so its matcher is replaced after this many. */
const REMEMBERED_MAX = 10_000

/** The time to match a pattern grows steeply with its wildcards, and whoever may write to the folder can choose it. */
const WILDCARDS_MAX = 4
const DOUBLE_WILDCARDS_MAX = 2

function isAffordable(line: string): boolean {
  const wildcards = line.startsWith('#') ? [] : (line.match(/\*+/g) ?? [])
  const doubles = wildcards.filter(({ length }) => length > 1).length
  return wildcards.length - doubles <= WILDCARDS_MAX && doubles <= DOUBLE_WILDCARDS_MAX
}

/** Whether a text can be a gitignore(5) pattern here: one line, not blank, no comment, not too many wildcards. */
export function isPattern(text: string): boolean {
  return text.trim() !== '' && !/^#|\n/.test(text) && isAffordable(text)
}

/** Returns the numbers, starting at 1, of the lines that {@link IgnorePatterns} drops because they have too many wildcards. */
export function tooComplexLines(text: string): number[] {
  return text.split('\n').flatMap((line, at) => (isAffordable(line) ? [] : at + 1))
}

/** A list of patterns as in gitignore(5). Matching is case-sensitive, so that it gives the same result on every system. */
export class IgnorePatterns {
  /** The lines that are patterns. */
  readonly lines: readonly string[]
  #matcher: Ignore | undefined
  #asked = 0

  /** @param source the text of a file, or its lines */
  constructor(source: string | readonly string[]) {
    this.lines = (typeof source === 'string' ? source.split(/\r?\n/) : source).filter(isPattern)
  }

  /**
   * Returns the line that ignores the path or a folder above it.
   *
   * @param path relative to the folder of the patterns, with `/` between its names
   */
  match(path: string, isFolder: boolean): string | undefined {
    if (this.lines.length === 0) return undefined
    if (this.#asked++ % REMEMBERED_MAX === 0) {
      const marked = this.lines.map((pattern) => ({ pattern, mark: pattern }))
      this.#matcher = ignore({ ignoreCase: false, allowRelativePaths: true }).add(marked)
    }
    return this.#matcher!.test(isFolder ? `${path}/` : path).rule?.mark
  }
}
