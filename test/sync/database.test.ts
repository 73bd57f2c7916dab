/**
 * The database of a pair: large writes, which go through its journal, and the verification before
 * it is opened.
 */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import * as base from '../../src/base/index.js'
import * as batches from '../../src/leveldb/write-batch.js'
import { PairDatabase } from '../../src/sync/adapters/index.js'
import { eventually, tempDir } from '../support/temp.js'

const { writeBatch } = batches
const KEYS = Array.from({ length: 1000 }, (_, at) => String(1000 + at))
/** Four pages. */
const LARGE = KEYS.map((key): [string, string] => [key, `"é\n${key}`.padEnd(1000)])
const BEFORE: [string, string][] = [['old', 'old']]

afterEach(() => void vi.restoreAllMocks())

/**
 * Replaces the content of a new database by a large write, of which only so many batches succeed.
 */
async function writeLarge(succeeding: number) {
  const path = tempDir()
  const database = await PairDatabase.open(path)
  await database.write(BEFORE)
  const sizes: number[] = []
  const spy = vi.spyOn(batches, 'writeBatch').mockImplementation((db, operations, options) => {
    if (sizes.push(operations.length) <= succeeding) return writeBatch(db, operations, options)
    return Promise.reject(new Error('no space left on device'))
  })
  const error = await database.write([...LARGE, ['old', undefined]]).catch(({ code }) => code)
  spy.mockRestore()
  // A later write must not be overwritten when the large one is completed.
  if (error) await expect(database.write(BEFORE)).rejects.toMatchObject({ code: error })
  await database.close()
  return { path, error, sizes }
}

async function recordsAt(path: string): Promise<[string, string][]> {
  const database = await PairDatabase.open(path)
  const records: [string, string][] = []
  for await (const page of database.records()) records.push(...page)
  await database.close()
  expect(fs.readdirSync(path)).not.toContain('journal')
  return records
}

test('a large write reaches LevelDB in small batches', async () => {
  const { path, error, sizes } = await writeLarge(Infinity)
  expect(error).toBeUndefined()
  expect(Math.max(...sizes)).toBeLessThan(300)
  expect(await recordsAt(path)).toEqual(LARGE)
})

test.for([0, 1, 2, 4, 5])('a large write interrupted after %i batches is atomic', async (n) => {
  const { path, error } = await writeLarge(n)
  expect(error).toBe('RESOURCE_EXHAUSTED')
  expect(await recordsAt(path)).toEqual(n === 0 ? BEFORE : LARGE)
})

test.for<[string, (path: string) => void]>([
  ['missing', (path) => fs.rmSync(path)],
  ['cut off', (path) => fs.truncateSync(path, 600_000)],
  [
    'changed',
    (path) => fs.writeFileSync(path, fs.readFileSync(path, 'utf8').replace('1999', '1998')),
  ],
])('a database with a partial write is replaced if its journal is %s', async ([, damage]) => {
  const { path } = await writeLarge(2)
  damage(join(path, 'journal'))
  expect(await recordsAt(path)).toEqual([])
})

const VALUE = 'a value in which one bit flips'

/**
 * Creates a database that has {@link VALUE} in its log, or in a table. @returns a function that
 * flips a bit inside the value
 */
async function withValueIn(path: string, extension: '.log' | '.ldb'): Promise<() => void> {
  const database = await PairDatabase.open(path)
  await database.write([['first', VALUE]])
  await database.write(BEFORE)
  await database.close()
  // Opening turns the log into a table.
  if (extension === '.ldb') await recordsAt(path)
  return () => {
    const file = join(
      path,
      fs
        .readdirSync(path)
        .sort()
        .findLast((name) => name.endsWith(extension))!,
    )
    const bytes = fs.readFileSync(file)
    expect(bytes.includes(VALUE)).toBe(true)
    bytes[bytes.indexOf(VALUE)]! ^= 1
    fs.writeFileSync(file, bytes)
  }
}

test.for(['.log', '.ldb'] as const)(
  'a database with a flipped bit in a %s file is replaced',
  async (extension) => {
    const path = tempDir()
    const database = await PairDatabase.open(path)
    await database.write([['earlier', 'earlier']])
    await database.close()
    const flip = await withValueIn(path, extension)
    flip()
    expect(await recordsAt(path)).toEqual([])
  },
)

test('a corrupt database is replaced only after its current user has closed it', async () => {
  const path = tempDir()
  const flip = await withValueIn(path, '.ldb')
  const holder = await PairDatabase.open(path)
  flip()
  const waits = vi.fn()
  const waiting = PairDatabase.open(path, { onWait: waits })
  await eventually('it waits', () => waits.mock.calls.length > 0)
  expect(fs.readdirSync(path).filter((name) => name.endsWith('.ldb'))).toHaveLength(1)
  await holder.close()
  const database = await waiting
  expect(await database.get('old')).toBeUndefined()
  await database.close()
})

test('a process that waits for the database tries less and less often', async () => {
  const path = tempDir()
  const holder = await PairDatabase.open(path)
  const timers = vi.spyOn(base, 'delay').mockResolvedValue()
  const waiting = PairDatabase.open(path)
  await eventually('it waits', () => timers.mock.calls.length >= 7)
  await holder.close()
  await (await waiting).close()
  expect(timers.mock.calls.slice(0, 7).map(([ms]) => ms)).toEqual([
    50, 100, 200, 400, 800, 1000, 1000,
  ])
})
