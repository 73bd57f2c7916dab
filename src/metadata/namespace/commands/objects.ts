/**
 * The `describeObject` command, which updates a file's S3 metadata, such as its tags and lock.
 * Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import type { NamespaceEntry } from '../../../wire/state/types.js'
import { checkLockChange } from '../object-lock.js'
import { checkExpected, checkNames, notFile, notFound, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'

export const describeObject = namespaceCommand({
  type: 'describeObject',
  tag: 164,
  request: wire.DescribeObject,
  result: wire.EntryChange,
  audit: null,
  apply: (tx, { place, details, expected, past, mayShorten = false }) => {
    checkNames(tx, place)
    const { version, confirmedMs: nowMs } = tx
    const described = (entry: NamespaceEntry | undefined) => {
      checkExpected(tx, place, entry, expected)
      if (entry === undefined) throw notFound(tx, place)
      if (entry.kind !== 'file') throw notFile(tx, place)
      const after = { ...entry, details, version }
      checkLockChange(entry, after, { nowMs, mayShorten })
      return after
    }
    const { directoryId, name, entry } = spotAt(tx, place)
    const earlier = past === undefined ? undefined : tx.pastVersion(past)
    if (past === undefined) tx.changeEntry(directoryId, name, described(entry))
    else if (earlier?.directoryId === directoryId && earlier.name === name) {
      tx.changePastVersion(past, { ...earlier, entry: described(earlier.entry) })
    } else throw notFound(tx, place)
    return { version, replaced: true }
  },
})
