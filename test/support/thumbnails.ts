/** What the service for thumbnails needs, in memory. */
import type { Picture } from '../../src/gateway/thumbnails/thumbnails.js'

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
