/** Decides when the contents of a node move to the overflow vault, and how many of them. Pure. */

import { sum } from './limits.js'

const MIB = 2 ** 20
const GIB = 2 ** 30

/** Limits for the bytes that are placed on a node. */
export interface RoomMarks {
  /** Above this, contents begin to move. It leaves half of a tiny room, and a tenth of a large one. */
  highBytes: number
  /** They move until this is left. */
  lowBytes: number
  /** So much moves together. Several such steps are on their way at a time. */
  stepBytes: number
  /** With less free space, writers probably wait. */
  freeBytesMin: number
}

/** @param roomBytes the space that a node has for chunks, used or free, without the reserve */
export function marksOf(roomBytes: number): RoomMarks {
  const spareBytes = Math.max(roomBytes / 10, Math.min(roomBytes / 2, GIB))
  const highBytes = roomBytes - spareBytes
  return {
    highBytes,
    lowBytes: highBytes - Math.min(spareBytes / 2, 8 * GIB),
    stepBytes: Math.min(roomBytes / 8, 256 * MIB),
    freeBytesMin: Math.min(roomBytes / 16, 512 * MIB),
  }
}

/** What a node has last reported. Both numbers together are its room. */
export interface NodeSpace {
  peerId: string
  usedBytes: number
  freeBytes: number
}

/** Extents with the same holders. `needed` is the number of slices that have all bytes, or 0 for whole copies. */
export interface PlacedBytes {
  holders: readonly { peerId: string; state: string }[]
  needed: number
  sizeBytes: number
}

export interface NodePressure {
  /** The bytes that must leave the node until it is at its low mark. More than 0. */
  excessBytes: number
  stepBytes: number
  /** Whether contents must begin to move. Otherwise they only go on moving. */
  isHigh: boolean
  /** Whether the node has next to no free space. Then every byte helps. */
  isFull: boolean
}

/**
 * The nodes that have too many bytes, by peer id. Garbage and cache don't count, because a node frees them itself. A
 * node is left out while other nodes can take its excess, unless it is full.
 *
 * @param nodes those that can take files now
 */
export function pressureOf(
  nodes: readonly NodeSpace[],
  groups: readonly PlacedBytes[],
): Map<string, NodePressure> {
  const loads = new Map(
    nodes.map(({ peerId, usedBytes, freeBytes }) => [
      peerId,
      { peerId, freeBytes, placedBytes: 0, ...marksOf(usedBytes + freeBytes) },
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
    // Local pins, running writes and the index of tiny chunks take room too, although no extent has them.
    const excessBytes = isFull
      ? Math.min(placedBytes, Math.max(placedBytes - lowBytes, 4 * stepBytes))
      : placedBytes - lowBytes
    if (excessBytes <= 0 || (!isFull && movableBytes(peerId) >= excessBytes)) continue
    const isHigh = isFull || placedBytes > highBytes
    pressure.set(peerId, { excessBytes, stepBytes, isHigh, isFull })
  }
  return pressure
}

/** The bytes of each holder. Those that leave don't count, because they free their bytes anyway. */
export function sharesOf({ holders, needed, sizeBytes }: PlacedBytes): [string, number][] {
  return holders
    .filter(({ state }) => state !== 'leaving')
    .map(({ peerId }) => [peerId, sizeBytes / Math.max(1, needed)])
}

function bytesOn(node: string, group: PlacedBytes): number {
  return sum(sharesOf(group), ([peerId, bytes]) => (peerId === node ? bytes : 0))
}
