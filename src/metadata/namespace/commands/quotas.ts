/**
 * The `setQuota` command, which limits a folder's size, and the `countAsUpload` command, which
 * charges the parts of an upload to its destination folder. Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import { limitText } from '../../state-machine/index.js'
import { pathAt } from '../reads.js'
import { checkAttached, checkNames, expectedDirectory } from '../walk.js'
import { namespaceCommand } from './define.js'

export const setQuota = namespaceCommand({
  type: 'setQuota',
  tag: 146,
  request: wire.SetQuota,
  audit: ({ place, limitBytes }, before) => ({
    subject: limitText(limitBytes),
    path: pathAt(before, place),
  }),
  apply: (tx, { place, limitBytes, expected }) => {
    checkNames(tx, place)
    const id = expectedDirectory(tx, place, expected)
    tx.quotas.set(id, limitBytes)
    return {}
  },
})

export const countAsUpload = namespaceCommand({
  type: 'countAsUpload',
  tag: 180,
  request: wire.CountAsUpload,
  audit: null,
  apply: (tx, { place, directoryId, reservedBytes }) => {
    checkNames(tx, place)
    checkAttached(tx, directoryId)
    const id = expectedDirectory(tx, place, undefined)
    tx.usage.countAsUpload(id, directoryId, reservedBytes)
    return {}
  },
})
