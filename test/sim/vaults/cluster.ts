/** A cluster of simulated nodes, with the real parts for vaults. */
import { type AbortOptions, DpsError, FEATURE_LEVEL, systemClock } from '../../../src/base/index.js'
import { buildFromHistory } from '../../../src/metadata/cluster/rebuild.js'
import { lastSealed, type SavedHistory } from '../../../src/metadata/history/index.js'
import {
  blockAt,
  type Command,
  listVaults,
  type RebuildOutcome,
  readNode,
  retiredObjects,
  type VaultRecord,
} from '../../../src/metadata/index.js'
import { isSealed } from '../../../src/metadata/replica/index.js'
import { releasedBlocks, retainedBlocks, retentionOf } from '../../../src/metadata/seals/index.js'
import { bytesOfKey, textOfKey } from '../../../src/metadata/state-machine/keys.js'
import type { StoreWrite } from '../../../src/metadata/state-machine/state-store.js'
import { checkedValue } from '../../../src/metadata/state-machine/values.js'
import { vaultReadingParts } from '../../../src/node/vaults.js'
import { silentLog } from '../../../src/observability/index.js'
import { HISTORY_KEY_BYTES, HistoryKey } from '../../../src/signed-history/index.js'
import type { NewChunk } from '../../../src/store/index.js'
import type { WriterClient } from '../../../src/vault/index.js'
import { NamespaceState } from '../../metadata/namespace-support.js'
import { CLUSTER_ID, Consensus } from '../files/consensus.js'
import type { Life } from '../files/life.js'
import { MetaRows } from '../files/meta.js'
import { type NodeProcess, SimNode, type VaultParts } from '../files/node.js'
import type { Bucket } from './bucket.js'
import type { Journal } from './journal.js'
import { addProcess } from './processes.js'
import type { States } from './states.js'
import { randomBytes } from './stubs/crypto.js'

export interface ClusterComponents {
  journal: Journal
  buckets: readonly Bucket[]
  states: States
  /** Called with each command before it is applied. Returns a function that is called after it. */
  onCommit(cluster: SimCluster, command: Command): () => void
}

/** What a node has on its disk for vaults. */
interface VaultDisk {
  keys: Map<string, HistoryKey>
  indexes: Map<string, MetaRows>
}

/** A backup of the disks of all nodes. */
export interface ClusterImage {
  state: NamespaceState
  disks: Map<string, VaultDisk & { chunks: NewChunk[] }>
}

/** With an overflow, contents move when a node has half of this. So a large file doesn't fit. */
const ROOM_BYTES = 28_000
const TICK_MS = 2_000
/** The time between a change and its seal. */
const SEAL_MS = 8_000

export class SimCluster {
  readonly name: string
  readonly consensus: Consensus
  readonly nodes = new Map<string, SimNode>()
  /** Nodes that reach the buckets, but no other node. */
  readonly cutOff = new Set<string>()
  isGone = false
  readonly #components: ClusterComponents
  readonly #disks = new Map<string, VaultDisk>()
  #sealAtMs = Number.POSITIVE_INFINITY

  /** @param from the number of nodes of a new cluster, or the image to which one is set back */
  static async start(
    components: ClusterComponents,
    name: string,
    from: number | ClusterImage,
  ): Promise<SimCluster> {
    const cluster = new SimCluster(components, name)
    if (typeof from === 'number') cluster.#found(from)
    else await cluster.#restore(from)
    cluster.#readMembers()
    const starting = cluster.heal()
    cluster.#tick()
    await starting
    return cluster
  }

  private constructor(components: ClusterComponents, name: string) {
    this.#components = components
    this.name = name
    this.consensus = new Consensus(components.journal.world, (a, b) =>
      [a, b].every((each) => this.nodes.get(each)?.isUp && (a === b || !this.cutOff.has(each))),
    )
    this.consensus.onCommit = (command) => {
      const applied = components.onCommit(this, command)
      return () => {
        if (this.state.written.some(isSealed))
          this.#sealAtMs = Math.min(this.#sealAtMs, Date.now() + SEAL_MS)
        applied()
      }
    }
  }

  get state(): NamespaceState {
    return this.consensus.state
  }

  /** A rebuilt cluster knows only the vault from which it was rebuilt. */
  get vaults(): readonly VaultRecord[] {
    return listVaults(this.state)
  }

  vault(name: string): VaultRecord | undefined {
    return this.vaults.find((each) => each.name === name)
  }

  /** The objects that wait for their deletion from a vault. */
  retired(vault: string): string[] {
    return retiredObjects(this.state, this.vault(vault)?.id ?? '').flat()
  }

  get processes(): NodeProcess[] {
    return [...this.nodes.values()].flatMap(({ process }) => process ?? [])
  }

  /** All nodes run and are connected again. */
  async heal(): Promise<void> {
    if (this.isGone) return
    this.cutOff.clear()
    await Promise.all([...this.nodes.values()].map((node) => node.isUp || node.start()))
  }

  loseIndex({ peerId }: SimNode): void {
    this.#disks.get(peerId)!.indexes.clear()
  }

  destroy(): void {
    this.#components.journal.note('permanently lost', this.name)
    this.isGone = true
    for (const node of this.nodes.values()) void node.kill({ power: false })
  }

  async image(): Promise<ClusterImage> {
    const image: ClusterImage = { state: new NamespaceState(), disks: new Map() }
    image.state.install(this.state)
    for (const [peerId, { keys, indexes }] of this.#disks) {
      const { store } = this.nodes.get(peerId)!.chunks
      const chunks: NewChunk[] = []
      for await (const info of store.list())
        chunks.push({ ...info, ...(await store.get(info.digest))! })
      const copies = [...indexes].map(([id, index]) => [id, copyOf(index)] as const)
      image.disks.set(peerId, { keys: new Map(keys), indexes: new Map(copies), chunks })
    }
    return image
  }

  async #restore({ state, disks }: ClusterImage): Promise<void> {
    for (const [peerId, disk] of disks)
      await this.#addNode(peerId, disk).chunks.store.put(disk.chunks)
    this.#install(state)
  }

  #found(size: number): void {
    const { consensus } = this
    const secretHash = new Uint8Array(32)
    for (let number = 0; number < size; number++) {
      const peerId = `${this.name}${number}`
      const node = { peerId, name: peerId, zone: '', addrs: [] }
      this.#addNode(peerId, { keys: new Map(), indexes: new Map() })
      if (number > 0)
        consensus.commit({ type: 'admitNode', invitationId: 'all', secretHash, ...node })
      else {
        consensus.commit({
          type: 'foundCluster',
          clusterId: CLUSTER_ID,
          mode: 'hybrid',
          incarnation: 1,
          ...node,
        })
        // A rebuilt cluster stays at the first level here, so a vault can have objects of both.
        consensus.commit({ type: 'raiseLevel', level: FEATURE_LEVEL })
        consensus.commit({
          type: 'createInvitation',
          id: 'all',
          secretHash,
          ttlMs: 1_000,
          usesMax: size,
          createdBy: peerId,
        })
      }
    }
  }

  #addNode(peerId: string, disk: VaultDisk): SimNode {
    const { consensus, nodes } = this
    const { world } = consensus
    const node = new SimNode(peerId, {
      consensus,
      world,
      nodes,
      random: world.stream(peerId),
      silentMs: () => undefined,
      stalls: false,
      roomBytes: ROOM_BYTES,
      vaultParts: this.#vaultParts.bind(this),
    })
    nodes.set(peerId, node)
    this.#disks.set(peerId, disk)
    return node
  }

  /** Replaces the state on all nodes. */
  #install(state: NamespaceState): void {
    this.state.install(state)
    this.consensus.log.length = state.appliedIndex
    for (const { replica } of this.nodes.values()) {
      replica.state.install(state)
      replica.appliedListeners.announce('all', replica.state)
    }
    this.#sealAtMs = Date.now() + SEAL_MS
  }

  #readMembers(): void {
    this.consensus.records = [...this.nodes.keys()].map((peerId) => readNode(this.state, peerId)!)
  }

  /** The leader notes who answers, seals changes, and releases old states. */
  #tick(): void {
    if (this.isGone) return
    const { consensus } = this
    consensus.world.at(TICK_MS * 1_000, () => this.#tick())
    consensus.heartbeat()
    if (consensus.leader === undefined) return
    for (const { peerId, incarnation, state: before } of consensus.records) {
      const state = consensus.isConnected(consensus.leader, peerId) ? 'online' : 'offline'
      if (state === before) continue
      consensus.commit({ type: 'observeNode', peerId, incarnation, state })
      this.#readMembers()
    }
    if (Date.now() >= this.#sealAtMs) this.#seal()
    const heights = releasedBlocks(retainedBlocks(this.state), Date.now(), retentionOf(this.state))
    if (heights.length > 0) consensus.commit({ type: 'releaseBlocks', heights })
  }

  #seal() {
    const block = this.#components.states.seal(this.consensus)
    this.#components.journal.note('seal', `${this.name} ${block.height}`)
    this.#sealAtMs = Number.POSITIVE_INFINITY
    return block
  }

  #vaultParts(
    node: SimNode,
    { life, metadata }: Pick<NodeProcess, 'life' | 'metadata'>,
  ): VaultParts {
    const { peerId, replica } = node
    const { indexes } = this.#disks.get(peerId)!
    const { login, path } = addProcess({
      name: peerId,
      cluster: this,
      life,
      indexes,
      buckets: this.#components.buckets,
    })
    const metadataParts = {
      metadata,
      state: () => replica.state,
      reportedLost: () =>
        [...this.nodes.keys()].flatMap((each) => node.process?.reports.of(each)?.lost ?? []),
      memberKeys: this.#memberKeys(peerId),
      history: {
        seal: (options: AbortOptions) => metadata.read(options).then(() => this.#seal()),
        openStates: async () => ({ store: this.#openStates(), done() {} }),
      },
    }
    const host = {
      isConnected: (other: string) => other !== peerId && this.consensus.isConnected(peerId, other),
    }
    const environment = {
      peerId,
      settings: {},
      dir: { paths: { vaults: path } },
      clock: systemClock,
      log: silentLog,
    }
    const members = {
      wasMember: (other: string) => readNode(replica.state, other)?.state === 'removed',
    }
    const init = { host, metadataParts: { ...metadataParts, members } }
    const reading = vaultReadingParts(environment as never, init as never)
    reading.repositories.loginOf = async () => login
    Object.assign(reading.client!, writerClient(node, life))
    return { reading, metadataParts, rebuild: (history) => this.#rebuild(peerId, history) }
  }

  #memberKeys(peerId: string) {
    const add = async (key: HistoryKey) => {
      this.#disks.get(peerId)!.keys.set(key.id, key)
      return key
    }
    const find = async (id: string) => {
      for (const [other, { keys }] of this.#disks)
        if (keys.has(id) && this.consensus.isConnected(peerId, other)) return add(keys.get(id)!)
      throw new DpsError('UNAVAILABLE', `no member has sent the key ${id}`)
    }
    return { add, find, createSecret: () => add(new HistoryKey(randomBytes(HISTORY_KEY_BYTES))) }
  }

  /**
   * The retained states. Those that are released while a task has them open stay readable for it.
   */
  #openStates() {
    const pages = new Map<string, Uint8Array>()
    const versions = () =>
      retainedBlocks(this.state).map(({ height }) => {
        const state = this.#components.states.of(blockAt(this.state, height)!.hash)
        for (const [name, bytes] of state.pages) pages.set(name, bytes)
        return state.block
      })
    versions()
    const get = (name: string) => pages.get(name)
    return {
      get,
      intact: get,
      get versions() {
        return versions()
      },
    }
  }

  async #rebuild(peerId: string, history: SavedHistory): Promise<RebuildOutcome> {
    const stored = new Map<string, Uint8Array | undefined>()
    const store = {
      get: (key: Uint8Array) => stored.get(textOfKey(key)),
      write: async (writes: readonly StoreWrite[]) => {
        for (const { key, value } of writes) stored.set(textOfKey(key), value)
      },
      close: async () => {},
    }
    const block = lastSealed(history)
    const init = { to: store as never, peerId, name: peerId, zone: '', mode: 'hybrid' }
    const { clusterId } = await buildFromHistory(history, block, init, { log: silentLog })
    const state = new NamespaceState()
    state.appliedIndex = block.index
    for (const [key, value] of stored)
      if (value) state.rows.set(key, [bytesOfKey(key), checkedValue(bytesOfKey(key), value)])
    this.#install(state)
    return { ...block, clusterId, keptAside: '' }
  }
}

function writerClient(node: SimNode, life: Life): Pick<WriterClient, 'read' | 'run'> {
  return {
    read: ({ name, writer }, digest, options) =>
      node.call(life, writer, options, ({ vaults }) =>
        vaults!.reading.reads.read(name, digest, options),
      ),
    run: ({ writer }, request, options) =>
      node.call(life, writer, options, ({ durability }) =>
        durability.offSite.vaults.runHere(request, options),
      ),
  }
}

function copyOf({ rows }: MetaRows): MetaRows {
  const copy = new MetaRows()
  for (const [key, value] of rows) copy.rows.set(key, value)
  return copy
}
