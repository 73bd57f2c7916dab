// @module-tag slow
import { describe, expect, test } from 'vitest'
import {
  cutRule,
  diffTrees,
  getRow,
  rowsOf,
  TreeBuilder,
  TreeCursor,
  updateTree,
} from '../../src/signed-history/index.js'
import { halfSipHash } from '../../src/signed-history/tree/cut.js'
import { Page, ROW_BYTES_MAX } from '../../src/signed-history/tree/page.js'
import { generator, seeds } from '../metadata/random.js'
import {
  buildTree,
  bytesOf,
  rowsOfState,
  SECRET,
  type State,
  sortedChanges,
  textOf,
  update,
} from './support.js'

type Random = (max: number) => number

const SPACES = [5, 50, 500, 2000]

/** Keys with and without common beginnings, some of them long. */
function randomKey(random: Random, space: number): string {
  const number = random(space)
  const folder = ['', 'e/', 'e/a folder with a long name/'][number % 3]
  return (
    folder + String(number).padStart(4, '0') + (number % 7 === 0 ? '\xff'.repeat(number % 200) : '')
  )
}

function randomValue(random: Random): string {
  const sizes = [0, random(120), random(120), random(120)]
  const size = random(200) === 0 ? random(7000) : sizes[random(4)]!
  return String.fromCharCode(random(256)).repeat(size)
}

function randomState(random: Random, space: number): State {
  const state: State = new Map()
  for (let left = random(space * 2); left > 0; left--) {
    state.set(randomKey(random, space), randomValue(random))
  }
  return state
}

/**
 * Single changes, many, everything removed, a range removed, the ends changed, and the ends of
 * pages removed.
 */
function randomChanges(random: Random, state: State, space: number, root: Page) {
  const changes = new Map<string, string | undefined>()
  const keys = [...state.keys()].sort()
  const kind = random(7)
  if (kind === 0) for (const key of keys) changes.set(key, undefined)
  if (kind === 1) {
    const from = random(keys.length + 1)
    const to = from + random(keys.length + 1)
    for (const key of keys.slice(from, to)) changes.set(key, undefined)
  }
  if (kind === 2) {
    for (const key of [...keys.slice(0, 2), ...keys.slice(-2)]) changes.set(key, undefined)
    changes.set('\0first', randomValue(random))
    changes.set('\xff\xfflast', randomValue(random))
  }
  if (kind === 3 && root.level > 0) {
    for (let row = 0; row < root.rows; row++) {
      if (random(2) === 0) changes.set(textOf(root.key(row)), undefined)
    }
  }
  if (kind > 3) {
    for (let left = 1 + random(random(3) === 0 ? space : 5); left > 0; left--) {
      changes.set(randomKey(random, space), random(3) === 0 ? undefined : randomValue(random))
    }
  }
  return changes
}

function naiveDiff(before: State, after: State) {
  const keys = [...new Set([...before.keys(), ...after.keys()])].sort()
  return keys
    .filter((key) => before.get(key) !== after.get(key))
    .map((key) => [key, before.get(key), after.get(key)])
}

const orUndefined = (bytes: Uint8Array | undefined) => bytes && textOf(bytes)

describe('tree: random trees and changes', () => {
  test('tree: after any changes it equals a new tree with the same rows', () => {
    const seen = { deepest: 0, grew: 0, shrank: 0 }
    for (const seed of seeds(40)) {
      const random = generator(seed)
      const cut = cutRule(SECRET, [256, 512, 2048][random(3)])
      const space = SPACES[random(SPACES.length)]!
      const state = randomState(random, space)
      let { root, pages } = buildTree(cut, rowsOfState(state))
      for (let round = 0; round < 4; round++) {
        const what = `seed ${seed}, round ${round}`
        const old = new Page(root, pages.get(root)!)
        const before = new Map(state)
        const changes = randomChanges(random, state, space, old)
        for (const [key, value] of changes) {
          if (value === undefined) state.delete(key)
          else state.set(key, value)
        }
        const expected = buildTree(cut, rowsOfState(state))
        const result = update(pages, cut, root, sortedChanges(changes))
        expect(result.root, what).toBe(expected.root)

        const difference = [...diffTrees(both(pages, result.added), root, result.root)].map(
          ({ key, before, after }) => [textOf(key), orUndefined(before), orUndefined(after)],
        )
        expect(JSON.stringify(difference), what).toBe(JSON.stringify(naiveDiff(before, state)))

        // The new pages replace exactly those that are no longer needed.
        const sizeBefore = pages.size
        for (const name of result.removed) pages.delete(name)
        expect(pages.size, what).toBe(sizeBefore - result.removed.size)
        for (const [name, bytes] of result.added) pages.set(name, bytes)
        expect(pages.size, what).toBe(sizeBefore - result.removed.size + result.added.size)
        expect([...pages.keys()].sort().join(), what).toBe([...expected.pages.keys()].sort().join())

        root = result.root
        const { level } = new Page(root, pages.get(root)!)
        seen.deepest = Math.max(seen.deepest, level)
        if (level > old.level) seen.grew++
        if (level < old.level) seen.shrank++
      }
    }
    // The random changes must have covered these cases.
    expect(seen.deepest).toBeGreaterThanOrEqual(3)
    expect(seen.grew).toBeGreaterThan(3)
    expect(seen.shrank).toBeGreaterThan(3)
  })

  test('tree: single-row and range reads match the state', () => {
    for (const seed of seeds(20)) {
      const random = generator(seed)
      const space = SPACES[random(SPACES.length)]!
      const state = randomState(random, space)
      const { root, pages } = buildTree(cutRule(SECRET, 256), rowsOfState(state))
      const tree = new TreeCursor(pages, root)
      const all = rowsOfState(state).map(([key]) => textOf(key))
      expect([...rowsOf(tree)].map(([key]) => textOf(key))).toEqual(all)
      for (let round = 0; round < 10; round++) {
        const key = randomKey(random, space)
        expect(orUndefined(getRow(tree, bytesOf(key)))).toBe(state.get(key))
        const [gte, lt] = [randomKey(random, space), randomKey(random, space)]
        expect(
          [...rowsOf(tree, { gte: bytesOf(gte), lt: bytesOf(lt) })].map(([key, value]) => [
            textOf(key),
            textOf(value),
          ]),
        ).toEqual(all.filter((key) => key >= gte && key < lt).map((key) => [key, state.get(key)]))
      }
    }
  })
})

/** 20,000 rows like those of a namespace. */
function* manyRows() {
  for (let n = 0; n < 20_000; n++) {
    yield [
      bytesOf(
        `e/directory ${String(Math.floor(n / 100)).padStart(3, '0')}/file-${String(n).padStart(6, '0')}.jpg`,
      ),
      bytesOf(String(n).padEnd(90, 'x')),
    ] as const
  }
}

function counting(get: (name: string) => Uint8Array | undefined) {
  const source = {
    reads: 0,
    get: (name: string) => {
      source.reads++
      return get(name)
    },
  }
  return source
}

test('tree: a small change reads and writes few pages', () => {
  const cut = cutRule(SECRET)
  const { root, pages } = buildTree(cut, manyRows())
  const mean = [...pages.values()].reduce((sum, { length }) => sum + length, 0) / pages.size
  expect(mean).toBeGreaterThan(1200)
  expect(mean).toBeLessThan(2800)

  const counted = counting((name) => pages.get(name))
  const [key] = [...manyRows()][12_345]!
  const { added, removed, root: changed } = update(counted, cut, root, [[key, bytesOf('new')]])
  expect(added.size).toBeLessThan(10)
  expect(removed.size).toBeLessThan(10)
  expect(counted.reads).toBeLessThan(20)

  const all = counting((name) => added.get(name) ?? pages.get(name))
  expect([...diffTrees(all, root, changed)]).toHaveLength(1)
  expect(all.reads).toBeLessThan(30)
})

test('tree: pages are named by a hash that depends only on the rows and the secret', () => {
  const rows = [...manyRows()].slice(0, 300)
  expect(buildTree(cutRule(SECRET), rows).root).toBe(
    'a7efa05e9e736a5c54c0edcaf5e7358be9b13fda5b9dd2123934d783f0927c0a',
  )
  expect(buildTree(cutRule(SECRET), []).root).toBe(
    '8855508aade16ec573d21e6a485dfd0a7624085c1a14b5ecdd6485de0c6839a4',
  )
  const other = buildTree(cutRule(Uint8Array.of(9, 2, 3, 4, 5, 6, 7, 8)), rows)
  expect(other.root).not.toBe(buildTree(cutRule(SECRET), rows).root)
})

test('tree: the keyed hash matches the published test vectors', () => {
  // vectors_hsip32 of the reference implementation: key 00…07, messages 00, 01, … of growing
  // length.
  const results = [0, 1, 2, 3, 4, 5, 6, 7].map((length) =>
    halfSipHash(
      0x03020100,
      0x07060504,
      Uint8Array.from({ length }, (_, n) => n),
    ),
  )
  expect(results).toEqual([
    0x5b9f35a9, 0xb85a4727, 0x03a662fa, 0x04e7fe8a, 0x89466e2a, 0x69b6fac5, 0x23fc6358, 0xc563cf8b,
  ])
})

test('tree: even worst-case rows fit in a page', () => {
  // The shortest possible keys, no values, and a rule that ends pages only where it must.
  const certain = cutRule(SECRET)
  const late: typeof certain = (level, rows, size, key, rowBytes) =>
    Math.floor(size / 256) ** 3 * rowBytes >= 2 ** 18 && certain(level, rows, size, key, rowBytes)
  const keys: Uint8Array[] = []
  for (let a = 0; a < 256; a++) for (let b = 0; b < 256; b++) keys.push(Uint8Array.of(a, b))
  const { root, pages } = buildTree(
    late,
    keys.map((key) => [key, new Uint8Array(0)] as const),
  )
  expect([...rowsOf(new TreeCursor(pages, root))]).toHaveLength(2 ** 16)
  const largest = new Uint8Array(ROW_BYTES_MAX - 2)
  const counts: number[] = []
  const builder = new TreeBuilder(late, ({ name, bytes }) =>
    counts.push(new Page(name, bytes).rows),
  )
  // As many rows of two bytes as a page can have, and then those of one byte, which end it even
  // later.
  const small = [
    ...keys.slice(0, 6527),
    ...Array.from({ length: 230 }, (_, at) => Uint8Array.of(26 + at)),
  ]
  for (const key of small) builder.add([key, new Uint8Array(0)])
  builder.add([keys.at(-1)!, largest])
  builder.finish()
  expect(counts).toEqual([small.length + 1])
  expect(() => builder.add([Uint8Array.of(255, 255, 255), largest])).toThrow('too large')
})

test('tree: an update with many new rows is applied in small steps', () => {
  const cut = cutRule(SECRET, 256)
  const { root, pages } = buildTree(cut, [])
  const steps = updateTree(pages, cut, root, [...manyRows()])
  let count = 1
  let step = steps.next()
  for (; !step.done; step = steps.next()) count++
  const leaves = [...step.value.added].filter(([name, bytes]) => new Page(name, bytes).level === 0)
  expect(leaves.length).toBeGreaterThan(1000)
  expect(count).toBeGreaterThanOrEqual(leaves.length)
})

test('tree: every flipped byte in a page is detected', () => {
  const { root, pages } = buildTree(cutRule(SECRET, 256), [...manyRows()].slice(0, 20))
  expect(new Page(root, pages.get(root)!).level).toBeGreaterThan(0)
  const problemOf = (read: () => unknown) => {
    try {
      read()
      return 'none'
    } catch (error) {
      return (error as Error).message
    }
  }
  for (const [name, bytes] of pages) {
    const page = new Page(name, bytes)
    // The way to this row leads through the page.
    const key = page.key(page.rows - 1)
    const problems = Array.from(bytes, (byte, at) => {
      const changed = bytes.with(at, byte ^ (1 << (at % 8)))
      return problemOf(() =>
        getRow(new TreeCursor(both(pages, new Map([[name, changed]])), root), key),
      )
    })
    expect(new Set(problems)).toEqual(new Set([`page ${name} is damaged: its hash does not match`]))
  }
  pages.delete([...pages.keys()][0]!)
  expect(() => [...rowsOf(new TreeCursor(pages, root))]).toThrow('is missing')
})

/** Copies all rows. If a key is in both, the row of the second map is used. */
function both(first: Map<string, Uint8Array>, second: ReadonlyMap<string, Uint8Array>) {
  return { get: (name: string) => second.get(name) ?? first.get(name) }
}
