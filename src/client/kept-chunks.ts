import type { AbortOptions } from '../base/index.js'
import type { ApiClient } from './client.js'

const DIGEST_BYTES = 32

/**
 * Asks which chunks earlier attempts of an upload have left.
 *
 * @returns `token`: for the option `kept`. `indexes`: for the parts, by the SHA-256 of each chunk in base64
 */
export async function keptChunks(
  client: Pick<ApiClient, 'sync'>,
  draft: { path: string; name: string; sizeBytes?: number; mtimeNs?: bigint },
  options: AbortOptions,
): Promise<{ token: string; indexes: Map<string, number> }> {
  const kept = { token: '', indexes: new Map<string, number>() }
  let index = 0
  for await (const page of client.sync.listDraft(draft, options)) {
    kept.token = page.token
    const digests = Buffer.from(page.digests)
    for (let at = 0; at < digests.length; at += DIGEST_BYTES)
      kept.indexes.set(digests.toString('base64', at, at + DIGEST_BYTES), index++)
  }
  return kept
}
