// @module-tag full
/** No command that a node proposes can exhaust the smallest memory budget of a member. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { bundleScript } from '../support/child-script.js'
import { tempDir } from '../support/temp.js'

/** Half of the smallest budget. The rest is for the program and its other work. */
const HEAP_MIB = 128

async function run(name: string): Promise<unknown> {
  const script = join(tempDir(), 'commands.mjs')
  await bundleScript(join(import.meta.dirname, 'command-memory-child.ts'), script)
  const args = [`--max-old-space-size=${HEAP_MIB}`, '--max-semi-space-size=2', script, name]
  return JSON.parse((await promisify(execFile)(process.execPath, args)).stdout)
}

// The numbers of changes depend on where a command stops, which is part of the frozen format.
test.for([
  ['deep path of a user', 500],
  ['too deep a path of a user', 0],
  ['deep path of long names', 1001],
  ['too deep a path', 0],
  ['many paths', 25_839],
  ['deep folder', 245],
  [
    'deep folder of long names',
    {
      put: 44,
      'put again': 23,
      'refused put': 0,
      copy: 44,
      expire: 29,
      restore: 22,
      move: 1,
      remove: 1,
    },
  ],
] as const)('%s: the commands are applied within a small heap', async ([name, changes]) => {
  expect(await run(name)).toEqual(changes)
})

test.for(['move with tokens', 'move with tokens of long names'])(
  '%s: what the proposer allows is applied within a small heap',
  async (name) => {
    expect(await run(name)).toBeGreaterThan(50)
  },
)
