import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { FolderArrival } from '../../src/cli/local/arriving-folder.js'
import { FolderListings } from '../../src/cli/local/folder-listings.js'
import type { Folder, FolderEntry } from '../../src/cli/local/write-folder.js'

const entry = (name: string, kind: string, sizeBytes: number): FolderEntry => ({
  name,
  kind,
  sizeBytes,
  cid: name,
  target: '',
})
const TREE: Record<string, FolderEntry[]> = {
  root: [entry('a', 'file', 10), entry('sub', 'directory', 30), entry('z', 'file', 5)],
  sub: [entry('b', 'file', 10), entry('c', 'file', 20)],
}

/** @param failures how often the listing of the root breaks off after its first entry */
function folderOf(source: string, failures = 0): Folder {
  return {
    source,
    async *entries() {
      for (const each of TREE[source]!) {
        yield each
        if (failures-- > 0) throw new Error('no peer answers')
      }
    },
    folder: ({ cid }) => folderOf(cid),
  }
}

function walk(root: Folder) {
  const names: string[] = []
  const visit = async (folder: Folder) => {
    for await (const each of folder.entries()) {
      if (each.kind === 'directory') await visit(folder.folder(each))
      else names.push(each.name)
    }
  }
  return { names, done: visit(root).then(() => names.push('end')) }
}

test('arriving folder: a file is listed when it is stored, and the listing ends with the fetch', async () => {
  const arrival = new FolderArrival()
  const { names, done } = walk(arrival.of(folderOf('root')))
  for (const [storedBytes, listed] of [
    [0, ''],
    [10, 'a'],
    [20, 'a b'],
    [45, 'a b c z'],
  ] as const) {
    arrival.advance(storedBytes)
    await setImmediate()
    expect(names.join(' ')).toBe(listed)
  }
  arrival.end()
  await done
  expect(names.at(-1)).toBe('end')
})

test('arriving folder: a fetch that fails after the last file still fails the listing', async () => {
  const arrival = new FolderArrival()
  arrival.advance(45)
  const { done } = walk(arrival.of(folderOf('root')))
  await setImmediate()
  arrival.end({ error: new Error('refused') })
  await expect(done).rejects.toThrow('refused')
})

test('arriving folder: a listing is retried even if its failure is noticed after the fetch', async () => {
  const arrival = new FolderArrival()
  const { names, done } = walk(arrival.of(folderOf('root', 1)))
  arrival.end()
  await done
  expect(names).toEqual(['a', 'b', 'c', 'z', 'end'])
})

test('arriving folder: a listing that fails during an outage continues after the fetch', async () => {
  const arrival = new FolderArrival()
  arrival.advance(10)
  const { names, done } = walk(arrival.of(folderOf('root', 1)))
  await setImmediate()
  arrival.end()
  await done
  expect(names).toEqual(['a', 'b', 'c', 'z', 'end'])
})

const TIMEOUT = new Error('timed out')

function listingsOf(mayReadAhead = true) {
  return new FolderListings<Folder, FolderEntry>(new AbortController().signal, {
    mayReadAhead: () => mayReadAhead,
    isMissing: (error) => error === TIMEOUT,
  })
}

/**
 * Walks a distant tree in which each folder of level `n` has `widths[n]` subfolders. All listings
 * that are running end in the same round trip.
 */
async function walkDistant(widths: number[], { failing = '', mayReadAhead = true } = {}) {
  const seen = { trips: 0, listings: 0, paths: [] as string[] }
  let trip: Promise<void> | undefined
  const distant = (source: string, level: number): Folder => ({
    source,
    async *entries() {
      seen.listings++
      trip ??= setImmediate().then(() => {
        seen.trips++
        trip = undefined
      })
      await trip
      yield entry('file', 'file', 1)
      if (source === failing) throw new Error('unreadable')
      for (let i = 0; i < (widths[level] ?? 0); i++) yield entry(`${i}`, 'directory', 1)
    },
    folder: ({ name }) => distant(`${source}/${name}`, level + 1),
  })
  const listings = listingsOf(mayReadAhead)
  const visit = async (parent: Folder) => {
    for await (const { entry, folder } of listings.entries(parent)) {
      seen.paths.push(`${parent.source}/${entry.name}`)
      if (folder) await visit(folder).catch(() => seen.paths.push(`${folder.source} failed`))
    }
  }
  await visit(distant('root', 0))
  listings.close()
  return seen
}

test.each([
  [[50], 3],
  [[8, 8, 8], 22],
  [[1, 2500], 85],
])('listings: folders of the widths %j take at most %i round trips', async (widths, tripsMax) => {
  const serial = await walkDistant(widths, { mayReadAhead: false })
  expect(serial.trips).toBe(serial.listings)
  const { paths, trips, listings } = await walkDistant(widths)
  expect(paths).toEqual(serial.paths)
  expect(trips).toBeLessThanOrEqual(tripsMax)
  // Only a large folder is listed twice.
  expect(listings).toBeLessThanOrEqual(serial.listings + 1)
})

test('listings: only a few thousand folders of an endless tree are listed ahead', async () => {
  let listed = 0
  const endless: Folder = {
    source: 'root',
    async *entries() {
      // Ends the test if nothing else does.
      if (++listed < 50_000) yield* ['a', 'b'].map((name) => entry(name, 'directory', 1))
    },
    folder: () => ({ ...endless }),
  }
  const listings = listingsOf()
  await listings.entries(endless).next()
  await setImmediate()
  listings.close()
  expect(listed).toBeGreaterThan(1000)
  expect(listed).toBeLessThan(4096)
})

test('listings: a folder that fails does so in its turn, and the others are still listed ahead', async () => {
  const failing = 'root/3'
  const { paths, trips } = await walkDistant([100], { failing })
  expect(paths).toEqual((await walkDistant([100], { failing, mayReadAhead: false })).paths)
  expect(paths).toContain('root/3/file')
  expect(trips).toBeLessThanOrEqual(6)
})

test('listings: long symlink targets count towards the limit of the read-ahead', async () => {
  let listed = 0
  const link = { ...entry('link', 'symlink', 0), target: 'x'.repeat(4000) }
  const endless: Folder = {
    source: 'root',
    async *entries() {
      listed++
      yield* [entry('below', 'directory', 1), ...Array<FolderEntry>(500).fill(link)]
    },
    folder: () => ({ ...endless }),
  }
  const listings = listingsOf()
  await listings.entries(endless).next()
  await setImmediate()
  listings.close()
  expect(listed).toBe(3)
})

test.each([
  [0, 1],
  [60_000, 2],
])(
  'listings: a folder that timed out %i ms before its turn is listed %i times',
  async (laterMs, times) => {
    let nowMs = 0
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => nowMs)
    onTestFinished(() => clock.mockRestore())
    let listed = 0
    const missing: Folder = {
      source: 'missing',
      async *entries() {
        listed++
        yield entry('first', 'file', 1)
        nowMs += 30_000
        throw TIMEOUT
      },
      folder: () => missing,
    }
    const root: Folder = {
      source: 'root',
      async *entries() {
        yield entry('missing', 'directory', 1)
      },
      folder: () => missing,
    }
    const listings = listingsOf()
    await listings.entries(root).next()
    await setImmediate()
    nowMs += laterMs
    const entries = listings.entries(missing)
    expect((await entries.next()).value).toMatchObject({ entry: { name: 'first' } })
    await expect(entries.next()).rejects.toBe(TIMEOUT)
    listings.close()
    expect(listed).toBe(times)
  },
)
