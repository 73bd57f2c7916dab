// @module-tag slow
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { levelDb, openFullyChecked } from '../../src/leveldb/index.js'
import { PageFiles } from '../../src/metadata/replica/page-files.js'
import { PageStore } from '../../src/metadata/replica/page-store.js'
import { StateFetcher } from '../../src/metadata/replica/state-fetcher.js'
import { rangeOf } from '../../src/metadata/state-machine/keys.js'
import {
  cutRule,
  HistoryKey,
  HistoryKeys,
  type NewPage,
  type PageName,
  pagesOfTree,
  rowsOf,
  TreeCursor,
  TreeWalk,
} from '../../src/signed-history/index.js'
import {
  buildTree,
  rowsOfState,
  SECRET,
  type State,
  sortedChanges,
  textOf,
  update,
} from '../signed-history/support.js'
import { tempDir } from '../support/temp.js'
import { generator, seeds } from './random.js'

const cut = cutRule(SECRET, 256)

function contentOf(store: PageStore, root: PageName): [string, string][] {
  return [...rowsOf(new TreeCursor(store, root))].map(([key, value]) => [
    textOf(key),
    textOf(value),
  ])
}

const LEVEL = { writeBufferSize: 2 ** 20, maxFileSize: 2 ** 20, cacheSize: 2 ** 20 }

/** The keys of all pages in the files of a closed store. */
async function pagesIn(path: string): Promise<Uint8Array[]> {
  const files = levelDb(path, LEVEL)
  const keys = await files.keys(rangeOf('p/')).all()
  await files.close()
  return keys
}

const expected = (state: State) =>
  rowsOfState(state).map(([key, value]) => [textOf(key), textOf(value)])

test('page store: versions can be removed in any order, and the others stay intact', async () => {
  for (const seed of seeds(4)) {
    const random = generator(seed)
    const path = await tempDir()
    let store = await PageStore.open(path)
    const state: State = new Map()
    // Few keys and values, so that earlier pages often come back.
    const changeSome = () => {
      const changes = new Map<string, string | undefined>()
      for (let left = 1 + random(20); left > 0; left--) {
        changes.set(`key ${random(60)}`, random(3) === 0 ? undefined : 'value'.repeat(random(3)))
      }
      for (const [key, value] of changes) {
        if (value === undefined) state.delete(key)
        else state.set(key, value)
      }
      return sortedChanges(changes)
    }
    changeSome()
    const first = buildTree(cut, rowsOfState(state))
    const pages = [...first.pages].map(([name, bytes]) => ({ name, bytes }))
    await store.addPages(1, pages)
    await store.add(1, { root: first.root, added: new Map(), removed: new Set() })
    const kept = new Map([[1, new Map(state)]])
    for (let index = 2; index < 30; index++) {
      if (random(3) > 0) {
        const result = update(store, cut, store.versions.at(-1)!.root, changeSome())
        await store.add(index, result)
        kept.set(index, new Map(state))
      } else if (store.versions.length > 1) {
        const { index: old } = store.versions[random(store.versions.length - 1)]!
        await store.remove(old)
        kept.delete(old)
      }
      if (random(10) === 0) {
        await store.close()
        store = await PageStore.open(path)
      }
      expect(store.versions.map((version) => version.index)).toEqual([...kept.keys()])
      const { index: any, root } = store.versions[random(store.versions.length)]!
      expect(contentOf(store, root), `seed ${seed}`).toEqual(expected(kept.get(any)!))
    }
    for (const { index, root } of store.versions) {
      expect(contentOf(store, root), `seed ${seed}`).toEqual(expected(kept.get(index)!))
    }
    // With one version left, only its pages are left.
    for (const { index } of store.versions.slice(0, -1)) await store.remove(index)
    const { root } = store.versions[0]!
    const names = [...buildTree(cut, rowsOfState(state)).pages.keys()].sort()
    expect(root).toBe(buildTree(cut, rowsOfState(state)).root)
    expect((await store.names()).sort()).toEqual(names)
    await store.close()
  }
})

test('page store: an interrupted first version leaves nothing behind', async () => {
  const path = await tempDir()
  const { pages, root } = buildTree(cut, rowsOfState(new Map([['a', 'b']])))
  const store = await PageStore.open(path)
  await store.addPages(1, [{ name: root, bytes: pages.get(root)! }])
  expect(store.get(root)).toBeDefined()
  await store.close()
  const opened = await PageStore.open(path)
  expect(opened.get(root)).toBeUndefined()
  expect(await opened.names()).toEqual([])
  await opened.close()
})

test('page store: a repeatedly interrupted new member gets an older state, and no page is leaked', async () => {
  const stateOf = (value: string): State =>
    new Map(Array.from({ length: 600 }, (_, n) => [`key ${n}`, value.repeat(100)]))
  const [older, current] = ['a', 'b'].map((value) => buildTree(cut, rowsOfState(stateOf(value))))
  const store = await PageStore.open(await tempDir())
  const pages = [...current!.pages].map(([name, bytes]) => ({ name, bytes }))
  await store.addPages(4, pages.slice(0, 50))
  await store.addPages(5, pages)
  await store.add(5, { root: current!.root, added: new Map(), removed: new Set() })

  const fetcher = new StateFetcher([
    {
      canAsk: true,
      fetch: async (names) => names.map((name) => ({ name, bytes: older!.pages.get(name)! })),
    },
  ])
  const pace = () => Promise.reject(new Error('a new block'))
  for (let left = older!.pages.size; left > 0 && store.versions.length === 1; left--) {
    await fetcher.fetch(store, { index: 1, root: older!.root }, { pace }).catch(() => {})
  }
  expect(store.versions.map(({ index }) => index)).toEqual([1, 5])
  expect(contentOf(store, older!.root)).toEqual(expected(stateOf('a')))

  await store.add(6, update(store, cut, current!.root, sortedChanges(new Map(stateOf('c')))))
  for (const index of [1, 5]) await store.remove(index)
  const last = buildTree(cut, rowsOfState(stateOf('c')))
  expect((await store.names()).sort()).toEqual([...last.pages.keys()].sort())
  await store.close()
})

test('page store: pages that no version needs are deleted', async () => {
  const path = await tempDir()
  const store = await PageStore.open(path)
  const state: State = new Map()
  const change = (value: string) => {
    for (let n = 0; n < 1200; n++) state.set(`key ${n}`, value.repeat(100))
    return sortedChanges(new Map(state))
  }
  change('a')
  const first = buildTree(cut, rowsOfState(state))
  const pages = [...first.pages].map(([name, bytes]) => ({ name, bytes }))
  // Fewer than 1,000 free pages are never deleted.
  expect(pages.length).toBeGreaterThan(400)
  await store.addPages(1, pages)
  await store.add(1, { root: first.root, added: new Map(), removed: new Set() })
  // Each version has as many pages as the first, and shares none with it.
  for (const [n, value] of ['b', 'c', 'd'].entries()) {
    await store.add(n + 2, update(store, cut, store.versions[0]!.root, change(value)))
    await store.remove(n + 1)
  }
  expect(contentOf(store, store.versions[0]!.root)).toEqual(expected(state))
  await store.close()
  expect(await pagesIn(path)).toHaveLength(pages.length)
})

test('page store: versions can be inserted between others, and all stay intact', async () => {
  for (const seed of seeds(6)) {
    const random = generator(seed)
    const all: { root: PageName; pages: Map<PageName, Uint8Array>; state: State }[] = []
    const state: State = new Map()
    for (let left = 12; left > 0; left--) {
      for (let some = 1 + random(20); some > 0; some--) {
        const key = `key ${random(60)}`
        if (random(3) === 0) state.delete(key)
        else state.set(key, 'value'.repeat(random(3)))
      }
      all.push({ ...buildTree(cut, rowsOfState(state)), state: new Map(state) })
    }
    const newest = all.length
    const store = await PageStore.open(tempDir())
    const { root, pages } = all[newest - 1]!
    await store.addPages(
      newest,
      [...pages].map(([name, bytes]) => ({ name, bytes })),
    )
    await store.add(newest, { root, added: new Map(), removed: new Set() })

    const fetched = (index: number) => {
      const { root, pages } = all[index - 1]!
      const before = store.versions.findLast((version) => version.index < index)
      const after = store.versions.find((version) => version.index > index)!
      const isIn = [before, after].map((version) => version && pagesOfTree(store, version.root))
      const walk = new TreeWalk(root, (page) => isIn.every((has) => has?.(page) === true))
      const found: NewPage[] = []
      for (let names = walk.next(3); names.length > 0; names = walk.next(3)) {
        for (const name of names) {
          const page = { name, bytes: pages.get(name)! }
          walk.add(name, page.bytes)
          found.push(page)
        }
      }
      return found
    }
    for (let left = 60; left > 0; left--) {
      const index = 1 + random(newest - 1)
      const isStored = store.versions.some((version) => version.index === index)
      if (isStored) await store.remove(index)
      else {
        const found = fetched(index)
        // Sometimes the work is interrupted, and something else happens before it is repeated.
        const some = random(3) === 0 ? random(found.length) : found.length
        await store.addOlderPages(index, found.slice(0, some))
        if (some === found.length) await store.insert({ index, root: all[index - 1]!.root })
      }
      for (const { index, root } of store.versions) {
        expect(contentOf(store, root)).toEqual(expected(all[index - 1]!.state))
      }
    }
    for (const { index } of store.versions) await store.remove(index)
    // No page of the others is left.
    expect(new Set(await store.names())).toEqual(new Set(pages.keys()))
    await store.close()
  }
})

test('page store: once there is a key, no stored data is readable without it', async () => {
  const path = join(tempDir(), 'pages')
  const keys = new HistoryKeys(join(tempDir(), 'keys'))
  const key = new HistoryKey(new Uint8Array(32).fill(7))
  await keys.add(key, async () => {})
  const state: State = new Map(Array.from({ length: 100 }, (_, n) => [`name ${n}`, 'value']))
  const { root, pages } = buildTree(cut, rowsOfState(state))
  let store = await PageStore.open(path, keys)
  await store.addPages(
    1,
    [...pages].map(([name, bytes]) => ({ name, bytes })),
  )
  await store.add(1, { root, added: new Map(), removed: new Set() })
  await store.close()

  // One page is damaged, and others were moved aside earlier.
  const files = levelDb(path, LEVEL)
  const corrupt = Buffer.concat([Buffer.from('p/'), Buffer.from([0, 0, 0, 0, 0, 0, 0, 1])])
  await files.put(corrupt, Uint8Array.of(0xff))
  await files.close()
  mkdirSync(`${path}.damaged`)

  store = await PageStore.open(path, keys)
  await store.encryptWith(key)
  expect(existsSync(`${path}.damaged`)).toBe(false)
  const missing = [...pages.keys()].filter((name) => store.intact(name) === undefined)
  expect(missing).toHaveLength(1)
  expect([...store.corrupt]).toEqual(missing)
  await store.replace(missing.map((name) => ({ name, bytes: pages.get(name)! })))
  expect(contentOf(store, root)).toEqual(expected(state))
  await store.close()
})

test('page files: free pages are deleted one window at a time, and pages in use are kept', async () => {
  const path = tempDir()
  const open = () => PageFiles.open(path, (path, init) => openFullyChecked(path, init, () => {}))
  let files = await open()
  const isUsed = (number: number) => number % 10 === 0 || number <= 500
  const numbers = Array.from({ length: 10_000 }, (_, at) => at + 1)
  await files.write(async (batch) => {
    for (const _ of numbers) batch.addPage(Uint8Array.of(1))
    for (const number of numbers) if (!isUsed(number)) batch.freePage(number)
  })
  const left: number[] = []
  for (const freed of [0, 0, 0, 250, 10_000]) {
    await files.deleteFree(freed, 500)
    left.push(numbers.filter((number) => files.page(number)).length)
    await files.close()
    files = await open()
  }
  // The first window has no free pages. It ends when at most two of three pages are free.
  expect(left).toEqual([10_000, 9550, 9100, 7750, 4150])
  expect(numbers.filter((number) => isUsed(number) && !files.page(number))).toEqual([])
  await files.close()
})
