// @module-tag full
/** Simulates vaults in a store with random faults. `npm run sim -- --vaults` runs more seeds. */
import { expect, test } from 'vitest'
import { bundleVaultsWorker } from './bundle.js'
import { runSeeds } from './launcher.js'
import { LIES, REFUSALS } from './vaults/bucket.js'

/** A seed takes about a second. */
const SEEDS = 40

let clean: Promise<string> | undefined
const cleanWorker = () => (clean ??= bundleVaultsWorker())

test('sim: a vault loses no complete snapshot or cold file, and the same seed produces the same run', async () => {
  const worker = await cleanWorker()
  const { failures, counts, hashes } = await runSeeds({ worker, from: 1, count: SEEDS })
  const told = failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)
  expect(told.join('\n'), 'npm run sim -- --vaults --seed S --log tells how it came').toBe('')
  // Runs in which nothing happens would prove nothing.
  for (const what of [
    'complete snapshot',
    'expired snapshot',
    'restored snapshot',
    'cold file',
    'overflowed',
    'followed hint',
  ])
    expect(counts[what], what).toBeGreaterThan(SEEDS)
  for (const what of [
    ...REFUSALS,
    ...LIES,
    'killed writer',
    'lost index',
    'other writer',
    'shared cold file',
    'shared cold segment',
    'collapsed file',
    'race',
    'set back',
    'vault take-over --force',
    'confirmed',
    'abandoned snapshot',
    'cold file in second',
    'renewed locks',
    'locked delete',
    'expired lock',
  ])
    expect(counts[what] ?? 0, what).toBeGreaterThan(0)
  expect((await runSeeds({ worker, from: SEEDS - 1, count: 2 })).hashes).toEqual(hashes.slice(-2))
})
