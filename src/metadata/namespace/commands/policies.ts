/**
 * The `applyPolicy` and `inheritPolicy` commands, which change the storage policy of existing
 * files. Pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import { policiesOf } from '../../contents/index.js'
import { stateError } from '../../state-machine/index.js'
import { hasObjectLock } from '../object-lock.js'
import { type DirectoryId, type FileEntry, ROOT_DIRECTORY } from '../types.js'
import {
  checkExpected,
  checkNames,
  expectedDirectory,
  isAttached,
  notFound,
  pathOf,
  spotAt,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceTransaction } from './transaction.js'

export const applyPolicy = namespaceCommand({
  type: 'applyPolicy',
  tag: 63,
  request: wire.ApplyPolicy,
  audit: null,
  apply: (tx, { place, policy, expected }) => {
    checkNames(tx, place)
    tx.policies.check(policy)
    tx.policies.checkMayGive(policy)
    if (place.names.length === 0) {
      setFolderPolicy(tx, expectedDirectory(tx, place, expected), policy)
      return {}
    }
    const { directoryId, name, entry } = spotAt(tx, place)
    if (entry === undefined) throw notFound(tx, place)
    checkExpected(tx, place, entry, expected)
    if (entry.kind === 'symlink') {
      throw new DpsError('FAILED_PRECONDITION', `${pathOf(tx, place)} is a symlink`)
    }
    if (entry.kind === 'directory') {
      setFolderPolicy(tx, entry.directoryId, policy)
      return {}
    }
    tx.setFilePolicy(directoryId, name, entry, policy)
    const after = (tx.entry(directoryId, name) as FileEntry).policy
    tx.policies.checkMayGive(after, [entry.policy])
    if (tx.isDevice || hasObjectLock(tx, directoryId)) checkNotWeaker(tx, entry.policy, after)
    return {}
  },
})

function setFolderPolicy(tx: NamespaceTransaction, id: DirectoryId, policy: string): void {
  tx.scope?.checkTree({ directoryId: id, names: [] })
  const before = tx.policies.nearest(id).policy
  tx.policies.set(id, policy)
  const after = tx.policies.nearest(id).policy
  tx.policies.checkMayGive(after, [before])
  // Buckets inherit the root folder's policy.
  if (id === ROOT_DIRECTORY || tx.isDevice || hasObjectLock(tx, id))
    checkNotWeaker(tx, before, after)
}

/**
 * Prevents non-admins from reducing a path's redundancy. With fewer copies, the next disk failure
 * could destroy files that the caller is not allowed to destroy.
 * @throws PERMISSION_DENIED if the policy `after` tolerates fewer failures than `before`
 */
export function checkNotWeaker(tx: NamespaceTransaction, before: string, after: string): void {
  const failuresTolerated = (name: string) => {
    const { shards, needed } = policiesOf(tx.ledger.view)(name)
    return shards - needed
  }
  if (tx.isAdmin || failuresTolerated(after) >= failuresTolerated(before)) return
  throw stateError(tx.isDevice ? 'fewerCopiesByDevice' : 'fewerCopiesNeedAdmin')
}

/** From version 2 on, this also ends the public access to a removed folder and to its files. */
export const inheritPolicy = namespaceCommand({
  type: 'inheritPolicy',
  tag: 64,
  request: wire.InheritPolicy,
  result: wire.InheritPolicyResult,
  version: 2,
  leastVersion: () => 1,
  audit: null,
  apply: (tx, { directoryId, names, marked }) => {
    const isRemoved = tx.commandVersion >= 2 && !isAttached(tx, directoryId)
    if (isRemoved) tx.policies.withdrawFolder(directoryId)
    let done = 0
    for (const name of names) {
      // The leader sends the remaining names in another command.
      if (tx.isBudgetExhausted) return { done }
      const entry = tx.entry(directoryId, name)
      if (entry?.kind === 'directory') tx.policies.markBelow(entry.directoryId)
      if (entry?.kind === 'file') tx.inheritPolicy(directoryId, name, entry, isRemoved)
      done++
    }
    if (marked !== undefined) tx.policies.unmark(directoryId, marked)
    return { done }
  },
})
