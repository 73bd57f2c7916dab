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
  apply: (draft, { place, details, expected, past, mayShorten = false }) => {
    checkNames(draft, place)
    const { version, confirmedMs: nowMs } = draft
    const described = (entry: NamespaceEntry | undefined) => {
      checkExpected(draft, place, entry, expected)
      if (entry === undefined) throw notFound(draft, place)
      if (entry.kind !== 'file') throw notFile(draft, place)
      const after = { ...entry, details, version }
      checkLockChange(entry, after, { nowMs, mayShorten })
      return after
    }
    const { directoryId, name, entry } = spotAt(draft, place)
    const earlier = past === undefined ? undefined : draft.pastVersion(past)
    if (past === undefined) draft.changeEntry(directoryId, name, described(entry))
    else if (earlier?.directoryId === directoryId && earlier.name === name) {
      draft.changePastVersion(past, { ...earlier, entry: described(earlier.entry) })
    } else throw notFound(draft, place)
    return { version, replaced: true }
  },
})
