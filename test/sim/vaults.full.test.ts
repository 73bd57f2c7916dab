/** Simulates vaults in a store with random faults. `npm run sim -- --vaults` runs more seeds. */
import { describe, expect, test } from 'vitest'
import { bundleVaultsWorker } from './bundle.js'
import { runSeeds } from './launcher.js'
import { LIES, REFUSALS } from './vaults/bucket.js'
import { VAULTS_BUGS } from './vaults/bugs.js'

/** A seed takes about 0.4 seconds. */
const SEEDS = 40
/** Far more than any bug needs, so that no seed has to be chosen. The search ends at the first failure. */
const BUG_SEEDS_MAX = 400

let clean: Promise<string> | undefined
const cleanWorker = () => (clean ??= bundleVaultsWorker())

test('sim: a vault loses no complete snapshot and no cold file, and equal seeds are equal runs', async () => {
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
    'followed hint',
  ])
    expect(counts[what], what).toBeGreaterThan(SEEDS)
  for (const what of [
    ...REFUSALS,
    ...LIES,
    'killed writer',
    'lost index',
    'other writer',
    'race',
    'set back',
    'vault take-over --force',
    'confirmed',
  ])
    expect(counts[what] ?? 0, what).toBeGreaterThan(0)
  expect((await runSeeds({ worker, from: SEEDS - 1, count: 2 })).hashes).toEqual(hashes.slice(-2))
}, 1_200_000)

describe.concurrent('sim: bugs of vaults', () => {
  test.for(VAULTS_BUGS)('sim: finds that $name', async (bug, { expect }) => {
    const worker = await bundleVaultsWorker(bug.patches, `vaults-bug-${VAULTS_BUGS.indexOf(bug)}`)
    const search = { worker, from: 1, count: BUG_SEEDS_MAX, workers: 1, firstOnly: true }
    const [found] = (await runSeeds(search)).failures
    expect(found, `in ${BUG_SEEDS_MAX} seeds`).toBeDefined()
    // A patch that only makes the code throw is no such bug.
    expect(found!.failure!.check, found!.failure!.message).not.toBe('asserts')
    console.log(`${bug.name}: seed ${found!.seed}, ${found!.failure!.check}`)
    // A seed that also fails without the bug would prove nothing. The test above runs the first ones.
    if (found!.seed <= SEEDS) return
    const without = await runSeeds({ worker: await cleanWorker(), from: found!.seed, count: 1 })
    expect(without.failures).toEqual([])
  })
})
