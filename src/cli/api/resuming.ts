/** A download that goes on after a cut, at the byte where it was. */
import type { ApiClient, Download, DownloadOptions } from '../../client/index.js'
import type { LastingNode } from './lasting-node.js'

export type ResumedRange = Omit<DownloadOptions, 'path' | 'length'>

export type Opener = (client: ApiClient, range: ResumedRange) => Promise<Download>

/**
 * The bytes of a range, over any number of connections.
 *
 * @param open must always send the same content
 * @param first the answer to the first request, if the caller has sent it
 */
export function resuming(
  node: LastingNode,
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
