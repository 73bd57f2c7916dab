/**
 * The on-disk format of values: a u32 CRC-32C of the key and the value, followed by the value. The
 * checksum is needed because LevelDB returns flipped bits without an error. It also detects a value
 * that is stored under the wrong key.
 */
import { crc32c, DpsError } from '../../base/index.js'
import { type KeyText, readU32, showKey, textOfKey, writeU32 } from './keys.js'
import type { StoreWrite } from './state-store.js'
import type { StateValue } from './state-value.js'

const CRC_BYTES = 4

export const CORRUPT_STATE_HINT =
  'the node rebuilds its state automatically, so try again in a moment. If the error persists, restart the node'

/**
 * Prefixes a value with its checksum for storage. The result may share its buffer with other
 * short-lived arrays.
 */
export function withChecksum(key: Uint8Array, value: Uint8Array): Uint8Array {
  const stored = plainBytes(Buffer.allocUnsafe(CRC_BYTES + value.byteLength))
  stored.set(value, CRC_BYTES)
  writeU32(stored, 0, crc32c(value, crc32c(key)))
  return stored
}

/**
 * Converts a key to bytes for a call to the store. The result shares its buffer with other
 * short-lived arrays.
 */
export function pooledKey(text: KeyText): Uint8Array {
  return plainBytes(Buffer.from(text, 'latin1'))
}

/**
 * Builds the store write for a key, adding the checksum to its value.
 *
 * @param value the new value, or undefined to delete the key
 */
export function storeWrite(text: KeyText, value: StateValue | undefined): StoreWrite {
  const key = pooledKey(text)
  return { key, value: value && withChecksum(key, value.bytes) }
}

/**
 * Verifies the checksum of a stored value and returns the value without it.
 *
 * @throws DATA_LOSS if the checksum doesn't match. The message includes the key
 */
export function checkedValue(key: Uint8Array, stored: Uint8Array): Uint8Array {
  // Use a plain array instead of LevelDB's `Buffer`, because `Buffer.slice` doesn't copy.
  const value = plainBytes(stored, Math.min(CRC_BYTES, stored.byteLength))
  const isWhole = stored.byteLength >= CRC_BYTES
  if (isWhole && readU32(stored, 0) === crc32c(value, crc32c(key))) return value
  throw new DpsError('DATA_LOSS', `the replicated state is corrupt at ${showKey(textOfKey(key))}`, {
    hint: CORRUPT_STATE_HINT,
  })
}

/**
 * Returns a view of the same bytes, from offset `from`, as a plain `Uint8Array` instead of a
 * `Buffer`.
 */
export function plainBytes(bytes: Uint8Array, from = 0): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset + from, bytes.byteLength - from)
}
