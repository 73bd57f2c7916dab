/**
 * The members of a cluster in one process: real runners, logs and state machines on disk, connected
 * by function calls.
 */
import { join } from 'node:path'
import {
  DpsError,
  systemClock,
  systemRandom,
  systemTimers,
  toDpsError,
} from '../../src/base/index.js'
import { MetadataClient, type Peers, Replica } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import {
  configurationOf,
  type Message,
  type NodeId,
  type Receiver,
  type SnapshotMessage,
  type SnapshotOutcome,
  type StateSnapshot,
  type Transport,
} from '../../src/raft/index.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

/**
 * Decides which members can reach each other. Messages arrive in order, in a later turn of the
 * event loop.
 */
export class LocalNetwork {
  readonly receivers = new Map<NodeId, Receiver>()
  readonly authorities = new Map<NodeId, MetadataClient>()
  readonly cut = new Set<NodeId>()
  /**
   * For each replica, the members from which it accepts messages. Without an entry it accepts all.
   */
  readonly admits = new Map<NodeId, (from: NodeId) => boolean>()
  /** Interrupts one snapshot transfer after this many pieces. */
  breakAfterPieces: number | undefined
  piecesSent = 0
  /** Called after each piece of a snapshot that has arrived. */
  onPiece: (piece: Uint8Array, message: SnapshotMessage) => void = () => {}

  reaches(from: NodeId, to: NodeId): boolean {
    if (this.admits.get(to)?.(from) === false) return false
    return !this.cut.has(from) && !this.cut.has(to)
  }
}

export class LocalTransport implements Transport {
  readonly #network: LocalNetwork
  readonly #id: NodeId
  #queue: Message[] = []
  #members = new Set<NodeId>()

  /**
   * @param isMember whether to accept messages from a member that is not in Raft's configuration
   */
  constructor(network: LocalNetwork, id: NodeId, isMember?: (from: NodeId) => boolean) {
    this.#network = network
    this.#id = id
    if (isMember === undefined) return
    network.admits.set(id, (from) => this.#members.has(from) || isMember(from))
  }

  async start(receiver: Receiver): Promise<void> {
    this.#network.receivers.set(this.#id, receiver)
  }

  async stop(): Promise<void> {
    this.#network.receivers.delete(this.#id)
  }

  send(messages: readonly Message[]): void {
    if (this.#queue.length === 0) setImmediate(() => this.#deliver())
    this.#queue.push(...messages)
  }

  #deliver(): void {
    for (const message of this.#queue.splice(0)) {
      if (!this.#network.reaches(this.#id, message.to)) continue
      this.#network.receivers.get(message.to)?.receive(message)
    }
  }

  async sendSnapshot(message: SnapshotMessage, snapshot: StateSnapshot): Promise<SnapshotOutcome> {
    const network = this.#network
    const receiver = network.receivers.get(message.to)
    if (receiver === undefined || !network.reaches(this.#id, message.to)) return 'interrupted'
    try {
      const install = await receiver.beginInstall(message)
      if (install !== undefined) {
        let sent = 0
        for await (const chunk of snapshot.chunks(install.received, install.summary)) {
          if (!network.reaches(this.#id, message.to)) return 'interrupted'
          if (network.breakAfterPieces === sent++) {
            network.breakAfterPieces = undefined
            return 'interrupted'
          }
          await install.write(chunk)
          network.piecesSent++
          network.onPiece(chunk, message)
        }
      }
      await receiver.finishInstall(message, install)
      return 'finished'
    } catch (error) {
      return toDpsError(error).code === 'DATA_LOSS' ? 'failed' : 'interrupted'
    }
  }

  setMembers(members: Iterable<NodeId>): void {
    this.#members = new Set(members)
  }
}

export interface Member {
  id: NodeId
  path: string
  replica: Replica
  metadata: MetadataClient
}

export interface ClusterInit {
  keepLogBytes?: number
  path?: string
}

export class LocalCluster {
  readonly network = new LocalNetwork()
  readonly ids: NodeId[]
  readonly members = new Map<NodeId, Member>()
  readonly #init: ClusterInit
  readonly #root: string

  constructor(size: number, init: ClusterInit = {}) {
    this.ids = Array.from({ length: size }, (_, at) => `m${at + 1}:1`)
    this.#init = init
    this.#root = init.path ?? tempDir()
  }

  async startAll(): Promise<void> {
    await Promise.all(this.ids.map((id) => this.start(id)))
    cleanUp(() => this.stopAll())
  }

  async start(id: NodeId): Promise<Member> {
    const path = join(this.#root, id.replace(':', '-'))
    const metadata = new MetadataClient({
      peers: this.#peersOf(id),
      clock: systemClock,
      timers: systemTimers,
      random: systemRandom,
      log: silentLog,
    })
    const replica = this.replica(id, path)
    await replica.start()
    metadata.replaceReplica(replica)
    this.network.authorities.set(id, metadata)
    const member = { id, path, replica, metadata }
    this.members.set(id, member)
    return member
  }

  replica(id: NodeId, path: string): Replica {
    const { keepLogBytes } = this.#init
    return new Replica(
      {
        makeTransport: () => new LocalTransport(this.network, id),
        clock: systemClock,
        timers: systemTimers,
        random: systemRandom,
        log: silentLog,
      },
      {
        path,
        clusterId: 'test',
        id,
        boot: configurationOf(this.ids),
        tickMs: 20,
        electionTicks: 10,
        heartbeatTicks: 2,
        handOverMs: 200,
        ...(keepLogBytes === undefined ? {} : { keepLogBytes }),
      },
    )
  }

  #peersOf(from: NodeId): Peers {
    return {
      propose: async (target, proposal, { signal }) => {
        signal?.throwIfAborted()
        await new Promise((resolve) => setImmediate(resolve))
        const there = this.network.authorities.get(target.to)
        if (there === undefined || !this.network.reaches(from, target.to)) {
          throw new DpsError('UNAVAILABLE', `${target.to} cannot be reached`)
        }
        const outcome = await there.receiveProposal({ ...target, from }, proposal)
        if (!this.network.reaches(from, target.to)) {
          throw new DpsError('UNAVAILABLE', `${target.to} cannot be reached`)
        }
        return outcome
      },
    }
  }

  member(id: NodeId): Member {
    const member = this.members.get(id)
    if (member === undefined) throw new DpsError('NOT_FOUND', id)
    return member
  }

  async stop(id: NodeId): Promise<void> {
    const { metadata, replica } = this.member(id)
    this.members.delete(id)
    this.network.authorities.delete(id)
    await metadata.stop()
    await replica.stop()
  }

  async stopAll(): Promise<void> {
    await Promise.all([...this.members.keys()].map((id) => this.stop(id)))
  }

  /** The leader that all reachable members agree on. */
  leader(): Promise<Member> {
    return eventually('a leader', () => {
      const seen = [...this.members.values()].filter(({ id }) => !this.network.cut.has(id))
      const leading = seen.find(({ metadata }) => metadata.status().leading)
      const agreed = seen.every(({ metadata }) => metadata.status().leader === leading?.id)
      return agreed ? leading : undefined
    })
  }

  async follower(): Promise<Member> {
    const { id } = await this.leader()
    return [...this.members.values()].find((member) => member.id !== id)!
  }
}
