/** Checksums that allow part of a stored chunk to be verified without reading the whole chunk. */
import { crc32 } from '../../base/index.js'

/**
 * Size, in bytes, of a part: the smallest unit of a chunk that can be read and verified on its own.
 */
export const PART_BYTES = 64 * 1024

export interface Checksums {
  /** CRC-32 of the whole chunk. */
  dataCrc: number
  /**
   * One u32 per part: the CRC-32 of the chunk from its start to the end of that part. Empty if the
   * chunk has only one part.
   */
  partCrcs: Uint8Array
}

/**
 * Computes the CRC-32 of a chunk and the cumulative CRCs of its parts in a single pass. The CRC of
 * the last part equals that of the whole chunk.
 */
export function checksums(bytes: Uint8Array): Checksums {
  const parts = partsOf(bytes.length)
  if (parts < 2) return { dataCrc: crc32(bytes), partCrcs: new Uint8Array(0) }
  const partCrcs = Buffer.alloc(4 * parts)
  let crc = 0
  for (let part = 0; part < parts; part++) {
    crc = crc32(bytes.subarray(part * PART_BYTES, (part + 1) * PART_BYTES), crc)
    partCrcs.writeUInt32BE(crc, 4 * part)
  }
  return { dataCrc: crc, partCrcs }
}

/**
 * Checks consecutive parts of a chunk against their cumulative CRCs.
 *
 * @param bytes one or more whole parts, starting with the part at index `first`
 */
export function arePartsIntact(bytes: Uint8Array, first: number, partCrcs: Uint8Array): boolean {
  const view = new DataView(partCrcs.buffer, partCrcs.byteOffset, partCrcs.length)
  const last = first + partsOf(bytes.length) - 1
  if (last < 0 || 4 * last + 4 > partCrcs.length) return false
  const before = first === 0 ? 0 : view.getUint32(4 * (first - 1))
  return crc32(bytes, before) === view.getUint32(4 * last)
}

function partsOf(sizeBytes: number): number {
  return Math.ceil(sizeBytes / PART_BYTES)
}
