/**
 * The pages for users stay short, can be found, and name only what exists. Their commands run in
 * `documentation.test.ts`.
 */
import { existsSync } from 'node:fs'
import { join, posix } from 'node:path'
import type { Command } from 'commander'
import { expect, test } from 'vitest'
import { buildProgram } from '../../src/cli/program/program.js'
import { settingsTable } from '../../src/config/config.js'
import { allPages, filesIn, handWritten, readPage, userPages } from '../support/pages.js'
import { ROOT } from '../support/processes.js'

/**
 * About seven minutes of reading. If a page is longer, remove repetition or split it by task. Don't
 * compress sentences, or move what users need to the internals.
 */
const WORDS_MAX = 1500
const INDEX = 'docs/README.md'
const FENCED = /^ *```.*?^ *```$/gms

/** The targets of the links of a page, as `path#anchor` from the root of the project. */
function linksOf(page: string): string[] {
  const prose = readPage(page).replace(FENCED, '')
  return [...prose.matchAll(/\]\((?!https?:)([^)\s]+)\)/g)].map(([, link]) =>
    link!.startsWith('#') ? page + link : posix.join(posix.dirname(page), link!),
  )
}

/** The anchors that GitHub gives to the headings of a page, and those that it has in HTML. */
function anchorsOf(page: string): string[] {
  const prose = readPage(page).replace(FENCED, '')
  const headings = prose.match(/(?<=^#+ ).*|(?<=<a id=")[^"]+/gm) ?? []
  return headings.map((heading) =>
    heading
      .toLowerCase()
      .replace(/\]\([^)]*\)|[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  )
}

function exists(link: string): boolean {
  const [path, anchor] = link.split('#') as [string, string?]
  return existsSync(join(ROOT, path)) && (anchor === undefined || anchorsOf(path).includes(anchor))
}

test('user docs: each page has at most 1,500 hand-written words, as counted by `wc -w`', () => {
  const counts = userPages().map((page) => ({
    page,
    words: handWritten(page).match(/\S+/g)?.length ?? 0,
  }))
  expect(counts.filter(({ words }) => words > WORDS_MAX)).toEqual([])
})

test('user docs: the index lists every page, and decisions have their own index', () => {
  const listed = [INDEX, 'README.md', ...linksOf(INDEX)]
  const pages = allPages().filter((page) => !/^docs\/decisions\/\d/.test(page))
  expect(pages.filter((page) => !listed.includes(page))).toEqual([])
})

test('docs: link targets and their anchors exist', () => {
  const broken = allPages().flatMap((page) =>
    linksOf(page)
      .filter((link) => !exists(link))
      .map((link) => `${page}: ${link}`),
  )
  expect(broken).toEqual([])
  expect(exists('README.md#no-such-heading')).toBe(false)
})

test('docs: the pages and anchors that the code references exist', () => {
  const files = ['src', 'web/src', 'protos', 'scripts', 'deploy'].flatMap((folder) =>
    filesIn(folder, /(?<!^src\/wire\/.*)\.(tsx?|mjs|proto|yaml)$/),
  )
  const broken = files.flatMap((file) =>
    (readPage(file).match(/\bdocs\/[\w/-]+\.md(#[\w-]+)?/g) ?? [])
      .filter((link) => !exists(link))
      .map((link) => `${file}: ${link}`),
  )
  expect(broken).toEqual([])
})

/** What a page has in code style, and its command lines, each without the name of the program. */
function codeOf(page: string): string[] {
  const text = handWritten(page)
  const spans = [...text.replace(FENCED, '').matchAll(/`([^`\n]+)`/g)].map(([, code]) => code!)
  const lines = (text.match(FENCED) ?? []).flatMap(
    (block) => block.match(/(?<=^(\$ |npx |sudo )?dps-node )[^#|\n]*/gm) ?? [],
  )
  return [...spans, ...lines].map((code) => code.replace(/^(npx |sudo )?dps-node /, ''))
}

/** The words of a command line that are no subcommand or long option of its command. */
function unknownWords(parent: Command, [name, ...words]: string[]): string[] {
  const command = parent.commands.find((each) => each.name() === name)
  if (command !== undefined) return unknownWords(command, words)
  if (parent.parent === null || name === undefined) return []
  const isGroup = parent.commands.length > 0 && parent.registeredArguments.length === 0
  if (isGroup && /^[a-z]/.test(name)) return [name]
  const known = ['--help', ...optionsOf(parent)]
  return [name, ...words].filter((word) => /^--\w/.test(word) && !known.includes(word))
}

const optionsOf = ({ options, parent }: Command): (string | undefined)[] => [
  ...options.map(({ long }) => long),
  ...(parent === null ? [] : optionsOf(parent)),
]

test('user docs: the commands, options and settings that they mention exist, even where no test runs them', () => {
  const program = buildProgram({
    out: { write: () => {}, columns: 80 },
    colors: { out: false, err: false },
    invoke: () => {},
  })
  const keys = settingsTable().map(({ key }) => key)
  const sections = new Set(keys.map((key) => key.split('.')[0]))
  const isUnknownSetting = (word: string) =>
    /^\w+\.(?!(json|jsonl|keys|env)$)\w+$/.test(word) &&
    sections.has(word.split('.')[0]) &&
    !keys.includes(word)
  const unknown = (code: string) => {
    const words = code.trim().split(/\s+/)
    return [...unknownWords(program, words), ...words.filter(isUnknownSetting)]
  }
  const wrong = [...userPages(), 'docs/internals/threat-model.md'].flatMap((page) =>
    codeOf(page).flatMap((code) => unknown(code).map((word) => `${page}: ${word} in ${code}`)),
  )
  expect(wrong).toEqual([])
  const mistakes = ['vault backup', 'user add mira --folder /a', 'api.stale_read']
  expect(mistakes.flatMap(unknown)).toEqual(['backup', '--folder', 'api.stale_read'])
})
