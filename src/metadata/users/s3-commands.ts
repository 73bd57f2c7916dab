/** The commands that create and remove the access keys of S3 programs. Pure. */
import { DpsError } from '../../base/index.js'
import { COMMAND_NUMBERS, defineCommand, type KeyText, keyOf, PREFIX } from '../machine/index.js'
import {
  type CreateS3KeyCommand,
  decodeCreate,
  decodeRemove,
  encodeCreate,
  encodeRemove,
  encodeS3Key,
  type RemoveS3KeyCommand,
} from './s3-codec.js'

const NOTHING = { encodeResult: () => new Uint8Array(0), decodeResult: () => ({}) }

export function s3KeyKey(id: string): KeyText {
  return keyOf(PREFIX.s3Keys, id)
}

const createS3Key = defineCommand<CreateS3KeyCommand, Record<never, never>>({
  type: 'createS3Key',
  tag: COMMAND_NUMBERS.createS3Key,
  encode: encodeCreate,
  decode: decodeCreate,
  apply: ({ view, timeMs, proposer }, { type: _, id, ...record }) => {
    const key = s3KeyKey(id)
    if (view.get(key) !== undefined) throw new DpsError('ALREADY_EXISTS', `the key ${id} exists`)
    view.put(key, encodeS3Key({ ...record, createdAtMs: timeMs, issuer: proposer?.peerId ?? '' }))
    return {}
  },
  ...NOTHING,
})

const removeS3Key = defineCommand<RemoveS3KeyCommand, Record<never, never>>({
  type: 'removeS3Key',
  tag: COMMAND_NUMBERS.removeS3Key,
  encode: encodeRemove,
  decode: decodeRemove,
  apply: ({ view }, { id }) => {
    const key = s3KeyKey(id)
    if (view.get(key) === undefined) {
      throw new DpsError('NOT_FOUND', `there is no access key ${id}`, {
        hint: 'list the keys with: dps-node s3 key ls',
      })
    }
    view.delete(key)
    return {}
  },
  ...NOTHING,
})

export const S3_COMMANDS = [createS3Key, removeS3Key] as const
