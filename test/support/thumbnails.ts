/** What the service for thumbnails needs, in memory. */
import type { ThumbnailTable } from '../../src/gateway/thumbnails/picture-cache.js'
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

/** `kept` has the records about pictures, and `queues` the others. */
export function memoryTable() {
  const [kept, queues] = [new Map<string, Uint8Array>(), new Map<string, Uint8Array>()]
  const mapOf = (key: string) => (key.startsWith('~') ? queues : kept)
  const listed = { rows: 0 }
  const table: ThumbnailTable = {
    get: async (key) => mapOf(key).get(key),
    getMany: async (keys) => keys.map((key) => mapOf(key).get(key)),
    put: async (key, value) => void mapOf(key).set(key, value),
    del: async (key) => void mapOf(key).delete(key),
    async batch(operations) {
      for (const each of operations) {
        if (each.type === 'put') mapOf(each.key).set(each.key, each.value)
        else mapOf(each.key).delete(each.key)
      }
    },
    async *iterator({ gte = '', lt = '\uffff' }) {
      const rows = [...kept, ...queues].filter(([key]) => key >= gte && key < lt)
      listed.rows += rows.length
      yield* rows.sort(([a], [b]) => (a < b ? -1 : 1))
    },
  }
  return { kept, queues, listed, table }
}
