/**
 * An announce-only client for the IPFS DHT. It uses a separate libp2p host that does not listen on
 * any address, so the hundreds of unknown peers that a query visits never end up in the node's own
 * connections, peer store or DHT.
 */
import '../workarounds/polyfill.js'
import { noise } from '@chainsafe/libp2p-noise'
import { identify } from '@libp2p/identify'
import type { Libp2p, PeerId } from '@libp2p/interface'
import { type KadDHT, type KadDHTComponents, kadDHT } from '@libp2p/kad-dht'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { isPrivate } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { type AbortOptions, DpsError, withDeadline } from '../../base/index.js'
import { parseMultiaddr, withoutPeer } from '../addresses/multiaddrs.js'
import { PUBLIC_AGENT } from '../host/agent.js'
import { peerError } from '../host/errors.js'
import type { Identity } from '../host/identity.js'
import { interoperable } from '../host/kad-interop.js'
import { acceptLegacyPeerRecords } from '../workarounds/identify.js'
import { limitedYamux } from '../workarounds/yamux.js'
import { encodeProvider, encodeProviderRecord, sendRecords } from './kad.js'

const IPFS_KAD_PROTOCOL = '/ipfs/kad/1.0.0'
/**
 * Timeout for one announcement. It is long because a query visits many peers and has to wait for
 * those that are offline.
 */
const ANNOUNCE_TIMEOUT_MS = 180_000
/** The stream window size. The messages are small, so the initial window is enough. */
const WINDOW_BYTES = 256 * 1024

type Client = Libp2p<{ dht: KadDHT }>

export interface IpfsDhtInit {
  /**
   * The node's identity. It is needed because peers only accept records whose provider is the
   * sender.
   */
  identity: Identity
  /** Multiaddrs of IPFS nodes that act as DHT servers. */
  bootstrap: readonly string[]
  /** The node's multiaddrs. Only the public ones are included in records. */
  addrs: readonly string[]
}

/** Publishes provider records to the IPFS DHT, so that IPFS nodes can find this node's blocks. */
export class IpfsDht {
  readonly #libp2p: Client
  readonly #provider: Uint8Array

  private constructor(libp2p: Client, addrs: readonly Multiaddr[]) {
    this.#libp2p = libp2p
    const addrBytes = addrs.map(({ bytes }) => bytes)
    this.#provider = encodeProvider(libp2p.peerId.toMultihash().bytes, addrBytes)
  }

  /**
   * Creates a client and connects it to the IPFS DHT through one of the bootstrap peers.
   *
   * @throws DpsError FAILED_PRECONDITION if the node has no public address, UNAVAILABLE if no
   *   bootstrap peer responds
   */
  static async connect(init: IpfsDhtInit, options: AbortOptions = {}): Promise<IpfsDht> {
    const addrs = publicAddrs(init.addrs)
    const bootstrap = init.bootstrap.map(parseMultiaddr)
    const streamOptions = { maxStreamWindowSize: WINDOW_BYTES }
    // By default, kad-dht ignores private addresses that peers report.
    const createDht = kadDHT({ protocol: IPFS_KAD_PROTOCOL, clientMode: true })
    const libp2p = await createLibp2p({
      privateKey: init.identity.privateKey,
      nodeInfo: { userAgent: PUBLIC_AGENT },
      addresses: { listen: [] },
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [limitedYamux({ streamOptions }, WINDOW_BYTES)],
      services: {
        identify: identify(),
        ping: ping(),
        dht: (components: KadDHTComponents) =>
          createDht(interoperable(components, IPFS_KAD_PROTOCOL)),
      },
    })
    acceptLegacyPeerRecords(libp2p.services)
    try {
      await Promise.any(bootstrap.map((addr) => libp2p.dial(addr, options)))
      return new IpfsDht(libp2p, addrs)
    } catch (error) {
      await libp2p.stop()
      throw peerError((error as AggregateError).errors[0], `connect to ${bootstrap[0]}`, options)
    }
  }

  /**
   * Announces this node as a provider of the multihash to the closest peers in the DHT.
   *
   * @returns the number of peers that acknowledged the record
   * @throws DpsError UNAVAILABLE if no peer acknowledged it, DEADLINE_EXCEEDED on timeout
   */
  announce(multihash: Uint8Array, options: AbortOptions = {}): Promise<number> {
    const record = encodeProviderRecord(multihash, this.#provider)
    const announce = async (signal: AbortSignal) => {
      const nearest: PeerId[] = []
      for await (const event of this.#libp2p.services.dht.getClosestPeers(multihash, { signal })) {
        if (event.name === 'FINAL_PEER') nearest.push(event.peer.id)
      }
      const results = await Promise.all(nearest.map((peer) => this.#send(peer, record, signal)))
      const confirmed = results.filter(({ acknowledged }) => acknowledged > 0).length
      if (confirmed > 0) return confirmed
      throw new DpsError('UNAVAILABLE', 'no peer in the IPFS DHT accepted the record', {
        cause: results[0]?.error,
      })
    }
    return withDeadline(ANNOUNCE_TIMEOUT_MS, 'the IPFS DHT', announce, options)
  }

  /** Stops the client's libp2p host and closes its connections. */
  async close(): Promise<void> {
    await this.#libp2p.stop()
  }

  #send(peer: PeerId, record: Uint8Array, signal: AbortSignal) {
    const open = (options: AbortOptions) =>
      this.#libp2p.dialProtocol(peer, IPFS_KAD_PROTOCOL, options)
    return sendRecords(open, [record], { signal })
  }
}

function publicAddrs(addrs: readonly string[]): Multiaddr[] {
  const direct = addrs.filter((addr) => !addr.includes('/p2p-circuit'))
  const found = direct
    .map((addr) => multiaddr(withoutPeer(multiaddr(addr))))
    .filter((addr) => !isPrivate(addr))
  if (found.length > 0) return found
  throw new DpsError('FAILED_PRECONDITION', 'this node has no public address', {
    hint: 'set the address at which it can be reached from the internet: dps-node config set network.announce /dns4/nas.example.org/tcp/4101',
  })
}
