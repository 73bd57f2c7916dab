/** The `mkdir` command, which creates a directory and optionally its parents. Pure. */

import * as wire from '../../../wire/state/messages.js'
import type { Mkdir } from '../../../wire/state/types.js'
import { stateError } from '../../machine/index.js'
import { checkNames, directoryAt, pathOf, spotAt, versionOf } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { makeDirectories, makeDirectory, makeExplicit } from './implicit-directories.js'

export const mkdir = namespaceCommand({
  type: 'mkdir',
  tag: 51,
  request: wire.Mkdir,
  result: wire.EntryChange,
  audit: null,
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

function make(draft: NamespaceDraft, { place, attributes }: Pick<Mkdir, 'place' | 'attributes'>) {
  const exists = () => stateError('exists', pathOf(draft, place))
  if (place.names.length === 0) {
    directoryAt(draft, place)
    throw exists()
  }
  const { directoryId, name, entry } = spotAt(draft, place)
  if (entry !== undefined) throw exists()
  return makeDirectory(draft, directoryId, name, attributes)
}
