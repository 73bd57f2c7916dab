// @module-tag full
/** Simulates devices that sync a folder. `npm run sim -- --sync` runs more seeds. */
import { expect, test } from 'vitest'
import { bundleSyncWorker } from './bundle.js'
import { runSeeds } from './launcher.js'

const SEEDS = 200

test('sim: three devices converge, and lose nothing', async () => {
  const worker = await bundleSyncWorker()
  const { failures } = await runSeeds({ worker, from: 1, count: SEEDS, firstOnly: true })
  expect(failures.map(({ seed, failure }) => ({ seed, check: failure!.check }))).toEqual([])
})
