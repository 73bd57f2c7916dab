/**
 * Moves this node from one cluster to another: joining, leaving, recovering after a loss of quorum,
 * and rebuilding from a saved history.
 *
 * Every node is always in exactly one cluster, so each of these operations ends the same way. It
 * prepares a new membership and switches to it with `ClusterMembership.swap`, which is crash-safe
 * and keeps the previous `raft/` directory on disk. Only one move runs at a time, and a concurrent
 * one fails with ABORTED.
 *
 * A move must not lose files without the user's consent. A node with files of its own can join an
 * unrelated cluster only if it imports them. The check is repeated once the replica is closed, since
 * files can arrive while the request is in flight. Any other state that a node gives up is marked for
 * review (see `kept-states.ts`), so a node can always join another branch of its own drive. Leaving
 * requires `force` if this node has the only copy of any file, and so does joining an unrelated
 * cluster if this node has users, links or anything else that can't be imported.
 *
 * Moves are designed to be repeated after an interruption. A join can be retried with the same
 * token, and a pending import is recorded in the membership, so that the upkeep tasks resume it
 * after a restart.
 */

import {
  type AbortOptions,
  type Clock,
  DpsError,
  delay,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { configurationOf, peerOf } from '../../raft/index.js'
import {
  type ClusterNetwork,
  type MemberClient,
  type StateClient,
  SUPERSEDED_HINT,
} from '../client/index.js'
import { holdsFiles, holdsPins, type SavedHistory } from '../history/index.js'
import {
  type Admission,
  type DiskOfMachine,
  decodeToken,
  type JoinApplication,
  type JoinOutcome,
  type LeaveOutcome,
  type NodeChanges,
  type RebuildOutcome,
  type RecoverOutcome,
  type Token,
} from '../members/index.js'
import { namesOfPath } from '../namespace/index.js'
import { programLevel } from '../state-machine/index.js'
import { listVaults } from '../vaults/index.js'
import { importFormerFiles } from './former-files.js'
import { joinLosses, replacesDrive } from './join-losses.js'
import { markUnreviewed } from './kept-states.js'
import { checkMajorityWithout } from './majority.js'
import { foundingOf } from './member-dir.js'
import type { ClusterMembership } from './membership.js'
import { inspectMembership, liveMembership } from './membership-facts.js'
import { EXAMPLES, onlyCopiesOf } from './only-copies.js'
import { rebuildCluster } from './rebuild-move.js'
import { buildRecovered, openWithFullLog } from './recover.js'
import { takeoverLossText } from './takeover-losses.js'
import { planTakeover } from './takeover-plan.js'
import { unreachableHint } from './unreachable-hint.js'

export interface MovesComponents {
  membership: ClusterMembership
  metadata: StateClient
  network: ClusterNetwork | undefined
  client: MemberClient | undefined
  clock: Clock
  timers: Timers
  log: Log
  /**
   * Returns true if this machine has protected disks. Their disk members follow this node into a
   * new cluster, even if they are not part of its current one.
   */
  hasProtectedDisks?: (() => boolean) | undefined
}

export interface MovesInit {
  peerId: string
  name: string
  zone: string
  /** The mode to use if this node creates a new cluster. */
  mode: string
  /** The disk that this node represents, if it is a disk member. */
  disk?: DiskOfMachine | undefined
}

/** Options for leaving a cluster. */
export interface LeaveOptions extends AbortOptions {
  force?: boolean
  /** Runs just before the members are removed, unless `force` is set. It throws to prevent that. */
  check?(peerIds: readonly string[]): Promise<void>
}

/** Options for joining a cluster. */
export interface JoinOptions extends Pick<NodeChanges, 'kind' | 'capacityBytes'> {
  /** The folder into which the node's own files are imported. */
  importUnder?: string
  /**
   * If true and the drive runs on a single machine, the node joins as a spare, regardless of
   * `kind`.
   */
  prefersSpare?: boolean
  /** Joins even if the node's own drive has users, links or other things that are then lost. */
  force?: boolean
}

/**
 * Maximum time to wait for a new member to receive everything that was committed when it joined.
 * After that, it continues to catch up in the background.
 */
const CATCH_UP_MS = 60_000
const LEAVE_TIMEOUT_MS = 60_000
const POLL_MS = 100
/**
 * Error codes that mean the whole cluster has rejected a join request. After any other error, a
 * different member may still accept the request.
 */
const FINAL: ReadonlySet<string> = new Set([
  'PERMISSION_DENIED',
  'FAILED_PRECONDITION',
  'RESOURCE_EXHAUSTED',
  'INVALID_ARGUMENT',
])

/**
 * Runs the operations that replace this node's membership (join, leave, recover and rebuild), one
 * at a time.
 */
export class ClusterMoves {
  readonly #components: MovesComponents
  readonly #init: MovesInit
  #moving: string | undefined
  #resuming: Promise<number> | undefined

  constructor(components: MovesComponents, init: MovesInit) {
    this.#components = components
    this.#init = init
  }

  /** True while this node is switching from one membership to another. */
  get isMoving(): boolean {
    return this.#moving !== undefined
  }

  async #alone<T>(what: string, work: () => Promise<T>): Promise<T> {
    if (this.#moving !== undefined) {
      throw new DpsError(
        'ABORTED',
        `a cluster ${this.#moving} operation is already running on this node`,
        {
          hint: 'wait until it has finished',
        },
      )
    }
    this.#moving = what
    try {
      return await work()
    } finally {
      this.#moving = undefined
    }
  }

  /**
   * Joins the cluster that issued the invitation token `text`. An interrupted join can be repeated
   * with the same token for as long as the token is valid.
   */
  async join(text: string, options: AbortOptions & JoinOptions = {}): Promise<JoinOutcome> {
    const token = decodeToken(text)
    const under = options.importUnder
    if (under !== undefined) namesOfPath(under)
    // This machine's disk members are full-time, so they would get most of the votes.
    const hasDisks = this.#components.hasProtectedDisks?.() === true
    if (hasDisks && options.kind === 'part-time') {
      throw new DpsError('FAILED_PRECONDITION', "a machine with protected disks can't be a spare", {
        hint: 'join without --part-time',
      })
    }
    const choices = hasDisks ? { ...options, prefersSpare: false } : options
    const outcome = await this.#alone('join', () => this.#join(token, under, choices))
    if (under === undefined || !outcome.caughtUp) return outcome
    // Import as the node itself, because the new cluster doesn't know the admin who requested the
    // join.
    const asNode = { ...options, caller: undefined }
    return { ...outcome, imported: await this.resume(asNode) }
  }

  async #join(
    token: Token,
    under: string | undefined,
    options: AbortOptions & JoinOptions,
  ): Promise<JoinOutcome> {
    const { membership } = this.#components
    const { clusterId } = token
    const known = membership.current
    if (known.clusterId === clusterId && known.supersededAt !== undefined) {
      const message = 'this invitation was created before another machine took over the drive'
      throw new DpsError('FAILED_PRECONDITION', message, { hint: SUPERSEDED_HINT })
    }
    const isRejoin = known.clusterId === clusterId
    if (isRejoin && (await this.#isStillMember(token, options))) {
      // The join is being repeated because the first response was lost, or because this node had
      // lost contact with the other members. It now accepts their messages again.
      const caughtUp = await this.#caughtUp(options)
      return { clusterId, caughtUp, imported: 0, keptAside: '' }
    }
    const { current } = membership
    const machine = membership.replica?.machine
    // This is set if the node was removed from a previous cluster before its import had finished.
    const { pendingImport } = current
    const hasFiles = pendingImport !== undefined || (machine !== undefined && holdsFiles(machine))
    const hasPins = machine !== undefined && (await holdsPins(machine))
    const canImport = machine !== undefined && !isRejoin && current.supersededAt === undefined
    if (canImport && pendingImport !== undefined) throw importing(pendingImport)
    const others = membership.members.others()
    // The cluster admits a bound node only if the two share a history.
    const bound = isRejoin || (hasFiles && under === undefined) || others.length > 0
    const [vault] = machine === undefined || bound ? [] : listVaults(machine)
    if (vault !== undefined) {
      const message = `the vault '${vault.name}' belongs to this node's current cluster and would stop receiving backups`
      throw new DpsError('FAILED_PRECONDITION', message, {
        hint: `invite the other nodes to this cluster instead, or first run: dps-node vault rm ${vault.name}`,
      })
    }
    const nowMs = this.#components.clock.now()
    const losses =
      machine === undefined || bound || current.removed || options.force
        ? []
        : await joinLosses(machine, { ...options, nowMs, isImporting: under !== undefined })
    const { name, zone, disk } = this.#init
    const { lineage } = membership
    const admission = await this.#requestAdmission(
      {
        clusterId,
        invitationId: token.invitationId,
        secret: token.secret,
        name,
        zone,
        addrs: this.#components.network?.addrs() ?? [],
        fromClusterId: current.clusterId,
        formerIds: lineage.slice(0, -1),
        // Only the cluster can tell whether it is another branch of this drive, which replaces nothing.
        bound: bound || losses.length > 0,
        kind: options.kind ?? 'full-time',
        capacityBytes: options.capacityBytes ?? 0,
        level: programLevel(),
        prefersSpare: options.prefersSpare,
        disk,
      },
      token,
      options,
    ).catch((error) => {
      const isRefused = losses.length > 0 && toDpsError(error).code === 'FAILED_PRECONDITION'
      throw isRefused ? replacesDrive(losses, error) : error
    })
    const keptAside = await membership.swap(async () => {
      // Check again now that the replica is closed, because files may have been added since the
      // request.
      const isShared = bound || current.removed
      const holds = hasFiles || (!isShared && (await this.#holdsFiles(options)))
      if (holds && !bound && under === undefined) {
        throw new DpsError(
          'FAILED_PRECONDITION',
          'files were added to this node while it was joining',
          {
            hint: 'import them with: --import-under /imported',
          },
        )
      }
      const from = pendingImport?.from ?? (await membership.dir.keepPath())
      // Pins have no path, so they are imported even if no import folder was given.
      const pinsOnly = !isShared && hasPins && { from, under: '/' }
      const imports =
        under === undefined || (isShared && pendingImport === undefined)
          ? (pendingImport ?? pinsOnly)
          : (holds || hasPins) && { from, under }
      if (isShared || holds) await markUnreviewed({ path: membership.dir.path, lineage })
      return {
        clusterId: admission.clusterId,
        nodeId: admission.nodeId,
        boot: configurationOf(admission.bootVoters),
        mode: admission.mode,
        members: admission.members,
        removed: false,
        started: false,
        ...(others.length > 0 && { formerPeers: others }),
        ...(imports && { pendingImport: imports }),
      }
    })
    this.#components.log.info({ cluster: clusterId }, 'joined a cluster')
    return { clusterId, caughtUp: await this.#caughtUp(options), imported: 0, keptAside }
  }

  /**
   * Replaces this node's state with that of the other members, using an invitation that it asks
   * them for. They grant one to a node that is still their member, such as a spare after a recovery,
   * or a node that has diverged.
   *
   * @throws UNAVAILABLE if no member grants an invitation
   */
  rejoin(options: AbortOptions = {}): Promise<JoinOutcome> {
    return this.#alone('join', async () => {
      const { membership, client } = this.#components
      const { members, current } = membership
      const { kind = 'full-time', capacityBytes = 0 } = members.recordOf(current.nodeId) ?? {}
      const query = { ...membership.standingQuery(), wantsInvitation: true }
      for (const peerId of members.others()) {
        const standing = await client?.standing(peerId, query, options).catch(() => undefined)
        options.signal?.throwIfAborted()
        if (standing?.invitation === undefined) continue
        const token = decodeToken(standing.invitation)
        return await this.#join(token, undefined, { ...options, kind, capacityBytes })
      }
      throw new DpsError('UNAVAILABLE', 'no other machine has let this one rejoin the drive', {
        hint: 'get an invitation from the machine that hosts the drive, and run: dps-node cluster join TOKEN',
      })
    })
  }

  /** Checks whether the namespace contains any files. The replica must be closed. */
  async #holdsFiles(options: AbortOptions): Promise<boolean> {
    const { path, current } = this.#components.membership.dir
    const source = { log: path, state: path, boot: current.boot }
    const machine = await openWithFullLog(source, this.#components, options)
    try {
      return holdsFiles(machine)
    } finally {
      await machine.close()
    }
  }

  /**
   * Sends the join request to each member listed in the token, in turn, until one admits this node
   * or rejects it for the whole cluster.
   */
  async #requestAdmission(
    application: JoinApplication,
    token: Token,
    options: AbortOptions,
  ): Promise<Admission> {
    const { network, client } = this.#components
    if (network === undefined || client === undefined) throw noNetwork()
    const peers = this.#peersIn(token)
    let failure = new DpsError(
      'UNAVAILABLE',
      'the invitation does not contain the address of any member',
      {
        hint: 'ask for a new one: dps-node cluster invite',
      },
    )
    for (const [peerId, addrs] of peers) {
      try {
        await network.learn(peerId, addrs)
        const admission = await client.join(peerId, application, options)
        if (
          admission.clusterId !== token.clusterId ||
          peerOf(admission.nodeId) !== this.#init.peerId
        ) {
          throw new DpsError(
            'INTERNAL',
            `peer ${peerId} sent a response for a different node or cluster`,
          )
        }
        return admission
      } catch (error) {
        options.signal?.throwIfAborted()
        failure = toDpsError(error)
        // The member decided for the whole cluster, so the others would refuse too.
        if (FINAL.has(failure.code)) throw error
      }
    }
    if (failure.code !== 'DEADLINE_EXCEEDED' && failure.code !== 'UNAVAILABLE') throw failure
    throw new DpsError(
      'UNAVAILABLE',
      `could not reach any member of the cluster: ${failure.message}`,
      {
        cause: failure,
        hint: unreachableHint(network.addrs(), this.#init.peerId),
      },
    )
  }

  /** Returns the addresses of the other members listed in a token, keyed by peer id. */
  #peersIn({ addrs }: Token): Map<string, string[]> {
    const peers = new Map<string, string[]>()
    for (const addr of addrs) {
      const match = /^(.*)\/p2p\/([A-Za-z0-9]+)$/.exec(addr)
      if (match !== null) peers.set(match[2]!, [...(peers.get(match[2]!) ?? []), match[1]!])
    }
    peers.delete(this.#init.peerId)
    return peers
  }

  /**
   * Asks the members listed in the token, and then the other known ones, whether this node is still
   * a member. It also learns the addresses of all members from their responses.
   *
   * @throws UNAVAILABLE if no member responds and there is no leader
   */
  async #isStillMember(token: Token, options: AbortOptions): Promise<boolean> {
    const { membership, network, client } = this.#components
    if (network === undefined || client === undefined) throw noNetwork()
    const { nodeId, removed } = membership.current
    const { diverged, conflictWith, leader } = membership.status() ?? {}
    if (removed || diverged || (conflictWith ?? membership.replica?.refusal) !== undefined)
      return false
    const named = this.#peersIn(token)
    const [issuer] = named.keys()
    for (const [peerId, addrs] of named) await network.learn(peerId, addrs)
    let isMember = leader !== undefined
    for (const peerId of new Set([...named.keys(), ...membership.members.others()])) {
      const standing = await client
        .standing(peerId, membership.standingQuery(), options)
        .catch((error) => toDpsError(error).code)
      options.signal?.throwIfAborted()
      // The issuer may have been restored from a backup that predates this node's last join.
      const isUnknown =
        typeof standing === 'string'
          ? standing === 'PERMISSION_DENIED'
          : standing.members.every((member) => member.nodeId !== nodeId)
      if (isUnknown && peerId === issuer) return false
      if (typeof standing === 'string' || standing.supersededAt !== undefined) continue
      if (!standing.member) return false
      if (leader !== undefined) return true
      isMember = true
      membership.members.setLearnedMembers(
        standing.members.filter((member) => member.nodeId !== nodeId),
      )
    }
    if (isMember) return true
    throw new DpsError('UNAVAILABLE', 'could not reach any member of the cluster', {
      hint: unreachableHint(network.addrs(), this.#init.peerId),
    })
  }

  async #caughtUp({ signal }: AbortOptions): Promise<boolean> {
    const { metadata, membership } = this.#components
    try {
      await metadata.read({ timeoutMs: CATCH_UP_MS, ...(signal !== undefined && { signal }) })
      await membership.refreshed()
      return true
    } catch (error) {
      signal?.throwIfAborted()
      if (toDpsError(error).code !== 'DEADLINE_EXCEEDED') {
        this.#components.log.debug(
          { err: error },
          'this node has not caught up with the cluster yet',
        )
      }
      return false
    }
  }

  /**
   * Imports the files from the previous membership, if that is still pending. Concurrent calls
   * share one import.
   *
   * @returns the number of imported files
   */
  resume(options: AbortOptions = {}): Promise<number> {
    const { peerId } = this.#init
    this.#resuming ??= importFormerFiles(this.#components, peerId, options).finally(() => {
      this.#resuming = undefined
    })
    return this.#resuming
  }

  /**
   * Leaves the cluster and continues as a new single-node cluster.
   *
   * @param options.force leaves even if this node has the only copy of some files, or if the
   *   cluster has no leader to approve it. Without `force`, the node stays, and the outcome or the
   *   error gives the reason
   */
  leave(options: LeaveOptions = {}): Promise<LeaveOutcome> {
    return this.#alone('leave', () => this.#leave(options))
  }

  async #leave({ check, ...options }: LeaveOptions): Promise<LeaveOutcome> {
    const { membership, log } = this.#components
    const { current, lineage } = membership
    const leftClusterId = current.clusterId
    const machine = membership.replica?.machine
    const { peerId: own } = this.#init
    const { onlyCopies = 0, names = [] } =
      (machine && (await onlyCopiesOf(machine, own, options))) ?? {}
    const isLed = membership.status()?.leader !== undefined
    let examples: string[] = []
    if (isLed && membership.members.withDisks(own).length > 1) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        "a machine with protected disks can't leave the cluster",
        {
          hint: 'run this on another machine instead: dps-node node remove NAME',
        },
      )
    }
    if (!current.removed) {
      const others = membership.members.others()
      if (others.length === 0 && (isLed || membership.status()?.healing !== true)) {
        throw new DpsError(
          'FAILED_PRECONDITION',
          'this node is the only member of its cluster, so there is nothing to leave',
        )
      }
      if (onlyCopies > 0) {
        examples = names.slice(0, EXAMPLES)
        if (options.force !== true) {
          return { left: false, clusterId: '', leftClusterId, keptAside: '', onlyCopies, examples }
        }
      }
      if (isLed && options.force !== true) await check?.([own])
      if (isLed) await this.#retire(others, options)
      else if (options.force !== true) throw noLeaderToLeave()
    }
    const founding = foundingOf({ peerId: this.#init.peerId, mode: this.#init.mode })
    // Keep the pending import, because files that have not been imported yet exist only on this
    // node.
    const { pendingImport } = membership.current
    const keptAside = await membership.swap(async () => {
      await markUnreviewed({ path: membership.dir.path, lineage })
      return { ...founding, ...(pendingImport && { pendingImport }) }
    })
    log.info({ cluster: leftClusterId }, 'left the cluster')
    const { clusterId } = founding
    return { left: true, clusterId, leftClusterId, keptAside, onlyCopies, examples }
  }

  /** Asks the cluster to remove this node, and resolves when it has done so. */
  async #retire(others: readonly string[], options: AbortOptions): Promise<void> {
    const { membership, metadata } = this.#components
    const { nodeId } = membership.current
    await checkMajorityWithout(this.#components, nodeId, 'removing', options)
    const record = membership.members.recordOf(nodeId)
    if (record !== undefined && !record.leaving) {
      const { peerId, incarnation } = record
      await metadata.execute(
        { type: 'retireNode', peerId, incarnation, revocation: 'owner' },
        options,
      )
    }
    await this.#untilOut(others, options)
  }

  /**
   * Asks the other members whether this node has been removed. The local log can't be relied on,
   * because the leader may have stopped sending it entries.
   */
  async #isOut(others: readonly string[], options: AbortOptions): Promise<boolean> {
    const { membership, client } = this.#components
    if (client === undefined) throw noNetwork()
    for (const peerId of others) {
      const standing = await client
        .standing(peerId, membership.standingQuery(), options)
        .catch(() => undefined)
      options.signal?.throwIfAborted()
      if (standing?.member === false) return true
    }
    return false
  }

  async #untilOut(others: readonly string[], options: AbortOptions): Promise<void> {
    const { membership, clock } = this.#components
    const deadline = clock.monotonicMs() + LEAVE_TIMEOUT_MS
    while (!(await this.#isOut(others, options))) {
      if (membership.members.others().length === 0) {
        throw new DpsError(
          'FAILED_PRECONDITION',
          'all other members have left, so this node keeps the cluster',
          {
            hint: 'it is now the only member, and has all of the metadata',
          },
        )
      }
      if (clock.monotonicMs() > deadline) {
        throw new DpsError('DEADLINE_EXCEEDED', 'the cluster has not removed this node yet', {
          hint: 'try again; for details, run: dps-node cluster status',
        })
      }
      await delay(POLL_MS, options)
    }
  }

  /**
   * Recovers from a permanent loss of quorum by starting a new single-node cluster from this node's
   * log and state. Without `force`, it only reports what would be lost.
   */
  recover(options: AbortOptions & { force: boolean }): Promise<RecoverOutcome> {
    return this.#alone('recover', () => this.#recover(options))
  }

  /**
   * Replaces this node's empty single-node cluster with a cluster rebuilt from the paths in a saved
   * history. The errors listed below leave the node unchanged.
   *
   * @throws FAILED_PRECONDITION, for example if this node has files or other members
   * @throws DATA_LOSS if the history file is corrupt
   */
  rebuild(history: SavedHistory, options: AbortOptions = {}): Promise<RebuildOutcome> {
    const source = { history, holdsFilesNow: () => this.#holdsFiles(options) }
    return this.#alone('rebuild', () =>
      rebuildCluster(this.#components, this.#init, source, options),
    )
  }

  async #recover(options: AbortOptions & { force: boolean }): Promise<RecoverOutcome> {
    const { membership, client, log } = this.#components
    const { current } = membership
    const facts = await inspectMembership({ ...liveMembership(membership), client }, options)
    const { refusal, losses, lost } = planTakeover(facts)
    const warnings = losses.map(takeoverLossText)
    if (refusal !== undefined) throw new DpsError('FAILED_PRECONDITION', refusal.message, refusal)
    const formerClusterId = current.clusterId
    if (!options.force) {
      return { clusterId: formerClusterId, formerClusterId, keptAside: '', lost, warnings }
    }
    let clusterId = ''
    const keptAside = await membership.swap(async (to) => {
      const source = {
        from: membership.dir.path,
        to,
        membership: current,
        lost,
        peerId: this.#init.peerId,
      }
      const recovered = await buildRecovered(source, this.#components, options)
      clusterId = recovered.clusterId
      return recovered
    })
    log.warn(
      { cluster: clusterId, former: formerClusterId, lost, kept: keptAside },
      'recovered the metadata in a new cluster with this node as the only member',
    )
    return { clusterId, formerClusterId, keptAside, lost, warnings }
  }
}

function importing({ under }: { under: string }): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `this node's files are still being imported to ${under}`,
    { hint: 'wait for the import to finish; to check on it, run: dps-node cluster status' },
  )
}

function noLeaderToLeave(): DpsError {
  return new DpsError('UNAVAILABLE', 'this node cannot leave because the cluster has no leader', {
    hint: 'to leave without informing the other members, run: dps-node cluster leave --force',
  })
}

function noNetwork(): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    'networking is disabled on this node, so it cannot form a cluster with other nodes',
  )
}
