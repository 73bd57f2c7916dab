/**
 * The `applyPolicy` and `inheritPolicy` commands, which change the storage policy of existing
 * files. Pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import { policiesOf } from '../../contents/index.js'
import { stateError } from '../../machine/index.js'
import { hasObjectLock } from '../object-lock.js'
import { type DirectoryId, type FileEntry, ROOT_DIRECTORY } from '../types.js'
import { checkExpected, checkNames, expectedDirectory, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'

export const applyPolicy = namespaceCommand({
  type: 'applyPolicy',
  tag: 63,
  request: wire.ApplyPolicy,
  audit: null,
  apply: (draft, { place, policy, expected }) => {
    checkNames(draft, place)
    draft.policies.check(policy)
    draft.policies.checkMayGive(policy)
    if (place.names.length === 0) {
      setFolderPolicy(draft, expectedDirectory(draft, place, expected), policy)
      return {}
    }
    const { directoryId, name, entry } = spotAt(draft, place)
    if (entry === undefined) throw notFound(draft, place)
    checkExpected(draft, place, entry, expected)
    if (entry.kind === 'symlink') {
      throw new DpsError('FAILED_PRECONDITION', `${pathOf(draft, place)} is a symlink`)
    }
    if (entry.kind === 'directory') {
      setFolderPolicy(draft, entry.directoryId, policy)
      return {}
    }
    draft.setFilePolicy(directoryId, name, entry, policy)
    const after = (draft.entry(directoryId, name) as FileEntry).policy
    draft.policies.checkMayGive(after, [entry.policy])
    if (draft.isDevice || hasObjectLock(draft, directoryId))
      checkNotWeaker(draft, entry.policy, after)
    return {}
  },
})

function setFolderPolicy(draft: NamespaceDraft, id: DirectoryId, policy: string): void {
  draft.scope?.checkTree({ directoryId: id, names: [] })
  const before = draft.policies.nearest(id).policy
  draft.policies.set(id, policy)
  const after = draft.policies.nearest(id).policy
  draft.policies.checkMayGive(after, [before])
  // Buckets inherit the root folder's policy.
  if (id === ROOT_DIRECTORY || draft.isDevice || hasObjectLock(draft, id))
    checkNotWeaker(draft, before, after)
}

/**
 * Prevents non-admins from reducing a path's redundancy. With fewer copies, the next disk failure
 * could destroy files that the caller is not allowed to destroy.
 * @throws PERMISSION_DENIED if the policy `after` tolerates fewer failures than `before`
 */
export function checkNotWeaker(draft: NamespaceDraft, before: string, after: string): void {
  const failuresTolerated = (name: string) => {
    const { shards, needed } = policiesOf(draft.ledger.view)(name)
    return shards - needed
  }
  if (draft.isAdmin || failuresTolerated(after) >= failuresTolerated(before)) return
  throw stateError(draft.isDevice ? 'fewerCopiesByDevice' : 'fewerCopiesNeedAdmin')
}

export const inheritPolicy = namespaceCommand({
  type: 'inheritPolicy',
  tag: 64,
  request: wire.InheritPolicy,
  result: wire.InheritPolicyResult,
  audit: null,
  apply: (draft, { directoryId, names, marked }) => {
    let done = 0
    for (const name of names) {
      // The leader sends the remaining names in another command.
      if (draft.isBudgetExhausted) return { done }
      const entry = draft.entry(directoryId, name)
      if (entry?.kind === 'directory') draft.policies.markBelow(entry.directoryId)
      if (entry?.kind === 'file') draft.inheritPolicy(directoryId, name, entry)
      done++
    }
    if (marked !== undefined) draft.policies.unmark(directoryId, marked)
    return { done }
  },
})
