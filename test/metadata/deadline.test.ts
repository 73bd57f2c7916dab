import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { Deadlines } from '../../src/metadata/client/deadline.js'
import { ManualTime } from '../support/manual-time.js'

function codeOf(deadline: { check(): void }): string | undefined {
  try {
    deadline.check()
    return undefined
  } catch (error) {
    return (error as DpsError).code
  }
}

test('deadlines: one timer ends all waits in time, even those that began later', () => {
  const time = new ManualTime()
  const deadlines = new Deadlines(time, 100, true)
  const first = deadlines.begin()
  time.goTo(40)
  const second = deadlines.begin()
  const cleared = deadlines.begin()
  time.goTo(60)
  const third = deadlines.begin()
  cleared.clear()
  expect(time.pending).toBe(1)
  time.goTo(99)
  expect([first, second, third].map(codeOf)).toEqual([undefined, undefined, undefined])
  time.goTo(100)
  expect([first, second, third].map(codeOf)).toEqual(['DEADLINE_EXCEEDED', undefined, undefined])
  time.goTo(140)
  expect([second, third].map(codeOf)).toEqual(['DEADLINE_EXCEEDED', undefined])
  time.goTo(160)
  expect([third, cleared].map(codeOf)).toEqual(['DEADLINE_EXCEEDED', undefined])
  expect(time.pending).toBe(0)
  const again = deadlines.begin()
  time.goTo(260)
  expect(codeOf(again)).toBe('DEADLINE_EXCEEDED')
})

test('deadlines: the timer ends with the last wait, or shortly after it', () => {
  const time = new ManualTime()
  const once = new Deadlines(time, 100, false)
  once.begin().clear()
  expect(time.pending).toBe(0)
  const shared = new Deadlines(time, 100, true)
  const waiting = shared.begin()
  shared.begin().clear()
  expect(time.pending).toBe(1)
  shared.lingers = false
  expect(time.pending).toBe(1)
  waiting.clear()
  expect(time.pending).toBe(0)
  shared.lingers = true
  shared.begin().clear()
  expect(time.pending).toBe(1)
  shared.lingers = false
  expect(time.pending).toBe(0)
})

test('deadlines: a wait ends with the reason of the deadline or the abort', () => {
  const time = new ManualTime()
  const reasons: unknown[] = []
  const abort = new AbortController()
  const deadline = new Deadlines(time, 100, false).begin(abort.signal)
  deadline.onPassed((reason) => reasons.push(reason))
  expect(reasons).toEqual([])
  const reason = new DpsError('CANCELLED', 'enough')
  abort.abort(reason)
  time.goTo(200)
  expect(reasons).toEqual([reason])
  deadline.onPassed((other) => reasons.push(other))
  expect(reasons).toEqual([reason, reason])
  deadline.clear()
  const lost = new Deadlines(time, 100, false).begin()
  lost.lastError = new DpsError('UNAVAILABLE', 'nobody is there')
  lost.onPassed((late) => reasons.push(late))
  time.goTo(300)
  expect(reasons.at(-1)).toMatchObject({ code: 'DEADLINE_EXCEEDED', cause: lost.lastError })
})
