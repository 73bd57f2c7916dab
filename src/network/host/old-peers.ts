/** Refuses peers that are too old to exchange content with this program. */
import { type AbortOptions, raceSignal, refusalOfVersion } from '../../base/index.js'
import type { StreamOpener } from '../calls/types.js'
import { nameOfAgent, versionOfAgent } from './agent.js'
import type { PeerFacts } from './peers.js'

/** Maximum wait for the agent string of a new peer, which may never send one. */
const IDENTIFY_MS = 2_000

/**
 * Checks the version of a connected peer, once libp2p's identify protocol has reported it.
 *
 * @throws FAILED_PRECONDITION (PROGRAM_TOO_OLD)
 */
export async function refuseOldAgent(peerId: string, facts: PeerFacts, { signal }: AbortOptions) {
  if (facts.listenAddrs === undefined) {
    facts.identified ??= new Promise((resolve) => {
      facts.onIdentified = resolve
      setTimeout(resolve, IDENTIFY_MS).unref()
    })
    await raceSignal(facts.identified, signal)
  }
  const who = `the peer ${nameOfAgent(facts.agent) ?? peerId}`
  const refusal = refusalOfVersion(who, versionOfAgent(facts.agent))
  if (refusal !== undefined) throw refusal
}

/** Wraps a host so that opening a stream to a peer that is too old fails with the refusal. */
export function withoutOldPeers(
  host: Required<StreamOpener> & {
    refuseOldPeer(peerId: string, options?: AbortOptions): Promise<void>
  },
): StreamOpener {
  return {
    handle: host.handle.bind(host),
    unhandle: host.unhandle.bind(host),
    cutOff: host.cutOff.bind(host),
    async openStream(peerId, protocol, options) {
      const stream = await host.openStream(peerId, protocol, options)
      await host.refuseOldPeer(peerId, options).catch((error) => {
        stream.abort(error)
        throw error
      })
      return stream
    },
  }
}
