/** `setHistoryKey`: from now on, all members encrypt the stored states with this key. Pure. */
import * as wire from '../../../wire/state/messages.js'
import { defineCommand, type Getter, keyOf, PREFIX } from '../../machine/index.js'

export const HISTORY_KEY_KEY = keyOf(PREFIX.meta, 'key')

/** The id of the key with which the states are encrypted. Undefined if they are not. */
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
