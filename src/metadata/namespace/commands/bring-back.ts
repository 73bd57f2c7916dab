/** `bringBack` gives paths the contents that they had in a block. No bytes are copied. Pure. */
import { DpsError } from '../../../base/index.js'
import type { EntryChange, PutItem, PutResult } from '../types.js'
import {
  checkExpected,
  checkNames,
  checkTarget,
  isDirectory,
  notDirectory,
  pathOf,
  spotAt,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { makeDirectories, makeDirectory } from './implicit-directories.js'
import { checkAuthor, endEntry, originOf } from './past.js'
import { applyItems, PUT_CODEC } from './put-codec.js'

/**
 * Each item is atomic, and a failed one doesn't affect the others. Missing folders above an item are created.
 * Replaced entries become past versions.
 */
export interface BringBackCommand {
  type: 'bringBack'
  items: readonly PutItem[]
  /** Peer id of the node that makes the change. */
  by: string
}

export const bringBack = namespaceCommand<BringBackCommand, PutResult>({
  type: 'bringBack',
  ...PUT_CODEC,
  encode: ({ items, by }) => PUT_CODEC.encode({ type: 'put', items, by, closes: false }),
  decode: (bytes) => {
    const { items, by = '' } = PUT_CODEC.decode(bytes)
    return { type: 'bringBack', items, by }
  },
  apply: (draft, { items, by }) => {
    checkAuthor(by)
    return applyItems(draft, items, (item) => bringBackItem(draft, item, by))
  },
})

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
  if (entry?.kind === 'directory') throw isDirectory(draft, place)
  const common = { ...draft.identityFor(content.kind, entry), attributes, ctimeNs, version }
  if (content.kind === 'symlink') {
    checkTarget(content.target)
    draft.setEntry(directoryId, name, { kind: 'symlink', target: content.target, ...common })
  } else {
    const { fileId, sizeBytes, policy, sha256, details } = content
    if (!draft.hasContent(fileId)) {
      throw new DpsError('NOT_FOUND', `the cluster no longer keeps ${pathOf(draft, place)}`)
    }
    // Adds the new reference before the old one is removed, because both may refer to the same content.
    const file = draft.referCopy({ kind: 'file', fileId, sizeBytes, policy, ...common })
    draft.setEntry(directoryId, name, {
      ...file,
      ...(sha256 && { sha256 }),
      ...(details && { details }),
      origin: originOf(draft, by),
    })
  }
  endEntry(draft, spot, { by, isReplaced: true })
  return { version, replaced }
}
