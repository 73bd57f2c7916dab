/** Generates a life from a seed, or replays a list of steps, against the built program. */
import fc from 'fast-check'
import { bringBack, FAULT_STEPS } from './fault-steps.js'
import { FILE_STEPS } from './file-steps.js'
import type { Household } from './household.js'
import { checkRedundancy } from './invariants.js'
import { INSTALL, SETUP_STEPS } from './setup-steps.js'
import type { Step } from './step.js'

const STEPS: Record<string, Step> = {
  install: INSTALL,
  ...FILE_STEPS,
  ...SETUP_STEPS,
  ...FAULT_STEPS,
}

/** Most commands are skipped, because of their weight or their precondition. */
const COMMANDS_PER_STEP = 1_000

async function perform(home: Household, name: string, variant: string): Promise<void> {
  const step = variant === '' ? name : `${name}:${variant}`
  home.history.push(step)
  home.log(`==== ${step}`)
  await STEPS[name]!.run(home, variant)
}

function variantsOf(home: Household, name: string): readonly string[] {
  const isPossible = (name === 'install') === (home.history.length === 0)
  return isPossible ? (STEPS[name]?.variants(home) ?? []) : []
}

/** The model and the real system are one object, because the model records what was accepted. */
function commands(length: number): fc.Arbitrary<fc.AsyncCommand<Household, Household>> {
  const draw = fc.record({
    name: fc.constantFrom(...Object.keys(STEPS)),
    roll: fc.nat(999),
    choice: fc.nat(),
  })
  return draw.map(({ name, roll, choice }) => ({
    check(model) {
      const home = model as Household
      if (home.history.length >= length || variantsOf(home, name).length === 0) return false
      return roll < 1_000 * STEPS[name]!.weight(home)
    },
    run(home) {
      const variants = variantsOf(home, name)
      return perform(home, name, variants[choice % variants.length]!)
    },
  }))
}

/** Every life ends with all surviving disks and machines connected, and a healthy drive. */
async function finish(home: Household): Promise<void> {
  home.log('==== the end')
  await bringBack(home)
  await checkRedundancy(home)
}

/** Runs `length` generated steps. There is no shrinking, because a life takes minutes. */
export async function liveGenerated(home: Household, seed: number, length: number): Promise<void> {
  const numRuns = length * COMMANDS_PER_STEP
  const drawn = fc.sample(fc.noBias(commands(length)), { seed, numRuns })
  await fc.asyncModelRun(() => ({ model: home, real: home }), drawn)
  if (home.history.length < length) throw new Error('the generator ran out of commands')
  await finish(home)
}

/** Runs the steps of a life as they are printed, such as `install:current protect:2 unplug:a`. */
export async function liveSteps(home: Household, steps: string): Promise<void> {
  for (const step of steps.trim().split(/\s+/)) {
    const [name = '', variant = ''] = step.split(':')
    if (!variantsOf(home, name).includes(variant)) throw new Error(`${step} is impossible here`)
    await perform(home, name, variant)
  }
  await finish(home)
}
