/** `describeObject` changes what S3 keeps about a file. Pure. */

import { packed, readMessage } from '../../machine/index.js'
import { readDetails, writeDetails } from '../codec.js'
import { ENTRY_CHANGE, flags, flagsOf, readPlace, writePlace } from '../fields.js'
import { checkLockChange } from '../object-lock.js'
import type { EntryChange, Expected, NamespaceEntry, Place } from '../types.js'
import { checkExpected, checkNames, notFile, notFound, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'

/** Replaces the details of a file. */
export interface DescribeObjectCommand {
  type: 'describeObject'
  place: Place
  details: Uint8Array
  expected?: Expected
  /** The number of a past version of this file, which is described instead. */
  past?: number
  /** Allows ending or shortening a lock with the mode `GOVERNANCE`. */
  mayShorten?: boolean
}

export const describeObject = namespaceCommand<DescribeObjectCommand, EntryChange>({
  type: 'describeObject',
  encode: ({ place, details, expected, past, mayShorten = false }) =>
    packed((into) => {
      into.u8(flags(expected !== undefined, past !== undefined, mayShorten))
      writePlace(into, place)
      writeDetails(into, details)
      if (expected !== undefined) into.u64(expected)
      if (past !== undefined) into.u64(past)
    }),
  decode: (bytes) =>
    readMessage('describe object', bytes, (from) => {
      const bits = flagsOf(from, 3)
      const place = readPlace(from)
      const details = readDetails(from)
      const expected = bits & 1 ? { expected: from.u64() } : {}
      const past = bits & 2 ? { past: from.u64() } : {}
      const mayShorten = bits & 4 ? { mayShorten: true } : {}
      return { type: 'describeObject', place, details, ...expected, ...past, ...mayShorten }
    }),
  ...ENTRY_CHANGE,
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
