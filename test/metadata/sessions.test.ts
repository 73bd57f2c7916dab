import fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { SESSION_COMMANDS } from '../../src/metadata/commands/sessions.js'
import { type Command, encodeCommand, handlerOf } from '../../src/metadata/commands/table.js'
import type { Getter } from '../../src/metadata/index.js'
import { apply } from '../../src/metadata/state-machine/apply.js'
import { decodeOutcome, SESSIONS } from '../../src/metadata/state-machine/codec.js'
import { keyOf } from '../../src/metadata/state-machine/keys.js'
import {
  outcomeKey,
  SESSION_TTL_MS,
  SESSION_WINDOW,
  sessionKey,
} from '../../src/metadata/state-machine/session-rules.js'
import type { StateValue } from '../../src/metadata/state-machine/state-value.js'
import type { Proposal } from '../../src/wire/state/types.js'
import { open, TIME_MS } from './machine-support.js'

/** A state to which entries are applied one by one. */
class State implements Getter {
  readonly rows = new Map<string, StateValue>()
  index = 0

  get(key: string): StateValue | undefined {
    return this.rows.get(key)
  }

  apply(command: Command, at: Partial<Proposal> = {}, timeMs = TIME_MS) {
    const numbers = { session: 0, seq: 0, lowest: at.seq ?? 0, ...at }
    const proposal = { ...encodeCommand(command), ...numbers }
    const { writes, result } = apply(
      this,
      {
        index: ++this.index,
        term: 1,
        voters: [],
        timeMs,
        proposal,
      },
      handlerOf,
    )
    for (const [text, { value }] of writes) {
      if (value === undefined) this.rows.delete(text)
      else this.rows.set(text, value)
    }
    return decodeOutcome(result)
  }

  session(id: number) {
    return this.get(sessionKey(id))?.record(SESSIONS)
  }

  has(session: number, seq: number): boolean {
    return this.get(outcomeKey(session, seq)) !== undefined
  }
}

/** A command that can't be decoded, so applying it is refused. */
const BROKEN = { tag: 2, body: new Uint8Array([0xff, 0xff]) }

function withSession(): State {
  const state = new State()
  expect(state.apply(open).status).toBe('done')
  return state
}

test('sessions: a repeated command gets the stored result and changes nothing', () => {
  const state = withSession()
  const first = state.apply(open, { session: 1, seq: 1 })
  const rows = state.rows.size
  expect(state.apply(open, { session: 1, seq: 1 })).toEqual(first)
  expect(state.rows.size).toBe(rows)
  expect(state.session(2)).toBeDefined()
  expect(state.session(3)).toBeUndefined()
})

test('sessions: errors are stored too', () => {
  const state = withSession()
  const refused = state.apply(open, { session: 1, seq: 1, ...BROKEN })
  expect(refused.status).toBe('refused')
  expect(state.has(1, 1)).toBe(true)
  expect(state.apply(open, { session: 1, seq: 1, ...BROKEN })).toEqual(refused)
  expect(state.session(1)).toMatchObject({ highest: 1 })
})

test("sessions: a different command that reuses a number is not applied, and doesn't get the stored response", () => {
  const state = withSession()
  const expire = (session: number) => ({ type: 'expireSessions' as const, sessions: [session] })
  expect(state.apply(expire(7), { session: 1, seq: 1 }).status).toBe('done')
  const rows = state.rows.size
  expect(state.apply(expire(8), { session: 1, seq: 1 })).toEqual({ status: 'forgotten' })
  expect(state.apply(open, { session: 1, seq: 1 })).toEqual({ status: 'forgotten' })
  expect(state.rows.size).toBe(rows)
})

test('sessions: received results are deleted', () => {
  const state = withSession()
  for (const seq of [1, 2, 3]) state.apply(open, { session: 1, seq, lowest: 1 })
  expect([1, 2, 3].map((seq) => state.has(1, seq))).toEqual([true, true, true])
  state.apply(open, { session: 1, seq: 4, lowest: 3 })
  expect([1, 2, 3, 4].map((seq) => state.has(1, seq))).toEqual([false, false, true, true])
  expect(state.apply(open, { session: 1, seq: 2, lowest: 1 })).toEqual({ status: 'forgotten' })
  expect(state.session(1)).toMatchObject({ lowest: 3, highest: 4 })
})

test('sessions: sequence numbers may arrive in any order', () => {
  const state = withSession()
  for (const seq of [3, 1, 2]) {
    expect(state.apply(open, { session: 1, seq, lowest: 1 })).toMatchObject({ status: 'done' })
  }
  expect([2, 3, 4].map((id) => state.session(id) !== undefined)).toEqual([true, true, true])
})

test('sessions: a session that was never opened is unknown', () => {
  const state = withSession()
  expect(state.apply(open, { session: 9, seq: 1 })).toEqual({ status: 'unknownSession' })
  expect(state.rows.size).toBe(1)
})

test('sessions: the number of outstanding commands is limited', () => {
  const state = withSession()
  const at = { session: 1, lowest: 1 }
  expect(state.apply(open, { ...at, seq: SESSION_WINDOW }).status).toBe('done')
  expect(state.apply(open, { ...at, seq: SESSION_WINDOW + 1 })).toEqual({ status: 'tooManyOpen' })
  const moved = { session: 1, lowest: 2, seq: SESSION_WINDOW + 1 }
  expect(state.apply(open, moved).status).toBe('done')
})

test('sessions: only idle sessions expire, with their results', () => {
  const state = withSession()
  state.apply(open)
  state.apply(open, { session: 2, seq: 1 })
  const expire = { type: 'expireSessions', sessions: [1, 2, 77] } as const
  const late = TIME_MS + SESSION_TTL_MS
  state.apply(open, { session: 1, seq: 1 }, TIME_MS + 1)
  expect(state.apply(expire, {}, late - 1)).toMatchObject({ status: 'done' })
  expect([state.session(1), state.session(2)]).not.toContain(undefined)
  state.apply(expire, {}, late)
  expect(state.session(1)).toBeDefined()
  expect(state.session(2)).toBeUndefined()
  expect(state.has(2, 1)).toBe(false)
  expect(state.apply(open, { session: 2, seq: 2 })).toEqual({ status: 'unknownSession' })
})

test('sessions: commands are applied exactly once, however they are retried and interleaved', () => {
  const sends = fc.array(fc.integer({ min: 1, max: 12 }), { minLength: 1, maxLength: 60 })
  fc.assert(
    fc.property(sends, (seqs) => {
      const state = withSession()
      const answers = new Map<number, unknown>()
      const lowest = () => {
        let low = 1
        while (answers.has(low)) low++
        return low
      }
      for (const seq of seqs) {
        const outcome = state.apply(open, { session: 1, seq, lowest: Math.min(lowest(), seq) })
        if (outcome.status === 'forgotten') expect(answers.has(seq)).toBe(true)
        else if (answers.has(seq)) expect(outcome).toEqual(answers.get(seq))
        else answers.set(seq, outcome)
      }
      const opened = [...state.rows.keys()].filter((text) => text.startsWith('s/')).length - 1
      expect(opened).toBe(answers.size)
      const kept = [...state.rows.keys()].filter((text) => text.startsWith('r/')).length
      const { lowest: from, highest } = state.session(1)!
      expect(kept).toBeLessThanOrEqual(highest - from + 1)
    }),
  )
})

test('apply: identical states and entries produce identical writes; a rejected command writes only its result', () => {
  const run = () => {
    const state = withSession()
    state.apply(open, { session: 1, seq: 1 })
    state.apply(open, { session: 1, seq: 2, lowest: 1, ...BROKEN })
    return [...state.rows].map(([text, value]) => [text, Buffer.from(value.bytes).toString('hex')])
  }
  expect(run()).toEqual(run())
  expect(run().map(([text]) => text!.slice(0, 2))).toEqual(['s/', 's/', 'r/', 'r/'])
})

test("apply: a rejected command's writes are rolled back, but its result is kept", () => {
  const state = withSession()
  const [opening] = SESSION_COMMANDS
  const spy = vi.spyOn(opening, 'apply').mockImplementation(({ view }) => {
    view.put(keyOf('x/', 1), new Uint8Array(1))
    view.delete(sessionKey(1))
    throw new DpsError('NOT_FOUND', 'nothing there', {
      reason: 'DISK_FULL',
      hint: 'look elsewhere',
    })
  })
  try {
    expect(state.apply(open, { session: 1, seq: 1 })).toEqual({
      status: 'refused',
      code: 'NOT_FOUND',
      reason: 'DISK_FULL',
      message: 'nothing there',
      hint: 'look elsewhere',
    })
    expect(state.get(keyOf('x/', 1))).toBeUndefined()
    expect(state.session(1)).toMatchObject({ highest: 1 })
    expect(state.has(1, 1)).toBe(true)
    // Errors that are not answers of a handler are thrown.
    for (const error of [new TypeError('a bug'), new DpsError('DATA_LOSS', 'damaged')]) {
      spy.mockImplementation(() => {
        throw error
      })
      expect(() => state.apply(open, { session: 1, seq: 2 })).toThrow(error)
    }
  } finally {
    spy.mockRestore()
  }
})

test('an error too large for a record is still returned as a response, and stops no replica', () => {
  const state = new State()
  state.apply(open)
  const names = Array(2048).fill('n'.repeat(255))
  const command = { type: 'remove', place: { directoryId: 0, names }, recursive: false } as const
  const handler = {
    ...handlerOf(encodeCommand(command)),
    apply: () => {
      throw new DpsError('NOT_FOUND', `/${names.join('/')} does not exist`, { hint: names.join() })
    },
  }
  const proposal = { ...encodeCommand(command), session: 1, seq: 1, lowest: 1 }
  const logged = { index: 2, term: 1, voters: [], timeMs: TIME_MS, proposal }
  expect(decodeOutcome(apply(state, logged, () => handler).result)).toMatchObject({
    status: 'refused',
    message: expect.stringMatching(/^\/n.*….* does not exist$/),
  })
})
