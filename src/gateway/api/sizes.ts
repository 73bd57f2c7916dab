/** The size of each method's request, and the memory that it needs. Methods that aren't listed get small ones. */
import { BinaryReader } from '@bufbuild/protobuf/wire'
import { DpsError } from '../../base/index.js'
import {
  CALL_BYTES_MAX,
  DIRECTORY_BYTES_MAX,
  DIRECTORY_ENTRIES_MAX,
  REPORT_BYTES_MAX,
} from '../../contract/index.js'
import { CALL_BYTES, LISTING_BYTES, UPLOAD_BYTES } from '../limits/budget.js'

const KIB = 1024
const MIB = 1024 * KIB

export interface MethodSize {
  /** Largest size of a request message. As JSON, it may be half as large again. */
  readonly requestBytesMax: number
  /** Largest number of fields and list items in it. Two bytes can make an object, so its size is no bound. */
  readonly itemsMax: number
  /** Memory for the work, without that for the request. */
  readonly workBytes: number
  /** Memory for the answer, or for one message of a stream. */
  readonly answerBytes: number | ((request: never) => number)
}

const SMALL: MethodSize = {
  requestBytesMax: CALL_BYTES,
  itemsMax: 1024,
  workBytes: 0,
  answerBytes: 0,
}
const LISTING = { answerBytes: LISTING_BYTES }
/** For hashing a password. */
const SCRYPT = { workBytes: 32 * MIB }
const WRITTEN = { requestBytesMax: CALL_BYTES_MAX }

export const METHOD_SIZES: Readonly<Record<string, Partial<MethodSize>>> = {
  'AccessService/ChangePassword': SCRYPT,
  'AccessService/CreateToken': SCRYPT,
  'AccessService/ListAudit': LISTING,
  'AccessService/ListTokens': LISTING,
  'AccessService/SetLink': SCRYPT,
  // Each message is as large as gRPC allows by default, and the next one arrives meanwhile.
  'BytesService/WriteBytes': { ...WRITTEN, workBytes: UPLOAD_BYTES + 2 * CALL_BYTES_MAX },
  'ContentService/List': LISTING,
  'ContentService/ListChunks': LISTING,
  'ContentService/PinList': LISTING,
  // The options are one more item.
  'ContentService/PublishDirectory': {
    requestBytesMax: DIRECTORY_BYTES_MAX,
    itemsMax: DIRECTORY_ENTRIES_MAX + 1,
  },
  // Only the owner can call it.
  'ContentService/PublishPaths': { requestBytesMax: 16 * MIB, itemsMax: 1_000_000 },
  'ContentService/ReadSmallFiles': { answerBytes: 4 * MIB },
  'DeviceService/ListDevices': LISTING,
  'DeviceService/ReportDevice': { requestBytesMax: REPORT_BYTES_MAX },
  'DurabilityService/ListEndangeredFiles': LISTING,
  'EditService/CloseFile': WRITTEN,
  // The bytes, and the message that contains them.
  'EditService/ReadFile': {
    answerBytes: ({ length }: { length: number }) => 2 * Math.min(length, 8 * MIB),
  },
  'EditService/SaveFiles': { requestBytesMax: CALL_BYTES_MAX, workBytes: 8 * MIB },
  'EditService/SetUserAttribute': { requestBytesMax: 128 * KIB },
  'EditService/WriteFile': WRITTEN,
  'HistoryService/CheckSealedContents': LISTING,
  'HistoryService/DiffBlocks': LISTING,
  'HistoryService/ExportHistory': LISTING,
  'HistoryService/FindInHistory': LISTING,
  'HistoryService/ListBlocks': LISTING,
  'MonitorService/ReadSamples': LISTING,
  'NamespaceService/ListPath': LISTING,
  'NamespaceService/ListStars': LISTING,
  'NamespaceService/SearchPaths': LISTING,
  'NamespaceService/SetStars': { requestBytesMax: 512 * KIB },
  // 4 MiB of data, and the paths of 1,000 changes.
  'SyncService/ApplyChanges': { requestBytesMax: 6 * MIB, workBytes: UPLOAD_BYTES },
  'SyncService/HashFile': { workBytes: 4 * MIB },
  'SyncService/ListChunks': LISTING,
  'SyncService/ListLostFiles': LISTING,
  // The bytes, and the message that contains them.
  'SyncService/ReadFiles': { requestBytesMax: 2 * MIB, answerBytes: 8 * MIB },
  'VersionsService/ListTrash': LISTING,
  'VersionsService/ListVersions': LISTING,
  'VersionsService/Undo': LISTING,
}

/** @param name for example `NodeService/Status` */
export function sizeOf(name: string): MethodSize {
  return { ...SMALL, ...METHOD_SIZES[name] }
}

/**
 * Counts the fields of a binary message without decoding them. No request has lists within lists.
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
