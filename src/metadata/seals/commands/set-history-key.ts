/**
 * `setHistoryKey`: sets the key that all members use to encrypt their stored states from now on.
 * This module is pure.
 */
import * as wire from '../../../wire/state/messages.js'
import { defineCommand, type Getter, keyOf, PREFIX } from '../../state-machine/index.js'

export const HISTORY_KEY_KEY = keyOf(PREFIX.meta, 'key')

/**
 * Returns the id of the key that the history's states are encrypted with, or undefined if they are
 * not encrypted.
 */
export function historyKeyId(state: Getter): string | undefined {
  const bytes = state.get(HISTORY_KEY_KEY)?.bytes
  return bytes && Buffer.from(bytes).toString('hex')
}

export const setHistoryKey = defineCommand({
  type: 'setHistoryKey',
  tag: 127,
  request: wire.SetHistoryKey,
  audit: ({ id }) => ({ subject: id }),
  apply: ({ view }, { id }) => {
    view.put(HISTORY_KEY_KEY, new Uint8Array(Buffer.from(id, 'hex')))
    return {}
  },
})
