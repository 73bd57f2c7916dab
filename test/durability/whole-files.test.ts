/** The leader gives all extents of a large file the same holders, and waits for files that are being erasure coded. */
import { expect, test } from 'vitest'
import { CodingWait } from '../../src/durability/copies/coding-wait.js'
import { nextPlacements } from '../../src/durability/copies/look.js'
import { placementsByFile } from '../../src/durability/copies/whole-files.js'
import { extentOf, type View } from '../../src/metadata/index.js'
import { TestCopies } from './copies-support.js'

const MIB = 2 ** 20

function inputOf({ members, index, state }: TestCopies) {
  return { members, index, state: state as unknown as View }
}

function plan(copies: TestCopies) {
  return placementsByFile(nextPlacements(inputOf(copies)), inputOf(copies))
}

/** A cluster of six with one file, which is on the nodes a and b. */
function withTwoCopies(sizeBytes: number, policy: string): TestCopies {
  const copies = new TestCopies('ab')
  copies.put('file', sizeBytes, 'a', policy)
  copies.look()
  copies.confirm()
  for (const peerId of 'cdef') copies.set(peerId)
  return copies
}

test('whole files: each file gets two more holders, however many extents it has', async () => {
  const copies = new TestCopies('abcdef')
  copies.put('small', 1, 'a')
  for (const name of ['one', 'two']) copies.put(name, 1000 * MIB, 'a')
  const files = await plan(copies)
  expect(files.map(({ length }) => length)).toEqual([1, 16, 16])
  for (const file of files) expect(new Set(file.flatMap(({ holders }) => holders)).size).toBe(3)
})

test('whole files: an extent with other holders than the first does not follow it', async () => {
  const copies = new TestCopies('abcdef')
  copies.put('file', 192 * MIB, 'a')
  const { version } = extentOf(copies.state, 2)!
  copies.run({ type: 'placeExtents', extents: [{ extent: 2, version, holders: [...'abc'] }] })
  copies.confirm()
  expect((await plan(copies)).flat().map(({ extent }) => extent)).toEqual([1, 3])
})

test('whole files: a plan from an earlier state is dropped', async () => {
  const copies = new TestCopies('abcdef')
  copies.put('file', 192 * MIB, 'a')
  const outdated = nextPlacements(inputOf(copies))
  copies.look()
  expect(await placementsByFile(outdated, inputOf(copies))).toEqual([])
})

test('coding wait: a large file gets its third copy after two minutes', async () => {
  const copies = withTwoCopies(200 * MIB, '4+2')
  let ms = 0
  const wait = new CodingWait({ monotonicMs: () => ms })
  const isWaiting = async () => wait.isWaiting((await plan(copies))[0]!, inputOf(copies))
  expect(await isWaiting()).toBe(true)
  ms = 119_000
  expect(await isWaiting()).toBe(true)
  ms = 120_000
  expect(await isWaiting()).toBe(false)
})

test.each<[string, number, string, (copies: TestCopies) => void]>([
  ['the file is small', 64 * MIB, '4+2', () => {}],
  ['the file keeps whole copies', 200 * MIB, 'default', () => {}],
  ['there are too few nodes for the code', 200 * MIB, '4+2', (copies) => copies.lose('f')],
  ['a copy is away', 200 * MIB, '2+1', (copies) => copies.set('b', { answers: false })],
  ['a holder is drained', 200 * MIB, '2+1', (copies) => copies.set('b', { keeps: false })],
])('coding wait: copies are made at once if %s', async (_, sizeBytes, policy, change) => {
  const copies = withTwoCopies(sizeBytes, policy)
  change(copies)
  const wait = new CodingWait({ monotonicMs: () => 0 })
  expect(await wait.isWaiting((await plan(copies))[0]!, inputOf(copies))).toBe(false)
})
