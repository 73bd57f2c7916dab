/**
 * A simulated node: its disks, and the process that runs on it, with the real parts of the data and
 * the durability plane. The network between nodes delivers calls after a random time.
 */
import { setMaxListeners } from 'node:events'
import type { CID } from 'multiformats/cid'
import { Uint8ArrayList } from 'uint8arraylist'
import {
  type AbortOptions,
  DpsError,
  delay,
  type Part,
  raceSignal,
  systemClock,
  systemTimers,
} from '../../../src/base/index.js'
import { digestOf, type HashPool, sha256 } from '../../../src/content/index.js'
import { type ChunkClient, PeerLeases, Reputation } from '../../../src/exchange/index.js'
import { CachedContents } from '../../../src/healing/index.js'
import { KnownFiles } from '../../../src/ingest/index.js'
import {
  CLUSTER_METHOD,
  type MetadataClient,
  NodeReports,
  type Cluster as RealCluster,
  savedClockOf,
  TimeKeeper,
} from '../../../src/metadata/index.js'
import { durabilityPlane } from '../../../src/node/durability.js'
import {
  type NamespaceParts,
  namespaceParts,
  nodesOf,
  otherHoldersOf,
} from '../../../src/node/namespace.js'
import type { vaultReadingParts } from '../../../src/node/vaults.js'
import { silentLog } from '../../../src/observability/index.js'
import { FilesService } from '../../../src/publishing/index.js'
import { SwarmNetwork } from '../../../src/read/index.js'
import {
  type ChunkStore,
  type MetaDb,
  type NewChunk,
  References,
} from '../../../src/store/index.js'
import type { Rng } from '../random.js'
import type { World } from '../world.js'
import { ChunkDisk, chunksOf, DISK_BYTES } from './chunks.js'
import { authorityOf, CLUSTER_ID, type Consensus, Replica } from './consensus.js'
import { Life } from './life.js'
import { MetaOnDisk, MetaRows } from './meta.js'

/** As the nodes report it. So few files make a difference, and some move when a node joins. */
const CAPACITY_BYTES = 100_000
/** Time after which the copies of a silent node are made again. */
const REPAIR_AFTER_MS = 60_000

export interface Cluster {
  world: World
  consensus: Consensus
  random: Rng
  nodes: ReadonlyMap<string, SimNode>
  /**
   * Milliseconds since some nodes are silent: their connections are open, but nothing arrives.
   * Undefined if none is.
   */
  silentMs(): number | undefined
  /** Whether nodes may fall silent in this run. */
  stalls: boolean
  /** The room that a node reports, half of it as free. @default that of its disk */
  roomBytes?: number
  /** Creates what a new process needs for vaults. Without it, the nodes have none. */
  vaultParts?(node: SimNode, process: Pick<NodeProcess, 'life' | 'metadata'>): VaultParts
}

export interface VaultParts {
  reading: ReturnType<typeof vaultReadingParts>
  /** Further parts of the metadata plane. */
  metadataParts: object
  rebuild: RealCluster['rebuild']
}

export interface NodeProcess {
  life: Life
  store: ChunkStore
  metadata: MetadataClient
  references: References
  files: FilesService
  paths: NamespaceParts
  peerLeases: PeerLeases
  durability: ReturnType<typeof durabilityPlane>
  reports: NodeReports
  vaults: VaultParts | undefined
  parts: Part[]
}

const HASHES = {
  digest: async (bytes: Uint8Array) => sha256(bytes),
  stream: () => {
    const pieces: Uint8Array[] = []
    return {
      update: async (bytes: Uint8Array) => void pieces.push(bytes.slice()),
      digest: async () => sha256(Buffer.concat(pieces)),
      close: () => {},
    }
  },
} as unknown as HashPool

export class SimNode {
  readonly peerId: string
  readonly chunks = new ChunkDisk()
  #meta = new MetaRows()
  readonly replica: Replica
  readonly #cluster: Cluster
  #life: Life | undefined
  process: NodeProcess | undefined
  /** True if the last process didn't end cleanly. */
  #wasUnclean = false
  readonly #onConnect = new Set<(peerId: string) => void>()

  constructor(peerId: string, cluster: Cluster) {
    this.peerId = peerId
    this.#cluster = cluster
    this.replica = new Replica(cluster.consensus, peerId)
  }

  get isUp(): boolean {
    return this.#life !== undefined
  }

  async start(): Promise<void> {
    const { world, random, nodes } = this.#cluster
    const life = new Life(world, random)
    this.#life = life
    const process = await this.build(life)
    for (const part of process.parts) await part.start?.()
    if (life.isOver) return
    this.process = process
    for (const other of nodes.values()) {
      if (other === this || !other.isUp) continue
      other.connected(this.peerId)
      this.connected(other.peerId)
    }
  }

  connected(peerId: string): void {
    for (const listener of this.#onConnect) listener(peerId)
  }

  /**
   * @param power whether writes that were not synced are lost
   * @returns whether a damaged chunk was repaired and is damaged again
   */
  async kill({ power }: { power: boolean }): Promise<boolean> {
    if (this.#life === undefined) return false
    this.#life.end()
    this.#life = undefined
    this.process = undefined
    this.#wasUnclean = true
    this.#onConnect.clear()
    this.replica.forgetListeners()
    if (!power) return false
    const isUndone = await this.chunks.cutPower()
    this.#meta.cutPower()
    return isUndone
  }

  /** The chunks are lost, the other records stay. */
  replaceDisk(): void {
    this.chunks.replace()
  }

  async build(life: Life): Promise<NodeProcess> {
    const { consensus, silentMs } = this.#cluster
    const { peerId, replica } = this
    const log = silentLog
    const meta = new MetaOnDisk(this.#meta, life) as unknown as MetaDb
    await meta.open()
    const store = chunksOf(this.chunks, life)
    const table = meta.sublevel<string, Uint8Array>('time', {
      keyEncoding: 'utf8',
      valueEncoding: 'view',
    })
    const clusterClock = consensus.clocks?.start(peerId, replica, await savedClockOf(table))
    const clock = clusterClock ?? systemClock
    const references = new References({ meta, store, clock })
    const metadata = authorityOf(consensus, replica, { life, peerId })
    const client = this.#client(life)
    const vaults = this.#cluster.vaultParts?.(this, { life, metadata })
    const members = {
      get records() {
        return consensus.records
      },
      get configuration() {
        return { voters: consensus.records.map((each) => `${each.peerId}:1`), learners: [] }
      },
      isMember: () => true,
      others: () => consensus.records.map((each) => each.peerId).filter((each) => each !== peerId),
    }
    const host = {
      peerId,
      addrs: () => [],
      isConnected: (other: string) => consensus.isConnected(peerId, other),
      peers: () => {
        const others = members.others().filter((other) => consensus.isConnected(peerId, other))
        return others.map((other) => ({ peerId: other, addr: other, latencyMs: 1 }))
      },
      onConnect: (listener: (peerId: string) => void) => {
        this.#onConnect.add(listener)
        return () => this.#onConnect.delete(listener)
      },
    }
    const cluster = {
      unreviewedStates: async () => [],
      brief: () => {
        const { leader } = consensus
        const isCutOff = silentMs() !== undefined && !consensus.isConnected(peerId, leader ?? '')
        return { id: CLUSTER_ID, leader: isCutOff ? undefined : leader }
      },
      get leaderlessMs() {
        return silentMs() ?? 0
      },
      others: members.others,
      addressesOf: () => [],
      importing: false,
      rebuild: vaults?.rebuild,
    }
    const metadataParts = { metadata, members, cluster, clock }
    const network = new SwarmNetwork(
      {
        host: host as never,
        discovery: {
          provide: async () => ({ peers: 0 }),
          provideLater: async () => {},
          forget: async () => {},
          findProviders: async function* () {},
        } as never,
        client,
        hashes: HASHES,
        reputation: new Reputation(),
        store,
        metadata,
        log,
        holders: (cid) => otherHoldersOf(metadataParts as never, peerId, cid),
        isPrivate: async () => true,
        isMember: () => true,
        share: async () => {},
        ...(vaults && { wrapSession: (root, open) => vaults.reading.reads.session(root, open) }),
      },
      { strategy: 'none' },
    )
    const known = new KnownFiles({ meta, store })
    const shared = { store, references, known, hashes: HASHES, network, peerId }
    const files = new FilesService(shared)
    const reports = new NodeReports(
      {
        cluster,
        members,
        log,
        clock: systemClock,
        timers: systemTimers,
        own: async () => {
          const stats = await store.stats()
          const { roomBytes } = this.#cluster
          const { usedBytes, freeBytes } = roomBytes
            ? { usedBytes: roomBytes / 2, freeBytes: roomBytes / 2 }
            : stats
          const complete = await references.isComplete()
          const contribution = { servedBytes: 0, provenRanges: 0 }
          const capacityBytes = CAPACITY_BYTES
          return { usedBytes, freeBytes, capacityBytes, complete, ...contribution }
        },
        network: {
          call: (to, method, payload, options) =>
            this.call(life, to, options, async (process) => {
              if (method !== CLUSTER_METHOD.report) throw new TypeError(method)
              const answer = await process.reports.receive({ peer: peerId, payload } as never)
              return answer.payload
            }),
        },
      },
      { peerId },
    )
    const paths: NamespaceParts = namespaceParts({
      ...shared,
      ...metadataParts,
      copies: shared.store,
      pinStore: shared.store,
      files,
      meta,
      log,
      lazy: false,
      isConnected: () => false,
      nodes: () =>
        nodesOf({ ...vaults?.metadataParts, members: members as never, reports }, host, peerId),
      keptTable: meta.sublevel('kept', { keyEncoding: 'utf8', valueEncoding: 'view' }),
      // Each change reopens its file, so it needs no reports.
      feed: { read: async function* () {} } as never,
      history: undefined as never,
      memberKeys: undefined as never,
      cluster: cluster as never,
    })
    const peerLeases = new PeerLeases({
      references,
      store,
      ended: paths.endedTransactions,
      caughtUp: paths.caughtUp,
    })
    const cache = new CachedContents({ metadata, store, references, table })
    const vaultReading = vaults?.reading ?? { log, reads: { read() {} } }
    const durability = durabilityPlane(
      {
        peerId,
        log,
        meta,
        clock,
        metrics: { gauge: () => ({ set: () => {}, remove: () => {} }) },
        audit: { announce: async () => {}, change: () => {} },
        dir: { wasUnclean: this.#wasUnclean },
        vaultTables: { copy: async () => {} },
        settings: {
          offline: false,
          alerts: { webhook: '' },
          gc: { intervalMs: 0 },
          scrub: { periodMs: 0 },
          store: { cacheMaxBytes: 0, reserveBytes: 0, capacityBytes: DISK_BYTES },
          cluster: { repairAfterMs: REPAIR_AFTER_MS },
        },
      } as never,
      {
        storage: {
          store,
          references,
          disks: { list: async () => [], checked: () => [], unerased: () => [] },
          errors: {},
          freeUpSpace: async () => false,
        } as never,
        // Only used to tell who is there without a leader.
        host: !this.#cluster.stalls
          ? undefined
          : ({
              isConnected: (other: string) => silentMs() !== undefined || host.isConnected(other),
            } as never),
        metadataParts: {
          ...metadataParts,
          reports,
          state: () => undefined,
          ...vaults?.metadataParts,
        } as never,
        data: { files, paths, peerLeases, cache, vaultReading, discovery: undefined } as never,
      },
    )
    // These runs have no dashboard.
    const unused = vaults ? /^monitor/ : /^(monitor|vault)/
    const working = durability.parts.filter(({ serviceId }) => !unused.test(serviceId))
    const parts: Part[] = [references, ...paths.parts, ...working]
    if (clusterClock !== undefined) {
      parts.unshift(
        new TimeKeeper({ metadata, clock: clusterClock, timers: systemTimers, table, log }),
      )
    }
    return {
      life,
      store,
      metadata,
      references,
      files,
      paths,
      peerLeases,
      durability,
      reports,
      vaults,
      parts,
    }
  }

  /** Runs `work` on another node, as a request and its answer do. */
  async call<T>(
    life: Life,
    to: string,
    { signal }: AbortOptions,
    work: (process: NodeProcess) => Promise<T>,
  ): Promise<T> {
    signal?.throwIfAborted()
    // As with real calls, many of them share a signal.
    if (signal) setMaxListeners(0, signal)
    const { random, consensus, nodes } = this.#cluster
    const trip = async () => {
      await raceSignal(delay(random.exponential(1)), signal)
      await life.check()
      if (consensus.isConnected(this.peerId, to)) return
      throw new DpsError('UNAVAILABLE', `${to} is unreachable`)
    }
    await trip()
    const { process } = nodes.get(to)!
    if (process === undefined) throw new DpsError('UNAVAILABLE', `${to} is starting`)
    const result = await raceSignal(process.life.race(work(process)), signal)
    await trip()
    return result
  }

  #client(life: Life): ChunkClient {
    const retrieve = (to: string, cid: CID, max: number, options: AbortOptions = {}) =>
      this.call(life, to, options, async ({ store }) => {
        const found = await store.get(digestOf(cid))
        if (found === undefined) throw new DpsError('NOT_FOUND', 'the chunk is not here')
        if (found.bytes.length > max) throw new DpsError('RESOURCE_EXHAUSTED', 'too long')
        return found.bytes
      })
    const client = {
      has: (to: string, cids: readonly CID[], options: AbortOptions = {}) =>
        this.call(life, to, options, ({ store }) => store.has(cids.map(digestOf))),
      retrieve: async (to: string, cid: CID, max: number, options?: AbortOptions) =>
        new Uint8ArrayList(await retrieve(to, cid, max, options)),
      retrieveInto: async (to: string, cid: CID, into: Uint8Array, options?: AbortOptions) => {
        const bytes = await retrieve(to, cid, into.length, options)
        into.set(bytes)
        return bytes.length
      },
      receivedBytes: () => 0,
      isMakingRoom: () => false,
      release: (to: string, name: string) =>
        this.call(life, to, {}, ({ peerLeases }) => peerLeases.release(this.peerId, name)),
      // `store` below always waits for the disk.
      sync: async () => {},
      store: (to: string, name: string, chunks: readonly NewChunk[], options: AbortOptions = {}) =>
        this.call(life, to, options, async ({ store, peerLeases }) => {
          const sizeBytes = chunks.reduce((sum, { bytes }) => sum + bytes.length, 0)
          const { lease } = await peerLeases.leaseOf(this.peerId, name, sizeBytes)
          const put = await store.put(chunks, { lease })
          await store.barrier()
          return put.map(({ stored }) => stored)
        }),
    }
    return client as unknown as ChunkClient
  }
}
