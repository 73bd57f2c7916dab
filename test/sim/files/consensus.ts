/**
 * The agreement of a simulated cluster: one order of commands, and a replica of the state on each
 * node. The simulator of Raft tests the agreement itself. Here, a command is committed at once when
 * the leader reaches a majority. Replicas are behind by up to some seconds.
 */

import {
  type AbortOptions,
  CLOCK_TOLERANCE_MS,
  DpsError,
  delay,
  raceSignal,
} from '../../../src/base/index.js'
import type {
  AppliedListener,
  Command,
  ExecuteOptions,
  MetadataClient,
  NodeRecord,
  ResultOf,
  Row,
  View,
} from '../../../src/metadata/index.js'
import { AppliedListeners } from '../../../src/metadata/state-machine/listeners.js'
import { timeOfCommand } from '../../../src/metadata/state-machine/mark.js'
import { NamespaceState } from '../../metadata/namespace-support.js'
import type { Rng } from '../random.js'
import type { World } from '../world.js'
import type { Clocks } from './clocks.js'
import type { Life } from './life.js'

export const CLUSTER_ID = 'simulated'

interface Entry {
  /** The rows that the command wrote. Undefined if it was refused. */
  rows?: [key: string, row: Row | undefined][]
  timeMs: number
  /** The part of the time that the leader doubts. */
  unconfirmedMs: number
}

/** A replica that is this far behind gets the whole state. */
const SNAPSHOT_ENTRIES = 60
const POLL_MS = 100
const GIVE_UP_MS = 20_000
/** The share of entries that arrive late at a replica. */
const LATE_SHARE = 0.02

export class Consensus {
  readonly state = new NamespaceState()
  readonly log: Entry[] = []
  /** The records of all members. Unlike in a real cluster, they are not part of the state. */
  records: NodeRecord[] = []
  leader: string | undefined
  /** Undefined: all clocks are right, and the nodes use them directly. */
  clocks: Clocks | undefined
  readonly world: World
  readonly random: Rng
  /** Whether two nodes can send messages to each other now. */
  readonly isConnected: (a: string, b: string) => boolean
  readonly replicas = new Map<string, Replica>()
  /** Called with each command before it is applied. Returns a function that is called after it. */
  onCommit: (command: Command) => () => void = () => () => {}
  /**
   * Called when a node sends a command. Returns the time in ms by which the command is held up on
   * its way.
   */
  onSend: (command: Command) => number = () => 0

  constructor(world: World, isConnected: Consensus['isConnected']) {
    this.world = world
    this.random = world.stream('consensus')
    this.isConnected = isConnected
  }

  /** Whether a majority of the members can agree with this one. */
  hasMajority(peerId: string): boolean {
    const members = this.records.filter(({ state }) => state !== 'removed')
    const reached = members.filter((each) => this.isConnected(peerId, each.peerId))
    return 2 * reached.length > members.length
  }

  /** Elects another leader if the current one has no majority. */
  elect(): void {
    if (this.leader !== undefined && this.hasMajority(this.leader)) return
    const able = this.records.filter(({ peerId }) => this.hasMajority(peerId))
    this.leader = able.length === 0 ? undefined : this.random.pick(able).peerId
    for (const replica of this.replicas.values()) replica.leaderChanged()
  }

  /** Members that were offline catch up on what they missed, even if nothing new happens. */
  heartbeat(): void {
    this.elect()
    this.clocks?.ping()
    for (const replica of this.replicas.values()) replica.receive()
  }

  commit<C extends Command>(command: C): ResultOf<C['type']> {
    const { nowMs = Date.now(), confirmedMs = nowMs, ...leaders } = this.clocks?.ofLeader() ?? {}
    const earliestMs = command.type === 'correctTime' ? 0 : (this.log.at(-1)?.timeMs ?? 0)
    const { timeMs, isTimeEstimated } = timeOfCommand({ timeMs: nowMs, ...leaders }, earliestMs)
    const unconfirmedMs = timeMs - confirmedMs > CLOCK_TOLERANCE_MS ? timeMs - confirmedMs : 0
    this.state.timeMs = timeMs
    const isDoubted = isTimeEstimated || unconfirmedMs > 0
    this.state.doubt = isDoubted ? { confirmedMs, isTimeEstimated } : undefined
    const entry: Entry = { timeMs, unconfirmedMs }
    this.log.push(entry)
    for (const replica of this.replicas.values()) {
      const ms = this.random.chance(LATE_SHARE) ? 3_000 : 5
      this.world.at(this.random.exponential(ms * 1_000), () => replica.receive())
    }
    const applied = this.onCommit(command)
    const result = this.state.run(command)
    entry.rows = this.state.written.map((key) => [key, this.state.rows.get(key)])
    applied()
    return result
  }
}

/** The state as one node sees it. It outlives the processes of the node. */
export class Replica {
  readonly #consensus: Consensus
  readonly #peerId: string
  state = new NamespaceState()
  appliedListeners = new AppliedListeners()
  readonly changeListeners = new Set<() => void>()

  constructor(consensus: Consensus, peerId: string) {
    this.#consensus = consensus
    this.#peerId = peerId
    consensus.replicas.set(peerId, this)
  }

  get isLeading(): boolean {
    return this.#consensus.leader === this.#peerId
  }

  leaderChanged(): void {
    for (const listener of this.changeListeners) listener()
  }

  /** The process has ended. */
  forgetListeners(): void {
    this.appliedListeners = new AppliedListeners()
    this.changeListeners.clear()
  }

  receive(): void {
    const { leader, isConnected, state } = this.#consensus
    if (leader !== undefined && isConnected(leader, this.#peerId)) this.apply(state.appliedIndex)
  }

  apply(index: number): void {
    const { log, state } = this.#consensus
    if (index - this.state.appliedIndex > SNAPSHOT_ENTRIES) {
      this.state.install(state)
      this.appliedListeners.announce('all', this.state)
      return
    }
    while (this.state.appliedIndex < index) {
      const { rows } = log[this.state.appliedIndex]!
      this.state.follow(rows ?? [])
      if (rows === undefined) continue
      this.appliedListeners.announce(this.state.written, this.state)
    }
  }
}

/** The metadata client of one process. */
export function authorityOf(
  consensus: Consensus,
  replica: Replica,
  { life, peerId }: { life: Life; peerId: string },
): MetadataClient {
  const { random } = consensus
  const trip = async ({ signal }: AbortOptions) => {
    await raceSignal(delay(random.exponential(2)), signal)
    await life.check()
  }
  const majority = async ({ signal }: AbortOptions) => {
    for (let ms = 0; ms < GIVE_UP_MS; ms += POLL_MS) {
      const { leader } = consensus
      const isReached = leader !== undefined && consensus.isConnected(peerId, leader)
      if (isReached && consensus.hasMajority(leader)) return
      await delay(POLL_MS, { ...(signal && { signal }) })
      await life.check()
    }
    throw new DpsError('UNAVAILABLE', 'the cluster has no majority')
  }
  const metadata = {
    execute: async (command: Command, options: ExecuteOptions = {}) => {
      options.signal?.throwIfAborted()
      const heldUpMs = consensus.onSend(command)
      if (heldUpMs > 0) await raceSignal(delay(heldUpMs), options.signal)
      await trip(options)
      await majority(options)
      const outcome = attempt(() => consensus.commit(command))
      await trip(options)
      return outcome()
    },
    read: async (options: AbortOptions & { stale?: boolean } = {}): Promise<View> => {
      options.signal?.throwIfAborted()
      await life.check()
      if (options.stale) return replica.state
      await trip(options)
      await majority(options)
      const index = consensus.state.appliedIndex
      await trip(options)
      replica.apply(index)
      return replica.state
    },
    status: () => ({
      clusterId: CLUSTER_ID,
      nodeId: `${peerId}:1`,
      leader: consensus.leader,
      leading: replica.isLeading,
      term: 1,
      appliedIndex: replica.state.appliedIndex,
    }),
    onApplied: (listener: AppliedListener, prefixes?: readonly string[]) =>
      replica.appliedListeners.add(listener, prefixes),
    onChange: (listener: () => void) => {
      replica.changeListeners.add(listener)
      return () => replica.changeListeners.delete(listener)
    },
  }
  return metadata as unknown as MetadataClient
}

function attempt<T>(work: () => T): () => T {
  try {
    const result = work()
    return () => result
  } catch (error) {
    return () => {
      throw error
    }
  }
}
