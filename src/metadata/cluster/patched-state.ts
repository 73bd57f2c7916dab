/**
 * Builds the best state that a salvage can get if the state is corrupt and has no usable checkpoint. The result may list
 * deleted files and miss new ones, so it is only good for copying files out. No replica ever runs on it.
 */
import { join } from 'node:path'
import { batches, DpsError, toDpsError } from '../../base/index.js'
import { type HistoryKeys, rowsOf, TreeCursor } from '../../chain/index.js'
import { type Losses, linkedCopy, readableRows } from '../../leveldb/index.js'
import type { Configuration } from '../../raft/index.js'
import {
  bootMark,
  bytesOfKey,
  compareKeys,
  encodeMark,
  keyAfter,
  LevelStateStore,
  MARK_KEY,
  PREFIX,
  rangeOf,
  readU64,
  STATE_RANGE,
  type StateGeneration,
  type View,
  withChecksum,
} from '../machine/index.js'
import { directoryKey, pathAt } from '../namespace/index.js'
import { PAGES_DIRECTORY, PageStore } from '../replica/index.js'

const ROWS_AT_ONCE = 1000
/** The number of folders that a report names. */
const FOLDERS_MAX = 20
const EVERYTHING = { first: Buffer.from(STATE_RANGE.gte), last: Buffer.from(STATE_RANGE.lt) }

export interface PatchInit {
  /** The directory `raft/` of the node, which is only read. */
  raft: string
  /** A copy of the folder of its state. It need not exist. */
  state: string
  /** A new folder. It gets the result as generation 0. */
  to: string
  boot: Configuration
  keys(): HistoryKeys
}

/**
 * Copies the readable rows of a state, and fills the ranges that are lost from the newest sealed state of the history.
 *
 * @returns what was lost. Without any ranges, the result is an earlier state without holes
 * @throws DATA_LOSS if neither has any rows
 */
export async function patchState({ raft, state, to, boot, keys }: PatchInit): Promise<Losses> {
  const losses: Losses = { ranges: [], logs: [] }
  const store = await new LevelStateStore(to).open(0)
  try {
    let rows = 0
    const readable = readableRows(state, losses, { stopsAtGap: true })
    for await (const batch of batches(readable, ROWS_AT_ONCE)) {
      await store.write(batch.map(([key, value]) => ({ key, value })))
      rows += batch.length
    }
    if (rows === 0) losses.ranges = [EVERYTHING]
    if (losses.ranges.length > 0)
      rows += await addSealedRows(store, losses, { raft, scratch: join(to, PAGES_DIRECTORY), keys })
    if (rows === 0) throw new DpsError('DATA_LOSS', 'it has no sealed history either')
    if (store.get(MARK_KEY) === undefined) {
      const value = withChecksum(MARK_KEY, encodeMark(bootMark(boot)))
      await store.write([{ key: MARK_KEY, value }])
    }
    return losses
  } finally {
    await store.close()
  }
}

/** @returns the number of rows that were added. A history that is corrupt too adds what it can */
async function addSealedRows(
  store: StateGeneration,
  { ranges }: Losses,
  { raft, scratch, keys }: Pick<PatchInit, 'raft' | 'keys'> & { scratch: string },
): Promise<number> {
  let rows = 0
  let pages: PageStore | undefined
  try {
    for (const folder of ['', 'index'])
      await linkedCopy(join(raft, PAGES_DIRECTORY, folder), join(scratch, folder))
    pages = await PageStore.open(scratch, keys())
    const newest = pages.versions.at(-1)
    for (const { first, last } of newest ? ranges : []) {
      const sealed = rowsOf(new TreeCursor(pages, newest!.root), { gte: first, lt: keyAfter(last) })
      for await (const batch of batches(sealed, ROWS_AT_ONCE)) {
        const lost = batch.filter(([key]) => store.get(key) === undefined)
        await store.write(lost.map(([key, value]) => ({ key, value: withChecksum(key, value) })))
        rows += lost.length
      }
    }
  } catch (error) {
    const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT'
    const isUnreadable = ['DATA_LOSS', 'FAILED_PRECONDITION'].includes(toDpsError(error).code)
    if (!isMissing && !isUnreadable) throw error
  } finally {
    await pages?.close()
  }
  return rows
}

/** The paths of the folders that have entries in these ranges. After the first few, the last item stands for the others. */
export async function foldersIn(view: View, ranges: Losses['ranges']): Promise<string[]> {
  const entries = rangeOf(PREFIX.entries)
  // An entry's key has the number of its folder after the prefix. The bounds of a range may be shorter.
  const folderOf = (key: Uint8Array) =>
    Math.min(Number.MAX_SAFE_INTEGER - 1, readU64(Buffer.concat([key], 10), PREFIX.entries.length))
  const paths = new Set<string>()
  for (const { first, last } of ranges) {
    if (compareKeys(last, entries.gte) < 0 || compareKeys(first, entries.lt) >= 0) continue
    const from = compareKeys(first, entries.gte) <= 0 ? 0 : folderOf(first)
    const to = compareKeys(last, entries.lt) >= 0 ? Number.MAX_SAFE_INTEGER - 1 : folderOf(last)
    if (from === 0) paths.add('/')
    const range = { gte: bytesOfKey(directoryKey(from)), lt: bytesOfKey(directoryKey(to + 1)) }
    for await (const rows of view.range({ ...range, limit: FOLDERS_MAX + 1 })) {
      for (const [key] of rows) {
        const directoryId = readU64(key, PREFIX.directories.length)
        const path = pathAt(view, { directoryId, names: [] })
        if (path) paths.add(path)
      }
    }
  }
  const named = [...paths].slice(0, FOLDERS_MAX)
  return paths.size > FOLDERS_MAX ? [...named, 'other folders'] : named
}
