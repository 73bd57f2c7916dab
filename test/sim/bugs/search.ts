/**
 * Tests the simulators themselves: each must find its deliberate bugs. No search names the seed
 * that finds its bug, so a change of the code, which changes all runs, only changes how long the
 * search takes.
 */
import { describe, test } from 'vitest'
import type { Patch } from '../bundle.js'
import { type LaunchOptions, runSeeds } from '../launcher.js'
import type { RunResult } from '../simulation.js'
import type { Mutation } from './bug.js'

type Run = Pick<LaunchOptions, 'worker' | 'scenario' | 'core' | 'off'>

/** The first seed from `from` to `to` that fails. */
export async function firstFailure(
  run: Run,
  from: number,
  to = from,
): Promise<RunResult | undefined> {
  const search = { from, count: to - from + 1, workers: 1, firstOnly: true }
  return (await runSeeds({ ...run, ...search })).failures[0]
}

export const bundleName = (bug: string) => `bug-${bug.replace(/[^a-z]+/gi, '-')}`

interface Simulator {
  bugs: readonly Mutation[]
  bundle(patches?: readonly Patch[], name?: string): Promise<string>
  seedsMax: number
}

/** Defines a test for each bug of a simulator, which any of its checks may find. */
export function findsBugs(simulator: string, { bugs, bundle, seedsMax }: Simulator): void {
  describe.concurrent(simulator, () => {
    let clean: Promise<string> | undefined

    test.for(bugs)('finds: $name', async (bug, { expect }) => {
      const { name, patches, firstSeed = 1, seedsMax: lastSeed = seedsMax } = bug
      const found = await firstFailure(
        { worker: await bundle(patches, bundleName(name)) },
        firstSeed,
        lastSeed,
      )
      expect(found, `in ${lastSeed} seeds`).toBeDefined()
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
