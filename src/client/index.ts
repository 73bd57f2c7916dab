/**
 * The API client, used by the command line, the mount and other programs.
 *
 * It has two design goals: it throws the same errors as the services do, and it loads none of the
 * node's code, so that commands start quickly.
 *
 * @example
 * const client = new ApiClient({ url, token })
 * const { peerId } = await client.node.id({})
 */
export { type ChangesOptions, type DriveChange, type DriveChanges, isPosition } from './changes.js'
export * from './client.js'
export { DeviceReporter, fittingReports } from './device-reporter.js'
export { errorOfFailure } from './failures.js'
export { keptChunks } from './kept-chunks.js'
export { refuseOldNode, requireCurrentNode } from './old-node.js'
export { isClusterPath, isNodeUrl } from './paths.js'
export * from './running-node.js'
export type { UploadSource } from './sources.js'
export type { TransferOptions, TransferProgress } from './transfers.js'
export { trustedBy, trustedWithKey } from './trust.js'
