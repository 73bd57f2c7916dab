// @module-tag slow
/**
 * Collections on a `meta/` with one flipped bit. LevelDB checks no checksum, so it reports nothing.
 */
import {
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { buildSegment, cidOf, digestOf, formatCid } from '../../src/content/index.js'
import { Collector } from '../../src/healing/index.js'
import type { LevelDb } from '../../src/leveldb/index.js'
import { liveTables } from '../../src/leveldb/manifest.js'
import { scanLevel } from '../../src/leveldb/scan.js'
import { FOOTER_BYTES } from '../../src/leveldb/table.js'
import { type NewChunk, openMeta, openOrRepairMeta, References } from '../../src/store/index.js'
import { openStore, withLevel } from '../store/level-support.js'
import { all, each, newChunk } from '../support/chunk-store-suite.js'
import { cleanUp, tempDir } from '../support/temp.js'

const DAMAGED = { code: 'DATA_LOSS', hint: expect.stringContaining('verify --repair') }
const [FIRST, LAST] = [Buffer.from('!'), Buffer.from('~')]
/** LevelDB's tag is between a key and its value. */
const VALUE = 8

const chunkOf = (text: string) => newChunk(Buffer.from(text))
const [SHARED, OF_A, OF_B, OF_C] = ['shared', 'a', 'b', 'c'].map(chunkOf) as [
  NewChunk,
  NewChunk,
  NewChunk,
  NewChunk,
]
const fileOf = (own: NewChunk) =>
  buildSegment([SHARED, own].map(({ digest, bytes }) => ({ digest, sizeBytes: bytes.length })))

/**
 * The files `a` and `b` are pinned, and share a chunk. `b` is also placed. A former cluster has
 * placed {@link OF_C}.
 */
async function world() {
  const path = join(tempDir(), 'meta')
  const store = await openStore(tempDir())
  cleanUp(() => store.stop())
  const start = async (options?: Parameters<typeof openOrRepairMeta>[1]) => {
    const meta = await openOrRepairMeta(path, options)
    cleanUp(() => meta.close())
    const references = new References({ meta, store })
    await references.start()
    const gc = async () => (await all(new Collector({ store, references }).collect())).at(-1)
    return { meta, references, gc }
  }
  const [a, b, c] = [await fileOf(OF_A), await fileOf(OF_B), await fileOf(OF_C)]
  await store.put([SHARED, OF_A, OF_B, OF_C, ...a.blocks, ...b.blocks])
  const { meta, references, gc } = await start()
  const former = cidOf('chunk', OF_C.digest)
  for (const { cid } of [a, b]) await references.pin(cid, { ttlMs: 10 ** 9 })
  await references.place([b.cid, former])
  await references.unplace([former], { former: 'a cluster' })
  await gc()
  await meta.close()
  const needed = [SHARED, OF_B, OF_C, ...b.blocks].map(({ digest }) => digest)
  const expectKept = async () => expect(await store.has(needed)).not.toContain(false)
  return { path, store, start, a, b, c, former, expectKept }
}

/** Rewrites all tables, without compression. */
function compact(path: string): Promise<void> {
  return withLevel(path, async (db) => {
    await db.batch([FIRST, LAST].map((key) => ({ type: 'del', key })))
    await (db as LevelDb).compactRange(FIRST, LAST)
  })
}

/** Flips a bit at this distance from the end of a row's key. */
async function flip(path: string, sublevel: string, key: Uint8Array | string, distance: number) {
  await compact(path)
  const whole = Buffer.concat([Buffer.from(`!${sublevel}!`), Buffer.from(key)])
  const tail = whole.subarray(-16)
  const keys = await withLevel(path, (db) => db.keys({ lte: whole }).all())
  const file = join(path, (await liveTables(path))[0]!.name)
  const table = readFileSync(file)
  let at = -1
  for (const each of keys) if (Buffer.from(each).includes(tail)) at = table.indexOf(tail, at + 1)
  table[at + tail.length + distance]! ^= 2
  writeFileSync(file, table)
}

async function flipAndMerge(...args: Parameters<typeof flip>) {
  await flip(...args)
  expect((await scanLevel(args[0], { readsTables: true })).faults).toHaveLength(1)
  await compact(args[0])
  expect((await scanLevel(args[0], { readsTables: true })).faults).toEqual([])
}

/** As if the node had been killed right after a pin was written. */
const dropCopy = (path: string) => rmSync(join(path, 'ROOTS'), { force: true })

type World = Awaited<ReturnType<typeof world>>
type Case = (it: World) => {
  row: [sublevel: string, key: Uint8Array | string, distance: number]
  act(references: References): Promise<unknown>
}

const CASES: Record<string, Case> = {
  'the key of a count': () => ({
    row: ['refs', OF_B.digest, -1],
    act: (references) => references.unreferenced.check([OF_B.digest]),
  }),
  'a count': ({ a }) => ({
    row: ['refs', SHARED.digest, VALUE + 4],
    act: (references) => references.unpin(a.cid),
  }),
  'a count that is hidden while it is changed': ({ c, store }) => ({
    row: ['refs', SHARED.digest, -1],
    async act(references) {
      await store.put(c.blocks)
      await references.pin(c.cid)
      await references.settle().finally(() => references.unpin(c.cid))
    },
  }),
  'the copy of a count': ({ a }) => ({
    row: ['~mirror!!refs', SHARED.digest, VALUE + 4],
    act: (references) => references.unpin(a.cid),
  }),
  'the pin of a file whose placement ends': ({ b }) => ({
    row: ['pins', formatCid(b.cid), -2],
    act: (references) => references.unplace([b.cid]),
  }),
  'a root, before a recount': ({ a, former, store }) => ({
    row: ['former', former.bytes, -1],
    async act(references) {
      await store.collect(each([digestOf(a.cid)]), { isGarbage: () => true })
      await references.unpin(a.cid)
    },
  }),
}

test.each(Object.keys(CASES))('damaged meta/: nothing needed is freed: %s', async (name) => {
  const it = await world()
  const { row, act } = CASES[name]!(it)
  await flipAndMerge(it.path, ...row)
  const { meta, references, gc } = await it.start()
  const failure = await act(references)
    .then(gc)
    .catch((error) => error)
  await it.expectKept()
  expect(failure).toMatchObject(DAMAGED)
  await meta.close()
  // The next start rebuilds it. Nobody knows what LevelDB has dropped, so a person must confirm the
  // pins.
  dropCopy(it.path)
  expect((await it.start()).meta.corruption(), 'after a restart').toMatchObject(DAMAGED)
})

test('damaged meta/: pins are still looked up if one copy has none at startup', async () => {
  const { path, start, b, expectKept } = await world()
  await withLevel(path, (db) => db.clear({ gt: Buffer.from('!pins!'), lt: Buffer.from('!pins"') }))
  const { references, gc } = await start()
  await expect(references.unplace([b.cid]).then(gc)).rejects.toMatchObject(DAMAGED)
  await expectKept()
})

const pinsOf = async (references: References) =>
  new Map((await all(references.pins())).map((pin) => [formatCid(pin.cid), pin.expiresAt]))

test('damaged meta/: is rebuilt at startup, and nothing is freed until an operator accepts that pins may be lost', async () => {
  const { path, store, start, a, b } = await world()
  // In so small a database, a pin and its copy share a block.
  await flip(path, 'pins', formatCid(b.cid), VALUE + 3)
  dropCopy(path)
  const rebuilt = await start()
  expect(existsSync(`${path}.damaged`)).toBe(true)
  await expect(rebuilt.gc()).rejects.toMatchObject(DAMAGED)
  expect(await store.has([OF_A.digest, OF_B.digest])).toEqual([true, true])
  await rebuilt.references.pin(a.cid)
  await rebuilt.meta.close()
  const again = await start()
  expect(again.meta.corruption(), 'after a restart').toMatchObject(DAMAGED)
  await again.meta.close()
  await (await start({ isAsked: true })).gc()
  expect(await store.has([OF_A.digest])).toEqual([true])
})

test('damaged meta/: losing all tables neither loses nor resurrects a root', async () => {
  const { path, start, a, former } = await world()
  const before = await start()
  await before.references.unpin(a.cid)
  const pins = await pinsOf(before.references)
  await before.meta.close()
  await compact(path)
  for (const { name } of await liveTables(path)) rmSync(join(path, name))
  const { meta, references } = await start()
  expect([meta.corruption(), await pinsOf(references)]).toEqual([undefined, pins])
  expect((await all(references.former({ of: 'a cluster' }))).flat()).toEqual<CID[]>([former])
})

test('damaged meta/: the copies of the roots cover a corrupt block, without manual intervention', async () => {
  const { path, start, a, b, former, expectKept } = await world()
  const before = await start()
  // These rows lie between the roots and their copies.
  const wishes = Array.from({ length: 200 }, (_, n) => `${n}`)
  for (const key of wishes) await before.meta.sublevel('wishes').put(key, 'x'.repeat(100))
  await before.meta.close()
  await flip(path, 'pins', formatCid(b.cid), VALUE + 3)
  await (await start({ saved: { wishes: (value) => value } })).meta.close()
  // As if it had been interrupted before its last step.
  renameSync(path, `${path}.repaired`)
  const { meta, references, gc } = await start()
  expect(meta.corruption()).toBeUndefined()
  // A pin with only one row may have a wrong end, so it gets none.
  expect((await pinsOf(references)).get(formatCid(b.cid))).toBeUndefined()
  expect(await meta.sublevel('wishes').has('99')).toBe(true)
  expect([...(await pinsOf(references)).keys()].sort()).toEqual(
    [a.cid, b.cid].map(formatCid).sort(),
  )
  expect((await all(references.former({ of: 'a cluster' }))).flat()).toEqual<CID[]>([former])
  await references.unpin(a.cid)
  expect(await gc()).toMatchObject({ chunks: 1 + a.blocks.length })
  await expectKept()
})

test('damaged meta/: a repair recovers a hidden pin, and leaves an intact database alone', async () => {
  const { path, start, a, b } = await world()
  await (await start({ isAsked: true })).meta.close()
  expect(existsSync(`${path}.damaged`)).toBe(false)
  await withLevel(path, (db) => db.del(Buffer.from(`!pins!${formatCid(b.cid)}`)))
  writeFileSync(join(path, 'DAMAGED'), 'a test')
  dropCopy(path)
  expect(await pinsOf((await start({ isAsked: true })).references)).toEqual(
    new Map([
      [formatCid(a.cid), expect.any(Number)],
      [formatCid(b.cid), undefined],
    ]),
  )
})

test.each([
  ['the end of a table', /\.ldb$/, (file: Buffer) => file.fill(0, file.length - 1)],
  ['CURRENT', /^CURRENT$/, () => Buffer.alloc(0)],
  ['MANIFEST', /^MANIFEST/, (file: Buffer) => file.subarray(0, 20)],
])('damaged meta/: no pin is lost with %s', async (_, name, corrupt) => {
  const { path, store, start, c } = await world()
  const { meta, references } = await start()
  await store.put(c.blocks)
  await references.pin(c.cid)
  const pins = await pinsOf(references)
  await meta.close()
  const file = join(path, readdirSync(path).find((each) => name.test(each))!)
  writeFileSync(file, corrupt(readFileSync(file)))
  const after = await start()
  expect(await pinsOf(after.references)).toEqual(pins)
  expect(after.meta.corruption()).toBeUndefined()
})

test.each([
  ['corrupt', (log: string) => writeFileSync(log, readFileSync(log).fill(1, 30, 31))],
  ['truncated', (log: string) => truncateSync(log, 30)],
])('damaged meta/: nothing is freed if the log with a pin is %s', async (_, corrupt) => {
  const { path, store, start, c } = await world()
  const { meta, references } = await start()
  await store.put(c.blocks)
  for (let twice = 0; twice < 2; twice++) await references.pin(c.cid)
  await meta.close()
  corrupt(join(path, readdirSync(path).find((name) => name.endsWith('.log'))!))
  dropCopy(path)
  await (await start()).meta.close()
  const garbage = chunkOf('garbage')
  await store.put([garbage])
  await expect((await start()).gc()).rejects.toMatchObject(DAMAGED)
  expect(await store.has([digestOf(c.cid), garbage.digest])).toEqual([true, true])
})

test('damaged meta/: each collection checks the tables that contain a row and its copy', async () => {
  const { path, store, start, a } = await world()
  await compact(path)
  const { references, gc } = await start()
  await references.unpin(a.cid)
  await gc()
  // After its check, the table gets a wrong checksum before its footer.
  const file = join(path, (await liveTables(path))[0]!.name)
  const table = readFileSync(file)
  table[table.length - FOOTER_BYTES - 1]! ^= 1
  writeFileSync(file, table, { flag: 'r+' })
  await store.put([OF_A])
  await expect(gc()).rejects.toMatchObject(DAMAGED)
  expect(await store.has([OF_A.digest])).toEqual([true])
})

test('damaged meta/: data retained by a cluster or a lease is still retained after a repair', async () => {
  const { path, store, start, b, expectKept } = await world()
  const before = await start()
  await before.references.setPlacedBy('the cluster')
  await before.references.unpin(b.cid)
  await before.references.openLease({ ttlMs: 10 ** 9, purpose: 'upload' })
  const uploaded = chunkOf('uploaded')
  await store.put([uploaded])
  await before.meta.close()
  writeFileSync(join(path, 'DAMAGED'), 'a test')
  const { references, gc } = await start({ isAsked: true })
  await gc()
  await expectKept()
  expect(await store.has([uploaded.digest])).toEqual([true])
  expect((await all(references.former({ of: 'the cluster' }))).flat()).toEqual<CID[]>([b.cid])
})

test('the compressed tables of a large meta/ count as intact', async () => {
  const path = tempDir()
  const meta = await openMeta(path)
  const rows = Array.from({ length: 20_000 }, (_, i) => `${i}`.repeat(1 + (i % 40)))
  await meta.batch(rows.map((key) => ({ type: 'put', key, value: chunkOf(key).digest })))
  await meta.close()
  const again = await openMeta(path)
  cleanUp(() => again.close())
  await again.scrub()
  const table = readFileSync(join(path, (await liveTables(path))[0]!.name))
  expect(table.at(-48 - 5), 'the type of the index block').toBe(1)
})
