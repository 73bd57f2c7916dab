// @module-tag full
/** Programs of other projects check our blocks. */
import { execFileSync, spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import {
  cutRule,
  EXPORT_START,
  type ExportItem,
  formatExportItem,
  formatVerifier,
} from '../../src/signed-history/index.js'
import {
  buildTree,
  bytesOf,
  chainOf,
  newSigner,
  SECRET,
  SIGNERS,
  signedBy,
} from '../signed-history/support.js'

const here = (path: string) => fileURLToPath(new URL(path, import.meta.url))
const has = (command: string, argument: string) => spawnSync(command, [argument]).status === 0

const rows = Array.from({ length: 3000 }, (_, n) => {
  return [bytesOf(`e/${String(n).padStart(5, '0')}`), bytesOf('x'.repeat(n % 50))] as const
})

describe.skipIf(!has('go', 'version'))("Go's x/mod/sumdb/note", () => {
  const open = (requests: { note: string; verifiers: string[] }[]) =>
    JSON.parse(
      execFileSync('go', ['run', '.'], {
        cwd: here('./notes'),
        input: JSON.stringify(requests),
        encoding: 'utf8',
      }),
    ) as { signatures: number; error: string }[]
  const verifiers = SIGNERS.map(({ peerId }) => formatVerifier(peerId))

  test('it accepts our notes, and refuses changed ones', () => {
    const notes = chainOf(3)
    const changed = notes.map((note) => note.replace('files 12', 'files 13'))
    const strange = signedBy('hello\n', [newSigner(9)])
    const answers = open([...notes, ...changed, strange].map((note) => ({ note, verifiers })))
    expect(answers.slice(0, 3)).toEqual(notes.map(() => ({ signatures: 2, error: '' })))
    for (const { signatures, error } of answers.slice(3, 6)) {
      expect([signatures, error]).toEqual([0, expect.stringContaining('invalid signature')])
    }
    expect(answers[6]!.error).toContain('no verifiable signatures')
  })
})

describe.skipIf(!has('python3', '--version'))('a verifier in Python', () => {
  const verify = (blocks: readonly string[], pages: ReadonlyMap<string, Uint8Array>) => {
    const items: ExportItem[] = [
      EXPORT_START,
      ...blocks.map((block) => ({ block, hasState: true })),
      ...[...pages.values()].map((page) => ({ page })),
      { end: { blocks: blocks.length, pages: pages.size } },
    ]
    const input = items.map(formatExportItem).join('')
    return spawnSync('python3', [here('./verify_chain.py')], { input, encoding: 'utf8' })
  }
  const { root, pages } = buildTree(cutRule(SECRET), rows)
  const notes = chainOf(3, [root, root, root])

  test('it accepts a valid chain', () => {
    const { stdout, stderr } = verify(notes, pages)
    expect([stdout, stderr]).toEqual(['ok\n', ''])
  })

  const page = [...pages.keys()][3]!
  const damaged = pages.get(page)!.slice()
  damaged[100]! ^= 1
  const cases: [string, string[], ReadonlyMap<string, Uint8Array>, string][] = [
    ['a missing block', notes.toSpliced(1, 1), pages, '2: wrong height'],
    ['a rewritten block', notes.with(0, chainOf(1)[0]!), pages, '1: '],
    [
      'a changed block',
      notes.with(2, notes[2]!.replace('files 12', 'files 13')),
      pages,
      '3: wrong',
    ],
    ['a damaged page', notes, new Map([...pages, [page, damaged]]), `1: page ${page} is missing`],
  ]
  test.each(cases)('it detects %s', (_what, blocks, stored, problem) => {
    expect(verify(blocks, stored).stdout).toContain(problem)
  })
})
