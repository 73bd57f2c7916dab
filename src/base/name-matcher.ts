/**
 * Matches file names against search queries. Shared by the node and the web app.
 *
 * Glob libraries translate patterns into regular expressions, which backtrack. This matcher instead
 * tracks all possible positions in the name at once (Thompson's NFA simulation), so its running
 * time is bounded by the product of the pattern length and the name length.
 */

/**
 * Maximum length of a search query, in characters. It is enough for the longest file name, and
 * bounds the work per name.
 */
export const SEARCH_CHARACTERS_MAX = 255

/**
 * Matches one part of a pattern: given the positions in `name` where the part may start, returns
 * the positions where it may end. Neither list contains duplicates.
 */
type Step = (name: string, starts: number[]) => number[]

const ASCII = /^[\0-\x7f]*$/
/** Maximum number of ancestor folders that a search considers, which bounds the work per entry. */
const FOLDER_LEVELS_MAX = 16

const GLOB = /[*?[{]/
/**
 * Splits a glob into tokens: a run of stars, a character class, a list of alternatives, literal
 * text, or a single character. An unmatched bracket is a literal.
 */
const PARTS = /\*+|\[[^\]]+\]|\{[^{}]*\}|[^*?[{]+|./gs

/**
 * A function that tests whether an entry matches a search query.
 * @param folderOf returns the path of the entry's folder, relative to the folder being searched. It
 *   is called only if the name alone doesn't decide the result
 */
type SearchMatcher = (name: string, folderOf: () => string) => boolean

/**
 * Returns a function that tests entries against a search query. The query consists of words
 * separated by spaces. At least one word must match the entry's own name, and each remaining word
 * must match the name of an ancestor folder. So `tax 2025` finds `/Tax/2025`, but `tax` doesn't
 * find everything in `/Tax`.
 *
 * A word matches if it is a substring of the name, or a glob pattern that matches the whole name:
 * `*`, `?`, `[a-z]`, `[!a]`, `{jpg,png}`. A word with slashes, such as `Tax/*.pdf`, must match the
 * end of the path, component by component. The whole query is also tried as a single pattern that
 * contains spaces. Matching ignores case and accents.
 */
export function searchMatcher(text: string): SearchMatcher {
  // Strip a leading globstar, because searches are always recursive.
  const whole = plain(text)
    .trim()
    .replace(/^\*\*\/(?=.)/, '')
  const words = (whole.match(/\S+/g) ?? []).map(pathMatcher)
  const asOneWord = words.length > 1 ? pathMatcher(whole) : undefined
  // Entries arrive grouped by folder, so cache the results for the most recent folder.
  let last = folderMatches('')
  const matchesIn = (folder: string) => {
    if (folder !== last.folder) last = folderMatches(folder)
    return last
  }
  return (given, folderOf) => {
    const name = plain(given)
    const above = (level: number) => matchesIn(folderOf()).names[level]
    if (asOneWord?.(name, above)) return true
    const others = words.filter((matches) => !matches(name, above))
    return others.length < words.length && others.every((word) => matchesIn(folderOf()).has(word))
  }
}

/**
 * A function that tests one search word against an entry's name and its ancestor folders.
 * @param above returns the name of the entry's folder for level 0, the name of that folder's parent
 *   for level 1, and so on
 */
type PathMatcher = (name: string, above: (level: number) => string | undefined) => boolean

/** Returns a memoized matcher that tests search words against the components of a folder's path. */
function folderMatches(folder: string) {
  const names = folder.split('/').filter(Boolean).slice(-FOLDER_LEVELS_MAX).map(plain).reverse()
  const known = new Map<PathMatcher, boolean>()
  const has = (word: PathMatcher) => {
    const isMatch =
      known.get(word) ?? names.some((name, at) => word(name, (level) => names[at + 1 + level]))
    known.set(word, isMatch)
    return isMatch
  }
  return { folder, names, has }
}

/**
 * Returns a function that tests a word against a name and, if the word has slashes, the folders
 * directly above it.
 */
function pathMatcher(word: string): PathMatcher {
  const [own, ...folders] = (word.match(/[^/]+/g) ?? [word]).map(wordMatcher).reverse()
  return (name, above) =>
    own!(name) &&
    folders.every((matches, level) => {
      const folder = above(level)
      return folder !== undefined && matches(folder)
    })
}

/**
 * Returns a function that tests names against an SQL LIKE pattern: `%` matches any text, `_`
 * matches one character, and `\` escapes them. Matching ignores case and accents.
 */
export function likeMatcher(pattern: string): (name: string) => boolean {
  const steps = (plain(pattern).match(/%+|\\.|[^%_\\]+|./gs) ?? []).map((part) => {
    if (part.startsWith('%')) return anyText
    return part === '_' ? oneCharacter(() => true) : exactText(part.replace(/^\\(?=.)/s, ''))
  })
  const whole = inOrder(steps)
  return (given) => {
    const name = plain(given)
    return whole(name, [0]).includes(name.length)
  }
}

/**
 * Normalizes a name for matching by lowercasing it and stripping accents. The result is recomposed
 * (NFC), so that `?` matches a whole Korean syllable.
 */
function plain(name: string): string {
  const lower = name.toLowerCase()
  return ASCII.test(lower)
    ? lower
    : lower
        .normalize('NFD')
        .replace(/\p{Mark}/gu, '')
        .normalize('NFC')
}

function wordMatcher(word: string): (name: string) => boolean {
  if (!GLOB.test(word)) return (name) => name.includes(word)
  const pattern = sequenceOf(word)
  // Names like `scan [2026].pdf` are common, so also try the pattern as literal text.
  return (name) => name.includes(word) || pattern(name, [0]).includes(name.length)
}

function sequenceOf(pattern: string): Step {
  return inOrder((pattern.match(PARTS) ?? []).map(stepOf))
}

function inOrder(steps: readonly Step[]): Step {
  return (name, starts) =>
    steps.reduce(
      (positions, step) => (positions.length === 0 ? positions : step(name, positions)),
      starts,
    )
}

function stepOf(part: string): Step {
  const inner = part.slice(1, -1)
  if (part.startsWith('*')) return anyText
  if (part === '?') return oneCharacter(() => true)
  if (part.startsWith('[') && inner !== '') return oneCharacter(classOf(inner))
  if (part.startsWith('{') && inner.includes(',')) return anyOf(inner.split(',').map(sequenceOf))
  return exactText(part)
}

function exactText(text: string): Step {
  return (name, starts) =>
    starts.filter((at) => name.startsWith(text, at)).map((at) => at + text.length)
}

const after = (name: string, at: number) => at + ((name.codePointAt(at) ?? 0) > 0xffff ? 2 : 1)

const anyText: Step = (name, starts) => {
  const ends: number[] = []
  for (let at = Math.min(...starts); at <= name.length; at = after(name, at)) ends.push(at)
  return ends
}

function anyOf(choices: readonly Step[]): Step {
  return (name, starts) => {
    const ends = new Set<number>()
    for (const choice of choices) for (const end of choice(name, starts)) ends.add(end)
    return [...ends]
  }
}

function oneCharacter(accepts: (codePoint: number) => boolean): Step {
  return (name, starts) =>
    starts
      .filter((at) => at < name.length && accepts(name.codePointAt(at)!))
      .map((at) => after(name, at))
}

function classOf(members: string): (codePoint: number) => boolean {
  const isNegated = /^[!^]./s.test(members)
  const ranges = [...members.slice(isNegated ? 1 : 0).matchAll(/(.)(?:-(.))?/gsu)].map(
    ([, first, last = first]) => [first!.codePointAt(0)!, last!.codePointAt(0)!] as const,
  )
  return (code) => ranges.some(([first, last]) => first <= code && code <= last) !== isNegated
}
