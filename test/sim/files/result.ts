import type { RunResult } from '../simulation.js'
import { SimFailure, type World } from '../world.js'

export function resultOf(world: World, counts: Record<string, number>): RunResult {
  const { seed, failure } = world
  return {
    seed,
    hash: world.hash,
    failure: failure && {
      check: failure instanceof SimFailure ? failure.check : 'asserts',
      message: failure instanceof SimFailure ? failure.message : (failure.stack ?? failure.message),
      atMs: Math.round(world.nowUs / 1_000),
    },
    virtualMs: Math.round(world.nowUs / 1_000),
    events: world.events,
    counts,
  }
}
