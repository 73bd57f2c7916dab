/**
 * The client of the API, for the command line, the mount and other programs.
 *
 * Goals: it throws the same errors as the services. It loads nothing of a node, so commands start fast.
 *
 * @example
 * const client = new ApiClient({ url, token })
 * const { peerId } = await client.node.id({})
 */
export {
  ApiClient,
  type ApiClientInit,
  type Download,
  type DownloadOptions,
  type UploadOptions,
} from './client.js'
export { DeviceReporter, fittingReports } from './device-reporter.js'
export { keptChunks } from './kept-chunks.js'
export { trustedBy, trustedWithKey } from './trust.js'
