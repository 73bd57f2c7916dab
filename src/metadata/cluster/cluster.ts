/** The cluster membership of this node, and the operations that users run on the cluster. */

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
import type { Log, Metrics } from '../../observability/index.js'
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
  type ClusterWarning,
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
import type { ClockDeviation, TimeDoubt } from '../time/index.js'
import { mayManage } from '../users/index.js'
import { folderVaultsOf } from '../vaults/index.js'
import { checkMajorityWithout } from './majority.js'
import { MemberServer } from './member-server.js'
import { ClusterMembership, type ClusterMembershipComponents } from './membership.js'
import { type MembershipInit, membershipWorker } from './membership-worker.js'
import { measureCluster } from './metrics.js'
import { ClusterMoves, type JoinOptions, type MovesComponents } from './moves.js'
import { EXAMPLES, type OnlyCopies, onlyCopiesOf } from './only-copies.js'
import { planRevocation, type RevocationPlan } from './revocation-plan.js'
import { revocationWorker } from './revocation-worker.js'
import {
  clockWarnings,
  clusterStatus,
  LEADERLESS_MS,
  replicaFailureOf,
  roleOf,
  timeWarnings,
  warningsOf,
} from './status.js'
import { ClusterUpkeep } from './upkeep.js'

export interface ClusterComponents {
  metadata: Metadata & Pick<MetadataClient, 'replaceReplica'>
  members: ClusterMembershipComponents['members']
  current: ClusterMembershipComponents['current']
  makeReplica: ClusterMembershipComponents['makeReplica']
  makeRoom?: ClusterMembershipComponents['makeRoom']
  memberKeys: Pick<MemberKeys, 'createSecret'>
  /** Undefined without a network. Then no node can join, and this node can't join another cluster. */
  network: ClusterNetwork | undefined
  clock: Clock
  timers: Timers
  log: Log
  metrics?: Metrics
  /** Returns the voters whose clocks are wrong. */
  clockDeviations?: () => readonly ClockDeviation[]
  /** Returns why the time on which the voters agree may be wrong. */
  timeDoubt?: () => TimeDoubt | undefined
  quorumLoss?: () => QuorumLoss
  hasProtectedDisks?: MovesComponents['hasProtectedDisks']
}

export interface ClusterInit extends MembershipInit {
  /** The path of the directory `raft/`. */
  path: string
  peerId: string
  name: string
  /** Returns the name if it can change while the node runs. */
  currentName?(): string
  zone: string
  /** The setting `node.mode`. Each member follows its own. */
  mode: string
  /** Opens the replica on first use instead of at the start. */
  lazy: boolean
  /** Set if this node is the member of one disk. */
  disk?: DiskOfMachine | undefined
}

export interface RemovalOptions extends AbortOptions {
  /** Also if files can't be read without the member. */
  force?: boolean
  /** Changes nothing. */
  dryRun?: boolean
  /** With `everything`, the node may have been removed before. @default 'owner' */
  revocation?: Revocation
}

export interface Removal extends MemberOutcome, OnlyCopies, RevocationPlan {
  /** True if the node had been reported as lost before. */
  wasLost: boolean
  /** True if the history is encrypted. It gets a new key when a node is lost. */
  hasHistoryKey: boolean
  /** The names of the vaults that are folders of the node. */
  folderVaults?: readonly string[]
}

const INVITATION_TTL_MS = 3_600_000
/** Long enough for a learner to catch up before it becomes a voter. */
const CHANGE_TIMEOUT_MS = 60_000
const POLL_MS = 50

/**
 * Failure semantics of methods that change the cluster: when they resolve, the change is in effect. After UNAVAILABLE
 * or DEADLINE_EXCEEDED it may still happen. Repeating the call is harmless.
 *
 * A parameter `peer` is a member's name, its peer id, or at least 6 characters from the start of that id. Methods throw
 * NOT_FOUND if no member matches, and INVALID_ARGUMENT if several do.
 */
export class Cluster implements Part {
  readonly serviceId = 'cluster'
  /** For all commands and reads of this node. With `lazy` it opens the replica on the first use. */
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

  constructor(components: ClusterComponents, init: ClusterInit) {
    const log = components.log.child({ component: 'cluster', service_id: this.serviceId })
    const { members, current, network, clock, timers, makeReplica, makeRoom } = components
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
        makeRoom,
        clock,
        timers,
        log,
      },
      { path, peerId, mode },
    )
    const membership = this.#membership
    measureCluster(components.metrics, membership)
    this.#client = network === undefined ? undefined : new MemberClient(network)
    this.server = new MemberServer({ membership, metadata, clock, log })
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
    this.#upkeep = new ClusterUpkeep({ ...shared, resume, isMoving: () => moves.isMoving }, init)
    this.#membership.onChange(() => {
      this.#worker.wake()
      this.#revocations.wake()
      this.#upkeep.wake()
    })
  }

  /** @throws DATA_LOSS if the membership file is unreadable, and the errors of starting the replica */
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

  /** Called when the network has started, and this node has addresses to publish. */
  networkUp(): void {
    this.#upkeep.wake()
  }

  async stop(): Promise<void> {
    await this.#upkeep.stop()
    await this.#revocations.stop()
    await this.#worker.stop()
    await this.#membership.close()
  }

  get clusterId(): string {
    return this.#membership.current.clusterId
  }

  /**
   * True while files of this node are being imported into the cluster. Their chunks must be kept until then.
   */
  get importing(): boolean {
    return this.#membership.current.pendingImport !== undefined
  }

  /** True if the cluster was recovered without this node. */
  get isSuperseded(): boolean {
    return this.#membership.current.supersededAt !== undefined
  }

  /** The multiaddrs of a member, without its peer id. */
  addressesOf(id: NodeId): readonly string[] {
    return this.#membership.members.addressesOf(id)
  }

  /** The peer ids of the other members. */
  others(): string[] {
    return this.#membership.members.others()
  }

  /** For the node's own status. Sends no requests. */
  brief(): { id: string; leader: string | undefined; role: ClusterStatus['role'] } {
    const { current, leader } = this.#membership
    return {
      id: current.clusterId,
      leader: leader === undefined ? undefined : peerOf(leader),
      role: current.removed ? 'removed' : roleOf(this.#membership, current.nodeId),
    }
  }

  /** The current term. 0 without a replica. */
  get term(): number {
    return this.#membership.status()?.term ?? 0
  }

  /** For how many milliseconds there has been no leader. 0 if there is one. */
  get leaderlessMs(): number {
    return this.#membership.leaderlessMs
  }

  /** True for the first seconds without a leader, in which it is not known whether a majority answers. */
  get isElecting(): boolean {
    return this.brief().leader === undefined && this.leaderlessMs <= LEADERLESS_MS
  }

  /** How long the last write of the log took until it was on disk. 0 without a replica. */
  get writeMs(): number {
    return this.#membership.status()?.timings.saveMs ?? 0
  }

  /** Why the replica of this node takes no part in the cluster: it has stopped, or its disk hangs. */
  get failure(): DpsError | undefined {
    return replicaFailureOf(this.#membership)
  }

  /** The problems that this node knows of without asking others. */
  problems(): ClusterWarning[] {
    return this.#warnings().filter(({ problem }) => problem)
  }

  /** Says why the cluster's time may be wrong. */
  timeWarnings(): ClusterWarning[] {
    return timeWarnings(this.#membership, this.#components.timeDoubt?.())
  }

  /** Returns the facts with which messages explain a missing quorum. */
  quorumLoss(): QuorumLoss | undefined {
    return this.#components.quorumLoss?.()
  }

  #warnings(): ClusterWarning[] {
    const deviations = this.#components.clockDeviations?.() ?? []
    return [
      ...warningsOf(this.#membership, this.quorumLoss()),
      ...clockWarnings(this.#membership, deviations),
      ...this.timeWarnings(),
    ]
  }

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
      warnings: this.#warnings(),
    }
    return clusterStatus(input, options)
  }

  /**
   * Creates an invitation, by default for one node and one hour. Only the answer contains the token; it is stored and
   * logged nowhere.
   *
   * @throws FAILED_PRECONDITION if this node has no network or was removed
   * @throws INVALID_ARGUMENT if `uses` is out of range, or `ttlMs` is not between 1 ms and 30 days
   */
  async invite(
    { ttlMs = INVITATION_TTL_MS, uses = 1 }: { ttlMs?: number; uses?: number } = {},
    options: AbortOptions = {},
  ): Promise<Invitation> {
    const network = this.#networkNeeded()
    this.#memberNeeded()
    // On a busy machine a new node may not have created its cluster yet.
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
    // Adds addresses of other members, because this node may be offline when the invited node joins.
    const others = this.#membership.members
      .addresses()
      .filter(({ nodeId }) => peerOf(nodeId) !== peerId)
      .flatMap(({ nodeId, addrs }) =>
        addrs.slice(0, 2).map((addr) => `${addr}/p2p/${peerOf(nodeId)}`),
      )
    const addrs = [...own.slice(0, TOKEN_ADDRS_MAX / 2), ...others].slice(0, TOKEN_ADDRS_MAX)
    const token = encodeToken({ clusterId, invitationId: id, secret, addrs, expiresAtMs })
    return { id, token, expiresAtMs, uses }
  }

  /** The invitations with which a node can still join, the first to expire first. Nodes are given by name if they have one. */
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

  /** Nodes that have joined with the invitation stay members. @throws NOT_FOUND if there is no such invitation */
  async endInvitation(id: string, options: AbortOptions = {}): Promise<void> {
    const all = await listInvitations(await this.metadata.read(options), options)
    if (!all.some((invitation) => invitation.id === id)) {
      throw new DpsError('NOT_FOUND', `there is no invitation '${id.slice(0, 20)}'`, {
        hint: 'list the invitations with: dps-node cluster invitation ls',
      })
    }
    await this.metadata.execute({ type: 'endInvitations', ids: [id] }, options)
  }

  /**
   * Joins the cluster that has issued the invitation. After an interruption, repeat it with the same token.
   *
   * @throws INVALID_ARGUMENT if the token is damaged, UNAVAILABLE if no member answers
   * @throws FAILED_PRECONDITION if this node can't join, for example without a network
   * @throws ABORTED while another join, leave, recovery or rebuild is running
   */
  join(token: string, options: AbortOptions & JoinOptions = {}): Promise<JoinOutcome> {
    this.#networkNeeded()
    return this.#moves.join(token, options)
  }

  /** See `ClusterMoves.leave`. Also returns what the cluster revokes because of it. */
  async leave(
    options: AbortOptions & { force?: boolean } = {},
  ): Promise<LeaveOutcome & { revoked: ListedCredential[] }> {
    const { replica, leader } = this.#membership
    const own = { peerId: this.#init.peerId, revocation: 'owner' } as const
    // Without a leader the cluster doesn't learn of it.
    const plan = replica && leader ? await planRevocation(replica.machine, own, options) : undefined
    const folderVaults = replica ? folderVaultsOf(replica.machine, this.#init.peerId) : []
    const outcome = await this.#moves.leave(options)
    return { ...outcome, folderVaults, revoked: (outcome.left && plan?.revoked) || [] }
  }

  /** Counts the files of which no other node has a copy, as far as this node's replica knows. */
  async onlyCopies(
    options: AbortOptions = {},
  ): Promise<{ onlyCopies: number; examples: string[] }> {
    await this.open()
    const view = await this.metadata.read({ ...options, stale: true })
    const { peerId } = this.#init
    const { onlyCopies, names } = await onlyCopiesOf(view, peerId, options)
    return { onlyCopies, examples: names.slice(0, EXAMPLES) }
  }

  /**
   * After the quorum is lost for good: continues with this node's metadata in a new cluster of one. Without `force`, it
   * only reports the lost members and the warnings.
   *
   * @throws ABORTED while another join, leave, recovery or rebuild is running
   */
  recover(options: AbortOptions & { force: boolean }): Promise<RecoverOutcome> {
    return this.#moves.recover(options)
  }

  /** See `ClusterMoves.rebuild`. */
  async rebuild(history: SavedHistory, options: AbortOptions = {}): Promise<RebuildOutcome> {
    await this.open()
    return this.#moves.rebuild(history, options)
  }

  /**
   * Makes a member a voter.
   *
   * @throws FAILED_PRECONDITION unless it is a full-time node, DEADLINE_EXCEEDED if it has not caught up in time
   */
  promote(peer: string, options: AbortOptions = {}): Promise<MemberOutcome> {
    return this.#changeRole(peer, 'voter', options)
  }

  /**
   * Makes a member a learner.
   *
   * @throws FAILED_PRECONDITION unless it is a full-time node, or if the remaining voters would have no quorum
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
        kind === 'witness' ? 'always votes' : 'votes only beside exactly two other voters'
      throw new DpsError('FAILED_PRECONDITION', `${peer} is a ${kind} node, which ${does}`, {
        hint: `change that with: dps-node node set ${peer} --full-time`,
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
      `${peerId} is not a ${wantedRole} yet: it becomes one as soon as it has caught up`,
      options,
    )
    return { peerId, role: wantedRole, onlyCopies: 0 }
  }

  /**
   * Changes a member's kind, capacity, name or zone. When it resolves, the change is committed. The leader then moves
   * votes and files in the background.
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
        hint: 'first retire them on that machine: dps-node disk retire DIR',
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
   * Removes a member with its disk members, and revokes its credentials. It may be unreachable. For this node itself use `leave`. Once the
   * request is committed, the leader finishes it, also if this node fails.
   *
   * @returns the files that can't be read without the member, and the credentials
   * @throws FAILED_PRECONDITION if there are such files and `force` is not set, if `peer` is this node, or if the
   * remaining voters would have no quorum
   */
  async remove(
    peer: string,
    { force = false, dryRun = false, revocation = 'owner', ...options }: RemovalOptions = {},
  ): Promise<Removal> {
    this.#memberNeeded()
    const record = await (revocation === 'everything'
      ? this.#findLost(peer, options)
      : this.#find(peer, options))
    const { peerId, incarnation, isLost: wasLost = false } = record
    if (peerId === this.#init.peerId) {
      throw new DpsError('FAILED_PRECONDITION', 'a node cannot remove itself', {
        hint: 'use: dps-node cluster leave',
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
    // Those of a lost machine have its keys too, even if a recovery has removed them.
    const disks = this.#membership.members.records.filter(
      (each) =>
        each.machine === peerId && (each.state !== 'removed' || revocation === 'everything'),
    )
    const diskIds = disks.map((disk) => disk.peerId)
    const files = isMember
      ? await onlyCopiesOf(view, peerId, { ...options, disks: diskIds })
      : { onlyCopies: 0, names: [] }
    const { revoked, kept } = await planRevocation(view, { peerId, revocation }, options)
    // What was issued after the node was locked out stays.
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
      throw new DpsError('FAILED_PRECONDITION', `files can't be read without ${peer}: ${some}`, {
        hint: `move them first; this also names the vaults that must move: dps-node node drain ${peerId}`,
      })
    }
    // So that the history has the state from before.
    await this.metadata.execute(newSeal(), options).catch((err) => {
      options.signal?.throwIfAborted()
      this.#components.log.warn({ err }, 'could not seal the metadata before removing a node')
    })
    for (const { peerId, incarnation } of [...disks, record]) {
      await this.metadata.execute({ type: 'retireNode', peerId, incarnation, revocation }, options)
    }
    // The record of a former member must show the request, or it would look finished.
    await this.metadata.read(options)
    await this.#membership.refreshed()
    const { members } = this.#membership
    const isOut = () =>
      [...disks, record].every((each) => members.isGone(nodeIdOf(each.peerId, each.incarnation))) &&
      !members.records.some((each) => [peerId, ...diskIds].includes(each.peerId) && each.revocation)
    await this.#until(isOut, `${peerId} has not been removed yet`, options)
    return { ...removal, role: '' }
  }

  /** Also finds former members. The lost machine may have been needed for the quorum. */
  async #findLost(peer: string, options: AbortOptions): Promise<NodeRecord> {
    try {
      return await this.#find(peer, options, { withRemoved: true })
    } catch (cause) {
      const { code, message } = toDpsError(cause)
      if (options.signal?.aborted || this.#membership.leader !== undefined) throw cause
      throw new DpsError(code, message, {
        cause,
        hint: 'start the other members; if they are no majority without the lost one, first run: dps-node cluster recover',
      })
    }
  }

  /**
   * Makes a member the leader.
   *
   * @throws FAILED_PRECONDITION if it is not a voter, UNAVAILABLE if it doesn't take over in time
   */
  async transfer(peer: string, options: AbortOptions = {}): Promise<MemberOutcome> {
    this.#memberNeeded()
    const { peerId, incarnation } = await this.#find(peer, options)
    const id = nodeIdOf(peerId, incarnation)
    if (roleOf(this.#membership, id) !== 'voter') {
      throw new DpsError('FAILED_PRECONDITION', `${peerId} is a learner: only a voter can lead`, {
        hint: `make it one with: dps-node cluster promote ${peer}`,
      })
    }
    const { runner } = this.#membership
    if (runner === undefined) throw noReplica()
    if (this.#membership.status()?.leader !== id) await runner.transfer(id, options)
    const leads = () => this.#membership.status()?.leader === id
    await this.#until(leads, `${peerId} has not become the leader yet`, options)
    return { peerId, role: 'voter', onlyCopies: 0 }
  }

  /** Finds a member in the newest records, so that one that has just joined is found too. */
  async #find(
    peer: string,
    options: AbortOptions,
    { withRemoved = false } = {},
  ): Promise<NodeRecord> {
    await this.metadata.read(options)
    await this.#membership.refreshed()
    return this.#membership.members.resolve(peer, { withRemoved })
  }

  /** Waits until this node sees that the change is in effect. */
  async #until(isSo: () => boolean, late: string, { signal }: AbortOptions): Promise<void> {
    const { clock } = this.#components
    const deadline = clock.monotonicMs() + CHANGE_TIMEOUT_MS
    while (!isSo()) {
      if (clock.monotonicMs() > deadline) {
        throw new DpsError('DEADLINE_EXCEEDED', late, { hint: 'see: dps-node cluster status' })
      }
      await delay(POLL_MS, signal === undefined ? {} : { signal })
    }
  }

  #networkNeeded(): ClusterNetwork {
    const { network } = this.#components
    if (network !== undefined) return network
    throw new DpsError(
      'FAILED_PRECONDITION',
      'a node without a network cannot be in a cluster with others',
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
      { hint: 'join again with an invitation, or continue alone: dps-node cluster leave' },
    )
  }
}

function noReplica(): DpsError {
  return new DpsError('UNAVAILABLE', 'the replica of the metadata is not open')
}
