// @module-tag full
/** The tour of `demo` checks what it shows, so it fails on a program with a deliberate bug. */
import { readdirSync } from 'node:fs'
import { expect, test } from 'vitest'
import { buildChanged, type SourceChange } from '../support/changed-program.js'
import { runCli } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

const BUGS: [what: string, change: SourceChange, lastCommand: RegExp][] = [
  [
    'the DHT finds no provider',
    [
      'src/network/discovery/discovery.ts',
      /return findInDht\(.*/,
      'return (async function* () {})()',
    ],
    /routing findprovs/,
  ],
  [
    'the signatures of the chain are not verified',
    ['src/signed-history/blocks/verify.ts', 'signatureProblem(block, signatures) ??', ''],
    /history verify/,
  ],
]

test.for(BUGS)('demo: the tour fails if %s', async ([, change, lastCommand]) => {
  const bin = await buildChanged(tempDir(), [change])
  const temp = tempDir()
  const { code, stdout, stderr } = await runCli(['demo', '--exit'], { bin, env: { TMPDIR: temp } })
  expect(stderr).toMatch(/^error: the tour failed/)
  expect(code).toBe(1)
  expect(stdout.match(/^\$ .*/gm)!.at(-1)).toMatch(lastCommand)
  expect(readdirSync(temp)).toEqual([])
})
