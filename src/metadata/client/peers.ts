/**
 * Client and server of the `/dps/cluster` protocol, over which members forward proposals to the
 * leader. The other requests between members share this protocol.
 */

import { type AbortOptions, DpsError, type Part, protocolId, toDpsError } from '../../base/index.js'
import {
  type Call,
  CallClient,
  type CallComponents,
  type CallHandler,
  CallServer,
  type Host,
  type IncomingCall,
  ownMacs,
  type Reply,
  type StreamOpener,
} from '../../network/index.js'
import type { RequestIds } from '../../observability/index.js'
import { type NodeId, peerOf } from '../../raft/index.js'
import {
  decodeProposeRequest,
  encodeProposeRequest,
  type ProposeTarget,
} from '../state-machine/index.js'
import type { ClusterNetwork } from './member-calls.js'

const CLUSTER_PROTOCOL = protocolId('cluster')
const PROPOSE_METHOD = 'propose'

/** Maximum size, in bytes, of a request body: a command of up to 1 MiB plus its envelope. */
const CLUSTER_BODY_BYTES_MAX: number = 2 ** 20 + 2 ** 16

/**
 * Transport that forwards proposals to the leader. A real node uses libp2p, and tests simulate it.
 */
export interface Peers {
  /**
   * Sends an encoded `Proposal` to a member and resolves to the encoded `Outcome`. After any
   * failure, the proposal may still be applied.
   *
   * @throws UNAVAILABLE, for example if the member is not the leader
   */
  propose(
    target: ProposeTarget & { to: NodeId },
    proposal: Uint8Array,
    options: AbortOptions & RequestIds & { timeoutMs: number },
  ): Promise<Uint8Array>
}

export interface ProposeRoute extends ProposeTarget {
  /** Peer id of the sender, as authenticated by the connection. */
  from: string
}

/** Handles forwarded proposals on the server side. The metadata client implements it. */
export interface ProposalReceiver {
  receiveProposal(
    route: ProposeRoute,
    proposal: Uint8Array,
    options?: AbortOptions,
  ): Promise<Uint8Array>
}

/**
 * The client side of `/dps/cluster`. It throws the same errors as `CallClient`, except that a
 * member that doesn't serve the protocol yet is reported as UNAVAILABLE, because it is still
 * starting.
 */
export class ClusterClient implements Part, Peers {
  readonly serviceId = 'cluster-client'
  /** The underlying call client, through which the protocol's other methods are called. */
  readonly calls: CallClient

  constructor({ streams, ...components }: CallComponents) {
    this.calls = new CallClient(
      { ...components, streams: startingIsUnavailable(streams) },
      {
        protocol: CLUSTER_PROTOCOL,
        maxBodyBytes: CLUSTER_BODY_BYTES_MAX,
        // The limit is high because a follower forwards the commands of all its clients.
        maxInFlightPerPeer: 1024,
      },
    )
  }

  /** Starts the underlying call client. */
  start(): Promise<void> {
    return this.calls.start()
  }

  /** Stops the underlying call client. */
  stop(): Promise<void> {
    return this.calls.stop()
  }

  /** Combines this client and its host into the interface through which members call each other. */
  networkOn(host: Pick<Host, 'learn' | 'addrs'>): ClusterNetwork {
    return {
      call: async (peerId, method, payload, options) =>
        (await this.calls.call(peerId, method, { payload }, options)).payload,
      learn: (peerId, addrs) => host.learn(peerId, addrs),
      macs: () => ownMacs(),
      addrs: () => host.addrs().map((addr) => addr.replace(/\/p2p\/[^/]+$/, '')),
    }
  }

  /** Forwards an encoded proposal to the target member and returns the encoded outcome. */
  async propose(
    target: ProposeTarget,
    proposal: Uint8Array,
    options: AbortOptions & RequestIds & { timeoutMs: number },
  ): Promise<Uint8Array> {
    const request = { payload: encodeProposeRequest(target), body: proposal }
    const answer = await this.calls.call(peerOf(target.to), PROPOSE_METHOD, request, options)
    return answer.body.slice()
  }
}

function startingIsUnavailable(streams: StreamOpener): StreamOpener {
  return {
    handle: (...args) => streams.handle(...args),
    unhandle: (protocol) => streams.unhandle(protocol),
    openStream: async (peerId, protocol, options) => {
      try {
        return await streams.openStream(peerId, protocol, options)
      } catch (error) {
        if (toDpsError(error).code !== 'UNIMPLEMENTED') throw error
        throw new DpsError('UNAVAILABLE', `${peerId} is still starting`, { cause: error })
      }
    },
  }
}

export interface ClusterServerInit {
  /** Handlers for all methods other than `propose`, by method name. */
  handlers: Record<string, CallHandler>
  /** Authorizes a request based on its peer and method, and throws to reject it. */
  admit(head: IncomingCall): void
}

/** The server side of `/dps/cluster`. The `admit` callback decides which peers may call it. */
export class ClusterServer implements Part {
  readonly serviceId = 'cluster-server'
  readonly #receiver: ProposalReceiver
  readonly #calls: CallServer

  constructor(
    { receiver, ...components }: CallComponents & { receiver: ProposalReceiver },
    { handlers, admit }: ClusterServerInit,
  ) {
    this.#receiver = receiver
    this.#calls = new CallServer(components, {
      protocol: CLUSTER_PROTOCOL,
      maxBodyBytes: CLUSTER_BODY_BYTES_MAX,
      maxInFlightPerPeer: 2048,
      admit,
      handlers: { ...handlers, [PROPOSE_METHOD]: (call) => this.#propose(call) },
    })
  }

  /** Starts serving requests on `/dps/cluster`. */
  start(): Promise<void> {
    return this.#calls.start()
  }

  /** Stops serving requests on `/dps/cluster`. */
  stop(): Promise<void> {
    return this.#calls.stop()
  }

  async #propose({ peer, payload, body, signal }: Call): Promise<Reply> {
    const route = { ...decodeProposeRequest(payload), from: peer }
    if (body.byteLength === 0)
      throw new DpsError('INVALID_ARGUMENT', 'propose: the request contains no proposal')
    const outcome = await this.#receiver.receiveProposal(route, body.slice(), { signal })
    return { payload: NOTHING, body: outcome }
  }
}

const NOTHING = new Uint8Array(0)
