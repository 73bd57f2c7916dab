/** How much work a timeline takes, on a namespace in memory. */
import { createHash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { IdenticalPhotos } from '../../src/gateway/thumbnails/identical-photos.js'
import {
  type TimelinePage,
  Timelines,
  type TimelinesComponents,
} from '../../src/gateway/thumbnails/timeline.js'
import { cidOfBytes, SOME_CID } from './fakes.js'

const FOLDERS = 20
const PHOTOS = 10

/** The fields that identify a file with this text. */
const contentOf = (text: string) => ({
  cid: cidOfBytes(Buffer.from(text)),
  sha256: createHash('sha256').update(text).digest(),
})

/** A library with one folder per year, whose photos are dated by their names. */
function library({ listingMs = 0 } = {}) {
  const versions = Array.from({ length: FOLDERS }, () => 1)
  const listed: string[] = []
  let nowMs = 1
  const common = { ctimeNs: 0n, sizeBytes: 1, attributes: { mtimeNs: 0n } }
  const namespace = {
    stat: async () => {
      return { ...common, path: '/', kind: 'directory', id: 0, version: Math.max(...versions) }
    },
    async *list(path: string) {
      listed.push(path)
      nowMs += listingMs
      yield path === '/'
        ? versions.map((version, at) => {
            return { ...common, kind: 'directory', name: `${2000 + at}`, id: at + 1, version }
          })
        : Array.from({ length: PHOTOS }, (_, at) => {
            return {
              ...common,
              kind: 'file',
              name: `${path.slice(1)}-07-1${at}.jpg`,
              ...contentOf(path + at),
            }
          })
    },
  }
  const timelines = new Timelines({
    namespace,
    captureTimes: { cached: async (cids: string[]) => cids.map(() => ''), hasFailed: () => false },
    clock: { monotonicMs: () => nowMs },
  } as unknown as TimelinesComponents)
  const page = () => timelines.page('/', { call: {}, scope: undefined, filesAtOnce: 1, limit: 5 })
  return { page, versions, listed }
}

test('only the folders that have changed are listed again', async () => {
  const { page, versions, listed } = library()
  expect((await page()).count).toBe(FOLDERS * PHOTOS)
  expect(listed.splice(0)).toHaveLength(FOLDERS + 1)
  await page()
  expect(listed).toEqual([])
  versions[3] = 2
  const add = vi.spyOn(IdenticalPhotos.prototype, 'add')
  expect((await page()).items[0]?.path).toBe('2019/2019-07-19.jpg')
  expect(listed).toEqual(['/', '/2003'])
  expect(add.mock.calls.map(([prefix]) => prefix)).toEqual(['', '2003/'])
  add.mockRestore()
})

test('a walk that takes too long is reported as partial, and the next one continues it', async () => {
  const { page, listed } = library({ listingMs: 1000 })
  const partial = []
  for (let next = await page(); next.isPartial; next = await page()) partial.push(next.count)
  expect(partial).toEqual([60, 120, 180])
  expect(listed.filter((path) => path !== '/')).toHaveLength(FOLDERS)
})

test('a folder that is slow to list still gets its capture times read', async () => {
  let nowMs = 1
  const common = { ctimeNs: 0n, sizeBytes: 1, attributes: { mtimeNs: 0n }, version: 1 }
  const timelines = new Timelines({
    namespace: {
      stat: async () => ({ ...common, path: '/', kind: 'directory', id: 0 }),
      async *list() {
        nowMs += 3000
        yield [{ ...common, kind: 'file', name: 'a.jpg', cid: SOME_CID }]
      },
      open: async () => ({ info: { cid: SOME_CID }, close: () => {} }),
    },
    captureTimes: {
      cached: async () => [undefined],
      read: async () => '2020-07-01T09:00:00',
      hasFailed: () => false,
    },
    clock: { monotonicMs: () => nowMs },
  } as unknown as TimelinesComponents)
  const page = await timelines.page('/', { call: {}, scope: undefined, filesAtOnce: 1, limit: 5 })
  expect(page).toMatchObject({ isPartial: false, years: [2020] })
})

/** A timeline whose top folder has these entries. Names without `.jpg` are folders with one photo. */
function folderWith(names: string[], captureTimes: object = {}) {
  const clock = { nowMs: 1, monotonicMs: () => clock.nowMs }
  const listed: string[] = []
  const common = { ctimeNs: 0n, sizeBytes: 1, attributes: { mtimeNs: 0n }, version: 1 }
  const entryOf = (path: string) => (name: string, at: number) =>
    name.endsWith('.jpg')
      ? { ...common, name, kind: 'file', ...contentOf(path + name) }
      : { ...common, name, kind: 'directory', id: at + 1 }
  const timelines = new Timelines({
    namespace: {
      stat: async () => ({ ...common, path: '/', kind: 'directory', id: 0 }),
      async *list(path: string) {
        listed.push(path)
        yield (path === '/' ? names : ['a.jpg']).map(entryOf(path))
      },
    },
    captureTimes: {
      cached: async (cids: string[]) => cids.map(() => ''),
      hasFailed: () => false,
      ...captureTimes,
    },
    clock,
  } as unknown as TimelinesComponents)
  const page = () => timelines.page('/', { call: {}, scope: undefined, filesAtOnce: 1, limit: 9 })
  return { page, clock, listed }
}

test('hidden files and the system folders of a NAS are left out', async () => {
  const junk = ['@eaDir', '#recycle', '.thumbnails', '._eve.jpg', '.trashed-1-eve.jpg']
  const { items } = await folderWith([...junk, '@home', 'eve.jpg']).page()
  expect(items.map(({ path }) => path)).toEqual(['@home/a.jpg', 'eve.jpg'])
})

test('a photo on which the decoder failed gets its date later', async () => {
  let time = ''
  const { page, clock } = folderWith(['trip'], {
    cached: async () => [time],
    hasFailed: () => time === '',
  })
  expect((await page()).years).toEqual([1970])
  time = '2020-07-01T09:00:00'
  clock.nowMs += 61_000
  expect((await page()).years).toEqual([2020])
})

test('a listing expires an hour after its last use', async () => {
  const { page, clock, listed } = folderWith(['a.jpg'])
  const counts = []
  for (const minutes of [0, 40, 40, 40, 61]) {
    clock.nowMs += minutes * 60_000
    // The cache reuses a reading of the clock for a millisecond.
    await sleep(5)
    await page()
    counts.push(listed.length)
  }
  expect(counts).toEqual([1, 1, 1, 1, 2])
})

interface FakeFile {
  text: string
  /** The year in which it was last modified. */
  year?: number
  /** Whether it has a CID of its own and no hash, as after an upload in parts. */
  isComposed?: boolean
  isCold?: boolean
}

/** A drive whose folders change their version with their files. Reading a byte takes `byteMs`. */
function driveWith(files: Map<string, FakeFile>, { byteMs = 0, indexedMax = 1000 } = {}) {
  const clock = { nowMs: 1, monotonicMs: () => clock.nowMs }
  const numbers = new Map<string, number>()
  const numberOf = (key: string) => numbers.get(key) ?? numbers.set(key, numbers.size).size - 1
  const below = (path: string) =>
    [...files].filter(([each]) => each.startsWith(path.replace(/\/?$/, '/')))
  const infoOf = (path: string) => {
    const { text, year = 2020, isComposed, isCold } = files.get(path) ?? {}
    const attributes = { mtimeNs: BigInt(Date.UTC(year, 5)) * 1_000_000n }
    const common = { path, name: path.split('/').at(-1), attributes, ctimeNs: 0n }
    if (text === undefined) {
      const version = numberOf(JSON.stringify(below(path), ['text', 'year', 'isComposed']))
      return { ...common, kind: 'directory', id: numberOf(path), version }
    }
    const content = isComposed ? { cid: contentOf(path + text).cid } : contentOf(text)
    const vault = isCold ? 'cold' : undefined
    return { ...common, ...content, vault, kind: 'file', sizeBytes: text.length, version: 1 }
  }
  const read: string[] = []
  const namespace = {
    stat: async (path: string) => infoOf(path),
    async *list(path: string, { scope = ['/'] }) {
      const depth = path === '/' ? 2 : path.split('/').length + 1
      const seen = below(path).filter(([each]) => scope.some((own) => each.startsWith(own)))
      yield [...new Set(seen.map(([each]) => each.split('/', depth).join('/')))].map(infoOf)
    },
    open: async (path: string) => ({
      info: infoOf(path),
      close: () => {},
      async *stream({ offset }: { offset: number }) {
        const startedMs = clock.nowMs
        for (const letter of files.get(path)!.text.slice(offset)) {
          if (clock.nowMs >= startedMs + 2000) throw new DpsError('DEADLINE_EXCEEDED', 'too slow')
          clock.nowMs += byteMs
          read.push(letter)
          yield Buffer.from(letter)
        }
      },
    }),
  }
  const captureTimes = {
    cached: async (all: string[]) => all.map(() => ''),
    hasFailed: () => false,
  }
  const components = { namespace, captureTimes, clock } as unknown as TimelinesComponents
  const timelines = new Timelines(components, { indexedMax })
  const page = (options: Partial<Parameters<Timelines['page']>[1]> = {}) =>
    timelines.page('/', { call: {}, scope: undefined, filesAtOnce: 1, limit: 99, ...options })
  return { page, read, clock }
}

const filesOf = (files: Record<string, FakeFile>) => new Map(Object.entries(files))
/** Returns the paths that each tile stands for, starting with the one that it shows. */
const tilesOf = ({ items }: Pick<TimelinePage, 'items'>) =>
  items.map(({ path, copies }) => [path, ...copies.map(({ prefix, item }) => prefix + item.name)])

test('after any changes, the pages show each content that the caller may read once', async () => {
  const path = fc
    .tuple(fc.constantFrom('', '/a', '/a/x', '/b', '/c/y'), fc.constantFrom('1', '2', '3'))
    .map(([folder, name]) => `${folder}/${name}.jpg`)
  const file = fc.record({
    text: fc.constantFrom('one', 'two', 'three', 'four'),
    year: fc.integer({ min: 2001, max: 2004 }),
    isComposed: fc.boolean(),
  })
  const changes = fc.array(fc.tuple(path, fc.option(file, { freq: 4 })), { maxLength: 6 })
  const scope = fc.constantFrom(undefined, ['/a'], ['/b'], ['/a/x', '/c/y'])
  await fc.assert(
    fc.asyncProperty(fc.array(fc.tuple(changes, scope)), async (steps) => {
      const files = new Map<string, FakeFile>()
      const { page } = driveWith(files)
      for (const [changes, scope] of steps) {
        for (const [path, file] of changes) file ? files.set(path, file) : files.delete(path)
        const expected = new Map<string, string[]>()
        for (const [path, { text }] of files) {
          if (scope?.some((own) => path.startsWith(own)) ?? true)
            expected.set(text, [...(expected.get(text) ?? []), path.slice(1)].sort())
        }
        const pages = [await page({ scope, limit: 1 })]
        while (pages.at(-1)!.hasMore)
          pages.push(await page({ scope, limit: 1, after: pages.at(-1)!.items[0] }))
        const items = pages.flatMap((each) => each.items)
        const tiles = tilesOf({ items }).map((paths) => paths.sort())
        expect(tiles.sort()).toEqual([...expected.values()].sort())
        const years = new Set(items.map(({ sortMs }) => new Date(sortMs).getUTCFullYear()))
        expect(pages[0]).toMatchObject({ count: tiles.length, years: [...years], isPartial: false })
      }
    }),
  )
})

test('a tile shows the best copy, and covers an album that has only the edited one', async () => {
  const { page } = driveWith(
    filesOf({
      '/Album/dated.jpg': { text: 'dated' },
      '/Other/2005-07-04.jpg': { text: 'dated' },
      '/Album/a.jpg': { text: 'a' },
      '/Photos from 2020/a.jpg': { text: 'a' },
      '/Photos from 2020/a(1).jpg': { text: 'a' },
      '/Album/b-edited.jpg': { text: 'edited b' },
      '/Photos from 2020/b.jpg': { text: 'b' },
      '/Trip/b.jpg': { text: 'b' },
      '/Trip/b-edited.jpg': { text: 'edited b' },
      // Each is the other's edited copy.
      '/X/c.jpg': { text: 'c' },
      '/X/c-edited.jpg': { text: 'd' },
      '/Y/d.jpg': { text: 'd' },
      '/Y/d-edited.jpg': { text: 'c' },
      '/Z/empty.jpg': { text: '' },
      '/Z/failed.jpg': { text: '' },
    }),
  )
  const found = await page()
  expect(tilesOf(found)).toEqual([
    ['Photos from 2020/a.jpg', 'Photos from 2020/a(1).jpg', 'Album/a.jpg'],
    ['Trip/b.jpg', 'Photos from 2020/b.jpg', 'Album/b-edited.jpg'],
    ...[['X/c.jpg'], ['Y/d.jpg'], ['Z/empty.jpg'], ['Z/failed.jpg']],
    ['Other/2005-07-04.jpg', 'Album/dated.jpg'],
  ])
  expect(found.count).toBe(7)
})

test('a file is hashed only if its size matches, over several requests, and never cold', async () => {
  const files = filesOf({
    '/a.mp4': { text: 'video' },
    '/b.mp4': { text: 'video', isComposed: true },
    '/c.mp4': { text: 'video', isComposed: true, isCold: true },
    '/d.mp4': { text: 'another size', isComposed: true },
  })
  const { page, read, clock } = driveWith(files, { byteMs: 1000 })
  const pages = [await page(), await page(), await page(), await page()]
  expect(pages.map(({ isPartial }) => isPartial)).toEqual([true, true, false, false])
  expect(tilesOf(pages[3]!)).toEqual([['a.mp4', 'b.mp4'], ['c.mp4'], ['d.mp4']])
  expect(read.join('')).toBe('video')
  files.get('/c.mp4')!.isCold = false
  clock.nowMs += 61_000
  while ((await page()).isPartial);
  expect((await page()).count).toBe(2)
})

test('photos that no longer fit into the index are still shown and counted', async () => {
  const files = filesOf({
    '/a/1.jpg': { text: 'same' },
    '/b/1.jpg': { text: 'same' },
    '/c/1.jpg': { text: 'same', year: 2001 },
  })
  const found = await driveWith(files, { indexedMax: 2 }).page()
  expect(tilesOf(found)).toEqual([['a/1.jpg', 'b/1.jpg'], ['c/1.jpg']])
  expect(found).toMatchObject({ count: 2, years: [2020, 2001], isPartial: false })
})

test('a page ends early if its tiles have many copies', async () => {
  const files = filesOf({ '/a.jpg': { text: 'newest', year: 2021 }, '/z.jpg': { text: 'last' } })
  for (let at = 0; at <= 2000; at++) files.set(`/copy-${at}.jpg`, { text: 'same' })
  const { page } = driveWith(files)
  const first = await page()
  expect([first.items.length, first.hasMore]).toEqual([2, true])
  expect(tilesOf(await page({ after: first.items[1] }))).toEqual([['z.jpg']])
})
