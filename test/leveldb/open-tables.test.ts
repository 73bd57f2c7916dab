import { createHook } from 'node:async_hooks'
import { randomBytes } from 'node:crypto'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { levelDb, OpenTables } from '../../src/leveldb/index.js'
import { cleanUp, tempDir } from '../support/temp.js'

const MIB = 1024 * 1024
const VALUE_BYTES = MIB / 4

test('open tables: consecutive values share a system call, up to 1 MiB', async () => {
  const folder = tempDir()
  const db = levelDb(folder, { writeBufferSize: 8 * MIB, maxFileSize: 8 * MIB, cacheSize: MIB })
  const values = Array.from({ length: 8 }, () => randomBytes(VALUE_BYTES))
  for (const [at, value] of values.entries()) await db.put(Buffer.of(at), value)
  await db.compactRange(Buffer.of(255), Buffer.of(255))
  await db.close()
  const path = join(folder, readdirSync(folder).find((name) => name.endsWith('.ldb'))!)
  const file = { path, sizeBytes: statSync(path).size }
  const tables = new OpenTables()
  cleanUp(() => tables.close())
  await tables.use(file, () => {})

  const callsFor = async (keys: number[]) => {
    let calls = 0
    const hook = createHook({ init: (_id, type) => type === 'FSREQCALLBACK' && calls++ }).enable()
    const whole = { valueBytes: VALUE_BYTES, offset: 0, length: VALUE_BYTES }
    const read = (key: number) => tables.use(file, (table) => table.readPart(Buffer.of(key), whole))
    const found = await Promise.all(keys.map(read)).finally(() => hook.disable())
    expect(found.map((bytes, at) => values[keys[at]!]!.equals(bytes!))).not.toContain(false)
    expect(new Set(found.map((bytes) => bytes!.buffer)).size).toBe(keys.length)
    return calls
  }
  expect(await callsFor([3, 1, 2, 0])).toBe(1)
  expect(await callsFor([0, 1, 2, 3, 4])).toBe(2)
  expect(await callsFor([0, 2, 2, 3])).toBe(3)
})

test('open tables: small nearby values share a system call', async () => {
  const folder = tempDir()
  const db = levelDb(folder, { writeBufferSize: 8 * MIB, maxFileSize: 8 * MIB, cacheSize: MIB })
  const values = Array.from({ length: 200 }, (_, at) => randomBytes(at % 2 === 0 ? 150 : 4096))
  for (const [at, value] of values.entries()) await db.put(Buffer.of(at), value)
  await db.compactRange(Buffer.of(255), Buffer.of(255))
  await db.close()
  const path = join(folder, readdirSync(folder).find((name) => name.endsWith('.ldb'))!)
  const file = { path, sizeBytes: statSync(path).size }
  const tables = new OpenTables()
  cleanUp(() => tables.close())
  await tables.use(file, () => {})

  const keys = [5, 0, 1, 1, 2, 8, 198, 199]
  let calls = 0
  const hook = createHook({ init: (_id, type) => type === 'FSREQCALLBACK' && calls++ }).enable()
  const read = (key: number) =>
    tables.use(file, (table) => table.readHead(Buffer.of(key), values[key]!.length))
  const heads = await Promise.all(keys.map(read)).finally(() => hook.disable())
  expect(heads.map((head, at) => head!.includes(values[keys[at]!]!))).not.toContain(false)
  expect(calls).toBe(2)
})
