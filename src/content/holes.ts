/** Finds the runs of zeros in a file by the digests of its chunks, without reading any. */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import { AUTO_CHUNKING, chunkSizeAt } from './chunking.js'
import { type Digest, sha256 } from './cid.js'
import { type FileChunk, fileChunks } from './file-map.js'
import type { LoadManifest } from './manifest.js'

/** Runs of zeros are cut into chunks of multiples of this size, by each chunking. */
const UNIT_BYTES = chunkSizeAt(AUTO_CHUNKING, 0)

/** By size. Chunks have at most 4 MiB, so there are few. */
const zeroDigests = new Map<number, Digest>()

/**
 * Like `lseek` with SEEK_DATA or SEEK_HOLE. A hole consists of whole chunks of zeros. Other zeros count as data.
 *
 * @returns the first byte offset in the range that is data, or is in a hole. Undefined if there is none
 */
export async function seekInFile(
  cid: CID,
  load: LoadManifest,
  { offset, length, wanted }: { offset: number; length: number; wanted: 'data' | 'hole' },
): Promise<number | undefined> {
  let isInHole = false
  for await (const chunk of fileChunks(cid, load, { offset, length })) {
    // Hashing zeros for every size would cost as much as reading the file. But a hole often ends with a shorter chunk.
    const isLikely: boolean = isInHole || chunk.sizeBytes % UNIT_BYTES === 0
    isInHole = isLikely && isZero(chunk)
    if (isInHole === (wanted === 'hole')) return Math.max(offset, chunk.offset)
  }
  return undefined
}

/** The number of bytes in the file's holes, less the short chunks at their ends. */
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
