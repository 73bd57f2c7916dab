/** The record that a cluster has lost changes, because it was restored from a backup, recovered or rebuilt. Pure. */
import { defineCommand } from './command.js'
import { COMMAND_NUMBERS } from './command-numbers.js'
import type { Draft } from './draft.js'
import { keyOf, PREFIX } from './keys.js'
import { packed, readMessage, readRecord } from './packed.js'
import type { RecordCodec } from './state-value.js'
import type { Getter } from './view.js'

const KEY = keyOf(PREFIX.meta, 'set-back')

export interface SetBack {
  /** Grows with each set-back. */
  generation: number
  /** Random, because a backup that is restored twice has the same generation twice. */
  id: string
  /** The log index at which it was recorded. No entry from the backup has a higher version. */
  index: number
}

export const SET_BACKS: RecordCodec<SetBack> = {
  encode: ({ generation, id, index }, into) => {
    into.u64(generation)
    into.text(id)
    into.u64(index)
  },
  decode: (bytes) =>
    readRecord('set-back', bytes, (from) => {
      return { generation: from.u64(), id: from.text(), index: from.u64() }
    }),
  bytesMax: ({ id }) => 24 + 3 * id.length,
}

/** Its fields are 0 and empty if the cluster was never set back. */
export function latestSetBack(state: Getter): SetBack {
  return state.get(KEY)?.record(SET_BACKS) ?? { generation: 0, id: '', index: 0 }
}

export function putSetBack(draft: Pick<Draft, 'putRecord'>, setBack: SetBack): void {
  draft.putRecord(KEY, setBack, SET_BACKS)
}

/** Changes nothing if this generation was reached already, so several witnesses of one set-back record it once. */
export interface NoteSetBackCommand extends Omit<SetBack, 'index'> {
  type: 'noteSetBack'
}

export const noteSetBack = defineCommand<NoteSetBackCommand, object>({
  type: 'noteSetBack',
  tag: COMMAND_NUMBERS.noteSetBack,
  encode: ({ generation, id }) =>
    packed((into) => {
      into.u64(generation)
      into.text(id)
    }),
  decode: (bytes) =>
    readMessage('note set-back', bytes, (from) => {
      return { type: 'noteSetBack', generation: from.u64(), id: from.text() }
    }),
  apply: ({ view, index }, { generation, id }) => {
    if (generation > latestSetBack(view).generation) putSetBack(view, { generation, id, index })
    return {}
  },
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
})
