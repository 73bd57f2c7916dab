/** The replicated record of the relays through which the members can be reached. */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { RelayRecord, WebAddress } from '../../wire/state/types.js'
import { defineCommand, type Getter, keyOf, PREFIX, recordCodec } from '../state-machine/index.js'

export const RELAYS_KEY = keyOf(PREFIX.meta, 'relays')
const RELAYS = recordCodec('the relays', wire.RelaysRecord)
/** Maximum number of relays. Each one makes every ticket and code longer. */
export const RELAYS_MAX = 4

/** Returns the drive's relays, in the order in which they were added. */
export function readRelays(state: Getter): readonly RelayRecord[] {
  return state.get(RELAYS_KEY)?.record(RELAYS).relays ?? []
}

/** Returns the name at which browsers reach the drive through its relays, if it has one. */
export function readWebAddress(state: Getter): WebAddress | undefined {
  return state.get(RELAYS_KEY)?.record(RELAYS).web
}

export const setRelay = defineCommand({
  type: 'setRelay',
  tag: 251,
  request: wire.SetRelay,
  version: 2,
  leastVersion: ({ relay, expected }) => (relay?.changes || expected ? 2 : 1),
  audit: ({ peerId, relay, expected }) => ({
    ...(expected && { action: 'changeRelaySecret' }),
    subject: relay ? `${peerId} at ${relay.addr}` : `${peerId} off`,
  }),
  apply: ({ view }, { peerId, relay, expected }) => {
    const before = readRelays(view)
    const others = before.filter((each) => each.peerId !== peerId)
    const added = relay ? [{ ...relay, peerId }] : []
    const isExpected = (each: RelayRecord) =>
      each.peerId === peerId && Buffer.compare(each.credential, expected!) === 0
    const relays = expected
      ? before.flatMap((each) => (isExpected(each) ? added : [each]))
      : [...others, ...added]
    if (relays.length > RELAYS_MAX)
      throw new DpsError('RESOURCE_EXHAUSTED', `a drive can have at most ${RELAYS_MAX} relays`)
    // The address goes with the last relay, so that adding one later doesn't expose links unasked.
    const web = relays.length > 0 ? readWebAddress(view) : undefined
    view.putRecord(RELAYS_KEY, { relays, ...(web && { web }) }, RELAYS)
    return {}
  },
})

export const setWebAddress = defineCommand({
  type: 'setWebAddress',
  tag: 252,
  request: wire.SetWebAddress,
  audit: ({ web }) => ({
    subject: web ? `${web.name} ${web.allowsLogin ? 'with login' : 'for links'}` : 'off',
  }),
  apply: ({ view }, { web }) => {
    const relays = readRelays(view)
    if (web && relays.length === 0)
      throw new DpsError('FAILED_PRECONDITION', 'the drive has no relay')
    view.putRecord(RELAYS_KEY, { relays, ...(web && { web }) }, RELAYS)
    return {}
  },
})
