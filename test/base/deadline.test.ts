import { expect, test } from 'vitest'
import { Deadline, DpsError, TIMER_MS_MAX } from '../../src/base/index.js'
import { ManualTime } from '../support/manual-time.js'

const late = (cause: unknown) => new DpsError('DEADLINE_EXCEEDED', 'late', { cause })

function codeOf(deadline: { check(): void }): string | undefined {
  try {
    deadline.check()
    return undefined
  } catch (error) {
    return (error as DpsError).code
  }
}

test('deadlines: each wait ends on time, and leaks no timer', () => {
  const time = new ManualTime()
  const begin = () => new Deadline(100, { errorOf: late, time })
  const first = begin()
  time.goTo(40)
  const second = begin()
  const cleared = begin()
  time.goTo(60)
  const third = begin()
  cleared.clear()
  expect(time.pending).toBe(3)
  time.goTo(99)
  expect([first, second, third].map(codeOf)).toEqual([undefined, undefined, undefined])
  time.goTo(100)
  expect([first, second, third].map(codeOf)).toEqual(['DEADLINE_EXCEEDED', undefined, undefined])
  time.goTo(140)
  expect([second, third].map(codeOf)).toEqual(['DEADLINE_EXCEEDED', undefined])
  time.goTo(160)
  expect([third, cleared].map(codeOf)).toEqual(['DEADLINE_EXCEEDED', undefined])
  expect(time.pending).toBe(0)
  const again = begin()
  time.goTo(260)
  expect(codeOf(again)).toBe('DEADLINE_EXCEEDED')
})

test('deadlines: a restart grants the whole time again, unless the deadline has expired', () => {
  const time = new ManualTime()
  const deadline = new Deadline(100, { errorOf: late, time })
  time.goTo(60)
  deadline.restart()
  time.goTo(159)
  expect([codeOf(deadline), deadline.remainingMs(), time.pending]).toEqual([undefined, 1, 1])
  time.goTo(160)
  deadline.restart()
  expect(codeOf(deadline)).toBe('DEADLINE_EXCEEDED')
})

test('deadlines: can exceed the maximum timer duration', () => {
  const time = new ManualTime()
  const deadline = new Deadline(TIMER_MS_MAX + 5, { errorOf: late, time })
  time.goTo(TIMER_MS_MAX)
  expect([codeOf(deadline), time.pending]).toEqual([undefined, 1])
  time.goTo(TIMER_MS_MAX + 5)
  expect(codeOf(deadline)).toBe('DEADLINE_EXCEEDED')
})

test("deadlines: a wait rejects with the deadline's or the abort's reason", () => {
  const time = new ManualTime()
  const reasons: unknown[] = []
  const abort = new AbortController()
  const deadline = new Deadline(100, { errorOf: late, time, signal: abort.signal })
  deadline.onExpired((reason) => reasons.push(reason))
  expect(reasons).toEqual([])
  const reason = new DpsError('CANCELLED', 'enough')
  abort.abort(reason)
  time.goTo(200)
  expect(reasons).toEqual([reason])
  deadline.onExpired((other) => reasons.push(other))
  expect(reasons).toEqual([reason, reason])
  deadline.clear()
  const lost = new Deadline(100, { errorOf: late, time })
  lost.lastError = new DpsError('UNAVAILABLE', 'nobody is there')
  lost.onExpired((error) => reasons.push(error))
  time.goTo(300)
  expect(reasons.at(-1)).toMatchObject({ code: 'DEADLINE_EXCEEDED', cause: lost.lastError })
})
