/**
 * CRC-32 (as in zlib) and CRC-32C (RFC 3720, B.4). A compiled package computes them. It doesn't load everywhere, for
 * example on Windows without the Visual C++ runtime. Then slower code gives the same results.
 */
import { createRequire } from 'node:module'

/** Returns an unsigned number. `before` is the result for the preceding bytes. */
type Crc = (bytes: Uint8Array, before?: number) => number

interface Crcs {
  crc32: Crc
  crc32c: Crc
}

/** Loaded at the first call, because most commands need no checksum and start faster without. */
let crcs: Crcs | undefined

/**
 * CRC-32 as in zlib and gzip (RFC 1952), as an unsigned 32-bit number.
 *
 * @param before the result for the preceding bytes
 */
export function crc32(bytes: Uint8Array, before?: number): number {
  crcs ??= loadCrcs()
  return crcs.crc32(bytes, before)
}

/** Like {@link crc32}, with the Castagnoli polynomial: CRC-32C (RFC 3720, B.4). */
export function crc32c(bytes: Uint8Array, before?: number): number {
  crcs ??= loadCrcs()
  return crcs.crc32c(bytes, before)
}

export function loadCrcs(
  require: (name: string) => unknown = createRequire(import.meta.url),
): Crcs {
  try {
    return require('@node-rs/crc32') as Crcs
  } catch {
    const { crc32 } = require('node:zlib') as Pick<Crcs, 'crc32'>
    const { buf } = require('crc-32/crc32c.js') as { buf: Crc }
    return {
      // For some empty arrays, zlib returns 0 instead of `before`.
      crc32: (bytes, before = 0) => (bytes.length === 0 ? before : crc32(bytes, before)),
      crc32c: (bytes, before) => buf(bytes, before) >>> 0,
    }
  }
}
