import fc from 'fast-check'
import { expect, test } from 'vitest'
import { FastCdc, fastCdcChunking } from '../../src/content/index.js'
import { digestOfBytes, findChunks, type ListedChunk } from '../../src/sync/adapters/delta.js'
import { CHUNK_BYTES, KIB, MIB, randomBytes } from '../support/data.js'
import { collect, pieces } from '../support/files.js'

const OLD = randomBytes(4 * MIB, 1)

function chunksOf(bytes: Buffer, cut: (rest: Buffer) => number): ListedChunk[] {
  const chunks: ListedChunk[] = []
  for (let offset = 0; offset < bytes.length; offset += chunks.at(-1)!.sizeBytes) {
    const chunk = bytes.subarray(offset, offset + cut(bytes.subarray(offset)))
    chunks.push({ digest: digestOfBytes(chunk), offset, sizeBytes: chunk.length })
  }
  return chunks
}
const fixed = (bytes: Buffer, sizeBytes = CHUNK_BYTES) => chunksOf(bytes, () => sizeBytes)
const byContent = (bytes: Buffer) =>
  chunksOf(bytes, (rest) => new FastCdc(fastCdcChunking()).cut(rest, true))

/**
 * Rebuilds the file from the old one as a node would. @returns the number of bytes that had to
 * travel
 */
async function newBytesOf(file: Buffer, known: ListedChunk[], old = OLD, pieceBytes = MIB) {
  const parts = await collect(findChunks(pieces(file, pieceBytes), known))
  const rebuilt = parts.map(({ bytes, chunk }) =>
    chunk ? old.subarray(chunk.offset, chunk.offset + chunk.sizeBytes) : bytes,
  )
  expect(Buffer.concat(rebuilt).equals(file)).toBe(true)
  expect(Buffer.concat(parts.map(({ bytes }) => bytes)).equals(file)).toBe(true)
  return parts.reduce((sum, { bytes, chunk }) => sum + (chunk ? 0 : bytes.length), 0)
}

const RUNS = { numRuns: 10 }
const offsets = fc.nat(OLD.length - 1)

test('any mixture of old and new bytes can be rebuilt', async () => {
  const range = fc.tuple(fc.constantFrom(OLD, Buffer.alloc(OLD.length)), offsets, fc.nat(2 * MIB))
  const chunkings = fc.constantFrom(fixed(OLD), byContent(OLD))
  const pieceBytes = fc.integer({ min: KIB, max: 2 * MIB })
  const property = fc.asyncProperty(
    fc.array(range, { maxLength: 4 }),
    chunkings,
    pieceBytes,
    async (ranges, known, size) => {
      const file = Buffer.concat(
        ranges.map(([bytes, at, length]) => bytes.subarray(at, at + length)),
      )
      await newBytesOf(file, known, OLD, size)
    },
  )
  await fc.assert(property, RUNS)
})

test('an overwritten byte costs one chunk of a fixed size', async () => {
  const known = fixed(OLD)
  const property = fc.asyncProperty(offsets, async (at) => {
    const file = Buffer.from(OLD)
    file[at]! ^= 1
    expect(await newBytesOf(file, known)).toBe(CHUNK_BYTES)
  })
  await fc.assert(property, RUNS)
})

test('after an insertion or removal, chunks that FastCDC finds in both files are not transferred', {
  tags: 'slow',
}, async () => {
  const known = byContent(OLD)
  const property = fc.asyncProperty(
    offsets,
    fc.nat(300 * KIB),
    fc.nat(300 * KIB),
    async (at, added, removed) => {
      const file = Buffer.concat([
        OLD.subarray(0, at),
        randomBytes(added, 2),
        OLD.subarray(at + removed),
      ])
      const unknown = byContent(file).filter(
        (each) => !known.some(({ digest }) => digest === each.digest),
      )
      expect(await newBytesOf(file, known)).toBeLessThanOrEqual(
        unknown.reduce((sum, each) => sum + each.sizeBytes, 0),
      )
    },
  )
  await fc.assert(property, RUNS)
})

test('maximum-size chunks are found in a file longer than the window, and an append sends only the new bytes', {
  tags: 'slow',
}, async () => {
  const old = randomBytes(21 * MIB, 3)
  const file = Buffer.concat([old, Buffer.from('appended')]).fill(0, 9 * MIB, 9 * MIB + 10)
  expect(await newBytesOf(file, fixed(old, 4 * MIB), old)).toBe(4 * MIB + 8)
})
