/**
 * Replaces the clocks, timers and random numbers of this process with those of a simulated world.
 * So the parts of a node run unchanged, and a run depends only on its seed.
 */
import type { Rng } from '../random.js'
import type { SimEvent, World } from '../world.js'

const STARTED_MS = 1_790_000_000_000

let world: World
let random: Rng

class SimTimer {
  event: SimEvent | undefined

  unref(): this {
    return this
  }

  ref(): this {
    return this
  }

  refresh(): this {
    return this
  }
}

function after(ms: number, run: () => void): SimTimer {
  const timer = new SimTimer()
  timer.event = world.at(Math.max(1, ms || 0) * 1_000, run)
  return timer
}

function every(ms: number, run: () => void): SimTimer {
  const timer = new SimTimer()
  const next = () => {
    timer.event = world.at(ms * 1_000, next)
    run()
  }
  timer.event = world.at(ms * 1_000, next)
  return timer
}

function cancel(timer: SimTimer | undefined): void {
  if (timer?.event) timer.event.run = undefined
}

/** All clocks, timers and random numbers belong to this world from now on. */
export function enter(next: World): void {
  world = next
  random = next.stream('globals')
}

/** Call it once, before any simulated code runs. */
export function replaceGlobals(): void {
  const deadlineAfter = (ms: number) => {
    const controller = new AbortController()
    after(ms, () => controller.abort(new DOMException('too late', 'TimeoutError')))
    return controller.signal
  }
  Math.random = () => random.next()
  Date.now = () => STARTED_MS + Math.floor(world.nowUs / 1_000)
  performance.now = () => 1_000 + world.nowUs / 1_000
  AbortSignal.timeout = deadlineAfter
  Object.assign(globalThis, {
    setTimeout: (run: (...args: unknown[]) => void, ms: number, ...args: unknown[]) =>
      after(ms, () => run(...args)),
    setInterval: (run: () => void, ms: number) => every(ms, run),
    setImmediate: (run: (...args: unknown[]) => void, ...args: unknown[]) => {
      const timer = new SimTimer()
      timer.event = world.at(0, () => run(...args))
      return timer
    },
    clearTimeout: cancel,
    clearInterval: cancel,
    clearImmediate: cancel,
    /** Used by the bundle in place of `randomUUID` of `node:crypto`. */
    simulatedUuid: () => `${random.below(2 ** 32)}-${random.below(2 ** 32)}`,
  })
}
