/** The members that can take new copies now. */
import type { ExtentGroup } from '../../metadata/index.js'
import { type Disk, type Layout, layoutOf, type Scheme } from '../../placement/index.js'
import type { CopyMember } from './members.js'

/**
 * Limits the bytes that one node has to fetch at the same time. Without the limit, a slow node would delay
 * extents that other nodes could fetch, and the loss of a node would make much planning useless.
 */
const PENDING_BYTES_MAX = 512 * 1024 * 1024
const PENDING_EXTENTS_MAX = 256
/** The free space in which a node can still write slices: this much, or this share of a smaller node. */
const HEADROOM_BYTES = 2 ** 30
const HEADROOM_SHARE = 0.1

interface Pending {
  extents: number
  sizeBytes: number
}

export class Receivers {
  readonly #members: ReadonlyMap<string, CopyMember>
  readonly #scheme: Scheme
  readonly #keepsHeadroom: boolean
  readonly #pending = new Map<string, Pending>()
  /** `null` if it must be calculated again. */
  #layout: Layout | undefined | null = null

  /** @param options.keepsHeadroom leaves some space free, for copies that are only needed until they are erasure coded */
  constructor(
    members: ReadonlyMap<string, CopyMember>,
    groups: readonly ExtentGroup[],
    scheme: Scheme,
    { keepsHeadroom = false } = {},
  ) {
    this.#keepsHeadroom = keepsHeadroom
    this.#members = members
    this.#scheme = scheme
    for (const { holders, extents, sizeBytes } of groups) {
      for (const { peerId, state } of holders) {
        if (state === 'pending') this.#add(peerId, { extents, sizeBytes })
      }
    }
  }

  /** Undefined if no member can take more. */
  get layout(): Layout | undefined {
    if (this.#layout === null) this.#layout = layoutOf(this.#disks(), this.#scheme)
    return this.#layout
  }

  /** Notes that a node gets another extent. */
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

  /** Whether a node has enough to fetch for now. */
  isFull(peerId: string): boolean {
    const { extents, sizeBytes } = this.#pending.get(peerId) ?? { extents: 0, sizeBytes: 0 }
    const { freeBytes = 0, capacityBytes = 0 } = this.#members.get(peerId) ?? {}
    const headroomBytes = Math.min(HEADROOM_BYTES, HEADROOM_SHARE * capacityBytes)
    if (this.#keepsHeadroom && freeBytes - sizeBytes < headroomBytes) return true
    return extents >= PENDING_EXTENTS_MAX || sizeBytes >= PENDING_BYTES_MAX
  }

  #disks(): Disk[] {
    const open = [...this.#members.values()].filter(
      ({ peerId, takes }) => takes && !this.isFull(peerId),
    )
    // Each node counts as one disk, because it chooses among its disks itself.
    return open.map(({ peerId, ...disk }) => ({ id: peerId, node: peerId, ...disk }))
  }
}
