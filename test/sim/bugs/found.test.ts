/**
 * Tests the simulators themselves: each must find its deliberate bugs. Every search begins at seed 1, so a change of
 * the code, which changes all runs, only changes how long the search takes. `npm run test:bugs` runs this file.
 */
import { describe, test } from 'vitest'
import { bundleFilesWorker, bundleSyncWorker, bundleVaultsWorker, bundleWorker } from '../bundle.js'
import { FILES_BUGS } from '../files/bugs.js'
import { type LaunchOptions, runSeeds } from '../launcher.js'
import type { RunResult } from '../simulation.js'
import { SYNC_BUGS } from '../sync/bugs.js'
import { VAULTS_BUGS } from '../vaults/bugs.js'
import { BUGS } from './index.js'

type Run = Pick<LaunchOptions, 'worker' | 'scenario' | 'core' | 'off'>

/** The first seed from `from` to `to` that fails. */
async function firstFailure(run: Run, from: number, to = from): Promise<RunResult | undefined> {
  const search = { from, count: to - from + 1, workers: 1, firstOnly: true }
  return (await runSeeds({ ...run, ...search })).failures[0]
}

const bundleName = (bug: string) => `bug-${bug.replace(/[^a-z]+/gi, '-')}`

describe.concurrent('raft', () => {
  let clean: Promise<string> | undefined

  test.for(BUGS)('finds $name', async (bug, { expect }) => {
    const { scenario, core = false, by, also = [] } = bug
    const worker = await bundleWorker(bug.patches, bundleName(bug.name))
    const run = { worker, core, ...(scenario !== undefined && { scenario }) }
    const seedsMax = scenario === undefined ? 5_000 : 200
    const off = [by, ...also]
    /** Whether no other check finds the bug in this seed. One that never ends is always reported, as `liveness`. */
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

const OTHER_SIMULATORS = [
  { name: 'files', bugs: FILES_BUGS, bundle: bundleFilesWorker, seedsMax: 1_000 },
  { name: 'sync', bugs: SYNC_BUGS, bundle: bundleSyncWorker, seedsMax: 5_000 },
  { name: 'vaults', bugs: VAULTS_BUGS, bundle: bundleVaultsWorker, seedsMax: 400 },
]

for (const { name: simulator, bugs, bundle, seedsMax } of OTHER_SIMULATORS) {
  describe.concurrent(simulator, () => {
    let clean: Promise<string> | undefined

    test.for(bugs)('finds: $name', async ({ name, patches }, { expect }) => {
      const found = await firstFailure(
        { worker: await bundle(patches, bundleName(name)) },
        1,
        seedsMax,
      )
      expect(found, `in ${seedsMax} seeds`).toBeDefined()
      const { check, message } = found!.failure!
      // A patch that only makes the code of vaults throw is no such bug.
      if (simulator === 'vaults') expect(check, message).not.toBe('asserts')
      console.log(`${name}: seed ${found!.seed}, ${check}`)
      // A seed that also fails without the bug would prove nothing.
      clean ??= bundle()
      expect(await firstFailure({ worker: await clean }, found!.seed)).toBeUndefined()
    })
  })
}
