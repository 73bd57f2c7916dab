/** How much work a timeline takes, on a namespace in memory. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { Timelines, type TimelinesComponents } from '../../src/gateway/thumbnails/timeline.js'
import { SOME_CID } from './fakes.js'

const FOLDERS = 20
const PHOTOS = 10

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
              cid: SOME_CID,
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
  expect((await page()).items[0]?.path).toBe('2019/2019-07-19.jpg')
  expect(listed).toEqual(['/', '/2003'])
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
  const entryOf = (name: string, at: number) =>
    name.endsWith('.jpg')
      ? { ...common, name, kind: 'file', cid: SOME_CID }
      : { ...common, name, kind: 'directory', id: at + 1 }
  const timelines = new Timelines({
    namespace: {
      stat: async () => ({ ...common, path: '/', kind: 'directory', id: 0 }),
      async *list(path: string) {
        listed.push(path)
        yield (path === '/' ? names : ['a.jpg']).map(entryOf)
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
