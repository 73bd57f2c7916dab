// @module-tag slow
/**
 * A few seeds of each simulator. The full tests run others, and `npm run sim` runs thousands:
 * docs/internals/hacking.md#the-simulators.
 */
import { expect, test } from 'vitest'
import { bundleFilesWorker, bundleSyncWorker, bundleVaultsWorker, bundleWorker } from './bundle.js'
import { runSeeds } from './launcher.js'

const RAFT = { flags: '', bundle: bundleWorker, happens: 'elections' }
const CORE = { ...RAFT, flags: '--core ' }
const FILES = { flags: '--files ', bundle: bundleFilesWorker, happens: 'put' }
const SYNC = { flags: '--sync ', bundle: bundleSyncWorker, happens: 'create remote' }
const VAULTS = { flags: '--vaults ', bundle: bundleVaultsWorker, happens: 'complete snapshot' }

test.for([
  { ...RAFT, from: 401, count: 10 },
  { ...CORE, from: 1_601, count: 160 },
  { ...FILES, from: 26, count: 1 },
])('sim: $count seeds from $from keep every promise', simulate)

test.for([
  { ...RAFT, from: 411, count: 30 },
  { ...FILES, from: 27, count: 3 },
  { ...SYNC, from: 201, count: 20 },
  { ...VAULTS, from: 41, count: 4 },
])('sim: $count seeds from $from uphold every guarantee', simulate)

async function simulate(run: typeof RAFT & { from: number; count: number }): Promise<void> {
  const { flags, bundle, from, count, happens } = run
  const core = flags === '--core '
  // Other tests use the other cores, and each worker would compile the simulator again.
  const options = { worker: await bundle(), workers: 1, from, count, core }
  const { failures, counts, seeds } = await runSeeds(options)
  const told = failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)
  expect(told, `npm run sim -- ${flags}--seed S --log tells how it came`).toEqual([])
  expect(seeds).toBe(count)
  // Runs in which nothing happens would prove nothing.
  expect(counts[happens]).toBeGreaterThan(count)
}
