/** The `setPublicAccess` command, which changes what anonymous clients may do in a bucket. Pure. */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { SetPublicAccess } from '../../../wire/state/types.js'
import { NO_PUBLIC_ACCESS } from '../public-access.js'
import { pathAt } from '../reads.js'
import { type DirectoryId, ROOT_DIRECTORY } from '../types.js'
import { namespaceCommand } from './define.js'

/** Returns the command that revokes a bucket's policy and all of its public ACLs. */
export function withdrawalOf(
  directoryId: DirectoryId,
): SetPublicAccess & { type: 'setPublicAccess' } {
  const { policy } = NO_PUBLIC_ACCESS
  return { type: 'setPublicAccess', directoryId, policy, hasPublicAcl: false, hasObjectAcls: false }
}

/** Updates a bucket's policy and public ACLs, and returns the bucket's new `objectAclsSince`. */
export const setPublicAccess = namespaceCommand({
  type: 'setPublicAccess',
  tag: 168,
  request: wire.SetPublicAccess,
  result: wire.SetPublicAccessResult,
  audit: ({ directoryId, policy, hasPublicAcl, hasObjectAcls }, before) => {
    const grants = policy?.grants.map(({ action, pattern }) => `${action} ${pattern}`)
    const changes = [
      grants && (grants.length > 0 ? `anybody may ${grants.join(', ')}` : 'no policy'),
      hasPublicAcl !== undefined && (hasPublicAcl ? 'anybody may list' : 'no public ACL'),
      hasObjectAcls !== undefined && (hasObjectAcls ? 'public objects' : 'no public objects'),
    ]
    const path = pathAt(before, { directoryId, names: [] })
    return { subject: changes.filter(Boolean).join(', '), path, isRoutine: true }
  },
  apply: (tx, command, { proposer }) => {
    const { directoryId } = command
    const bucket = tx.directory(directoryId)
    if (bucket?.parentId !== ROOT_DIRECTORY || directoryId === ROOT_DIRECTORY) {
      throw new DpsError('NOT_FOUND', 'the bucket was moved or removed')
    }
    tx.scope?.checkPlace({ directoryId, names: [] })
    const before = tx.publicAccess.get(bucket.name) ?? NO_PUBLIC_ACCESS
    const { policy = before.policy, hasPublicAcl = before.hasPublicAcl } = command
    const { hasObjectAcls = before.objectAclsSince > 0 } = command
    const objectAclsSince = hasObjectAcls ? before.objectAclsSince || tx.version : 0
    const isSet = policy.text !== '' || hasPublicAcl || hasObjectAcls
    const grants = command.policy?.grants.length || command.hasPublicAcl || command.hasObjectAcls
    const issuers = [
      ...new Set([...before.issuers, ...(grants && proposer ? [proposer.peerId] : [])]),
    ]
    const access = { policy, hasPublicAcl, objectAclsSince, issuers }
    tx.publicAccess.set(bucket.name, isSet ? access : undefined)
    return { since: objectAclsSince }
  },
})
