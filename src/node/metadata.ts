/**
 * Assembles the metadata plane of a node: its replica of the cluster state, and its membership in
 * the cluster.
 */

import {
  type AbortOptions,
  DpsError,
  type Part,
  systemClock,
  systemRandom,
  systemTimers,
} from '../base/index.js'
import type { Contribution } from '../gateway/index.js'
import {
  AccessDirectory,
  AuthorityStore,
  AutomaticJoin,
  ChangeFeed,
  CLUSTER_METHOD,
  Cluster,
  ClusterClient,
  type ClusterMembers,
  ClusterServer,
  type CurrentReplica,
  DeviceContacts,
  DeviceNotes,
  Drills,
  grantBinder,
  History,
  linkSweeper,
  MemberKeys,
  MetadataClient,
  memberTitles,
  NodeReports,
  NoTransport,
  type OwnReport,
  PageCalls,
  type Peers,
  QuorumContact,
  type QuorumLoss,
  Replica,
  RollbackDetector,
  relayCredentialWorker,
  S3Keys,
  SyncQuestions,
  sealSchedule,
  sessionSweeper,
  TimeKeeper,
  tokenSweeper,
  usableFeatureLevel,
} from '../metadata/index.js'
import type { Host } from '../network/index.js'
import { Libp2pTransport, peerOf, type Transport } from '../raft/index.js'
import { DataDir } from '../store/index.js'
import { ContributionLedger } from './contribution.js'
import { type Environment, tableOf } from './environment.js'
import { MachineReporter } from './machine-report.js'
import { type NodeSettings, nodeNameOf } from './settings.js'
import type { Storage } from './storage.js'

export interface MetadataPlaneInit {
  storage: Storage
  /** The network host. Undefined if this node runs without a network. */
  host: Host | undefined
  members: ClusterMembers
  current: CurrentReplica
}

export type MetadataPlane = ReturnType<typeof metadataPlane>

/**
 * Maximum length of a Raft tick, in milliseconds. Election timeouts and heartbeats are measured in
 * ticks, and each tick wakes the process.
 */
const TICK_MS_MAX = 125

/**
 * Creates the services of the metadata plane, and returns them along with the `early` and regular
 * `parts` to start, in order.
 */
export function metadataPlane(environment: Environment, init: MetadataPlaneInit) {
  const { host, members, storage, current } = init
  const { settings, dir, identity, peerId, clock, log, metrics } = environment
  const signer = { peerId, sign: (bytes: Uint8Array) => identity.privateKey.sign(bytes) }
  const client = host && new ClusterClient({ streams: host, log, metrics })
  const timers = systemTimers
  const random = systemRandom
  const quorumLoss = (): QuorumLoss => {
    const isAbsent = (other: string) => other !== peerId && !host?.isConnected(other)
    const voters = members.configuration.voters.map(peerOf).filter(isAbsent)
    const hosts = members.records.flatMap(
      (each) => (voters.includes(each.peerId) && each.machine) || [],
    )
    return {
      absent: memberTitles(members.records, [...voters, ...hosts.filter(isAbsent)], {
        hidesPaths: true,
      }),
      readersLeftMs: settings.api.staleReadsMs - quorumContact.ageMs,
      isSuperseded: cluster.isSuperseded,
    }
  }
  const direct: MetadataClient = new MetadataClient({
    quorumLoss,
    clock,
    timers,
    random,
    log,
    peers: client ?? NO_PEERS,
    level: () => usableFeatureLevel(current.replica),
    makeWritable: (options) => cluster.levels.makeWritable(options),
  })
  const feed = new ChangeFeed()
  const transportOf = (member: { clusterId: string; id: string }): Transport =>
    host === undefined
      ? new NoTransport()
      : new Libp2pTransport(
          { streams: host, log, metrics },
          {
            ...member,
            addresses: (id) => members.addressesOf(id),
            isMember: (id) => members.mayBeMember(id),
            onClock: (id, clockMs) => clock.learn(id, clockMs),
          },
        )
  const network = host && client?.networkOn(host)
  const pageCalls = new PageCalls({ current, members, network, log })
  const memberKeys = new MemberKeys({
    path: dir.paths.historyKeys,
    members,
    network,
  })
  const cluster: Cluster = new Cluster(
    {
      clock,
      timers,
      log,
      metrics,
      metadata: direct,
      members,
      current,
      network,
      memberKeys,
      clockDeviations: () => clock.deviations(),
      timeDoubt: () => clock.doubt(),
      quorumLoss,
      hasProtectedDisks: (): boolean => machine.protectedDisks?.isActive === true,
      freeUpSpace: storage.freeUpSpace,
      makeReplica: ({ clusterId, nodeId: id, boot, diverged = false }, path) =>
        new Replica(
          {
            clock,
            timers,
            random,
            log,
            metrics,
            feed,
            onLevel: (level) => DataDir.raiseLevel(dir.paths.root, level),
            makeTransport: () => transportOf({ clusterId, id }),
            sealing: { metadata: direct, signer, others: pageCalls, memberKeys },
          },
          {
            path,
            clusterId,
            id,
            boot,
            diverged,
            verifiesAll: settings.repair,
            ...ticksOf(settings),
          },
        ),
    },
    {
      path: dir.paths.raft,
      peerId,
      ...settings.node,
      currentName: () => nodeNameOf(settings),
      ...settings.cluster,
      lazy: settings.offline,
      disk: settings.diskOf && {
        machine: settings.diskOf.machine,
        diskPath: settings.diskOf.diskPath,
      },
    },
  )
  const { metadata } = cluster
  const contribution = new ContributionLedger({ table: tableOf(environment, 'contribution'), log })
  /** Services without dependencies, which can start concurrently with the network host. */
  const early: Part[] = [contribution, direct, cluster]
  const machine = new MachineReporter(
    { storage, host, cluster, members, metrics },
    { version: settings.version, publicUrl: URL.parse(settings.api.publicUrl)?.origin },
  )
  const reports = new NodeReports(
    {
      clock,
      timers,
      log,
      cluster,
      members,
      network,
      hasDiskTrouble: () => storage.disks.isHanging || !storage.disks.areLossesReported,
      own: async () => ({
        machine: await machine.report(),
        ...(await ownReport(peerId, storage, members)),
        ...reportedOf(contribution.totals()),
      }),
    },
    { peerId },
  )
  direct.onChange(() => reports.noteChange())
  direct.onApplied(() => reports.noteChange())
  const quorumContact: QuorumContact = new QuorumContact(
    {
      metadata,
      replica: () => {
        if (current.replica === undefined) return undefined
        const { clusterId, machine } = current.replica
        return { clusterId, index: machine.appliedIndex, timeMs: machine.mark.timeMs }
      },
      table: tableOf(environment, 'quorum-contact'),
      clock: systemClock,
      timers: systemTimers,
      log,
    },
    { isPassive: settings.offline },
  )
  const rollbacks = new RollbackDetector(
    { metadata, clock, timers, log },
    { path: dir.paths.raft, lazy: settings.offline },
  )
  /** Services that must start before any service that uses the metadata client. */
  const parts: Part[] = [
    new TimeKeeper({ clock, timers, log, metadata: direct, table: tableOf(environment, 'time') }),
    quorumContact,
    rollbacks,
    sessionSweeper({ clock, timers, log, metadata }),
    tokenSweeper({ clock, timers, log, metadata }),
    grantBinder({ clock, timers, log, metadata }),
    linkSweeper({ clock, timers, log, metadata }),
    relayCredentialWorker({ clock, timers, log, metadata }),
  ]
  const drills = new Drills({
    cluster,
    network,
    log,
    timers: systemTimers,
    isolate: async (durationMs) => host?.isolate(durationMs),
  })
  const people = new AccessDirectory({ metadata, current })
  const deviceNotes = new DeviceNotes({ metadata, members, clock, timers, log })
  const deviceContacts = new DeviceContacts({ members, network, notes: deviceNotes, clock })
  const authorities = new AuthorityStore({ metadata, memberKeys })
  const reportedLost = () => members.records.flatMap((each) => reports.of(each.peerId)?.lost ?? [])
  const history = new History({ metadata, current, clock, peerId, memberKeys, reportedLost })
  const isJoining = () => automaticJoin?.isPending ?? false
  const s3Keys = new S3Keys({ clock, timers, log, metadata, memberKeys, isJoining }, settings.s3)
  if (!settings.offline) {
    parts.push(
      s3Keys,
      deviceNotes,
      sealSchedule({ clock, timers, log, metadata }, settings.history),
    )
  }
  /**
   * The automatic join is started last, because joining replaces the state that the other services
   * use.
   */
  const { join } = settings.cluster
  const automaticJoin =
    host === undefined || join === ''
      ? undefined
      : new AutomaticJoin(
          { clock, timers, log, cluster, table: tableOf(environment, 'automatic-join') },
          { token: join },
        )
  if (client !== undefined && host !== undefined) {
    const server = new ClusterServer(
      { streams: host, log, metrics, receiver: direct },
      {
        handlers: {
          ...cluster.server.handlers(),
          [CLUSTER_METHOD.report]: (call) => reports.receive(call),
          [CLUSTER_METHOD.drill]: (call) => drills.receive(call),
          [CLUSTER_METHOD.devices]: (call) => deviceContacts.receive(call),
          [CLUSTER_METHOD.pages]: (call) => pageCalls.receive(call),
          [CLUSTER_METHOD.historyKey]: (call) => memberKeys.receive(call),
        },
        admit: (head) => cluster.server.admit(head),
      },
    )
    early.unshift(client)
    const announceAddresses = {
      serviceId: 'cluster-addresses',
      start: async () => cluster.networkUp(),
    }
    parts.push(server, announceAddresses)
  }
  const services = {
    metadata,
    authorities,
    automaticJoin,
    isJoining,
    cluster,
    people,
    history,
    deviceContacts,
    deviceNotes,
    questions: new SyncQuestions({ metadata, clock }),
    memberKeys,
    members,
    quorumContact,
    s3Keys,
    rollbacks,
    reportedLost,
    /** Reads and verifies all tables of this node's replica. */
    scrub: async (options: AbortOptions) => current.replica?.scrub(options),
    /**
     * Returns the state of this node's replica, or undefined if the replica is closed or has
     * failed.
     */
    state: () => (current.replica?.runner.failure ? undefined : current.replica?.machine),
  }
  return { ...services, machine, drills, reports, clock, feed, contribution, early, parts }
}

function reportedOf({ servedBytes, provenRanges }: Contribution) {
  return { servedBytes, provenRanges }
}

/**
 * Returns the disk space available for the cluster's files on this node, and whether the node has
 * all the files assigned to it.
 */
async function ownReport(
  peerId: string,
  storage: Storage,
  members: ClusterMembers,
): Promise<Omit<OwnReport, 'servedBytes' | 'provenRanges' | 'machine'>> {
  const { usedBytes, leftBytes, capacityBytes: ownBytes } = await storage.store.copies.stats()
  const given = members.records.find((record) => record.peerId === peerId)?.capacityBytes
  const capacityBytes = Math.min(ownBytes, given || ownBytes)
  const freeBytes = Math.max(0, Math.min(leftBytes, capacityBytes - usedBytes))
  const complete = storage.disks.areLossesReported && (await storage.references.isComplete())
  return { usedBytes, freeBytes, capacityBytes, complete }
}

/**
 * Stub `Peers` implementation for a node without a network, which can't forward proposals to a
 * leader.
 */
const NO_PEERS: Peers = {
  propose: () => Promise.reject(new DpsError('UNAVAILABLE', 'networking is disabled on this node')),
}

function ticksOf({ raft }: NodeSettings) {
  const { electionTimeoutMs } = raft
  // At least three heartbeats fit in an election timeout, so that a single lost heartbeat has no
  // effect.
  const heartbeatMs = Math.min(raft.heartbeatMs, electionTimeoutMs / 3)
  // Two ticks per heartbeat keep durations that are measured in ticks accurate enough.
  const tickMs = Math.max(1, Math.min(TICK_MS_MAX, Math.floor(heartbeatMs / 2)))
  const heartbeatTicks = Math.max(1, Math.round(heartbeatMs / tickMs))
  const electionTicks = Math.max(2 * heartbeatTicks, Math.round(electionTimeoutMs / tickMs))
  return { tickMs, heartbeatTicks, electionTicks }
}
