// @module-tag full
/** The checker on the histories of other programs. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import {
  checkByKey,
  checkHistory,
  keyValueModel,
  parseKeyValueLog,
  parseRegisterLog,
  registerModel,
  type Verdict,
} from './index.js'

/**
 * A folder with histories of other programs, which are too large for this repository:
 * `verdicts.json` says of each file whether it is linearizable.
 */
const RECORDED = process.env.DPS_TEST_HISTORIES

test.skipIf(RECORDED === undefined)('the checker agrees with every recorded verdict', () => {
  const read = (name: string) => readFileSync(join(RECORDED!, name), 'utf8')
  const verdicts = JSON.parse(read('verdicts.json')) as Record<string, boolean>
  const wrong: string[] = []
  for (const [name, linearizable] of Object.entries(verdicts)) {
    const check = name.startsWith('kv/')
      ? checkByKey(keyValueModel, parseKeyValueLog(read(name)), ({ key }) => key)
      : checkHistory(registerModel, parseRegisterLog(read(name)))
    const expected: Verdict = linearizable ? 'linearizable' : 'violated'
    if (check.verdict !== expected) wrong.push(`${name}: ${check.verdict}, not ${expected}`)
  }
  expect(wrong).toEqual([])
  expect(Object.keys(verdicts).length).toBeGreaterThan(100)
})
