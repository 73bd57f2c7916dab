/** `setQuota` limits the size of a folder, and `countAsUpload` counts the parts of an upload for it. Pure. */

import { packed, readMessage } from '../../machine/index.js'
import { readExpected, readPlace, writeExpected, writePlace } from '../fields.js'
import type { DirectoryId, Expected, Place } from '../types.js'
import { checkAttached, checkNames, expectedDirectory } from '../walk.js'
import { namespaceCommand } from './define.js'

const NOTHING = { encodeResult: () => new Uint8Array(0), decodeResult: () => ({}) }

export interface SetQuotaCommand {
  type: 'setQuota'
  place: Place
  /** 0: no limit any more. */
  limitBytes: number
  expected?: Expected
}

export const setQuota = namespaceCommand<SetQuotaCommand, Record<never, never>>({
  type: 'setQuota',
  ...NOTHING,
  encode: ({ place, limitBytes, expected }) =>
    packed((into) => {
      writePlace(into, place)
      into.u64(limitBytes)
      writeExpected(into, expected)
    }),
  decode: (bytes) =>
    readMessage('set quota', bytes, (from) => {
      const place = readPlace(from)
      return { type: 'setQuota', place, limitBytes: from.u64(), ...readExpected(from) }
    }),
  apply: (draft, { place, limitBytes, expected }) => {
    checkNames(draft, place)
    const id = expectedDirectory(draft, place, expected)
    draft.quotas.set(id, limitBytes)
    return {}
  },
})

/** From now on, the entries of a folder count as an unfinished upload in another folder, and not where they are. */
export interface CountAsUploadCommand {
  type: 'countAsUpload'
  place: Place
  /** The folder with the quota. */
  directoryId: DirectoryId
}

export const countAsUpload = namespaceCommand<CountAsUploadCommand, Record<never, never>>({
  type: 'countAsUpload',
  ...NOTHING,
  encode: ({ place, directoryId }) =>
    packed((into) => {
      writePlace(into, place)
      into.u64(directoryId)
    }),
  decode: (bytes) =>
    readMessage('count as upload', bytes, (from) => ({
      type: 'countAsUpload',
      place: readPlace(from),
      directoryId: from.u64(),
    })),
  apply: (draft, { place, directoryId }) => {
    checkNames(draft, place)
    checkAttached(draft, directoryId)
    const id = expectedDirectory(draft, place, undefined)
    draft.usage.countAsUpload(id, directoryId)
    return {}
  },
})
