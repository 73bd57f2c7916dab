/**
 * The `bringBack` command, which restores paths to the content they had in a history block. No file
 * data is copied. Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import type { BringBack, EntryChange, PutItem } from '../../../wire/state/types.js'
import { stateError } from '../../machine/index.js'
import {
  checkExpected,
  checkNames,
  checkTarget,
  isDirectoryError,
  notDirectory,
  pathOf,
  spotAt,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { makeDirectories, makeDirectory } from './implicit-directories.js'
import { applyItems } from './items.js'
import { checkAuthor, disposeEntry, originOf } from './past.js'

export const bringBack = namespaceCommand({
  type: 'bringBack',
  tag: 122,
  request: wire.BringBack,
  result: wire.PutResult,
  audit: null,
  apply: (draft, { items, by }) => {
    checkAuthor(by)
    draft.isRestoring = true
    return applyItems(draft, items, (item) => bringBackItem(draft, item, by))
  },
})

/** Returns the id that the entry which a command restores to a path had in the history. */
export function sourceIdAt(
  { items, sourceIds = [], parentIds = [] }: BringBack,
  names: readonly string[],
): number | undefined {
  const isAbove = (item?: PutItem) => names.every((name, at) => item?.place.names[at] === name)
  if (names.length <= parentIds.length)
    return isAbove(items[0]) ? parentIds[names.length - 1] : undefined
  return sourceIds[
    items.findIndex((item) => item.place.names.length === names.length && isAbove(item))
  ]
}

function bringBackItem(draft: NamespaceDraft, item: PutItem, by: string): EntryChange {
  const { place, content, attributes, expected } = item
  checkNames(draft, place)
  const above = { directoryId: place.directoryId, names: place.names.slice(0, -1) }
  makeDirectories(draft, above, { ...attributes, mode: 0o755, mtimeNs: draft.nowNs })
  const spot = spotAt(draft, place)
  const { directoryId, name, entry } = spot
  checkExpected(draft, place, entry, expected)
  const replaced = entry !== undefined
  const { version, nowNs: ctimeNs } = draft
  if (content.kind === 'directory') {
    if (replaced && entry.kind !== 'directory') throw notDirectory(draft, place)
    const id = entry?.directoryId ?? makeDirectory(draft, directoryId, name, attributes)
    return { version, directoryId: id, replaced }
  }
  if (entry?.kind === 'directory') throw isDirectoryError(draft, place)
  const common = { ...draft.identityFor(content.kind, entry), attributes, ctimeNs, version }
  if (content.kind === 'symlink') {
    checkTarget(content.target)
    draft.setEntry(directoryId, name, { kind: 'symlink', target: content.target, ...common })
  } else {
    const { fileId, sizeBytes, policy, sha256, details } = content
    if (!draft.hasContent(fileId)) {
      throw stateError('contentNotKept', pathOf(draft, place))
    }
    // Add the new reference before removing the old one, because both may refer to the same
    // content.
    const file = draft.referCopy({ kind: 'file', fileId, sizeBytes, policy, ...common })
    draft.setEntry(directoryId, name, {
      ...file,
      ...(sha256 && { sha256 }),
      ...(details && { details }),
      origin: originOf(draft, by),
    })
  }
  disposeEntry(draft, spot, { by, isReplaced: true })
  return { version, replaced }
}
