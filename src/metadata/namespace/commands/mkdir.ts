/** The `mkdir` command, which creates a directory and optionally its parents. Pure. */

import * as wire from '../../../wire/state/messages.js'
import type { Mkdir } from '../../../wire/state/types.js'
import { stateError } from '../../state-machine/index.js'
import { checkNames, directoryAt, pathOf, spotAt, versionOf } from '../walk.js'
import { namespaceCommand } from './define.js'
import { makeDirectories, makeDirectory, makeExplicit } from './implicit-directories.js'
import type { NamespaceTransaction } from './transaction.js'

export const mkdir = namespaceCommand({
  type: 'mkdir',
  tag: 51,
  request: wire.Mkdir,
  result: wire.EntryChange,
  audit: null,
  apply: (tx, { place, attributes, parents }) => {
    checkNames(tx, place)
    tx.author = { by: '', change: tx.version }
    const before = tx.totals().directories
    const directoryId = parents
      ? makeDirectories(tx, place, attributes)
      : make(tx, { place, attributes })
    makeExplicit(tx, directoryId)
    const version = versionOf(tx, { kind: 'directory', directoryId })
    const replaced = tx.totals().directories === before
    return { version, directoryId, replaced }
  },
})

function make(
  tx: NamespaceTransaction,
  { place, attributes }: Pick<Mkdir, 'place' | 'attributes'>,
) {
  const exists = () => stateError('exists', pathOf(tx, place))
  if (place.names.length === 0) {
    directoryAt(tx, place)
    throw exists()
  }
  const { directoryId, name, entry } = spotAt(tx, place)
  if (entry !== undefined) throw exists()
  return makeDirectory(tx, directoryId, name, attributes)
}
