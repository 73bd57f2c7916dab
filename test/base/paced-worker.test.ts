import { expect, test } from 'vitest'
import {
  DpsError,
  PacedWorker,
  type PacedWorkerInit,
  type Step,
  WorkerRegistry,
} from '../../src/base/index.js'
import { ManualTime } from '../support/manual-time.js'

/** Timers that fire only when the test calls `fire`. */
function handTimers() {
  const waiting = new Map<() => void, number>()
  return {
    waiting,
    after(delayMs: number, run: () => void) {
      waiting.set(run, delayMs)
      return () => waiting.delete(run)
    },
    fire() {
      for (const run of [...waiting.keys()]) {
        waiting.delete(run)
        run()
      }
    },
  }
}

function recurring(step: Step) {
  const timers = handTimers()
  const components = { clock: { monotonicMs: () => 0 }, timers, log: {} }
  return { timers, work: new PacedWorker(components, step, { name: 'test' }) }
}

test('paced worker: polls at startup, then at the interval the last poll returned', async () => {
  let looks = 0
  const { timers, work } = recurring(async () => (++looks < 3 ? 100 * looks : undefined))
  work.start()
  await work.settled()
  expect([looks, ...timers.waiting.values()]).toEqual([1, 100])
  timers.fire()
  await work.settled()
  expect([looks, ...timers.waiting.values()]).toEqual([2, 200])
  timers.fire()
  await work.settled()
  expect([looks, timers.waiting.size]).toEqual([3, 0])
  work.wake()
  await work.settled()
  expect(looks).toBe(4)
})

test('paced worker: if woken during a poll, even by itself, it polls once more and never concurrently', async () => {
  let looks = 0
  let atOnce = 0
  const { timers, work } = recurring(async () => {
    expect(++atOnce).toBe(1)
    if (++looks < 3) for (let i = 0; i < 5; i++) work.wake()
    await new Promise(setImmediate)
    atOnce--
    return 50
  })
  work.start()
  await work.settled()
  expect([looks, timers.waiting.size]).toEqual([3, 1])
})

test('paced worker: a wake replaces the scheduled poll', async () => {
  let looks = 0
  const { timers, work } = recurring(async () => {
    looks++
    return 100
  })
  work.start(1000)
  expect([looks, ...timers.waiting.values()]).toEqual([0, 1000])
  work.wake()
  await work.settled()
  expect([looks, ...timers.waiting.values()]).toEqual([1, 100])
})

test('paced worker: a delayed wake only ever brings the next poll forward, even during a poll', async () => {
  let during = () => {}
  const { timers, work } = recurring(async () => {
    during()
    return 1000
  })
  work.start(1000)
  for (const delayMs of [2000, 100, 500]) work.wakeWithin(delayMs)
  expect([...timers.waiting.values()]).toEqual([100])
  during = () => work.wakeWithin(50)
  timers.fire()
  await work.settled()
  expect([...timers.waiting.values()]).toEqual([50])
})

test('paced worker: stopping aborts the poll, waits for it, and allows a restart', async () => {
  let looks = 0
  let ended = 0
  const { timers, work } = recurring(async (signal) => {
    looks++
    await new Promise((resolve) => signal.addEventListener('abort', resolve))
    await new Promise(setImmediate)
    ended++
    return 100
  })
  work.start()
  await new Promise(setImmediate)
  work.wake()
  await work.stop()
  work.wake()
  expect([looks, ended, timers.waiting.size]).toEqual([1, 1, 0])
  work.start()
  await new Promise(setImmediate)
  expect(looks).toBe(2)
  await work.stop()
})

function inManualTime(step: Step, init: Partial<PacedWorkerInit>) {
  const time = new ManualTime()
  const workers = new WorkerRegistry()
  const components = { clock: time.clock, timers: time.timers, log: { workers } }
  return { time, workers, work: new PacedWorker(components, step, { name: 'test', ...init }) }
}

/** Lets all promises continue that wait for nothing else. */
const turn = () => new Promise(setImmediate)

test('paced worker: backs off after each failure, and resets after a success', async () => {
  const failing = new Set([1, 2, 3, 4, 6])
  const reported: unknown[] = []
  let steps = 0
  const step = async () => {
    if (failing.has(++steps)) throw new DpsError('UNAVAILABLE', `step ${steps}`)
    return 10
  }
  const { time, work } = inManualTime(step, {
    retryMinMs: 100,
    retryMaxMs: 400,
    onError: (error, { failures, retryMs }) =>
      reported.push([(error as Error).message, failures, retryMs]),
  })
  work.start()
  await work.settled()
  for (const atMs of [100, 300, 700, 1100, 1110]) {
    time.goTo(atMs - 1)
    await work.settled()
    const before = steps
    time.goTo(atMs)
    await work.settled()
    expect([atMs, steps - before]).toEqual([atMs, 1])
  }
  expect(reported).toEqual([
    ['step 1', 1, 100],
    ['step 2', 2, 200],
    ['step 3', 3, 400],
    ['step 4', 4, 400],
    ['step 6', 1, 100],
  ])
  await work.stop()
  expect(time.pending).toBe(0)
})

test('paced worker: with a 25 percent duty cycle, it sleeps three times as long as it worked', async () => {
  const startedMs: number[] = []
  const step = async () => {
    startedMs.push(time.nowMs)
    time.nowMs += 20
    return startedMs.length < 3 ? 0 : undefined
  }
  const { time, work } = inManualTime(step, { share: 0.25 })
  work.start()
  let isSettled = false
  void work.settled().then(() => {
    isSettled = true
  })
  await turn()
  // Neither time that is too short nor a wake ends the rest.
  time.goTo(79)
  work.wake()
  await turn()
  expect(startedMs).toEqual([0])
  for (const atMs of [80, 160]) {
    time.goTo(atMs)
    await turn()
  }
  expect([startedMs, isSettled]).toEqual([[0, 80, 160], false])
  time.goTo(240)
  await turn()
  expect([startedMs, isSettled]).toEqual([[0, 80, 160], true])
})

test('paced worker: stopping interrupts the sleep after a step', async () => {
  const step = async () => {
    time.nowMs += 1000
    return 0
  }
  const { time, work } = inManualTime(step, { share: 0.5 })
  work.start()
  await turn()
  expect(time.pending).toBe(1)
  await work.stop()
  expect(time.pending).toBe(0)
})

test('paced worker: the registry shows its state, totals and last error until it stops', async () => {
  let succeed!: (delayMs: undefined) => void
  let fail!: (error: Error) => void
  const step: Step = () =>
    new Promise((resolve, reject) => {
      succeed = resolve
      fail = reject
    })
  const { time, workers, work } = inManualTime(step, { retryMinMs: 100 })
  expect(workers.list()).toEqual([])
  work.start(10)
  const fresh = { name: 'test', steps: 0, failures: 0, busyMs: 0 }
  expect(workers.list()).toEqual([{ ...fresh, state: 'waiting', nextInMs: 10 }])

  time.goTo(10)
  await turn()
  time.goTo(40)
  expect(workers.list()).toEqual([{ ...fresh, state: 'working', busyMs: 30, stepMs: 30 }])

  fail(new DpsError('UNAVAILABLE', 'no leader'))
  await work.settled()
  time.goTo(60)
  const failed = { name: 'test', steps: 1, failures: 1, busyMs: 30 }
  const lastError = { code: 'UNAVAILABLE', message: 'no leader', ageMs: 20 }
  expect(workers.list()).toEqual([{ ...failed, state: 'failing', nextInMs: 80, lastError }])

  work.wake()
  await turn()
  succeed(undefined)
  await work.settled()
  expect(workers.list()).toEqual([{ ...failed, state: 'idle', steps: 2, lastError }])

  await work.stop()
  expect(workers.list()).toEqual([])
})
