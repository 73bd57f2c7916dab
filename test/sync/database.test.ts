/** Large writes to the database of a pair, which go through its journal. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import * as batches from '../../src/leveldb/write-batch.js'
import { PairDatabase } from '../../src/sync/adapters/index.js'
import { tempDir } from '../support/temp.js'

const { writeBatch } = batches
const KEYS = Array.from({ length: 1000 }, (_, at) => String(1000 + at))
/** Four pages. */
const LARGE = KEYS.map((key): [string, string] => [key, `"é\n${key}`.padEnd(1000)])
const BEFORE: [string, string][] = [['old', 'old']]

afterEach(() => void vi.restoreAllMocks())

/** Replaces the content of a new database by a large write, of which only so many batches succeed. */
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

test.for([0, 1, 2, 4, 5])(
  'a large write that ends after %i batches is whole or absent',
  async (n) => {
    const { path, error } = await writeLarge(n)
    expect(error).toBe('RESOURCE_EXHAUSTED')
    expect(await recordsAt(path)).toEqual(n === 0 ? BEFORE : LARGE)
  },
)

test.for<[string, (path: string) => void]>([
  ['missing', (path) => fs.rmSync(path)],
  ['cut off', (path) => fs.truncateSync(path, 600_000)],
  [
    'changed',
    (path) => fs.writeFileSync(path, fs.readFileSync(path, 'utf8').replace('1999', '1998')),
  ],
])('a database with half a write is replaced if its journal is %s', async ([, damage]) => {
  const { path } = await writeLarge(2)
  damage(join(path, 'journal'))
  expect(await recordsAt(path)).toEqual([])
})
