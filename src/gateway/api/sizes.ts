/** Request size limits and memory reservations of API methods. */
import { BinaryReader } from '@bufbuild/protobuf/wire'
import { CALL_BYTES_MAX } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { CALL_BYTES, LISTING_BYTES } from '../limits/budget.js'

export const KIB = 1024
export const MIB = 1024 * KIB

export interface MethodSize<Request = never> {
  /** Maximum size, in bytes, of a request message. A JSON request may be 50% larger. */
  readonly requestBytesMax: number
  /**
   * Maximum number of fields and list items in a request. The size limit alone doesn't bound
   * memory, because two bytes can encode an object.
   */
  readonly itemsMax: number
  /** Memory, in bytes, to reserve for processing the call, excluding the request itself. */
  readonly workBytes: number
  /** Memory, in bytes, to reserve for the response, or for one message of a stream. */
  readonly answerBytes: number | ((request: Request) => number)
}

/** Limits for methods that don't specify their own. */
export const DEFAULT_SIZE: MethodSize = {
  requestBytesMax: CALL_BYTES,
  itemsMax: 1024,
  workBytes: 0,
  answerBytes: 0,
}
export const LISTING_SIZE = { answerBytes: LISTING_BYTES }
/** Memory reservation for methods that hash a password. */
export const SCRYPT_SIZE = { workBytes: 32 * MIB }
export const WRITTEN_SIZE = { requestBytesMax: CALL_BYTES_MAX }

/**
 * Checks the number of fields in a binary message without decoding it. Counting top-level fields is
 * enough, because no request has nested lists or packed lists of numbers.
 *
 * @throws RESOURCE_EXHAUSTED if there are more than `itemsMax` fields
 */
export function checkItems(message: Uint8Array, { itemsMax }: MethodSize): void {
  if (message.byteLength <= 2 * itemsMax) return
  const reader = new BinaryReader(message)
  let items = 0
  try {
    for (; reader.pos < reader.len && items <= itemsMax; items++) {
      const [field, type] = reader.tag()
      reader.skip(type, field)
    }
  } catch {
    // Ignore the error, because the decoder will fail at the same position.
  }
  if (items > itemsMax) throw tooManyItems(itemsMax)
}

/** Characters that can precede a value in JSON. Counting them approximates the number of values. */
const JSON_MARKS = Buffer.from('{[,')
const FIELDS_OF_ITEM = 10

/**
 * Checks the approximate number of items in a JSON message without parsing it. See
 * {@link checkItems}.
 */
export function checkJsonItems(message: Uint8Array, { itemsMax }: MethodSize): void {
  const bytes = Buffer.from(message.buffer, message.byteOffset, message.byteLength)
  let left = FIELDS_OF_ITEM * itemsMax
  let objectsLeft = 2 * itemsMax
  for (const mark of JSON_MARKS) {
    for (let at = bytes.indexOf(mark); at !== -1; at = bytes.indexOf(mark, at + 1)) {
      if (mark === JSON_MARKS[0]) objectsLeft--
      if (--left < 0 || objectsLeft < 0) throw tooManyItems(itemsMax)
    }
  }
}

/** Creates the RESOURCE_EXHAUSTED error for a message that exceeds `bytesMax`. */
export function tooLarge(bytesMax: number): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `message size is larger than ${bytesMax}`)
}

function tooManyItems(itemsMax: number): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `api: the message has more than ${itemsMax} items`)
}
