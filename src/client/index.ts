/**
 * The client of the API, for the command line, the mount and other programs.
 *
 * Goals: it throws the same errors as the services. It loads nothing of a node, so commands start fast.
 *
 * @example
 * const client = new ApiClient({ url, token })
 * const { peerId } = await client.node.id({})
 */
export { type ChangesOptions, type DriveChange, type DriveChanges, isPosition } from './changes.js'
export * from './client.js'
export { DeviceReporter, fittingReports } from './device-reporter.js'
export { keptChunks } from './kept-chunks.js'
export { isClusterPath, isNodeUrl } from './paths.js'
export * from './running-node.js'
export type { UploadSource } from './sources.js'
export type { TransferOptions, TransferProgress } from './transfers.js'
export { trustedBy, trustedWithKey } from './trust.js'
