import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { AnswerSlots } from '../../src/gateway/http/answer-slots.js'

test('answers wait for a slot, and one client cannot take all slots', async () => {
  const slots = new AnswerSlots({ perClient: 2, total: 3 })
  const running = new Map<string, () => void>()
  const ask = (name: string, options = {}) =>
    slots.run(name[0]!, () => new Promise((end) => running.set(name, end)), options)
  const leaving = new AbortController()
  for (const name of ['a1', 'a2', 'a3', 'b1']) void ask(name)
  const left = ask('b2', { signal: leaving.signal })
  void ask('b3')
  expect([...running.keys()]).toEqual(['a1', 'a2', 'b1'])

  leaving.abort(new Error('the client has left'))
  await expect(left).rejects.toThrow('the client has left')
  running.get('b1')!()
  await setImmediate()
  expect([...running.keys()].slice(3)).toEqual(['b3'])
  running.get('a1')!()
  await setImmediate()
  expect([...running.keys()].slice(3)).toEqual(['b3', 'a3'])
})
