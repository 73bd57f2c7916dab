/** Simulates the copies of files in clusters with random faults. `npm run sim -- --files` runs more seeds. */
import { describe, expect, test } from 'vitest'
import { bundleFilesWorker } from './bundle.js'
import { FILES_BUGS } from './files/bugs.js'
import { runSeeds } from './launcher.js'

/** A seed takes about a second. */
const SEEDS = Math.ceil(Number(process.env.DPS_SIM_SEEDS ?? 600) / 24)
/** A deliberate bug is found within this many seeds. */
const BUG_SEEDS = 10

let clean: ReturnType<typeof bundleFilesWorker> | undefined
const cleanWorker = () => (clean ??= bundleFilesWorker())

test('sim: no file is lost while no more nodes fail than may fail', async () => {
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
}, 1_200_000)

test('sim: past versions stay as long as promised, and health is true, also if disks fill up or hang', async () => {
  const worker = await cleanWorker()
  const { failures, counts } = await runSeeds({ worker, from: 100, count: 7, firstOnly: true })
  expect(failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)).toEqual([])
  for (const what of [
    'filled disk',
    'expired',
    'health during silence',
    'health during hanging disk',
  ])
    expect(counts[what], what).toBeGreaterThan(0)
}, 1_200_000)

test('sim: clocks that jump drop nothing early, and leave no wrong dates', async () => {
  const worker = await cleanWorker()
  const { failures, counts } = await runSeeds({ worker, from: 200, count: 5, firstOnly: true })
  expect(failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)).toEqual([])
  for (const what of ['clock ahead', 'clock behind', 'command correctTime']) {
    expect(counts[what], what).toBeGreaterThan(0)
  }
}, 1_200_000)

test('sim: equal seeds of files are equal runs', async () => {
  const worker = await cleanWorker()
  const run = async () => (await runSeeds({ worker, from: 1, count: 3, workers: 1 })).hashes
  expect(await run()).toEqual(await run())
})

describe.concurrent('sim: bugs of copies', () => {
  test.for(FILES_BUGS)('sim: finds that $name', async ({ patches, from }, { expect }) => {
    const name = `files-bug-${FILES_BUGS.findIndex((bug) => bug.patches === patches)}`
    const worker = await bundleFilesWorker(patches, name)
    const { failures } = await runSeeds({
      worker,
      from,
      count: BUG_SEEDS,
      workers: 1,
      firstOnly: true,
    })
    expect(
      failures[0]?.failure?.message,
      `in seeds ${from} to ${from + BUG_SEEDS - 1}`,
    ).toBeDefined()
    // A seed that also fails without the bug would prove nothing.
    const without = await runSeeds({
      worker: await cleanWorker(),
      from: failures[0]!.seed,
      count: 1,
      workers: 1,
    })
    expect(without.failures[0]?.failure?.message).toBeUndefined()
  })
})
