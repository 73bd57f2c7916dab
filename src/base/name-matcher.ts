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
const GLOB = /[*?[{]/
/** Stars, a class, alternatives, plain text, or one character. A bracket without its partner is plain text. */
const PARTS = /\*+|\[[^\]]+\]|\{[^{}]*\}|[^*?[{]+|./gs

/** @param folderOf returns the path of the entry's folder. It is called only if the name alone doesn't decide */
type SearchMatcher = (name: string, folderOf: () => string) => boolean

/**
 * Returns a function that tests entries against a search text. Words are separated by spaces or slashes. At least one
 * must match the name of the entry, and each other one the name of a folder above it. So `tax 2025` finds `/Tax/2025`,
 * but `tax` doesn't find everything in `/Tax`.
 *
 * A word matches if it is part of a name, or a glob pattern for the whole name: `*`, `?`, `[a-z]`, `[!a]`, `{jpg,png}`.
 * The whole text may also be one pattern with spaces. Case and accents don't matter.
 */
export function searchMatcher(text: string): SearchMatcher {
  // A search looks at every depth anyway.
  const whole = plain(text)
    .trim()
    .replace(/^\*\*\/(?=.)/, '')
  const words = (whole.match(/[^\s/]+/g) ?? []).map(wordMatcher)
  const asOneWord = /[\s/]/.test(whole) ? wordMatcher(whole) : () => false
  // Entries arrive folder by folder, so the words that match the last folder are kept.
  let last = { folder: '/', words: new Set<(name: string) => boolean>() }
  const wordsIn = (folder: string) => {
    if (folder !== last.folder) {
      const names = plain(folder).match(/[^/]+/g) ?? []
      last = { folder, words: new Set(words.filter((matches) => names.some(matches))) }
    }
    return last.words
  }
  return (given, folderOf) => {
    const name = plain(given)
    if (asOneWord(name)) return true
    const others = words.filter((matches) => !matches(name))
    if (others.length === words.length) return false
    return others.every((word) => wordsIn(folderOf()).has(word))
  }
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
