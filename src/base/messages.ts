/** Helpers for codecs that use the protobuf classes generated from `protos/`. */
import { DpsError } from './errors.js'

/**
 * Casts `bytes`, without copying, to the type that the generated protobuf classes expect, because
 * their types don't accept shared memory.
 */
export function wireBytes(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  return bytes as Uint8Array<ArrayBuffer>
}

/**
 * Decodes a message received from another process.
 *
 * @param what the kind of message, used in the error text
 * @throws INVALID_ARGUMENT if `decode` fails
 */
export function decodeMessage<T>(what: string, decode: () => T): T {
  try {
    return decode()
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', `${what}: the message cannot be decoded`, { cause })
  }
}

/**
 * Decodes a stored record, treating any failure as corruption.
 * @throws DATA_LOSS if `decode` fails
 */
export function decodeStored<T>(what: string, decode: () => T): T {
  try {
    return decode()
  } catch (cause) {
    throw new DpsError('DATA_LOSS', `the record of ${what} is damaged`, { cause })
  }
}
