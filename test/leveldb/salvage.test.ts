/** Our own readers, on databases that LevelDB has written. */
import { readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, test } from 'vitest'
import { type Losses, openLevel, readableRows, salvageLevel } from '../../src/leveldb/index.js'
import { encodeLevelLog, readLevelLog } from '../../src/leveldb/log-format.js'
import { liveTables } from '../../src/leveldb/manifest.js'
import { all } from '../support/chunk-store-suite.js'
import { tempDir } from '../support/temp.js'

const keyOf = (n: number) => `key ${String(n).padStart(4, '0')}`

/** Two compressed tables and a log, each of which replaces or deletes rows of the ones before. */
async function database() {
  const path = tempDir()
  const rows = new Map<string, string>()
  for (const step of [1, 3, 5]) {
    const db = new Level(path)
    for (let n = 0; n < 1000; n += step) {
      if (n % 7 === step) await db.del(keyOf(n)).then(() => rows.delete(keyOf(n)))
      else await db.put(keyOf(n), rows.set(keyOf(n), `${step} ${n} `.repeat(20)).get(keyOf(n))!)
    }
    await db.close()
  }
  const fileOf = (name: RegExp) => join(path, readdirSync(path).find((each) => name.test(each))!)
  return { path, rows, fileOf }
}

async function read(path: string, options = {}) {
  const losses: Losses = { ranges: [], logs: [] }
  const found = await all(readableRows(path, losses, options))
  return { losses, rows: new Map(found.map(([key, value]) => [`${key}`, `${value}`])) }
}

function flip(path: string, at: number): void {
  const file = readFileSync(path)
  writeFileSync(path, file.fill(file[at]! ^ 1, at, at + 1))
}

type Database = Awaited<ReturnType<typeof database>>
const STRUCTURAL: Record<string, (db: Database) => unknown> = {
  'an empty CURRENT': ({ fileOf }) => truncateSync(fileOf(/^CURRENT/)),
  'no CURRENT': ({ fileOf }) => rmSync(fileOf(/^CURRENT/)),
  'a CURRENT that points elsewhere': ({ fileOf }) => writeFileSync(fileOf(/^CURRENT/), '../a\n'),
  'no MANIFEST': ({ fileOf }) => rmSync(fileOf(/^MANIFEST/)),
  'a flipped bit in MANIFEST': ({ fileOf }) => flip(fileOf(/^MANIFEST/), 100),
  'a MANIFEST without its last byte': ({ fileOf }) =>
    truncateSync(fileOf(/^MANIFEST/), readFileSync(fileOf(/^MANIFEST/)).length - 1),
}

test.for(Object.keys(STRUCTURAL))('%s: nothing is opened, and nothing is lost', async (name) => {
  const db = await database()
  STRUCTURAL[name]!(db)
  const names = readdirSync(db.path)
  await expect(openLevel(() => new Level(db.path), db.path)).rejects.toThrow(/is corrupt/)
  const to = join(tempDir(), 'new')
  expect(await salvageLevel(db.path, to)).toEqual({ ranges: [], logs: [] })
  expect(readdirSync(db.path)).toEqual(names)
  const salvaged = new Level(to)
  expect(new Map(await salvaged.iterator().all())).toEqual(db.rows)
  await salvaged.close()
})

test('a table missing its index and footer loses no rows', async () => {
  const { path, rows } = await database()
  for (const { name, bytes } of await liveTables(path)) truncateSync(join(path, name), bytes - 60)
  expect(await read(path)).toEqual({ rows, losses: { ranges: [], logs: [] } })
})

test.for(['a flipped bit', 'a deletion'])(
  '%s of a table: all other rows are correct',
  async (how) => {
    const { path, rows } = await database()
    const table = join(path, (await liveTables(path))[0]!.name)
    if (how === 'a deletion') rmSync(table)
    else flip(table, 2000)
    const found = await read(path)
    const [{ first, last }] = found.losses.ranges as [Losses['ranges'][0]]
    const isLost = (key: string) => key >= `${first}` && key <= `${last}`
    const keys = Array.from({ length: 1000 }, (_, n) => keyOf(n))
    const wrong = keys.filter((key) => found.rows.get(key) !== rows.get(key))
    expect(wrong).not.toEqual([])
    expect(wrong.filter((key) => !isLost(key))).toEqual([])
    if (how !== 'a deletion') expect(keys.filter(isLost).length).toBeLessThan(150)
  },
)

test('a corrupt log record loses only itself, or truncates the log if gaps are not allowed', async () => {
  const { path, rows, fileOf } = await database()
  const log = fileOf(/\.log$/)
  flip(log, readFileSync(log).indexOf(keyOf(500)) + 20)
  const wrong = (found: Map<string, string>) => [...rows].filter(([k, v]) => found.get(k) !== v)
  const found = await read(path)
  expect(wrong(found.rows).map(([key]) => key)).toEqual([keyOf(500)])
  expect(found.losses.logs).toHaveLength(1)
  expect((await read(path, { stopsAtGap: true })).rows.get(keyOf(510))).toMatch(/^3 510/)
})

test('records of any length round-trip near a block boundary', () => {
  for (let length = 32_740; length < 32_780; length++) {
    const records = [Buffer.alloc(length, 1), Buffer.alloc(70_000, 2)]
    const log = readLevelLog(encodeLevelLog(records))
    const lengths = log.records.map(({ fragments }) => Buffer.concat(fragments).length)
    expect([log.corruptAt, lengths]).toEqual([undefined, [length, 70_000]])
  }
})
