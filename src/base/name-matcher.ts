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
  // Entries arrive folder by folder, so the names of the last folder are kept.
  let last = { folder: '', names: [] as string[] }
  const namesOf = (folder: string) => {
    if (folder !== last.folder) last = { folder, names: plain(folder).match(/[^/]+/g) ?? [] }
    return last.names
  }
  return (given, folderOf) => {
    const name = plain(given)
    const folders = () => namesOf(folderOf())
    if (asOneWord?.(name, folders)) return true
    const others = words.filter((matches) => !matches(name, folders))
    if (others.length === words.length) return false
    return others.every((matches) =>
      folders().some((folder, at, all) => matches(folder, () => all.slice(0, at))),
    )
  }
}

/** Returns a function that tests a word against a name and, if the word has slashes, the folders directly above it. */
function pathMatcher(word: string): (name: string, folders: () => readonly string[]) => boolean {
  const [own, ...above] = (word.match(/[^/]+/g) ?? [word]).map(wordMatcher).reverse()
  return (name, folders) =>
    own!(name) &&
    above.every((matches, level) => {
      const folder = folders().at(-1 - level)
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
