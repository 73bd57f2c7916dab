// @module-tag full
/**
 * Simulates a crash before and after each write of a sequence of saves, and checks that no
 * acknowledged data is lost.
 */
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import { LevelLogStore, type LogBatch } from '../../src/raft/index.js'
import { LogDatabase } from '../../src/raft/log/database.js'
import { PromisesFile } from '../../src/raft/log/promises-file.js'
import { BOOT, commands, metaAt } from '../support/log-store-suite.js'
import { tempDir } from '../support/temp.js'
import { summary } from './log-crash-child.js'

const MIB = 1024 * 1024

afterEach(() => {
  vi.restoreAllMocks()
})

type Step = LogBatch | { compact: number; term: number }

const large = (index: number) => {
  const data = new Uint8Array(4 * MIB).fill(index)
  return { kind: 'command' as const, index, term: 1, data }
}

/**
 * Votes, replaced entries (including the one that the promises file names), and snapshots before
 * and after the end of the log.
 */
const HISTORY: Step[] = [
  { hardState: { term: 1, vote: 'a:1', commit: 0 }, entries: commands(1, 3, 1), sync: true },
  { entries: [large(4)], sync: true },
  { entries: commands(5, 8, 1), sync: true },
  { hardState: { term: 3, vote: undefined, commit: 2 }, entries: commands(4, 5, 3), sync: true },
  { entries: commands(6, 12, 3), sync: true },
  { hardState: { term: 4, vote: undefined, commit: 6 }, entries: commands(13, 13, 4), sync: true },
  { hardState: { term: 4, vote: 'b:1', commit: 6 }, entries: [], sync: true },
  { compact: 6, term: 3 },
  {
    hardState: { term: 5, vote: undefined, commit: 8 },
    snapshot: { meta: metaAt(8, 4), generation: 1 },
    entries: [],
    sync: true,
  },
  { entries: commands(9, 10, 5), sync: true },
  {
    hardState: { term: 6, vote: 'c:1', commit: 30 },
    snapshot: { meta: metaAt(30, 6), generation: 2 },
    entries: commands(31, 33, 6),
    sync: true,
  },
]

async function play(store: LevelLogStore, step: Step): Promise<void> {
  if ('compact' in step) await store.compact(metaAt(step.compact, step.term), step.compact - 1)
  else await store.save(step)
}

async function stateOf(path: string): Promise<string> {
  const store = new LevelLogStore({}, { path })
  const contents = await store.open(BOOT)
  await store.close()
  return summary(contents)
}

/**
 * Lets this many writes succeed. The next one fails, after writing if `done`, and so do all later
 * ones.
 */
function crashAfter(writes: number, done: boolean): void {
  let count = 0
  const crash = async (write: () => Promise<void>) => {
    if (count++ < writes) return write()
    if (done && count === writes + 1) await write()
    throw new Error('the power is gone')
  }
  const { write: toDatabase } = LogDatabase.prototype
  const { write: toPromises } = PromisesFile.prototype
  vi.spyOn(LogDatabase.prototype, 'write').mockImplementation(function (
    this: LogDatabase,
    ...args
  ) {
    return crash(() => toDatabase.apply(this, args))
  })
  vi.spyOn(PromisesFile.prototype, 'write').mockImplementation(function (
    this: PromisesFile,
    ...args
  ) {
    return crash(() => toPromises.apply(this, args))
  })
}

test('log crash points: after a crash at any write, the log is the old or the new one', async () => {
  const states: string[] = []
  const whole = join(tempDir(), 'raft', 'log')
  for (const step of [undefined, ...HISTORY]) {
    const store = new LevelLogStore({}, { path: whole })
    await store.open(BOOT)
    if (step !== undefined) await play(store, step)
    await store.close()
    states.push(await stateOf(whole))
  }
  expect(states.every((state) => state.includes('false'))).toBe(true)
  let crashes = 0
  for (const done of [false, true]) {
    for (let writes = 0; ; writes++) {
      const path = join(tempDir(), 'raft', 'log')
      const store = new LevelLogStore({}, { path })
      await store.open(BOOT)
      crashAfter(writes, done)
      let reached = 0
      try {
        for (const step of HISTORY) {
          await play(store, step)
          reached++
        }
      } catch {
        crashes++
      }
      await store.close()
      vi.restoreAllMocks()
      const found = await stateOf(path)
      const allowed = [states[reached], states[reached + 1]]
      expect(allowed.includes(found), `${done} ${writes}: ${found}\n${allowed.join('\n')}`).toBe(
        true,
      )
      // No save waits for the deletion of old records, so its failure may not be visible.
      if (reached === HISTORY.length) break
    }
  }
  expect(crashes).toBeGreaterThan(2 * HISTORY.length)
})

test('log crash points: unfinished deletions never remove new records', async () => {
  const path = join(tempDir(), 'raft', 'log')
  const store = new LevelLogStore({}, { path })
  await store.open(BOOT)
  const hardState = { term: 1, vote: 'a:1', commit: 0 }
  await store.save({ hardState, entries: [], sync: true })
  for (let i = 1; i <= 600; i++) await store.save({ entries: commands(i, i, 1), sync: true })
  const boot = { index: 0, term: 0, configuration: BOOT }
  const compacting = store.compact(metaAt(600, 1), 590)
  await store.save({
    entries: [],
    snapshot: { meta: boot, generation: 1 },
    sync: true,
    corrupt: true,
  })
  for (let i = 1; i <= 5; i++) await store.save({ entries: commands(i, i, 1), sync: true })
  await compacting
  await store.close()
  const again = new LevelLogStore({}, { path })
  const { entries } = await again.open(BOOT)
  await again.close()
  expect(entries.map(({ index }) => index)).toEqual([1, 2, 3, 4, 5])
})
