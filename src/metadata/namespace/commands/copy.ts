/** `copy` gives files another name. Their content isn't copied. Pure. */
import { DpsError } from '../../../base/index.js'
import {
  type PackedReader,
  type PackedWriter,
  packedBriefly,
  readMessage,
} from '../../machine/index.js'
import { readDetails, writeDetails } from '../codec.js'
import { flags, flagsOf, readPlace, writePlace } from '../fields.js'
import { copiedAttributes, keptAttributes, unsetAttributes } from '../inheritance.js'
import { COPY_ITEMS_MAX } from '../limits.js'
import {
  type Author,
  type EntryChange,
  type Expected,
  type Place,
  type PutResult,
  ROOT_DIRECTORY,
} from '../types.js'
import {
  checkExpected,
  checkNames,
  isDirectory,
  isWithin,
  notFile,
  notFound,
  pathOf,
  spotAt,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { makeDirectories, makeDirectory } from './implicit-directories.js'
import { checkAuthor, endEntry, originOf, withIdentity, withoutExpiry } from './past.js'
import { applyItems, PUT_CODEC } from './put-codec.js'

export interface CopyItem {
  from: Place
  to: Place
  /** The version of the file at `to`, which is replaced. */
  expected?: Expected
  /** The version that the entry at `from` must have. */
  expectedFrom?: Expected
  /** The copy of a file gets these details of S3 instead of those of the file. */
  details?: Uint8Array
  /** Creates the missing parents of the copy, as implicit directories. */
  parents?: boolean
}

/** Each item is atomic. A directory is copied without its entries, and must have a new name. */
export interface CopyCommand {
  type: 'copy'
  items: readonly CopyItem[]
  by?: Author
}

export const copy = namespaceCommand<CopyCommand, PutResult>({
  type: 'copy',
  encode: ({ items, by }) =>
    packedBriefly((into) => {
      into.u8(flags(by !== undefined))
      if (by !== undefined) into.text(by)
      into.length(items.length)
      for (const item of items) writeItem(into, item)
    }),
  decode: (bytes) =>
    readMessage('copy', bytes, (from) => {
      const by = flagsOf(from, 1) === 1 ? { by: from.text() } : {}
      const items = Array.from({ length: from.length(COPY_ITEMS_MAX) }, () => readItem(from))
      return { type: 'copy', items, ...by }
    }),
  encodeResult: PUT_CODEC.encodeResult,
  decodeResult: PUT_CODEC.decodeResult,
  apply: (draft, { items, by }) => {
    checkAuthor(by)
    // The entries of a copied folder belong to the change that created the copy.
    const id = items[0]?.to.directoryId ?? ROOT_DIRECTORY
    const folder = id === ROOT_DIRECTORY ? undefined : draft.directory(id)
    draft.author = { by: by ?? '', change: folder?.version ?? draft.version }
    return applyItems(draft, items, (item) => copyItem(draft, item, by))
  },
})

function writeItem(into: PackedWriter, item: CopyItem): void {
  const { expected, expectedFrom, details, parents = false } = item
  const given = [expected, expectedFrom, details].map((value) => value !== undefined)
  into.u8(flags(...given, parents))
  writePlace(into, item.from)
  writePlace(into, item.to)
  if (expected !== undefined) into.u64(expected)
  if (expectedFrom !== undefined) into.u64(expectedFrom)
  if (details !== undefined) writeDetails(into, details)
}

function readItem(from: PackedReader): CopyItem {
  const bits = flagsOf(from, 4)
  const item: CopyItem = { from: readPlace(from), to: readPlace(from) }
  if (bits & 1) item.expected = from.u64()
  if (bits & 2) item.expectedFrom = from.u64()
  if (bits & 4) item.details = readDetails(from)
  if (bits & 8) item.parents = true
  return item
}

function copyItem(
  draft: NamespaceDraft,
  { from, to, expected, expectedFrom, details, parents }: CopyItem,
  by: Author,
): EntryChange {
  checkNames(draft, from)
  const { entry } = spotAt(draft, from)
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
    if (replaced) throw new DpsError('ALREADY_EXISTS', `${pathOf(draft, to)} exists`)
    if (isWithin(draft, target.directoryId, entry.directoryId)) {
      const paths = `${pathOf(draft, from)} to ${pathOf(draft, to)}`
      throw new DpsError('INVALID_ARGUMENT', `a directory can't be copied into itself: ${paths}`)
    }
    const attributes = copiedAttributes(
      entry.kind,
      draft.directory(entry.directoryId)!.attributes,
      folder,
    )
    const directoryId = makeDirectory(draft, target.directoryId, target.name, attributes)
    return { version, directoryId, replaced }
  }
  if (target.entry?.kind === 'directory') throw isDirectory(draft, to)
  // Adds the new reference before the old one is removed, because both may refer to the same content.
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
  endEntry(draft, target, { by, isReplaced: true })
  return { version, replaced }
}
