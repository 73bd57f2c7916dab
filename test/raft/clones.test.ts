import { expect, test } from 'vitest'
import { Clones } from '../../src/raft/transport/clones.js'

function started() {
  const time = { nowMs: 0 }
  return { time, clones: new Clones({ monotonicMs: () => time.nowMs }) }
}

test('clones: restarts, new connections and a resumed snapshot are not treated as clones', () => {
  const { clones } = started()
  for (const instance of [1, 1, 2, 3, 3, 1, 1, 4]) expect(clones.admit('a:1', instance)).toBe(true)
  expect(clones.list()).toEqual([])
})

test('clones: the original node stays, and the clone is rejected while it is running', () => {
  const { clones, time } = started()
  expect([1, 2, 1, 2].map((each) => clones.admit('a:1', each))).toEqual([true, true, true, false])
  expect(clones.list()).toEqual(['a:1'])
  time.nowMs += 60_000
  expect(clones.list()).toEqual([])
  clones.heard('a:1')
  expect(clones.admit('a:1', 2)).toBe(false)
  time.nowMs += 60_000
  expect(clones.admit('a:1', 2)).toBe(true)
})
