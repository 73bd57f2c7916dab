/**
 * The entry point for this node's cluster membership and for the administrative operations on the
 * cluster: invite, join, leave, promote, remove, recover and so on.
 *
 * `Cluster` mostly wires other parts together. `ClusterMembership` owns the directory `raft/` and
 * the replica, `ClusterMoves` replaces one membership with another, and `MemberServer` handles
 * requests from other nodes. Three background workers wake up whenever the membership changes: the
 * membership and revocation workers, which act only on the leader, and the upkeep tasks, which run
 * on every member.
 *
 * Operations on other members are declarative. Promoting, demoting or removing a member does not
 * change the Raft configuration directly. It commits a command that records the desired state in
 * the member's node record, and then polls until the leader has carried it out. The request
 * therefore survives a crash of this node or a leader change, and repeating it is harmless.
 *
 * Safety checks run before that command is committed. A demotion or removal is rejected if the
 * remaining voters would have no quorum, because it could not be undone. A removal that would make
 * files unreadable requires `force`.
 *
 * With `lazy`, the replica is opened on first use, so that CLI commands that run without a node pay
 * for it only if they need the metadata.
 */

import { createHash, randomBytes } from 'node:crypto'
import { base58btc } from 'multiformats/bases/base58'
import {
  type AbortOptions,
  type Clock,
  DpsError,
  delay,
  type PacedWorker,
  type Part,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import type { Fact } from '../../health/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import { relayIn } from '../../parsing/index.js'
import { type NodeId, nodeIdOf, peerOf } from '../../raft/index.js'
import type {
  InvitationRecord,
  NodeRecord,
  Revocation,
  WantedRole,
} from '../../wire/state/types.js'
import type { QuorumLoss } from '../client/index.js'
import {
  type ClusterNetwork,
  MemberClient,
  type Metadata,
  type MetadataClient,
  MetadataOnDemand,
} from '../client/index.js'
import type { MemberKeys, SavedHistory } from '../history/index.js'
import {
  type ClusterStatus,
  type DiskOfMachine,
  diskMembersOf,
  encodeToken,
  type Invitation,
  type JoinOutcome,
  type LeaveOutcome,
  type ListedCredential,
  listInvitations,
  type MemberOutcome,
  type NodeChanges,
  type RebuildOutcome,
  type RecoverOutcome,
  readCluster,
  SECRET_BYTES,
  TOKEN_ADDRS_MAX,
} from '../members/index.js'
import { historyKeyId, newSeal } from '../seals/index.js'
import type { CallerOptions } from '../state-machine/index.js'
import type { ClockDeviation, TimeDoubt } from '../time/index.js'
import { mayManage } from '../users/index.js'
import { folderVaultsOf } from '../vaults/index.js'
import { type FormerState, unreviewedStates } from './kept-states.js'
import { LevelRaiser } from './level-raiser.js'
import { checkMajorityWithout } from './majority.js'
import { MemberServer } from './member-server.js'
import { ClusterMembership, type ClusterMembershipComponents } from './membership.js'
import { inspectMembership, liveMembership, type MembershipFacts } from './membership-facts.js'
import { type MembershipInit, membershipWorker } from './membership-worker.js'
import { measureCluster } from './metrics.js'
import { ClusterMoves, type JoinOptions, type LeaveOptions, type MovesComponents } from './moves.js'
import { EXAMPLES, type OnlyCopies, onlyCopiesOf } from './only-copies.js'
import { planRevocation, type RevocationPlan } from './revocation-plan.js'
import { revocationWorker } from './revocation-worker.js'
import {
  clockFacts,
  clusterStatus,
  LEADERLESS_MS,
  replicaFacts,
  replicaFailureOf,
  roleOf,
} from './status.js'
import { ClusterUpkeep } from './upkeep.js'

export interface ClusterComponents {
  metadata: Metadata & Pick<MetadataClient, 'replaceReplica'>
  members: ClusterMembershipComponents['members']
  current: ClusterMembershipComponents['current']
  makeReplica: ClusterMembershipComponents['makeReplica']
  freeUpSpace?: ClusterMembershipComponents['freeUpSpace']
  memberKeys: Pick<MemberKeys, 'createSecret'>
  /**
   * The cluster network. Undefined if networking is disabled, in which case this node can neither
   * join another cluster nor accept new members.
   */
  network: ClusterNetwork | undefined
  clock: Clock
  timers: Timers
  log: Log
  metrics?: Metrics
  /** Returns the voters whose clocks are wrong. */
  clockDeviations?: () => readonly ClockDeviation[]
  /** Returns the reason, if any, why the cluster time may be wrong. */
  timeDoubt?: () => TimeDoubt | undefined
  quorumLoss?: () => QuorumLoss
  hasProtectedDisks?: MovesComponents['hasProtectedDisks']
}

export interface ClusterInit extends MembershipInit {
  /** Path of the `raft/` directory. */
  path: string
  peerId: string
  name: string
  /** Returns the node's current name. Provide it if the name can change while the node runs. */
  currentName?(): string
  zone: string
  /** Value of the `node.mode` setting. Each member uses its own setting. */
  mode: string
  /** If true, the replica is opened on first use instead of at startup. */
  lazy: boolean
  /** The disk that this node represents, if it is a disk member. */
  disk?: DiskOfMachine | undefined
}

export interface RemovalOptions extends LeaveOptions {
  /** Removes the member even if some files become unreadable as a result. */
  force?: boolean
  /** Only reports what the removal would do, without changing anything. */
  dryRun?: boolean
  /**
   * Which of the node's credentials to revoke. `everything` also works for a node that has already
   * been removed.
   *
   * @default 'owner'
   */
  revocation?: Revocation
}

export interface Removal extends MemberOutcome, OnlyCopies, RevocationPlan {
  /** True if the node had already been reported as lost. */
  wasLost: boolean
  /** True if the history is encrypted, in which case its key is rotated when a node is lost. */
  hasHistoryKey: boolean
  /** Names of the vaults that are stored in folders on the removed node. */
  folderVaults?: readonly string[]
}

const INVITATION_TTL_MS = 3_600_000
const REJOIN_TTL_MS = 300_000
/**
 * Timeout for a membership change. It is long enough for a learner to catch up and become a voter.
 */
const CHANGE_TIMEOUT_MS = 60_000
const POLL_MS = 50

/**
 * Manages this node's cluster membership and implements the administrative operations on the
 * cluster.
 *
 * When a method that changes the cluster resolves, the change is in effect. After UNAVAILABLE or
 * DEADLINE_EXCEEDED, the change may still take effect later, and it is safe to repeat the call.
 *
 * A `peer` parameter is a member's name, its peer id, or a prefix of that id with at least 6
 * characters. Methods throw NOT_FOUND if no member matches, and INVALID_ARGUMENT if several do.
 */
export class Cluster implements Part {
  readonly serviceId = 'cluster'
  /**
   * The metadata client for all of this node's commands and reads. With `lazy`, it opens the
   * replica on first use.
   */
  readonly metadata: Metadata
  readonly #components: Omit<ClusterComponents, 'metadata'>
  readonly #init: ClusterInit
  readonly #membership: ClusterMembership
  readonly #client: MemberClient | undefined
  readonly #worker: PacedWorker
  readonly #revocations: PacedWorker
  readonly #upkeep: ClusterUpkeep
  readonly #moves: ClusterMoves
  /** Handles requests on `/dps/cluster`. */
  readonly server: MemberServer
  /** Raises the cluster's feature level. */
  readonly levels: LevelRaiser

  constructor(components: ClusterComponents, init: ClusterInit) {
    const log = components.log.child({ component: 'cluster', service_id: this.serviceId })
    const { members, current, network, clock, timers, makeReplica, freeUpSpace } = components
    const metadata = init.lazy
      ? new MetadataOnDemand(components.metadata, this)
      : components.metadata
    this.metadata = metadata
    this.#components = { ...components, log }
    this.#init = init
    const { path, peerId, mode } = init
    this.#membership = new ClusterMembership(
      {
        metadata: components.metadata,
        members,
        current,
        makeReplica,
        freeUpSpace,
        clock,
        timers,
        log,
      },
      { path, peerId, mode },
    )
    const membership = this.#membership
    measureCluster(components.metrics, membership)
    this.#client = network === undefined ? undefined : new MemberClient(network)
    const invite = async (options: AbortOptions) =>
      (await this.invite({ ttlMs: REJOIN_TTL_MS }, options)).token
    this.server = new MemberServer({ membership, metadata, invite, clock, log })
    this.#worker = membershipWorker(
      { metadata, runner: () => this.#membership.runner, clock, timers, log },
      init,
    )
    const { memberKeys } = components
    this.#revocations = revocationWorker({
      membership,
      metadata,
      memberKeys,
      clock,
      timers,
      log,
    })
    const shared = { membership, metadata, network, client: this.#client, clock, timers, log }
    this.#moves = new ClusterMoves(
      { ...shared, hasProtectedDisks: components.hasProtectedDisks },
      init,
    )
    const moves = this.#moves
    const resume = async (options: AbortOptions) => void (await moves.resume(options))
    this.levels = new LevelRaiser({
      membership,
      metadata: components.metadata,
      client: this.#client,
    })
    this.#upkeep = new ClusterUpkeep(
      {
        ...shared,
        levels: this.levels,
        resume,
        rejoin: (options) => moves.rejoin(options),
        isMoving: () => moves.isMoving,
      },
      init,
    )
    this.#membership.onChange(() => {
      this.#worker.wake()
      this.#revocations.wake()
      this.#upkeep.wake()
    })
  }

  /**
   * Loads the membership from disk and, unless `lazy` is set, opens the replica.
   *
   * @throws DATA_LOSS if the membership file is unreadable
   * @throws any error from starting the replica
   */
  async start(): Promise<void> {
    await this.#membership.load()
    if (!this.#init.lazy) await this.#open()
  }

  /** Opens the replica if it isn't open yet. Idempotent. */
  async open(): Promise<void> {
    await this.#open()
    await this.#membership.settled()
  }

  async #open(): Promise<void> {
    await this.#membership.open()
    await this.#worker.start()
    await this.#revocations.start()
    await this.#upkeep.start()
  }

  /** Signals that the network has started or has new addresses, so that this node publishes them. */
  networkUp(): void {
    this.#upkeep.wake()
  }

  /** Stops the background workers and closes the replica. */
  async stop(): Promise<void> {
    await this.#upkeep.stop()
    await this.#revocations.stop()
    await this.#worker.stop()
    await this.#membership.close()
  }

  /** Id of the cluster that this node belongs to. */
  get clusterId(): string {
    return this.#membership.current.clusterId
  }

  /**
   * True while this node's files are being imported into the cluster. Their chunks must be kept
   * until the import has finished.
   */
  get importing(): boolean {
    return this.#membership.current.pendingImport !== undefined
  }

  /** True if the cluster was recovered on another machine, without this node. */
  get isSuperseded(): boolean {
    return this.#membership.current.supersededAt !== undefined
  }

  /** Whether this node knows that it was removed, superseded or has diverged, so its state is stale. */
  get isFenced(): boolean {
    const { removed, diverged } = this.#membership.current
    return Boolean(removed || diverged || this.#membership.status()?.diverged)
  }

  /**
   * Registers a listener for changes of the role, the leader, the configuration or a node record.
   *
   * @returns a function that removes the listener
   */
  onChange(listener: () => void): () => void {
    return this.#membership.onChange(listener)
  }

  /** Returns the multiaddrs of a member, without its peer id. */
  addressesOf(id: NodeId): readonly string[] {
    return this.#membership.members.addressesOf(id)
  }

  /** Returns the peer ids of the other members. */
  others(): string[] {
    return this.#membership.members.others()
  }

  /**
   * Returns the cluster id, the leader's peer id and this node's role, without sending any
   * requests.
   */
  brief(): { id: string; leader: string | undefined; role: ClusterStatus['role'] } {
    const { current, leader } = this.#membership
    return {
      id: current.clusterId,
      leader: leader === undefined ? undefined : peerOf(leader),
      role: current.removed ? 'removed' : roleOf(this.#membership, current.nodeId),
    }
  }

  /** The current Raft term, or 0 if there is no replica. */
  get term(): number {
    return this.#membership.status()?.term ?? 0
  }

  /** How long the cluster has been without a leader, in milliseconds, or 0 if it has one. */
  get leaderlessMs(): number {
    return this.#membership.leaderlessMs
  }

  /** True during the first few seconds without a leader, when an election may still succeed. */
  get isElecting(): boolean {
    return this.brief().leader === undefined && this.leaderlessMs <= LEADERLESS_MS
  }

  /** Duration of the last Raft log write to disk, in milliseconds, or 0 if there is no replica. */
  get writeMs(): number {
    return this.#membership.status()?.timings.saveMs ?? 0
  }

  /**
   * The error that keeps this node's replica from participating in the cluster, for example because
   * it has stopped or its disk is hung. Undefined if there is none.
   */
  get failure(): DpsError | undefined {
    return replicaFailureOf(this.#membership)
  }

  /** Returns the facts about the replica, its level and the clocks, from memory. */
  facts(): Fact[] {
    const { quorumLoss, clockDeviations, timeDoubt } = this.#components
    return [
      ...replicaFacts(this.#membership, quorumLoss),
      ...this.levels.facts(),
      ...clockFacts(this.#membership, clockDeviations?.() ?? [], timeDoubt?.()),
    ]
  }

  /**
   * Returns the status of the cluster for `cluster status`. Opens the replica if necessary and
   * probes the other members.
   */
  async status(options: AbortOptions = {}): Promise<ClusterStatus> {
    await this.open()
    await this.#membership.refreshed()
    const { current } = this.#membership
    const own =
      this.#membership.status() === undefined ? undefined : this.server.probeHere(current.clusterId)
    const { peerId } = this.#init
    const input = {
      membership: this.#membership,
      peerId,
      mode: this.#init.mode,
      own,
      client: this.#client,
    }
    return clusterStatus(input, options)
  }

  /**
   * Creates an invitation, which by default admits one node and expires after one hour. The token
   * appears only in the return value; it is never stored or logged.
   *
   * @throws FAILED_PRECONDITION if this node has no network or was removed from the cluster
   * @throws INVALID_ARGUMENT if `uses` is out of range, or `ttlMs` is not between 1 ms and 30 days
   */
  async invite(
    { ttlMs = INVITATION_TTL_MS, uses = 1 }: { ttlMs?: number; uses?: number } = {},
    options: AbortOptions = {},
  ): Promise<Invitation> {
    const network = this.#networkNeeded()
    this.#memberNeeded()
    // On a busy machine, a new node may not have created its cluster record yet.
    const { replica } = this.#membership
    if (replica && readCluster(replica.machine) === undefined) await this.#upkeep.runNow(options)
    const { clusterId } = this.#membership.current
    const { peerId } = this.#init
    const id = base58btc.encode(randomBytes(9)).slice(1)
    const secret = randomBytes(SECRET_BYTES)
    const { expiresAtMs } = await this.metadata.execute(
      {
        type: 'createInvitation',
        id,
        secretHash: createHash('sha256').update(secret).digest(),
        ttlMs,
        usesMax: uses,
        createdBy: peerId,
      },
      options,
    )
    const own = network.addrs().map((addr) => `${addr}/p2p/${peerId}`)
    // Include addresses of other members, because this node may be offline when the invited node
    // joins.
    const others = this.#membership.members
      .addresses()
      .filter(({ nodeId }) => peerOf(nodeId) !== peerId)
      .flatMap(({ nodeId, addrs }) =>
        addrs.slice(0, 2).map((addr) => `${addr}/p2p/${peerOf(nodeId)}`),
      )
    const direct = own.filter((addr) => !relayIn(addr)).slice(0, TOKEN_ADDRS_MAX / 2)
    const addrs = [...direct, ...own.filter(relayIn), ...others].slice(0, TOKEN_ADDRS_MAX)
    const token = encodeToken({ clusterId, invitationId: id, secret, addrs, expiresAtMs })
    return { id, token, expiresAtMs, uses }
  }

  /**
   * Lists the invitations that can still be used, sorted by expiry time. Nodes are identified by
   * name if they have one, and by peer id otherwise.
   */
  async invitations(options: AbortOptions = {}): Promise<Omit<InvitationRecord, 'secretHash'>[]> {
    const view = await this.metadata.read(options)
    const all = await listInvitations(view, options)
    await this.#membership.refreshed()
    const { records } = this.#membership.members
    const nameOf = (id: string) => records.find(({ peerId }) => peerId === id)?.name || id
    const nowMs = this.#components.clock.now()
    return all
      .filter(({ expiresAtMs, usedBy, usesMax }) => expiresAtMs > nowMs && usedBy.length < usesMax)
      .filter(({ inviter }) => mayManage(view, inviter, nowMs))
      .sort((a, b) => a.expiresAtMs - b.expiresAtMs)
      .map(({ secretHash: _, createdBy, usedBy, ...rest }) => ({
        ...rest,
        createdBy: nameOf(createdBy),
        usedBy: usedBy.map(nameOf),
      }))
  }

  /**
   * Revokes an invitation. Nodes that have already joined with it remain members.
   *
   * @throws NOT_FOUND if there is no such invitation
   */
  async revokeInvitation(id: string, options: AbortOptions = {}): Promise<void> {
    const all = await listInvitations(await this.metadata.read(options), options)
    if (!all.some((invitation) => invitation.id === id)) {
      throw new DpsError('NOT_FOUND', `invitation '${id.slice(0, 20)}' not found`, {
        hint: 'list the invitations with: dps-node cluster invitation ls',
      })
    }
    await this.metadata.execute({ type: 'endInvitations', ids: [id] }, options)
  }

  /**
   * Joins the cluster that issued the invitation token. If the join is interrupted, call this again
   * with the same token.
   *
   * @throws INVALID_ARGUMENT if the token is malformed
   * @throws UNAVAILABLE if no member responds
   * @throws FAILED_PRECONDITION if this node can't join, for example because it has no network
   * @throws ABORTED while another join, leave, recovery or rebuild is running
   */
  join(token: string, options: AbortOptions & JoinOptions = {}): Promise<JoinOutcome> {
    this.#networkNeeded()
    return this.#moves.join(token, options)
  }

  /** Gives up this node's history for that of the other members. See `ClusterMoves.rejoin`. */
  rejoin(options: AbortOptions = {}): Promise<JoinOutcome> {
    return this.#moves.rejoin(options)
  }

  /** Returns what this node and the members that respond know about the drive. Changes nothing. */
  async inspect(options: AbortOptions = {}): Promise<MembershipFacts> {
    await this.open()
    await this.#membership.refreshed()
    return inspectMembership({ ...liveMembership(this.#membership), client: this.#client }, options)
  }

  /** Lists this node's former states that have not been compared with the drive yet. */
  unreviewedStates(): Promise<FormerState[]> {
    return unreviewedStates(this.#init.path)
  }

  /** The ids of this cluster's predecessors, followed by its own. */
  get lineage(): string[] {
    return this.#membership.lineage
  }

  /**
   * Leaves the cluster (see `ClusterMoves.leave`). The result also lists the credentials that the
   * cluster revokes as a consequence.
   */
  async leave(options: LeaveOptions = {}): Promise<LeaveOutcome & { revoked: ListedCredential[] }> {
    const { replica, leader } = this.#membership
    const own = { peerId: this.#init.peerId, revocation: 'owner' } as const
    // Without a leader, the cluster never learns that this node has left, so it revokes nothing.
    const plan = replica && leader ? await planRevocation(replica.machine, own, options) : undefined
    const folderVaults = replica ? folderVaultsOf(replica.machine, this.#init.peerId) : []
    const outcome = await this.#moves.leave(options)
    return { ...outcome, folderVaults, revoked: (outcome.left && plan?.revoked) || [] }
  }

  /** Counts the files that have no copy on any other node, according to the local replica. */
  async onlyCopies(
    options: AbortOptions & CallerOptions = {},
  ): Promise<{ onlyCopies: number; examples: string[] }> {
    await this.open()
    const view = await this.metadata.read({ ...options, stale: true })
    const { peerId } = this.#init
    const { onlyCopies, names } = await onlyCopiesOf(view, peerId, options)
    return { onlyCopies, examples: names.slice(0, EXAMPLES) }
  }

  /**
   * Recovers from a permanent loss of quorum by starting a new single-node cluster from this node's
   * metadata. Without `force`, it only reports the lost members and the warnings.
   *
   * @throws ABORTED while another join, leave, recovery or rebuild is running
   */
  recover(options: AbortOptions & { force: boolean }): Promise<RecoverOutcome> {
    return this.#moves.recover(options)
  }

  /** Rebuilds a cluster on this node from a saved history. See `ClusterMoves.rebuild`. */
  async rebuild(history: SavedHistory, options: AbortOptions = {}): Promise<RebuildOutcome> {
    await this.open()
    return this.#moves.rebuild(history, options)
  }

  /**
   * Promotes a member to a voter, and waits until the change is in effect.
   *
   * @throws FAILED_PRECONDITION if the member is not a full-time node
   * @throws DEADLINE_EXCEEDED if the member does not catch up in time
   */
  promote(peer: string, options: AbortOptions = {}): Promise<MemberOutcome> {
    return this.#changeRole(peer, 'voter', options)
  }

  /**
   * Demotes a member to a learner, and waits until the change is in effect.
   *
   * @throws FAILED_PRECONDITION if the member is not a full-time node, or if the remaining voters
   *   would have no quorum
   */
  demote(peer: string, options: AbortOptions = {}): Promise<MemberOutcome> {
    return this.#changeRole(peer, 'learner', options)
  }

  async #changeRole(
    peer: string,
    wantedRole: Exclude<WantedRole, 'auto'>,
    options: AbortOptions,
  ): Promise<MemberOutcome> {
    this.#memberNeeded()
    const { peerId, incarnation, kind } = await this.#find(peer, options)
    if (kind !== 'full-time') {
      const does =
        kind === 'witness' ? 'always votes' : 'votes only when there are exactly two other voters'
      throw new DpsError('FAILED_PRECONDITION', `${peer} is a ${kind} node, which ${does}`, {
        hint: `to make it a full-time node, run: dps-node node set ${peer} --full-time`,
      })
    }
    const id = nodeIdOf(peerId, incarnation)
    if (wantedRole === 'learner')
      await checkMajorityWithout(
        { membership: this.#membership, client: this.#client },
        id,
        'demoting',
        options,
      )
    const member = { peerId, incarnation }
    await this.metadata.execute({ type: 'setWantedRole', wantedRole, ...member }, options)
    await this.#until(
      () => roleOf(this.#membership, id) === wantedRole,
      `${peerId} is not a ${wantedRole} yet; it will become one as soon as it has caught up`,
      options,
    )
    return { peerId, role: wantedRole, onlyCopies: 0 }
  }

  /**
   * Changes a member's kind, capacity, name or zone. It resolves once the change is committed; the
   * leader then reassigns votes and moves files in the background.
   *
   * @throws FAILED_PRECONDITION if no full-time node would be left
   */
  async setNode(
    peer: string,
    changes: NodeChanges,
    options: AbortOptions = {},
  ): Promise<{ peerId: string }> {
    this.#memberNeeded()
    const { peerId, incarnation } = await this.#find(peer, options)
    const { records } = this.#membership.members
    const storesFiles = ({ state, leaving, kind }: NodeRecord) =>
      state !== 'removed' && !leaving && kind === 'full-time'
    const others = records.filter((each) => each.peerId !== peerId)
    if (changes.kind === 'part-time' && diskMembersOf(records, peerId).length > 0) {
      const message = `${peer} has protected disks, so it can't be a spare`
      throw new DpsError('FAILED_PRECONDITION', message, {
        hint: 'retire its disks first; on that machine, run: dps-node disk retire DIR',
      })
    }
    if ((changes.kind ?? 'full-time') !== 'full-time' && !others.some(storesFiles)) {
      throw new DpsError('FAILED_PRECONDITION', `${peer} is the only full-time node`, {
        hint: 'invite another node first: dps-node cluster invite',
      })
    }
    await this.metadata.execute({ type: 'setNode', peerId, incarnation, ...changes }, options)
    return { peerId }
  }

  /**
   * Removes a member together with its disk members, and revokes its credentials. The member does
   * not have to be reachable. Once the request is committed, the leader completes it even if this
   * node fails. To remove this node itself, use `leave`.
   *
   * @returns the files that can't be read without the member, and the credentials that are revoked
   *   or kept
   * @throws FAILED_PRECONDITION if files would become unreadable and `force` is not set, if `peer`
   *   is this node, or if the remaining voters would have no quorum
   */
  async remove(
    peer: string,
    { force = false, dryRun = false, revocation = 'owner', check, ...options }: RemovalOptions = {},
  ): Promise<Removal> {
    this.#memberNeeded()
    const record = await (revocation === 'everything'
      ? this.#findLost(peer, options)
      : this.#find(peer, options))
    const { peerId, incarnation, isLost: wasLost = false } = record
    if (peerId === this.#init.peerId) {
      throw new DpsError('FAILED_PRECONDITION', 'a node cannot remove itself', {
        hint: 'to leave the cluster, run: dps-node cluster leave',
      })
    }
    const id = nodeIdOf(peerId, incarnation)
    await checkMajorityWithout(
      { membership: this.#membership, client: this.#client },
      id,
      'removing',
      options,
    )
    const view = await this.metadata.read(options)
    const isMember = record.state !== 'removed'
    // The disk members of a lost machine have its keys too, so include them even if a recovery has
    // already removed them.
    const disks = this.#membership.members.records.filter(
      (each) =>
        each.machine === peerId && (each.state !== 'removed' || revocation === 'everything'),
    )
    const diskIds = disks.map((disk) => disk.peerId)
    const files = isMember
      ? await onlyCopiesOf(view, peerId, { ...options, disks: diskIds })
      : { onlyCopies: 0, names: [] }
    const { revoked, kept } = await planRevocation(view, { peerId, revocation }, options)
    // Credentials that were issued after the node was locked out stay valid.
    const isDone = wasLost && record.revocation === undefined
    const hasHistoryKey = historyKeyId(view) !== undefined
    const removal = {
      peerId,
      ...files,
      folderVaults: folderVaultsOf(view, peerId),
      revoked: isDone ? [] : revoked,
      kept,
      wasLost,
      hasHistoryKey,
    }
    if (dryRun) return { ...removal, role: isMember ? roleOf(this.#membership, id) : '' }
    if (files.onlyCopies > 0 && !force) {
      const some = files.names.slice(0, EXAMPLES).join(', ')
      throw new DpsError(
        'FAILED_PRECONDITION',
        `some files can't be read without ${peer}: ${some}`,
        {
          hint: `move the files off that node first, which also lists any vaults that must be moved: dps-node node drain ${peerId}`,
        },
      )
    }
    if (!force) await check?.([peerId, ...diskIds])
    // Seal the metadata first, so that the history contains the state from before the removal.
    await this.metadata.execute(newSeal(), options).catch((err) => {
      options.signal?.throwIfAborted()
      this.#components.log.warn({ err }, 'could not seal the metadata before removing a node')
    })
    for (const { peerId, incarnation } of [...disks, record]) {
      await this.metadata.execute({ type: 'retireNode', peerId, incarnation, revocation }, options)
    }
    // Wait until the local records show the request. Otherwise the removal of a former member would
    // appear to be complete already.
    await this.metadata.read(options)
    await this.#membership.refreshed()
    const { members } = this.#membership
    const isOut = () =>
      [...disks, record].every((each) => members.isGone(nodeIdOf(each.peerId, each.incarnation))) &&
      !members.records.some((each) => [peerId, ...diskIds].includes(each.peerId) && each.revocation)
    await this.#until(isOut, `${peerId} has not been removed yet`, options)
    return { ...removal, role: '' }
  }

  /**
   * Finds a node that is being reported as lost, even if it is no longer a member. If there is no
   * leader, the error gets a recovery hint, because the lost machine may have been needed for the
   * quorum.
   */
  async #findLost(peer: string, options: AbortOptions): Promise<NodeRecord> {
    try {
      return await this.#find(peer, options, { withRemoved: true })
    } catch (cause) {
      const { code, message } = toDpsError(cause)
      if (options.signal?.aborted || this.#membership.leader !== undefined) throw cause
      throw new DpsError(code, message, {
        cause,
        hint: 'start the other members; if they do not form a majority without the lost machine, first run: dps-node recover',
      })
    }
  }

  /**
   * Transfers the leadership to a member, and waits until that member has taken over.
   *
   * @throws FAILED_PRECONDITION if the member is not a voter
   * @throws UNAVAILABLE if the member doesn't take over in time
   */
  async transfer(peer: string, options: AbortOptions = {}): Promise<MemberOutcome> {
    this.#memberNeeded()
    const { peerId, incarnation } = await this.#find(peer, options)
    const id = nodeIdOf(peerId, incarnation)
    if (roleOf(this.#membership, id) !== 'voter') {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `${peerId} is a learner, and only a voter can become the leader`,
        {
          hint: `to make it a voter, run: dps-node cluster promote ${peer}`,
        },
      )
    }
    const { runner } = this.#membership
    if (runner === undefined) throw noReplica()
    if (this.#membership.status()?.leader !== id) await runner.transfer(id, options)
    const leads = () => this.#membership.status()?.leader === id
    await this.#until(leads, `${peerId} has not become the leader yet`, options)
    return { peerId, role: 'voter', onlyCopies: 0 }
  }

  /**
   * Looks up a member after refreshing the node records, so that a node that has just joined is
   * found.
   */
  async #find(
    peer: string,
    options: AbortOptions,
    { withRemoved = false } = {},
  ): Promise<NodeRecord> {
    await this.metadata.read(options)
    await this.#membership.refreshed()
    return this.#membership.members.resolve(peer, { withRemoved })
  }

  /**
   * Polls until `isSo` returns true.
   *
   * @param late the message of the DEADLINE_EXCEEDED error that is thrown on timeout
   */
  async #until(isSo: () => boolean, late: string, { signal }: AbortOptions): Promise<void> {
    const { clock } = this.#components
    const deadline = clock.monotonicMs() + CHANGE_TIMEOUT_MS
    while (!isSo()) {
      if (clock.monotonicMs() > deadline) {
        throw new DpsError('DEADLINE_EXCEEDED', late, {
          hint: 'for details, run: dps-node cluster status',
        })
      }
      await delay(POLL_MS, signal === undefined ? {} : { signal })
    }
  }

  #networkNeeded(): ClusterNetwork {
    const { network } = this.#components
    if (network !== undefined) return network
    throw new DpsError(
      'FAILED_PRECONDITION',
      'networking is disabled on this node, so it cannot form a cluster with other nodes',
      {
        hint: 'change the mode with: dps-node config set node.mode hybrid',
      },
    )
  }

  #memberNeeded(): void {
    const { current } = this.#membership
    if (!current.removed) return
    throw new DpsError(
      'FAILED_PRECONDITION',
      `this node was removed from cluster ${current.clusterId}`,
      { hint: 'rejoin with an invitation, or continue as a single node: dps-node cluster leave' },
    )
  }
}

function noReplica(): DpsError {
  return new DpsError('UNAVAILABLE', 'the metadata replica is not open')
}
