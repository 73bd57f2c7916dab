/** Finds and binds the holders whose paths still refer to names (see `grants.ts`). */

import type { AbortOptions } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import {
  defineCommand,
  type KeyText,
  PREFIX,
  rangeOf,
  textOfKey,
  type View,
} from '../state-machine/index.js'
import { bindHolders, type GrantHolder, readGrants, readHolder } from './grants.js'

/** The key prefixes of the records that hold grants. Users come first, as tokens depend on them. */
export const HOLDER_PREFIXES = [PREFIX.users, PREFIX.tokens, PREFIX.s3Keys]

/** Maximum number of holders that one command binds. */
export const BOUND_HOLDERS_MAX = 64

/** Binds the paths of existing users, tokens and S3 keys to their folders. It is idempotent. */
export const bindGrants = defineCommand({
  type: 'bindGrants',
  tag: 147,
  request: wire.BindGrants,
  audit: null,
  apply: (context, { holders }) => {
    bindHolders(context, holders, false)
    return {}
  },
})

/** Returns all unbound holders. */
export async function listUnbound(view: View, options?: AbortOptions): Promise<GrantHolder[]> {
  const keys: KeyText[] = []
  for (const prefix of HOLDER_PREFIXES) {
    for await (const rows of view.range(rangeOf(prefix), options)) {
      keys.push(...rows.map(([key]) => textOfKey(key)))
    }
  }
  return keys.flatMap((key) => (readGrants(view, key) ? [] : (readHolder(view, key) ?? [])))
}
