/**
 * The script of `memory.test.ts`. It gets a folder for its database, and prints its figures as
 * JSON.
 */
import { createHash } from 'node:crypto'
import { getHeapStatistics } from 'node:v8'
import { systemClock } from '../../src/base/index.js'
import { PairDatabase } from '../../src/sync/adapters/index.js'
import { PathFilter } from '../../src/sync/engine/filter.js'
import { type DiskStat, LocalFolder, type SyncDisk } from '../../src/sync/engine/index.js'
import { LocalScan } from '../../src/sync/engine/local-scan.js'
import { PairState } from '../../src/sync/engine/state.js'
import { changed, planSync, recordAction } from '../../src/sync/plan/index.js'
import { RULES } from './trees.js'

/** A `Map` has room for a power of two. This is as full as one with 200,000. */
const FILES = 50_000
const TRAITS = { foldsCase: false, foldsUnicode: false, hasModes: true, refusesSymbols: false }

/** @returns a function that tells the bytes for each file by which the heap has grown since */
function heapMeter(): () => number {
  const usedBytes = () => {
    gc!()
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
  const disk: Partial<SyncDisk> = {
    stat,
    names,
    watch() {},
    layout: () => ({ type: 0, blocks: 0, branches: [] }),
    mountPoints: () => new Set(),
  }
  const local = new LocalFolder(disk as SyncDisk, systemClock)
  const filter = new PathFilter('', { only: [], except: [] })
  const transfers = { defersChange: () => false }
  const scanning = new LocalScan({ tree, local, filter, traits: TRAITS, transfers }, {})
  await scanning.collect(new Map([[tree.root, true]]))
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

const store = await PairDatabase.open(process.argv[2]!)
const state = new PairState({ marker: '', revision: 1, traits: TRAITS, recentLosses: [] })
const bytes = heapMeter()
await scan(state)
await state.save(store, 'scanned')
const plans = [planSync(state.tree, RULES)]
const planned = bytes()
const pending = plans.pop()!.pending.items

uploadAll(state)
await state.save(store, 'uploaded')
const uploaded = bytes()

const loadedBytes = heapMeter()
const again = (await PairState.load(store))!
await store.close()
const loaded = loadedBytes()

const scanBytes = heapMeter()
let scanning = Number.NaN
await scan(again, () => {
  scanning = scanBytes()
})
const counts = [pending, ...[state, again].flatMap(({ tree }) => [tree.files, tree.unsettled.size])]
console.log(JSON.stringify({ planned, uploaded, loaded, scanning, counts }))
