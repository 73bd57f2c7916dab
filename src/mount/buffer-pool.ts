/**
 * Buffers for writes that are kept until they are durable.
 *
 * V8 starts a full collection for every 64 MiB of ordinary buffers that stay alive, which tripled
 * the CPU time of a large write. It doesn't count shared memory, but then doesn't hurry to free it
 * either, so these buffers are reused.
 */
import { freeMemory } from '../base/index.js'

/** Buffers are pooled if their size, in bytes, is a multiple of this, as in sequential writes. */
const STEP_BYTES = 512 * 1024

/** The unused buffers, by size. Each list holds at most what the mount has kept at one time. */
const unused = new Map<number, Buffer[]>()

/** Concatenates pieces into a new buffer of `sizeBytes`, which {@link recycle} may take back. */
export function pooledCopy(pieces: readonly Buffer[], sizeBytes: number): Buffer {
  if (sizeBytes === 0 || sizeBytes % STEP_BYTES !== 0) return Buffer.concat(pieces, sizeBytes)
  const buffer = unused.get(sizeBytes)?.pop() ?? Buffer.from(new SharedArrayBuffer(sizeBytes))
  let at = 0
  for (const piece of pieces) at += piece.copy(buffer, at)
  return buffer
}

/** Releases a buffer from {@link pooledCopy}. Nothing may use it afterwards. */
export function recycle(buffer: Buffer): void {
  if (!(buffer.buffer instanceof SharedArrayBuffer)) {
    freeMemory(buffer)
    return
  }
  const others = unused.get(buffer.length) ?? []
  unused.set(buffer.length, others)
  others.push(buffer)
}
