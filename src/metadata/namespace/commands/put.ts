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
import { stateError } from '../../state-machine/index.js'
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
import { checkMayExpire, expireAfter } from './expiry.js'
import { makeDirectories, makeDirectory, makeExplicit } from './implicit-directories.js'
import { applyItems } from './items.js'
import { checkAuthor, disposeEntry, originOf } from './past.js'
import { checkNotWeaker } from './policies.js'
import { amendedOrigin } from './thinning.js'
import type { NamespaceTransaction } from './transaction.js'
import { open } from './transactions.js'

const ACCESS = ['mode', 'uid', 'gid'] as const
const ATTRIBUTES = [...ACCESS, 'mtimeNs'] as const

type PutOptions = Omit<Put, 'type'>

export const put = namespaceCommand({
  type: 'put',
  tag: 50,
  request: wire.Put,
  result: wire.PutResult,
  version: 3,
  audit: null,
  apply: applyPut,
})

function applyPut(tx: NamespaceTransaction, command: PutOptions): PutResult {
  const { transactionId, items, closes, nextTtlMs, by } = command
  checkAuthor(by)
  const transaction =
    transactionId === undefined ? undefined : tx.requireOpenTransaction(transactionId)
  const change = (command.change ?? transaction?.change) || tx.version
  tx.author = { by: by ?? '', change }
  const target = transaction && targetOf(tx, command, transaction.holder)
  const bases = new Map<string, Uint8Array>()
  const result = applyItems(tx, items, (item) => {
    checkBasis(tx, item, bases)
    if (item.ttlMs && item.content.kind === 'directory' && !isUploadPath(pathOf(tx, item.place)))
      checkMayExpire(tx)
    const made = putItem(tx, item, target, { ...command, change })
    const isOldFolder = item.content.kind === 'directory' && made.replaced
    if (item.ttlMs !== undefined && !isOldFolder) expireAfter(tx, item.place, item.ttlMs)
    if (!command.reportsIds) return made
    return { ...made, id: made.directoryId ?? idOf(spotAt(tx, item.place).entry!) }
  })
  if (transactionId === undefined) return result
  for (const [at, bundle] of target!.bundles.entries()) {
    const fileIds = items.flatMap(({ content }) =>
      content.kind === 'file' && content.bundle === at ? [content.fileId] : [],
    )
    markIfIncomplete(tx.ledger, bundle, fileIds)
  }
  const { holder, ...rest } = tx.requireOpenTransaction(transactionId)
  if (closes) tx.setTransaction(transactionId, undefined)
  else if (rest.change === undefined) tx.setTransaction(transactionId, { holder, ...rest, change })
  if (nextTtlMs !== undefined) open(tx, { holder, ttlMs: nextTtlMs })
  return { ...result, index: tx.version }
}

/**
 * Rejects a put item if the bucket or policy rules that it was planned against have changed. See
 * `basis.ts`.
 * @param known this command's cache of the rule hash for each folder. It stays valid because no
 *   item can change these rules
 */
function checkBasis(
  tx: NamespaceTransaction,
  { place, basis }: PutItem,
  known: Map<string, Uint8Array>,
): void {
  if (basis === undefined) return
  const folder = place.names.slice(0, -1)
  const key = JSON.stringify(folder)
  if (!known.has(key)) {
    checkNames(tx, place)
    known.set(key, basisOf(tx.ledger.view, folder))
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
  tx: NamespaceTransaction,
  { placements, bundles = [], copies = 1 }: Pick<Put, 'placements' | 'bundles' | 'copies'>,
  putter: string,
): Target {
  for (const holders of placements ?? []) checkWritten(tx.ledger.view, { holders })
  for (const bundle of bundles) checkWritten(tx.ledger.view, bundle)
  const own = [[{ peerId: putter, state: 'confirmed' as const }]]
  return { putter, copies, bundles, placements: placements ?? own }
}

function putItem(
  tx: NamespaceTransaction,
  item: PutItem,
  target: Target | undefined,
  { by, transactionId, change }: PutOptions & { change: number },
): EntryChange {
  const { place, content, expected, parents = false, attributes: given } = item
  checkNames(tx, place)
  if (content.kind === 'directory' && place.names.length === 0) {
    const directoryId = directoryAt(tx, place)
    if (content.restore) restore(tx, directoryId, given)
    const version = versionOf(tx, { kind: 'directory', directoryId })
    return { version, directoryId, replaced: true }
  }
  if (parents) {
    const above = { directoryId: place.directoryId, names: place.names.slice(0, -1) }
    const isObject = content.kind === 'file' && content.details !== undefined
    const made = { ...unsetAttributes('directory', tx.nowNs), uid: given.uid, gid: given.gid }
    makeDirectories(tx, above, made, isObject || item.hasImplicitParents)
  }
  const spot = spotAt(tx, place)
  const { directoryId, name, entry } = spot
  checkExpected(tx, place, entry, expected)
  const replaced = entry !== undefined
  if (content.kind === 'directory') {
    if (replaced && entry.kind !== 'directory') throw notDirectory(tx, place)
    const id = entry?.directoryId ?? makeDirectory(tx, directoryId, name, given)
    makeExplicit(tx, id)
    if (replaced && content.restore) restore(tx, id, given)
    const version = versionOf(tx, { kind: 'directory', directoryId: id })
    return { version, directoryId: id, replaced }
  }
  if (entry?.kind === 'directory') throw isDirectoryError(tx, place)
  const folder = tx.directory(directoryId)!.attributes
  const kept = entry?.kind === content.kind ? entry.attributes : undefined
  const attributes = resolveAttributes(content.kind, given, folder, kept)
  const identity = tx.identityFor(content.kind, entry)
  const common = { ...identity, attributes, ctimeNs: tx.nowNs, version: tx.version }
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
    const written = writtenOf(tx, content, target)
    const ofFolder = tx.policies.nearest(directoryId).policy
    tx.policies.checkMayGive(policy, [ofFolder, ownPolicy(before)])
    if (tx.isDevice && before !== undefined && policy !== DEFAULT_POLICY)
      checkNotWeaker(tx, before.policy, policy)
    const inherited = policy === DEFAULT_POLICY ? ofFolder : policy
    const isInherited = inherited !== policy
    const reference = { sizeBytes, policy: inherited, ...target, written }
    tx.keep(fileId, reference)
    if (written !== undefined && 'segments' in written) {
      tx.releaseSegments(transactionId!, written.segments)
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
      !isLockedEntry(entry, tx.confirmedMs)
    const own = isSame ? entry.origin : by === undefined ? by : originOf(tx, by)
    const amended = item.amends && own && !isSame ? amendedOrigin(tx, spot, own) : undefined
    const origin = amended ?? own
    const file = { kind: 'file' as const, fileId, sizeBytes, ...carried, ...common }
    tx.setEntry(directoryId, name, origin === undefined ? file : { ...file, origin })
    if (isSame) {
      tx.unrefer(entry)
      const isUpdated =
        entry.attributes.mtimeNs !== attributes.mtimeNs ||
        entry.policy !== inherited ||
        (entry.isInherited === true) !== isInherited ||
        (entry.details ?? entry.expiresAtMs ?? item.ttlMs) !== undefined
      const outcome = isUpdated ? { updated: true } : { unchanged: true }
      return { version: common.version, replaced, ...outcome }
    }
    if (amended !== undefined) {
      tx.unrefer(before!)
      return { version: common.version, replaced }
    }
  } else {
    checkTarget(content.target)
    const isSame =
      entry?.kind === 'symlink' &&
      entry.target === content.target &&
      (entry.expiresAtMs ?? item.ttlMs) === undefined &&
      ATTRIBUTES.every((name) => entry.attributes[name] === attributes[name])
    if (isSame) return { version: entry.version, replaced, unchanged: true }
    tx.setEntry(directoryId, name, { kind: 'symlink', target: content.target, ...common })
  }
  // A replaced S3 upload part bypasses the trash, because its sender could not find it there.
  const endedBy = replaced && isUploadPath(pathOf(tx, place)) ? undefined : by
  disposeEntry(tx, spot, { by: endedBy, isReplaced: true, change })
  return { version: common.version, replaced }
}

/**
 * Returns where a file's data was written, or undefined if nothing was written. A numeric `written`
 * field is looked up in the command's list of placements.
 * @throws the errors of {@link checkWritten}
 */
function writtenOf(
  tx: NamespaceTransaction,
  { written = 0, bundle }: PutFile,
  { placements, bundles }: Target,
): NewReference['written'] {
  if (bundle !== undefined) {
    if (bundles[bundle]?.coding === undefined) throw stateError('noBundle')
    return { ...bundles[bundle], isBundle: true }
  }
  if (written === 'nothing') return undefined
  if (typeof written === 'object') {
    if ('holders' in written) checkWritten(tx.ledger.view, written)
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
function restore(tx: NamespaceTransaction, id: DirectoryId, given: Attributes): void {
  const record = tx.directory(id)
  assert(record !== undefined, `directory ${id} has no record`)
  tx.setDirectory(id, {
    ...record,
    attributes: resolveAttributes('directory', given, record.attributes, record.attributes),
    ctimeNs: tx.nowNs,
    version: tx.version,
  })
}
