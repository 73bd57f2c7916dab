/**
 * Restores erasure coded files after a cluster was rebuilt from its history.
 *
 * The state of the new cluster doesn't know the slices on the disks of its members. For each extent, the member
 * with the first slice that can be found acts: it stores whole copies of its files and segments, and claims them.
 * Then they are erasure coded again, like small files.
 *
 * Each member stores a mark for each of its slices, and the others look for these marks. The chunks of a slice wouldn't
 * do, because nodes also keep those of slices that they have only calculated or passed on, and never act for them.
 *
 * The old slices stay on the disks until a person releases them.
 */
import type { CID } from 'multiformats/cid'
import {
  DpsError,
  PacedWorker,
  type Part,
  RunningOperations,
  systemTime,
} from '../../base/index.js'
import {
  cidOf,
  digestOf,
  fileChunks,
  formatCid,
  type HashPool,
  kindOf,
  SlabPool,
  type SliceName,
  sha256,
  sliceNameOf,
} from '../../content/index.js'
import { SLAB_BYTES } from '../../ingest/index.js'
import {
  contentOf,
  copiesCount,
  type Metadata,
  readCluster,
  type View,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import {
  type ContentSession,
  Fetcher,
  type FilesNetwork,
  getOrDamaged,
  SlicedExtent,
  sharedChunks,
} from '../../read/index.js'
import type { ChunkStore, Lease, NewChunk, References } from '../../store/index.js'
import { claimContents } from './former-contents.js'
import type { PlacementSync } from './placement-sync.js'

export interface FormerSlicesComponents {
  metadata: Pick<Metadata, 'read' | 'execute' | 'onApplied'>
  placementSync: Pick<PlacementSync, 'place'>
  references: Pick<References, 'former' | 'openLease' | 'suspendedLeases' | 'pin'>
  store: Pick<ChunkStore, 'put' | 'barrier' | 'has' | 'get' | 'stats'>
  hashes: HashPool
  network: FilesNetwork
  log: Log
}

interface FormerSlice {
  cid: CID
  name: SliceName
}

interface Work {
  clusterId: string
  /** Protects what is stored until the cluster places it here. */
  lease: Lease
  signal: AbortSignal
}

/** Memory for large files, in slabs of 4 MiB. */
const SLABS = 2
const STALL_MS = 15_000
const LEASE_TTL_MS = 24 * 3600 * 1000
const RETRY_MS_MIN = 5_000
const RETRY_MS_MAX = 10 * 60 * 1000

export class FormerSlices implements Part {
  readonly serviceId = 'former-slices'
  readonly #components: FormerSlicesComponents
  readonly #peerId: string
  readonly #log: Log
  readonly #fetcher: Fetcher
  readonly #running = new RunningOperations()
  readonly #worker: PacedWorker
  /** Slices whose files the cluster has again. By the text of the CID. */
  readonly #done = new Set<string>()
  #stopListening: (() => void)[] = []

  constructor(components: FormerSlicesComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
    this.#log = components.log.child({ component: 'files', service_id: this.serviceId })
    const slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
    const { store, references, network, hashes } = components
    this.#fetcher = new Fetcher({
      store,
      references,
      network,
      hashes,
      slabs,
      running: this.#running,
    })
    const context = { ...systemTime, log: this.#log }
    this.#worker = new PacedWorker(context, (signal) => this.#look(signal), {
      name: 'former-slices',
      retryMinMs: RETRY_MS_MIN,
      retryMaxMs: RETRY_MS_MAX,
      onError: (err) => this.#log.debug({ err }, 'some erasure coded files are not restored yet'),
    })
  }

  async start(): Promise<void> {
    const { metadata, network } = this.#components
    this.#stopListening = [
      // This node has joined another cluster.
      metadata.onApplied((keys) => {
        if (keys !== 'all') return
        this.#done.clear()
        this.#worker.wake()
      }),
      network.onMember(() => this.#worker.wake()),
    ]
    this.#worker.start()
  }

  async stop(): Promise<void> {
    for (const stop of this.#stopListening) stop()
    await this.#worker.stop()
    await this.#running.stop()
  }

  /** @throws UNAVAILABLE if something is left to do */
  async #look(signal: AbortSignal): Promise<undefined> {
    const { metadata, references, store } = this.#components
    const cluster = readCluster(await metadata.read({ stale: true, signal }))
    if (cluster === undefined) return undefined
    const slices = await this.#openSlices(cluster.formerIds, signal)
    if (slices.length === 0) return undefined
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'slices' })
    const work = { clusterId: cluster.clusterId, lease, signal }
    let left = slices.length
    try {
      const marks = slices.map(({ name }) => markOf(cluster.clusterId, name))
      await store.put(marks, { lease, signal })
      for (const slice of slices) if (await this.#isDoneWith(slice, work)) left--
    } finally {
      // Other members may still look for the marks.
      await (left > 0 ? lease.suspend() : lease.release())
    }
    if (left === 0) return undefined
    throw new DpsError('UNAVAILABLE', `the files of ${left} slices are missing`)
  }

  /** Returns the slices on this disk whose files may still be missing. */
  async #openSlices(formerIds: readonly string[], signal: AbortSignal): Promise<FormerSlice[]> {
    const slices: FormerSlice[] = []
    for (const of of formerIds) {
      for await (const cids of this.#components.references.former({ of, signal })) {
        for (const cid of cids.filter((each) => !this.#done.has(formatCid(each)))) {
          const name = await this.#nameOf(cid, signal)
          if (name === undefined) this.#done.add(formatCid(cid))
          else slices.push({ cid, name })
        }
      }
    }
    return slices
  }

  async #isDoneWith({ cid, name }: FormerSlice, work: Work): Promise<boolean> {
    const key = formatCid(cid)
    const isDone = await this.#restore(cid, name, work).catch((err) => {
      work.signal.throwIfAborted()
      this.#log.debug({ err, slice: key }, 'could not restore the files of a slice')
      return false
    })
    if (isDone) this.#done.add(key)
    return isDone
  }

  /** Returns undefined if this content is not a slice. */
  async #nameOf(cid: CID, signal: AbortSignal): Promise<SliceName | undefined> {
    if (kindOf(cid) === 'chunk') return undefined
    const load = async (block: CID) => {
      const bytes = await getOrDamaged(this.#components.store, digestOf(block), signal)
      if (bytes !== undefined) return bytes
      throw new DpsError('NOT_FOUND', `${formatCid(block)} is not stored here`)
    }
    try {
      for await (const { digest } of fileChunks(cid, load, { signal })) {
        return sliceNameOf(await load(cidOf('chunk', digest)))
      }
    } catch {
      signal.throwIfAborted()
    }
    return undefined
  }

  /** @returns true if the cluster has all files of this extent again */
  async #restore(slice: CID, name: SliceName, work: Work): Promise<boolean> {
    const { signal } = work
    const coding = { slices: [slice.bytes] }
    const extent = await SlicedExtent.open(this.#components, coding, sharedChunks(), { signal })
    if (extent === undefined) return false
    try {
      const view = await this.#components.metadata.read({ stale: true, signal })
      const missing = extent.manifests().filter((cid) => isMissing(view, cid))
      if (missing.length === 0) return true
      if (await this.#isWithOther(name, work)) return false
      for (const cid of missing) await this.#restoreFile(cid, extent, work)
      return true
    } finally {
      extent.close()
    }
  }

  /** Whether a connected member has an earlier slice of this extent. */
  async #isWithOther({ id, slice }: SliceName, { clusterId, signal }: Work): Promise<boolean> {
    const before = Array.from({ length: slice }, (_, number) =>
      cidOf('chunk', markOf(clusterId, { id, slice: number }).digest),
    )
    const members = await this.#components.network.membersWith(before, { signal })
    return members.some((peerIds) => peerIds.length > 0)
  }

  /** Stores a whole copy of the file, and makes this node its holder. */
  async #restoreFile(cid: CID, extent: SlicedExtent, { lease, signal }: Work): Promise<void> {
    const { metadata, network, placementSync, store } = this.#components
    const others = network.openSession(cid, { timeoutMs: STALL_MS, membersOnly: true })
    const session: ContentSession = {
      fetch: async (ref, into, options = {}) => {
        const digest = digestOf(ref.cid)
        if (!extent.has(digest)) return others.fetch(ref, into, options)
        const bytes = await extent.get(digest, options)
        into?.set(bytes)
        return into ?? bytes
      },
      peers: () => others.peers(),
      close: () => others.close(),
    }
    try {
      await this.#fetcher.complete(cid, session, { lease, signal })
    } finally {
      session.close()
    }
    await store.barrier({ signal })
    await claimContents(metadata, this.#peerId, [cid.bytes], { signal })
    const { appliedIndex } = await metadata.read({ stale: true, signal })
    await placementSync.place([cid], lease, appliedIndex)
    this.#log.info({ cid: formatCid(cid) }, 'restored an erasure coded file')
  }
}

/** The chunk by which a member shows that it has this slice, and restores its files for this cluster. */
function markOf(clusterId: string, { id, slice }: SliceName): NewChunk {
  const bytes = Buffer.from(`slice ${slice} of ${id}, for ${clusterId}`)
  return { digest: sha256(bytes), kind: 'chunk', bytes }
}

/** Whether the cluster lists a file that no node has. */
function isMissing(view: View, { bytes }: CID): boolean {
  return contentOf(view, bytes) !== undefined && copiesCount(view, bytes) === 0
}
