/** `purge` removes a content from some paths and past versions. If these were the last ones, it records that. Pure. */
import { DpsError } from '../../../base/index.js'
import {
  FILE_ID_BYTES_MAX,
  isSameFile,
  markPurged,
  markSlices,
  PURGES,
  purgeKey,
} from '../../contents/index.js'
import { packedBriefly, readMessage } from '../../machine/index.js'
import type { Span } from '../../seals/index.js'
import { isLockedEntry, lockedObject } from '../object-lock.js'
import type { DirectoryId, NamespaceEntry } from '../types.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { checkAuthor, dropPast, spanOf, spanOfEntry } from './past.js'

/** The places and past versions that have another content by now are skipped. Without any, only its slices are marked. */
export interface PurgeCommand {
  type: 'purge'
  fileId: Uint8Array
  entries: readonly { directoryId: DirectoryId; name: string }[]
  /** Numbers of past versions. */
  versions: readonly number[]
  /** Peer id of the node that purges. */
  by: string
}

/** The most entries and past versions in one command. */
export const PURGE_ITEMS_MAX = 256

/** @throws FAILED_PRECONDITION if a locked block needs the content */
export const purge = namespaceCommand<PurgeCommand, { isGone: boolean }>({
  type: 'purge',
  encode: ({ fileId, entries, versions, by }) =>
    packedBriefly((into) => {
      into.length(fileId.length)
      into.bytes(fileId)
      into.text(by)
      into.length(entries.length)
      for (const { directoryId, name } of entries) {
        into.u64(directoryId)
        into.text(name)
      }
      into.length(versions.length)
      for (const number of versions) into.u64(number)
    }),
  decode: (bytes) =>
    readMessage('purge', bytes, (from) => ({
      type: 'purge',
      fileId: from.bytes(from.length(FILE_ID_BYTES_MAX)),
      by: from.text(),
      entries: Array.from({ length: from.length(PURGE_ITEMS_MAX) }, () => ({
        directoryId: from.u64(),
        name: from.text(),
      })),
      versions: Array.from({ length: from.length(PURGE_ITEMS_MAX) }, () => from.u64()),
    })),
  apply: (draft, { fileId, entries, versions, by }) => {
    checkAuthor(by)
    draft.noteIrreversible(by)
    const { ledger } = draft
    const stored = ledger.segments(fileId)?.map((each) => each.fileId) ?? [fileId]
    const extents = stored.map((id) => ledger.content(id)?.extent)
    for (const { directoryId, name } of entries) {
      if (draft.isSpent) break
      const entry = draft.entry(directoryId, name)
      if (entry?.kind !== 'file' || !isSameFile(entry.fileId, fileId)) continue
      checkLock(draft, entry, spanOfEntry(entry))
      draft.setEntry(directoryId, name, undefined)
      draft.unrefer(entry)
    }
    for (const number of versions) {
      if (draft.isSpent) break
      const past = draft.pastVersion(number)
      if (past?.entry.kind !== 'file' || !isSameFile(past.entry.fileId, fileId)) continue
      checkLock(draft, past.entry, spanOf(past))
      dropPast(draft, number, past)
    }
    const isGone = !draft.hasContent(fileId)
    const purged = { timeMs: draft.nowMs, by }
    if (isGone) draft.setRecord(purgeKey(fileId), purged, PURGES)
    else if (entries.length + versions.length > 0) return { isGone }
    // Segments and slices that other files still need have its bytes.
    for (const [at, id] of stored.entries()) {
      const isKept = ledger.content(id) !== undefined
      const extent = extents[at]
      if (isGone && isKept) markPurged(ledger, id, purged)
      else if (extent !== undefined) markSlices(ledger, extent, purged)
    }
    return { isGone }
  },
  encodeResult: ({ isGone }) => Uint8Array.of(isGone ? 1 : 0),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ isGone: from.u8() === 1 })),
})

function checkLock(draft: NamespaceDraft, entry: NamespaceEntry, span: Span): void {
  if (isLockedEntry(entry, draft.confirmedMs)) throw lockedObject()
  if (draft.isLocked(span)) throw lockedContent()
}

export function lockedContent(): DpsError {
  return new DpsError('FAILED_PRECONDITION', 'a locked block of the history contains this file', {
    hint: 'see for how long the history is locked: dps-node history retention show',
  })
}
