/** Decides which credentials are revoked when a node is removed. */

import type { AbortOptions } from '../../base/index.js'
import type { InvitationRecord, Revocation } from '../../wire/state/types.js'
import { type ListedCredential, listInvitations } from '../members/index.js'
import { listPublicAccess, type PublicAccess, pathOfNames } from '../namespace/index.js'
import type { View } from '../state-machine/index.js'
import {
  type AccessToken,
  listS3Keys,
  listTokens,
  listUsers,
  rightsOfUser,
  type User,
} from '../users/index.js'

export interface RevocationPlan {
  revoked: ListedCredential[]
  /**
   * Credentials that remain valid but should be reviewed. Normally these are the remaining
   * credentials that the node issued. For a lost node, they are all admins and public buckets.
   */
  kept: ListedCredential[]
}

/**
 * Lists the credentials to revoke and to keep for a removed node. The plan depends only on the
 * state, so any leader can continue the revocation. `revoked` is empty once nothing is left to do.
 */
export async function planRevocation(
  view: View,
  { peerId, revocation }: { peerId: string; revocation: Revocation },
  options: AbortOptions = {},
): Promise<RevocationPlan> {
  const invitations = (await listInvitations(view, options)).filter(hasUsesLeft)
  const users = await listUsers(view, options)
  const tokens = await listTokens(view, options)
  const s3Keys = await listS3Keys(view, options)
  const ownUsers = users.filter(({ issuers }) => issuers?.includes(peerId))
  const ownTokens = tokens.filter(({ issuer }) => issuer === peerId)
  const buckets = [...(await listPublicAccess(view, options))]
  const ownBuckets = buckets.filter(([, { issuers }]) => issuers.includes(peerId))

  if (revocation === 'everything') {
    // A thief with the password of one of these users could have created tokens through any node.
    const userIds = new Set(ownUsers.map(({ id }) => id))
    const ofUsers = tokens.filter(({ userId }) => userIds.has(userId))
    return {
      revoked: [
        ...ownUsers.filter(hasLogin).map(ofUser),
        ...withDescendants([...ownTokens, ...ofUsers], tokens).map(ofToken),
        // Every member can decrypt the secrets of all S3 keys.
        ...s3Keys.map(ofS3Key),
        // Any invitation may be in the node's settings or shell history.
        ...invitations.map(ofInvitation),
        ...ownBuckets.map(ofBucket),
      ],
      kept: [
        ...users.filter(({ role }) => role === 'admin').map(ofUser),
        // A thief with an S3 key could have made a bucket public through any node.
        ...buckets.filter((bucket) => !ownBuckets.includes(bucket)).map(ofBucket),
      ],
    }
  }

  const isKnown = ({ createdBy, usedBy }: InvitationRecord) =>
    createdBy === peerId || usedBy.includes(peerId)
  // These tokens have the rights of the machine's owner, who is no longer an admin.
  const ofOwner = ownTokens.filter(({ user, parent }) => user === '' && parent === '')
  const endsOwner = revocation === 'owner'
  const ended = new Set(endsOwner ? withDescendants(ofOwner, tokens) : [])
  const ownKeys = s3Keys.filter(({ issuer }) => issuer === peerId).map(ofS3Key)
  return {
    revoked: [
      ...[...ended].map(ofToken),
      ...(endsOwner ? ownKeys : []),
      ...invitations.filter(isKnown).map(ofInvitation),
    ],
    kept: [
      ...ownUsers.map(ofUser),
      ...ownTokens.filter((token) => !ended.has(token)).map(ofToken),
      ...(endsOwner ? [] : ownKeys),
      ...ownBuckets.map(ofBucket),
    ],
  }
}

/**
 * Returns the given tokens and all tokens that were derived from them. Children come before their
 * parents, so that an interrupted revocation can still find the rest.
 */
function withDescendants(
  roots: readonly AccessToken[],
  all: readonly AccessToken[],
): AccessToken[] {
  const children = new Map<string, AccessToken[]>(all.map(({ id }) => [id, []]))
  for (const token of all) children.get(token.parent)?.push(token)
  const found = new Set(roots)
  for (const { id } of found) for (const child of children.get(id)!) found.add(child)
  return [...found].reverse()
}

function hasUsesLeft({ usedBy, usesMax }: InvitationRecord): boolean {
  return usedBy.length < usesMax
}

function hasLogin({ password, passkeys }: User): boolean {
  return password !== undefined || passkeys.length > 0
}

function ofUser(user: User): ListedCredential {
  const { role, paths } = rightsOfUser(user)
  return { kind: 'user', id: user.name, description: [role, ...paths].join(', ') }
}

function ofToken({ id, share, user, role, paths, label, device }: AccessToken): ListedCredential {
  const name = device ? `device ${label}`.trim() : label
  const description = [user || 'owner', share ?? role, ...paths, name].filter(Boolean).join(', ')
  return { kind: share === undefined ? 'token' : 'link', id, description }
}

function ofS3Key({
  id,
  path,
  readOnly,
}: {
  id: string
  path: string
  readOnly: boolean
}): ListedCredential {
  return { kind: 's3-key', id, description: `${readOnly ? 'reader' : 'writer'}, ${path}` }
}

function ofInvitation({ id, usesMax, usedBy }: InvitationRecord): ListedCredential {
  return { kind: 'invitation', id, description: `uses left: ${usesMax - usedBy.length}` }
}

function ofBucket([name, access]: [string, PublicAccess]): ListedCredential {
  const description = [
    access.policy.text !== '' && 'policy',
    access.hasPublicAcl && 'ACL',
    access.objectAclsSince > 0 && 'object ACLs',
  ]
    .filter(Boolean)
    .join(', ')
  return { kind: 'public-bucket', id: pathOfNames([name]), description }
}
