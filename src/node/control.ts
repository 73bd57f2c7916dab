/**
 * Implements the part of the API that concerns the node itself: identity, readiness, status,
 * health, swarm and routing.
 *
 * This class owns almost no state. It gathers facts from the other services, so that `/health`,
 * `diag healthy` and `status` all share one definition of health. A node is unhealthy if it is not
 * working, if the drive cannot be changed, if some files cannot be read, or if any of this is
 * unknown. All other problems are listed as warnings.
 *
 * Status and health are needed most when something is broken, so they must respond even then. The
 * health check waits for the disks and for a leader only for a bounded time, and the status omits
 * the figures that depend on hanging or failing disks. Concurrent health checks share one scan for
 * corrupt chunks, because every call that hangs on a disk blocks a thread.
 *
 * A caller whose access is limited to a scope gets a reduced status. It omits problems and
 * node-wide figures, which could reveal information about other users' files.
 */
import os from 'node:os'
import type { CID } from 'multiformats/cid'
import {
  childController,
  DpsError,
  delay,
  fileSystemSpace,
  toDpsError,
  type WorkerRegistry,
  type WorkerStatus,
  withDeadline,
} from '../base/index.js'
import { cidOf, digestOf, formatCid } from '../content/index.js'
import type { Buckets, Namespace } from '../drive/index.js'
import type { Reputation } from '../exchange/index.js'
import type {
  CallOptions,
  Contribution,
  NodeControl,
  NodeHealth,
  NodeIdentity,
  NodeStatus,
  PeerAddrs,
  PingResult,
  SwarmPeer,
} from '../gateway/index.js'
import {
  type AlertSender,
  type ClusterWatch,
  type Collector,
  isDeviceAlert,
  type PurgedContents,
  type SpaceMeter,
  type Spares,
} from '../healing/index.js'
import type { ProtectedDisks } from '../machine/index.js'
import type { AutomaticJoin, Cluster, ScopeOptions } from '../metadata/index.js'
import type { Discovery, DiscoveryStatus, Host } from '../network/index.js'
import type { ChunkStore, DataDir, Disks, References } from '../store/index.js'
import type { NamespaceParts } from './namespace.js'
import { type NodeSettings, nodeNameOf, withoutSecretSettings } from './settings.js'
import type { SpaceParts } from './space.js'

/** Default number of pings, which are sent sequentially as in ping(8). */
const PING_COUNT = 4
/** Minimum length of a peer id prefix. A shorter string could be a node name. */
const PREFIX_CHARS_MIN = 6
/** Maximum number of corrupt chunks that are listed individually. */
const DAMAGED_NAMED_MAX = 3
/**
 * Maximum time that the health check waits for the disks, so that probes get a response before they
 * time out.
 */
const DISKS_WAIT_MS = 10_000
/**
 * Polling interval, in milliseconds, at which a status request that is waiting for the disks checks
 * whether they have hung.
 */
const HANG_POLL_MS = 500
/**
 * Maximum time that the health check waits for a leader and for the state of the files, so that a
 * startup or an election does not raise a false alarm.
 */
const UNKNOWN_WAIT_MS = 3_000
const UNKNOWN_POLL_MS = 50
/**
 * Maximum time, in milliseconds, that a status request waits for the number of files that a spare
 * node is missing. If counting takes longer, a later request shows the result.
 */
const COUNT_WAIT_MS = 1_000
/**
 * Ids of the alerts that are left out of the health report, because the summary and the cluster's
 * problems already cover them.
 */
const REPEATED_ALERTS = ['no-failure-tolerated', 'no-leader']

export interface ControlComponents {
  host: Host | undefined
  discovery: Discovery | undefined
  store: Pick<ChunkStore, 'stats' | 'damaged' | 'has'>
  disks: Pick<Disks, 'damagedVolumes' | 'problems' | 'warnings' | 'isHanging'>
  dir: Pick<DataDir, 'exposure'>
  protectedDisks: Pick<ProtectedDisks, 'list' | 'problems' | 'isRestoring'>
  spares: Pick<Spares, 'list' | 'count' | 'suggestion'>
  meta: Record<'problem' | 'damage', () => DpsError | undefined>
  references: Pick<References, 'countKeptRoots' | 'pinOf' | 'placements' | 'share'>
  cluster: Pick<
    Cluster,
    'brief' | 'timeWarnings' | 'problems' | 'failure' | 'open' | 'isElecting' | 'isSuperseded'
  >
  /** Undefined if the settings do not specify a cluster to join. */
  automaticJoin: Pick<AutomaticJoin, 'isPending' | 'problems'> | undefined
  paths: Pick<NamespaceParts, 'problems'> & {
    namespace: Pick<Namespace, 'past' | 'publicPaths'>
    buckets: Pick<Buckets, 'public'>
  }
  space: Pick<SpaceParts, 'problems'> & { meter: Pick<SpaceMeter, 'current' | 'ageMs'> }
  purged: Pick<PurgedContents, 'problems'>
  collector: Pick<Collector, 'problems'>
  watch: Pick<ClusterWatch, 'cluster'>
  alertSenders: readonly Pick<AlertSender, 'problems'>[]
  /** Tracks the reputation of peers. Undefined if this node runs without a network. */
  reputation: Pick<Reputation, 'recordOf'> | undefined
  contribution: { totals(): Contribution }
  workers: Pick<WorkerRegistry, 'list'>
  /** Regenerates this node's report, from which the health of the files is computed. */
  renewReport?(): Promise<unknown>
  askToStop(): void
}

export interface ControlInit {
  settings: NodeSettings
  instanceId: string
  peerId: string
}

/** Serves the API calls about the node itself, such as status, health, peers and diagnostics. */
export class Control implements NodeControl {
  readonly #components: ControlComponents
  readonly #init: ControlInit
  readonly #startedAtMs = performance.now()
  #ready = false
  /**
   * The running scan for corrupt chunks. All callers share it, because every scan that hangs on a
   * disk blocks a thread.
   */
  #findingDamage: Promise<NodeHealth['problems']> | undefined

  constructor(components: ControlComponents, init: ControlInit) {
    this.#components = components
    this.#init = init
  }

  /** Records that the node has finished starting up. */
  started(): void {
    this.#ready = true
  }

  /** Records that the node is shutting down, so that it no longer reports being ready. */
  stopping(): void {
    this.#ready = false
  }

  /**
   * Returns whether the node can serve requests: it has started, is not joining or restoring, its
   * disks are responding and its replica has not failed.
   */
  ready(): boolean {
    const { automaticJoin, disks, cluster } = this.#components
    // A node with a full disk stays ready, because it can still serve reads and users must be able
    // to reach it to free up space.
    const isStopped = cluster.failure !== undefined && cluster.failure.code !== 'RESOURCE_EXHAUSTED'
    const isJoining =
      automaticJoin?.isPending === true || this.#components.protectedDisks.isRestoring
    return this.#ready && !isJoining && !disks.isHanging && !isStopped
  }

  /** Marks the node as not ready and requests a shutdown, without waiting for it. */
  stop(): void {
    this.#ready = false
    this.#components.askToStop()
  }

  /** Returns the node's peer id, name, addresses, protocols and version. */
  async id(): Promise<NodeIdentity> {
    const { host } = this.#components
    const { settings, peerId, instanceId } = this.#init
    return {
      peerId,
      name: nodeNameOf(settings),
      addrs: host?.addrs() ?? [],
      version: settings.version,
      protocols: host?.protocols() ?? [],
      instanceId,
      nodeVersion: process.version,
    }
  }

  /**
   * Collects the information shown by `status`. With a scope, problems and node-wide figures are
   * omitted.
   */
  async status({ scope, ...call }: CallOptions & ScopeOptions = {}): Promise<NodeStatus> {
    const { host, discovery, protectedDisks, spares, store, references, cluster, paths } =
      this.#components
    const { settings, peerId, instanceId } = this.#init
    const ofEverybody = <T>(work: () => Promise<T>) =>
      scope ? undefined : this.#unlessDisksFail(call, work)
    const content = await ofEverybody(async () => {
      const { chunks, bytes } = await store.stats(call)
      return { files: await references.countKeptRoots(call), chunks, bytes }
    })
    const providing: DiscoveryStatus = (!scope && discovery?.status()) || { roots: 0, waiting: 0 }
    // If no node is running, the command opens the cluster data itself here, in order to show the
    // last known state.
    await this.#unlessDisksFail(call, () => cluster.open())
    const place = cluster.brief()
    const space = await ofEverybody(() => this.#components.space.meter.current())
    // Refresh the report, because it may predate the losses that are listed.
    if (paths.problems().length > 0) await this.#components.renewReport?.()
    const health = await this.health(call)
    const ifKnown = <T>(work: () => Promise<T>) =>
      this.#unlessDisksFail(call, work).catch(() => {
        call.signal?.throwIfAborted()
        return undefined
      })
    const past = scope ? undefined : await ifKnown(() => paths.namespace.past.space(call))
    const publicBuckets = await ifKnown(() =>
      paths.buckets.public.list({ ...call, stale: true, scope }),
    )
    const publicPaths = await ifKnown(() =>
      paths.namespace.publicPaths({ ...call, stale: true, scope }),
    )
    // Scoped users must not see the used bytes. Those do not grow when a put stores data that the
    // node already has, which would confirm a guess about another user's files.
    const ownDisks = (await ofEverybody(() => protectedDisks.list(call))) ?? []
    if (!scope)
      await withDeadline(COUNT_WAIT_MS, 'a count', () => spares.count(), call).catch(() => {})
    const reachability = host?.reachability()
    return {
      peerId,
      name: nodeNameOf(settings),
      version: settings.version,
      mode: settings.node.mode,
      cluster: place,
      peers: host?.peers().length ?? 0,
      disks: ownDisks,
      ...(content && { content }),
      health: scope ? { ...health, problems: [] } : health,
      addrs: host?.addrs() ?? [],
      uptimeMs: performance.now() - this.#startedAtMs,
      providing: {
        roots: providing.roots,
        waiting: providing.waiting,
        nextAt: providing.nextAtMs === undefined ? '' : new Date(providing.nextAtMs).toISOString(),
      },
      online: host !== undefined,
      instanceId,
      ...(past && { past }),
      ...(publicPaths && { publicPaths }),
      ...(publicBuckets && { publicBuckets }),
      ...(scope === undefined && { vaults: this.#components.watch.cluster().vaults }),
      ...(scope === undefined &&
        !cluster.isSuperseded && { spares: spares.list(), suggestion: spares.suggestion() }),
      ...(space && { space, spaceAgeMs: this.#components.space.meter.ageMs }),
      ...(reachability && { reachability }),
    }
  }

  /**
   * Runs `work`, but returns undefined if the disks are hanging or failing. The status is needed
   * most in that situation, and its health section explains the cause.
   */
  async #unlessDisksFail<T>(call: CallOptions, work: () => Promise<T>): Promise<T | undefined> {
    const { disks } = this.#components
    if (disks.isHanging) return undefined
    const waiting = childController(call.signal)
    const hang = async () => {
      while (!disks.isHanging) await delay(HANG_POLL_MS, waiting)
      return undefined
    }
    try {
      return await Promise.race([work(), hang()])
    } catch (error) {
      if (toDpsError(error).code === 'UNAVAILABLE' && disks.problems().length > 0) return undefined
      throw error
    } finally {
      waiting.abort()
      waiting.dispose()
    }
  }

  /**
   * Combines everything that this node knows about itself and its cluster into the health report
   * shown by `/health`, `diag healthy` and `status`. `ok` is false if this node is not working, the
   * drive cannot be changed, some files cannot be read, or any of this is unknown. All other
   * problems are only warnings.
   */
  async health(call: CallOptions = {}): Promise<NodeHealth> {
    const { disks, space, watch } = this.#components
    const problems: NodeHealth['problems'] = []
    const add = (serviceId: string, message: string, hint = '') =>
      problems.push({ serviceId, message, hint })
    const failing = disks.problems()
    const meta = this.#components.meta.problem()
    if (failing.length === 0 && meta !== undefined) failing.push(meta)
    try {
      if (!disks.isHanging) problems.push(...(await this.#damage(call)))
    } catch (error) {
      call.signal?.throwIfAborted()
      if (failing.length === 0) failing.push(toDpsError(error))
    }
    for (const { message, hint } of failing) add('store', message, hint)
    const damage = this.#components.meta.damage()
    if (damage !== undefined) add('store', damage.message, damage.hint)
    const doesStoreWork = failing.length === 0 && damage === undefined
    const { cluster, automaticJoin, protectedDisks } = this.#components
    // `disk restore` waits until no `restore` problems remain. If a second one is listed after this
    // notice, the command fails with it.
    const { isRestoring } = protectedDisks
    if (isRestoring) add('restore', 'the drive is being restored from its disks')
    for (const { message, hint } of protectedDisks.problems())
      add(isRestoring ? 'restore' : 'store', message, hint)
    const unknown = await this.#unknown(call)
    if (unknown !== undefined) add('cluster', unknown, 'try again in a moment')
    for (const { message, hint } of [...cluster.problems(), ...(automaticJoin?.problems() ?? [])])
      add('cluster', message, hint)
    if (!this.#ready) add('node', 'the node is starting or stopping')
    const { files, alerts, peerId } = watch.cluster()
    // Without a running node, nothing is known about the other nodes. This node's own problems were
    // added above.
    const ofOthers = this.#init.settings.offline
      ? []
      : alerts.filter(({ id, node }) => node !== peerId && !REPEATED_ALERTS.includes(id))
    const isClusterHurt = ofOthers.some(({ level, node }) => level === 'critical' && node === '')
    const ok = problems.length === 0 && !isClusterHurt
    for (const alert of ofOthers)
      add(isDeviceAlert(alert) ? 'sync' : 'cluster', alert.message, alert.hint)
    // Copies that are being made are not a problem, and unreadable files have their own alert.
    const isShort = files && files.underReplicated > 0 && files.secondsLeft === undefined
    if (isShort && files.failuresTolerated >= 0 && !this.#init.settings.offline)
      add('files', 'some copies are missing', 'list the affected files: dps-node repair ls')
    for (const { message, hint } of this.#components.paths.problems()) add('files', message, hint)
    for (const { message, hint, problem } of cluster.timeWarnings())
      if (!problem) add('cluster', message, hint)
    for (const sender of this.#components.alertSenders)
      for (const { message, hint } of sender.problems()) add('alerts', message, hint)
    for (const part of [this.#components.purged, this.#components.collector])
      for (const { message, hint } of part.problems()) add('store', message, hint)
    for (const { message, hint } of this.#components.host?.problems() ?? [])
      add('host', message, hint)
    const { exposure } = this.#components.dir
    if (exposure !== undefined) add('store', exposure.message, exposure.hint)
    for (const { message, hint } of disks.warnings()) add('store', message, hint)
    const ofSpace = doesStoreWork && (await this.#unlessDisksFail(call, () => space.problems()))
    for (const { message, hint } of ofSpace || []) add('store', message, hint)
    return {
      ok,
      failuresTolerated: files?.failuresTolerated,
      summary: files?.summary ?? '',
      anonymousSummary: files?.anonymousSummary ?? '',
      problems,
    }
  }

  /**
   * Waits briefly for a leader to be elected and for the cluster state to load, and returns a
   * message describing whichever is still missing. Returns undefined if both are available or
   * another problem explains their absence.
   */
  async #unknown(call: CallOptions): Promise<string | undefined> {
    const { cluster, watch } = this.#components
    if (this.#init.settings.offline) return undefined
    const untilMs = performance.now() + UNKNOWN_WAIT_MS
    while (this.#ready && cluster.problems().length === 0) {
      const { isElecting } = cluster
      if (!isElecting && watch.cluster().files !== undefined) break
      if (performance.now() >= untilMs) {
        return isElecting
          ? 'no leader has been elected yet, so the drive may be read-only'
          : "the node is still loading the cluster state, so it can't tell yet whether all files are readable"
      }
      await delay(UNKNOWN_POLL_MS, call)
    }
    return undefined
  }

  /**
   * Returns the corrupt volumes and chunks as health problems.
   * @throws DEADLINE_EXCEEDED if the disks don't respond, or any error that they report
   */
  #damage(call: CallOptions): Promise<NodeHealth['problems']> {
    const find = async () => {
      const found: NodeHealth['problems'] = []
      const add = (message: string, hint = '') => found.push({ serviceId: 'store', message, hint })
      for (const { message, hint } of this.#components.disks.damagedVolumes()) add(message, hint)
      let damaged = 0
      for await (const { kind, digest, reason } of this.#components.store.damaged()) {
        damaged++
        if (damaged > DAMAGED_NAMED_MAX) continue
        const name = `${kind} ${formatCid(cidOf(kind, digest))}`
        add(`${name} is damaged: ${reason}`, 'run: dps-node verify --repair')
      }
      if (damaged > DAMAGED_NAMED_MAX) add(`${damaged} chunks are damaged in total`)
      return found
    }
    this.#findingDamage ??= find().finally(() => {
      this.#findingDamage = undefined
    })
    const finding = this.#findingDamage
    return withDeadline(DISKS_WAIT_MS, 'the disks of this node', () => finding, call)
  }

  /** Lists the connected peers with their connection details and reputation. */
  async swarmPeers(): Promise<SwarmPeer[]> {
    const now = Date.now()
    return this.#host()
      .peers()
      .map(({ peerId, addr, direction, latencyMs, agent, connectedAtMs }) => ({
        peerId,
        addr,
        direction,
        latencyMs,
        agent: agent ?? '',
        connectedMs: Math.max(0, now - connectedAtMs),
        ...this.#components.reputation?.recordOf(peerId),
      }))
  }

  /** Returns the totals of what this node has stored, served and proven for other nodes. */
  async swarmContribution(): Promise<Contribution> {
    return this.#components.contribution.totals()
  }

  /** Lists all known peers with their addresses. */
  async swarmAddrs(): Promise<PeerAddrs[]> {
    return this.#host().known()
  }

  /** Connects to the peer at the given address and returns its peer id. */
  swarmConnect(addr: string, call: CallOptions = {}): Promise<string> {
    return this.#host().connect(addr, call)
  }

  /**
   * Connects to a peer at addresses that were learned from another source. Unlike with
   * {@link swarmConnect}, the peer is not redialled later.
   */
  swarmIntroduce(peerId: string, addrs: readonly string[], call: CallOptions = {}): Promise<void> {
    return this.#host().introduce(peerId, addrs, call)
  }

  /** Closes the connection to a peer and returns its full peer id. */
  async swarmDisconnect(peer: string, call: CallOptions = {}): Promise<string> {
    const host = this.#host()
    const peerId = await host.resolvePeer(peer)
    await host.disconnect(peerId, call)
    return peerId
  }

  /**
   * Yields the peers that provide a CID, starting with this node if it has the complete object. A
   * `limit` of 0 means no limit.
   */
  async *findProviders(
    cid: CID,
    { limit = 0, ...call }: CallOptions & { limit?: number } = {},
  ): AsyncGenerator<PeerAddrs> {
    const discovery = this.#discovery()
    const host = this.#host()
    let found = 0
    if (await this.#hasWhole(cid, discovery)) {
      yield {
        peerId: host.peerId,
        addrs: host.addrs().map((addr) => addr.replace(/\/p2p\/.*/, '')),
      }
      found++
    }
    // Without any connected peers, the search would block until the first one connects.
    if (found === limit && limit > 0) return
    if (host.peers().length === 0) return
    for await (const provider of discovery.findProviders(cid, call)) {
      yield provider
      found++
      if (found === limit) return
    }
  }

  /**
   * Checks whether an object is stored completely on this node. A manifest may be stored without
   * its chunks, so only pinned, placed and announced objects count as complete.
   */
  async #hasWhole(cid: CID, discovery: Discovery): Promise<boolean> {
    const { references } = this.#components
    if ((await references.pinOf(cid)) !== undefined) return true
    const [placement] = await references.placements([cid])
    return placement !== undefined || (await discovery.isProviding(cid))
  }

  /**
   * Announces to the swarm that this node provides a CID.
   * @throws NOT_FOUND if it is not stored on this node, because peers rely on announcements
   */
  async provide(cid: CID, call: CallOptions = {}): Promise<{ peers: number }> {
    const discovery = this.#discovery()
    const [here] = await this.#components.store.has([digestOf(cid)], call)
    if (!here) {
      throw new DpsError('NOT_FOUND', `${formatCid(cid)} is not stored on this node`, {
        hint: `fetch and pin it first: dps-node pin add ${formatCid(cid)}`,
      })
    }
    // Peers that learn that this node has the object must also be allowed to read it.
    await this.#components.references.share([cid], call)
    return discovery.provide([cid], call)
  }

  /**
   * Pings a peer `count` times and yields each round-trip time or error.
   * @throws INVALID_ARGUMENT if `peer` is this node
   */
  async *ping(
    peer: string,
    { count, ...call }: CallOptions & { count?: number } = {},
  ): AsyncGenerator<PingResult> {
    const host = this.#host()
    const { peerId: self, settings } = this.#init
    if (
      peer === nodeNameOf(settings) ||
      (peer.length >= PREFIX_CHARS_MIN && self.startsWith(peer))
    ) {
      throw new DpsError('INVALID_ARGUMENT', `${peer} is this node`, {
        hint: 'list other peers with: dps-node swarm peers',
      })
    }
    const peerId = await host.resolvePeer(peer)
    for (let seq = 1; seq <= (count || PING_COUNT); seq++) {
      try {
        yield { peerId, seq, rttMs: await host.ping(peerId, call), error: '' }
      } catch (error) {
        call.signal?.throwIfAborted()
        const message = error instanceof Error ? error.message : String(error)
        yield { peerId, seq, rttMs: 0, error: message }
      }
    }
  }

  /**
   * Collects a diagnostic report on the node, its process and its machine. Secret settings are left
   * out.
   */
  async diagnose(call: CallOptions = {}): Promise<unknown> {
    const { settings } = this.#init
    const disk = await fileSystemSpace(settings.dataDir)
    const memory = process.memoryUsage()
    return {
      createdAt: new Date().toISOString(),
      id: await this.id(),
      status: await this.status(call),
      peers: this.#components.host === undefined ? [] : await this.swarmPeers(),
      workers: await this.workers(),
      settings: withoutSecretSettings(settings),
      process: { memory, cpu: process.cpuUsage(), uptimeS: process.uptime() },
      machine: {
        platform: `${os.platform()} ${os.release()} ${os.arch()}`,
        cpus: os.cpus().length,
        memoryBytes: os.totalmem(),
        memoryFreeBytes: os.freemem(),
        load: os.loadavg(),
        diskBytes: disk.isKnown ? disk.totalBytes : null,
        diskFreeBytes: disk.isKnown ? disk.freeBytes : null,
      },
    }
  }

  /** Returns the status of all background workers. */
  async workers(): Promise<WorkerStatus[]> {
    return this.#components.workers.list()
  }

  #host(): Host {
    return this.#components.host ?? this.#withoutNetwork()
  }

  #discovery(): Discovery {
    return this.#components.discovery ?? this.#withoutNetwork()
  }

  #withoutNetwork(): never {
    const { settings } = this.#init
    if (settings.offline) {
      throw new DpsError('UNAVAILABLE', `no node is running on ${settings.dataDir}`, {
        reason: 'NODE_NOT_RUNNING',
        hint: 'start one with: dps-node',
      })
    }
    throw new DpsError(
      'FAILED_PRECONDITION',
      `networking is disabled on this node because its mode is ${settings.node.mode}`,
      {
        hint: 'switch to a mode that uses the network: dps-node config set node.mode hybrid',
      },
    )
  }
}
