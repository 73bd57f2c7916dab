/** Tracks which members can currently accept new copies. */
import type { ExtentGroup } from '../../metadata/index.js'
import { type Disk, headroomOf, type Layout, layoutOf, type Scheme } from '../../placement/index.js'
import { type CopyMember, isConverting } from './members.js'

/**
 * Maximum number of bytes that one node may have pending at a time. Without this limit, a slow node
 * would delay extents that other nodes could fetch, and losing a node would invalidate a lot of
 * planned work.
 */
const PENDING_BYTES_MAX = 512 * 1024 * 1024
const PENDING_EXTENTS_MAX = 256

/**
 * How the headroom of a node (see `headroomOf`) is treated: `used` like other free space, `kept`
 * free, or `rationed`, which means used only by a node that has nothing else to fetch.
 */
export type Headroom = 'used' | 'kept' | 'rationed'

interface Pending {
  extents: number
  sizeBytes: number
}

/**
 * Tracks how much each member still has to fetch during a planning round, and builds a layout of
 * the members that can accept more.
 */
export class Receivers {
  readonly #members: ReadonlyMap<string, CopyMember>
  readonly #scheme: Scheme
  readonly #headroom: Headroom
  readonly #pending = new Map<string, Pending>()
  /** Cached layout, or `null` if it has to be recomputed. */
  #layout: Layout | undefined | null = null

  /** Counts the pending fetches of each member in `groups`. */
  constructor(
    members: ReadonlyMap<string, CopyMember>,
    groups: readonly ExtentGroup[],
    scheme: Scheme,
    headroom: Headroom = 'used',
  ) {
    this.#headroom = headroom
    this.#members = members
    this.#scheme = scheme
    for (const { holders, extents, sizeBytes } of groups) {
      for (const { peerId, state } of holders) {
        if (state === 'pending') this.#add(peerId, { extents, sizeBytes })
      }
    }
  }

  /** Layout of the members that can accept more extents, or undefined if none can. */
  get layout(): Layout | undefined {
    if (this.#layout === null) this.#layout = layoutOf(this.#disks(), this.#scheme)
    return this.#layout
  }

  /** Records that another extent has been assigned to a node. */
  add(peerId: string, sizeBytes: number): void {
    const wasFull = this.isFull(peerId)
    this.#add(peerId, { extents: 1, sizeBytes })
    if (!wasFull && this.isFull(peerId)) this.#layout = null
  }

  #add(peerId: string, { extents, sizeBytes }: Pending): void {
    const before = this.#pending.get(peerId) ?? { extents: 0, sizeBytes: 0 }
    this.#pending.set(peerId, {
      extents: before.extents + extents,
      sizeBytes: before.sizeBytes + sizeBytes,
    })
  }

  /**
   * Checks whether a node should get no more extents for now, because it has reached its limit of
   * pending fetches or has run out of headroom.
   */
  isFull(peerId: string): boolean {
    const { extents, sizeBytes } = this.#pending.get(peerId) ?? { extents: 0, sizeBytes: 0 }
    const { freeBytes = 0, capacityBytes = 0 } = this.#members.get(peerId) ?? {}
    const keeps = this.#headroom === 'kept' || (this.#headroom === 'rationed' && extents > 0)
    if (keeps && freeBytes - sizeBytes < headroomOf(capacityBytes, isConverting(this.#members)))
      return true
    return extents >= PENDING_EXTENTS_MAX || sizeBytes >= PENDING_BYTES_MAX
  }

  #disks(): Disk[] {
    const open = [...this.#members.values()].filter(
      ({ peerId, takes }) => takes && !this.isFull(peerId),
    )
    // Each node is modelled as one disk, because the node itself chooses among its disks.
    return open.map(({ peerId, ...disk }) => ({ id: peerId, node: peerId, ...disk }))
  }
}
