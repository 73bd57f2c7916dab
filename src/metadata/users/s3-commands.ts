/** Commands that create and remove S3 access keys. This module is pure. */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import { defineCommand, withValues } from '../state-machine/index.js'
import { bindHolders, hidePast, unbindHolders } from './grants.js'
import { noUser, readUser, S3_KEYS, s3KeyKey } from './records.js'

const createS3Key = defineCommand({
  type: 'createS3Key',
  tag: 160,
  request: wire.CreateS3Key,
  version: 4,
  leastVersion: ({ hidesPast }) => (hidesPast ? 4 : 3),
  audit: ({ id, path, readOnly, user }) => ({
    subject: withValues(user ? `${id} of ${user}` : id, [readOnly ? 'reader' : 'writer']),
    path,
  }),
  apply: (context, { id, hidesPast, ...record }) => {
    const { view, timeMs, proposer, commandVersion } = context
    const key = s3KeyKey(id)
    if (view.get(key) !== undefined)
      throw new DpsError('ALREADY_EXISTS', `the key ${id} already exists`)
    const user = record.user && readUser(view, record.user)
    if (record.user && !user) throw noUser(record.user)
    const origin = { createdAtMs: timeMs, issuer: proposer?.peerId ?? '' }
    view.put(key, S3_KEYS.encode({ ...record, ...origin, ...(user && { userId: user.id }) }))
    if (commandVersion >= 3) bindHolders(context, [key], true)
    if (commandVersion >= 4 && hidesPast) hidePast(context, key)
    return {}
  },
})

const removeS3Key = defineCommand({
  type: 'removeS3Key',
  tag: 161,
  request: wire.RemoveS3Key,
  audit: ({ id }) => ({ subject: id }),
  apply: ({ view }, { id }) => {
    const key = s3KeyKey(id)
    if (view.get(key) === undefined) {
      throw new DpsError('NOT_FOUND', `there is no access key ${id}`, {
        hint: 'list the keys with: dps-node s3 key ls',
      })
    }
    unbindHolders(view, [key])
    view.delete(key)
    return {}
  },
})

export const S3_COMMANDS = [createS3Key, removeS3Key] as const
