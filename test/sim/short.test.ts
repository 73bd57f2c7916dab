/** A few seeds of each simulator. The full tests run others, and `npm run sim` runs thousands: docs/internals/simulator.md. */
import { expect, test } from 'vitest'
import { bundleFilesWorker, bundleWorker } from './bundle.js'
import { runSeeds } from './launcher.js'

test.for([
  { flags: '', bundle: bundleWorker, from: 401, count: 40, happens: 'elections' },
  { flags: '--core ', bundle: bundleWorker, from: 1_601, count: 160, happens: 'elections' },
  { flags: '--files ', bundle: bundleFilesWorker, from: 26, count: 4, happens: 'put' },
])('sim: $count seeds from $from keep every promise', async (run) => {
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
})
