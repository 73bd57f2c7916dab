// @module-tag full
/**
 * Non-interference (Goguen and Meseguer, 1982): two clusters differ only outside of a user's
 * folders. The same random calls of this user, over every method and protocol, must get the same
 * answers, and must change nothing outside.
 *
 * `DPS_TEST_INTERFERENCE_SEEDS=1-50` runs more seeds, and `=17` one of them.
 */
import { inspect } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { PathLocks } from '../../src/drive/index.js'
import { Routes } from '../../src/gateway/routes/routes.js'
import { seededRandom } from '../support/data.js'
import { methodTargets, OPENING, routeTargets, s3Targets, type Target } from './calls.js'
import { Draw } from './draw.js'
import { CONTENTS, PINS, World } from './world.js'

const [FIRST = 1, LAST = FIRST] =
  process.env.DPS_TEST_INTERFERENCE_SEEDS?.split('-').map(Number) ?? []
const SEEDS = Array.from({ length: LAST - FIRST + 1 }, (_, at) => FIRST + at)
const ROUNDS = 2
/** Further rounds only call what has not succeeded yet. */
const ROUNDS_MAX = 12
const ATTEMPTS = 20

/** A timer ends such locks, and so at another call in each world. */
function keepLocksOfEndedTokens(): void {
  const { lock } = PathLocks.prototype
  const spy = vi.spyOn(PathLocks.prototype, 'lock')
  spy.mockImplementation(function (this: PathLocks, wanted, options) {
    return lock.call(this, wanted, { ...options, caller: undefined })
  })
  onTestFinished(() => spy.mockRestore())
}

test.each(SEEDS)(
  'a limited user can neither observe nor change anything outside their scope (seed %i)',
  async (seed) => {
    const finding = vi.spyOn(Routes.prototype, 'find')
    onTestFinished(() => finding.mockRestore())
    keepLocksOfEndedTokens()
    const worlds = await Promise.all([0, 1].map((side) => World.start(side, seed)))
    const routes = (finding.mock.contexts as Routes[]).flatMap(({ all }) => all)
    finding.mockRestore()
    const cids = await worlds[0]!.cidsOf([...CONTENTS, ...PINS.slice(0, 6)])
    const targets = [...methodTargets(), ...routeTargets(routes), ...s3Targets()]
    const opening = targets.filter(({ name }) => OPENING.test(name))
    const random = seededRandom(seed)
    /** What has not had its wanted result yet, with the last answer. */
    const untried = new Map<Target, unknown>(targets.map((target) => [target, undefined]))

    const call = async (target: Target, isPlain: boolean) => {
      const callSeed = random() * 2 ** 32
      const draws = worlds.map((world) => new Draw(world, callSeed, cids, isPlain))
      const [first, second] = await Promise.all(draws.map((draw) => target.call(draw)))
      const what = `${target.name} by the ${draws[0]!.who}: ${inspect([first!.request, second!.request], { depth: 4, breakLength: 999, compact: 9 })}`
      expect(first!.answer, what).toEqual(second!.answer)
      expect(first!.result, what).not.toMatch(/^(INTERNAL|UNKNOWN|DEADLINE_EXCEEDED|50[04])$/)
      if (first!.result === target.wanted) untried.delete(target)
      else if (untried.has(target)) untried.set(target, first!.answer)
    }

    for (let round = 1; round <= ROUNDS || (untried.size > 0 && round <= ROUNDS_MAX); round++) {
      await Promise.all(worlds.map((world) => world.change()))
      const before = await Promise.all(worlds.map((world) => world.outside()))
      const planned = targets.flatMap((target) => {
        const calls = round > ROUNDS ? 0 : target.calls || (round === 1 ? 1 : 0)
        return Array.from({ length: calls }, () => ({ target, order: random() }))
      })
      for (const { target } of planned.sort((a, b) => a.order - b.order))
        await call(target, random() < 0.25)
      for (let attempt = 0; round >= ROUNDS && untried.size > 0 && attempt < ATTEMPTS; attempt++) {
        for (const target of [...opening, ...untried.keys()]) await call(target, true)
      }
      const after = await Promise.all(worlds.map((world) => world.outside()))
      expect(after, `outside of the user's folders, after round ${round}`).toEqual(before)
    }
    const missed = [...untried].map(
      ([{ name, wanted }, answer]) => `${name} never got ${wanted}, but ${JSON.stringify(answer)}`,
    )
    expect(missed).toEqual([])
  },
)
