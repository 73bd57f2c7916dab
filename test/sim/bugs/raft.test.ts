// @module-tag full
import { describe, test } from 'vitest'
import { bundleWorker } from '../bundle.js'
import { BUGS } from './index.js'
import { bundleName, firstFailure } from './search.js'

describe.concurrent('raft', () => {
  let clean: Promise<string> | undefined

  test.for(BUGS)('finds $name', async (bug, { expect }) => {
    const { scenario, core = false, by, also = [] } = bug
    const worker = await bundleWorker(bug.patches, bundleName(bug.name))
    const run = { worker, core, ...(scenario !== undefined && { scenario }) }
    const seedsMax = scenario === undefined ? 5_000 : 200
    const off = [by, ...also]
    /**
     * Whether no other check finds the bug in this seed. One that never ends is always reported, as
     * `liveness`.
     */
    const needsCheck = async (seed: number) => {
      const check = (await firstFailure({ ...run, off }, seed))?.failure?.check
      return check === undefined || off.some((each) => each === check)
    }
    let found = await firstFailure(run, 1, seedsMax)
    while (found && !(found.failure!.check === by && (await needsCheck(found.seed)))) {
      found = await firstFailure(run, found.seed + 1, seedsMax)
    }
    expect(found, `a seed up to ${seedsMax} in which only "${by}" finds it`).toBeDefined()
    console.log(`${bug.name}: seed ${found!.seed}`)
    // A seed that also fails without the bug would prove nothing.
    clean ??= bundleWorker()
    expect(await firstFailure({ ...run, worker: await clean }, found!.seed)).toBeUndefined()
  })
})
