/**
 * Finds the links whose creator has lost the access that they give. Such a link stops working at
 * once (see `rights.ts`), but it must also be revoked, or it would work again when its creator
 * regains any access.
 */

import { type AbortOptions, effectiveAccess, rankOf } from '../../base/index.js'
import type { AccessToken } from '../../wire/state/types.js'
import { type Getter, type KeyText, PREFIX, type View } from '../state-machine/index.js'
import { chainOf, foldersOf, readGrants, readHolder } from './grants.js'
import { listTokens, rightsOfUser, tokenKey, USERS } from './records.js'

/** Returns the ids of the links that give more than their user or a parent token has. */
export async function listLostLinks(view: View, options: AbortOptions): Promise<string[]> {
  const tokens = await listTokens(view, options)
  return tokens.filter((token) => token.share && isLost(view, token)).map(({ id }) => id)
}

function isLost(state: Getter, { id, share, paths }: AccessToken): boolean {
  const [own, ...creators] = chainOf(state, tokenKey(id))
  const grant = readGrants(state, own!)?.[0]
  const isInTrash = grant?.vacancy?.folderId !== undefined
  const path = isInTrash ? grant.path : paths[0]
  if (path === undefined) return false
  const needed = rankOf(share === 'drop' ? 'write' : 'read')
  return creators.some((key) => {
    const rights = rightsOfHolder(state, key, isInTrash)
    return rights !== undefined && rankOf(effectiveAccess(rights, path)) < needed
  })
}

/** @param includesTrash whether to add the permissions that return when a folder is restored */
function rightsOfHolder(state: Getter, key: KeyText, includesTrash: boolean) {
  const holder = readHolder(state, key)
  if (holder === undefined) return undefined
  const isUser = key.startsWith(PREFIX.users)
  const rights = isUser
    ? rightsOfUser(state.get(key)!.record(USERS))
    : { role: 'writer', ...holder.folders }
  const grants = includesTrash && rights.role !== 'admin' ? readGrants(state, key) : undefined
  if (grants === undefined) return rights
  return { ...rights, ...foldersOf(grants.map((grant) => ({ ...grant, isSuspended: false }))) }
}
