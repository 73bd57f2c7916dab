/**
 * Challenge-response proofs that a node can read its chunks. A proof is the HMAC-SHA-256 (RFC 2104)
 * of a byte range, keyed with a nonce. The challenger stores the same chunks and computes the same
 * hashes. Every challenge uses a fresh nonce, so a node cannot store the responses instead of the
 * chunks.
 */
import { createHmac, randomBytes, randomInt, timingSafeEqual } from 'node:crypto'
import { type AbortOptions, DpsError, toDpsError } from '../../base/index.js'
import {
  cidOfBytes,
  type Digest,
  digestOf,
  eachOnce,
  type LoadManifest,
  type StripedChunk,
  treeBlocks,
} from '../../content/index.js'
import {
  contentsOfExtents,
  type ExtentIndex,
  type ExtentNumber,
  type StateReader,
  type View,
} from '../../metadata/index.js'
import type { ChunkStore } from '../../store/index.js'
import { type Challenge, type ChunkRange, NONCE_BYTES, RANGES_MAX } from './codec.js'
import { readChunk } from './read-chunk.js'

type Store = Pick<ChunkStore, 'get' | 'quarantine'>

/** Maximum number of extents from which the ranges of one challenge are drawn. */
const EXTENTS_MAX = 4
const RANGE_BYTES_MAX = 64 * 1024

/**
 * Computes one proof for each range of a challenge. The proof is empty if the range cannot be read.
 * Corrupt chunks are quarantined so that they get repaired.
 */
export async function prove(
  store: Store,
  { nonce, ranges }: Challenge,
  options: AbortOptions,
): Promise<Uint8Array[]> {
  const proofs: Uint8Array[] = []
  for (const { digest, offset, length } of ranges) {
    const bytes = await readChunk(store, digest, options)
    const isReadable = bytes instanceof Uint8Array && offset + length <= bytes.byteLength
    const range = isReadable ? bytes.subarray(offset, offset + length) : undefined
    proofs.push(range ? createHmac('sha256', nonce).update(range).digest() : new Uint8Array(0))
  }
  return proofs
}

export interface Audit extends Challenge {
  /** The extent that each range belongs to, in the same order as `ranges`. */
  extents: readonly ExtentNumber[]
}

/**
 * Builds a challenge from random ranges that both nodes are expected to store. Erasure-coded slices
 * are excluded, because there is no second copy to compare them with.
 */
export async function newAudit(
  store: Store,
  metadata: StateReader,
  index: Pick<ExtentIndex, 'groups' | 'extentsIn'>,
  peerIds: readonly string[],
  options: AbortOptions,
): Promise<Audit> {
  const groups = index.groups().filter(({ holders, needed }) => {
    const complete = holders.filter(({ state, isComplete }) => state === 'confirmed' && isComplete)
    return needed === 0 && peerIds.every((id) => complete.some(({ peerId }) => peerId === id))
  })
  const common = index.extentsIn(new Set(groups), Number.POSITIVE_INFINITY)
  const view = await metadata.read({ ...options, stale: true })
  const ranges: ChunkRange[] = []
  const extents: ExtentNumber[] = []
  const count = Math.min(EXTENTS_MAX, common.length)
  for (let i = 0; i < count; i++) {
    const [extent = 0] = common.splice(randomInt(common.length), 1)
    const chunks = await chunksOf(view, extent, store, options)
    for (let n = 0; n < Math.floor(RANGES_MAX / count) && chunks.length > 0; n++) {
      const [chunk] = chunks.splice(randomInt(chunks.length), 1)
      ranges.push(randomRange(chunk!))
      extents.push(extent)
    }
  }
  return { ...newChallenge(ranges), extents }
}

/** Picks a random range of a block that is not empty. */
export function randomRange({
  digest,
  sizeBytes,
}: {
  digest: Digest
  sizeBytes: number
}): ChunkRange {
  const offset = randomInt(sizeBytes)
  return { digest, offset, length: Math.min(RANGE_BYTES_MAX, sizeBytes - offset) }
}

/** Returns a challenge for these ranges, with a fresh nonce. */
export function newChallenge(ranges: readonly ChunkRange[]): Challenge {
  return { nonce: randomBytes(NONCE_BYTES), ranges }
}

/**
 * Lists the chunks of an extent. Returns an empty list if a local manifest is missing or corrupt,
 * because local corruption says nothing about the other node.
 */
async function chunksOf(
  view: View,
  extent: ExtentNumber,
  store: Store,
  options: AbortOptions,
): Promise<StripedChunk[]> {
  const load: LoadManifest = async (cid) => {
    const stored = await store.get(digestOf(cid), options)
    if (stored !== undefined) return stored.bytes
    throw new DpsError('DATA_LOSS', `a manifest of extent ${extent} is not stored here`)
  }
  const chunks: StripedChunk[] = []
  try {
    for await (const fileIds of contentsOfExtents(view, [extent], options)) {
      for (const fileId of fileIds) {
        for await (const block of treeBlocks(cidOfBytes(fileId), load, {
          ...options,
          skip: eachOnce(),
        })) {
          if (block.kind === 'chunk') chunks.push(block)
        }
      }
    }
    return chunks
  } catch (error) {
    if (toDpsError(error).code !== 'DATA_LOSS') throw error
    return []
  }
}

/**
 * Compares another node's proofs with locally computed ones, and returns the extents in which at
 * least one proof is wrong.
 */
export async function failedExtents(
  store: Store,
  audit: Audit,
  answer: readonly Uint8Array[],
  options: AbortOptions,
): Promise<ExtentNumber[]> {
  const areWrong = wrongProofs(await prove(store, audit, options), answer)
  return [...new Set(audit.extents.filter((_, i) => areWrong[i]))]
}

/**
 * Checks whether each of another node's proofs differs from the local one. Ranges that are corrupt
 * locally never count as wrong, because they say nothing about the other node.
 */
export function wrongProofs(own: readonly Uint8Array[], answer: readonly Uint8Array[]): boolean[] {
  return own.map(
    (proof, i) =>
      proof.length > 0 &&
      (answer[i]!.length !== proof.length || !timingSafeEqual(answer[i]!, proof)),
  )
}
