import { UPLOAD_IDLE_TIMEOUT_MS } from '../api-protocol/index.js'
import { type AbortOptions, Deadline } from '../base/index.js'
import type { ApiClient } from './client.js'
import { idleTimeoutError } from './upload-request.js'

const DIGEST_BYTES = 32

/**
 * Lists the chunks that the node has kept from earlier attempts at an upload.
 *
 * @returns the `token` to pass as the `kept` option, and `indexes`, which maps each chunk's base64
 *   SHA-256 digest to its index for use in upload parts
 * @throws UNAVAILABLE (NODE_UNREACHABLE) if the node doesn't respond for a minute
 */
export async function keptChunks(
  client: Pick<ApiClient, 'sync'>,
  draft: { path: string; name: string; sizeBytes?: number; mtimeNs?: bigint },
  { signal }: AbortOptions,
): Promise<{ token: string; indexes: Map<string, number> }> {
  const kept = { token: '', indexes: new Map<string, number>() }
  let index = 0
  const silence = new Deadline(UPLOAD_IDLE_TIMEOUT_MS, { signal, errorOf: idleTimeoutError })
  try {
    for await (const page of client.sync.listDraft(draft, { signal: silence.signal })) {
      silence.restart()
      kept.token = page.token
      const digests = Buffer.from(page.digests)
      for (let at = 0; at < digests.length; at += DIGEST_BYTES)
        kept.indexes.set(digests.toString('base64', at, at + DIGEST_BYTES), index++)
    }
    return kept
  } finally {
    silence.clear()
  }
}
