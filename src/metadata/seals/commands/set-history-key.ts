/** `setHistoryKey`: from now on, all members encrypt the stored states with this key. Pure. */
import {
  COMMAND_NUMBERS,
  defineCommand,
  type Getter,
  keyOf,
  PREFIX,
  packed,
  readMessage,
} from '../../machine/index.js'

export interface SetHistoryKeyCommand {
  type: 'setHistoryKey'
  /** Names the key. The key itself is never part of the state or the log. */
  id: string
}

const ID_BYTES = 4

export const HISTORY_KEY_KEY = keyOf(PREFIX.meta, 'key')

/** The id of the key with which the states are encrypted. Undefined if they are not. */
export function historyKeyId(state: Getter): string | undefined {
  const bytes = state.get(HISTORY_KEY_KEY)?.bytes
  return bytes && Buffer.from(bytes).toString('hex')
}

export const setHistoryKey = defineCommand<SetHistoryKeyCommand, Record<never, never>>({
  type: 'setHistoryKey',
  tag: COMMAND_NUMBERS.setHistoryKey,
  encode: ({ id }) => packed((into) => into.bytes(Buffer.from(id, 'hex'))),
  decode: (bytes) =>
    readMessage('set history key', bytes, (from) => ({
      type: 'setHistoryKey',
      id: Buffer.from(from.bytes(ID_BYTES)).toString('hex'),
    })),
  apply: ({ view }, { id }) => {
    view.put(HISTORY_KEY_KEY, new Uint8Array(Buffer.from(id, 'hex')))
    return {}
  },
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
})
