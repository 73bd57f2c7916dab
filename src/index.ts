/**
 * The package's public API: a client for a node that runs elsewhere, and a peer that can be
 * embedded in another program. See docs/how-to/library.md. Every type that appears in a signature
 * is exported, including the API's message types.
 *
 * Errors are {@link DpsError}s: compare their `code` and `reason`, not their message. If a call's
 * `signal` aborts, the call rejects with the signal's reason. Names of numeric values end with
 * their unit: `sizeBytes`, `timeoutMs`, `mtimeNs`.
 *
 * @example
 * const client = await connect()
 * await client.put({ text: 'hello' }, '/hello.txt')
 * const bytes = await client.read('/hello.txt')
 * await client.close()
 */

export type { UploadPart } from './api-protocol/index.js'
export {
  type AbortOptions,
  type CommandForm,
  DpsError,
  type DpsErrorOptions,
  ERROR_CODES,
  type ErrorCode,
  type ErrorReason,
} from './base/index.js'
export {
  ApiClient,
  type ApiClientInit,
  type ChangesOptions,
  type Download,
  type DownloadOptions,
  type DraftOptions,
  type DriveChange,
  type DriveChanges,
  type PublishResult,
  type PutResult,
  type PutUploadOptions,
  type ReadFileOptions,
  type SaveFileOptions,
  type TransferOptions,
  type TransferProgress,
  type UploadChangeRequest,
  type UploadOptions,
  type UploadSource,
} from './client/index.js'
export { type LoadOptions, loadSettings, type Settings } from './config/index.js'
export type * from './library/index.js'
export { connect, EmbeddedPeer, startPeer } from './library/index.js'
export {
  createNode,
  type DpsNode,
  type KeptScratch,
  type Mode,
  type NodeSettings,
  type PinProcessSettings,
  type SwarmState,
} from './node/index.js'
export type { LogLevel } from './observability/index.js'
