/**
 * Splits files into chunks. Chunk boundaries depend only on the bytes and their offsets, never on
 * the total length, so a stream of unknown length gets the same chunks and the same file_id as a
 * file with the same bytes.
 */
import { AssertionError, DpsError } from '../base/index.js'

/**
 * Parameters for fixed-size chunking. The chunk size may change at certain offsets, so that large
 * files have fewer chunks.
 */
export interface FixedChunking {
  kind: 'fixed'
  /**
   * The chunk sizes, in ascending order of offset and starting at offset 0. Chunks that start at or
   * after `fromOffset` are `sizeBytes` long, until the next step applies.
   */
  steps: { fromOffset: number; sizeBytes: number }[]
}

/**
 * Parameters for content-defined chunking with FastCDC (Xia et al., USENIX ATC 2016). Requires
 * `minBytes < avgBytes < maxBytes`.
 */
export interface FastCdcChunking {
  kind: 'fastcdc'
  minBytes: number
  /** Target average chunk size, in bytes. Must be a power of two. */
  avgBytes: number
  maxBytes: number
  /**
   * The normalization level from the paper, 0 to 3: the number of bits by which each of the two
   * masks differs from log2(avgBytes).
   */
  normalization: number
}

/**
 * Describes how a file is split into chunks. It is recorded in the manifest, so it affects the
 * file's CID.
 */
export type Chunking = FixedChunking | FastCdcChunking

const KIB = 1024
const MIB = 1024 * KIB
const GIB = 1024 * MIB

/**
 * Minimum configurable chunk size, in bytes. With smaller chunks, the overhead of records and
 * manifests becomes noticeable.
 */
export const MIN_CHUNK_BYTES = 64 * KIB
/** Maximum chunk size, in bytes. Slabs, frames and database values are sized for it. */
export const MAX_CHUNK_BYTES = 4 * MIB

/** Maximum size of a file, or of everything in a manifest tree: 256 TiB. */
export const MAX_CONTENT_BYTES = 2 ** 48

/** Maximum number of steps in a {@link FixedChunking}. The default chunking uses three. */
export const STEPS_MAX = 16

/**
 * The default chunking. It must never change, because every file_id depends on it. Chunks stay
 * within the IPFS block size limit of 2 MiB, so that all of them can be served to IPFS.
 */
export const AUTO_CHUNKING: FixedChunking = {
  kind: 'fixed',
  steps: [
    { fromOffset: 0, sizeBytes: 256 * KIB },
    { fromOffset: 256 * MIB, sizeBytes: 1 * MIB },
    { fromOffset: 16 * GIB, sizeBytes: 2 * MIB },
  ],
}

/**
 * Returns a chunking that uses chunks of `sizeBytes` throughout the file.
 * @throws INVALID_ARGUMENT if the size is not between 64 KiB and 4 MiB
 */
export function fixedChunking(sizeBytes: number): FixedChunking {
  return checkChunking({ kind: 'fixed', steps: [{ fromOffset: 0, sizeBytes }] })
}

/**
 * Returns the standard FastCDC parameters: chunks of 64 KiB to 1 MiB, averaging 256 KiB to match
 * the first step of the default chunking.
 */
export function fastCdcChunking(): FastCdcChunking {
  return {
    kind: 'fastcdc',
    minBytes: 64 * KIB,
    avgBytes: 256 * KIB,
    maxBytes: 1 * MIB,
    normalization: 2,
  }
}

/**
 * Returns the chunking without the steps that a file of `totalBytes` never reaches. As a result,
 * explicit 256 KiB chunks and the default chunking produce the same file_id for files up to 256
 * MiB.
 */
export function effectiveChunking<T extends Chunking>(chunking: T, totalBytes: number): T
export function effectiveChunking(chunking: Chunking, totalBytes: number): Chunking {
  if (chunking.kind === 'fastcdc') return chunking
  const steps = chunking.steps.filter((s) => s.fromOffset === 0 || s.fromOffset < totalBytes)
  return { kind: 'fixed', steps }
}

/**
 * Returns the length of the chunk that starts at `offset`, assuming that the file is long enough.
 */
export function chunkSizeAt(chunking: FixedChunking, offset: number): number {
  return stepAt(chunking, offset).sizeBytes
}

/**
 * Returns the end offset of the chunk that contains `offset`, assuming that the file is long
 * enough.
 */
export function boundaryAfter(chunking: FixedChunking, offset: number): number {
  const { fromOffset, sizeBytes } = stepAt(chunking, offset)
  return offset + sizeBytes - ((offset - fromOffset) % sizeBytes)
}

function stepAt({ steps }: FixedChunking, offset: number): FixedChunking['steps'][number] {
  let index = steps.length - 1
  while (index > 0 && steps[index]!.fromOffset > offset) index--
  return steps[index]!
}

/** Returns the number of chunks in a file of `totalBytes` bytes. */
export function chunkCount(chunking: FixedChunking, totalBytes: number): number {
  const { steps } = chunking
  let count = 0
  for (const [index, step] of steps.entries()) {
    const end = Math.min(steps[index + 1]?.fromOffset ?? totalBytes, totalBytes)
    if (end > step.fromOffset) count += Math.ceil((end - step.fromOffset) / step.sizeBytes)
  }
  return count
}

/**
 * Returns the start offset of the chunk with the given index, assuming that the file is long
 * enough.
 */
export function offsetOfChunk(chunking: FixedChunking, index: number): number {
  const { steps } = chunking
  let left = index
  for (const [i, step] of steps.entries()) {
    const inStep = ((steps[i + 1]?.fromOffset ?? Infinity) - step.fromOffset) / step.sizeBytes
    if (left < inStep) return step.fromOffset + left * step.sizeBytes
    left -= inStep
  }
  throw new AssertionError(`no chunk ${index}`)
}

/** Returns the maximum chunk size, in bytes, that the given chunking can produce. */
export function chunkBytesMax(chunking: Chunking): number {
  if (chunking.kind === 'fastcdc') return chunking.maxBytes
  return Math.max(...chunking.steps.map((step) => step.sizeBytes))
}

/**
 * Validates the chunking parameters and returns them unchanged.
 * @throws INVALID_ARGUMENT naming the invalid parameter
 */
export function checkChunking<T extends Chunking>(chunking: T): T
export function checkChunking(chunking: Chunking): Chunking {
  if (chunking.kind === 'fixed') checkFixed(chunking)
  else checkFastCdc(chunking)
  return chunking
}

function checkFixed({ steps }: FixedChunking): void {
  if (steps.length === 0 || steps.length > STEPS_MAX) {
    throw bad(`expected 1 to ${STEPS_MAX} steps, got ${steps.length}`)
  }
  for (const [index, { fromOffset, sizeBytes }] of steps.entries()) {
    checkSize('chunk size', sizeBytes)
    const before = steps[index - 1]
    if (before === undefined) {
      if (fromOffset !== 0) throw bad('the first step does not start at offset 0')
      continue
    }
    // A step that doesn't change the size would give the same chunking a second representation. A
    // step that starts inside a chunk would leave that chunk's size undefined.
    const span = fromOffset - before.fromOffset
    if (!Number.isSafeInteger(fromOffset) || span <= 0 || fromOffset > MAX_CONTENT_BYTES) {
      throw bad(`step ${index} starts at invalid offset ${fromOffset}`)
    }
    if (span % before.sizeBytes !== 0) throw bad(`step ${index} starts inside a chunk`)
    if (sizeBytes === before.sizeBytes) throw bad(`step ${index} does not change the chunk size`)
  }
}

function checkFastCdc({ minBytes, avgBytes, maxBytes, normalization }: FastCdcChunking): void {
  checkSize('minimum chunk size', minBytes)
  checkSize('average chunk size', avgBytes)
  checkSize('maximum chunk size', maxBytes)
  if (minBytes >= avgBytes || avgBytes >= maxBytes)
    throw bad('the sizes must satisfy minimum < average < maximum')
  if (!Number.isInteger(Math.log2(avgBytes))) throw bad('the average is not a power of two')
  if (!Number.isInteger(normalization) || normalization < 0 || normalization > 3) {
    throw bad(`expected a normalization level of 0 to 3, got ${normalization}`)
  }
}

function checkSize(what: string, sizeBytes: number): void {
  if (!Number.isInteger(sizeBytes) || sizeBytes < MIN_CHUNK_BYTES || sizeBytes > MAX_CHUNK_BYTES) {
    throw new DpsError('INVALID_ARGUMENT', `${what} ${sizeBytes} is out of range`, {
      hint: 'use a size between 64KiB and 4MiB',
    })
  }
}

function bad(why: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `chunking: ${why}`)
}

/**
 * Finds the chunk boundaries of a single file, which it processes sequentially from start to end.
 */
export interface Cutter {
  /**
   * Returns the length of the next chunk, or 0 if more data is needed to decide.
   * @param buffer the data that follows the previous chunk. After a result of 0, call again with a
   *   longer buffer that starts at the same position. A buffer of `maxBytes` is always enough.
   * @param final whether the buffer extends to the end of the file
   */
  cut(buffer: Uint8Array, final: boolean): number
  readonly maxBytes: number
}
