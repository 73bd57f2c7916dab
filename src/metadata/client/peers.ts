/**
 * Forwards proposals between members on `/dps/cluster`. Other methods of the cluster use the same
 * protocol.
 */

import { type AbortOptions, DpsError, type Part, protocolId, toDpsError } from '../../base/index.js'
import {
  type Call,
  CallClient,
  type CallComponents,
  type CallHandler,
  CallServer,
  type IncomingCall,
  type Reply,
  type StreamOpener,
} from '../../network/index.js'
import type { RequestIds } from '../../observability/index.js'
import { type NodeId, peerOf } from '../../raft/index.js'
import { decodeProposeRequest, encodeProposeRequest, type ProposeTarget } from '../machine/index.js'

const CLUSTER_PROTOCOL = protocolId('cluster')
const PROPOSE_METHOD = 'propose'

/** A command of at most 1 MiB and its envelope. */
const CLUSTER_BODY_BYTES_MAX: number = 2 ** 20 + 2 ** 16

/** Forwards proposals to the leader: with libp2p in a node, simulated in tests. */
export interface Peers {
  /**
   * Sends an encoded `Proposal` to a member. Resolves to the encoded `Outcome`.
   *
   * @throws UNAVAILABLE, for example if the member is not the leader. After any failure the proposal may
   * still be applied
   */
  propose(
    target: ProposeTarget & { to: NodeId },
    proposal: Uint8Array,
    options: AbortOptions & RequestIds & { timeoutMs: number },
  ): Promise<Uint8Array>
}

export interface ProposeRoute extends ProposeTarget {
  /** The peer id that the connection has proved. */
  from: string
}

/** Receives the proposals on the server side. Implemented by the metadata client. */
export interface ProposalReceiver {
  receiveProposal(
    route: ProposeRoute,
    proposal: Uint8Array,
    options?: AbortOptions,
  ): Promise<Uint8Array>
}

/**
 * The client side. Its errors are those of `CallClient`. A member that doesn't serve the protocol yet is
 * still starting, and counts as UNAVAILABLE.
 */
export class ClusterClient implements Part, Peers {
  readonly serviceId = 'cluster-client'
  /** For the other methods of the protocol. */
  readonly calls: CallClient

  constructor({ streams, ...components }: CallComponents) {
    this.calls = new CallClient(
      { ...components, streams: startingIsUnavailable(streams) },
      {
        protocol: CLUSTER_PROTOCOL,
        maxBodyBytes: CLUSTER_BODY_BYTES_MAX,
        // High, because a follower forwards the commands of all its clients.
        maxInFlightPerPeer: 1024,
      },
    )
  }

  start(): Promise<void> {
    return this.calls.start()
  }

  stop(): Promise<void> {
    return this.calls.stop()
  }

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
  /** The handlers of the other methods. */
  handlers: Record<string, CallHandler>
  /** Checks the peer and the method of a request. Throws to refuse it. */
  admit(head: IncomingCall): void
}

/** The server side. `admit` decides which peers may propose. */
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

  start(): Promise<void> {
    return this.#calls.start()
  }

  stop(): Promise<void> {
    return this.#calls.stop()
  }

  async #propose({ peer, payload, body, signal }: Call): Promise<Reply> {
    const route = { ...decodeProposeRequest(payload), from: peer }
    if (body.byteLength === 0) throw new DpsError('INVALID_ARGUMENT', 'propose: no proposal')
    const outcome = await this.#receiver.receiveProposal(route, body.slice(), { signal })
    return { payload: NOTHING, body: outcome }
  }
}

const NOTHING = new Uint8Array(0)
