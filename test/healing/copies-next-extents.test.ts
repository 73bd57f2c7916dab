/**
 * The leader changes the holders of the most endangered extents first, and only a limited number at
 * a time.
 */
import { expect, test } from 'vitest'
import { nextPlacements } from '../../src/healing/copies/next-extents.js'
import { failuresToleratedBy } from '../../src/healing/copies/plan.js'
import { encodeCommand } from '../../src/metadata/commands/table.js'
import { extentOf, WRITABLE_LEVEL } from '../../src/metadata/index.js'
import { checkLedger } from '../metadata/namespace-support.js'
import { TestCopies } from './copies-support.js'

const MIB = 2 ** 20

test('copies: all extents get three holders, and nothing more is done', () => {
  const copies = new TestCopies('abc')
  copies.put('large', 256 * MIB, 'a')
  copies.put('small', 1, 'a')
  expect(copies.look()).toBe(5)
  expect(copies.look()).toBe(0)
  copies.confirm()
  expect(copies.shown()).toEqual({ abc: 5 })
  expect(copies.look()).toBe(0)
})

test('copies: a policy like 2-copies sets the number of copies', () => {
  const copies = new TestCopies('abcdef')
  copies.put('precious', 1, 'a', '5-copies')
  copies.put('scratch', 1, 'a', '1-copies')
  copies.put('other', 1, 'a')
  copies.look()
  copies.confirm()
  const sizes = Object.keys(copies.shown()).map((holders) => holders.length)
  expect(sizes.sort()).toEqual([1, 3, 5])
  expect(copies.look()).toBe(0)
})

test('copies: a node never has more than 512 MiB to fetch', () => {
  const copies = new TestCopies('ab')
  copies.put('large', 2048 * MIB, 'a')
  let looks = 0
  while (copies.shown().ab !== 32) {
    expect(copies.look()).toBe(8)
    expect(copies.look()).toBe(0)
    copies.confirm()
    looks++
  }
  expect(looks).toBe(4)
})

test('copies: the extents with the fewest copies come first', () => {
  const copies = new TestCopies('abcde')
  for (let i = 0; i < 40; i++) copies.put(`large ${i}`, 64 * MIB, 'a')
  for (let i = 0; i < 20; i++) {
    copies.look()
    copies.confirm()
  }
  copies.lose('b')
  copies.lose('c')
  const singles = copies.shown().abc!
  expect(singles).toBeGreaterThan(0)
  copies.look()
  const left = Object.entries(copies.shown()).filter(([holders]) => !holders.endsWith('?'))
  expect(left.map(([holders]) => holders)).not.toContain('abc')
})

test('copies: all extents of a lost node regain full redundancy', () => {
  const copies = new TestCopies('abcdef')
  for (let i = 0; i < 60; i++) copies.put(`large ${i}`, 64 * MIB, 'abcdef'[i % 6]!)
  const settle = () => {
    for (let i = 0; i < 20; i++) {
      copies.look()
      copies.confirm()
    }
  }
  settle()
  copies.lose('a')
  settle()
  const shown = Object.entries(copies.shown())
  expect(shown.every(([holders]) => /^[b-f]{3}$/.test(holders))).toBe(true)
  expect(shown.reduce((sum, [, extents]) => sum + extents, 0)).toBe(60)
})

test("copies: a lost node's slice goes to another node, and no node gets a useless second slice", () => {
  const copies = new TestCopies('abcde')
  copies.put('file', 60 * MIB, 'a')
  copies.look()
  copies.confirm()
  const extent = copies.slice('file', 'abcd', 3)
  expect(copies.shown()).toEqual({ abcd: 1 })
  expect(copies.look()).toBe(0)

  copies.lose('b')
  expect(copies.look()).toBe(1)
  copies.confirm()
  expect(
    extentOf(copies.state, extent)!
      .holders.map(({ peerId }) => peerId)
      .join(''),
  ).toBe('aecd')
  copies.lose('c')
  expect(copies.look()).toBe(0)
})

test('copies: a slice is repaired at level 1, and the spare gets its slices after the update', () => {
  const copies = new TestCopies('abcde')
  copies.put('file', 60 * MIB, 'a')
  copies.slice('file', 'abcd', 3)
  copies.set('P', { kind: 'part-time' })
  copies.lose('b')
  const extents = nextPlacements(copies)
  expect(extents).toMatchObject([{ holders: [...'aecd'] }])
  expect(encodeCommand({ type: 'placeExtents', extents }, 1).version).toBe(1)

  copies.run({ type: 'raiseLevel', level: WRITABLE_LEVEL })
  expect(nextPlacements(copies)).toMatchObject([{ spares: ['P'] }])
})

/** A cluster with one extent at 4+2 on the nodes a to f, of which e and f are lost. */
function withoutTwoSlices(peerIds = 'abcdef') {
  const copies = new TestCopies(peerIds)
  copies.put('file', 60 * MIB, 'a', '4+2')
  const extent = copies.slice('file', 'abcdef', 4)
  const record = () => extentOf(copies.state, extent)!
  copies.lose('e')
  copies.lose('f')
  const marks = { confirmed: '', pending: '?', leaving: '-' }
  return {
    copies,
    extent,
    holders: () =>
      record()
        .holders.map(({ peerId, state }) => peerId + marks[state])
        .join(' '),
    failuresTolerated: () => failuresToleratedBy(copies.index.groups()[0]!, copies.members),
  }
}

test('copies: four nodes get all slices of 4+2, and give two of them to a fifth and a sixth node', () => {
  const { copies, holders, failuresTolerated } = withoutTwoSlices()
  expect(failuresTolerated()).toBe(0)
  copies.look()
  expect([holders(), failuresTolerated()]).toEqual(['a b c d a? b? e- f-', 0])
  copies.confirm()
  expect([holders(), failuresTolerated(), copies.look()]).toEqual(['a b c d a b e- f-', 1, 0])

  copies.set('g')
  copies.look()
  copies.confirm()
  expect([holders(), failuresTolerated(), copies.look()]).toEqual(['a b c d g b a- e- f-', 1, 0])
  copies.set('h')
  copies.look()
  copies.confirm()
  expect([holders(), failuresTolerated(), copies.look()]).toEqual(['a b c d g h', 2, 0])
  checkLedger(copies.state)
})

test('copies: former holders keep their slices while others have two, and count when they return', () => {
  const { copies, failuresTolerated } = withoutTwoSlices()
  copies.look()
  copies.confirm()
  copies.set('e')
  copies.set('f')
  expect(failuresTolerated()).toBe(2)
})

test('copies: a slice held by two nodes counts once', () => {
  const { copies, holders, failuresTolerated } = withoutTwoSlices('abcdefgh')
  copies.look()
  const [, , , , successor] = holders().replaceAll('?', '').split(' ') as string[]
  for (const peerId of 'gh') if (peerId !== successor) copies.set(peerId, { answers: false })
  copies.confirm()
  copies.set('e', { keeps: false })
  expect(failuresTolerated()).toBe(1)
})

test('copies: a node with two slices that loses data must confirm both again', () => {
  const { copies, extent, holders } = withoutTwoSlices()
  copies.look()
  copies.confirm()
  copies.run({ type: 'unconfirmExtents', peerId: 'a', extents: [extent] })
  expect(holders()).toBe('a? b c d a? b e- f-')
})

test('copies: no node gets a second slice while a busy node has none', () => {
  const busy = withoutTwoSlices('abcdefg').copies
  for (const peerId of 'abcd') busy.set(peerId, { takes: false })
  busy.set('e', { answers: false, takes: false })
  busy.set('f', { answers: false, takes: false })
  busy.put('large', 1024 * MIB, 'a', '2-copies')
  busy.look()
  for (const peerId of 'abcd') busy.set(peerId)
  busy.lose('e')
  busy.lose('f')
  busy.look()
  expect(Object.keys(busy.shown())).toContain('abcdef')
})

test('copies: the only free node gets a lost slice, even though two former members had one', () => {
  const { copies, holders, failuresTolerated } = withoutTwoSlices('abcdefg')
  for (const peerId of 'ef') copies.members.delete(peerId)
  copies.look()
  copies.confirm()
  expect([holders(), failuresTolerated(), copies.look()]).toEqual(['a b c d g f', 1, 0])
})

test('copies: the only free node gets a lost slice rather than that of a drained node', () => {
  const { copies, holders, failuresTolerated } = withoutTwoSlices('abcdefg')
  copies.set('e', { keeps: false, leaves: true, takes: false })
  copies.look()
  copies.confirm()
  expect([holders(), failuresTolerated(), copies.look()]).toEqual(['a b c d e g', 2, 0])
})
