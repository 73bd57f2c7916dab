/**
 * The composition root: creates the planes of a node in dependency order, then starts their
 * services in the same order.
 */

import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { uptime } from 'node:os'
import type { DriveAddress } from '../api-protocol/index.js'
import {
  DpsError,
  Lifecycle,
  type Part,
  setDataDiskSize,
  setMemoryBudget,
  systemClock,
  systemTime,
  toDpsError,
  WorkerRegistry,
} from '../base/index.js'
import { SlabPool } from '../content/index.js'
import { type ApiServer, AuditLog } from '../gateway/index.js'
import { KeptScratch } from '../localfs/index.js'
import {
  ClusterClock,
  ClusterMembers,
  CurrentReplica,
  savedClockOf,
  timeFactsOf,
} from '../metadata/index.js'
import { Host, loadIdentity } from '../network/index.js'
import {
  compactHeap,
  createLog,
  Metrics,
  processMemoryRelease,
  UserDelays,
  workerMetrics,
} from '../observability/index.js'
import { readDiskList } from '../protected-disks/index.js'
import { historyKeysFile } from '../signed-history/index.js'
import {
  DataDir,
  diskBytesOf,
  openOrRepairMeta,
  releaseBallast,
  type SavedRows,
  wasInCluster,
  watchCorruptTables,
} from '../store/index.js'
import { dataPlane } from './data.js'
import { protectedDisksOf } from './disk-members.js'
import { durabilityPlane } from './durability.js'
import { type Environment, tableOf } from './environment.js'
import { gatewayPlane } from './gateway.js'
import { metadataPlane } from './metadata.js'
import { watchPool } from './pool-watch.js'
import { registerProblemSources } from './problems.js'
import { type NodeSettings, splitHostPort } from './settings.js'
import { type Storage, storageOf } from './storage.js'

/** How long a vault's pack tables are kept after a recovery, for a person to approve its plan. */
const VAULT_TABLES_MS = 60 * 60_000

/** A snapshot of a node's connections. */
export interface SwarmState {
  /**
   * The connected peers. `agent` and `name` are what a peer claims about itself, and are missing
   * until it has identified itself.
   */
  peers: {
    peerId: string
    addr: string
    direction: 'inbound' | 'outbound'
    agent?: string
    name?: string
  }[]
  /**
   * The peers that the node keeps dialling, such as its bootstrap addresses. `error` says why the
   * latest attempt failed.
   */
  wanted: { target: string; isConnected: boolean; error: string | undefined }[]
}

/**
 * A complete dps-node peer. It can be started only once; a stopped node cannot be restarted.
 *
 * Until `start` has resolved, `peerId`, `api`, `createLogin`, `addrs` and `swarm` throw
 * FAILED_PRECONDITION.
 */
export class DpsNode {
  /** A random UUID that distinguishes this run of the node from earlier and later ones. */
  readonly instanceId = randomUUID()
  /**
   * Resolves when a client has asked the node to stop, when the node has hit a {@link failure}, or
   * when it has been stopped.
   */
  readonly stopped: Promise<void>
  readonly #settings: NodeSettings
  #askToStop!: (failure?: DpsError) => void
  #failure: DpsError | undefined
  #starting: Promise<Running> | undefined
  #running: Running | undefined
  #stopping: Promise<void> | undefined

  constructor(settings: NodeSettings) {
    this.#settings = settings
    this.stopped = new Promise((resolve) => {
      this.#askToStop = (failure) => {
        this.#failure ??= failure
        resolve()
      }
    })
  }

  /**
   * The fatal error that requires the node to be stopped, if any. An example is a missing disk in
   * the pool that holds its data directory.
   */
  get failure(): DpsError | undefined {
    return this.#failure
  }

  /**
   * The libp2p peer id in base58btc, such as `12D3KooW…`. It stays the same as long as the identity
   * key does.
   */
  get peerId(): string {
    return this.#parts().peerId
  }

  /** The URL of the API and the token that it requires. The token must not be logged. */
  get api(): { url: string; token: string } {
    const { api, token } = this.#parts()
    return { url: api.url, token }
  }

  /** Returns a single-use URL that opens the web app already logged in. It must not be logged. */
  createLogin(): string {
    return this.#parts().api.createLogin()
  }

  /**
   * Returns the address at which other machines can open the drive, or undefined if they cannot
   * connect. Waits up to a few seconds for the first certificate.
   */
  addressForOthers(): Promise<DriveAddress | undefined> {
    return this.#parts().api.addressForOthers()
  }

  /**
   * Returns the multiaddrs at which peers can reach this node, each ending in `/p2p/<peer id>`.
   * Empty if the node runs without a network.
   */
  addrs(): string[] {
    return this.#parts().host?.addrs() ?? []
  }

  /** Returns the node's current connections. They are empty if the node runs without a network. */
  swarm(): SwarmState {
    const { host } = this.#parts()
    return { peers: host?.peers() ?? [], wanted: host?.wanted() ?? [] }
  }

  /**
   * Starts all services. If one fails to start, those that had already started are stopped.
   *
   * @throws FAILED_PRECONDITION if the node was already started or stopped, a port is in use, or
   *   the data directory is in use (`exitCode` 11). With `offline`, it is also thrown if there is
   *   no data directory (`exitCode` 10).
   * @throws DATA_LOSS if stored data is corrupt, RESOURCE_EXHAUSTED if the disk is full
   */
  async start(): Promise<void> {
    if (this.#starting !== undefined || this.#stopping !== undefined) {
      throw new DpsError('FAILED_PRECONDITION', 'a node can be started only once', {
        hint: 'create a new node with createNode()',
      })
    }
    this.#starting = startParts(this.#settings, this.instanceId, this.#askToStop)
    this.#running = await this.#starting
  }

  /**
   * Stops all services, each with a timeout. If the node is still starting, it waits for that
   * first. Idempotent. If any service fails to stop, it rejects after stopping the others.
   */
  stop(): Promise<void> {
    this.#stopping ??= (async () => {
      try {
        // A failed start has already stopped its services.
        const running = await this.#starting?.catch(() => undefined)
        await running?.stop()
      } finally {
        this.#askToStop()
      }
    })()
    return this.#stopping
  }

  #parts(): Running {
    if (this.#running === undefined) {
      throw new DpsError('FAILED_PRECONDITION', 'the node has not started')
    }
    return this.#running
  }
}

/**
 * Selects the rows of `meta/` that a repair preserves because the node cannot regenerate them.
 * Roots and leases are always preserved as well.
 */
const SAVED_BY_REPAIR: SavedRows = {
  alerts: (value) => value,
  'automatic-join': (value) => value,
  'copy-orders': (value) => value,
  'disk-errors': (value) => value,
  durability: (value, key) => (key === 'unclean' ? value : undefined),
  ipfs: (value) => value,
  'ipfs-roots': (value) => value,
  // The saved scan is dropped, because it claims that the folder's files are already kept.
  'kept-folders': () => new Uint8Array(0),
  time: (value) => value,
}

interface Running {
  peerId: string
  host: Host | undefined
  api: ApiServer
  token: string
  stop(): Promise<void>
}

async function startParts(
  settings: NodeSettings,
  instanceId: string,
  askToStop: (failure?: DpsError) => void,
): Promise<Running> {
  // A list that can't be read is reported later.
  const protectedDisks = await readDiskList(settings.dataDir).catch(() => [])
  setMemoryBudget(settings.node.memoryBytes, protectedDisks.length)
  const dir = await DataDir.open(settings.dataDir, {
    create: !settings.offline,
    acceptsLoss: settings.acceptsLoss === true,
  })
  setDataDiskSize(await diskBytesOf(dir.paths.root))
  const undo: (() => Promise<unknown>)[] = [() => dir.close()]
  undo.push(async () => setDataDiskSize(Number.POSITIVE_INFINITY))
  // Continues after an error, because a service that fails to stop must not leave the databases
  // open and the lock held.
  const stop = async () => {
    const errors: unknown[] = []
    for (let step = undo.pop(); step !== undefined; step = undo.pop()) {
      await step().catch((error) => errors.push(error))
    }
    if (errors.length === 1) throw errors[0]
    if (errors.length > 1) {
      const all = errors.map((error) => toDpsError(error).message).join('; ')
      throw new DpsError('INTERNAL', all, { cause: errors[0] })
    }
  }
  try {
    const identity = await loadIdentity(dir.paths.identity, {
      mayStayOpen: dir.exposure !== undefined,
    })
    const { peerId } = identity
    const { level, format } = settings.log
    const bindings = {
      node_id: peerId,
      instance_id: instanceId,
      ...(settings.diskOf && { disk: settings.diskOf.diskPath }),
    }
    const workers = new WorkerRegistry()
    const log = await createLog({ level, format, bindings, workers })
    const keysWarning = await historyKeysFile(dir.paths.historyKeys).readSync().repair()
    for (const warning of [dir.warning, dir.pool?.warning, identity.warning, keysWarning])
      if (warning !== undefined) log.warn(warning)
    if (dir.exposure !== undefined) log.warn({ hint: dir.exposure.hint }, dir.exposure.message)
    if (dir.pool !== undefined) undo.push(watchPool(dir.pool, log, askToStop))
    const metrics = new Metrics()
    metrics.collectProcess()
    workerMetrics(metrics, workers)
    const corruptTables = watchCorruptTables()
    undo.push(corruptTables.stop)
    const meta = await openOrRepairMeta(dir.paths.meta, {
      log,
      saved: SAVED_BY_REPAIR,
      isAsked: settings.repair,
      freeUpSpace: (bytes) => releaseBallast(dir.paths.disk, bytes),
    })
    undo.push(() => meta.close())
    const userDelays = new UserDelays(systemTime)
    const vaultTables = settings.vaultTables ?? new KeptScratch({ idleMs: VAULT_TABLES_MS })
    if (settings.vaultTables === undefined) undo.push(() => vaultTables.close())
    const shared = {
      settings,
      instanceId,
      identity,
      peerId,
      dir,
      meta,
      corruptTables,
      log,
      metrics,
      workers,
      userDelays,
      vaultTables,
    }
    if (!existsSync(dir.paths.raft) && (await wasInCluster(meta))) {
      log.error(
        `${dir.paths.raft} is missing, so this node is starting with an empty drive. Its file data is still on the disk. If this was not intended, stop the node and restore that folder`,
      )
    }
    const { parts, ...running } = await createParts(shared, askToStop)
    const lifecycle = new Lifecycle(parts)
    await lifecycle.start().catch((error) => {
      // LevelDB's own error does not say which database is affected or how to fix it.
      throw (toDpsError(error).code === 'INTERNAL' && meta.corruption()) || error
    })
    undo.push(() => lifecycle.stop())
    return { peerId, ...running, stop }
  } catch (error) {
    await stop().catch(() => {})
    throw error
  }
}

/**
 * Creates all services without starting them. Each plane receives the planes that it depends on
 * when it is created. A few callbacks that point the other way, such as `reports.findLost`, are
 * assigned afterwards.
 */
async function createParts(opened: Omit<Environment, 'clock' | 'audit'>, askToStop: () => void) {
  const { settings, peerId } = opened
  const isOnline = !settings.offline && settings.node.mode !== 'local_only'
  const members = new ClusterMembers(peerId)
  const current = new CurrentReplica()
  const clock = new ClusterClock(
    { ...systemClock, uptimeMs: () => uptime() * 1000 },
    () => timeFactsOf(current, members),
    await savedClockOf(tableOf(opened, 'time')),
  )
  const auditClock = { now: () => clock.latestNow() }
  const audit = new AuditLog({ clock: auditClock, log: opened.log }, opened.dir.paths.audit)
  const environment = { ...opened, clock, audit }
  const storage = storageOf(environment, { isOnline })
  const host = isOnline ? hostOf(environment, members) : undefined
  const metadataParts = metadataPlane(environment, { storage, host, members, current })
  const data = dataPlane(environment, { storage, host, metadataParts })
  const durability = durabilityPlane(environment, { storage, host, metadataParts, data })
  const { protectedDisks, pinStores } = protectedDisksOf(environment, {
    storage,
    host,
    metadataParts,
    durability,
  })
  const planes = { storage, host, metadataParts, data, durability, protectedDisks }
  registerProblemSources(environment, planes)
  const { api, token, ...gateway } = await gatewayPlane(environment, { ...planes, askToStop })
  const parts = [
    // These start concurrently, because some of them wait for the disk while one needs the CPU.
    [storage.disks, ...(host === undefined ? [] : [host]), ...metadataParts.early],
    ...storage.parts,
    ...metadataParts.parts,
    protectedDisks.processes,
    ...data.parts,
    ...durability.parts,
    ...gateway.parts,
    ...data.background,
    ...(settings.offline ? [] : [protectedDisks.worker, pinStores.worker, pinStores.mover]),
    ...memoryParts(environment, storage),
    ...(metadataParts.automaticJoin === undefined ? [] : [metadataParts.automaticJoin]),
    gateway.ready,
  ]
  return { host, api, token, parts }
}

function memoryParts({ log, settings }: Environment, { hashes }: Storage): Part[] {
  const dropCaches = async () => {
    SlabPool.dropUnused()
    await hashes.endIdleThreads()
    // Disk members compact their heap, because a machine runs one per disk and no client waits on
    // them directly.
    if (settings.diskOf !== undefined) await compactHeap()
  }
  return processMemoryRelease(dropCaches, log)
}

function hostOf(environment: Environment, members: ClusterMembers): Host {
  const { settings, dir, identity, log, metrics } = environment
  const { network } = settings
  const knownPeers = tableOf(environment, 'known-peers')
  const reachability = { upnp: network.upnp && network.announce.length === 0 }
  return new Host(
    {
      identity,
      dhtPath: dir.paths.dht,
      knownPeers,
      clusterClock: environment.clock,
      members,
      relayFolder: settings.diskOf ? undefined : dir.paths.relay,
      log,
      metrics,
    },
    {
      listen: network.listen,
      localIpv6: network.isDefaultListen === true && settings.node.mode !== 'cloud',
      announce: network.announce,
      relayWebListen: splitHostPort(network.relayWebListen),
      bootstrap: network.bootstrap,
      mdns: network.mdns && settings.node.mode !== 'cloud',
      ...(settings.node.mode === 'cloud' && { reachability }),
      membersOnly: settings.node.mode === 'cluster_only',
      name: settings.node.name,
      version: settings.version,
      // A protected disk meets its machine before they are members of one cluster.
      isFriend: (peerId) =>
        peerId === settings.diskOf?.machine ||
        settings.exchange.allow.includes(peerId) ||
        settings.exchange.friends.includes(peerId),
      maxConnections: network.maxConnections,
      maxPendingInbound: network.maxPendingInbound,
      inbound: { perSecond: network.inboundPerSecond },
      dialTimeoutMs: network.dialTimeoutMs,
      redial: { timeoutMs: network.dialTimeoutMs, warns: settings.reportsPeers !== true },
    },
  )
}
