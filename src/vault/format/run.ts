/** Gets verified blobs out of consecutive parts of a pack. It needs nothing else of a vault, so any thread can do it. */
import { hash } from 'node:crypto'
import { type ObjectEnvelope, openParts, PART_BYTES, SEALED_PART_BYTES } from './envelope.js'
import { type BlobPosition, decompressFrame } from './pack.js'

export interface SealedRun {
  pack: ObjectEnvelope
  secret: Uint8Array
  /** The number of the first part in `sealed`. */
  from: number
  sealed: Uint8Array
  /** All in these parts. `name` is the digest in hexadecimal digits. */
  blobs: { position: BlobPosition; name: string }[]
}

/** One entry for each blob. Undefined if it is damaged. */
export type OpenedRun = (Uint8Array | undefined)[]

/** Decrypting or hashing this much takes about a millisecond. */
const TURN_PARTS = 16

/** Decrypts `sealed` in place. The blobs are views on it, or on their decompressed frames. */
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
  // Many files may have the same blob.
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

/** The memory below the blobs, without Node's pool for small buffers, which others share. */
export function buffersOf(blobs: OpenedRun): ArrayBuffer[] {
  const buffers = new Set(blobs.flatMap((bytes) => (bytes ? [bytes.buffer as ArrayBuffer] : [])))
  return [...buffers].filter(({ byteLength }) => byteLength > 2 * Buffer.poolSize)
}
