/**
 * `remove` and `prune`. Pure. One small command detaches a directory with all its entries, so nobody can
 * reach them any longer. Later commands of limited size delete the entries.
 */
import { DpsError, posixWord } from '../../../base/index.js'
import { packed, packedBriefly, readMessage } from '../../machine/index.js'
import { flags, flagsOf, readPlace, writePlace } from '../fields.js'
import { PRUNE_NAMES_MAX } from '../limits.js'
import type { Author, DirectoryId, EarlierChange, Expected, Place } from '../types.js'
import { checkExpected, checkNames, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { removeImplicit } from './implicit-directories.js'
import { checkAuthor, endEntry } from './past.js'

export interface RemoveCommand {
  type: 'remove'
  place: Place
  /**
   * Also removes a directory that has entries. It is detached at once, and its entries are deleted in the
   * background.
   */
  recursive: boolean
  expected?: Expected
  by?: Author
  /**
   * Needed for a bucket with Object Lock: the `ctimeNs` that it had before the caller found no version in it. Every new
   * object changes this time.
   */
  emptySinceNs?: bigint
  /** Also removes the implicit directories above the entry that become empty. */
  parents?: boolean
  change?: EarlierChange
}

export interface RemoveResult {
  /** The number of this change, by which it can be undone. */
  change: number
}

export const remove = namespaceCommand<RemoveCommand, RemoveResult>({
  type: 'remove',
  encode: ({ place, recursive, expected, by, emptySinceNs, parents = false, change }) =>
    packedBriefly((into) => {
      const given = [expected, by, emptySinceNs].map((value) => value !== undefined)
      into.u8(flags(recursive, ...given, parents, change !== undefined))
      writePlace(into, place)
      if (expected !== undefined) into.u64(expected)
      if (by !== undefined) into.text(by)
      if (emptySinceNs !== undefined) into.i64(emptySinceNs)
      if (change !== undefined) into.u64(change)
    }),
  decode: (bytes) =>
    readMessage('remove', bytes, (from) => {
      const bits = flagsOf(from, 6)
      const place = readPlace(from)
      const expected = bits & 2 ? { expected: from.u64() } : {}
      const by = bits & 4 ? { by: from.text() } : {}
      const empty = bits & 8 ? { emptySinceNs: from.i64() } : {}
      const parents = bits & 16 ? { parents: true } : {}
      const change = bits & 32 ? { change: from.u64() } : {}
      const recursive = (bits & 1) !== 0
      return {
        type: 'remove',
        place,
        recursive,
        ...expected,
        ...by,
        ...empty,
        ...parents,
        ...change,
      }
    }),
  encodeResult: ({ change }) => packed((into) => into.u64(change)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ change: from.u64() })),
  apply: applyRemove,
})

function applyRemove(
  draft: NamespaceDraft,
  { place, recursive, expected, by, emptySinceNs, parents, change = draft.version }: RemoveCommand,
): RemoveResult {
  checkNames(draft, place)
  checkAuthor(by)
  const spot = spotAt(draft, place)
  const { directoryId, name, entry } = spot
  if (entry === undefined) throw notFound(draft, place)
  checkExpected(draft, place, entry, expected, true)
  const folder = entry.kind === 'directory' ? draft.directory(entry.directoryId) : undefined
  if (folder !== undefined && folder.entries > 0 && !recursive) {
    const path = pathOf(draft, place)
    throw new DpsError('FAILED_PRECONDITION', `${path} is not empty`, {
      hint: `remove it with all that is in it: dps-node rm -r ${posixWord(path)}`,
    })
  }
  const isEmptyBucket = folder?.entries === 0 && folder.ctimeNs === emptySinceNs
  draft.setEntry(directoryId, name, undefined)
  endEntry(draft, spot, { by, isReplaced: false, isEmptyBucket, change })
  if (parents) removeImplicit(draft, directoryId)
  return { change }
}

/** Deletes entries of a detached directory. Names that no longer exist are skipped. */
export interface PruneCommand {
  type: 'prune'
  directoryId: DirectoryId
  names: readonly string[]
}

export const prune = namespaceCommand<PruneCommand, { left: number }>({
  type: 'prune',
  encode: ({ directoryId, names }) =>
    packedBriefly((into) => writePlace(into, { directoryId, names })),
  decode: (bytes) =>
    readMessage('prune', bytes, (from) => ({ type: 'prune', ...readPlace(from, PRUNE_NAMES_MAX) })),
  encodeResult: ({ left }) => packed((into) => into.u64(left)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ left: from.u64() })),
  apply: applyPrune,
})

function applyPrune(draft: NamespaceDraft, { directoryId, names }: PruneCommand): { left: number } {
  // A previous leader may have finished pruning this directory.
  if (!draft.isDetached(directoryId)) return { left: 0 }
  for (const name of names) {
    // The leader prunes the other names with its next command.
    if (draft.isSpent) break
    const entry = draft.entry(directoryId, name)
    if (entry === undefined) continue
    draft.setEntry(directoryId, name, undefined)
    if (entry.kind === 'file') draft.unrefer(entry)
    if (entry.kind === 'directory') draft.detach(entry.directoryId)
  }
  const left = draft.directory(directoryId)?.entries ?? 0
  if (left === 0) draft.dropDetached(directoryId)
  return { left }
}
