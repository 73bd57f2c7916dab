/**
 * Owns this node's current membership: its `raft/` directory, its replica and its list of members.
 *
 * The replica can be closed and replaced while the node is running. That happens when the node
 * joins, leaves or recovers a cluster, when corruption is detected in its state, and when a write
 * fails because the disk is full or faulty. Users of the metadata client only notice that the
 * replica is briefly unavailable. All operations that open, close or rewrite the membership files
 * go through one serial queue, so they never race with each other. A queued operation that was
 * triggered by a particular replica or membership first checks that it is still the current one.
 *
 * Automatic repair is deliberately cautious. A corrupt replica is reopened only if it can rebuild
 * its state by itself or the other voters can elect a leader without it, and at most once per
 * `HEAL_EVERY_MS`.
 *
 * Some facts are saved in `member.json` because they must survive the loss of the log, or a
 * restart: who the other members are, that this node was removed, and that it has fenced itself. A
 * removed node keeps its data but no longer opens its replica. A fenced node keeps its replica
 * open, so that its files stay readable.
 */

import {
  DpsError,
  fileSystemSpace,
  majorityOf,
  SerialQueue,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import type { Log, WorkerComponents } from '../../observability/index.js'
import { type NodeId, nodeIdOf, type RaftRunner, type RunnerStatus } from '../../raft/index.js'
import { type MetadataClient, RECOVER_HINT } from '../client/index.js'
import {
  CLUSTER_PREFIXES,
  type ClusterMembers,
  listNodes,
  readCluster,
  type StandingQuery,
} from '../members/index.js'
import type { CurrentReplica, Replica } from '../replica/index.js'
import { MemberDir, type Membership } from './member-dir.js'

export interface ClusterMembershipComponents extends WorkerComponents {
  metadata: Pick<MetadataClient, 'onApplied' | 'replaceReplica'>
  /**
   * The member list that other components share. {@link ClusterMembership} keeps both this list and
   * `current` up to date.
   */
  members: ClusterMembers
  current: CurrentReplica
  timers: Timers
  /** Creates a replica for the files in `path` without starting it. */
  makeReplica(membership: Membership, path: string): Replica
  /**
   * Tries to free up disk space until `neededBytes` are available. Returns true if any space was
   * freed.
   */
  freeUpSpace?: ((neededBytes: number) => Promise<boolean>) | undefined
}

/** Maximum time to wait for a sole voter to become the leader, which takes only one write. */
const SETTLE_MS = 2_000

/** Delay between attempts to reopen the replica after its disk filled up or failed. */
const REOPEN_MS = 2_000
/**
 * Free space, in bytes, needed to open the replica, because LevelDB converts the write-ahead logs
 * of both databases into new tables when it opens them.
 */
const REOPEN_FREE_BYTES = 32 * 2 ** 20

/**
 * Minimum interval between automatic repairs of the state. If it is corrupted again sooner, the
 * disk is probably failing and the user needs to check it.
 */
const HEAL_EVERY_MS = 10 * 60_000

export interface ClusterMembershipInit {
  /** Path of the `raft/` directory. */
  path: string
  peerId: string
  /** The mode to use if this node creates a new cluster. */
  mode: string
}

/**
 * Opens, closes, repairs and replaces this node's replica, and keeps the member list in sync with
 * it.
 */
export class ClusterMembership {
  readonly members: ClusterMembers
  readonly #components: ClusterMembershipComponents
  readonly #init: ClusterMembershipInit
  readonly #log: Log
  readonly #listeners = new Set<() => void>()
  #dir: MemberDir | undefined
  /** Serializes the operations on the membership's files: opening, closing and replacing. */
  readonly #moving = new SerialQueue()
  #unhook: (() => void)[] = []
  #refreshing: Promise<void> | undefined
  #stale = false
  #leaderlessSinceMs: number | undefined
  /** The replica from whose log and state the current member list was read. */
  #informed: Replica | undefined
  #healedMs = Number.NEGATIVE_INFINITY
  #cancelReopen = () => {}
  /**
   * The error from the latest attempt to open the replica, or undefined if that attempt succeeded.
   */
  failure: DpsError | undefined

  constructor(components: ClusterMembershipComponents, init: ClusterMembershipInit) {
    this.#components = components
    this.#init = init
    this.#log = components.log
    this.members = components.members
  }

  /** Loads this node's membership from disk. If there is none, it creates a single-node cluster. */
  async load(): Promise<void> {
    const { path, peerId, mode } = this.#init
    this.#dir ??= await MemberDir.open(path, { peerId, mode }, this.#log)
    const { members, removed } = this.#dir.current
    this.members.reset(removed ? [] : members)
  }

  /**
   * The directory that stores the membership.
   *
   * @throws UNAVAILABLE until {@link load} has completed
   */
  get dir(): MemberDir {
    if (this.#dir === undefined) throw new DpsError('UNAVAILABLE', 'the cluster is starting')
    return this.#dir
  }

  /**
   * This node's current membership.
   *
   * @throws UNAVAILABLE until {@link load} has completed
   */
  get current(): Membership {
    return this.dir.current
  }

  /**
   * The open replica. It is undefined while the replica is closed, and always on a node that was
   * removed from its cluster.
   */
  get replica(): Replica | undefined {
    return this.#components.current.replica
  }

  /**
   * The ids of this cluster's predecessors, followed by its own. The predecessors are unknown while
   * the replica is closed or corrupt.
   */
  get lineage(): string[] {
    const { replica, current } = this
    const isReadable =
      replica !== undefined && replica.runner.failure === undefined && !replica.machine.isCorrupt
    const { formerIds = [] } = (isReadable && readCluster(replica.machine)) || {}
    return [...formerIds, current.clusterId]
  }

  /** Returns the request with which this node asks another whether it is still a member. */
  standingQuery(): StandingQuery {
    const { clusterId, nodeId } = this.current
    const lastIndex = this.leader === undefined ? undefined : this.status()?.lastIndex
    return { clusterId, nodeId, formerIds: this.lineage.slice(0, -1), lastIndex }
  }

  /** The Raft runner of the open replica, or undefined if there is none. */
  get runner(): RaftRunner | undefined {
    return this.replica?.runner
  }

  /** The leader that this node follows, or undefined if none is known or the replica has failed. */
  get leader(): NodeId | undefined {
    const status = this.status()
    return status?.state === 'failed' ? undefined : status?.leader
  }

  /** Milliseconds since the leader was lost, or 0 if there is a leader or no replica. */
  get leaderlessMs(): number {
    const { clock } = this.#components
    return this.#leaderlessSinceMs === undefined ? 0 : clock.monotonicMs() - this.#leaderlessSinceMs
  }

  /** Returns the Raft status of the replica, or undefined if there is no replica. */
  status(): RunnerStatus | undefined {
    return this.replica?.runner.status()
  }

  /**
   * Opens the replica. Does nothing if it is already open or this node was removed from its
   * cluster.
   */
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
    void replica.corrupt.then(() => this.#heal(replica))
    void replica.runner.failed.then(async (error) => {
      // Free up space right away, so that commands that delete data don't wait longer than
      // necessary.
      const hasCapacity = await this.#components
        .freeUpSpace?.(1.25 * REOPEN_FREE_BYTES)
        .catch(() => false)
      if (replica === this.replica) this.#reopenAfter(error, hasCapacity ? 0 : REOPEN_MS)
    })
    this.#unhook = [
      replica.runner.onChange(() => this.#onRaft()),
      metadata.onApplied(() => this.refresh(), CLUSTER_PREFIXES),
    ]
    metadata.replaceReplica(replica)
    this.#onRaft()
    this.refresh()
  }

  /**
   * Adds a hint about `recover` to a corruption error if the error has no hint or there are no other
   * members. The usual remedy is to rejoin the cluster, which a single node can't do.
   */
  #withWayOut(error: DpsError): DpsError {
    const hasOthers = this.members.others().length > 0
    if (error.code !== 'DATA_LOSS' || (hasOthers && error.hint !== undefined)) return error
    return new DpsError('DATA_LOSS', error.message, { cause: error, hint: RECOVER_HINT })
  }

  /**
   * Reopens a corrupt replica, which then restores its state from its own checkpoint or from the
   * leader.
   */
  #heal(replica: Replica): Promise<void> {
    return this.#moving
      .run(async () => {
        const { voters } = this.members.configuration
        const others = voters.filter((id) => id !== this.current.nodeId)
        // A replica that needs the leader's state may not vote until it has received it, so the
        // other voters must be able to elect a leader on their own.
        const canHeal = replica.canRebuildState || others.length >= majorityOf(voters.length)
        if (this.current.diverged || replica !== this.replica || !canHeal) return
        const { clock, timers } = this.#components
        const waitMs = this.#healedMs + HEAL_EVERY_MS - clock.monotonicMs()
        if (waitMs > 0) {
          this.#unhook.push(timers.after(waitMs, () => void this.#heal(replica)))
          return
        }
        this.#healedMs = clock.monotonicMs()
        // The new log may be empty, so keep using the current members until it lists them again.
        this.members.setLearnedMembers(this.members.addresses())
        await this.#close()
        await this.#open()
      })
      .catch((err) => {
        this.#log.error({ err }, 'could not reopen the damaged replica')
        this.#reopenAfter(toDpsError(err))
      })
  }

  /**
   * Schedules the replica to be reopened after a disk error. A replica stops when a write fails,
   * because it could otherwise acknowledge entries that it hasn't stored. Once the disk has free
   * space again, a new replica opens the same files.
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
          this.#log.warn('reopened the metadata replica')
        })
        .catch((error) => this.#reopenAfter(toDpsError(error)))
    })
  }

  /**
   * If this node is the only voter, waits up to `SETTLE_MS` for it to elect itself. Otherwise it
   * does not wait for an election.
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
    // The member list that was saved on disk may be older than the state.
    if (this.status()?.leader !== undefined) await this.refreshed()
  }

  /** Closes the replica. Call {@link open} to reopen it. */
  close(): Promise<void> {
    this.#cancelReopen()
    return this.#moving.run(() => this.#close())
  }

  async #close(): Promise<void> {
    // Cancel even if there is no replica, because a failed attempt to reopen it may have scheduled
    // another.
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
   * Replaces the current membership with a new one. The replica is closed during the switch. If the
   * switch fails, the current membership is kept.
   *
   * @param make returns the new membership, and may put a log and a state into the directory `to`
   * @returns the path where the previous membership's directory is kept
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
   * Records that this node was removed from its cluster and closes the replica. The node keeps its
   * data until the user decides what to do.
   *
   * @param known the membership that was reported as removed. The call does nothing if this node
   *   has since switched to another one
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
        'this node was removed from its cluster; rejoin with an invitation, or leave the cluster',
      )
    })
  }

  /**
   * Fences this node because its cluster was recovered without it. The replica stays readable but
   * never leads or votes again, so changes and background tasks stop.
   *
   * @param known the membership that was reported as superseded. The call does nothing if this node
   *   has since switched to another one
   * @param supersededAt the last index of this node's log that the new cluster is known to have
   */
  setSuperseded(known: Membership, supersededAt: number): Promise<void> {
    return this.#moving.run(async () => {
      if (this.current.nodeId !== known.nodeId || this.current.clusterId !== known.clusterId) return
      await this.dir.update({ diverged: true, supersededAt })
      await this.#close()
      await this.#open()
      this.#log.warn('another machine has taken over the drive, so this node is now read-only')
    })
  }

  /** Records that the import from `from` is complete, or that its files are lost. */
  importDone(from: string): Promise<void> {
    return this.#moving.run(async () => {
      if (this.current.pendingImport?.from === from) await this.dir.importDone()
    })
  }

  /**
   * Registers a listener that is called when the role, leader, configuration or a node record
   * changes.
   *
   * @returns a function that removes the listener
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

  /**
   * Reloads the node records in the background. Calls made during a reload are coalesced into one
   * additional reload.
   */
  refresh(): void {
    this.#stale = true
    this.#refreshing ??= this.#refreshAll().finally(() => {
      this.#refreshing = undefined
    })
  }

  /**
   * Reloads the node records, and resolves once they are at least as recent as the state was at the
   * time of the call.
   */
  async refreshed(): Promise<void> {
    this.refresh()
    await this.#refreshing
  }

  async #refreshAll(): Promise<void> {
    while (this.#stale) {
      this.#stale = false
      await this.#refresh().catch((err) =>
        this.#log.debug({ err }, 'could not read the member records'),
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
    // The log now lists the members, so the list that other nodes provided is no longer needed.
    if (isIn && this.status()?.leader !== undefined) {
      this.members.setLearnedMembers([])
      this.#informed = replica
    }
    this.#saveMembers()
    this.#notify()
  }

  /**
   * Saves the list of other members to disk. If the log or state is corrupted later, this node
   * needs the list to accept messages from them.
   */
  #saveMembers(): void {
    const replica = this.replica
    if (replica === undefined || this.#informed !== replica) return
    const members = this.members.known()
    void this.#moving
      .run(async () => {
        if (replica === this.replica) await this.dir.update({ members })
      })
      .catch((err) => this.#log.warn({ err }, 'could not save the member list'))
  }

  /**
   * Records on disk that this node has fenced itself. Otherwise it might not detect the divergence
   * after a restart, and would let the leader overwrite its state.
   */
  #saveDivergence(): void {
    const replica = this.replica
    void this.#moving
      .run(async () => {
        if (replica === this.replica) await this.dir.update({ diverged: true })
      })
      .catch((err) =>
        this.#log.warn({ err }, 'could not record that this node has diverged from the cluster'),
      )
  }

  #notify(): void {
    for (const listener of this.#listeners) listener()
  }
}
