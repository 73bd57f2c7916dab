/** Checks an exported history without a node. Every change of a byte must be detected. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import {
  checkFile,
  cutRule,
  EXPORT_START,
  formatExportItem,
  HistoryKey,
} from '../../src/signed-history/index.js'
import { cli, tempDir } from '../cli/support.js'
import { buildTree, chainOf, rowsOfState, SECRET } from './support.js'

const stateOf = (entries: number) =>
  buildTree(
    cutRule(SECRET),
    rowsOfState(new Map(Array.from({ length: entries }, (_, n) => [`e/${n}`, `${n}`]))),
  )

function exported(key?: HistoryKey): string {
  const states = [2, 12].map(stateOf)
  const notes = chainOf(
    2,
    states.map(({ root }) => root),
  )
  const pages = new Map(states.flatMap((state) => [...state.pages]))
  return [
    EXPORT_START,
    ...notes.map((block) => ({ block, hasState: true })),
    ...[...pages.values()].map((page) =>
      key === undefined ? { page } : { page: key.encrypt(page), key: key.id },
    ),
    { end: { blocks: 2, pages: pages.size } },
  ]
    .map(formatExportItem)
    .join('')
}

/** Returns the first fault or error, or undefined if the file is intact. */
async function problemOf(path: string, bytes: Uint8Array): Promise<string | undefined> {
  writeFileSync(path, bytes)
  try {
    for await (const { height, what } of checkFile(path)) return `block ${height}: ${what}`
    return undefined
  } catch (error) {
    return (error as Error).message
  }
}

test('an exported history: every flipped byte is detected and reported', {
  tags: 'slow',
}, async () => {
  const path = join(await tempDir(), 'history.jsonl')
  const bytes = Buffer.from(exported())
  expect(await problemOf(path, bytes)).toBeUndefined()
  const unnamed: string[] = []
  for (const at of bytes.keys()) {
    const changed = Buffer.from(bytes)
    changed[at]! ^= 1 << (at % 7)
    const problem = await problemOf(path, changed)
    const isNamed = /^(block \d: |line \d+ is damaged|this is not an exported)/.test(problem ?? '')
    if (!isNamed) unnamed.push(`${at}: ${problem}`)
  }
  // A flipped bit in the number of the format makes it another number.
  expect(unnamed).toEqual([expect.stringMatching(/^23: this exported history has format/)])
})

test('an exported history: missing, swapped and duplicate lines are detected', async () => {
  const path = join(await tempDir(), 'history.jsonl')
  const lines = exported().split(/(?<=\n)/)
  const problem = (changed: string[]) => problemOf(path, Buffer.from(changed.join('')))
  for (const at of lines.keys()) expect(await problem(lines.toSpliced(at, 1))).toBeDefined()
  expect(await problem(lines.toSpliced(1, 2, lines[2]!, lines[1]!))).toContain('height is not 1')
  expect(await problem([...lines, lines.at(-1)!])).toContain('out of order')
})

test('history verify FILE needs no data directory', async () => {
  const path = join(await tempDir(), 'history.jsonl')
  writeFileSync(path, exported())
  const good = await cli(['history', 'verify', path, '--data-dir', join(await tempDir(), 'none')])
  expect([good.code, good.stdout]).toEqual([0, 'checked 2 blocks: all are intact\n'])
  writeFileSync(path, exported().replace('files 12', 'files 13'))
  const bad = await cli(['history', 'verify', path, '--json'])
  expect([bad.code, JSON.parse(bad.stdout.split('\n')[0]!)]).toEqual([
    3,
    { event: 'damaged', height: 1, what: expect.stringContaining('signature of') },
  ])
})

test('history verify FILE: says which key is missing to check the states', async () => {
  const path = join(await tempDir(), 'history.jsonl')
  const key = new HistoryKey(new Uint8Array(32))
  writeFileSync(path, exported(key))
  const { code, stderr } = await cli(['history', 'verify', path, '--data-dir', await tempDir()])
  expect([code, stderr]).toEqual([0, expect.stringContaining(`add the key ${key.id} with: `)])
})
