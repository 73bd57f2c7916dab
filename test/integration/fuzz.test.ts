// @module-tag full
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ensureBuilt, ROOT } from '../support/processes.js'
import { PATIENCE_MS } from '../support/temp.js'

test('fuzz: the command attacks a node, which continues to serve', () => {
  ensureBuilt()
  const args = [join(ROOT, 'test/fuzz/main.mjs'), '--seconds', '5', '--seed', '1']
  // The test doesn't check speed, which depends on the machine. It only checks that the fuzzer
  // works, and that it ends by itself.
  const fuzz = spawnSync(process.execPath, [...args, '--ready-ms', '60000'], {
    encoding: 'utf8',
    timeout: 3 * PATIENCE_MS,
  })
  expect(fuzz.stdout + fuzz.stderr).toMatch(/^seed 1, 5 s\nfine: \d+ \w+/)
  expect(fuzz.status).toBe(0)
})
