/**
 * The rollback record, which notes that a cluster has lost changes because it was restored from a
 * backup, recovered or rebuilt. All functions are pure.
 */

import * as wire from '../../wire/state/messages.js'
import type { SetBack } from '../../wire/state/types.js'
import { defineCommand } from './command.js'
import { keyOf, PREFIX } from './keys.js'
import { recordCodec } from './state-codec.js'
import type { StateTransaction } from './state-transaction.js'
import type { Getter } from './view.js'

const KEY = keyOf(PREFIX.meta, 'set-back')

const ROLLBACKS = recordCodec('a rollback', wire.SetBack)

/**
 * Returns the cluster's latest rollback. All its fields are 0 or empty if the cluster has never
 * been rolled back.
 */
export function latestRollback(state: Getter): SetBack {
  return state.get(KEY)?.record(ROLLBACKS) ?? { generation: 0, id: '', index: 0 }
}

/** Stores a rollback as the cluster's latest one, replacing the previous record. */
export function putRollback(tx: Pick<StateTransaction, 'putRecord'>, rollback: SetBack): void {
  tx.putRecord(KEY, rollback, ROLLBACKS)
}

export const noteSetBack = defineCommand({
  type: 'noteSetBack',
  tag: 245,
  request: wire.NoteSetBack,
  audit: () => ({ subject: 'the drive' }),
  apply: ({ view, index }, { generation, id }) => {
    if (generation > latestRollback(view).generation) putRollback(view, { generation, id, index })
    return {}
  },
})
