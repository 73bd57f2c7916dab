/** Layout of the topology diagram. */
import type { NodeState } from '../api/monitor'

interface Place {
  x: number
  y: number
}

const ROW = 74
const ZONE_WIDTH = 156
const GAP = 60
const MARGIN = 2
const TOP = 62

/**
 * Computes the diagram's size and the positions of its zones and nodes. Each zone is a box with its
 * nodes in a zigzag, so that no line crosses a node.
 */
export function placeNodes(nodes: readonly Pick<NodeState, 'peerId' | 'zone'>[]) {
  const names = [...new Set(nodes.map(({ zone }) => zone))].sort()
  // A single zone is drawn wider, because more space is available.
  const zoneWidth = names.length === 1 ? 2 * ZONE_WIDTH : ZONE_WIDTH
  const places = new Map<string, Place>()
  let rows = 1
  const zones = names.map((name, column) => {
    const x = MARGIN + column * (zoneWidth + GAP)
    const members = nodes.filter(({ zone }) => zone === name)
    rows = Math.max(rows, members.length)
    members.forEach(({ peerId }, row) => {
      // Adjacent zones zigzag in opposite directions.
      const isLeft = (row + column) % 2 === 0
      places.set(peerId, { x: x + zoneWidth * (isLeft ? 0.3 : 0.7), y: TOP + row * ROW })
    })
    return { name, x, width: zoneWidth }
  })
  const width = 2 * MARGIN + names.length * (zoneWidth + GAP) - GAP
  return { width, height: TOP + (rows - 1) * ROW + 48, zones, places }
}
