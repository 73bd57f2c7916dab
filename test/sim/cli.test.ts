import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { tempDir } from '../support/temp.js'
import { ROOT } from './bundle.js'

const run = (...args: string[]) =>
  promisify(execFile)(process.execPath, [join(ROOT, 'test/sim/main.mjs'), ...args])

test('sim: a single seed is one run, printed step by step or written as a trace', {
  tags: 'slow',
}, async () => {
  const trace = join(tempDir(), 'trace.ndjson')
  const { stdout } = await run('--seed', '3', '--log', '--trace', trace)
  const lines = stdout.trim().split('\n')
  expect(lines.length).toBeGreaterThan(100)
  expect(JSON.parse(lines.at(-1)!)).toMatchObject({ seeds: 1, failures: 0 })
  const events = readFileSync(trace, 'utf8').trim().split('\n')
  expect(JSON.parse(events[0]!)).toMatchObject({ event: { name: 'InitState' } })
})
