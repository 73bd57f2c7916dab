/** Checksums with which parts of a stored chunk can be checked without reading all of it. */
import { crc32 } from '../../base/index.js'

/** Parts of this size are read and checked at once. */
export const PART_BYTES = 64 * 1024

export interface Checksums {
  /** CRC-32 of all bytes. */
  dataCrc: number
  /** For each part, the CRC-32 of all bytes up to its end (u32). Empty for a chunk of one part. */
  partCrcs: Uint8Array
}

/** Reads each byte once: the checksum of the last part is that of the whole chunk. */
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

/** @param bytes whole parts of the chunk, beginning with the part number `first` */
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
