/** `applyPolicy` and `inheritPolicy` change how files are stored that exist already. Pure. */

import { DpsError } from '../../../base/index.js'
import { policiesOf } from '../../contents/index.js'
import { packed, packedBriefly, readMessage } from '../../machine/index.js'
import { readExpected, readPlace, writeExpected, writePlace } from '../fields.js'
import { PRUNE_NAMES_MAX } from '../limits.js'
import { hasObjectLock } from '../object-lock.js'
import {
  type DirectoryId,
  type Expected,
  type FileEntry,
  type Place,
  ROOT_DIRECTORY,
} from '../types.js'
import { checkExpected, checkNames, expectedDirectory, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'

/**
 * Sets the policy of a file or folder. With `default` it has the policy of the folder above it. Files below a folder
 * get the policy afterwards, with `inheritPolicy`.
 */
export interface ApplyPolicyCommand {
  type: 'applyPolicy'
  place: Place
  policy: string
  expected?: Expected
}

export const applyPolicy = namespaceCommand<ApplyPolicyCommand, Record<never, never>>({
  type: 'applyPolicy',
  encode: ({ place, policy, expected }) =>
    packedBriefly((into) => {
      writePlace(into, place)
      into.text(policy)
      writeExpected(into, expected)
    }),
  decode: (bytes) =>
    readMessage('apply policy', bytes, (from) => {
      const place = readPlace(from)
      return { type: 'applyPolicy', place, policy: from.text(), ...readExpected(from) }
    }),
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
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
    if (hasObjectLock(draft, directoryId)) checkNotWeaker(draft, entry.policy, after)
    return {}
  },
})

function setFolderPolicy(draft: NamespaceDraft, id: DirectoryId, policy: string): void {
  const before = draft.policies.nearest(id).policy
  draft.policies.set(id, policy)
  const after = draft.policies.nearest(id).policy
  draft.policies.checkMayGive(after, [before])
  // Buckets inherit the policy of the top folder.
  if (id === ROOT_DIRECTORY || draft.isDevice || hasObjectLock(draft, id))
    checkNotWeaker(draft, before, after)
}

/** With fewer copies, the next failure of a disk could destroy locked objects. @throws PERMISSION_DENIED */
function checkNotWeaker(draft: NamespaceDraft, before: string, after: string): void {
  const failuresTolerated = (name: string) => {
    const { shards, needed } = policiesOf(draft.ledger.view)(name)
    return shards - needed
  }
  if (draft.isAdmin || failuresTolerated(after) >= failuresTolerated(before)) return
  throw new DpsError(
    'PERMISSION_DENIED',
    draft.isDevice
      ? "a device can't give this path fewer copies"
      : 'only an admin can give the top folder or a bucket with object lock fewer copies',
  )
}

/** Gives files of a folder the policy of the folder, unless they have one of their own. Marks the folders below it. */
export interface InheritPolicyCommand {
  type: 'inheritPolicy'
  directoryId: DirectoryId
  /** Names that don't exist any more are skipped. */
  names: readonly string[]
  /** Set with the last names: the log index at which the folder was marked. */
  marked?: number
}

export const inheritPolicy = namespaceCommand<InheritPolicyCommand, { done: number }>({
  type: 'inheritPolicy',
  encode: ({ directoryId, names, marked = 0 }) =>
    packedBriefly((into) => {
      writePlace(into, { directoryId, names })
      into.u64(marked)
    }),
  decode: (bytes) =>
    readMessage('inherit policy', bytes, (from) => {
      const place = readPlace(from, PRUNE_NAMES_MAX)
      const marked = from.u64()
      return { type: 'inheritPolicy', ...place, ...(marked > 0 && { marked }) }
    }),
  encodeResult: ({ done }) => packed((into) => into.u64(done)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ done: from.u64() })),
  apply: (draft, { directoryId, names, marked }) => {
    let done = 0
    for (const name of names) {
      // The leader continues with the other names.
      if (draft.isSpent) return { done }
      const entry = draft.entry(directoryId, name)
      if (entry?.kind === 'directory') draft.policies.markBelow(entry.directoryId)
      if (entry?.kind === 'file') draft.inheritPolicy(directoryId, name, entry)
      done++
    }
    if (marked !== undefined) draft.policies.unmark(directoryId, marked)
    return { done }
  },
})
