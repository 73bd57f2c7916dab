/** `mkdir`. Pure. */
import { DpsError } from '../../../base/index.js'
import { packedBriefly, readMessage } from '../../machine/index.js'
import { readAttributes, writeAttributes } from '../codec.js'
import { ENTRY_CHANGE, flags, flagsOf, readPlace, writePlace } from '../fields.js'
import type { Attributes, EntryChange, Place } from '../types.js'
import { checkNames, directoryAt, pathOf, spotAt, versionOf } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { makeDirectories, makeDirectory, makeExplicit } from './implicit-directories.js'

export interface MkdirCommand {
  type: 'mkdir'
  place: Place
  attributes: Attributes
  /** Creates missing parents, and accepts an existing directory. */
  parents: boolean
}

export const mkdir = namespaceCommand<MkdirCommand, EntryChange>({
  type: 'mkdir',
  encode: ({ place, attributes, parents }) =>
    packedBriefly((into) => {
      into.u8(flags(parents))
      writePlace(into, place)
      writeAttributes(into, attributes)
    }),
  decode: (bytes) =>
    readMessage('mkdir', bytes, (from) => {
      const parents = flagsOf(from, 1) === 1
      const place = readPlace(from)
      return { type: 'mkdir', place, attributes: readAttributes(from), parents }
    }),
  ...ENTRY_CHANGE,
  apply: (draft, { place, attributes, parents }) => {
    checkNames(draft, place)
    draft.author = { by: '', change: draft.version }
    const before = draft.totals().directories
    const directoryId = parents
      ? makeDirectories(draft, place, attributes)
      : make(draft, { place, attributes })
    makeExplicit(draft, directoryId)
    const version = versionOf(draft, { kind: 'directory', directoryId })
    const replaced = draft.totals().directories === before
    return { version, directoryId, replaced }
  },
})

function make(
  draft: NamespaceDraft,
  { place, attributes }: Pick<MkdirCommand, 'place' | 'attributes'>,
) {
  const exists = () => new DpsError('ALREADY_EXISTS', `${pathOf(draft, place)} exists`)
  if (place.names.length === 0) {
    directoryAt(draft, place)
    throw exists()
  }
  const { directoryId, name, entry } = spotAt(draft, place)
  if (entry !== undefined) throw exists()
  return makeDirectory(draft, directoryId, name, attributes)
}
