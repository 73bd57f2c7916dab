/** Pure functions that decide when, and how much, data moves from a node to the overflow vault. */

import { sum } from './limits.js'

const MIB = 2 ** 20
const GIB = 2 ** 30

/** Watermarks for the number of bytes placed on a node. */
export interface Watermarks {
  /**
   * High watermark, above which data starts moving to the overflow vault. It leaves half of a tiny
   * node's space free, and a tenth of a large node's.
   */
  highBytes: number
  /** Low watermark, at which data stops moving to the overflow vault. */
  lowBytes: number
  /** Number of bytes offloaded in one step. Several steps can be in flight at once. */
  stepBytes: number
  /** Free space, in bytes, below which writers are probably waiting for space. */
  freeBytesMin: number
}

/**
 * Returns the watermarks for a node of the given size.
 * @param roomBytes the node's total space for chunks, used or free, excluding the reserve
 */
export function watermarksOf(roomBytes: number): Watermarks {
  const spareBytes = Math.max(roomBytes / 10, Math.min(roomBytes / 2, GIB))
  const highBytes = roomBytes - spareBytes
  return {
    highBytes,
    lowBytes: highBytes - Math.min(spareBytes / 2, 8 * GIB),
    stepBytes: Math.min(roomBytes / 8, 256 * MIB),
    freeBytesMin: Math.min(roomBytes / 16, 512 * MIB),
  }
}

/**
 * A node's most recently reported disk usage. The used and free bytes add up to its total space for
 * chunks.
 */
export interface NodeSpace {
  peerId: string
  usedBytes: number
  freeBytes: number
}

/**
 * A group of extents with the same holders. `needed` is the number of slices required to read them,
 * or 0 for full copies.
 */
export interface PlacedBytes {
  holders: readonly { peerId: string; state: string }[]
  needed: number
  sizeBytes: number
}

export interface NodePressure {
  /**
   * Number of bytes that must leave the node for it to reach its low watermark. Always greater than
   * 0.
   */
  excessBytes: number
  stepBytes: number
  /**
   * Whether offloading must start. If false, offloading that is already under way continues, but no
   * new offloading is started.
   */
  isHigh: boolean
  /** Whether the node has almost no free space, in which case every byte moved helps. */
  isFull: boolean
}

/**
 * Returns the nodes that need to offload data, keyed by peer id. Garbage and cache are not counted,
 * because a node frees them itself. A node that is not full is omitted if other nodes can take its
 * excess.
 *
 * @param nodes the nodes that can currently accept files
 */
export function pressureOf(
  nodes: readonly NodeSpace[],
  groups: readonly PlacedBytes[],
): Map<string, NodePressure> {
  const loads = new Map(
    nodes.map(({ peerId, usedBytes, freeBytes }) => [
      peerId,
      { peerId, freeBytes, placedBytes: 0, ...watermarksOf(usedBytes + freeBytes) },
    ]),
  )
  for (const group of groups) {
    for (const [peerId, bytes] of sharesOf(group)) {
      const load = loads.get(peerId)
      if (load !== undefined) load.placedBytes += bytes
    }
  }
  const takers = [...loads.values()].filter(({ placedBytes, lowBytes }) => placedBytes < lowBytes)
  const movableBytes = (from: string) => {
    const own = groups.filter((group) => bytesOn(from, group) > 0)
    return sum(takers, ({ peerId, placedBytes, lowBytes }) => {
      const lacking = own.filter((group) => bytesOn(peerId, group) === 0)
      return Math.min(
        lowBytes - placedBytes,
        sum(lacking, (group) => bytesOn(from, group)),
      )
    })
  }
  const pressure = new Map<string, NodePressure>()
  for (const load of loads.values()) {
    const { peerId, placedBytes, highBytes, lowBytes, stepBytes } = load
    const isFull = load.freeBytes <= load.freeBytesMin
    // Local pins, running writes and the index of tiny chunks also take up space, although they are
    // not in any extent.
    const excessBytes = isFull
      ? Math.min(placedBytes, Math.max(placedBytes - lowBytes, 4 * stepBytes))
      : placedBytes - lowBytes
    if (excessBytes <= 0 || (!isFull && movableBytes(peerId) >= excessBytes)) continue
    const isHigh = isFull || placedBytes > highBytes
    pressure.set(peerId, { excessBytes, stepBytes, isHigh, isFull })
  }
  return pressure
}

/**
 * Returns the number of bytes that each holder stores for a group of extents. Leaving holders are
 * omitted, because they will free that space anyway.
 */
export function sharesOf({ holders, needed, sizeBytes }: PlacedBytes): [string, number][] {
  return holders
    .filter(({ state }) => state !== 'leaving')
    .map(({ peerId }) => [peerId, sizeBytes / Math.max(1, needed)])
}

function bytesOn(node: string, group: PlacedBytes): number {
  return sum(sharesOf(group), ([peerId, bytes]) => (peerId === node ? bytes : 0))
}
