/**
 * Parses and matches `.dpsignore` patterns, which use gitignore(5) syntax. Shared by sync and
 * publish.
 */
import ignore, { type Ignore } from 'ignore'

/**
 * Number of lookups after which the matcher is recreated, because the library caches every path
 * that it has tested.
 */
const REMEMBERED_MAX = 10_000

/**
 * Maximum number of `*` wildcards in a pattern. Matching time grows steeply with each wildcard, and
 * anyone who can write to the folder controls the patterns.
 */
const WILDCARDS_MAX = 4
const DOUBLE_WILDCARDS_MAX = 2

function isAffordable(line: string): boolean {
  const wildcards = line.startsWith('#') ? [] : (line.match(/\*+/g) ?? [])
  const doubles = wildcards.filter(({ length }) => length > 1).length
  return wildcards.length - doubles <= WILDCARDS_MAX && doubles <= DOUBLE_WILDCARDS_MAX
}

/**
 * Checks whether `text` is an acceptable gitignore(5) pattern: a single line that is not blank, is
 * not a comment, and doesn't have too many wildcards.
 */
export function isPattern(text: string): boolean {
  return text.trim() !== '' && !/^#|\n/.test(text) && isAffordable(text)
}

/**
 * Returns the 1-based numbers of the lines that {@link IgnorePatterns} discards because they have
 * too many wildcards.
 */
export function tooComplexLines(text: string): number[] {
  return text.split('\n').flatMap((line, at) => (isAffordable(line) ? [] : at + 1))
}

/**
 * A list of gitignore(5) patterns. Matching is always case-sensitive, so that the result is the
 * same on every platform.
 */
export class IgnorePatterns {
  /**
   * The accepted patterns, excluding blank lines, comments and patterns with too many wildcards.
   */
  readonly lines: readonly string[]
  #matcher: Ignore | undefined
  #asked = 0

  /**
   * Parses a list of patterns.
   * @param source the text of an ignore file, or its lines
   */
  constructor(source: string | readonly string[]) {
    this.lines = (typeof source === 'string' ? source.split(/\r?\n/) : source).filter(isPattern)
  }

  /**
   * Returns the pattern that causes `path` or one of its ancestor folders to be ignored, or
   * undefined if the path is not ignored.
   *
   * @param path a `/`-separated path, relative to the folder that the patterns apply to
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
