/**
 * Decides which names a search finds, in the node and in the web app.
 *
 * Glob libraries translate patterns to regular expressions, which backtrack. This one tracks all positions in the name at
 * once (Thompson's simulation), so its time is at most proportional to the two lengths multiplied.
 */

/** Largest length of a search text. It is enough for the longest file name, and bounds the work for each name. */
export const SEARCH_CHARACTERS_MAX = 255

/** Maps the positions at which a part of a pattern may begin to those at which it may end. Neither has duplicates. */
type Step = (name: string, starts: number[]) => number[]

const ASCII = /^[\0-\x7f]*$/
/** Only so many of the folders above an entry take part in a search, which bounds the work for one entry. */
const FOLDER_LEVELS_MAX = 16

const GLOB = /[*?[{]/
/** Stars, a class, alternatives, plain text, or one character. A bracket without its partner is plain text. */
const PARTS = /\*+|\[[^\]]+\]|\{[^{}]*\}|[^*?[{]+|./gs

/** @param folderOf returns the path of the entry's folder, relative to the searched one. It is called only if the name alone doesn't decide */
type SearchMatcher = (name: string, folderOf: () => string) => boolean

/**
 * Returns a function that tests entries against a search text. Words are separated by spaces. At least one
 * must match the name of the entry, and each other one the name of a folder above it. So `tax 2025` finds `/Tax/2025`,
 * but `tax` doesn't find everything in `/Tax`.
 *
 * A word matches if it is part of a name, or a glob pattern for the whole name: `*`, `?`, `[a-z]`, `[!a]`, `{jpg,png}`.
 * A word with slashes, such as `Tax/*.pdf`, must match the end of the path, name by name.
 * The whole text may also be one pattern with spaces. Case and accents don't matter.
 */
export function searchMatcher(text: string): SearchMatcher {
  // A search looks at every depth anyway.
  const whole = plain(text)
    .trim()
    .replace(/^\*\*\/(?=.)/, '')
  const words = (whole.match(/\S+/g) ?? []).map(pathMatcher)
  const asOneWord = words.length > 1 ? pathMatcher(whole) : undefined
  // Entries arrive folder by folder, so the results for the last folder are kept.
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

/** @param above returns the name of the entry's folder for level 0, of that folder's parent for 1, and so on */
type PathMatcher = (name: string, above: (level: number) => string | undefined) => boolean

/** Tests words against the names in the path of a folder, and remembers the results. */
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

/** Returns a function that tests a word against a name and, if the word has slashes, the folders directly above it. */
function pathMatcher(word: string): PathMatcher {
  const [own, ...folders] = (word.match(/[^/]+/g) ?? [word]).map(wordMatcher).reverse()
  return (name, above) =>
    own!(name) &&
    folders.every((matches, level) => {
      const folder = above(level)
      return folder !== undefined && matches(folder)
    })
}

/** Tests names against a pattern of SQL's LIKE: `%` is any text, `_` one character, and `\` escapes them. Case and accents don't matter. */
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

/** Lower case, and without accents. Composed again, so that `?` matches one Korean syllable. */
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
  // Names like `scan [2026].pdf` are common, so a pattern also counts as plain text.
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
