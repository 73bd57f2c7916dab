/**
 * The `put` command, which adds files, symlinks and directories to the namespace. Each item is
 * applied atomically. Pure.
 */

import { assert } from '../../../base/index.js'
import { CID_BYTES } from '../../../content/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { Attributes, EntryChange, Put, PutItem, PutResult } from '../../../wire/state/types.js'
import {
  checkWritten,
  isSameFile,
  markIfIncomplete,
  type NewReference,
  type PlacedHolder,
  type WrittenExtent,
} from '../../contents/index.js'
import { stateError } from '../../machine/index.js'
import { basisOf } from '../basis.js'
import { isUploadPath } from '../bucket-names.js'
import { DEFAULT_POLICY, ownPolicy, SAME_POLICY } from '../folder-policies.js'
import { resolveAttributes, unsetAttributes } from '../inheritance.js'
import { POLICY_BYTES_MAX } from '../limits.js'
import { isLockedEntry } from '../object-lock.js'
import { idOf } from '../records.js'
import type { DirectoryId, PutFile } from '../types.js'
import {
  checkExpected,
  checkNames,
  checkTarget,
  directoryAt,
  isDirectoryError,
  notDirectory,
  pathOf,
  spotAt,
  versionOf,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { checkMayExpire, expireAfter } from './expiry.js'
import { makeDirectories, makeDirectory, makeExplicit } from './implicit-directories.js'
import { applyItems } from './items.js'
import { checkAuthor, disposeEntry, originOf } from './past.js'
import { checkNotWeaker } from './policies.js'
import { open } from './transactions.js'

const ACCESS = ['mode', 'uid', 'gid'] as const
const ATTRIBUTES = [...ACCESS, 'mtimeNs'] as const

type PutOptions = Omit<Put, 'type'>

/** The feature level from which the files of a put may share an erasure coded extent. */
export const BUNDLES_LEVEL = 3

export const put = namespaceCommand({
  type: 'put',
  tag: 50,
  request: wire.Put,
  result: wire.PutResult,
  version: 2,
  leastVersion: ({ bundles }) => (bundles === undefined ? 1 : 2),
  audit: null,
  apply: applyPut,
})

function applyPut(draft: NamespaceDraft, command: PutOptions): PutResult {
  const { transactionId, items, closes, nextTtlMs, by } = command
  checkAuthor(by)
  const transaction =
    transactionId === undefined ? undefined : draft.requireOpenTransaction(transactionId)
  const change = (command.change ?? transaction?.change) || draft.version
  draft.author = { by: by ?? '', change }
  const target = transaction && targetOf(draft, command, transaction.holder)
  const bases = new Map<string, Uint8Array>()
  const result = applyItems(draft, items, (item) => {
    checkBasis(draft, item, bases)
    if (item.ttlMs && item.content.kind === 'directory' && !isUploadPath(pathOf(draft, item.place)))
      checkMayExpire(draft)
    const made = putItem(draft, item, target, { ...command, change })
    const isOldFolder = item.content.kind === 'directory' && made.replaced
    if (item.ttlMs !== undefined && !isOldFolder) expireAfter(draft, item.place, item.ttlMs)
    if (!command.reportsIds) return made
    return { ...made, id: made.directoryId ?? idOf(spotAt(draft, item.place).entry!) }
  })
  if (transactionId === undefined) return result
  for (const [at, bundle] of target!.bundles.entries()) {
    const fileIds = items.flatMap(({ content }) =>
      content.kind === 'file' && content.bundle === at ? [content.fileId] : [],
    )
    markIfIncomplete(draft.ledger, bundle, fileIds)
  }
  const { holder, ...rest } = draft.requireOpenTransaction(transactionId)
  if (closes) draft.setTransaction(transactionId, undefined)
  else if (rest.change === undefined)
    draft.setTransaction(transactionId, { holder, ...rest, change })
  if (nextTtlMs !== undefined) open(draft, { holder, ttlMs: nextTtlMs })
  return { ...result, index: draft.version }
}

/**
 * Rejects a put item if the bucket or policy rules that it was planned against have changed. See
 * `basis.ts`.
 * @param known this command's cache of the rule hash for each folder. It stays valid because no
 *   item can change these rules
 */
function checkBasis(
  draft: NamespaceDraft,
  { place, basis }: PutItem,
  known: Map<string, Uint8Array>,
): void {
  if (basis === undefined) return
  const folder = place.names.slice(0, -1)
  const key = JSON.stringify(folder)
  if (!known.has(key)) {
    checkNames(draft, place)
    known.set(key, basisOf(draft.ledger.view, folder))
  }
  if (Buffer.compare(known.get(key)!, basis) === 0) return
  throw stateError('basisChanged')
}

/** The nodes on which the files of a put are placed. */
interface Target extends Pick<NewReference, 'putter' | 'copies'> {
  placements: readonly (readonly PlacedHolder[])[]
  bundles: readonly WrittenExtent[]
}

function targetOf(
  draft: NamespaceDraft,
  { placements, bundles = [], copies = 1 }: Pick<Put, 'placements' | 'bundles' | 'copies'>,
  putter: string,
): Target {
  for (const holders of placements ?? []) checkWritten(draft.ledger.view, { holders })
  for (const bundle of bundles) checkWritten(draft.ledger.view, bundle)
  const own = [[{ peerId: putter, state: 'confirmed' as const }]]
  return { putter, copies, bundles, placements: placements ?? own }
}

function putItem(
  draft: NamespaceDraft,
  item: PutItem,
  target: Target | undefined,
  { by, transactionId, change }: PutOptions & { change: number },
): EntryChange {
  const { place, content, expected, parents = false, attributes: given } = item
  checkNames(draft, place)
  if (content.kind === 'directory' && place.names.length === 0) {
    const directoryId = directoryAt(draft, place)
    if (content.restore) restore(draft, directoryId, given)
    const version = versionOf(draft, { kind: 'directory', directoryId })
    return { version, directoryId, replaced: true }
  }
  if (parents) {
    const above = { directoryId: place.directoryId, names: place.names.slice(0, -1) }
    const isObject = content.kind === 'file' && content.details !== undefined
    const made = { ...unsetAttributes('directory', draft.nowNs), uid: given.uid, gid: given.gid }
    makeDirectories(draft, above, made, isObject || item.hasImplicitParents)
  }
  const spot = spotAt(draft, place)
  const { directoryId, name, entry } = spot
  checkExpected(draft, place, entry, expected)
  const replaced = entry !== undefined
  if (content.kind === 'directory') {
    if (replaced && entry.kind !== 'directory') throw notDirectory(draft, place)
    const id = entry?.directoryId ?? makeDirectory(draft, directoryId, name, given)
    makeExplicit(draft, id)
    if (replaced && content.restore) restore(draft, id, given)
    const version = versionOf(draft, { kind: 'directory', directoryId: id })
    return { version, directoryId: id, replaced }
  }
  if (entry?.kind === 'directory') throw isDirectoryError(draft, place)
  const folder = draft.directory(directoryId)!.attributes
  const kept = entry?.kind === content.kind ? entry.attributes : undefined
  const attributes = resolveAttributes(content.kind, given, folder, kept)
  const identity = draft.identityFor(content.kind, entry)
  const common = { ...identity, attributes, ctimeNs: draft.nowNs, version: draft.version }
  if (content.kind === 'file') {
    const { fileId, sizeBytes, details } = content
    const before = entry?.kind === 'file' ? entry : undefined
    const policy = content.policy === SAME_POLICY ? ownPolicy(before) : content.policy
    if (target === undefined) {
      throw stateError('noTransaction')
    }
    if (fileId.length !== CID_BYTES || Buffer.byteLength(policy) > POLICY_BYTES_MAX) {
      throw stateError('invalidFile')
    }
    // Add the new reference before removing the old one, because both may refer to the same
    // content.
    const written = writtenOf(draft, content, target)
    const ofFolder = draft.policies.nearest(directoryId).policy
    draft.policies.checkMayGive(policy, [ofFolder, ownPolicy(before)])
    if (draft.isDevice && before !== undefined && policy !== DEFAULT_POLICY)
      checkNotWeaker(draft, before.policy, policy)
    const inherited = policy === DEFAULT_POLICY ? ofFolder : policy
    const isInherited = inherited !== policy
    const reference = { sizeBytes, policy: inherited, ...target, written }
    draft.keep(fileId, reference)
    if (written !== undefined && 'segments' in written) {
      draft.releaseSegments(transactionId!, written.segments)
    }
    const carried = {
      policy: inherited,
      ...(isInherited && { isInherited }),
      ...(details && { details }),
      ...(content.sha256 && { sha256: content.sha256 }),
      ...(content.sha1 && { sha1: content.sha1 }),
    }
    // A change of S3 details, mode or owner creates a new version, even if the bytes are the same.
    const isSame =
      details === undefined &&
      entry?.kind === 'file' &&
      isSameFile(entry.fileId, fileId) &&
      ACCESS.every((name) => entry.attributes[name] === attributes[name]) &&
      !isLockedEntry(entry, draft.confirmedMs)
    const origin = isSame ? entry.origin : by === undefined ? by : originOf(draft, by)
    const file = { kind: 'file' as const, fileId, sizeBytes, ...carried, ...common }
    draft.setEntry(directoryId, name, origin === undefined ? file : { ...file, origin })
    if (isSame) {
      draft.unrefer(entry)
      const isUpdated =
        entry.attributes.mtimeNs !== attributes.mtimeNs ||
        entry.policy !== inherited ||
        (entry.isInherited === true) !== isInherited ||
        (entry.details ?? entry.expiresAtMs ?? item.ttlMs) !== undefined
      const outcome = isUpdated ? { updated: true } : { unchanged: true }
      return { version: common.version, replaced, ...outcome }
    }
  } else {
    checkTarget(content.target)
    const isSame =
      entry?.kind === 'symlink' &&
      entry.target === content.target &&
      (entry.expiresAtMs ?? item.ttlMs) === undefined &&
      ATTRIBUTES.every((name) => entry.attributes[name] === attributes[name])
    if (isSame) return { version: entry.version, replaced, unchanged: true }
    draft.setEntry(directoryId, name, { kind: 'symlink', target: content.target, ...common })
  }
  // A replaced S3 upload part bypasses the trash, because its sender could not find it there.
  const endedBy = replaced && isUploadPath(pathOf(draft, place)) ? undefined : by
  disposeEntry(draft, spot, { by: endedBy, isReplaced: true, change })
  return { version: common.version, replaced }
}

/**
 * Returns where a file's data was written, or undefined if nothing was written. A numeric `written`
 * field is looked up in the command's list of placements.
 * @throws the errors of {@link checkWritten}
 */
function writtenOf(
  draft: NamespaceDraft,
  { written = 0, bundle }: PutFile,
  { placements, bundles }: Target,
): NewReference['written'] {
  if (bundle !== undefined) {
    if (bundles[bundle]?.coding === undefined) throw stateError('noBundle')
    return { ...bundles[bundle], isBundle: true }
  }
  if (written === 'nothing') return undefined
  if (typeof written === 'object') {
    if ('holders' in written) checkWritten(draft.ledger.view, written)
    return written
  }
  const holders = placements[written]
  if (holders === undefined) throw stateError('noPlacement')
  return { holders }
}

/**
 * Restores a directory's attributes. This is a separate step because adding entries changes the
 * directory's timestamps.
 */
function restore(draft: NamespaceDraft, id: DirectoryId, given: Attributes): void {
  const record = draft.directory(id)
  assert(record !== undefined, `directory ${id} has no record`)
  draft.setDirectory(id, {
    ...record,
    attributes: resolveAttributes('directory', given, record.attributes, record.attributes),
    ctimeNs: draft.nowNs,
    version: draft.version,
  })
}
