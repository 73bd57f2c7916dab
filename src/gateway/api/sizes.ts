/** The size of a method's request, and the memory that it needs. */
import { BinaryReader } from '@bufbuild/protobuf/wire'
import { DpsError } from '../../base/index.js'
import { CALL_BYTES_MAX } from '../../contract/index.js'
import { CALL_BYTES, LISTING_BYTES } from '../limits/budget.js'

export const KIB = 1024
export const MIB = 1024 * KIB

export interface MethodSize<Request = never> {
  /** Largest size of a request message. As JSON, it may be half as large again. */
  readonly requestBytesMax: number
  /** Largest number of fields and list items in it. Two bytes can make an object, so its size is no bound. */
  readonly itemsMax: number
  /** Memory for the work, without that for the request. */
  readonly workBytes: number
  /** Memory for the answer, or for one message of a stream. */
  readonly answerBytes: number | ((request: Request) => number)
}

/** For methods that name no other sizes. */
export const DEFAULT_SIZE: MethodSize = {
  requestBytesMax: CALL_BYTES,
  itemsMax: 1024,
  workBytes: 0,
  answerBytes: 0,
}
export const LISTING_SIZE = { answerBytes: LISTING_BYTES }
/** For hashing a password. */
export const SCRYPT_SIZE = { workBytes: 32 * MIB }
export const WRITTEN_SIZE = { requestBytesMax: CALL_BYTES_MAX }

/**
 * Counts the fields of a binary message without decoding them. No request has lists within lists, or a packed list of
 * numbers.
 *
 * @throws RESOURCE_EXHAUSTED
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
    // The decoder fails at the same place.
  }
  if (items > itemsMax) throw tooManyItems(itemsMax)
}

/** What precedes the values of JSON. */
const JSON_MARKS = Buffer.from('{[,')
const FIELDS_OF_ITEM = 10

/** Like {@link checkItems}, for JSON. */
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

export function tooLarge(bytesMax: number): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `message size is larger than ${bytesMax}`)
}

function tooManyItems(itemsMax: number): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `api: the message has more than ${itemsMax} items`)
}
