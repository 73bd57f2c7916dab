import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { expect, test, vi } from 'vitest'
import { AUTO_CHUNKING, HashPool, SlabPool, sha256 } from '../../src/content/index.js'
import { Ingest, type IngestOptions, SLAB_BYTES } from '../../src/ingest/ingest.js'
import { StreamReader } from '../../src/ingest/reader.js'
import { cleanUp } from '../support/temp.js'

const MIB = 1024 * 1024

/**
 * Returns also the kinds of blocks in each call of the store, and the number of bytes that were
 * hashed.
 */
async function ingest(bytes: Uint8Array, options: IngestOptions = {}) {
  const hashes = new HashPool({ workers: 1 })
  cleanUp(() => hashes.close())
  const digests = vi.spyOn(hashes, 'digest')
  const whole = hashes.stream()
  const updates = vi.spyOn(whole, 'update')
  hashes.stream = () => whole
  const puts: string[][] = []
  const put = async (blocks: readonly { kind: string }[]) => {
    puts.push(blocks.map(({ kind }) => kind))
    return blocks.map(() => ({ stored: true }))
  }
  const slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: 2 })
  cleanUp(async () => slabs.close())
  const init = { chunking: AUTO_CHUNKING, onlyHash: false, onRead: () => {} }
  const reader = new StreamReader(Readable.from([bytes]))
  const file = await new Ingest({ store: { put }, hashes, slabs }, init).stream(reader, options)
  const hashed = [...digests.mock.calls, ...updates.mock.calls]
  return { file, puts, hashedBytes: hashed.reduce((sum, [piece]) => sum + piece.length, 0) }
}

test('ingest: the chunks and manifest of a short stream are stored in one call', async () => {
  const { puts } = await ingest(randomBytes(MIB / 2))
  expect(puts).toEqual([['chunk', 'chunk', 'manifest']])
})

test.each([MIB, 5 * MIB])(
  'ingest: a hash supplied by the source is not recomputed (%i bytes)',
  async (size) => {
    const bytes = randomBytes(size)
    const plain = await ingest(bytes)
    const known = await ingest(bytes, { sha256: () => sha256(bytes) })
    expect(plain.file.sha256).toEqual(sha256(bytes))
    expect(known.file).toEqual(plain.file)
    expect([plain.hashedBytes, known.hashedBytes]).toEqual([2 * size, size])
  },
)
