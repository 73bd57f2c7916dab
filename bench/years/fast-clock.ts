/**
 * Lets the time of this process skip ahead. The date, the monotonic clock and the uptime move
 * together, so a node sees no jump of its clock that it would doubt. Each timer that has become due
 * runs once, as after a long pause of the process.
 */
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'

const real = {
  Date,
  now: performance.now.bind(performance),
  uptime: os.uptime,
  setTimeout,
  clearTimeout,
}
const pending = new Set<Timer>()
let skippedMs = 0

export const realMs = real.now

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => real.setTimeout(resolve, ms))
}

export function skip(ms: number): void {
  skippedMs += ms
  for (const timer of [...pending].sort((a, b) => a.dueMs - b.dueMs)) timer.arm()
}

/** Like Node's `Timeout`. */
class Timer {
  dueMs = 0
  readonly #run: () => void
  readonly #delayMs: number
  readonly #repeats: boolean
  #real: NodeJS.Timeout | undefined
  #hasRef = true

  constructor(run: () => void, delayMs: number, repeats: boolean) {
    this.#run = run
    this.#delayMs = delayMs
    this.#repeats = repeats
    this.refresh()
  }

  refresh(): this {
    this.dueMs = performance.now() + this.#delayMs
    pending.add(this)
    this.arm(this.#delayMs)
    return this
  }

  arm(delayMs = Math.max(0, Math.ceil(this.dueMs - performance.now()))): void {
    this.#disarm()
    this.#real = real.setTimeout(() => {
      if (this.#repeats) this.refresh()
      else pending.delete(this)
      this.#run()
    }, delayMs)
    if (!this.#hasRef) this.#real.unref()
  }

  close(): void {
    pending.delete(this)
    this.#disarm()
  }

  /**
   * Node.js keeps the list of an unreferenced timer until that is due, which would look like a
   * leak.
   */
  #disarm(): void {
    real.clearTimeout(this.#real?.ref())
  }

  hasRef(): boolean {
    return this.#hasRef
  }

  ref(): this {
    this.#hasRef = true
    this.#real!.ref()
    return this
  }

  unref(): this {
    this.#hasRef = false
    this.#real!.unref()
    return this
  }
}

/** Call it before anything sets a timer that should follow the skips. */
export function installFastClock(): void {
  const now = () => real.Date.now() + skippedMs
  const timer =
    (repeats: boolean) =>
    (run: (...given: unknown[]) => void, delayMs = 0, ...given: unknown[]) =>
      new Timer(() => run(...given), delayMs, repeats)
  const clear = (given?: Timer | NodeJS.Timeout) =>
    given instanceof Timer ? given.close() : real.clearTimeout(given)
  Object.assign(globalThis, {
    Date: new Proxy(real.Date, {
      construct: (date, given) => Reflect.construct(date, given.length > 0 ? given : [now()]),
      get: (date, key) => (key === 'now' ? now : Reflect.get(date, key)),
    }),
    setTimeout: timer(false),
    setInterval: timer(true),
    clearTimeout: clear,
    clearInterval: clear,
  })
  performance.now = () => real.now() + skippedMs
  os.uptime = () => real.uptime() + skippedMs / 1000
  syncBuiltinESMExports()
}
