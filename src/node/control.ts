/**
 * Implements the part of the API that concerns the node itself: identity, readiness, status,
 * health, swarm and routing.
 *
 * This class owns almost no state. What is wrong comes from the list of problems (`src/health`),
 * and a node is unhealthy if that list has a problem that fails its health.
 *
 * Status and health are needed most when something is broken, so they must respond even then. The
 * health check waits for reports and for a leader only for a bounded time, and the status omits the
 * figures that depend on hanging or failing disks.
 *
 * A caller whose access is limited to a scope gets a reduced status. It omits the node-wide
 * figures, which could reveal information about other users' files.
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
import { digestOf, formatCid } from '../content/index.js'
import type { Buckets, Namespace } from '../drive/index.js'
import type { Reputation } from '../exchange/index.js'
import type {
  CallOptions,
  Contribution,
  NameQuery,
  NewestVersion,
  NodeControl,
  NodeHealth,
  NodeIdentity,
  NodeStatus,
  PeerAddrs,
  PingResult,
  SwarmPeer,
} from '../gateway/index.js'
import type {
  ClusterWatch,
  CorruptChunks,
  Policies,
  ProblemList,
  SpaceMeter,
  Spares,
} from '../healing/index.js'
import { isListed, type Problem } from '../health/index.js'
import type { AutomaticJoin, Cluster, ScopeOptions } from '../metadata/index.js'
import type { Discovery, DiscoveryStatus, Host } from '../network/index.js'
import type { ProtectedDisks } from '../protected-disks/index.js'
import {
  type CopyKeeper,
  decodeOrderOf,
  endOfName,
  type NameResolver,
  type PrivacyGuard,
} from '../publishing/index.js'
import { PRIVACY_UNKNOWN, type SwarmNetwork } from '../read/index.js'
import type { ChunkStore, Disks, References } from '../store/index.js'
import type { DriveRelays } from './relays.js'
import { type NodeSettings, nodeNameOf, withoutSecretSettings } from './settings.js'
import type { DriveWeb } from './web-address.js'

/** Default number of pings, which are sent sequentially as in ping(8). */
const PING_COUNT = 4
/** Maximum number of peers that a caller may have the node dial to resolve a name. */
const NAME_PEERS_MAX = 8
/** Minimum length of a peer id prefix. A shorter string could be a node name. */
const PREFIX_CHARS_MIN = 6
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

export interface ControlComponents {
  host: Host | undefined
  relays: Pick<DriveRelays, 'list'>
  webAddress: Pick<DriveWeb, 'status'>
  discovery: Discovery | undefined
  swarm: Pick<SwarmNetwork, 'noteTicket' | 'isSecret'> | undefined
  resolver: Pick<NameResolver, 'resolve'> | undefined
  names: Pick<CopyKeeper['names'], 'orderOf' | 'servedOf'>
  privacy: Pick<PrivacyGuard, 'check'>
  store: Pick<ChunkStore, 'stats' | 'has'>
  disks: Pick<Disks, 'areReadable' | 'isHanging'>
  protectedDisks: Pick<ProtectedDisks, 'list' | 'isRestoring'>
  spares: Pick<Spares, 'list' | 'count' | 'suggestion'>
  references: Pick<References, 'countKeptRoots' | 'pinOf' | 'placements' | 'share'>
  cluster: Pick<Cluster, 'brief' | 'failure' | 'open' | 'isSuperseded'>
  /** Undefined if the settings do not specify a cluster to join. */
  automaticJoin: Pick<AutomaticJoin, 'isPending'> | undefined
  paths: {
    namespace: Pick<Namespace, 'past' | 'publicPaths'>
    buckets: Pick<Buckets, 'public'>
  }
  space: { meter: Pick<SpaceMeter, 'current' | 'ageMs'> }
  policies: Pick<Policies, 'freeSpace'>
  watch: Pick<ClusterWatch, 'cluster'>
  problems: Pick<ProblemList, 'local' | 'current' | 'refresh'>
  corruptChunks: Pick<CorruptChunks, 'refresh'>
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
  /** The running refresh of the list of problems. It is shared, because anyone can start one. */
  #refreshing: Promise<unknown> | undefined

  constructor(components: ControlComponents, init: ControlInit) {
    this.#components = components
    this.#init = init
    components.problems.local.register(() => (this.#ready ? [] : [{ code: 'starting' }]))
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
      isClosed: settings.node.mode === 'cluster_only' || settings.node.mode === 'local_only',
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
    // Refresh the report, because it may predate the losses and the space that are shown.
    if (!scope) await this.#components.renewReport?.()
    const health = await this.health(call)
    const ifKnown = async <T>(work: () => Promise<T>) => {
      // These figures are about the whole drive, so a disk member leaves them to its host.
      if (settings.diskOf !== undefined) return undefined
      return await this.#unlessDisksFail(call, work).catch(() => {
        call.signal?.throwIfAborted()
        return undefined
      })
    }
    const past = scope ? undefined : await ifKnown(() => paths.namespace.past.space(call))
    // A stopped node has no reports of the free space.
    const freeBytes =
      scope || settings.offline
        ? undefined
        : await ifKnown(() => this.#components.policies.freeSpace(call))
    const publicBuckets = await ifKnown(() =>
      paths.buckets.public.list({ ...call, stale: true, scope }),
    )
    const publicPaths = await ifKnown(() =>
      paths.namespace.publicPaths({ ...call, stale: true, scope }),
    )
    // Scoped users must not see the used bytes. Those do not grow when a put stores data that the
    // node already has, which would confirm a guess about another user's files.
    const ownDisks = (await ofEverybody(() => protectedDisks.list(call))) ?? []
    if (!scope && settings.diskOf === undefined)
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
      health,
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
      ...(freeBytes !== undefined && { freeBytes }),
      ...(reachability && { reachability }),
      ...(scope === undefined && {
        relays: this.#components.relays.list(),
        web: this.#components.webAddress.status(),
      }),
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
      if (toDpsError(error).code === 'UNAVAILABLE' && !disks.areReadable) return undefined
      throw error
    } finally {
      waiting.abort()
      waiting.dispose()
    }
  }

  /**
   * Returns the health for `/health`, `diag healthy` and `status`, with the unfiltered list of
   * problems. It waits briefly for an election to end and for the cluster state to load.
   */
  async health(call: CallOptions = {}): Promise<NodeHealth> {
    const { watch, problems: list, corruptChunks } = this.#components
    const untilMs = performance.now() + UNKNOWN_WAIT_MS
    this.#refreshing ??= Promise.all([list.refresh(), corruptChunks.refresh()]).finally(() => {
      this.#refreshing = undefined
    })
    await this.#refreshing
    const isPassing = (problem: Problem) =>
      isListed(problem) && (problem.code === 'electing' || problem.code === 'state-loading')
    while (list.current().some(isPassing) && performance.now() < untilMs)
      await delay(UNKNOWN_POLL_MS, call)
    const { files, problems, peerId } = watch.cluster()
    return {
      ok: !problems.some(({ failsHealth }) => failsHealth),
      failuresTolerated: files?.failuresTolerated,
      summary: files?.summary ?? '',
      anonymousSummary: files?.anonymousSummary ?? '',
      peerId,
      problems,
    }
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
  swarmIntroduce(
    peerId: string,
    addrs: readonly string[],
    { ticketCid, ...call }: CallOptions & { ticketCid?: CID } = {},
  ): Promise<void> {
    if (ticketCid !== undefined) this.#components.swarm?.noteTicket(ticketCid, [peerId])
    return this.#host().introduce(peerId, addrs, call)
  }

  /**
   * Finds the newest version of a name. Its CID then counts as the CID of a ticket.
   *
   * @throws INVALID_ARGUMENT if `knownOrder` is not a valid order of this name
   */
  async resolveName(query: NameQuery, { signal }: CallOptions = {}): Promise<NewestVersion> {
    const { publisher, label, peers, knownOrder, timeoutMs } = query
    const { peerId } = this.#host()
    const name = { publisher, label }
    const known = this.#components.names.orderOf(name)
    const { order, older, ...found } = await this.#components.resolver!.resolve(name, {
      peers: peers.slice(0, NAME_PEERS_MAX),
      known,
      served: await this.#components.names.servedOf(name),
      remembered: knownOrder.length > 0 ? decodeOrderOf(name, knownOrder) : undefined,
      ...(timeoutMs > 0 && { timeoutMs }),
      signal,
    })
    const cid = order && endOfName(order, Date.now()) === undefined ? order.cid : undefined
    if (cid !== undefined) this.#components.swarm?.noteTicket(cid, found.peerIds)
    return {
      order: order?.bytes ?? new Uint8Array(),
      cid: cid ? formatCid(cid) : '',
      publisherState: found.publisher,
      peerIds: cid && known?.cid.equals(cid) ? [peerId, ...found.peerIds] : found.peerIds,
      ...(older && { olderOrder: older.order.bytes, olderPeers: older.peers }),
    }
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
   *
   * @throws UNAVAILABLE if too few members are online to tell whether the CID is private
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
        addrs: host.addrs().map((addr) => addr.replace(/\/p2p\/\w+$/, '')),
      }
      found++
    }
    // Without any connected peers, the search would block until the first one connects.
    if (found === limit && limit > 0) return
    if (host.peers().length === 0) return
    // A private file is not announced, and a search would show its discovery key to strangers.
    const isAmongMembers = this.#init.settings.node.mode === 'cluster_only'
    const isSecret = !isAmongMembers && (await this.#components.swarm?.isSecret(cid))
    if (isSecret === undefined) throw new DpsError('UNAVAILABLE', PRIVACY_UNKNOWN)
    if (isSecret) return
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
   * @throws FAILED_PRECONDITION if it is private
   */
  async provide(cid: CID, call: CallOptions = {}): Promise<{ peers: number }> {
    const discovery = this.#discovery()
    const [here] = await this.#components.store.has([digestOf(cid)], call)
    if (!here) {
      throw new DpsError('NOT_FOUND', `${formatCid(cid)} is not stored on this node`, {
        hint: `fetch and pin it first: dps-node pin add ${formatCid(cid)}`,
      })
    }
    await this.#components.privacy.check(cid, call)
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
