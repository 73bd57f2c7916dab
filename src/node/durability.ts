/**
 * Assembles the durability plane of a node: the services that replicate files to other nodes, free
 * unneeded chunks, verify the remaining ones, write to vaults, and raise alerts.
 *
 * This file only wires services together; their logic lives in `src/healing` and `src/vault`. They
 * all share one view of the members and one index of the extents, so that repair planning, health
 * reports and failure simulations agree with each other. While there is no leader, that view is
 * corrected with this node's own connections and reports, because the member states in the replica
 * can no longer be updated.
 *
 * The wiring also determines when garbage collection is safe. The collector is blocked after an
 * unclean shutdown until the other full-time members have confirmed their files, and it spares
 * chunks that may be a file's last copy.
 *
 * Some services depend on each other, such as the collector and `LastCopies`, or the monitor and
 * the cluster watch. They are connected through closures that are called only after both exist.
 * When a command runs without a node (`settings.offline`), the services are still created, but the
 * background workers that need a running cluster are left out of `parts`.
 */

import {
  type AbortOptions,
  DiskFullError,
  DpsError,
  delay,
  type Part,
  systemClock,
  systemTime,
} from '../base/index.js'
import { cidOfBytes } from '../content/index.js'
import { type ExtentCompactor, forgetPicture } from '../gateway/index.js'
import {
  AlertChannels,
  AlertTurns,
  Balancer,
  ClusterWatch,
  Collector,
  CopiesCheck,
  CopiesService,
  CorruptChunks,
  copiesWorker,
  copyMembers,
  DiskLabels,
  DiskScrubber,
  Drains,
  ExtentOverview,
  Failures,
  LastCopies,
  Monitor,
  measureDevices,
  NewerChunks,
  Policies,
  ProblemList,
  PurgedContents,
  Rescue,
  refetcher,
  rewriteBacklog,
  Scrubber,
  Spares,
  safeguardsOf,
  UncleanStart,
  Verifier,
} from '../healing/index.js'
import {
  isNearlyFull,
  memberTitle,
  overflowVaultOf,
  recordsWithoutLeader,
} from '../metadata/index.js'
import type { Host } from '../network/index.js'
import { isLowOnSpace } from '../placement/index.js'
import { peerOf } from '../raft/index.js'
import { missingOf } from '../read/index.js'
import { locationOf, TIGHT_BYTES } from '../store/index.js'
import { type Rewriter, rewriter } from '../write/index.js'
import { checkAddresses, receiverOf } from './alerts.js'
import type { DataPlane } from './data.js'
import { type Environment, tableOf } from './environment.js'
import type { MetadataPlane } from './metadata.js'
import { nodeNameOf } from './settings.js'
import { spaceParts } from './space.js'
import type { Storage } from './storage.js'
import { vaultWritingParts } from './vaults.js'

export interface DurabilityPlaneInit {
  storage: Storage
  /** The network host. Undefined if this node runs without a network. */
  host: Host | undefined
  metadataParts: MetadataPlane
  data: DataPlane
}

/**
 * Pause, in milliseconds, after every thousand entries during a recount of the chunk index. Reading
 * a thousand entries takes about two milliseconds.
 */
const RECOUNT_REST_MS = 10

/** Free space, in bytes, above which garbage can wait for the next scheduled garbage collection. */
const SHORT_BYTES = 16 * 1024 ** 3

/** How long a recovery counts as running after its last sign of life. */
const RECOVERING_MS = 30_000

export type DurabilityPlane = ReturnType<typeof durabilityPlane>

/**
 * Creates the services of the durability plane, and returns them along with the `parts` to start,
 * in order.
 */
export function durabilityPlane(
  environment: Environment,
  { storage, host, metadataParts, data }: DurabilityPlaneInit,
) {
  const { settings, dir, peerId, log, metrics } = environment
  const { reports, cluster } = metadataParts
  const { store, references } = storage
  const { files, paths, peerLeases, discovery, cache } = data
  reports.findLost = paths.lostContents
  const mayRecall = (): boolean => {
    const state = metadataParts.state()
    return state !== undefined && offSite.vaults.mayRecall(state)
  }
  reports.restoring = () => ({ ...paths.restoring(), ...(mayRecall() && { mayRecall: true }) })
  const reportOf = (peerId: string) => reports.of(peerId)
  const records = () =>
    host === undefined || cluster.brief().leader !== undefined
      ? metadataParts.members.records
      : recordsWithoutLeader(metadataParts.members.records, {
          self: peerId,
          leaderlessMs: cluster.leaderlessMs,
          isConnected: (other) => host.isConnected(other),
          reportAgeMs: (other) => reportOf(other)?.ageMs,
          nowMs: metadataParts.clock.now(),
        })
  // If `meta/` is corrupt, placements may never settle, which would be mistaken for an unresponsive
  // cluster.
  const refuseCorruptMeta = () => {
    const corruption = environment.meta.corruption()
    if (corruption !== undefined) throw corruption
  }
  const settled = async (options: AbortOptions) => {
    await paths.settled(options).catch(async (cause) => {
      refuseCorruptMeta()
      // A replica that cannot write because the disk is full looks like an unresponsive cluster.
      const isSilent = cause instanceof DpsError && cause.code === 'UNAVAILABLE'
      if (!isSilent || (await store.stats()).freeBytes >= TIGHT_BYTES) throw cause
      throw new DiskFullError('the disk is too full to determine what can be freed', { cause })
    })
    await peerLeases.releaseEnded(options)
  }
  let applied = 0
  metadataParts.metadata.onApplied(() => applied++)
  const changes = () => applied + references.changes + store.nextSequence
  const uncleanStart = new UncleanStart(
    {
      // Only full-time nodes are awaited. Copies on other nodes do not count towards redundancy,
      // and those nodes may be offline for weeks.
      others: () => {
        const counted = records().filter(({ kind }) => kind === 'full-time')
        return cluster.others().filter((id) => counted.some(({ peerId }) => peerId === id))
      },
      wasComplete: (peerId) => reports.wasComplete(peerId),
      table: tableOf(environment, 'durability'),
    },
    { wasUnclean: dir.wasUnclean },
  )
  const newerChunks = new NewerChunks({
    ...{ store, references, log },
    table: tableOf(environment, 'durability'),
    hasOthers: () => cluster.others().length > 0,
  })
  const { metadata, clock } = metadataParts
  const members = () =>
    copyMembers({
      records: records(),
      voters: new Set(metadataParts.members.configuration.voters.map(peerOf)),
      reportOf,
      nowMs: clock.now(),
      graceMs: settings.cluster.repairAfterMs,
    })
  const overview = new ExtentOverview({
    metadata,
    table: tableOf(environment, 'durability'),
    log,
    ...systemTime,
  })
  const lastCopies: LastCopies = new LastCopies(
    {
      metadata,
      members,
      lostBy: (other) => reportOf(other)?.lost ?? [],
      cache,
      overview,
      isComplete: async (fileId, options) => {
        if ((await missingOf(cidOfBytes(fileId), store, options)) !== undefined) return false
        // The chunks may have been cached in a pin store.
        await store.pins.barrier(options)
        return true
      },
      protecting: (work, options) => collector.exclusive(() => work().then(() => settled(options))),
      log,
      ...systemTime,
    },
    { peerId },
  )
  const isShort = () => {
    const own = reports.of(peerId)
    return own !== undefined && own.freeBytes < Math.min(own.usedBytes, SHORT_BYTES)
  }
  const collector: Collector = new Collector(
    {
      store,
      references,
      log,
      settled: async (options) => {
        refuseCorruptMeta()
        await settled(options)
      },
      // Unlike `settled`, this resolves even while the state keeps changing.
      caughtUp: async (options) => {
        refuseCorruptMeta()
        paths.writes.endSharedTransaction()
        await Promise.all([paths.caughtUp(options), peerLeases.releaseEnded(options)])
      },
      cache,
      lastCopies,
      changes,
      freeUpSpace: () => storage.freeUpSpace(TIGHT_BYTES),
      check: (options) => uncleanStart.check(options).then(() => newerChunks.hold(options)),
      isNearlyFull: () => {
        const own = reports.of(peerId)
        return own !== undefined && isNearlyFull(own)
      },
      isLowOnSpace: () => {
        const own = reports.of(peerId)
        // The drive may need the space of the garbage and the cache on a protected disk.
        if (metadataParts.machine.pinStores?.isCrowding) return true
        return own !== undefined && isLowOnSpace(own)
      },
      isShort: () => {
        const state = isShort() ? metadataParts.state() : undefined
        return state !== undefined && overflowVaultOf(state) !== undefined
      },
      isRewriting: () => {
        const index = isShort() ? overview.index : undefined
        if (index === undefined) return false
        const input = { groups: index.groups(), members: members(), policyOf: index.policies.of }
        return rewriteBacklog(input).length > 0
      },
      isPurging: (options) => purged.isPending(options),
      onFreed: async (cids) => discovery?.forgetFreed(cids),
    },
    { intervalMs: settings.gc.intervalMs, cacheBytesMax: settings.store.cacheMaxBytes },
  )
  const space = spaceParts(environment, {
    storage,
    metadataParts,
    data,
    collector,
    lastCopies,
    changes,
    deadBytes: () => rewriting.reclaimableBytes((holder) => holder === peerId),
  })
  const purged = new PurgedContents({
    metadata: metadataParts.metadata,
    store,
    disks: storage.disks,
    collector,
    forgetPicture: forgetPicture.bind(undefined, tableOf(environment, 'thumbnails')),
    table: tableOf(environment, 'durability'),
    log,
    ...systemTime,
  })
  const verifier: Verifier = new Verifier({
    store,
    copies: store.copies,
    references,
    refetch: refetcher({
      repairSlice: paths.repairSlice,
      fetch: (cid, options) => files.refetch(cid, options),
      network: data.swarm,
      hasPeers: () => host !== undefined && host.peers().length > 0,
      expectsMember: () =>
        records().some(
          ({ peerId: other, state }) =>
            other !== peerId &&
            state !== 'offline' &&
            state !== 'removed' &&
            !host?.isConnected(other),
        ),
    }),
    isPending: paths.isPending,
    pathsOf: paths.pathsOf,
    checkMetadata: metadataParts.scrub,
    duringFullRead: (events) => diskScrubber.during(events),
    onLost: async (roots, options) => {
      await paths.noteIncomplete(roots, options)
      reports.noteChange()
    },
    checkPurged: (cid, options) => purged.check(cid, options),
    spreadParts: (cid, options) => copies.spreadParts(cid, options),
  })
  const table = tableOf(environment, 'durability')
  const checkMetadata = async (options: AbortOptions) => {
    await metadataParts.scrub(options)
    await environment.meta.scrub(options)
  }
  const corruptChunks = new CorruptChunks({
    store,
    disks: storage.disks,
    irreparableChunks: paths.irreparableChunks,
  })
  const diskScrubber: DiskScrubber = new DiskScrubber({
    disks: () => storage.disks.checked(),
    errors: storage.errors,
    corruptChunks,
    verifier,
    checkMetadata,
    isPaused: () => scrubber.isPaused,
    log,
    ...systemTime,
  })
  const scrubber: Scrubber = new Scrubber(
    {
      store,
      verifier,
      table,
      log,
      ...systemTime,
      checkMetadata,
      damagedDisks: diskScrubber,
      findGarbage: (digests) => references.unreferenced.check(digests),
      recount: async (options) => {
        if (await store.recount({ pace: () => delay(RECOUNT_REST_MS, options) })) {
          log.warn({ component: 'store' }, 'corrected the counters of the chunk index')
        }
        await references.recountKeptRoots(options)
        await cache.check(options)
        await space.meter.resetVersionEstimate()
        await collector.exclusive(() => references.unreferenced.recount(options))
      },
    },
    settings.scrub,
  )
  const worker = copiesWorker({
    metadata,
    overview,
    members,
    log,
    ...systemTime,
  })
  const reading = { store, network: data.network, writes: paths.writes }
  const lostHere = () => reportOf(peerId)?.lost ?? []
  const rescue = new Rescue(
    { ...reading, metadata, overview, members, lostHere, log, ...systemTime },
    { peerId },
  )
  const copies = new CopiesService({
    ...reading,
    peerId,
    isDiskMember: settings.diskOf !== undefined,
    clock: systemTime.clock,
    metadata,
    state: metadataParts.state,
    overview,
    members,
    records,
    reportOf,
    isRestoring: () => paths.restoring().isRestoring === true,
    mayRecall,
    recheckLosses: (options) => reports.recheckLosses(options),
    corruptHere: (options) => verifier.corruptRoots(options),
    metrics,
  })
  if (data.swarm !== undefined) {
    data.swarm.whyUnreadable = async (cid) =>
      cluster.isElecting ? undefined : await copies.whyUnreadable(cid)
  }
  const policies = new Policies({ metadata, members, reportOf, overview })
  const offSite = vaultWritingParts(environment, {
    storage,
    host,
    metadataParts,
    reading: data.vaultReading,
    records,
    writes: paths.writes,
    copies,
    policies,
    overview,
  })
  const monitor: Monitor = new Monitor({
    watch: () => watch,
    history: metadataParts.history,
    changes,
    table: tableOf(environment, 'monitor'),
    log,
    clock: systemClock,
    timers: systemTime.timers,
  })
  const spares = new Spares(
    {
      metadata,
      overview,
      records,
      members,
      coldBytes: () => offSite.watched().reduce((sum, { coldBytes }) => sum + coldBytes, 0),
      hasQuorum: () => cluster.brief().leader !== undefined,
      onLoss: (listener) => references.incomplete.onLoss(listener),
      clock,
      timers: systemTime.timers,
      log,
    },
    { peerId },
  )
  const { machine = peerId, diskPath } = settings.diskOf ?? {}
  const labels = new DiskLabels({ records, reports, table: tableOf(environment, 'alerts') })
  let recoveringUntilMs = settings.isRecovering ? Number.POSITIVE_INFINITY : 0
  const isRecovering = () => performance.now() < recoveringUntilMs
  const problems = new ProblemList({
    labels,
    records,
    self: () => {
      const name = machine === peerId ? nodeNameOf(settings) : memberTitle(records(), machine)
      return { member: peerId, machine, name: name || peerId, diskPath }
    },
    reports,
    workers: environment.workers,
    log,
    ...systemTime,
  })
  const watch: ClusterWatch = new ClusterWatch(
    {
      cluster,
      copies,
      spares,
      overview,
      members,
      reportOf,
      clock,
      timers: systemTime.timers,
      records,
      clocks: () =>
        new Map(clock.deviations().map(({ nodeId, aheadMs }) => [peerOf(nodeId), aheadMs])),
      vaults: offSite.watched,
      problems: () => problems.current(),
      isFull: () => reports.isClusterFull(),
      fullInMs: (freeBytes) => monitor.samples.fullInMs(freeBytes),
    },
    { peerId },
  )
  const alerts = new AlertChannels(
    {
      metadata,
      state: metadataParts.state,
      memberKeys: metadataParts.memberKeys,
      turns: new AlertTurns(
        { problems, cluster, records, reports, labels, isRecovering },
        { peerId },
      ),
      table: tableOf(environment, 'alerts'),
      check: checkAddresses,
      receiverOf,
      clock: systemClock,
      timers: systemTime.timers,
      log,
    },
    settings.alerts,
  )
  const safeguards = (channels = alerts.known()) =>
    safeguardsOf({
      channels,
      nodes: watch.nodes(),
      failuresTolerated: copies.health()?.failuresTolerated,
      survivesMachine: copies.health()?.survivesMachine,
      spares: spares.list(),
      nowMs: clock.now(),
      backups: offSite.backups(),
      sealsByItself: settings.history.intervalMs > 0,
    })
  measureDevices(metrics, () => metadataParts.deviceNotes.watched())
  const failures = new Failures(
    {
      cluster,
      records: metadataParts.members,
      overview,
      watch,
      members,
      state: metadataParts.state,
      drills: metadataParts.drills,
      clock: systemClock,
    },
    { graceMs: settings.cluster.repairAfterMs },
  )
  const copiesCheck = new CopiesCheck(
    {
      verifier,
      store,
      metadata,
      overview,
      table,
      log,
      ...systemTime,
      members: metadataParts.members,
      location: async () => locationOf(await storage.folders()),
      streams: host,
      onProven: (ranges) => metadataParts.contribution.add('provenRanges', ranges),
    },
    { peerId },
  )
  paths.onUnreplaced(() => copiesCheck.repairSoon())
  const rewriting: Rewriter = rewriter(
    {
      writes: paths.writes,
      metadata,
      overview,
      store,
      isDamaged: (extent) => rescue.isDamaged(extent),
      collected: () => collector.exclusive(async () => {}),
      log,
      ...systemTime,
    },
    { peerId },
  )
  const parts: Part[] = [
    uncleanStart,
    newerChunks,
    collector,
    ...space.parts,
    ...(settings.offline
      ? []
      : [scrubber, diskScrubber, reports, overview, worker, rewriting, copiesCheck, monitor]),
    ...(settings.offline ? [] : [purged, lastCopies, rescue, spares]),
    ...offSite.parts,
    ...(settings.offline ? [] : [labels, problems, alerts]),
  ]
  const drains = new Drains({
    metadata,
    overview,
    members: metadataParts.members,
    copyMembers: members,
    ...systemTime,
  })
  const balancer = new Balancer({ metadata, overview, members, ...systemTime })
  const services = { collector, verifier, scrubber, copiesCheck, copies, drains, policies }
  return {
    ...services,
    /** Compacts what this machine stores. A disk member leaves that to its host. */
    compactor: compactorOf(rewriting, () =>
      settings.diskOf ? [] : metadataParts.members.withDisks(peerId),
    ),
    space,
    balancer,
    overview,
    spares,
    monitor,
    watch,
    failures,
    alerts,
    safeguards,
    problems,
    isRecovering,
    /** Holds back notifications for a while, and tells the other members to do the same. */
    async noteRecovery(options: AbortOptions): Promise<void> {
      recoveringUntilMs = Math.max(recoveringUntilMs, performance.now() + RECOVERING_MS)
      await reports.renewOwn()
      await reports.pull(cluster.others(), options)
    },
    diskScrubber,
    corruptChunks,
    offSite,
    purged,
    parts,
  }
}

/** Limits the rewriter's compaction to the data on some members. */
function compactorOf(rewriting: Rewriter, members: () => readonly string[]): ExtentCompactor {
  const isMeant = (peerId: string) => members().includes(peerId)
  return {
    reclaimableBytes: () => rewriting.reclaimableBytes(isMeant),
    compact: (options) => rewriting.compact(isMeant, options),
  }
}
