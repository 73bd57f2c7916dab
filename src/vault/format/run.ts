/**
 * Extracts verified blobs from a run, which is a range of consecutive encrypted parts of a pack.
 * The code needs no other vault state, so it can run on any thread.
 */
import { hash } from 'node:crypto'
import { type ObjectEnvelope, openParts, PART_BYTES, SEALED_PART_BYTES } from './envelope.js'
import { type BlobPosition, decompressFrame } from './pack.js'

export interface SealedRun {
  pack: ObjectEnvelope
  secret: Uint8Array
  /** The index of the first part in `sealed`. */
  from: number
  sealed: Uint8Array
  /**
   * The blobs to extract, which must all lie within these parts. `name` is the blob's digest in
   * hex.
   */
  blobs: { position: BlobPosition; name: string }[]
}

/** The bytes of each requested blob, in order. An entry is undefined if the blob is corrupt. */
export type OpenedRun = (Uint8Array | undefined)[]

/**
 * Number of 64 KiB parts to decrypt or hash before yielding to the event loop. This takes about a
 * millisecond.
 */
const TURN_PARTS = 16

/**
 * Decrypts `sealed` in place, and returns the requested blobs after verifying their hashes. The
 * results are views into `sealed` or into decompressed frames.
 */
export async function openRun({
  pack,
  secret,
  from,
  sealed,
  blobs,
}: SealedRun): Promise<OpenedRun> {
  const nextTurn = () => new Promise((next) => setImmediate(next))
  const isIntact: boolean[] = []
  for (let at = 0; at < sealed.length; at += TURN_PARTS * SEALED_PART_BYTES) {
    if (at > 0) await nextTurn()
    const some = sealed.subarray(at, at + TURN_PARTS * SEALED_PART_BYTES)
    for (const part of openParts(pack, { secret }, from + isIntact.length, some)) {
      if (part !== undefined) sealed.set(part, isIntact.length * PART_BYTES)
      isIntact.push(part !== undefined)
    }
  }
  const range = (offsetInPack: number, length: number) => {
    const start = offsetInPack - from * PART_BYTES
    const parts = isIntact.slice(start / PART_BYTES, Math.ceil((start + length) / PART_BYTES))
    return parts.includes(false) ? undefined : sealed.subarray(start, start + length)
  }
  const frames = new Map<number, Uint8Array | undefined>()
  const bytesAt = (position: BlobPosition) => {
    const { frameOffset, frameStoredBytes, framePlainBytes, offset, sizeBytes } = position
    if (framePlainBytes === 0) return range(frameOffset + offset, sizeBytes)
    if (!frames.has(frameOffset)) {
      const stored = range(frameOffset, frameStoredBytes)
      frames.set(frameOffset, stored && decompressFrame(stored, framePlainBytes))
    }
    return frames.get(frameOffset)?.subarray(offset, offset + sizeBytes)
  }
  // The same blob may be requested for many files.
  const verified = new Map<string, Uint8Array | undefined>()
  let hashedBytes = 0
  for (const { position, name } of blobs) {
    if (verified.has(name)) continue
    const bytes = bytesAt(position)
    verified.set(name, bytes && hash('sha256', bytes, 'hex') === name ? bytes : undefined)
    hashedBytes += position.sizeBytes
    if (hashedBytes < TURN_PARTS * PART_BYTES) continue
    hashedBytes = 0
    await nextTurn()
  }
  return blobs.map(({ name }) => verified.get(name))
}

/**
 * Returns the ArrayBuffers that back the blobs. Node's pool for small buffers is excluded, because
 * other code shares it.
 */
export function buffersOf(blobs: OpenedRun): ArrayBuffer[] {
  const buffers = new Set(blobs.flatMap((bytes) => (bytes ? [bytes.buffer as ArrayBuffer] : [])))
  return [...buffers].filter(({ byteLength }) => byteLength > 2 * Buffer.poolSize)
}
