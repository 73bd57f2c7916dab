import { createHash, randomBytes } from 'node:crypto'
import { expect, test } from 'vitest'
import { cutPieces, fastCdcChunking, fixedChunking } from '../../src/content/index.js'

const describeChunk = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex')

test.each([fastCdcChunking(), fixedChunking(700_000)])(
  'cutPieces: the chunks of $kind do not depend on the pieces',
  async (chunking) => {
    const bytes = Buffer.concat([randomBytes(2e6), Buffer.alloc(2.5e6), randomBytes(1e6)])
    const chunksWith = async (pieceBytes: number) => {
      const pieces: Uint8Array[] = []
      for (let at = 0; at < bytes.length; at += pieceBytes)
        pieces.push(bytes.subarray(at, at + pieceBytes), new Uint8Array(0))
      const chunks: Uint8Array[] = []
      for await (const chunk of cutPieces(pieces, chunking)) chunks.push(chunk)
      expect(Buffer.concat(chunks).equals(bytes)).toBe(true)
      return chunks.map(describeChunk)
    }
    const expected = await chunksWith(bytes.length)
    expect(expected.length).toBeGreaterThan(5)
    for (const pieceBytes of [50_001, 300_000, 700_000, 2 ** 20, 3e6])
      expect(await chunksWith(pieceBytes)).toEqual(expected)
  },
)
