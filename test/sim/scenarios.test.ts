// @module-tag full
/** Runs each scenario with several seeds, which differ in the elected leader and in the delays. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { bundleWorker } from './bundle.js'
import { runSeeds } from './launcher.js'
import { SCENARIOS } from './scenarios/index.js'

const SEEDS = 10

/** Starting and compiling a worker takes longer than a scenario. */
const idle: ChildProcess[] = []
afterAll(() => Promise.all(idle.map((child) => child.kill() && once(child, 'exit'))))

let worker: string
beforeAll(async () => {
  worker = await bundleWorker()
})

test.each(SCENARIOS)('sim: $name', async ({ name: scenario }) => {
  const { failures, seeds } = await runSeeds({ worker, idle, from: 1, count: SEEDS, scenario })
  expect(failures.map(({ seed, failure }) => `seed ${seed}: ${failure!.message}`)).toEqual([])
  expect(seeds).toBe(SEEDS)
})
