/** Helps codecs with the classes that are generated from `protos/`. */
import { DpsError } from './errors.js'

/** Casts bytes for the generated classes, whose types don't accept shared memory. Doesn't copy them. */
export function wireBytes(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  return bytes as Uint8Array<ArrayBuffer>
}

/**
 * Decodes a message from another program.
 *
 * @param what the kind of message, for the error
 * @throws INVALID_ARGUMENT if `decode` fails
 */
export function decodeMessage<T>(what: string, decode: () => T): T {
  try {
    return decode()
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', `${what}: it cannot be decoded`, { cause })
  }
}

/** Decodes a stored record, so a failure means that it is damaged. @throws DATA_LOSS */
export function decodeStored<T>(what: string, decode: () => T): T {
  try {
    return decode()
  } catch (cause) {
    throw new DpsError('DATA_LOSS', `the record of ${what} is damaged`, { cause })
  }
}
