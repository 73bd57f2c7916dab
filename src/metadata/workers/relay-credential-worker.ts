/**
 * Runs on the leader: changes the credential of each relay that a removed node knows, so that the
 * node can neither attach to the relay nor claim the web address.
 *
 * The new credential is committed before any relay hears of it, and the members present it together
 * with the former ones. Neither a crash nor a relay that is down can therefore lock them out.
 */

import { randomBytes } from 'node:crypto'
import type { PacedWorker } from '../../base/index.js'
import { CLUSTER_PREFIXES, listNodes, RELAYS_KEY, readRelays } from '../members/index.js'
import { LEVEL_KEY, readFeatureLevel } from '../state-machine/index.js'
import { type LeaderWorkerComponents, leaderWorker } from './leader-worker.js'

/** The feature level from which a relay's record can hold former credentials. */
const LEVEL = 5
/** Maximum number of former credentials, which must all fit into one request to a relay. */
const FORMER_CREDENTIALS_MAX = 8

/** Creates the leader's worker that changes the relays' credentials after each removal. */
export function relayCredentialWorker(components: LeaderWorkerComponents): PacedWorker {
  return leaderWorker(components, step, {
    name: 'relay-secrets',
    task: 'change the secret of a relay',
    wakeOn: [...CLUSTER_PREFIXES, RELAYS_KEY, LEVEL_KEY],
  })

  async function step(signal: AbortSignal): Promise<undefined> {
    const { metadata } = components
    const view = await metadata.read({ signal, stale: true })
    const relays = readRelays(view)
    if (relays.length === 0 || readFeatureLevel(view) < LEVEL) return
    const removed = (await listNodes(view, { signal })).filter(({ state }) => state === 'removed')
    const lockedOut = removed.map(({ incarnation }) => incarnation)
    for (const { credential, changes, ...rest } of relays) {
      if (lockedOut.every((each) => changes?.lockedOut.includes(each))) continue
      const former = [...(changes?.former ?? []), credential].slice(-FORMER_CREDENTIALS_MAX)
      const fresh = new Uint8Array(randomBytes(credential.length))
      const relay = { ...rest, credential: fresh, changes: { former, lockedOut } }
      await metadata.execute(
        { type: 'setRelay', peerId: relay.peerId, relay, expected: credential },
        { signal },
      )
    }
  }
}
