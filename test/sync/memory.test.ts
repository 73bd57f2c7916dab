/** What a pair keeps in memory for each file, in bytes of the heap after a full collection. */
import { createHash } from 'node:crypto'
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { systemClock } from '../../src/base/index.js'
import { PairDatabase } from '../../src/sync/adapters/index.js'
import { PathFilter } from '../../src/sync/engine/filter.js'
import { type DiskStat, LocalFolder, type SyncDisk } from '../../src/sync/engine/index.js'
import { LocalScan } from '../../src/sync/engine/local-scan.js'
import { PairState } from '../../src/sync/engine/state.js'
import { changed, planSync, recordAction, SyncItem } from '../../src/sync/plan/index.js'
import { ItemsById } from '../../src/sync/plan/items-by-id.js'
import { tempDir } from '../support/temp.js'
import { RULES } from './trees.js'

/** A `Map` has room for a power of two. This is as full as one with 200,000. */
const FILES = 50_000
const TRAITS = { foldsCase: false, foldsUnicode: false, hasModes: true, refusesSymbols: false }

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

/** @returns a function that tells the bytes for each file by which the heap has grown since */
function heapMeter(): () => number {
  const usedBytes = () => {
    collect()
    return getHeapStatistics().used_heap_size
  }
  const before = usedBytes()
  return () => (usedBytes() - before) / FILES
}

/** Scans one folder with all files, on a disk that takes no memory. */
async function scan({ tree }: PairState, onLastFile = () => {}): Promise<void> {
  const stat = (path: string): DiskStat => {
    const number = path === '' ? -1 : Number(path.slice(5, -4))
    if (number === FILES - 1) onLastFile()
    const timeMs = 1.7e12 + number + 0.5
    return {
      kind: path === '' ? 'folder' : 'file',
      device: 1,
      inode: number + 2,
      // One large number must not make all items larger.
      sizeBytes: number === 0 ? 2 ** 40 : 100,
      mode: 0o644,
      mtimeMs: timeMs,
      ctimeMs: timeMs,
      birthtimeMs: timeMs,
    }
  }
  const names = () => Array.from({ length: FILES }, (_, at) => ['file-', at, '.txt'].join(''))
  const disk: Partial<SyncDisk> = { stat, names, watch() {}, mountPoints: () => new Set() }
  const local = new LocalFolder(disk as SyncDisk, systemClock)
  const filter = new PathFilter('', { only: [], except: [] })
  const transfers = { defersChange: () => false }
  const scanning = new LocalScan({ tree, local, filter, traits: TRAITS, transfers }, {})
  await scanning.look(new Map([[tree.root, true]]))
  scanning.apply()
}

function uploadAll({ tree }: PairState): void {
  while (tree.unsettled.size > 0) {
    for (const action of planSync(tree, RULES).actions) {
      const { item } = action
      const content = createHash('sha256').update(item.local!.name).digest('base64')
      tree.set(item, 'local', changed(item.local!, { content }))
      recordAction(tree, action)
      tree.setVersion(item, item.key, 1)
    }
  }
}

test('a file takes less than 400 bytes before and after its upload and after a start, and a scan adds little', async () => {
  const store = await PairDatabase.open(tempDir())
  const state = new PairState({ marker: '', revision: 1, traits: TRAITS, recentLosses: [] })
  const bytes = heapMeter()
  await scan(state)
  await state.save(store, 'scanned')
  const plans = [planSync(state.tree, RULES)]
  expect(bytes()).toBeLessThan(375)
  expect(plans.pop()!.pending.items).toBe(FILES)

  uploadAll(state)
  await state.save(store, 'uploaded')
  expect(bytes()).toBeLessThan(400)

  const loadedBytes = heapMeter()
  const loaded = (await PairState.load(store))!
  await store.close()
  expect(loadedBytes()).toBeLessThan(400)

  const scanBytes = heapMeter()
  let whileScanning = Number.NaN
  await scan(loaded, () => {
    whileScanning = scanBytes()
  })
  expect(whileScanning).toBeLessThan(130)
  for (const { tree } of [state, loaded])
    expect([tree.files, tree.unsettled.size]).toEqual([FILES, 0])
})

test('the table of ids behaves like a map', () => {
  const step = fc.tuple(fc.nat(39), fc.option(fc.nat(59), { freq: 3 }))
  const property = fc.property(fc.array(step, { size: 'large' }), (steps) => {
    const items = Array.from({ length: 40 }, (_, key) => new SyncItem(key, false))
    const [table, map] = [new ItemsById(), new Map<number, number>()]
    for (const [key, id] of steps) {
      const item = items[key]!
      table.delete(item)
      if (map.get(item.id) === key) map.delete(item.id)
      if (id === null) continue
      item.id = id
      table.add(item)
      map.set(id, key)
    }
    const ids = Array.from({ length: 61 }, (_, at) => at - 1)
    expect(ids.map((id) => table.get(id)?.key)).toEqual(ids.map((id) => map.get(id)))
  })
  fc.assert(property, { numRuns: 30 })
})
