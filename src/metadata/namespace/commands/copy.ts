/**
 * The `copy` command, which creates new entries that share the content of existing ones. No file
 * data is copied. Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import type { CopyItem, EntryChange } from '../../../wire/state/types.js'
import { stateError } from '../../machine/index.js'
import { copiedAttributes, keptAttributes, unsetAttributes } from '../inheritance.js'
import type { NamespaceTree } from '../records.js'
import { type Author, ROOT_DIRECTORY } from '../types.js'
import {
  checkExpected,
  checkNames,
  isDirectoryError,
  isWithin,
  notFile,
  notFound,
  pathOf,
  spotAt,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { makeDirectories, makeDirectory } from './implicit-directories.js'
import { applyItems } from './items.js'
import { checkAuthor, disposeEntry, originOf, withIdentity, withoutExpiry } from './past.js'

export const copy = namespaceCommand({
  type: 'copy',
  tag: 62,
  request: wire.Copy,
  result: wire.PutResult,
  audit: null,
  apply: (draft, { items, by }) => {
    checkAuthor(by)
    // For `undo`, the entries of a copied folder belong to the change that created the folder.
    const id = items[0]?.to.directoryId ?? ROOT_DIRECTORY
    const folder = id === ROOT_DIRECTORY ? undefined : draft.directory(id)
    draft.author = { by: by ?? '', change: folder?.version ?? draft.version }
    return applyItems(draft, items, (item) => copyItem(draft, item, by))
  },
})

/**
 * Returns a view of the draft for resolving the copy's source, where the caller needs only read
 * permission.
 */
function sourceTreeOf(draft: NamespaceDraft): NamespaceTree {
  const { scope } = draft
  return {
    directory: (id) => draft.directory(id),
    entry: (directory, name) => draft.entry(directory, name),
    scope: scope && { checkPlace: (place) => scope.checkSource(place) },
  }
}

function copyItem(
  draft: NamespaceDraft,
  { from, to, expected, expectedFrom, details, parents }: CopyItem,
  by: Author,
): EntryChange {
  const source = sourceTreeOf(draft)
  checkNames(source, from)
  const { entry } = spotAt(source, from)
  checkExpected(draft, from, entry, expectedFrom)
  if (entry === undefined) throw notFound(draft, from)
  if (details !== undefined && entry.kind !== 'file') throw notFile(draft, from)
  checkNames(draft, to)
  if (parents) {
    const above = { ...to, names: to.names.slice(0, -1) }
    makeDirectories(draft, above, unsetAttributes('directory', draft.nowNs), true)
  }
  const target = spotAt(draft, to)
  checkExpected(draft, to, target.entry, expected)
  const replaced = target.entry !== undefined
  const { version, nowNs: ctimeNs } = draft
  const folder = draft.directory(target.directoryId)!.attributes
  if (entry.kind === 'directory') {
    if (replaced) throw stateError('exists', pathOf(draft, to))
    if (isWithin(draft, target.directoryId, entry.directoryId)) {
      throw stateError('copyIntoItself', pathOf(draft, from), pathOf(draft, to))
    }
    const attributes = copiedAttributes(
      entry.kind,
      draft.directory(entry.directoryId)!.attributes,
      folder,
    )
    const directoryId = makeDirectory(draft, target.directoryId, target.name, attributes)
    return { version, directoryId, replaced }
  }
  if (target.entry?.kind === 'directory') throw isDirectoryError(draft, to)
  // Add the new reference before removing the old one, because both may refer to the same content.
  const shared = entry.kind === 'file' ? draft.referCopy(entry) : entry
  const copied = withIdentity(shared, draft.identityFor(entry.kind, target.entry))
  const origin = copied.kind === 'file' && by !== undefined ? { origin: originOf(draft, by) } : {}
  const added = {
    ...withoutExpiry(copied),
    ...origin,
    attributes:
      copied.kind === 'file' && target.entry?.kind === 'file'
        ? keptAttributes(copied.attributes.mtimeNs, target.entry.attributes)
        : copiedAttributes(copied.kind, copied.attributes, folder),
    ...(details && { details }),
    ctimeNs,
    version,
  }
  draft.setEntry(target.directoryId, target.name, added)
  disposeEntry(draft, target, { by, isReplaced: true })
  return { version, replaced }
}
