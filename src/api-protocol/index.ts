/**
 * The API contract: the messages, headers and frames that the gateway and its clients agree on.
 *
 * Non-goals: connection handling (see gateway and client).
 */
export {
  CALL_BYTES_MAX,
  CALLS_MAX,
  CALLS_PREFACE,
  CallFrameReader,
  CallFrameWriter,
  callHead,
  KIND,
  RUNNING_BYTES_MAX,
  readCall,
} from './call-frames.js'
export * from './codec.js'
export * from './device-codec.js'
export { REPORT_BYTES_MAX } from './device-codec.js'
export {
  decodeParts,
  encodeParts,
  HEARTBEAT_PART,
  UPLOAD_HEARTBEAT_MS,
  UPLOAD_IDLE_TIMEOUT_MS,
  type UploadPart,
} from './file-parts.js'
export {
  ACCEPT_ERROR_HEADER,
  BODY_BYTES_HEADER,
  ERROR_TRAILER,
  EXPECTED_USER_HEADER,
  errorFromJson,
  errorFromTrailer,
  errorToJson,
  errorToTrailer,
  REQUEST_ID_HEADER,
  STALE_READS_HEADER,
  STALE_SINCE_HEADER,
  VERSION_HEADER,
} from './http.js'
export {
  DIRECTORY_BYTES_MAX,
  DIRECTORY_ENTRIES_MAX,
  READ_BACK_FILES_MAX,
  TEMPORARY_FILE_MS,
  VERIFIED_FILES_MAX,
} from './limits.js'
export { checkedInteger, checkJsonEnums, fromWire, toWire } from './mapping.js'
export { PAGE_KEY_HEADER, PAGE_KEY_ITEM, SIGNATURE_PARAMETER, signedTextOf } from './page-key.js'
export * from './schema-codec.js'
export { SHARED_KEY_CIPHERS } from './shared-key.js'
export { LETS_ENCRYPT, type WebRequest, webCommandHint } from './web-address.js'
