/** `setPublicAccess` changes what anybody may do in a bucket. Pure. */
import { DpsError } from '../../../base/index.js'
import { packed, readMessage } from '../../machine/index.js'
import { flags, flagsOf } from '../fields.js'
import {
  type BucketPolicy,
  NO_PUBLIC_ACCESS,
  readBucketPolicy,
  writeBucketPolicy,
} from '../public-access.js'
import { type DirectoryId, ROOT_DIRECTORY } from '../types.js'
import { namespaceCommand } from './define.js'

/** Changes only the given fields. */
export interface SetPublicAccessCommand {
  type: 'setPublicAccess'
  /** The directory of the bucket. Another bucket may have its name by now. */
  directoryId: DirectoryId
  policy?: BucketPolicy
  hasPublicAcl?: boolean
  /** False ends the ACL `public-read` of all objects for good. */
  hasObjectAcls?: boolean
}

/** The command that ends the policy and all public ACLs of a bucket. */
export function withdrawalOf(directoryId: DirectoryId): SetPublicAccessCommand {
  const { policy } = NO_PUBLIC_ACCESS
  return { type: 'setPublicAccess', directoryId, policy, hasPublicAcl: false, hasObjectAcls: false }
}

/** Returns the new `objectAclsSince` of the bucket. */
export const setPublicAccess = namespaceCommand<SetPublicAccessCommand, { since: number }>({
  type: 'setPublicAccess',
  encode: ({ directoryId, policy, hasPublicAcl, hasObjectAcls }) =>
    packed((into) => {
      const given = [policy, hasPublicAcl, hasObjectAcls].map((value) => value !== undefined)
      into.u8(flags(...given, hasPublicAcl === true, hasObjectAcls === true))
      into.u64(directoryId)
      if (policy !== undefined) writeBucketPolicy(into, policy)
    }),
  decode: (bytes) =>
    readMessage('set public access', bytes, (from) => {
      const bits = flagsOf(from, 5)
      const command: SetPublicAccessCommand = { type: 'setPublicAccess', directoryId: from.u64() }
      if (bits & 1) command.policy = readBucketPolicy(from)
      if (bits & 2) command.hasPublicAcl = (bits & 8) !== 0
      if (bits & 4) command.hasObjectAcls = (bits & 16) !== 0
      return command
    }),
  encodeResult: ({ since }) => packed((into) => into.u64(since)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ since: from.u64() })),
  apply: (draft, command, { proposer }) => {
    const { directoryId } = command
    const bucket = draft.directory(directoryId)
    if (bucket?.parentId !== ROOT_DIRECTORY || directoryId === ROOT_DIRECTORY) {
      throw new DpsError('NOT_FOUND', 'the bucket was moved or removed')
    }
    draft.scope?.checkPlace({ directoryId, names: [] })
    const before = draft.publicAccess.get(bucket.name) ?? NO_PUBLIC_ACCESS
    const { policy = before.policy, hasPublicAcl = before.hasPublicAcl } = command
    const { hasObjectAcls = before.objectAclsSince > 0 } = command
    const objectAclsSince = hasObjectAcls ? before.objectAclsSince || draft.version : 0
    const isSet = policy.text !== '' || hasPublicAcl || hasObjectAcls
    const grants = command.policy?.grants.length || command.hasPublicAcl || command.hasObjectAcls
    const issuers = [
      ...new Set([...before.issuers, ...(grants && proposer ? [proposer.peerId] : [])]),
    ]
    const access = { policy, hasPublicAcl, objectAclsSince, issuers }
    draft.publicAccess.set(bucket.name, isSet ? access : undefined)
    return { since: objectAclsSince }
  },
})
