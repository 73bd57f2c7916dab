/** Pictures and videos for tests. `test/fixtures/photos/make.py` describes them. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import type { Picture } from '../../src/gateway/thumbnails/thumbnails.js'

export function hasFfmpeg(): boolean {
  const isThere = spawnSync('ffmpeg', ['-version']).status === 0
  if (!isThere) console.log('notice: some tests of photos are skipped, because ffmpeg is missing')
  return isThere
}

export const photo = (name: string) =>
  readFileSync(new URL(`../fixtures/photos/${name}`, import.meta.url))

/** @param time as EXIF writes it: `2019:03:02 00:10:00` */
export function jpegTakenAt(time: string): Buffer {
  const bytes = photo('small.jpg')
  bytes.write(time, bytes.indexOf('2019:03:02'))
  return bytes
}

export function pictureOf(bytes: Uint8Array) {
  const picture: Picture & { readBytes: number } = {
    readBytes: 0,
    begin: async () => {},
    file: {
      sizeBytes: bytes.length,
      async *stream({ offset, length }) {
        picture.readBytes += length
        yield bytes.subarray(offset, offset + length)
      },
    },
  }
  return picture
}

export function memoryTable() {
  const kept = new Map<string, Uint8Array>()
  const table = {
    get: async (key: string) => kept.get(key),
    put: async (key: string, value: Uint8Array) => void kept.set(key, value),
    del: async (key: string) => void kept.delete(key),
    async *iterator() {
      yield* kept
    },
  }
  return { kept, table }
}
