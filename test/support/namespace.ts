/** A namespace on one replica in memory, with a memory store and real references. */

import path from 'node:path'
import type { CID } from 'multiformats/cid'
import { onTestFinished } from 'vitest'
import { DpsError, raceSignal } from '../../src/base/index.js'
import { digestOf, HashPool } from '../../src/content/index.js'
import {
  ContentHasher,
  GarbageBudget,
  hashOf,
  Namespace,
  OpenFiles,
  type PutOptions,
} from '../../src/drive/index.js'
import type { OpenFile } from '../../src/drive/open/open-file.js'
import { Collector, HolderFetch, PlacementSync } from '../../src/healing/index.js'
import { KnownFiles } from '../../src/ingest/index.js'
import {
  type AppliedListener,
  ChangeFeed,
  type Command,
  type ExecuteOptions,
  isPrivate,
  type ReadOptions,
  type ResultOf,
  type View,
} from '../../src/metadata/index.js'
import { AppliedListeners } from '../../src/metadata/state-machine/listeners.js'
import { silentLog } from '../../src/observability/index.js'
import { ClusterPins, FilesService } from '../../src/publishing/index.js'
import { ExtentSession } from '../../src/read/extent-session.js'
import { type FilesNetwork, offlineNetwork } from '../../src/read/index.js'
import { OpenExtents } from '../../src/read/open-extents.js'
import { openMeta, References } from '../../src/store/index.js'
import { type ClusterNode, Writes } from '../../src/write/index.js'
import { NamespaceState } from '../metadata/namespace-support.js'
import { collect, pieces, tempFolder } from './files.js'
import { MemoryChunkStore } from './memory-chunk-store.js'

export const SELF = 'me'

/** Applies commands at once. A test can delay reads, and make commands fail. */
export class SoloMetadata {
  state: NamespaceState
  clusterId = 'mine'
  readonly commands: Command[] = []
  readonly feed = new ChangeFeed()
  readonly #listeners = new AppliedListeners()
  /**
   * Commands and linearizable reads wait for this promise. By default there is a quorum at once.
   */
  quorum: () => Promise<unknown> = () => Promise.resolve()
  /** Returns an error to throw, and whether the command is applied before that. */
  failure: (command: Command) => { error: Error; applied: boolean } | undefined = () => undefined

  constructor(state = new NamespaceState()) {
    this.state = state
    this.feed.restart({ clusterId: this.clusterId, index: state.appliedIndex })
  }

  async execute<C extends Command>(
    command: C,
    { signal, clusterId = this.clusterId }: ExecuteOptions = {},
  ): Promise<ResultOf<C['type']>> {
    await raceSignal(this.quorum(), signal)
    if (clusterId !== this.clusterId) throw new DpsError('ABORTED', 'another cluster')
    const failure = this.failure(command)
    if (failure?.applied === false) throw failure.error
    this.commands.push(command)
    const result = this.state.run(command)
    this.feed.add(this.state.changes)
    this.#listeners.announce(this.state.written, this.state)
    if (failure !== undefined) throw failure.error
    return result
  }

  status() {
    return { clusterId: this.clusterId, leader: SELF }
  }

  async read({ signal, stale, index }: ReadOptions = {}): Promise<View> {
    if (!stale && index === undefined) await raceSignal(this.quorum(), signal)
    return this.state
  }

  onApplied(listener: AppliedListener, prefixes?: readonly string[]): () => void {
    return this.#listeners.add(listener, prefixes)
  }

  /** Simulates a snapshot: anything may have changed. */
  replaced(): void {
    this.applied('all')
  }

  applied(keys: readonly string[] | 'all'): void {
    this.#listeners.announce(keys, this.state)
  }
}

export interface Process {
  namespace: Namespace
  writes: Writes
  uploads: Namespace['resumable']
  editing: OpenFiles
  pins: ClusterPins
  files: FilesService
  placementSync: PlacementSync
  holderFetch: HolderFetch
  references: References
  collector: Collector
  /** Not started. */
  hasher: ContentHasher
  announced: string[]
  /** CIDs that are no longer announced. */
  forgotten: string[]
  stop(): Promise<void>
}

/** A node with an empty disk. */
export function onlineNode(peerId: string): ClusterNode {
  const space = { freeBytes: 1e12, capacityBytes: 1e12 }
  return { peerId, zone: '', isCounted: true, isOnline: true, ...space }
}

/** Everything that outlives a process: the disk, the `meta` database, the cluster's state. */
export class NamespaceWorld {
  store = new MemoryChunkStore()
  readonly metadata: SoloMetadata
  importing = false
  /** Tells apart the locks of two worlds that share their metadata. */
  editingPeerId = SELF
  hasQuarantined = false
  /** Added to the time of the namespace. */
  laterMs = 0
  /** The other nodes of the cluster, with their reaction to the chunks that a put sends them. */
  others: ClusterNode[] = []
  /** The names of the members that are online, but drained. */
  drained: string[] = []
  self = onlineNode(SELF)
  onStore: FilesNetwork['store'] = async () => {}
  onSync: FilesNetwork['sync'] = async () => {}
  /** Whether the other nodes are making puts wait for free space. */
  isMakingRoom = false
  /** Called when healing pauses for the sake of users. */
  onRest: (options?: { signal?: AbortSignal }) => Promise<void> = async () => {}
  /** The disks of other members that are connected. */
  readonly members: MemoryChunkStore[] = []
  /** One entry for each session that was opened: whether only members may be asked. */
  readonly sessions: (boolean | undefined)[] = []
  /** Called with each block that is requested from a member. */
  onRequest: (cid: CID) => void = () => {}
  /** Whether sessions find the segments and slices of files, as those of a real node do. */
  readsExtents = false
  readonly #onMember = new Set<() => void>()
  readonly #meta: string

  static async create(metadata = new SoloMetadata()): Promise<NamespaceWorld> {
    return new NamespaceWorld(path.join(await tempFolder(), 'meta'), metadata)
  }

  private constructor(meta: string, metadata: SoloMetadata) {
    this.#meta = meta
    this.metadata = metadata
  }

  connect(member: MemoryChunkStore): void {
    this.members.push(member)
    for (const listener of this.#onMember) listener()
  }

  /** Adds nodes with the peer ids `m0`, `m1` and so on, which store what they are sent. */
  addHolders(count: number): void {
    for (let i = 0; i < count; i++) {
      this.others.push(onlineNode(`m${this.members.length}`))
      this.members.push(new MemoryChunkStore())
    }
    this.readsExtents = true
    this.onStore = async (peerId, _lease, chunks) => void (await this.diskOf(peerId).put(chunks))
  }

  diskOf(peerId: string): MemoryChunkStore {
    return peerId === SELF ? this.store : this.members[Number(peerId.slice(1))]!
  }

  #extentNetwork(): Pick<FilesNetwork, 'openSession' | 'membersWith' | 'onMember'> {
    const network = this.#memberNetwork()
    const sources = { network, store: this.store }
    const { metadata } = this
    const components = { ...sources, metadata, isConnected: () => true }
    const openSession: FilesNetwork['openSession'] = (root, options) => {
      const session = network.openSession(root, options)
      if (!this.readsExtents) return session
      return new ExtentSession(
        { ...components, openExtents: new OpenExtents(sources) },
        root,
        session,
      )
    }
    return { ...network, openSession }
  }

  #memberNetwork(): Pick<FilesNetwork, 'openSession' | 'membersWith' | 'onMember'> {
    const { members, sessions } = this
    return {
      openSession: (_root, { membersOnly }) => {
        sessions.push(membersOnly)
        return {
          fetch: async ({ cid }, into) => {
            this.onRequest(cid)
            for (const member of members) {
              const found = await member.get(digestOf(cid))
              if (found === undefined) continue
              into?.set(found.bytes)
              return into ?? found.bytes
            }
            throw new DpsError('NOT_FOUND', 'no member has it')
          },
          peers: () => [],
          close: () => {},
        }
      },
      membersWith: async (cids) => {
        const has = await Promise.all(members.map((member) => member.has(cids.map(digestOf))))
        return cids.map((_, i) => has.flatMap((each, at) => (each[i] ? [`m${at}`] : [])))
      },
      onMember: (listener) => {
        this.#onMember.add(listener)
        return () => void this.#onMember.delete(listener)
      },
    }
  }

  async start(): Promise<Process> {
    const { store, metadata } = this
    const meta = await openMeta(this.#meta)
    const references = new References({ meta, store })
    await references.start()
    const hashes = new HashPool()
    const known = new KnownFiles({ meta, store })
    const announced: string[] = []
    const forgotten: string[] = []
    const network = {
      ...offlineNetwork('~/.dps'),
      ...this.#extentNetwork(),
      store: (...request: Parameters<FilesNetwork['store']>) => this.onStore(...request),
      sync: (...request: Parameters<FilesNetwork['sync']>) => this.onSync(...request),
      isMakingRoom: () => this.isMakingRoom,
      announceLater: (cids: readonly unknown[]) => void announced.push(...cids.map(String)),
      announceCopy: async (cid: CID) => {
        if (!isPrivate(metadata.state, cid)) announced.push(String(cid))
      },
      forget: async (cids: readonly unknown[]) => void forgotten.push(...cids.map(String)),
    }
    const placementSync = new PlacementSync(
      {
        metadata,
        references,
        store,
        network,
        log: silentLog,
        table: meta.sublevel('placements', { keyEncoding: 'utf8', valueEncoding: 'view' }),
        importing: () => this.importing,
      } as never,
      { peerId: SELF },
    )
    const holderFetch = new HolderFetch(
      {
        metadata: metadata as never,
        placementSync,
        references,
        store,
        hashes,
        network,
        userDelays: { throttle: (options) => this.onRest(options) },
        log: silentLog,
      },
      { peerId: SELF },
    )
    const files = new FilesService({
      store,
      references,
      known,
      hashes,
      network,
      peerId: SELF,
      hashOf: async (cid) => hashOf(metadata.state, cid),
    })
    const hasher = new ContentHasher(
      { meta, files, hashes, metadata: metadata as never, log: silentLog },
      { restMs: 0 },
    )
    const base = { placementSync, files, store, references, network, hashes, hasher }
    const common = { ...base, metadata: metadata as never, peerId: SELF, log: silentLog }
    const writes = new Writes({
      ...common,
      nodes: () => [this.self, ...this.others],
      drainedNodes: () => this.drained,
      hasQuarantined: () => this.hasQuarantined,
    })
    const shared = { ...common, writes, garbageBudget: new GarbageBudget(references.uncollected) }
    const namespace = new Namespace({
      ...shared,
      clock: { now: () => Date.now() + this.laterMs },
      known,
      feed: metadata.feed,
      history: { stateAt: async () => metadata.state, sealBefore: async () => {} },
    })
    const pins = new ClusterPins(shared)
    const editing = new OpenFiles({
      ...shared,
      peerId: this.editingPeerId,
      namespace,
      log: silentLog,
      feed: metadata.feed,
      clock: { now: () => metadata.state.timeMs },
    })
    const collector = new Collector({
      store,
      references,
      settled: (options) => placementSync.settled(options),
    })
    let stopped = false
    const stop = async () => {
      if (stopped) return
      stopped = true
      await collector.stop()
      await hasher.stop()
      await editing.stop()
      await namespace.stop()
      await files.stop()
      await holderFetch.stop()
      await placementSync.stop()
      await references.stop()
      await hashes.close()
      await meta.close()
    }
    onTestFinished(stop)
    await placementSync.start()
    await holderFetch.start()
    await editing.start()
    return {
      namespace,
      writes,
      uploads: namespace.resumable,
      editing,
      pins,
      files,
      placementSync,
      holderFetch,
      references,
      collector,
      hasher,
      announced,
      forgotten,
      stop,
    }
  }
}

/** Runs a collection. Returns how many chunks and manifests it freed. */
export async function collected(
  { collector }: Process,
  options: { former?: boolean; all?: boolean } = {},
): Promise<number> {
  for await (const event of collector.collect(options)) {
    if (event.type === 'summary') return event.chunks
  }
  return -1
}

/** Binds a service's methods, so that they can be called on another object. */
export function bound<T extends object>(service: T): T {
  const names = Object.getOwnPropertyNames(Object.getPrototypeOf(service))
  const methods = names.filter(
    (name) => name !== 'constructor' && typeof Reflect.get(service, name) === 'function',
  )
  const bind = (name: string) => (Reflect.get(service, name) as () => unknown).bind(service)
  return Object.fromEntries(methods.map((name) => [name, bind(name)])) as T
}

/** @returns the file_id */
export async function putBytes(
  { namespace }: Process,
  path: string,
  bytes: Uint8Array,
  options: PutOptions = {},
): Promise<CID> {
  await collect(namespace.putStream(pieces(bytes, 2 ** 20), path, options))
  return (await namespace.stat(path)).cid!
}

export async function bytesAt({ namespace }: Process, path: string): Promise<Buffer> {
  const handle = await namespace.open(path)
  try {
    return Buffer.concat(await collect(handle.stream()))
  } finally {
    handle.close()
  }
}

/** Changes a file in place, as a mount does. @returns the file_id of the new version */
export async function edit(
  { editing, namespace }: Process,
  path: string,
  change: (file: OpenFile) => unknown,
  expected: { version?: number } = {},
): Promise<CID> {
  const options = { client: 'test', owner: 'me', canWrite: true, ...expected }
  const { handle } = await editing.open(path, options)
  try {
    await change(handle.named.file)
    await editing.sync(handle)
  } finally {
    await editing.close(handle)
  }
  return (await namespace.stat(path)).cid!
}

/** @param offset by default the end of the file */
export function writeAt(
  node: Process,
  path: string,
  bytes: Uint8Array,
  offset?: number,
): Promise<CID> {
  return edit(node, path, (file) =>
    file.write(offset ?? file.sizeBytes, [{ length: bytes.length, bytes }]),
  )
}
