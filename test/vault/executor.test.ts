// @module-tag slow
/** A prune as a whole: its dry run, its records, and the assertions that stop a wrong plan. */
import { afterEach, expect, test, vi } from 'vitest'
import * as planner from '../../src/vault/plan/prune.js'
import { jsonLines } from '../cli/support.js'
import { MIB, randomBytes } from '../support/data.js'
import { eventually } from '../support/temp.js'
import { Home } from './home.js'

afterEach(() => void vi.restoreAllMocks())

/** One snapshot has expired, and was the last to need most of a pack. */
async function homeWithGarbage(): Promise<Home> {
  const home = await Home.with({ stays: randomBytes(MIB, 1), goes: randomBytes(3 * MIB, 2) })
  await home.ok('rm /files/goes')
  await home.keepOnlyNewest()
  await home.ok('vault run')
  return home
}

test('a dry run changes nothing, and lists what the prune then deletes and records in the audit log', async () => {
  const home = await homeWithGarbage()
  const before = home.objects()
  const text = await home.ok('vault prune --dry-run')
  expect(text).toMatch(/^delete snapshots\/\w{12} \(frees .*\): the snapshot .*: it has expired$/m)
  expect(text).toMatch(/^repack packs\/\w\w\/\w{12} \(frees 3\.\d MiB\): less than half of it/m)
  expect(text).toMatch(/^v: a prune would free about 3\.\d MiB, .*; nothing was changed$/m)
  const steps = jsonLines(await home.ok('vault prune --dry-run --json')).slice(0, -1)
  expect(home.objects()).toEqual(before)
  expect(await home.ok('audit')).not.toContain('prune vault')

  await home.ok('vault prune')
  const hasData = (path: string) => !path.includes('catalogs')
  const gone = before.filter((path) => !home.objects().includes(path))
  const planned = steps.map(({ object }) => `${home.place.location}/${object}`)
  expect(gone.filter(hasData).sort()).toEqual(planned.filter(hasData).sort())
  await eventually('the record', async () =>
    /prune vault +v: retired snapshots \(expired\): \d.*retired packs \(wasteful\): 1.* OK/.test(
      await home.ok('audit'),
    ),
  )
  expect(await home.ok('audit')).toMatch(/prune vault +v: starting to drop \d .*, repack 1 /)
})

type Plan = planner.PrunePlan
test.each<[string, (plan: Plan, facts: Parameters<typeof planner.planPrune>[0]) => Partial<Plan>]>([
  ['V2', ({ repacks }) => ({ deletions: [{ name: repacks[0]!.name, reason: 'unused' }] })],
  ['V2', () => ({ drops: [] })],
  [
    'V3',
    (_, { snapshots }) => ({
      drops: [{ kind: 'snapshot', name: snapshots.at(-1)!.name, reason: 'expired' }],
    }),
  ],
  ['V3', ({ drops }) => ({ drops: drops.map((step) => ({ ...step, reason: 'unreplaced' })) })],
])('a plan that violates %s deletes no packs, and raises an alert', async (invariant, spoil) => {
  const home = await homeWithGarbage()
  const { planPrune } = planner
  vi.spyOn(planner, 'planPrune').mockImplementation((facts, rules) => {
    const plan = planPrune(facts, rules) as Plan
    return { ...plan, ...spoil(plan, facts) }
  })
  const packs = home.objects('packs')
  expect((await home.run('vault prune')).code).not.toBe(0)
  expect(home.objects('packs')).toEqual(expect.arrayContaining(packs))
  expect((await home.run('vault status')).stdout).toContain(`broken invariant: ${invariant}`)
  vi.restoreAllMocks()
  await home.ok('vault prune')
  expect((await home.restore()).code).toBe(0)
})
