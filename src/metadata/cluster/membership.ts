/**
 * This node's current membership: its directory, its replica and the other members.
 *
 * The membership can be replaced while the node is running. For the code that uses the metadata client, the replica
 * is then missing for a moment.
 */

import { dirname } from 'node:path'
import {
  DpsError,
  fileSystemSpace,
  majorityOf,
  SerialQueue,
  shellWord,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import type { Log, WorkerComponents } from '../../observability/index.js'
import { type NodeId, nodeIdOf, type RaftRunner, type RunnerStatus } from '../../raft/index.js'
import type { MetadataClient } from '../client/index.js'
import { CLUSTER_PREFIXES, type ClusterMembers, listNodes } from '../members/index.js'
import type { CurrentReplica, Replica } from '../replica/index.js'
import { MemberDir, type Membership } from './member-dir.js'

export interface ClusterMembershipComponents extends WorkerComponents {
  metadata: Pick<MetadataClient, 'onApplied' | 'replaceReplica'>
  /** Both are kept up to date here, for the parts that read them. */
  members: ClusterMembers
  current: CurrentReplica
  timers: Timers
  /** Creates a replica for the files in `path` without starting it. */
  makeReplica(membership: Membership, path: string): Replica
  /** Tries to have so many bytes free. Returns whether there is more now. */
  makeRoom?: ((neededBytes: number) => Promise<boolean>) | undefined
}

/** The longest time to wait for the only voter to become the leader. It only has to write one record. */
const SETTLE_MS = 2_000

/** Milliseconds between two attempts to reopen the replica after its disk was full or failed. */
const REOPEN_MS = 2_000
/** Free space that is needed to open the replica: LevelDB writes the logs of both databases to new tables. */
const REOPEN_FREE_BYTES = 32 * 2 ** 20

/** If the state is damaged again within this time, the disk is probably broken and a person must check it. */
const HEAL_EVERY_MS = 10 * 60_000

export interface ClusterMembershipInit {
  /** The path of the directory `raft/`. */
  path: string
  peerId: string
  /** The mode of a cluster that this node creates. */
  mode: string
}

export class ClusterMembership {
  readonly members: ClusterMembers
  readonly #components: ClusterMembershipComponents
  readonly #init: ClusterMembershipInit
  readonly #log: Log
  readonly #listeners = new Set<() => void>()
  #dir: MemberDir | undefined
  /** Operations on the membership's files (opening, closing, replacing) run one after the other. */
  readonly #moving = new SerialQueue()
  #unhook: (() => void)[] = []
  #refreshing: Promise<void> | undefined
  #stale = false
  #leaderlessSinceMs: number | undefined
  /** The replica that has provided the current members from its log and state. */
  #informed: Replica | undefined
  #healedMs = Number.NEGATIVE_INFINITY
  #cancelReopen = () => {}
  /** The error of the latest attempt to open the replica. Undefined if it succeeded. */
  failure: DpsError | undefined

  constructor(components: ClusterMembershipComponents, init: ClusterMembershipInit) {
    this.#components = components
    this.#init = init
    this.#log = components.log
    this.members = components.members
  }

  /** Reads which cluster this node is in. A node without a membership creates a cluster of its own. */
  async load(): Promise<void> {
    const { path, peerId, mode } = this.#init
    this.#dir ??= await MemberDir.open(path, { peerId, mode }, this.#log)
    const { members, removed } = this.#dir.current
    this.members.reset(removed ? [] : members)
  }

  get dir(): MemberDir {
    if (this.#dir === undefined) throw new DpsError('UNAVAILABLE', 'the cluster is starting')
    return this.#dir
  }

  get current(): Membership {
    return this.dir.current
  }

  /** Undefined while the replica is closed, and always on a node that was removed from its cluster. */
  get replica(): Replica | undefined {
    return this.#components.current.replica
  }

  get runner(): RaftRunner | undefined {
    return this.replica?.runner
  }

  /** The leader that this node follows. A replica that has stopped follows none. */
  get leader(): NodeId | undefined {
    const status = this.status()
    return status?.state === 'failed' ? undefined : status?.leader
  }

  /** Milliseconds since the leader was lost, or 0 if there is a leader or no replica. */
  get leaderlessMs(): number {
    const { clock } = this.#components
    return this.#leaderlessSinceMs === undefined ? 0 : clock.monotonicMs() - this.#leaderlessSinceMs
  }

  /** The status of the replica. Undefined without one. */
  status(): RunnerStatus | undefined {
    return this.replica?.runner.status()
  }

  /** Opens the replica. Does nothing if it is open or if this node was removed from its cluster. */
  open(): Promise<void> {
    return this.#moving.run(() => this.#open())
  }

  async #open(): Promise<void> {
    const { current, path } = this.dir
    if (this.replica !== undefined || current.removed) return
    const { metadata, makeReplica } = this.#components
    const replica = makeReplica(current, path)
    try {
      await this.dir.checkLog()
      await replica.start()
    } catch (error) {
      this.failure = this.#withWayOut(toDpsError(error))
      throw this.failure.code === 'DATA_LOSS' ? this.failure : error
    }
    this.failure = undefined
    await this.dir.update({ started: true })
    this.#components.current.replica = replica
    void replica.damaged.then(() => this.#heal(replica))
    void replica.runner.failed.then(async (error) => {
      // Commands that free space must not wait longer than necessary.
      const hasRoom = await this.#components.makeRoom?.(1.25 * REOPEN_FREE_BYTES).catch(() => false)
      if (replica === this.replica) this.#reopenAfter(error, hasRoom ? 0 : REOPEN_MS)
    })
    this.#unhook = [
      replica.runner.onChange(() => this.#onRaft()),
      metadata.onApplied(() => this.refresh(), CLUSTER_PREFIXES),
    ]
    metadata.replaceReplica(replica)
    this.#onRaft()
    this.refresh()
  }

  /** A replica that can't start because of corruption usually joins again. That is not possible without other members. */
  #withWayOut(error: DpsError): DpsError {
    const hasOthers = this.members.others().length > 0
    if (error.code !== 'DATA_LOSS' || (hasOthers && error.hint !== undefined)) return error
    const dataDir = shellWord(dirname(this.dir.path))
    return new DpsError('DATA_LOSS', error.message, {
      cause: error,
      hint: `copy the files out, and then put them into a new data directory: dps-node salvage ${dataDir} --to rescued`,
    })
  }

  /** Reopens a damaged replica, which then restores its state from its own checkpoint or from the leader. */
  #heal(replica: Replica): Promise<void> {
    return this.#moving
      .run(async () => {
        const { voters } = this.members.configuration
        const others = voters.filter((id) => id !== this.current.nodeId)
        // A replica that needs the leader's state may not vote until it has it, so the others must be able to elect
        // a leader without it.
        const canHeal = replica.canRebuildState || others.length >= majorityOf(voters.length)
        if (this.current.diverged || replica !== this.replica || !canHeal) return
        const { clock, timers } = this.#components
        const waitMs = this.#healedMs + HEAL_EVERY_MS - clock.monotonicMs()
        if (waitMs > 0) {
          this.#unhook.push(timers.after(waitMs, () => void this.#heal(replica)))
          return
        }
        this.#healedMs = clock.monotonicMs()
        // The new log may be empty. Until it contains the members again, use the current ones.
        this.members.setNamedByOthers(this.members.addresses())
        await this.#close()
        await this.#open()
      })
      .catch((err) => {
        this.#log.error({ err }, 'the damaged replica could not be opened again')
        this.#reopenAfter(toDpsError(err))
      })
  }

  /**
   * Reopens the replica after a disk error. A replica stops when a write fails, because it could otherwise
   * acknowledge entries that it doesn't have. When the disk has free space again, a new replica opens the
   * same files.
   */
  #reopenAfter(error: DpsError, delayMs = REOPEN_MS): void {
    if (error.code !== 'RESOURCE_EXHAUSTED' && error.code !== 'UNAVAILABLE') return
    this.#cancelReopen = this.#components.timers.after(delayMs, () => {
      void this.#moving
        .run(async () => {
          const { freeBytes } = await fileSystemSpace(this.dir.path)
          if (freeBytes < REOPEN_FREE_BYTES) throw error
          await this.#close()
          await this.#open()
          this.#log.warn('the replica of the metadata is open again')
        })
        .catch((error) => this.#reopenAfter(toDpsError(error)))
    })
  }

  /**
   * Waits until the only voter of a cluster has become its leader, shortly after opening. Otherwise resolves
   * at once.
   */
  async settled(): Promise<void> {
    const isSettled = () => {
      const status = this.status()
      if (status === undefined || status.leader !== undefined) return true
      const { voters } = status.configuration
      return voters.length !== 1 || voters[0] !== status.id
    }
    const { timers } = this.#components
    if (!isSettled())
      await new Promise<void>((resolve) => {
        const end = () => {
          off()
          cancel()
          resolve()
        }
        const off = this.onChange(() => isSettled() && end())
        const cancel = timers.after(SETTLE_MS, end)
      })
    // The members saved on disk may be older than the state.
    if (this.status()?.leader !== undefined) await this.refreshed()
  }

  /** Closes the replica. {@link open} opens it again. */
  close(): Promise<void> {
    this.#cancelReopen()
    return this.#moving.run(() => this.#close())
  }

  async #close(): Promise<void> {
    // Also without a replica: the last attempt to reopen it may have failed and planned another one.
    this.#cancelReopen()
    const replica = this.replica
    if (replica === undefined) return
    this.#components.current.replica = undefined
    this.#leaderlessSinceMs = undefined
    for (const unhook of this.#unhook) unhook()
    this.#components.metadata.replaceReplica(undefined)
    await replica.stop()
  }

  /**
   * Replaces the current membership by another one. The replica is closed meanwhile. If this fails, the
   * current membership stays.
   *
   * @param make returns the new membership; it may put a log and a state into the directory `to`
   * @returns the path where the former membership is kept
   */
  swap(make: (to: string) => Promise<Membership>): Promise<string> {
    return this.#moving.run(async () => {
      const to = await this.dir.prepare()
      await this.#close()
      try {
        const kept = await this.dir.adopt(await make(to))
        this.members.reset(this.current.members)
        this.#notify()
        return kept
      } finally {
        await this.#open()
      }
    })
  }

  /**
   * Records that this node was removed from its cluster. It keeps its data until the user decides what to do.
   *
   * @param known the membership that was reported as removed. If this node has another one by now, nothing
   * happens
   */
  setRemoved(known: Membership): Promise<void> {
    return this.#moving.run(async () => {
      const { clusterId, nodeId, removed } = this.current
      if (removed || clusterId !== known.clusterId || nodeId !== known.nodeId) return
      await this.dir.update({ removed: true })
      await this.#close()
      this.members.reset([])
      this.#notify()
      this.#log.warn(
        { cluster: clusterId },
        'this node was removed from its cluster; join again with an invitation, or leave',
      )
    })
  }

  /**
   * Fences this node, because its cluster was recovered without it. The replica stays readable, but never leads or votes
   * again, so changes and background tasks stop.
   *
   * @param known the membership that was reported as superseded. If this node has another one by now, nothing happens
   * @param supersededAt the last index of this node's log that the new cluster is known to have
   */
  setSuperseded(known: Membership, supersededAt: number): Promise<void> {
    return this.#moving.run(async () => {
      if (this.current.nodeId !== known.nodeId || this.current.clusterId !== known.clusterId) return
      await this.dir.update({ diverged: true, supersededAt })
      await this.#close()
      await this.#open()
      this.#log.warn('another machine has taken over the drive, so this node is read-only now')
    })
  }

  /** Records that the import from `from` is complete, or that its files are lost. */
  importDone(from: string): Promise<void> {
    return this.#moving.run(async () => {
      if (this.current.pendingImport?.from === from) await this.dir.importDone()
    })
  }

  /**
   * The listener runs when the role, the leader, the configuration or a node record changes. @returns removes
   * it
   */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  #onRaft(): void {
    const status = this.status()
    if (status === undefined) return
    this.members.setConfiguration(status.configuration)
    this.#saveMembers()
    if (status.diverged) this.#saveDivergence()
    if (this.leader !== undefined) this.#leaderlessSinceMs = undefined
    else this.#leaderlessSinceMs ??= this.#components.clock.monotonicMs()
    this.#notify()
  }

  /** Reads the node records again. Calls during a refresh are combined into one more. */
  refresh(): void {
    this.#stale = true
    this.#refreshing ??= this.#refreshAll().finally(() => {
      this.#refreshing = undefined
    })
  }

  /** Resolves when the records in memory are at least as new as the state at the time of the call. */
  async refreshed(): Promise<void> {
    this.refresh()
    await this.#refreshing
  }

  async #refreshAll(): Promise<void> {
    while (this.#stale) {
      this.#stale = false
      await this.#refresh().catch((err) =>
        this.#log.debug({ err }, 'the records of the members could not be read'),
      )
    }
  }

  async #refresh(): Promise<void> {
    const replica = this.replica
    if (replica === undefined) return
    const records = await listNodes(replica.machine)
    if (replica !== this.replica) return
    this.members.setRecords(records)
    const { nodeId } = this.current
    const isIn = records.some((node) => nodeIdOf(node.peerId, node.incarnation) === nodeId)
    // From now on the log itself contains the members.
    if (isIn && this.status()?.leader !== undefined) {
      this.members.setNamedByOthers([])
      this.#informed = replica
    }
    this.#saveMembers()
    this.#notify()
  }

  /**
   * Saves the other members on disk. If the log or state is damaged later, this node needs the list to accept
   * messages from them.
   */
  #saveMembers(): void {
    const replica = this.replica
    if (replica === undefined || this.#informed !== replica) return
    const members = this.members.known()
    void this.#moving
      .run(async () => {
        if (replica === this.replica) await this.dir.update({ members })
      })
      .catch((err) => this.#log.warn({ err }, 'the list of the members could not be saved'))
  }

  /**
   * Records that this node has stepped aside. After a restart it might not see the difference any more, and
   * would let the leader replace its state.
   */
  #saveDivergence(): void {
    const replica = this.replica
    void this.#moving
      .run(async () => {
        if (replica === this.replica) await this.dir.update({ diverged: true })
      })
      .catch((err) => this.#log.warn({ err }, 'could not record that this node has stepped aside'))
  }

  #notify(): void {
    for (const listener of this.#listeners) listener()
  }
}
