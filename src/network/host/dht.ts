/** Configures kad-dht for this swarm. */
import { isPeerId, type PeerInfo } from '@libp2p/interface'
import { type KadDHT, kadDHT } from '@libp2p/kad-dht'
import { DpsError } from '../../base/index.js'
import { interoperable } from './kad-interop.js'
import { limitMessages } from './message-limit.js'
import { withMembers } from './proxy.js'
import { PROVIDER_VALIDITY_MS } from './store.js'

type Components = Parameters<ReturnType<typeof kadDHT>>[0]

/**
 * Maximum size of a DHT request, which contains one key and at most one peer with its addresses.
 */
const REQUEST_BYTES_MAX = 16 * 1024
/**
 * Maximum size of a DHT response, which contains up to 20 closer peers and 20 providers with up to
 * 16 addresses each.
 */
const ANSWER_BYTES_MAX = 128 * 1024
/**
 * Maximum encoded size of one peer's addresses in our responses. It keeps a response with 40 peers
 * below 16 KiB, above which rust-libp2p discards it, and fits 14 IPv6 addresses.
 */
const LISTED_ADDRS_BYTES_MAX = 360

/**
 * Returns the libp2p service factory for this program's DHT, which stores only provider records and
 * limits message sizes.
 *
 * @param admits checks whether a peer may participate in the DHT
 * @param isClient true if this host neither responds to queries nor stores records
 */
export function swarmDht(
  protocol: string,
  admits: (peerId: string) => boolean,
  isClient: boolean,
): (components: Components) => KadDHT {
  const create = kadDHT({
    protocol,
    clientMode: isClient,
    // In a private swarm, addresses are often private too, and the first node has no peers to wait
    // for.
    allowQueryWithZeroPeers: true,
    peerInfoMapper: withListedAddrs,
    // With the default of 32, concurrent provides fail silently.
    maxInboundStreams: 1024,
    maxOutboundStreams: 1024,
    // `Discovery` re-announces in batches, whereas kad-dht would send one record at a time.
    reprovide: { threshold: 0, validity: PROVIDER_VALIDITY_MS },
    // No part of this program reads values, so none are stored.
    validators: { pk: refuseValue },
  })
  return (components) => create(withLimits(interoperable(components, protocol), admits))
}

/** Keeps the addresses that fit into a response, including private ones. */
function withListedAddrs(peer: PeerInfo): PeerInfo {
  let left = LISTED_ADDRS_BYTES_MAX
  const multiaddrs = peer.multiaddrs.filter(({ bytes }) => {
    // Each address also takes a tag and a length.
    const sizeBytes = bytes.length + 2
    if (sizeBytes > left) return false
    left -= sizeBytes
    return true
  })
  return { ...peer, multiaddrs }
}

function notAdmitted(): DpsError {
  return new DpsError('PERMISSION_DENIED', 'only cluster members can use this DHT')
}

async function refuseValue(): Promise<never> {
  throw new DpsError('PERMISSION_DENIED', 'this DHT stores only provider records')
}

function withLimits(components: Components, admits: (peerId: string) => boolean): Components {
  const { registrar, connectionManager } = components
  const handle: typeof registrar.handle = (protocol, handler, options) =>
    registrar.handle(
      protocol,
      (stream, connection) => {
        if (!admits(connection.remotePeer.toString())) return stream.abort(notAdmitted())
        limitMessages(stream, REQUEST_BYTES_MAX)
        return handler(stream, connection)
      },
      options,
    )
  const openStream: typeof connectionManager.openStream = async (...args) => {
    if (isPeerId(args[0]) && !admits(args[0].toString())) throw notAdmitted()
    const stream = await connectionManager.openStream(...args)
    limitMessages(stream, ANSWER_BYTES_MAX)
    return stream
  }
  return withMembers(components, {
    registrar: withMembers(registrar, { handle }),
    connectionManager: withMembers(connectionManager, { openStream }),
  })
}
