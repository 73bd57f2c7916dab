/**
 * Simulates a power failure right after a save was acknowledged: everything that was not synced is
 * lost. Tests that kill a process can't show this, because the kernel keeps what the process wrote.
 */
import { cp, type FileHandle, open, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Level } from 'level'
import { afterEach, expect, test, vi } from 'vitest'
import { LevelLogStore, type LogBatch } from '../../src/raft/index.js'
import { BOOT, commands, metaAt } from '../support/log-store-suite.js'
import { tempDir } from '../support/temp.js'
import { summary } from './log-crash-child.js'

afterEach(() => {
  vi.restoreAllMocks()
})

type Syncs = { sync?: boolean }
interface LevelInternals {
  _put(key: Uint8Array, value: Uint8Array, options: Syncs): Promise<void>
  _batch(operations: unknown[], options: Syncs): Promise<void>
  _chainedBatch(): { _write(options: Syncs): Promise<void> }
}

/** Single records, chained batches and large batches; a vote, replaced entries and a snapshot. */
const HISTORY: LogBatch[] = [
  { hardState: { term: 1, vote: 'a:1', commit: 0 }, entries: commands(1, 3, 1), sync: true },
  { entries: commands(4, 5, 1), sync: true },
  { hardState: { term: 2, vote: 'b:1', commit: 2 }, entries: [], sync: true },
  { entries: commands(4, 9, 2), sync: true },
  {
    entries: [{ kind: 'command', index: 10, term: 2, data: new Uint8Array(200_000) }],
    sync: true,
  },
  { entries: [], snapshot: { meta: metaAt(20, 2), generation: 1 }, sync: true },
]

/** Calls `database` or `file` after each sync of the database or of the promises file. */
async function watchSyncs(database: () => Promise<void>, file: () => Promise<void>) {
  const level = Level.prototype as unknown as LevelInternals
  const { _put, _batch, _chainedBatch } = level
  const after = async (written: Promise<void>, { sync }: Syncs) => {
    await written
    if (sync) await database()
  }
  vi.spyOn(level, '_put').mockImplementation(function (this: LevelInternals, key, value, options) {
    return after(_put.call(this, key, value, options), options)
  })
  vi.spyOn(level, '_batch').mockImplementation(function (this: LevelInternals, all, options) {
    return after(_batch.call(this, all, options), options)
  })
  vi.spyOn(level, '_chainedBatch').mockImplementation(function (this: LevelInternals) {
    const batch = _chainedBatch.call(this)
    const write = batch._write.bind(batch)
    batch._write = (options) => after(write(options), options)
    return batch
  })
  const some = await open(import.meta.filename)
  const handle = Object.getPrototypeOf(some) as FileHandle
  await some.close()
  const { datasync } = handle
  vi.spyOn(handle, 'datasync').mockImplementation(async function (this: FileHandle) {
    await datasync.call(this)
    await file()
  })
}

async function stateOf(path: string): Promise<string> {
  const store = new LevelLogStore({}, { path })
  const contents = await store.open(BOOT)
  await store.close()
  return summary(contents)
}

/**
 * Simulates a power failure after each save.
 *
 * @param ignored syncs of this part never reach the disk: a deliberate bug
 * @returns the number of the save that was lost; undefined when all were kept
 */
async function lostSave(ignored?: 'database' | 'promises'): Promise<number | undefined> {
  const folder = tempDir()
  const path = join(folder, 'log')
  const disk = join(folder, 'disk')
  const keep = async (name: string) => {
    await rm(join(disk, name), { recursive: true, force: true })
    await cp(join(folder, name), join(disk, name), { recursive: true })
  }
  await watchSyncs(
    async () => {
      if (ignored !== 'database') await keep('log')
    },
    async () => {
      if (ignored !== 'promises') await keep('log.promises')
    },
  )
  const store = new LevelLogStore({}, { path })
  await store.open(BOOT)
  await keep('log')
  await keep('log.promises')
  let lost: number | undefined
  for (const [at, batch] of HISTORY.entries()) {
    await store.save(batch)
    const written = join(folder, `written-${at}`)
    const left = join(folder, `left-${at}`)
    await cp(path, join(written, 'log'), { recursive: true })
    await cp(`${path}.promises`, join(written, 'log.promises'))
    await cp(disk, left, { recursive: true })
    // The third slot is only a hint, and is never synced.
    const promises = async (of: string) =>
      (await readFile(join(of, 'log.promises'))).toString('latin1', 0, 4096 + 512)
    const samePromises = (await promises(left)) === (await promises(written))
    const same = (await stateOf(join(left, 'log'))) === (await stateOf(join(written, 'log')))
    if (samePromises && same) continue
    lost = at
    break
  }
  vi.restoreAllMocks()
  await store.close()
  return lost
}

test('log power: acknowledged entries survive a power cut', async () => {
  expect(await lostSave()).toBeUndefined()
})

test('log power: a database or file that is never synced is detected', async () => {
  expect(await lostSave('database')).toBe(0)
  expect(await lostSave('promises')).toBe(0)
})
