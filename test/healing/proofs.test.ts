/** Proofs that a node can read its chunks. */
import { expect, test } from 'vitest'
import { decodeChallenge, encodeChallenge } from '../../src/healing/checks/codec.js'
import { failedExtents, prove } from '../../src/healing/checks/proofs.js'
import { randomChunk } from '../support/chunk-store-suite.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'

const EXTENTS = [7, 7, 8, 9]
const nonce = new Uint8Array(32).fill(1)

async function world() {
  const chunks = EXTENTS.map(() => randomChunk())
  const [own, other] = [new MemoryChunkStore(), new MemoryChunkStore()]
  await own.put(chunks)
  await other.put(chunks)
  const ranges = chunks.map(({ digest }, i) => ({ digest, offset: i, length: 500 }))
  return { chunks, own, other, audit: { nonce, ranges, extents: EXTENTS } }
}

test('proofs: a node with all chunks proves all of them, with different responses for each nonce', async () => {
  const { own, other, audit } = await world()
  const answer = await prove(other, decodeChallenge(encodeChallenge(audit)), {})
  expect(await failedExtents(own, audit, answer, {})).toEqual([])
  const again = { ...audit, nonce: new Uint8Array(32).fill(2) }
  expect(await failedExtents(own, again, answer, {})).toEqual([7, 8, 9])
})

test('proofs: a corrupt chunk fails, and is quarantined for repair', async () => {
  const { chunks, own, other, audit } = await world()
  other.damage(chunks[2]!.digest)
  const answer = await prove(other, audit, {})
  expect(await failedExtents(own, audit, answer, {})).toEqual([8])
  expect(await other.has([chunks[2]!.digest])).toEqual([false])
  // Damage on the asking node is no reason to distrust the other one.
  own.damage(chunks[3]!.digest)
  expect(await failedExtents(own, audit, answer, {})).toEqual([8])
})
