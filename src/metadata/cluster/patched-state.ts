/**
 * Builds a best-effort state for `salvage` when the state is corrupt and has no usable checkpoint.
 * The result may list deleted files and miss new ones, so it is only suitable for copying files
 * out. No replica ever runs on it.
 */
import { join } from 'node:path'
import { batches, DpsError, toDpsError } from '../../base/index.js'
import { type Losses, linkedCopy, readableRows } from '../../leveldb/index.js'
import type { Configuration } from '../../raft/index.js'
import { type HistoryKeys, rowsOf, TreeCursor } from '../../signed-history/index.js'
import { directoryKey, pathAt } from '../namespace/index.js'
import { PAGES_DIRECTORY, PageStore } from '../replica/index.js'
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
} from '../state-machine/index.js'

const ROWS_AT_ONCE = 1000
/** Maximum number of folders that a report lists. */
const FOLDERS_MAX = 20
const EVERYTHING = { first: Buffer.from(STATE_RANGE.gte), last: Buffer.from(STATE_RANGE.lt) }

export interface PatchInit {
  /** Path of the node's `raft/` directory. It is never written to. */
  raft: string
  /** Path of a copy of the node's state directory. It does not have to exist. */
  state: string
  /** Path of a new directory, to which the result is written as generation 0. */
  to: string
  boot: Configuration
  keys(): HistoryKeys
}

/**
 * Copies the readable rows of a corrupt state, and fills the lost key ranges from the newest sealed
 * state in the history.
 *
 * @returns what was lost. If it contains no ranges, the result is an earlier but complete state
 * @throws DATA_LOSS if neither the state nor the history has any readable rows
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
    if (rows === 0) throw new DpsError('DATA_LOSS', 'there is no sealed history to fall back on')
    if (store.get(MARK_KEY) === undefined) {
      const value = withChecksum(MARK_KEY, encodeMark(bootMark(boot)))
      await store.write([{ key: MARK_KEY, value }])
    }
    return losses
  } finally {
    await store.close()
  }
}

/**
 * Fills the lost key ranges with rows from the newest sealed state. If the history is corrupt too,
 * it adds as many rows as it can read.
 *
 * @returns the number of rows added
 */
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

/**
 * Returns the paths of the folders that have entries in the given key ranges. If there are more
 * than `FOLDERS_MAX`, a final item, "other folders", stands for the rest.
 */
export async function foldersIn(view: View, ranges: Losses['ranges']): Promise<string[]> {
  const entries = rangeOf(PREFIX.entries)
  // An entry's key contains its folder's id right after the prefix. Range bounds may be shorter, so
  // pad them.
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
