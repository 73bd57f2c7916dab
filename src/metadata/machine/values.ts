/**
 * Stored values: a u32 CRC-32C of key and value, then the value. LevelDB returns flipped bits without an
 * error, and the checksum also detects a value that is stored under the wrong key.
 */
import { crc32c, DpsError } from '../../base/index.js'
import { type KeyText, readU32, showKey, textOfKey, writeU32 } from './keys.js'
import type { StoreWrite } from './state-store.js'
import type { StateValue } from './state-value.js'

const CRC_BYTES = 4

export const CORRUPT_STATE_HINT =
  'try again in a moment, because the node rebuilds its state by itself. If this error stays, restart the node'

/** The result may share its memory with other short-lived arrays. */
export function withChecksum(key: Uint8Array, value: Uint8Array): Uint8Array {
  const stored = plainBytes(Buffer.allocUnsafe(CRC_BYTES + value.byteLength))
  stored.set(value, CRC_BYTES)
  writeU32(stored, 0, crc32c(value, crc32c(key)))
  return stored
}

/** The bytes of a key for a call of the store. They share their memory with other short-lived arrays. */
export function pooledKey(text: KeyText): Uint8Array {
  return plainBytes(Buffer.from(text, 'latin1'))
}

/** @param value undefined removes the key */
export function storeWrite(text: KeyText, value: StateValue | undefined): StoreWrite {
  const key = pooledKey(text)
  return { key, value: value && withChecksum(key, value.bytes) }
}

/** @throws DATA_LOSS naming the key */
export function checkedValue(key: Uint8Array, stored: Uint8Array): Uint8Array {
  // A plain array instead of LevelDB's `Buffer`, whose `slice` doesn't copy.
  const value = plainBytes(stored, Math.min(CRC_BYTES, stored.byteLength))
  const isWhole = stored.byteLength >= CRC_BYTES
  if (isWhole && readU32(stored, 0) === crc32c(value, crc32c(key))) return value
  throw new DpsError('DATA_LOSS', `the replicated state is corrupt at ${showKey(textOfKey(key))}`, {
    hint: CORRUPT_STATE_HINT,
  })
}

/** A view of the same bytes as a plain `Uint8Array`, not a `Buffer`. */
export function plainBytes(bytes: Uint8Array, from = 0): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset + from, bytes.byteLength - from)
}
