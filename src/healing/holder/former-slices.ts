/**
 * Restores erasure-coded files after a cluster has been rebuilt from its history.
 *
 * The new cluster's state does not know about the slices on its members' disks. Slices that belong
 * to a single large file or segment are claimed as they are, which needs no free space. Small files
 * share their slices, so the member with the lowest-numbered available slice restores them: it
 * stores full copies and claims those. The files are then erasure-coded again.
 *
 * Each member stores a marker chunk for each of its slices, and the other members search for these
 * markers. Searching for the slices' own chunks would not work, because nodes also keep chunks of
 * slices that they have merely computed or forwarded, and they never restore files from those.
 *
 * The old slices stay on disk until the user releases them.
 */
import type { CID } from 'multiformats/cid'
import {
  DiskFullError,
  DpsError,
  PacedWorker,
  type Part,
  RunningOperations,
  systemTime,
} from '../../base/index.js'
import {
  buildSlice,
  cidOf,
  digestOf,
  fileChunks,
  formatCid,
  type HashPool,
  kindOf,
  SlabPool,
  type SliceName,
  sha256,
  sliceCount,
  sliceNameOf,
} from '../../content/index.js'
import { SLAB_BYTES } from '../../ingest/index.js'
import {
  contentOf,
  copiesCount,
  type Metadata,
  type PlacedHolder,
  readCluster,
  type View,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import {
  type ContentSession,
  Fetcher,
  type FilesNetwork,
  getIfIntact,
  SlicedExtent,
  sharedChunks,
} from '../../read/index.js'
import type { ChunkStore, Lease, NewChunk, References } from '../../store/index.js'
import { claimContents } from './former-contents.js'
import type { PlacementSync } from './placement-sync.js'

export interface FormerSlicesComponents {
  metadata: Pick<Metadata, 'read' | 'execute' | 'onApplied'>
  placementSync: Pick<PlacementSync, 'place'>
  references: Pick<
    References,
    'former' | 'openLease' | 'leaseWithId' | 'suspendedLeases' | 'pin' | 'arePublic'
  >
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
  /** Protects newly stored chunks until the cluster places them on this node. */
  lease: Lease
  signal: AbortSignal
  /** Set once a write has failed because the disk is full. */
  isFull: boolean
}

/** Memory budget for large files, as a number of 4 MiB slabs. */
const SLABS = 2
const STALL_MS = 15_000
const LEASE = { ttlMs: 24 * 3600 * 1000, purpose: 'rebuild' }
const RETRY_MS_MIN = 5_000
const RETRY_MS_MAX = 10 * 60 * 1000

/**
 * Service that restores erasure-coded files from the slices that an earlier cluster left on this
 * node.
 */
export class FormerSlices implements Part {
  readonly serviceId = 'former-slices'
  readonly #components: FormerSlicesComponents
  readonly #peerId: string
  readonly #log: Log
  readonly #slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
  readonly #fetcher: Fetcher
  readonly #running = new RunningOperations()
  readonly #worker: PacedWorker
  /** Formatted CIDs of the slices whose files have been restored to the cluster. */
  readonly #done = new Set<string>()
  /** True if files are still missing because this node ran out of space during its last attempt. */
  lacksRoom = false
  /** True while this node may have slices whose files have not been restored yet. */
  isRestoring = false

  constructor(components: FormerSlicesComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
    this.#log = components.log.child({ component: 'files', service_id: this.serviceId })
    this.#fetcher = new Fetcher({ ...components, slabs: this.#slabs, running: this.#running })
    const context = { ...systemTime, log: this.#log }
    this.#worker = new PacedWorker(context, (signal) => this.#restoreAll(signal), {
      name: 'former-slices',
      follow: () => [
        // Called when the state is replaced, for example because this node has joined another
        // cluster.
        components.metadata.onApplied(() => {
          this.#done.clear()
          this.isRestoring = true
          this.#worker.wake()
        }, []),
        components.network.onMember(() => this.#worker.wake()),
      ],
      retryMinMs: RETRY_MS_MIN,
      retryMaxMs: RETRY_MS_MAX,
      onError: (err) =>
        this.#log.debug({ err }, 'some erasure-coded files have not been restored yet'),
    })
  }

  /** Starts searching for slices from earlier clusters in the background. */
  async start(): Promise<void> {
    this.isRestoring = true
    this.#worker.start()
  }

  /** Stops the worker, cancels running fetches and releases their buffers. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#running.stop()
    this.#slabs.close()
  }

  /**
   * Tries to restore the files of all remaining slices.
   * @throws RESOURCE_EXHAUSTED or UNAVAILABLE if some files could not be restored yet
   */
  async #restoreAll(signal: AbortSignal): Promise<undefined> {
    const { metadata, references } = this.#components
    const cluster = readCluster(await metadata.read({ stale: true, signal }))
    const slices = await this.#openSlices(cluster?.formerIds ?? [], signal)
    this.isRestoring = slices.length > 0
    this.lacksRoom &&= this.isRestoring
    if (cluster === undefined || slices.length === 0) return undefined
    const { clusterId } = cluster
    const isFull = !(await this.#mark(slices, clusterId, signal))
    const lease = await references.openLease({ ...LEASE, isOptional: true })
    const work = { clusterId, lease, signal, isFull }
    let left = slices.length
    try {
      for (const slice of slices) if (await this.#isDoneWith(slice, work)) left--
    } finally {
      await lease.release()
    }
    this.isRestoring = left > 0
    this.lacksRoom = this.isRestoring && work.isFull
    if (left === 0) return undefined
    const what = left === 1 ? 'the files of 1 slice' : `the files of ${left} slices`
    if (this.lacksRoom)
      throw new DiskFullError(`not enough free space on this node to restore ${what}`)
    throw new DpsError('UNAVAILABLE', `waiting for other members to restore ${what}`)
  }

  /**
   * Stores the markers for the given slices under a one-day lease, replacing any earlier markers.
   * @returns false if there is not enough free space for them
   */
  async #mark(
    slices: readonly FormerSlice[],
    clusterId: string,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { references, store } = this.#components
    const earlier = references.suspendedLeases().filter(({ purpose }) => purpose === LEASE.purpose)
    const marks = slices.map(({ name }) => markOf(clusterId, name))
    try {
      const lease = await references.openLease(LEASE)
      // The lease is suspended immediately, because an open lease protects everything that is
      // stored while it is open.
      await store.put(marks, { lease, signal }).finally(() => lease.suspend())
      for (const each of earlier) await each.release()
      return true
    } catch (error) {
      if (error instanceof DiskFullError) return false
      throw error
    }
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
      work.isFull ||= err instanceof DiskFullError
      this.#log.debug({ err, slice: key }, 'could not restore the files of a slice')
      return false
    })
    if (isDone) this.#done.add(key)
    return isDone
  }

  /**
   * Returns the name of the slice with the given CID, or undefined if the object is not a slice.
   */
  async #nameOf(cid: CID, signal: AbortSignal): Promise<SliceName | undefined> {
    if (kindOf(cid) === 'chunk') return undefined
    const load = async (block: CID) => {
      const bytes = await getIfIntact(this.#components.store, digestOf(block), signal)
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

  /**
   * Restores the missing files of the extent that a slice belongs to, unless another member is
   * responsible for it.
   * @returns true if the cluster has all files of the extent again
   */
  async #restore(slice: CID, name: SliceName, work: Work): Promise<boolean> {
    const { signal } = work
    const coding = { slices: [slice.bytes] }
    const extent = await SlicedExtent.open(this.#components, coding, sharedChunks(), { signal })
    if (extent === undefined) return false
    try {
      const view = await this.#components.metadata.read({ stale: true, signal })
      const missing = extent.manifests().filter((cid) => isMissing(view, cid))
      if (missing.length === 0) return true
      const only = missing.length === 1 && (await isAllOf(extent, missing[0]!, view, signal))
      if (only) return await this.#claimSlices(missing[0]!, extent, work)
      if (await this.#isWithOther(name, work)) return false
      for (const cid of missing) await this.#restoreFile(cid, extent, work)
      return true
    } finally {
      extent.close()
    }
  }

  /**
   * Claims the existing slices of a single large file or segment for the members that have them.
   * @returns false if the connected members have too few slices
   */
  async #claimSlices(cid: CID, extent: SlicedExtent, work: Work): Promise<boolean> {
    const { metadata, network } = this.#components
    const { clusterId, signal } = work
    const { name, map, encoded } = extent
    const names = Array.from({ length: sliceCount(map.code) }, (_, slice) => ({ ...name, slice }))
    const slices = await Promise.all(names.map((each) => buildSlice(map, encoded, each, () => {})))
    const marks = names.map((each) => cidOf('chunk', markOf(clusterId, each).digest))
    // Both are checked, because a marker may outlive its slice.
    const [marked, stored] = await Promise.all([
      network.membersWith(marks, { signal }),
      network.membersWith(
        slices.map((each) => each.cid),
        { signal },
      ),
    ])
    const holders = names.map(({ slice }): PlacedHolder => {
      const other = marked[slice]!.find((peerId) => stored[slice]!.includes(peerId))
      const peerId = slice === name.slice ? this.#peerId : other
      // The missing slice is assigned to this node for now. The leader moves it to a separate node
      // as soon as one is available.
      if (peerId === undefined) return { peerId: this.#peerId, state: 'pending' }
      return { peerId, state: 'confirmed' }
    })
    const needed = map.code.data
    if (holders.filter(({ state }) => state === 'confirmed').length < needed) return false
    const sized = slices.map(({ cid, sizeBytes }) => ({ fileId: cid.bytes, sizeBytes }))
    const written = { holders, coding: { needed, slices: sized } }
    await metadata.execute({ type: 'claimSlices', fileId: cid.bytes, written }, { signal })
    this.#log.info({ cid: formatCid(cid) }, 'claimed the slices of an erasure-coded file')
    return true
  }

  /** Checks whether a connected member has a lower-numbered slice of the same extent. */
  async #isWithOther({ id, slice }: SliceName, { clusterId, signal }: Work): Promise<boolean> {
    const before = Array.from({ length: slice }, (_, number) =>
      cidOf('chunk', markOf(clusterId, { id, slice: number }).digest),
    )
    const members = await this.#components.network.membersWith(before, { signal })
    return members.some((peerIds) => peerIds.length > 0)
  }

  /** Stores a full copy of a file and makes this node its holder. */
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
    this.#log.info({ cid: formatCid(cid) }, 'restored an erasure-coded file')
  }
}

/**
 * Returns the marker chunk with which a member signals that it has the given slice and will restore
 * its files for this cluster.
 */
function markOf(clusterId: string, { id, slice }: SliceName): NewChunk {
  const bytes = Buffer.from(`slice ${slice} of ${id}, for ${clusterId}`)
  return { digest: sha256(bytes), kind: 'chunk', bytes }
}

/** Checks whether an extent consists of exactly the blocks of the given object. */
async function isAllOf(
  extent: SlicedExtent,
  cid: CID,
  view: View,
  signal: AbortSignal,
): Promise<boolean> {
  const codedBytes = extent.map.chunks.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  if ((contentOf(view, cid.bytes)?.sizeBytes ?? 0) < codedBytes) return false
  const load = (block: CID) => extent.get(digestOf(block), { signal })
  try {
    for await (const { digest } of fileChunks(cid, load, { signal })) {
      if (!extent.has(digest)) return false
    }
    return true
  } catch (error) {
    if (error instanceof DpsError && error.code === 'NOT_FOUND') return false
    throw error
  }
}

/** Checks whether a file is known to the cluster but is stored neither on a node nor in a vault. */
function isMissing(view: View, { bytes }: CID): boolean {
  const content = contentOf(view, bytes)
  return content !== undefined && content.vault === undefined && copiesCount(view, bytes) === 0
}
