/** Determines which tokens and links a caller may view, change and revoke. */

import { toDpsError } from '../../base/index.js'
import { type AccessToken, limitedBy, type S3Key } from '../../metadata/index.js'
import { canSee, type Principal } from '../access/principal.js'
import type { S3KeyControl, UserControl } from '../services.js'
import type { ApiCall } from './api-call.js'

/**
 * Returns the tokens and links that the caller may manage: all of them for an admin, and their own
 * for a user. A non-admin token may manage only itself and its descendants, because a change to any
 * other token would outlive it.
 */
export async function ownTokens(
  people: Pick<UserControl, 'tokens'>,
  { principal, options }: ApiCall,
): Promise<AccessToken[]> {
  const tokens = await people.tokens(options)
  if (principal.verbs.has('manage')) return tokens
  if (principal.token === undefined)
    return tokens.filter(({ userId }) => userId === principal.userId)
  const ids = new Set(withDescendants([principal.token], tokens))
  return tokens.filter(({ id }) => ids.has(id))
}

/**
 * Returns the folders that a token can read but not change, because they are read-only for its
 * user.
 */
export function readOnlyPathsOf(
  token: Pick<AccessToken, 'user' | 'role' | 'paths'>,
  people: Pick<UserControl, 'user'>,
): readonly string[] {
  const user = token.user === '' ? undefined : people.user(token.user)
  return limitedBy(token, user).readOnlyPaths ?? []
}

/** Returns the paths that a token has lost to another folder or file. */
export function suspendedPathsOf(
  { id }: Pick<AccessToken, 'id'>,
  people: Pick<UserControl, 'suspendedGrants'>,
): string[] {
  return people.suspendedGrants({ kind: 'token', id }).map(({ path }) => path)
}

/**
 * Hides where a token's folders have gone after they left the caller's scope. Each is shown under
 * the last path that the caller can see, or else the one that it was granted for.
 */
export function withVisiblePaths<
  T extends { id?: string; paths?: readonly string[]; suspendedPaths?: readonly string[] },
>(token: T, people: Pick<UserControl, 'formerPaths'>, principal: Principal): T {
  const shown = (path: string) => {
    if (canSee(principal, path)) return path
    const former = people.formerPaths(token.id!, path)
    return former.findLast((each) => each !== '' && canSee(principal, each)) ?? former[0] ?? path
  }
  return {
    ...token,
    paths: token.paths?.map(shown),
    suspendedPaths: token.suspendedPaths?.map(shown),
  }
}

/**
 * Returns `roots` followed by the ids of all tokens that were created with those tokens, directly or
 * indirectly.
 */
export function withDescendants(
  roots: readonly string[],
  tokens: readonly AccessToken[],
): string[] {
  const children = new Map<string, string[]>()
  for (const { id, parent } of tokens) {
    if (!children.get(parent)?.push(id)) children.set(parent, [id])
  }
  const ids = new Set(roots)
  for (const parent of ids) for (const child of children.get(parent) ?? []) ids.add(child)
  return [...ids]
}

/**
 * Revokes all of a user's tokens, devices and links, and whatever was created with them, except the
 * calling token and its ancestors.
 *
 * Call this after the change that revokes the user's sessions. Otherwise an attacker with a stolen
 * session could create a token after the list has been read.
 *
 * @returns the tokens, devices and links that were revoked
 */
export async function revokeTokensOf(
  user: string,
  people: Pick<UserControl, 'tokens' | 'revoke'>,
  { principal, options: { signal, actor } }: ApiCall,
): Promise<AccessToken[]> {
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
  const ids = new Set(withDescendants([...ended.keys()], tokens))
  // Omit the caller's credential, because the preceding change has already checked it and may have
  // revoked it.
  await people.revoke([...ids], { signal, actor })
  return tokens.filter(({ id }) => ids.has(id))
}

/** Revokes the S3 keys that were created for a user, and returns them. */
export async function revokeS3KeysOf(
  user: string,
  s3Keys: Pick<S3KeyControl, 'list' | 'remove'>,
  { options: { signal, actor } }: ApiCall,
): Promise<S3Key[]> {
  // As in `revokeTokensOf`, the caller's credential may no longer be valid.
  const options = { signal, actor }
  const keys = (await s3Keys.list(options)).filter((key) => key.user === user)
  for (const { id } of keys) {
    await s3Keys.remove(id, options).catch((error) => {
      if (toDpsError(error).code !== 'NOT_FOUND') throw error
    })
  }
  return keys
}
