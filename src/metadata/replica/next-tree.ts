/** Computes the tree of a sealed state incrementally from the previous state's tree. */
import { batches } from '../../base/index.js'
import {
  type CutRule,
  type PageName,
  type PageSource,
  type RowChange,
  rowsOf,
  TreeCursor,
  updateTree,
} from '../../signed-history/index.js'
import {
  bytesOfKey,
  compareKeys,
  type KeyRange,
  type KeyText,
  rangeOf,
  STATE_RANGE,
  type StoredSnapshot,
  textOfKey,
} from '../state-machine/index.js'
import type { ChangedKeys } from './changed-keys.js'
import type { NextVersion, PageStore, SealedVersion } from './page-store.js'
import { sealedRows, sealedValueOf } from './sealed-rows.js'

/**
 * Maximum number of changed rows held in memory at once. The pages for one batch are written before
 * the next batch is applied.
 */
const CHANGES_TOGETHER = 10_000

/** A callback that is invoked after each small unit of work, and may pause to throttle it. */
export type Pace = () => Promise<void> | undefined

export interface SealedState {
  readonly snapshot: StoredSnapshot
  /** The keys that may differ from the previous version, or undefined if they are unknown. */
  readonly changes: ChangedKeys | undefined
}

export interface NextTreeInit {
  pages: PageSource & Pick<PageStore, 'stage'>
  cut: CutRule
  pace: Pace
  changesTogether?: number
}

/**
 * Computes the tree for a newly sealed state. Reads only the keys that have changed since `last`,
 * or the whole state if those are unknown.
 *
 * @throws DATA_LOSS if a page or a record is corrupt
 */
export async function nextTree(
  last: SealedVersion,
  sealed: SealedState,
  { pages, cut, pace, changesTogether = CHANGES_TOGETHER }: NextTreeInit,
): Promise<NextVersion> {
  let { root } = last
  let added: NextVersion['added'] = new Map()
  const staged = new Set<PageName>()
  const removed = new Set<PageName>()
  for await (const changes of batches(changesSince(last, pages, sealed, pace), changesTogether)) {
    if (added.size > 0) await pages.stage(added)
    for (const name of added.keys()) staged.add(name)
    const steps = updateTree(pages, cut, root, changes)
    let step = steps.next()
    for (; !step.done; step = steps.next()) await pace()
    root = step.value.root
    for (const name of step.value.removed) if (!staged.delete(name)) removed.add(name)
    added = new Map([...step.value.added].filter(([name]) => !removed.delete(name)))
  }
  return { root, added, staged, removed }
}

/** Yields the rows that differ from the last stored version, in key order. */
async function* changesSince(
  last: SealedVersion,
  pages: PageSource,
  { snapshot, changes }: SealedState,
  pace: Pace,
): AsyncGenerator<RowChange> {
  const cursor = new TreeCursor(pages, last.root)
  if (changes === undefined) return yield* differences(cursor, snapshot, STATE_RANGE, pace)
  for (const key of changes.sorted()) {
    if (changes.areWhole) yield [bytesOfKey(key), sealedValueOf(snapshot, key)]
    else yield* differences(cursor, snapshot, rangeOf(bytesOfKey(key)), pace)
    await pace()
  }
}

/**
 * Compares a range of rows in the last sealed version with the current state, and adds the keys
 * that differ to `changes`. This ensures that a record that is wrong on one member affects that
 * member's root hash, even if no command has changed it.
 *
 * @param part the key to start at, and the number of rows to compare
 * @returns the first key after the range, or an empty string if the range included the last row
 */
export async function comparePart(
  last: SealedVersion,
  { snapshot, changes }: SealedState & { changes: ChangedKeys },
  part: { from: KeyText; rows: number },
  { pages, pace }: Pick<NextTreeInit, 'pages' | 'pace'>,
): Promise<KeyText> {
  const gte = bytesOfKey(part.from)
  let end: Uint8Array | undefined
  let left = part.rows
  for (const [key] of rowsOf(new TreeCursor(pages, last.root), { gte })) {
    if (left-- === 0) end = key
    if (end !== undefined) break
    await pace()
  }
  const cursor = new TreeCursor(pages, last.root)
  const range = { gte, lt: end ?? STATE_RANGE.lt }
  for await (const [key] of differences(cursor, snapshot, range, pace)) changes.add(textOfKey(key))
  return end === undefined ? '' : textOfKey(end)
}

/** Yields the changes that turn the tree's rows in `range` into the snapshot's rows. */
async function* differences(
  cursor: TreeCursor,
  snapshot: StoredSnapshot,
  range: Pick<KeyRange, 'gte' | 'lt'>,
  pace: Pace,
): AsyncGenerator<RowChange> {
  // Both lists are sorted by key.
  const before = rowsOf(cursor, range)
  let old = before.next().value
  for await (const [key, value] of sealedRows(snapshot, range)) {
    for (; old && compareKeys(old[0], key) < 0; old = before.next().value) {
      yield [old[0], undefined]
      await pace()
    }
    const isSame = old && compareKeys(old[0], key) === 0
    if (!isSame || compareKeys(old![1], value) !== 0) yield [key, value]
    if (isSame) old = before.next().value
    await pace()
  }
  for (; old; old = before.next().value) {
    yield [old[0], undefined]
    await pace()
  }
}
