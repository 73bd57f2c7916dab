import { setImmediate as nextTurn } from 'node:timers/promises'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { GroupBarrier } from '../../src/store/chunks/group-barrier.js'

// Time passes only when a test says so. The turns of the event loop are real.
beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

function harness() {
  const state = { runs: 0, idle: true, bytes: 0 }
  const gates: { open(): void; fail(error: Error): void }[] = []
  const barrier = new GroupBarrier({
    run: () =>
      new Promise((resolve, reject) => {
        state.runs++
        gates.push({ open: resolve, fail: reject })
      }),
    idle: () => state.idle,
    waitingBytes: () => state.bytes,
  })
  return { state, gates, barrier }
}

test('group barrier: starts in the same tick if there is only one writer', async () => {
  const { state, barrier } = harness()
  barrier.wait()
  await nextTurn()
  expect(state.runs).toBe(1)
})

test('group barrier: callers that arrive during a sync share the next one', async () => {
  const { state, gates, barrier } = harness()
  const done: number[] = []
  const first = barrier.wait().then(() => done.push(0))
  await nextTurn()
  const rest = Array.from({ length: 2000 }, (_, i) => barrier.wait().then(() => done.push(i + 1)))
  expect(state.runs).toBe(1)
  gates[0]!.open()
  await first
  // Their chunks may have been put too late for the first barrier.
  expect(done).toEqual([0])
  await nextTurn()
  gates[1]!.open()
  await Promise.all(rest)
  expect(state.runs).toBe(2)
})

test('group barrier: waits at most 20 ms for other writers', async () => {
  const { state, gates, barrier } = harness()
  state.idle = false
  const waits = [barrier.wait(), barrier.wait()]
  await nextTurn()
  vi.advanceTimersByTime(19)
  expect(state.runs).toBe(0)
  vi.advanceTimersByTime(1)
  expect(state.runs).toBe(1)
  gates[0]!.open()
  await Promise.all(waits)
})

test('group barrier: starts earlier after 64 MiB, or when all writers wait', async () => {
  const { state, barrier } = harness()
  state.idle = false
  barrier.wait()
  await nextTurn()
  state.bytes = 64 * 1024 * 1024 - 1
  barrier.startIfReady()
  await nextTurn()
  expect(state.runs).toBe(0)
  state.bytes++
  barrier.startIfReady()
  await nextTurn()
  expect(state.runs).toBe(1)
  const other = harness()
  other.state.idle = false
  other.barrier.wait()
  await nextTurn()
  expect(other.state.runs).toBe(0)
  other.state.idle = true
  other.barrier.startIfReady()
  await nextTurn()
  expect(other.state.runs).toBe(1)
})

test('group barrier: a failure is returned to all waiting callers, and the next sync retries', async () => {
  const { gates, barrier } = harness()
  const failed = barrier.wait()
  await nextTurn()
  gates[0]!.fail(new Error('the disk'))
  await expect(failed).rejects.toThrow('the disk')
  const next = barrier.wait()
  await nextTurn()
  gates[1]!.open()
  await next
})

test('group barrier: callers that allow a delay wait for others, until one needs an immediate sync', async () => {
  const { state, barrier, gates } = harness()
  const waits = [barrier.wait(60_000), barrier.wait(50_000)]
  await nextTurn()
  expect(state.runs).toBe(0)
  waits.push(barrier.wait())
  await nextTurn()
  expect(state.runs).toBe(1)
  gates[0]!.open()
  await Promise.all(waits)
  const last = barrier.wait(5)
  await nextTurn()
  vi.advanceTimersByTime(4)
  expect(state.runs).toBe(1)
  vi.advanceTimersByTime(1)
  expect(state.runs).toBe(2)
  gates[1]!.open()
  await last
})
