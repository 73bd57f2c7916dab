// @module-tag full
/**
 * Simulates the copies of files in clusters with random faults. `npm run sim -- --files` runs more
 * seeds.
 */
import { expect, test } from 'vitest'
import { bundleFilesWorker } from './bundle.js'
import { runSeeds } from './launcher.js'

/** A seed takes about a second. */
const SEEDS = Math.ceil(Number(process.env.DPS_SIM_SEEDS ?? 600) / 24)

let clean: ReturnType<typeof bundleFilesWorker> | undefined
const cleanWorker = () => (clean ??= bundleFilesWorker())

test('sim: no file is lost while node failures stay within the tolerated number', async () => {
  const worker = await cleanWorker()
  const { failures, counts, seeds } = await runSeeds({
    worker,
    from: 1,
    count: SEEDS,
    firstOnly: true,
  })
  const told = failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)
  expect(told.join('\n'), 'npm run sim -- --files --seed S --log tells how it came').toBe('')
  expect(seeds).toBe(SEEDS)
  // Runs in which nothing happens would prove nothing.
  for (const what of [
    'put',
    'get',
    'freed',
    'loss',
    'empty disk',
    'damage',
    'power cut',
    'cut',
    'surge',
    'edit',
    'concatenate',
    'purge',
    'overtaken',
    'command addSegments',
    'command rewriteExtent',
    'command rewriteContent',
  ]) {
    expect(counts[what], what).toBeGreaterThan(0)
  }
})

test('sim: past versions are retained as promised, and health is accurate, even if disks fill up or hang', async () => {
  const worker = await cleanWorker()
  let missing = ['filled disk', 'expired', 'health during silence', 'health during hanging disk']
  // Any change of the code changes what a seed does, so the search continues until all has happened.
  // Each four seeds have every kind of fault.
  for (let from = 100; from < 108 || (missing.length > 0 && from < 132); from += 4) {
    const { failures, counts } = await runSeeds({ worker, from, count: 4, firstOnly: true })
    expect(failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)).toEqual([])
    missing = missing.filter((what) => !counts[what])
  }
  expect(missing).toEqual([])
})

test('sim: clock jumps expire nothing early, and leave no wrong dates', async () => {
  const worker = await cleanWorker()
  const { failures, counts } = await runSeeds({ worker, from: 200, count: 5, firstOnly: true })
  expect(failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)).toEqual([])
  for (const what of ['clock ahead', 'clock behind', 'command correctTime']) {
    expect(counts[what], what).toBeGreaterThan(0)
  }
})

test('sim: the same seed produces the same file simulation', async () => {
  const worker = await cleanWorker()
  const run = async () => (await runSeeds({ worker, from: 1, count: 3, workers: 1 })).hashes
  expect(await run()).toEqual(await run())
})
