/** Thumbnails of pictures that somebody has prepared, and threads that fail. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { dimensionsOf } from '../../src/gateway/thumbnails/dimensions.js'
import { Thumbnails } from '../../src/gateway/thumbnails/thumbnails.js'
import { tempDir } from '../support/temp.js'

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
  const kept = new Map<string, Uint8Array>()
  const table = {
    get: async (key: string) => kept.get(key),
    put: async (key: string, value: Uint8Array) => void kept.set(key, value),
    del: async (key: string) => void kept.delete(key),
    async *iterator() {
      yield* kept
    },
  }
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
    const picture = { begin: async () => {}, read: async () => jpeg(frame(side, side)) }
    return (await thumbnails.get(name, picture))?.[0]
  }
  expect(await madeByThread('too large', 1001)).toBeUndefined()
  expect([await madeByThread('a', 10), await madeByThread('b', 10)]).toEqual([1, 2])
  expect([await madeByThread('large', 1000), await madeByThread('c', 10)]).toEqual([1, 1])
  const busy = { begin: async () => {}, read: async () => jpeg(frame(9, 9)), hasRoom: () => false }
  await expect(thumbnails.get('later', busy)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
})

test('a picture is tried again if the node was stopped while it made the thumbnail', async () => {
  const { kept, thumbnails } = thumbnailsBy("parentPort.on('message', () => {})")
  let failed: Promise<void> | undefined
  await new Promise<void>((begun) => {
    const making = thumbnails.get('a', {
      begin: async () => {},
      read: async () => {
        begun()
        return jpeg(frame(10, 10))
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
  const read = (...rest: Buffer[]) => ({
    begin: async () => {},
    read: async () => jpeg(frame(10, 10), ...rest),
  })
  expect(await thumbnails.get('damaged', read(Buffer.alloc(200)))).toBeUndefined()
  expect(await thumbnails.get('good', read())).toEqual(new Uint8Array([1]))
  const unreachable = { begin: () => new Promise<void>(() => {}), read: async () => undefined }
  const leaving = new AbortController()
  const waiting = thumbnails.get('on a node that is away', unreachable, leaving)
  expect(await thumbnails.get('next', read())).toEqual(new Uint8Array([1]))
  leaving.abort()
  await expect(waiting).rejects.toThrow()
  disk.hasRoom = false
  expect(await thumbnails.get('another', read())).toEqual(new Uint8Array([1]))
  expect([...kept.keys()]).toEqual(['damaged', 'good', 'next'])
})
