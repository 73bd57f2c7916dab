/** Thumbnails of pictures that somebody has prepared, and threads that fail. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import loadWabt from 'wabt'
import { dimensionsOf } from '../../src/gateway/thumbnails/dimensions.js'
import { forgetPicture, PictureCache } from '../../src/gateway/thumbnails/picture-cache.js'
import { Thumbnails } from '../../src/gateway/thumbnails/thumbnails.js'
import { withMemoryLimit } from '../../src/gateway/thumbnails/wasm-limit.js'
import { photo } from '../support/photos.js'
import { tempDir } from '../support/temp.js'
import { memoryTable, pictureOf } from '../support/thumbnails.js'

const hex = (text: string) => Buffer.from(text, 'hex')

function frame(width: number, height: number): Buffer {
  const bytes = Buffer.from('ffc00011080000000003011100021101031101', 'hex')
  bytes.writeUInt16BE(height, 5)
  bytes.writeUInt16BE(width, 7)
  return bytes
}

/** A JPEG file with these segments after its first marker. */
const jpeg = (...segments: Buffer[]) => new Uint8Array(Buffer.concat([hex('ffd8'), ...segments]))

/** Thumbnails that a thread with this code makes. */
function thumbnailsBy(code: string) {
  const worker = join(tempDir(), 'worker.cjs')
  writeFileSync(worker, `const { parentPort } = require('node:worker_threads')\n${code}`)
  const { kept, table } = memoryTable()
  const disk = { hasRoom: true }
  const thumbnails = new Thumbnails({
    table,
    worker,
    hasRoom: async () => disk.hasRoom,
    memoryBytes: 12_000_000,
  })
  onTestFinished(() => thumbnails.stop())
  return { kept, thumbnails, disk }
}

test('the size of a JPEG file is read only past segments that have a length', () => {
  expect(dimensionsOf(jpeg(hex('ffe00004abcd'), frame(640, 480)))).toMatchObject({
    type: 'jpeg',
    width: 640,
    height: 480,
  })
  expect(dimensionsOf(jpeg(hex('ff'), frame(20, 10)))).toMatchObject({ width: 20, height: 10 })
  for (const marker of ['ff01', 'ffd0', 'ff00']) {
    expect(dimensionsOf(jpeg(hex(`${marker}0002`), frame(20, 10)))).toBeUndefined()
  }
})

test('a picture whose pixels need too much memory is not decoded, and large ones don’t add up', async () => {
  const { thumbnails } = thumbnailsBy(
    "let made = 0; parentPort.on('message', () => parentPort.postMessage(new Uint8Array([++made])))",
  )
  const madeByThread = async (name: string, side: number) => {
    const picture = pictureOf(jpeg(frame(side, side)))
    return (await thumbnails.get(name, picture))?.[0]
  }
  expect(await madeByThread('too large', 1001)).toBeUndefined()
  expect([await madeByThread('a', 10), await madeByThread('b', 10)]).toEqual([1, 2])
  expect([await madeByThread('large', 1000), await madeByThread('c', 10)]).toEqual([1, 1])
  const busy = { ...pictureOf(jpeg(frame(9, 9))), hasRoom: () => false }
  await expect(thumbnails.get('later', busy)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
})

test('a picture is tried again if the node was stopped while it made the thumbnail', async () => {
  const { kept, thumbnails } = thumbnailsBy("parentPort.on('message', () => {})")
  let failed: Promise<void> | undefined
  await new Promise<void>((begun) => {
    const making = thumbnails.get('a', {
      ...pictureOf(jpeg(frame(10, 10))),
      hasRoom: () => {
        begun()
        return true
      },
    })
    failed = expect(making).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  })
  await thumbnails.stop()
  await failed
  expect(kept.size).toBe(0)
})

test('a picture that ends the thread gets no thumbnail, and the next one gets its own', async () => {
  const { thumbnails, kept, disk } = thumbnailsBy(`parentPort.on('message', ({ bytes }) => {
    if (bytes.length > 100) throw new Error('damaged')
    parentPort.postMessage(new Uint8Array([1]))
  })`)
  const read = (...rest: Buffer[]) => pictureOf(jpeg(frame(10, 10), ...rest))
  expect(await thumbnails.get('damaged', read(Buffer.alloc(200)))).toBeUndefined()
  expect(await thumbnails.get('good', read())).toEqual(new Uint8Array([1]))
  const unreachable = { ...read(), begin: () => new Promise<void>(() => {}) }
  const leaving = new AbortController()
  const waiting = thumbnails.get('on a node that is away', unreachable, leaving)
  expect(await thumbnails.get('next', read())).toEqual(new Uint8Array([1]))
  leaving.abort()
  await expect(waiting).rejects.toThrow()
  disk.hasRoom = false
  expect(await thumbnails.get('another', read())).toEqual(new Uint8Array([1]))
  // A failure is not stored, because the machine may have caused it.
  expect([...kept.keys()]).toEqual(['good', 'next'])
})

test('a missing decoder is named, and the picture is tried again later', async () => {
  const { thumbnails, kept } = thumbnailsBy('')
  const missing: string[] = []
  const onMissing = (decoder: string) => missing.push(decoder)
  expect(await thumbnails.get('a', pictureOf(photo('turned.mp4')), { onMissing })).toBeUndefined()
  expect([missing, kept.size]).toEqual([['ffmpeg'], 0])
})

declare const WebAssembly: {
  instantiate(code: Uint8Array): Promise<{ instance: { exports: { grow(pages: number): number } } }>
}

test.each(['2', '2 32768'])(
  'WebAssembly with (memory %s) cannot grow beyond the limit',
  async (pages) => {
    const text = `(module (memory ${pages}) (func (export "grow") (param i32) (result i32) local.get 0 memory.grow))`
    const { buffer } = (await loadWabt()).parseWat('', text).toBinary({})
    const { instance } = await WebAssembly.instantiate(withMemoryLimit(buffer, 200 * 65_536))
    expect([instance.exports.grow(198), instance.exports.grow(1)]).toEqual([2, -1])
  },
)

test('a purge removes all records of a picture, also one that is finished after it', async () => {
  const { table, kept } = memoryTable()
  const cache = new PictureCache({
    table,
    hasRoom: async () => true,
    isPurged: async (cid) => cid === 'late',
  })
  for (const cid of ['purged', 'late', 'other']) {
    for (const kind of ['thumbnail', 'preview', 'taken'] as const)
      await cache.put(kind, cid, hex('01'))
  }
  await forgetPicture(table, 'purged')
  expect([...kept.keys()]).toEqual(['other', 'other/preview', 'other/taken'])
})

test('on a small disk, previews take only their part of a tenth of it', async () => {
  const { table, kept } = memoryTable()
  const cache = new PictureCache({ table, hasRoom: async () => true, diskBytes: async () => 1e6 })
  for (const cid of 'abcde') await cache.put('preview', cid, new Uint8Array(10_000))
  expect([...kept.keys()]).toEqual(['c/preview', 'd/preview', 'e/preview'])
})

test('the oldest previews give way by their bytes, also after a restart, and nothing else is read or removed', async () => {
  const { table, kept, queues, listed } = memoryTable()
  const bytesMax = { thumbnail: 1e6, preview: 35_000, taken: 0 }
  const open = () => new PictureCache({ table, hasRoom: async () => true, bytesMax })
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
] as const)('by default, the records of the kind %s take %d MB', async (kind, megabytes) => {
  const { table, kept } = memoryTable()
  const cache = new PictureCache({ table, hasRoom: async () => true })
  // With its key and its place in the queue, a record takes 1 MB.
  const value = new Uint8Array(1e6 - 180)
  for (let at = 0; at < megabytes + 5; at++) await cache.put(kind, `cid${at}`, value)
  expect(kept.size).toBe(megabytes)
})
