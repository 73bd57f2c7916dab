/** CRC-32C, computed by a native package. */
import { createRequire } from 'node:module'

type Crc32c = (bytes: Uint8Array, initial?: number) => number

let native: Crc32c | undefined

/**
 * Loads the package at the first call, because most commands don't need it and start faster without
 * it.
 */
export function crc32c(bytes: Uint8Array, initial?: number): number {
  native ??= (createRequire(import.meta.url)('@node-rs/crc32') as { crc32c: Crc32c }).crc32c
  return native(bytes, initial)
}
