/** Revokes any number of tokens, in commands that every member can apply. */

import { COST_BYTES_MAX, costOfToken, TOKENS_REMOVED_MAX } from '../users/index.js'
import type { ExecuteOptions, StateClient } from './metadata-client.js'

/**
 * Revokes tokens in the given order. Unknown ids are ignored. Only the first command checks the
 * caller, because it may revoke the caller's own token.
 */
export async function revokeTokens(
  metadata: StateClient,
  tokens: readonly string[],
  options: ExecuteOptions,
): Promise<void> {
  let { caller } = options
  for (let at = 0; at < tokens.length; caller = undefined) {
    const view = await metadata.read({ signal: options.signal, stale: true })
    const ids: string[] = []
    let bytes = 0
    for (const id of tokens.slice(at, at + TOKENS_REMOVED_MAX)) {
      bytes += costOfToken(view, id)
      if (bytes > COST_BYTES_MAX && ids.length > 0) break
      ids.push(id)
    }
    await metadata.execute({ type: 'removeTokens', ids }, { ...options, caller })
    at += ids.length
  }
}
