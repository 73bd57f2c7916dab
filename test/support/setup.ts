/**
 * Runs before each test file. Most files share their process with others, so modules are loaded
 * once, but this file is loaded again for each of them.
 */
import { readFileSync } from 'node:fs'
import { afterAll, afterEach, beforeEach, expect } from 'vitest'
import { nodeLogs } from './processes.js'
import { cleanUpFile, removeLeftovers } from './temp.js'

beforeEach(removeLeftovers)
afterEach(({ task }) => {
  if (task.result?.state === 'fail') for (const log of nodeLogs()) console.error(log)
})
const cpuBeforeMs = cpuMs()
// biome-ignore lint/correctness/noEmptyPattern: vitest demands a pattern here
afterAll(async ({}, file) => {
  await cleanUpFile()
  Object.assign(file.meta, { cpuMs: cpuMs() - cpuBeforeMs })
})

/** The CPU time of this process, and on Linux also that of its children that have ended. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  const stat = process.platform === 'linux' ? readFileSync('/proc/self/stat', 'utf8') : ''
  // `cutime` and `cstime` of proc(5), in hundredths of a second.
  const ticks = stat.slice(stat.lastIndexOf(')')).split(' ').slice(14, 16)
  return ticks.reduce((ms, each) => ms + 10 * Number(each), (user + system) / 1000)
}

/**
 * `toEqual` would take seconds for each MiB. It still decides about all bytes that aren't plainly
 * equal.
 */
function areSameBytes(a: unknown, b: unknown): true | undefined {
  const areAlike =
    a instanceof Uint8Array && b instanceof Uint8Array && a.constructor === b.constructor
  return (areAlike && Buffer.compare(a, b) === 0) || undefined
}
const once = globalThis as { comparesBytes?: true }
if (!once.comparesBytes) expect.addEqualityTesters([areSameBytes])
once.comparesBytes = true
