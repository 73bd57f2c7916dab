/** API calls that manage the logged-in user's password, passkeys, sessions and tokens. */
import type { RequestOf, ResponseOf } from './messages'
import { call } from './rpc'

export type AccountFacts = ResponseOf<'AccessService/ShowAccount'>
export type Token = ResponseOf<'AccessService/ListTokens'>['tokens'][number]

/** Fetches the logged-in user's passkeys and sessions, and whether the user has a password. */
export function showAccount(options: { signal: AbortSignal }): Promise<AccountFacts> {
  return call('AccessService/ShowAccount', {}, options)
}

/**
 * Lists a user's tokens and guest links, newest first.
 *
 * @param user the user's name, or an empty string for the node's owner
 */
export async function listTokensOf(
  user: string,
  options: { signal?: AbortSignal },
): Promise<Token[]> {
  const { tokens } = await call('AccessService/ListTokens', {}, options)
  return tokens.filter((token) => token.user === user).sort((a, b) => b.createdAtMs - a.createdAtMs)
}

/**
 * Changes the logged-in user's password, which also removes their passkeys and logs out their other
 * sessions.
 *
 * @throws ApiError `permission_denied` if the old password is wrong
 */
export function changePassword(change: RequestOf<'AccessService/ChangePassword'>) {
  return call('AccessService/ChangePassword', change)
}

/** Logs out one of the current user's sessions. */
export const revokeSession = (id: string) => call('AccessService/EndLogin', { id })
/** Removes one of the current user's passkeys. */
export const removePasskey = (id: Uint8Array) => call('AccessService/RemovePasskey', { id })
/** Revokes a token. Guest links and devices are revoked the same way. */
export const removeToken = (id: string) => call('AccessService/RemoveToken', { id })
