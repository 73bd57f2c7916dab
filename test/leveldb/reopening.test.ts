// @module-tag full
/** Uses a small file system of its own, which only root can mount. */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, test, vi } from 'vitest'
import { reopeningLevel } from '../../src/leveldb/index.js'
import { canMount, smallDisk } from '../support/small-disk.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const ENCODINGS = { keyEncoding: 'utf8', valueEncoding: 'view' } as const
const value = (fill: number) => Buffer.alloc(4096, fill)

test('leveldb: a reopenable database behaves like any other', async () => {
  const db = reopeningLevel<string, Uint8Array>(tempDir(), ENCODINGS)
  cleanUp(() => db.close())
  const texts = db.sublevel<string, string>('texts', { valueEncoding: 'utf8' })
  await db.put('a', value(1))
  await db.batch().put('b', 'text', { sublevel: texts }).write({ sync: true })
  expect(await db.get('a')).toEqual(value(1))
  expect(await texts.getMany(['b', 'c'])).toEqual(['text', undefined])
  expect(await texts.iterator().all()).toEqual([['b', 'text']])
  expect(await db.keys({ lt: 'b' }).nextv(10)).toEqual(['!texts!b', 'a'])
  await texts.clear()
  expect(await texts.has('b')).toBe(false)
  expect(db.problem()).toBeUndefined()
})

test('leveldb: has() uses point lookups, and does not seek past deleted rows', async () => {
  const db = reopeningLevel<string, Uint8Array>(tempDir(), ENCODINGS)
  cleanUp(() => db.close())
  await db.open()
  await db.batch().put('a', value(1)).put('b', Buffer.alloc(0)).put('c', value(3)).del('c').write()
  const seeks = (['has', 'hasMany'] as const).map((name) => vi.spyOn(Level.prototype, name))
  cleanUp(() => void vi.restoreAllMocks())
  expect(await db.hasMany(['a', 'b', 'c', 'd'])).toEqual([true, true, false, false])
  expect([await db.has('b'), await db.has('c')]).toEqual([true, false])
  for (const seek of seeks) expect(seek).not.toHaveBeenCalled()
})

test.runIf(canMount())('leveldb: a database works again after its disk was full', async () => {
  const disk = smallDisk(64 * 2 ** 20)!
  const db = reopeningLevel<string, Uint8Array>(join(disk, 'db'), ENCODINGS)
  cleanUp(() => db.close())
  const table = db.sublevel<string, Uint8Array>('table', ENCODINGS)
  const filler = join(disk, 'filler')
  const written = new Set<string>()
  const write = async (key: string) => {
    await table.put(key, value(written.size % 256), { sync: true } as object)
    written.add(key)
  }
  await write('before')
  try {
    writeFileSync(filler, Buffer.alloc(64 * 2 ** 20))
  } catch {}
  const filling = async () => {
    for (let i = 0; i < 20_000; i++) await write(`key ${i}`)
  }
  await expect(filling()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  expect(db.problem()).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  // The disk is still full, so reads work and writes fail.
  expect(await table.get('before')).toEqual(value(0))
  await expect(write('refused')).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })

  rmSync(filler)
  await eventually('the database has no problem any more', () => db.problem() === undefined)
  await write('after')
  const keys = new Set(await table.keys().all())
  for (const key of written) expect(keys, key).toContain(key)
})
