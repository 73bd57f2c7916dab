// @module-tag full
/**
 * Simulates whole clusters with random faults. `npm run sim` runs more seeds. See
 * docs/internals/hacking.md#the-simulators.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { bundleWorker } from './bundle.js'
import { runSeeds } from './launcher.js'

/** `npm run sim` runs thousands. */
const SEEDS = Number(process.env.DPS_SIM_SEEDS ?? 400)
const CORE_SEEDS = 4 * SEEDS

let worker: string
beforeAll(async () => {
  worker = await bundleWorker()
})

test('sim: hundreds of clusters uphold every guarantee under fault injection', async () => {
  const { failures, counts, seeds, seconds, virtualMs } = await runSeeds({
    worker,
    from: 1,
    count: SEEDS,
    firstOnly: true,
  })
  const rate = (seeds / seconds).toFixed(1)
  console.log(`sim: ${rate} seeds/s of ${Math.round(virtualMs / seeds / 1_000)} virtual seconds`)
  const told = failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)
  expect(told.join('\n'), 'npm run sim -- --seed S --log tells how it came').toBe('')
  expect(seeds).toBe(SEEDS)
  // Runs in which nothing happens would prove nothing.
  const each = (name: string) => (counts[name] ?? 0) / seeds
  expect(each('committed')).toBeGreaterThan(50)
  expect(each('elections')).toBeGreaterThan(3)
  expect(each('reads')).toBeGreaterThan(20)
  expect(each('writes')).toBeGreaterThan(40)
  expect(each('lives')).toBeGreaterThan(8)
  expect(each('snapshots')).toBeGreaterThan(0.3)
  expect(each('changes')).toBeGreaterThan(0.3)
  expect(each('sealed'), 'states whose roots were compared').toBeGreaterThan(5)
  for (const fault of [
    'damage',
    'diskLoss',
    'diskFull',
    'blackout',
    'partition',
    'oneWay',
    'setBack',
    'hangingDisk',
    'shown',
  ]) {
    expect(counts[fault], fault).toBeGreaterThan(0)
  }
  expect(each('undecided'), 'histories that were too hard to check').toBeLessThan(0.02)
})

test('sim: the consensus core alone upholds every guarantee under random schedules', async () => {
  const { failures, counts, seeds } = await runSeeds({
    worker,
    from: 1,
    count: CORE_SEEDS,
    core: true,
    firstOnly: true,
  })
  const told = failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)
  expect(told.join('\n'), 'npm run sim -- --core --seed S --log tells how it came').toBe('')
  expect(seeds).toBe(CORE_SEEDS)
  const each = (name: string) => (counts[name] ?? 0) / seeds
  expect(each('committed')).toBeGreaterThan(15)
  expect(each('elections')).toBeGreaterThan(2)
  expect(each('reads')).toBeGreaterThan(1)
  expect(each('damages')).toBeGreaterThan(1)
  expect(each('changes')).toBeGreaterThan(1)
  expect(each('forgeries')).toBeGreaterThan(1)
  expect(each('shown'), 'set-backs that were noticed in time').toBeGreaterThan(0.03)
  expect(each('excused'), 'runs that end with only one check').toBeLessThan(0.35)
})

test('sim: the same seed produces the same run, traced or not', async () => {
  const from = 5_000
  const one = await runSeeds({ worker, from, count: 40, workers: 2 })
  const again = await runSeeds({ worker, from, count: 40, workers: 1 })
  expect(again.hashes).toEqual(one.hashes)
  expect(new Set(one.hashes).size, 'different seeds are different runs').toBe(40)
  const dir = mkdtempSync(join(tmpdir(), 'dps-sim-'))
  try {
    const trace = join(dir, 'trace.ndjson')
    const traced = await runSeeds({ worker, from, count: 1, trace })
    expect(traced.hashes[0]).toBe(one.hashes[0])
    const lines = readFileSync(trace, 'utf8').split('\n').filter(Boolean)
    const names = new Set(lines.map((line) => JSON.parse(line).event.name))
    for (const name of ['InitState', 'BecomeLeader', 'Commit', 'Replicate']) {
      expect(names).toContain(name)
    }
  } finally {
    rmSync(dir, { recursive: true })
  }
})
