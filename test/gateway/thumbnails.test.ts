// @module-tag slow
/** The cache of thumbnails, and decoder processes that fail. */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { decoderFilesIn, findLibrary } from '../../src/gateway/thumbnails/decoder-files.js'
import { DecoderProcess } from '../../src/gateway/thumbnails/decoder-process.js'
import { forgetPicture, PictureCache } from '../../src/gateway/thumbnails/picture-cache.js'
import { Thumbnails } from '../../src/gateway/thumbnails/thumbnails.js'
import { photo } from '../support/photos.js'
import { tempDir } from '../support/temp.js'
import { memoryTable, pictureOf } from '../support/thumbnails.js'

const MIB = 2 ** 20
const hex = (text: string) => Buffer.from(text, 'hex')
const jpeg = (sizeBytes = 10) => pictureOf(Buffer.concat([hex('ffd8')], sizeBytes))
const JOB = { type: 'takeout', bytes: new Uint8Array() } as const

/**
 * A folder like `dist/`, whose decoder runs this code for each `job`. It responds with
 * `reply(text, residentBytes)`.
 */
function distWith(code: string): string {
  const dist = tempDir()
  mkdirSync(join(dist, 'decoders/libvips'), { recursive: true })
  writeFileSync(join(dist, 'decoders/libvips/vips-node.js'), '')
  writeFileSync(
    join(dist, 'decoder.js'),
    `const reply = (text, residentBytes = 0) => process.send({ type: 'result', bytes: Buffer.from(text), residentBytes })
    process.on('message', ({ job }) => { ${code} })`,
  )
  return dist
}

function thumbnailsBy(code: string) {
  const { kept, table } = memoryTable()
  const machine = { hasFreeSpace: true, memoryBytes: 200 * MIB }
  const thumbnails = new Thumbnails({
    table,
    decoders: decoderFilesIn(distWith(code)),
    hasFreeSpace: async () => machine.hasFreeSpace,
    memoryBytes: () => machine.memoryBytes,
  })
  onTestFinished(() => thumbnails.stop())
  return { kept, thumbnails, machine }
}

/** `run` returns the response as text. */
function processWith(code: string, timeoutMs = 20_000) {
  const decoder = new DecoderProcess(decoderFilesIn(distWith(code)).script, timeoutMs)
  onTestFinished(() => decoder.kill())
  const run = async (memoryBytes = 500 * MIB) => {
    const bytes = await decoder.run(JOB, { memoryBytes })
    return bytes && Buffer.from(bytes).toString()
  }
  return { decoder, run }
}

test('a decoder is reused until it uses too much memory', async () => {
  const { run } = processWith(
    `globalThis.jobs = (globalThis.jobs ?? 0) + 1; reply(String(jobs), jobs * ${100 * MIB})`,
  )
  expect([await run(), await run(), await run(), await run()]).toEqual(['1', '2', '3', '1'])
})

test('a decoder exits when it is idle', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  const pid = Number(await processWith('reply(String(process.pid))').run())
  const signal = () => process.kill(pid, 0)
  expect(signal).not.toThrow()
  vi.advanceTimersByTime(10_000)
  vi.useRealTimers()
  await vi.waitFor(() => expect(signal).toThrow(), 10_000)
})

test("a decoder does not inherit the node's environment", async () => {
  vi.stubEnv('VAULT_SECRET', 'secret')
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(await processWith('reply(String(process.env.VAULT_SECRET))').run()).toBe('undefined')
})

test('a decoder that takes too long is killed', async () => {
  expect(await processWith('', 100).run()).toBeUndefined()
})

test.skipIf(process.platform !== 'linux')(
  'a decoder that uses too much memory is killed',
  async () => {
    const { run } = processWith(
      `globalThis.held ??= Buffer.alloc(${100 * MIB}, 1); setTimeout(reply, 1000, 'done')`,
    )
    expect([await run(), await run(90 * MIB)]).toEqual(['done', undefined])
  },
)

test('a file whose read times out is not treated as corrupt', async () => {
  const { decoder } = processWith(
    "process.send({ type: 'read', range: { offset: 0, length: 1 } })",
    2_000,
  )
  const file = {
    sizeBytes: 1,
    async *stream() {
      yield await new Promise<Uint8Array>(() => {})
    },
  }
  await expect(decoder.run(JOB, { file, memoryBytes: 500 * MIB })).rejects.toMatchObject({
    code: 'UNAVAILABLE',
  })
})

test('an image is retried if the machine was low on memory', async () => {
  const { thumbnails, machine } = thumbnailsBy("reply('a')")
  machine.memoryBytes = 100 * MIB
  await expect(thumbnails.get('a', jpeg())).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  machine.memoryBytes = 200 * MIB
  expect(await thumbnails.get('a', jpeg())).toHaveLength(1)
})

test('an image is retried if the node was stopped while generating its thumbnail', async () => {
  const begun = join(tempDir(), 'begun')
  const { kept, thumbnails } = thumbnailsBy(
    `require('node:fs').writeFileSync(${JSON.stringify(begun)}, '')`,
  )
  const failed = expect(thumbnails.get('a', jpeg())).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  await vi.waitUntil(() => existsSync(begun), 10_000)
  await thumbnails.stop()
  await failed
  expect(kept.size).toBe(0)
})

test('an image that crashes the decoder gets no thumbnail, but the next image does', async () => {
  const { thumbnails, kept, machine } = thumbnailsBy(
    "if (job.bytes.length > 100) throw new Error('damaged'); reply('a')",
  )
  expect(await thumbnails.get('damaged', jpeg(200))).toBeUndefined()
  expect(await thumbnails.get('good', jpeg())).toHaveLength(1)
  const unreachable = { ...jpeg(), begin: () => new Promise<void>(() => {}) }
  const leaving = new AbortController()
  const waiting = thumbnails.get('on an offline node', unreachable, leaving)
  expect(await thumbnails.get('next', jpeg())).toHaveLength(1)
  leaving.abort()
  await expect(waiting).rejects.toThrow()
  machine.hasFreeSpace = false
  expect(await thumbnails.get('another', jpeg())).toHaveLength(1)
  // A failure is not stored, because the machine may have caused it.
  expect([...kept.keys()]).toEqual(['good', 'next'])
})

test('an image that fails in a reused decoder is retried in a new one', async () => {
  const { thumbnails } = thumbnailsBy(
    "reply(globalThis.isUsed ? '' : 'a'); globalThis.isUsed = true",
  )
  for (const cid of ['first', 'second']) expect(await thumbnails.get(cid, jpeg())).toHaveLength(1)
})

test('a missing decoder is reported, and the image is retried later', async () => {
  vi.stubEnv('PATH', '')
  onTestFinished(() => void vi.unstubAllEnvs())
  const { thumbnails, kept } = thumbnailsBy('')
  const missing: string[] = []
  const onMissing = (decoder: string) => missing.push(decoder)
  for (const name of ['turned.mp4', '48mp.heic'])
    expect(await thumbnails.get(name, pictureOf(photo(name)), { onMissing })).toBeUndefined()
  expect([missing, kept.size]).toEqual([['ffmpeg', 'libheif'], 0])
})

test("a library in the user's folder overrides the packaged one", () => {
  const [dist, own] = [distWith(''), join(distWith(''), 'decoders')]
  const found = (folder: string) => findLibrary(decoderFilesIn(dist, folder), 'libvips')
  expect(found(own)).toBe(join(own, 'libvips/vips-node.js'))
  expect(found(tempDir())).toBe(join(dist, 'decoders/libvips/vips-node.js'))
})

test('a purge removes all records of an image, even one that is finished after the purge', async () => {
  const { table, kept } = memoryTable()
  const cache = new PictureCache({
    table,
    hasFreeSpace: async () => true,
    isPurged: async (cid) => cid === 'late',
  })
  for (const cid of ['purged', 'late', 'other']) {
    for (const kind of ['thumbnail', 'preview', 'taken'] as const)
      await cache.put(kind, cid, hex('01'))
  }
  await forgetPicture(table, 'purged')
  expect([...kept.keys()]).toEqual(['other', 'other/preview', 'other/taken'])
})

test('on a small disk, previews use only their share of a tenth of its capacity', async () => {
  const { table, kept } = memoryTable()
  const cache = new PictureCache({
    table,
    hasFreeSpace: async () => true,
    diskBytes: async () => 1e6,
  })
  for (const cid of 'abcde') await cache.put('preview', cid, new Uint8Array(10_000))
  expect([...kept.keys()]).toEqual(['c/preview', 'd/preview', 'e/preview'])
})

test('the oldest previews are evicted by size, even after a restart, and nothing else is read or removed', async () => {
  const { table, kept, queues, listed } = memoryTable()
  const bytesMax = { thumbnail: 1e6, preview: 35_000, taken: 0 }
  const open = () => new PictureCache({ table, hasFreeSpace: async () => true, bytesMax })
  const previews = () => [...kept.keys()].filter((key) => key.endsWith('/preview'))
  for (const cids of ['abcde', 'fghij']) {
    const cache = open()
    for (const cid of cids) await cache.put('thumbnail', cid, hex('01'))
    await Promise.all([...cids].map((cid) => cache.put('preview', cid, new Uint8Array(10_000))))
  }
  expect(previews()).toEqual(['h/preview', 'i/preview', 'j/preview'])
  await open().put('preview', 'large', new Uint8Array(20_000))
  expect(previews()).toEqual(['j/preview', 'large/preview'])
  expect([kept.size, queues.size, listed.rows]).toEqual([10 + 2, 10 + 2 + 2, 9])
})

test.each([
  ['thumbnail', 400],
  ['preview', 200],
  ['taken', 40],
] as const)('by default, records of kind %s may use %d MB', async (kind, megabytes) => {
  const { table, kept } = memoryTable()
  const cache = new PictureCache({ table, hasFreeSpace: async () => true })
  // With its key and its place in the queue, a record takes 1 MB.
  const value = new Uint8Array(1e6 - 180)
  for (let at = 0; at < megabytes + 5; at++) await cache.put(kind, `cid${at}`, value)
  expect(kept.size).toBe(megabytes)
})
