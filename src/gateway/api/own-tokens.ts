/** Which tokens and links a caller may see, change and end. */

import { batches } from '../../base/index.js'
import { type AccessToken, limitedBy, TOKENS_REMOVED_MAX } from '../../metadata/index.js'
import type { PeopleControl } from '../services.js'
import type { ApiCall } from './api-call.js'

/**
 * An admin has all of them, and a person their own. Another token has only itself and its descendants, because a change
 * of anything else would outlive it.
 */
export async function ownTokens(
  people: Pick<PeopleControl, 'tokens'>,
  { principal, options }: ApiCall,
): Promise<AccessToken[]> {
  const tokens = await people.tokens(options)
  if (principal.verbs.has('manage')) return tokens
  if (principal.token === undefined)
    return tokens.filter(({ userId }) => userId === principal.userId)
  const ids = new Set(withDescendants(principal.token, tokens))
  return tokens.filter(({ id }) => ids.has(id))
}

/** Returns the folders that a token can read but not change, because they are read-only for its user. */
export function readOnlyPathsOf(
  token: Pick<AccessToken, 'user' | 'role' | 'paths'>,
  people: Pick<PeopleControl, 'user'>,
): readonly string[] {
  const user = token.user === '' ? undefined : people.user(token.user)
  return limitedBy(token, user).readOnlyPaths ?? []
}

/** The id, and those of the tokens that were created with this token or with its descendants. */
export function withDescendants(id: string, tokens: readonly AccessToken[]): string[] {
  const children = new Map<string, string[]>()
  for (const { id, parent } of tokens) {
    if (!children.get(parent)?.push(id)) children.set(parent, [id])
  }
  const ids = new Set([id])
  for (const parent of ids) for (const child of children.get(parent) ?? []) ids.add(child)
  return [...ids]
}

/**
 * Ends all tokens and links of a user, except those that the call itself needs.
 *
 * Call it after the change that ends the user's logins. Before it, a thief could add a token that isn't listed here.
 *
 * @returns how many have ended
 */
export async function endTokensOf(
  user: string,
  people: Pick<PeopleControl, 'tokens' | 'change'>,
  { principal, options: { signal, actor } }: ApiCall,
): Promise<number> {
  const tokens = await people.tokens({ signal })
  const ended = new Map(
    tokens.filter((token) => token.user === user).map((token) => [token.id, token]),
  )
  for (
    let kept = ended.get(principal.token ?? '');
    kept !== undefined;
    kept = ended.get(kept.parent)
  ) {
    ended.delete(kept.id)
  }
  // Without the caller's credential, which the first change has checked, and may have ended.
  for await (const ids of batches([...ended.keys()], TOKENS_REMOVED_MAX)) {
    await people.change({ type: 'removeTokens', ids }, { signal, actor })
  }
  return ended.size
}
