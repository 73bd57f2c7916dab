/** The API calls about the password, passkeys, logins and tokens of the person who has logged in. */
import type { Answer, Question } from './messages'
import { call } from './rpc'

export type AccountFacts = Answer<'AccessService/ShowAccount'>
export type Token = Answer<'AccessService/ListTokens'>['tokens'][number]

export function showAccount(options: { signal: AbortSignal }): Promise<AccountFacts> {
  return call('AccessService/ShowAccount', {}, options)
}

/** The tokens and links of one person. @param user empty for the owner of the node */
export async function listTokensOf(
  user: string,
  options: { signal?: AbortSignal },
): Promise<Token[]> {
  const { tokens } = await call('AccessService/ListTokens', {}, options)
  return tokens.filter((token) => token.user === user).sort((a, b) => b.createdAtMs - a.createdAtMs)
}

/** @throws ApiError `permission_denied` if the old password is wrong */
export function changePassword(change: Question<'AccessService/ChangePassword'>) {
  return call('AccessService/ChangePassword', change)
}

export const endLogin = (id: string) => call('AccessService/EndLogin', { id })
export const removePasskey = (id: Uint8Array) => call('AccessService/RemovePasskey', { id })
export const removeToken = (id: string) => call('AccessService/RemoveToken', { id })
export const endTokensOf = (name: string) =>
  call('AccessService/SetUser', { name, endTokens: true })
