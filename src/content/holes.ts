/** Finds runs of zeros in a file from the digests of its chunks, without reading the chunks. */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import { AUTO_CHUNKING, chunkSizeAt } from './chunking.js'
import { type Digest, sha256 } from './cid.js'
import { type FileChunk, fileChunks } from './file-map.js'
import type { LoadManifest } from './manifest.js'

/**
 * Granularity of hole detection, in bytes. Every chunking splits runs of zeros into chunks whose
 * size is a multiple of this.
 */
const UNIT_BYTES = chunkSizeAt(AUTO_CHUNKING, 0)

/**
 * Cache of the digests of all-zero chunks, keyed by size. It stays small because chunks are at most
 * 4 MiB.
 */
const zeroDigests = new Map<number, Digest>()

/**
 * Finds the next data or the next hole in a range of a file, like `lseek` with SEEK_DATA or
 * SEEK_HOLE. Only chunks that consist entirely of zeros count as holes.
 *
 * @returns the first matching byte offset in the range, or undefined if there is none
 */
export async function seekInFile(
  cid: CID,
  load: LoadManifest,
  { offset, length, wanted }: { offset: number; length: number; wanted: 'data' | 'hole' },
): Promise<number | undefined> {
  let isInHole = false
  for await (const chunk of fileChunks(cid, load, { offset, length })) {
    // Check only likely sizes, because hashing zeros for every size would cost as much as reading
    // the file. Inside a hole, check any size, because a hole often ends with a shorter chunk.
    const isLikely: boolean = isInHole || chunk.sizeBytes % UNIT_BYTES === 0
    isInHole = isLikely && isZero(chunk)
    if (isInHole === (wanted === 'hole')) return Math.max(offset, chunk.offset)
  }
  return undefined
}

/**
 * Returns the total size, in bytes, of a file's holes, not counting a short chunk at the end of a
 * hole.
 */
export async function holeBytes(
  cid: CID,
  load: LoadManifest,
  options: AbortOptions = {},
): Promise<number> {
  let bytes = 0
  for await (const chunk of fileChunks(cid, load, options))
    if (chunk.sizeBytes % UNIT_BYTES === 0 && isZero(chunk)) bytes += chunk.sizeBytes
  return bytes
}

function isZero({ digest, sizeBytes }: FileChunk): boolean {
  const zeros = zeroDigests.get(sizeBytes) ?? sha256(new Uint8Array(sizeBytes))
  if (sizeBytes % UNIT_BYTES === 0) zeroDigests.set(sizeBytes, zeros)
  return Buffer.compare(digest, zeros) === 0
}
