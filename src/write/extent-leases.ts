/**
 * Lets a write be larger than the disks that it passes. With an overflow vault, only committed chunks can move there, and
 * their space comes back only if no lease has them. So extents are small enough for the disks, and have leases of their
 * own, which end with their commit. Without such a vault, all extents have the lease of the write.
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

/** The growing extents of one node's writes share this part of the room. Other nodes send theirs to the same disks. */
const GROWING_SHARE = 1 / 8
/** Extents are not made smaller than this. Smaller ones share a lease until they have this size together. */
const EXTENT_BYTES_MIN = EXTENT_BYTES / 16

export interface ExtentLeasesComponents {
  metadata: Pick<MetadataClient, 'read'>
  placementSync: Pick<LocalPlacements, 'release'>
  network: Pick<FilesNetwork, 'release'>
  /** The large extents of all writes of this node that still get chunks. */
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
  /** The room of the smallest node. Undefined without an overflow vault. */
  roomBytes: number | undefined
}

/** Protects the chunks of some extents until their commit. */
export interface ExtentLease {
  /** Its name on other holders. */
  readonly name: string
  readonly here: Lease
  /** The nodes that have got chunks. Undefined if the lease ends only with the write. */
  readonly peerIds?: Set<string>
  bytes: number
  /** The number of its extents that are not committed. */
  extents: number
}

export class ExtentLeases {
  readonly #components: ExtentLeasesComponents
  readonly #init: ExtentLeasesInit
  /** The lease that the next extent gets. */
  #current: ExtentLease | undefined
  #opened = 0
  readonly #open = new Map<string, ExtentLease>()
  /** The extents that wait for their commit, by the lists of their holders. */
  readonly #ended = new WeakMap<readonly PlacedHolder[], { lease: ExtentLease; contents: number }>()
  /** Leases that have ended, and that some holders still have. */
  readonly #untold = new Set<ExtentLease>()
  readonly #growing = new Set<object>()
  #isClosed = false

  constructor(components: ExtentLeasesComponents, init: ExtentLeasesInit) {
    this.#components = components
    this.#init = init
  }

  /** The size at which an extent is full now. */
  get extentBytes(): number {
    const { roomBytes = Number.POSITIVE_INFINITY } = this.#init
    const share = (GROWING_SHARE * roomBytes) / Math.max(1, this.#components.growing.size)
    return Math.max(EXTENT_BYTES_MIN, Math.min(EXTENT_BYTES, share))
  }

  /** Returns the lease of a new extent. */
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

  /** The lease on this node that has this name on other holders. */
  named(name: string): Lease {
    return this.#open.get(name)?.here ?? this.#init.lease
  }

  /** Call it when an extent gets chunks. @param extentBytes its size with them */
  noteBytes(lease: ExtentLease, extent: object, bytes: number, extentBytes: number): void {
    if (lease.peerIds === undefined || this.#isClosed) return
    lease.bytes += bytes
    if (lease === this.#current && lease.bytes >= EXTENT_BYTES_MIN / 2) this.#current = undefined
    if (extentBytes < EXTENT_BYTES_MIN / 2) return
    this.#growing.add(extent)
    this.#components.growing.add(extent)
  }

  /** Call it when an extent gets no more chunks. */
  noteFull(extent: object): void {
    if (this.#growing.delete(extent)) this.#components.growing.delete(extent)
  }

  /** Call it with the list of holders that the commits of an extent's contents will name. */
  noteEnded(lease: ExtentLease, holders: readonly PlacedHolder[], contents: number): void {
    if (lease.peerIds !== undefined) this.#ended.set(holders, { lease, contents })
  }

  /** Call it when the cluster keeps a content. */
  noteKept(written: WrittenContent): void {
    if (!('holders' in written)) return
    const extent = this.#ended.get(written.holders)
    if (extent === undefined || --extent.contents !== 0) return
    const { lease } = extent
    if (--lease.extents === 0 && lease !== this.#current) void this.#release(lease)
  }

  close(): void {
    this.#isClosed = true
    for (const extent of this.#growing) this.noteFull(extent)
  }

  /** Never rejects. What it can't release ends with the write. */
  async #release(lease: ExtentLease): Promise<void> {
    const { metadata, placementSync, log } = this.#components
    this.#open.delete(lease.name)
    // A holder that was away may be back.
    const leases = [...this.#untold, lease]
    this.#untold.clear()
    for (const each of leases) void this.#tell(each)
    try {
      // This node must have heard of the commit, so that it keeps the chunks for that reason.
      await metadata.read()
      placementSync.release(lease.here)
    } catch (err) {
      log.debug({ err }, 'could not end the lease of a committed extent')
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
