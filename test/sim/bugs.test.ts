/**
 * The lists of deliberate bugs fit the code. `npm run test:bugs` takes much longer, and shows that
 * each bug is found.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { BUGS } from './bugs/index.js'
import { ROOT } from './bundle.js'
import { CHECKS } from './check-names.js'
import { FILES_BUGS } from './files/bugs.js'
import { SYNC_BUGS } from './sync/bugs.js'
import { VAULTS_BUGS } from './vaults/bugs.js'

const ALL = [...BUGS, ...FILES_BUGS, ...SYNC_BUGS, ...VAULTS_BUGS]

test('sim: there are many deliberate bugs, and every check finds at least one', () => {
  expect(BUGS.length).toBeGreaterThanOrEqual(40)
  expect(new Set(ALL.map(({ name }) => name)).size).toBe(ALL.length)
  const needed = new Set(BUGS.map(({ by }) => by))
  expect(CHECKS.filter((check) => !needed.has(check))).toEqual([])
})

test('sim: the text that a deliberate bug replaces occurs exactly once in its file', () => {
  const stale = ALL.flatMap(({ patches }) => patches).filter(
    ({ file, find }) => readFileSync(join(ROOT, 'src', file), 'utf8').split(find).length !== 2,
  )
  expect(stale).toEqual([])
})
