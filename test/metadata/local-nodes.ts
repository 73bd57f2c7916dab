/**
 * Nodes in one process that join and leave clusters: the complete metadata module, connected by
 * function calls.
 */
import { join } from 'node:path'
import {
  DpsError,
  systemClock,
  systemRandom,
  systemTimers,
  toDpsError,
} from '../../src/base/index.js'
import type { CLUSTER_METHOD, ClusterNetwork } from '../../src/metadata/client/member-calls.js'
import type { MemberServer } from '../../src/metadata/cluster/member-server.js'
import type { MembershipInit } from '../../src/metadata/cluster/membership-worker.js'
import {
  type BlockSigner,
  Cluster,
  ClusterMembers,
  CurrentReplica,
  MemberKeys,
  MetadataClient,
  PageCalls,
  type Peers,
  Replica,
  usableFeatureLevel,
} from '../../src/metadata/index.js'
import {
  decodeJoinRequest,
  decodeProbe,
  encodeJoinRequest,
  encodeProbe,
} from '../../src/metadata/members/calls-codec.js'
import { type Log, Metrics, silentLog } from '../../src/observability/index.js'
import { peerOf } from '../../src/raft/index.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { LocalNetwork, LocalTransport } from './local-cluster.js'

export interface LocalNode {
  peerId: string
  /** The directory that contains `raft/`. */
  root: string
  cluster: Cluster
  metadata: MetadataClient
  current: CurrentReplica
  metrics: Metrics
  pageCalls: PageCalls
}

type Method = keyof typeof CLUSTER_METHOD
type Handler = ReturnType<MemberServer['handlers']>[string]

export interface LocalNodesInit extends MembershipInit {
  keepLogBytes?: number
  /** Without it, the nodes seal nothing. */
  signerOf?: (peerId: string) => BlockSigner
}

export class LocalNodes {
  readonly running = new Map<string, LocalNode>()
  /** The feature levels of the nodes that run an older program. */
  readonly older = new Map<string, number>()
  /** The networks for Raft's messages, by cluster id. */
  readonly #networks = new Map<string, LocalNetwork>()
  readonly #init: LocalNodesInit
  readonly #log: Log
  /** Called before a request is handled, and before its answer is returned. */
  onCall: (from: string, method: Method, when: 'before' | 'after') => void | Promise<void> =
    () => {}

  constructor(init: LocalNodesInit = {}, log: Log = silentLog) {
    this.#init = init
    this.#log = log
    cleanUp(async () => {
      for (const peerId of this.running.keys()) await this.stop(peerId)
    })
  }

  /** @param options.offline starts it without a network, like a command without a running node */
  async start(peerId: string, root = tempDir(), { offline = false } = {}): Promise<LocalNode> {
    const parts = {
      clock: systemClock,
      timers: systemTimers,
      random: systemRandom,
      log: this.#log,
    }
    const metrics = new Metrics()
    const { keepLogBytes, signerOf } = this.#init
    const current = new CurrentReplica()
    const metadata = new MetadataClient({
      ...parts,
      peers: this.#peersOf(peerId),
      level: () => usableFeatureLevel(current.replica),
      makeWritable: (options): Promise<void> => cluster.levels.makeWritable(options),
    })
    const execute = metadata.execute.bind(metadata)
    metadata.execute = (command, options) => {
      const level = this.older.get(peerId)
      const isCapped = command.type === 'raiseLevel' && level !== undefined
      return execute(isCapped ? { ...command, level } : command, options)
    }
    const members = new ClusterMembers(peerId)
    const network = offline ? undefined : this.#networkOf(peerId)
    const pageCalls = new PageCalls({ ...parts, current, members, network })
    const cluster: Cluster = new Cluster(
      {
        ...parts,
        metadata,
        members,
        current,
        metrics,
        network,
        memberKeys: new MemberKeys({ path: join(root, 'history.keys'), members, network }),
        makeReplica: ({ clusterId, nodeId, boot, diverged = false }, path) =>
          new Replica(
            {
              ...parts,
              metrics,
              ...(signerOf && {
                sealing: { metadata, signer: signerOf(peerId), others: pageCalls },
              }),
              makeTransport: () =>
                new LocalTransport(this.networkOf(clusterId), nodeId, (id) =>
                  members.mayBeMember(id),
                ),
            },
            {
              path,
              clusterId,
              id: nodeId,
              boot,
              diverged,
              tickMs: 20,
              electionTicks: 10,
              heartbeatTicks: 2,
              handOverMs: 200,
              ...(keepLogBytes !== undefined && { keepLogBytes }),
            },
          ),
      },
      {
        path: join(root, 'raft'),
        peerId,
        name: peerId,
        zone: '',
        mode: 'hybrid',
        lazy: false,
        ...this.#init,
      },
    )
    await metadata.start()
    await cluster.start()
    const node = { peerId, root, cluster, metadata, current, metrics, pageCalls }
    this.running.set(peerId, node)
    await cluster.open()
    return node
  }

  async stop(peerId: string): Promise<void> {
    const node = this.running.get(peerId)
    if (node === undefined) return
    this.running.delete(peerId)
    await node.cluster.stop()
    await node.metadata.stop()
  }

  /** Resolves when the node is a voter in the cluster of `through`. */
  async join(node: LocalNode, through: LocalNode): Promise<void> {
    const { token } = await through.cluster.invite()
    await node.cluster.join(token)
    await eventually('it votes', async () => {
      const { members } = await through.cluster.status()
      return members.find(({ peerId }) => peerId === node.peerId)?.role === 'voter'
    })
  }

  networkOf(clusterId: string): LocalNetwork {
    const network = this.#networks.get(clusterId) ?? new LocalNetwork()
    this.#networks.set(clusterId, network)
    return network
  }

  #other(peerId: string): LocalNode {
    const node = this.running.get(peerId)
    if (node === undefined) throw new DpsError('UNAVAILABLE', `${peerId} does not answer`)
    return node
  }

  #networkOf(from: string): ClusterNetwork {
    return {
      addrs: () => [`/memory/${from}`],
      learn: async () => {},
      call: async (to, name, payload, { signal }) => {
        const method = name as Method
        await this.onCall(from, method, 'before')
        const { cluster, pageCalls } = this.#other(to)
        const { server } = cluster
        const handlers = {
          ...server.handlers(),
          pages: (call) => pageCalls.receive(call),
        } as Record<Method, Handler>
        server.admit({ peer: from, method })
        const isOldJoining = method === 'join' && this.older.has(from) && !this.older.has(to)
        const work = handlers[method]({
          peer: from,
          payload: isOldJoining
            ? encodeJoinRequest({ ...decodeJoinRequest(payload), level: this.older.get(from)! })
            : payload,
          signal: signal ?? new AbortController().signal,
        })
        const reply = await work.catch((error) => {
          throw toDpsError(error)
        })
        await this.onCall(from, method, 'after')
        if (method === 'probe' && this.older.has(to)) {
          return encodeProbe({ ...decodeProbe(reply.payload), level: this.older.get(to)! })
        }
        return reply.payload
      },
    }
  }

  #peersOf(from: string): Peers {
    return {
      propose: async (target, proposal) => {
        await new Promise((resolve) => setImmediate(resolve))
        const { metadata, cluster } = this.#other(peerOf(target.to))
        cluster.server.admit({ peer: from, method: 'propose' })
        return metadata.receiveProposal({ ...target, from }, proposal)
      },
    }
  }
}
