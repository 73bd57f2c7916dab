/**
 * CRC-32 (as in zlib) and CRC-32C (RFC 3720, B.4), computed by a native addon. Where the addon
 * doesn't load, for example on Windows without the Visual C++ runtime, a slower fallback gives the
 * same results.
 */
import { createRequire } from 'node:module'

/**
 * A function that computes a CRC as an unsigned integer. To checksum data incrementally, pass the
 * CRC of the preceding bytes as `before`.
 */
type Crc = (bytes: Uint8Array, before?: number) => number

interface Crcs {
  crc32: Crc
  crc32c: Crc
}

/**
 * The CRC implementations. They are loaded on first use, because most commands need no checksums
 * and start faster without them.
 */
let crcs: Crcs | undefined

/**
 * Computes the CRC-32 used by zlib and gzip (RFC 1952), as an unsigned 32-bit integer.
 *
 * @param before the CRC of the preceding bytes
 */
export function crc32(bytes: Uint8Array, before?: number): number {
  crcs ??= loadCrcs()
  return crcs.crc32(bytes, before)
}

/**
 * Computes the CRC-32C (Castagnoli polynomial; RFC 3720, B.4). The parameters are the same as for
 * {@link crc32}.
 */
export function crc32c(bytes: Uint8Array, before?: number): number {
  crcs ??= loadCrcs()
  return crcs.crc32c(bytes, before)
}

/**
 * Loads the native CRC functions, falling back to zlib and a JavaScript implementation if the addon
 * can't be loaded.
 */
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
