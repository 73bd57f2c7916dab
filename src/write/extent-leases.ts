/**
 * Allows a write to be larger than the disks that it passes through.
 *
 * Only committed chunks can move to an overflow vault, and their space is reclaimed only once no
 * lease protects them. So if there is an overflow vault, extents are sized to fit the disks and get
 * their own leases, which are released when the extents are committed. Without one, all extents
 * share the write's lease.
 */
import {
  EXTENT_BYTES,
  type MetadataClient,
  type PlacedHolder,
  type WrittenContent,
} from '../metadata/index.js'
import type { Log } from '../observability/index.js'
import type { FilesNetwork } from '../read/index.js'
import type { Lease } from '../store/index.js'
import type { LocalPlacements } from './local-placements.js'

/**
 * Maximum combined size of this node's unfinished extents, as a fraction of the smallest node's
 * capacity. It is small because other nodes send their extents to the same disks.
 */
const GROWING_SHARE = 1 / 8
/**
 * Lower bound for the size at which an extent is considered full. Smaller extents share a lease
 * until their combined size reaches half of this.
 */
const EXTENT_BYTES_MIN = EXTENT_BYTES / 16

/**
 * Returns how many bytes this node may keep under leases that it can't release yet.
 * @param roomBytes see {@link ExtentLeasesInit.roomBytes}
 */
export function uncommittedBytesMax(roomBytes = Number.POSITIVE_INFINITY): number {
  return GROWING_SHARE * roomBytes
}

export interface ExtentLeasesComponents {
  metadata: Pick<MetadataClient, 'read'>
  placementSync: Pick<LocalPlacements, 'release'>
  network: Pick<FilesNetwork, 'release'>
  /** The large extents that are still receiving chunks, across all writes on this node. */
  growing: Set<object>
  /** Peer id of this node. */
  peerId: string
  log: Log
}

export interface ExtentLeasesInit {
  /** The name of the write's lease on other holders. */
  name: string
  /** The write's lease on this node. */
  lease: Lease
  /** The capacity of the smallest node, in bytes. Undefined if there is no overflow vault. */
  roomBytes: number | undefined
}

/**
 * A lease that protects the chunks of one or more extents from garbage collection until they are
 * committed.
 */
export interface ExtentLease {
  /** The name of the lease on other holders. */
  readonly name: string
  readonly here: Lease
  /**
   * The nodes that have received chunks under this lease. Undefined if the lease lasts for the
   * whole write.
   */
  readonly peerIds?: Set<string>
  bytes: number
  /** The number of extents under this lease that are not committed yet. */
  extents: number
}

/**
 * Assigns leases to the extents of one write, and releases each lease once all of its extents are
 * committed.
 */
export class ExtentLeases {
  readonly #components: ExtentLeasesComponents
  readonly #init: ExtentLeasesInit
  /** The lease that will be assigned to the next extent. */
  #current: ExtentLease | undefined
  #opened = 0
  readonly #open = new Map<string, ExtentLease>()
  /** The extents that are waiting to be committed, keyed by the identity of their holder lists. */
  readonly #ended = new WeakMap<readonly PlacedHolder[], { lease: ExtentLease; contents: number }>()
  /** Leases that have been released locally, but whose release has not reached all holders yet. */
  readonly #untold = new Set<ExtentLease>()
  readonly #growing = new Set<object>()
  #isClosed = false

  constructor(components: ExtentLeasesComponents, init: ExtentLeasesInit) {
    this.#components = components
    this.#init = init
  }

  /** The size, in bytes, at which an extent is currently considered full. */
  get extentBytes(): number {
    const share =
      uncommittedBytesMax(this.#init.roomBytes) / Math.max(1, this.#components.growing.size)
    return Math.max(EXTENT_BYTES_MIN, Math.min(EXTENT_BYTES, share))
  }

  /** Returns the lease for a new extent. */
  take(): ExtentLease {
    const { name, lease, roomBytes } = this.#init
    if (roomBytes === undefined) return { name, here: lease, bytes: 0, extents: 1 }
    if (this.#current === undefined) {
      const own = { name: `${name}#${++this.#opened}`, here: lease.part() }
      this.#current = { ...own, peerIds: new Set(), bytes: 0, extents: 0 }
      this.#open.set(own.name, this.#current)
    }
    this.#current.extents++
    return this.#current
  }

  /** Returns the local lease that corresponds to a lease name used on other holders. */
  named(name: string): Lease {
    return this.#open.get(name)?.here ?? this.#init.lease
  }

  /**
   * Records that `bytes` were added to an extent.
   * @param extentBytes the extent's size, including those bytes
   */
  noteBytes(lease: ExtentLease, extent: object, bytes: number, extentBytes: number): void {
    if (lease.peerIds === undefined || this.#isClosed) return
    lease.bytes += bytes
    if (lease === this.#current && lease.bytes >= EXTENT_BYTES_MIN / 2) this.#current = undefined
    if (extentBytes < EXTENT_BYTES_MIN / 2) return
    this.#growing.add(extent)
    this.#components.growing.add(extent)
  }

  /** Records that an extent will receive no more chunks. */
  noteFull(extent: object): void {
    if (this.#growing.delete(extent)) this.#components.growing.delete(extent)
  }

  /**
   * Records that an extent is finished and waiting to be committed. `holders` must be the same
   * array that is later passed to `noteKept`.
   */
  noteEnded(lease: ExtentLease, holders: readonly PlacedHolder[], contents: number): void {
    if (lease.peerIds !== undefined) this.#ended.set(holders, { lease, contents })
  }

  /**
   * Records that the cluster has committed an object. Once everything under a lease is committed
   * and the lease is no longer used for new extents, it is released.
   */
  noteKept(written: WrittenContent): void {
    if (!('holders' in written)) return
    const extent = this.#ended.get(written.holders)
    if (extent === undefined || --extent.contents !== 0) return
    this.noteDone(extent.lease)
  }

  /** Records that an extent no longer needs its lease, because it was committed or given up. */
  noteDone(lease: ExtentLease): void {
    if (lease.peerIds === undefined) return
    if (--lease.extents === 0 && lease !== this.#current) void this.#release(lease)
  }

  /**
   * Removes this write's extents from the set of unfinished extents. Any remaining leases are
   * released along with the write's own lease.
   */
  close(): void {
    this.#isClosed = true
    for (const extent of this.#growing) this.noteFull(extent)
  }

  /**
   * Releases a lease on this node and on its holders. Never rejects: anything that can't be
   * released now is released when the write ends.
   */
  async #release(lease: ExtentLease): Promise<void> {
    const { metadata, placementSync, log } = this.#components
    this.#open.delete(lease.name)
    // Retry earlier releases too, because an offline holder may be back.
    const leases = [...this.#untold, lease]
    this.#untold.clear()
    for (const each of leases) void this.#tell(each)
    try {
      // This node must apply the commit first, so that it keeps the chunks once the lease is gone.
      await metadata.read()
      placementSync.release(lease.here)
    } catch (err) {
      log.debug({ err }, 'could not release the lease of a committed extent')
    }
  }

  async #tell(lease: ExtentLease): Promise<void> {
    const { network, peerId: self } = this.#components
    const peerIds = lease.peerIds!
    const tell = async (peerId: string) => {
      if (peerId !== self) await network.release?.(peerId, lease.name)
      peerIds.delete(peerId)
    }
    await Promise.allSettled([...peerIds].map(tell))
    if (peerIds.size > 0) this.#untold.add(lease)
  }
}
