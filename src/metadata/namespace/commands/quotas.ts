/** `setQuota` limits the size of a folder, and `countFolder` tells what its files have together. Pure. */

import { packed, readMessage } from '../../machine/index.js'
import { readExpected, readPlace, writeExpected, writePlace } from '../fields.js'
import type { DirectoryId, Expected, Place } from '../types.js'
import { checkNames, expectedDirectory } from '../walk.js'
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
    if (limitBytes === 0) draft.quotas.set(id, undefined)
    else draft.quotas.limit(id, limitBytes)
    return {}
  },
})

export interface CountFolderCommand {
  type: 'countFolder'
  directoryId: DirectoryId
  usedBytes: number
  /** What the quota said before the files were counted. If it has changed since, they are counted again. */
  before: { usedBytes: number; marked: number }
}

export const countFolder = namespaceCommand<CountFolderCommand, Record<never, never>>({
  type: 'countFolder',
  ...NOTHING,
  encode: ({ directoryId, usedBytes, before }) =>
    packed((into) => {
      for (const each of [directoryId, usedBytes, before.usedBytes, before.marked]) into.u64(each)
    }),
  decode: (bytes) =>
    readMessage('count folder', bytes, (from) => ({
      type: 'countFolder',
      directoryId: from.u64(),
      usedBytes: from.u64(),
      before: { usedBytes: from.u64(), marked: from.u64() },
    })),
  apply: (draft, { directoryId, usedBytes, before }) => {
    const quota = draft.quotas.get(directoryId)
    if (quota === undefined) return {}
    const isSame = quota.usedBytes === before.usedBytes && quota.marked === before.marked
    draft.quotas.set(directoryId, { ...quota, usedBytes, marked: isSame ? 0 : quota.marked })
    return {}
  },
})
