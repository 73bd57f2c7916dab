/**
 * Implements the part of the API that is about the node itself: identity, status, health, swarm,
 * routing.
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

/** Default number of pings, sent one after the other as ping(8) does. */
const PING_COUNT = 4
/** Shorter texts are not treated as the beginning of a peer id, because they may be a name. */
const PREFIX_CHARS_MIN = 6
/** Largest number of damaged chunks that are listed one by one. */
const DAMAGED_NAMED_MAX = 3
/** The health waits this long for the disks, so that probes get an answer before they give up. */
const DISKS_WAIT_MS = 10_000
/** While the status waits for the disks, it checks at this interval whether they hang. */
const HANG_POLL_MS = 500
/** The health waits this long for a leader and for the state of the files, so that a start or an election is no alarm. */
const UNKNOWN_WAIT_MS = 3_000
const UNKNOWN_POLL_MS = 50
/** The status waits this long for the number of files that a spare is missing. A later one shows it. */
const COUNT_WAIT_MS = 1_000
/** The summary and the problems of the cluster say the same as these alerts. */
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
  /** Undefined if the settings name no cluster to join. */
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
  /** Undefined without a network. */
  reputation: Pick<Reputation, 'recordOf'> | undefined
  contribution: { totals(): Contribution }
  workers: Pick<WorkerRegistry, 'list'>
  /** Makes the report of this node anew. The health of the files is calculated from the reports. */
  renewReport?(): Promise<unknown>
  askToStop(): void
}

export interface ControlInit {
  settings: NodeSettings
  instanceId: string
  peerId: string
}

export class Control implements NodeControl {
  readonly #components: ControlComponents
  readonly #init: ControlInit
  readonly #startedAtMs = performance.now()
  #ready = false
  /** Shared by all callers, because each call that hangs blocks a thread. */
  #findingDamage: Promise<NodeHealth['problems']> | undefined

  constructor(components: ControlComponents, init: ControlInit) {
    this.#components = components
    this.#init = init
  }

  started(): void {
    this.#ready = true
  }

  stopping(): void {
    this.#ready = false
  }

  ready(): boolean {
    const { automaticJoin, disks, cluster } = this.#components
    // With a full disk the node still reads, and people must reach it to free space.
    const isStopped = cluster.failure !== undefined && cluster.failure.code !== 'RESOURCE_EXHAUSTED'
    const isJoining =
      automaticJoin?.isPending === true || this.#components.protectedDisks.isRestoring
    return this.#ready && !isJoining && !disks.isHanging && !isStopped
  }

  stop(): void {
    this.#ready = false
    this.#components.askToStop()
  }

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
    // When no node is running, the command itself opens the cluster data here, to show its last
    // known state.
    await this.#unlessDisksFail(call, () => cluster.open())
    const place = cluster.brief()
    const space = await ofEverybody(() => this.#components.space.meter.current())
    // The last report may be older than the losses that are listed.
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
    // The used bytes don't grow with a put of what the node has already, which would confirm a guess.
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

  /** @returns undefined if the disks hang or fail. The status is needed most then, and its health says why */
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
   * Combines all that this node knows about itself and its cluster. `/health`, `diag healthy` and `status` show it. It
   * is not ok if this node doesn't work, if nothing can be changed, if something can't be read, or if one of these is
   * not known. Other problems are warnings.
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
    // `disk restore` waits until there are no such problems, and fails with the second one.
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
    // Without a running node, nothing is known about the others. The problems of this node are listed above.
    const ofOthers = this.#init.settings.offline
      ? []
      : alerts.filter(({ id, node }) => node !== peerId && !REPEATED_ALERTS.includes(id))
    const isClusterHurt = ofOthers.some(({ level, node }) => level === 'critical' && node === '')
    const ok = problems.length === 0 && !isClusterHurt
    for (const alert of ofOthers)
      add(isDeviceAlert(alert) ? 'sync' : 'cluster', alert.message, alert.hint)
    // Copies that are being made are no problem. Unreadable files have an alert.
    const isShort = files && files.underReplicated > 0 && files.secondsLeft === undefined
    if (isShort && files.failuresTolerated >= 0 && !this.#init.settings.offline)
      add('files', 'some copies are missing', 'list the files: dps-node repair ls')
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
      problems,
    }
  }

  /** What this node doesn't know about its cluster, even after a short wait. Undefined if another problem explains it. */
  async #unknown(call: CallOptions): Promise<string | undefined> {
    const { cluster, watch } = this.#components
    if (this.#init.settings.offline) return undefined
    const untilMs = performance.now() + UNKNOWN_WAIT_MS
    while (this.#ready && cluster.problems().length === 0) {
      const { isElecting } = cluster
      if (!isElecting && watch.cluster().files !== undefined) break
      if (performance.now() >= untilMs) {
        return isElecting
          ? 'no leader yet: it is not known whether files can be changed'
          : 'the node is still reading the state: it is not known whether all files can be read'
      }
      await delay(UNKNOWN_POLL_MS, call)
    }
    return undefined
  }

  /** The damaged chunks as problems. @throws DEADLINE_EXCEEDED if the disks don't answer, and their errors */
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

  async swarmContribution(): Promise<Contribution> {
    return this.#components.contribution.totals()
  }

  async swarmAddrs(): Promise<PeerAddrs[]> {
    return this.#host().known()
  }

  swarmConnect(addr: string, call: CallOptions = {}): Promise<string> {
    return this.#host().connect(addr, call)
  }

  swarmIntroduce(peerId: string, addrs: readonly string[], call: CallOptions = {}): Promise<void> {
    return this.#host().introduce(peerId, addrs, call)
  }

  async swarmDisconnect(peer: string, call: CallOptions = {}): Promise<string> {
    const host = this.#host()
    const peerId = await host.resolvePeer(peer)
    await host.disconnect(peerId, call)
    return peerId
  }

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
    // Without any connected peer, the search would wait for the first one.
    if (found === limit && limit > 0) return
    if (host.peers().length === 0) return
    for await (const provider of discovery.findProviders(cid, call)) {
      yield provider
      found++
      if (found === limit) return
    }
  }

  /**
   * Whether the complete content is stored here. A manifest may be stored without its chunks, but
   * pinned, placed and announced contents are complete.
   */
  async #hasWhole(cid: CID, discovery: Discovery): Promise<boolean> {
    const { references } = this.#components
    if ((await references.pinOf(cid)) !== undefined) return true
    const [placement] = await references.placements([cid])
    return placement !== undefined || (await discovery.isProviding(cid))
  }

  /**
   * Announces a content. @throws NOT_FOUND when it is not stored here, because peers rely on
   * announcements.
   */
  async provide(cid: CID, call: CallOptions = {}): Promise<{ peers: number }> {
    const discovery = this.#discovery()
    const [here] = await this.#components.store.has([digestOf(cid)], call)
    if (!here) {
      throw new DpsError('NOT_FOUND', `${formatCid(cid)} is not stored here`, {
        hint: `fetch and keep it first: dps-node pin add ${formatCid(cid)}`,
      })
    }
    // Peers that learn that the content is here must be allowed to read it.
    await this.#components.references.share([cid], call)
    return discovery.provide([cid], call)
  }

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
      throw new DpsError('INVALID_ARGUMENT', `${peer} is this node itself`, {
        hint: 'list the others with: dps-node swarm peers',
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
      `this node has no network: its mode is ${settings.node.mode}`,
      {
        hint: 'choose a mode with a network: dps-node config set node.mode hybrid',
      },
    )
  }
}
