import { expect, test } from 'vitest'
import { pressureOf, watermarksOf } from '../../src/placement/index.js'

const MIB = 2 ** 20
const GIB = 2 ** 30

function node(peerId: string, roomBytes: number, freeBytes = roomBytes / 4) {
  return { peerId, usedBytes: roomBytes - freeBytes, freeBytes }
}

function placed(sizeBytes: number, holders: string, { needed = 0, state = 'confirmed' } = {}) {
  return { sizeBytes, needed, holders: [...holders].map((peerId) => ({ peerId, state })) }
}

test('the watermarks leave half of a tiny capacity free, and a tenth of a large one', () => {
  expect(watermarksOf(256 * MIB)).toMatchObject({ highBytes: 128 * MIB, lowBytes: 64 * MIB })
  expect(watermarksOf(100 * GIB)).toMatchObject({ highBytes: 90 * GIB, lowBytes: 85 * GIB })
  expect(watermarksOf(20_000 * GIB)).toMatchObject({ lowBytes: 17_992 * GIB, stepBytes: 256 * MIB })
})

test('only placed bytes count: slices by their size, excluding those being moved away', () => {
  const pressure = (...groups: ReturnType<typeof placed>[]) =>
    pressureOf([node('a', 400)], groups).get('a')
  expect(pressure(placed(100, 'a'), placed(90, 'a', { state: 'leaving' }))).toBeUndefined()
  expect(pressure(placed(400, 'abc', { needed: 2 }))).toMatchObject({ isHigh: false })
  expect(pressure(placed(201, 'a'))).toMatchObject({ isHigh: true, excessBytes: 101 })
})

test('a small node is left to the balancer, unless its files can go nowhere else or it is full', () => {
  const large = [node('b', 40_000), node('c', 40_000)]
  const pressed = (small: ReturnType<typeof node>, holders: string) => [
    ...pressureOf([small, ...large], [placed(300, holders)]).keys(),
  ]
  expect(pressed(node('a', 400), 'ab')).toEqual([])
  expect(pressed(node('a', 400), 'abc')).toEqual(['a'])
  expect(pressed(node('a', 400, 0), 'ab')).toEqual(['a'])
})

test('a disk filled by other data offloads what it holds', () => {
  expect(pressureOf([node('a', 400, 10)], [placed(30, 'a')]).get('a')).toMatchObject({
    excessBytes: 30,
    isHigh: true,
    isFull: true,
  })
})
