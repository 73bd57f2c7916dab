// @module-tag full
/**
 * Random system calls by two users must give the same results in a mount as on the local disk, and
 * leave the same tree. `DPS_TEST_SEED` repeats a run, and `DPS_TEST_RUNS` makes it longer.
 */
import { execFile, execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import fc from 'fast-check'
import { beforeAll, describe, expect, test } from 'vitest'
import { CALL_NAMES, FIRST_STEPS, type Step, stepsOn } from '../mount/differential/steps.js'
import { mountNode, noMountReason } from '../support/mounts.js'
import { tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

const CALLS = new URL('../mount/differential/calls.py', import.meta.url).pathname
const SEED = Number(process.env.DPS_TEST_SEED ?? 1)
const RUNS = Number(process.env.DPS_TEST_RUNS ?? 10)
const TEAM = 2000

/**
 * The table of differences from a disk: the error of a call that the mount refuses, or a field of
 * `stat` that differs.
 */
const DIFFERENCES = new Map(
  [
    ...fs
      .readFileSync(new URL('../../docs/internals/compatibility.md', import.meta.url), 'utf8')
      .match(/^## Mount$.*?^## /ms)![0]
      .matchAll(/^\| `(\w+)`( of a folder)?[^|]* \| (?:`(E[A-Z]+)` \|)?/gm),
  ].map(([, name, ofFolder, error]) => [`${ofFolder ? 'folder ' : ''}${name}`, error]),
)

describe.skipIf(noMountReason !== undefined)(
  `mount and disk (${noMountReason ?? 'two nodes'})`,
  () => {
    let disk: string
    let mounts: string[]
    let runs = 0

    beforeAll(async () => {
      const cluster = await TestCluster.start(2)
      mounts = await Promise.all(cluster.nodes.map((node) => mountNode(node, '--allow-other')))
      disk = tempDir()
      for (const folder of [disk, ...mounts.map(dirname)]) fs.chmodSync(folder, 0o755)
      for (const folder of [disk, mounts[0]!])
        fs.writeFileSync(join(folder, 'mark'), '', { flush: true })
    })

    async function resultsIn(folders: string[], steps: Step[], mode: number): Promise<unknown[]> {
      const roots = folders.map((folder) => join(folder, `run-${runs}`))
      fs.mkdirSync(roots[0]!)
      fs.chownSync(roots[0]!, 0, TEAM)
      fs.chmodSync(roots[0]!, mode)
      const running = promisify(execFile)('python3', [CALLS], { timeout: 60_000 })
      running.child.stdin!.end(JSON.stringify({ roots, steps }))
      const leaveOut = (key: string, value: unknown) => (DIFFERENCES.has(key) ? undefined : value)
      return JSON.parse((await running).stdout, leaveOut)
    }

    async function compare(given: Step[], mode: number): Promise<void> {
      runs++
      const steps = [...FIRST_STEPS, ...given]
      const isRefused = (step: Step | undefined) => DIFFERENCES.get(step?.call ?? '') !== undefined
      const possible = steps.filter((step) => !isRefused(step))
      const expected = await resultsIn([disk, disk], possible, mode)
      for (const [at, result] of (await resultsIn(mounts, steps, mode)).entries()) {
        const what = `step ${at - FIRST_STEPS.length}: ${JSON.stringify(steps[at] ?? 'the tree')}`
        // The kernel may find another error first.
        if (isRefused(steps[at])) expect(result, what).toMatch(/^E[A-Z]+$/)
        else expect(result, what).toEqual(expected.shift())
      }
      execFileSync('rm', ['-r', join(disk, `run-${runs}`)])
    }

    test.for([1, 2] as const)(
      'behave identically through %i of two mounts',
      { timeout: 3_600_000 },
      async (count) => {
        const property = fc.asyncProperty(
          stepsOn(count),
          fc.constantFrom(0o2775, 0o777, 0o1777),
          compare,
        )
        await fc.assert(property, {
          seed: SEED,
          numRuns: RUNS,
          unbiased: true,
          // Shrinking ends then.
          interruptAfterTimeLimit: 120_000 + 20_000 * RUNS,
          markInterruptAsFailure: true,
          includeErrorInReport: true,
        })
      },
    )

    test('differ as documented', async () => {
      const refused = CALL_NAMES.filter((call) => DIFFERENCES.get(call) !== undefined)
      const places: Record<string, object> = {
        link: { path: 'a', to: 'b' },
        mkfifo: { path: 'c' },
        O_TMPFILE: { path: 'd' },
        RENAME_EXCHANGE: { path: 'a', to: 'd' },
        setfacl: { path: 'a' },
      }
      const steps = [...FIRST_STEPS, ...refused.map((call) => ({ call, user: 0, ...places[call] }))]
      const answersIn = async (folders: string[]) =>
        (await resultsIn(folders, steps, 0o777)).slice(FIRST_STEPS.length, -2)
      runs++
      expect(await answersIn(mounts)).toEqual(
        refused.map((call) => DIFFERENCES.get(call)?.replace('EOPNOTSUPP', 'ENOTSUP')),
      )
      expect(refused).toEqual(Object.keys(places))
    })
  },
)
