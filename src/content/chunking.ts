/**
 * Cuts content into chunks. The boundaries depend on the bytes and their offsets, never on
 * the total length. So a stream of unknown length gets the same chunks, and the same file_id, as a
 * file with the same bytes.
 */
import { AssertionError, DpsError } from '../base/index.js'

/** Fixed-size chunking. The size may change at some offsets, so that large files have fewer chunks. */
export interface FixedChunking {
  kind: 'fixed'
  /**
   * In ascending order, the first one from offset 0. Each chunk that starts at or after
   * `fromOffset` is `sizeBytes` long.
   */
  steps: { fromOffset: number; sizeBytes: number }[]
}

/** Content-defined chunking with FastCDC (Xia et al., USENIX ATC 2016). Needs `minBytes < avgBytes < maxBytes`. */
export interface FastCdcChunking {
  kind: 'fastcdc'
  minBytes: number
  /** Must be a power of two. */
  avgBytes: number
  maxBytes: number
  /** Normalisation level of the paper, from 0 to 3: by how many bits the two masks differ from log2(avgBytes). */
  normalization: number
}

/** How a file is cut into chunks. It is part of the manifest, so it decides the file's CID. */
export type Chunking = FixedChunking | FastCdcChunking

const KIB = 1024
const MIB = 1024 * KIB
const GIB = 1024 * MIB

/** Smallest chunk size of a chunking. Below it, the overhead of records and manifests becomes noticeable. */
export const MIN_CHUNK_BYTES = 64 * KIB
/** Largest size of a chunk. Slabs, frames and database values are designed for it. */
export const MAX_CHUNK_BYTES = 4 * MIB

/** Largest content of a file or of a manifest's tree: 256 TiB. */
export const MAX_CONTENT_BYTES = 2 ** 48

/** Largest number of steps in a {@link FixedChunking}. The default uses three. */
export const STEPS_MAX = 16

/**
 * The default chunking. It must never change, because it decides every file_id. 2 MiB is the limit
 * of an IPFS block, so every chunk can be served to IPFS.
 */
export const AUTO_CHUNKING: FixedChunking = {
  kind: 'fixed',
  steps: [
    { fromOffset: 0, sizeBytes: 256 * KIB },
    { fromOffset: 256 * MIB, sizeBytes: 1 * MIB },
    { fromOffset: 16 * GIB, sizeBytes: 2 * MIB },
  ],
}

/** @throws INVALID_ARGUMENT if the size is not from 64 KiB to 4 MiB */
export function fixedChunking(sizeBytes: number): FixedChunking {
  return checkChunking({ kind: 'fixed', steps: [{ fromOffset: 0, sizeBytes }] })
}

/** Chunks of 64 KiB to 1 MiB, on average 256 KiB like those of the default's first step. */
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
 * The parameters that had an effect on content of this size: only the steps that it reached. So
 * explicit 256 KiB chunks and the default produce the same file_id up to 256 MiB.
 */
export function effectiveChunking<T extends Chunking>(chunking: T, totalBytes: number): T
export function effectiveChunking(chunking: Chunking, totalBytes: number): Chunking {
  if (chunking.kind === 'fastcdc') return chunking
  const steps = chunking.steps.filter((s) => s.fromOffset === 0 || s.fromOffset < totalBytes)
  return { kind: 'fixed', steps }
}

/** Length of the chunk that starts at `offset`, if the content is long enough. */
export function chunkSizeAt(chunking: FixedChunking, offset: number): number {
  return stepAt(chunking, offset).sizeBytes
}

/** Offset at which the chunk that contains `offset` ends, if the content is long enough. */
export function borderAfter(chunking: FixedChunking, offset: number): number {
  const { fromOffset, sizeBytes } = stepAt(chunking, offset)
  return offset + sizeBytes - ((offset - fromOffset) % sizeBytes)
}

function stepAt({ steps }: FixedChunking, offset: number): FixedChunking['steps'][number] {
  let index = steps.length - 1
  while (index > 0 && steps[index]!.fromOffset > offset) index--
  return steps[index]!
}

/** Number of chunks of a content with `totalBytes`. */
export function chunkCount(chunking: FixedChunking, totalBytes: number): number {
  const { steps } = chunking
  let count = 0
  for (const [index, step] of steps.entries()) {
    const end = Math.min(steps[index + 1]?.fromOffset ?? totalBytes, totalBytes)
    if (end > step.fromOffset) count += Math.ceil((end - step.fromOffset) / step.sizeBytes)
  }
  return count
}

/** Offset of the chunk with this index, if the content is long enough. */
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

/** Length of the longest chunk that this chunking can produce. */
export function chunkBytesMax(chunking: Chunking): number {
  if (chunking.kind === 'fastcdc') return chunking.maxBytes
  return Math.max(...chunking.steps.map((step) => step.sizeBytes))
}

/** @throws INVALID_ARGUMENT with the name of the invalid parameter */
export function checkChunking<T extends Chunking>(chunking: T): T
export function checkChunking(chunking: Chunking): Chunking {
  if (chunking.kind === 'fixed') checkFixed(chunking)
  else checkFastCdc(chunking)
  return chunking
}

function checkFixed({ steps }: FixedChunking): void {
  if (steps.length === 0 || steps.length > STEPS_MAX) {
    throw bad(`${steps.length} steps; 1 to ${STEPS_MAX} are allowed`)
  }
  for (const [index, { fromOffset, sizeBytes }] of steps.entries()) {
    checkSize('chunk size', sizeBytes)
    const before = steps[index - 1]
    if (before === undefined) {
      if (fromOffset !== 0) throw bad('the first step does not start at offset 0')
      continue
    }
    // A step with an unchanged size would be a second form of the same chunking. A step that starts
    // inside a chunk would leave the size of that chunk undefined.
    const span = fromOffset - before.fromOffset
    if (!Number.isSafeInteger(fromOffset) || span <= 0 || fromOffset > MAX_CONTENT_BYTES) {
      throw bad(`step ${index} starts at offset ${fromOffset}`)
    }
    if (span % before.sizeBytes !== 0) throw bad(`step ${index} starts inside a chunk`)
    if (sizeBytes === before.sizeBytes) throw bad(`step ${index} changes nothing`)
  }
}

function checkFastCdc({ minBytes, avgBytes, maxBytes, normalization }: FastCdcChunking): void {
  checkSize('minimum chunk size', minBytes)
  checkSize('average chunk size', avgBytes)
  checkSize('maximum chunk size', maxBytes)
  if (minBytes >= avgBytes || avgBytes >= maxBytes)
    throw bad('the sizes must be minimum < average < maximum')
  if (!Number.isInteger(Math.log2(avgBytes))) throw bad('the average is not a power of two')
  if (!Number.isInteger(normalization) || normalization < 0 || normalization > 3) {
    throw bad(`normalisation ${normalization}; 0 to 3 are allowed`)
  }
}

function checkSize(what: string, sizeBytes: number): void {
  if (!Number.isInteger(sizeBytes) || sizeBytes < MIN_CHUNK_BYTES || sizeBytes > MAX_CHUNK_BYTES) {
    throw new DpsError('INVALID_ARGUMENT', `${what} ${sizeBytes}: out of range`, {
      hint: 'give a size from 64KiB to 4MiB',
    })
  }
}

function bad(why: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `chunking: ${why}`)
}

/** Cuts one content into chunks, from its start to its end. */
export interface Cutter {
  /**
   * Returns the length of the next chunk, or 0 if it can't be decided without more bytes.
   * @param buffer begins where the last chunk ended. After a result of 0, it begins at the same
   * place and contains more. `maxBytes` are always enough.
   * @param final whether the content ends with this buffer
   */
  cut(buffer: Uint8Array, final: boolean): number
  readonly maxBytes: number
}
