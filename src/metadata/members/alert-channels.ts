/** The replicated record of the channels to which all members send alerts. */

import * as wire from '../../wire/state/messages.js'
import type { AlertChannelsRecord } from '../../wire/state/types.js'
import { defineCommand, type Getter, keyOf, PREFIX, recordCodec } from '../state-machine/index.js'

export const ALERT_CHANNELS_KEY = keyOf(PREFIX.meta, 'alerts')
const RECORD = recordCodec('the alert channels', wire.AlertChannelsRecord)
const NONE = new Uint8Array(0)

/**
 * Returns the cluster's alert channels, still encrypted. A channel that isn't configured is an
 * empty array.
 */
export function readAlertChannels(state: Getter): AlertChannelsRecord {
  return state.get(ALERT_CHANNELS_KEY)?.record(RECORD) ?? { mail: NONE, webhook: NONE }
}

export const setAlertChannels = defineCommand({
  type: 'setAlertChannels',
  tag: 250,
  request: wire.SetAlertChannels,
  audit: ({ mail, webhook }) => ({
    subject: Object.entries({ mail, webhook })
      .flatMap(([kind, sealed]) => (sealed ? `${kind}${sealed.length > 0 ? '' : ' off'}` : []))
      .join(', '),
  }),
  apply: ({ view }, { mail, webhook }) => {
    const before = readAlertChannels(view)
    const record = { mail: mail ?? before.mail, webhook: webhook ?? before.webhook }
    view.putRecord(ALERT_CHANNELS_KEY, record, RECORD)
    return {}
  },
})
