/** Stands in for macOS, where only a sync through Node.js flushes the drive's cache. */
import { readdirSync, readFileSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { join } from 'node:path'
import type { Level } from 'level'
import { expect, test, vi } from 'vitest'
import { durableLevel, reopeningLevel } from '../../src/leveldb/index.js'
import { sources } from '../support/architecture.js'
import { cleanUp, tempDir } from '../support/temp.js'

type Database = Level<string, string>

const TEXT = { keyEncoding: 'utf8', valueEncoding: 'utf8' } as const
const KINDS = {
  plain: (path: string): Database => durableLevel(path, TEXT),
  reopening: (path: string): Database => reopeningLevel(path, TEXT),
}
const WRITES: Record<string, (db: Database, key: string, options: object) => Promise<void>> = {
  put: (db, key, options) => db.put(key, '', options),
  del: (db, key, options) => db.del(key, options),
  batch: (db, key, options) => db.batch([{ type: 'put', key, value: '' }], options),
  chained: (db, key, options) => db.batch().put(key, '').write(options),
  sublevel: (db, key, options) => db.sublevel('table').put(key, '', options),
}

/**
 * Opens a database as on `platform`. `flushed` gets the content of its log at the end of each
 * flush.
 */
async function openOn(platform: string, create: (path: string) => Database) {
  const path = tempDir()
  const real = process.platform
  Object.defineProperty(process, 'platform', { value: platform })
  const db = create(path)
  Object.defineProperty(process, 'platform', { value: real })
  await db.open()
  cleanUp(() => db.close())
  const handle = await open(path)
  await handle.close()
  const flushed: string[] = []
  const log = join(path, readdirSync(path).find((name) => name.endsWith('.log'))!)
  const flush = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, 'sync')
  flush.mockImplementation(async () => {
    const content = readFileSync(log, 'latin1')
    await new Promise(setImmediate)
    flushed.push(content)
  })
  cleanUp(() => flush.mockRestore())
  return { db, flush, flushed }
}

test.each(Object.entries(KINDS))(
  'on macOS, each synced write to a %s database is followed by one flush before it resolves',
  async (_, create) => {
    const { db, flushed } = await openOn('darwin', create)
    for (const [name, write] of Object.entries(WRITES)) {
      await write(db, 'unsynced', {})
      await write(db, `synced ${name}`, { sync: true })
      expect(flushed.splice(0)).toEqual([expect.stringContaining(`synced ${name}`)])
    }
  },
)

test('on macOS, a write fails if its flush fails', async () => {
  const { db, flush } = await openOn('darwin', KINDS.plain)
  flush.mockRejectedValue(new Error('EIO'))
  for (const write of Object.values(WRITES))
    await expect(write(db, 'key', { sync: true })).rejects.toThrow('EIO')
})

test("on Linux, LevelDB's sync needs no extra flush", async () => {
  const { db, flushed } = await openOn('linux', KINDS.plain)
  for (const write of Object.values(WRITES)) await write(db, 'key', { sync: true })
  expect(flushed).toEqual([])
})

test('no other module creates a LevelDB database directly', () => {
  const importsClass = /^import (?!type).* from '(classic-)?level'/m
  const files = [...sources()].filter(([, text]) => importsClass.test(text))
  expect(files.map(([file]) => file)).toEqual(['leveldb/durable-level.ts'])
})
