/** Downloads that resume at the same byte after a lost connection. */
import type { ApiClient, Download, DownloadOptions } from '../../client/index.js'
import type { RetryingNode } from './retrying-node.js'

export type ResumedRange = Omit<DownloadOptions, 'path' | 'length'>

export type Opener = (client: ApiClient, range: ResumedRange) => Promise<Download>

/**
 * Streams a byte range of a file, requesting the remainder again whenever the connection is lost.
 *
 * @param open sends a request; every call must return data from the same file version
 * @param first the response to the first request, if the caller has already sent it
 */
export function resuming(
  node: RetryingNode,
  options: Omit<DownloadOptions, 'path'> | undefined,
  open: Opener,
  first?: Download,
): Pick<Download, 'body'> {
  let { offset = 0 } = options ?? {}
  const end = offset + (options?.length ?? Number.POSITIVE_INFINITY)
  const body = node.stream(async function* (client) {
    const range = { ...options, offset, ...(Number.isFinite(end) && { length: end - offset }) }
    const { body } = first ?? (await open(client, range))
    first = undefined
    for await (const piece of body) {
      offset += piece.length
      yield piece
    }
  })
  return { body }
}
