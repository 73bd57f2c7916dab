/** The topology diagram on the overview. */
import type { NodeState } from '../api/monitor'
import { titleOf, type Watched } from '../state/cluster'
import { plural } from '../ui/format'
import { placeNodes } from './layout'

/**
 * Maximum number of nodes for which latencies are labelled. With more nodes, the labels would
 * overlap.
 */
const LABELLED_NODES_MAX = 6

/** Draws the nodes in their zones, with their connections, latencies and ongoing replication. */
export function Topology({ watched: { nodes } }: { watched: Watched }) {
  const { width, height, zones, places } = placeNodes(nodes)
  const links = linksOf(nodes)
  const copying = nodes.flatMap(({ peerId, sources }) => sources.map((from) => [from, peerId]))
  const hasLabels = nodes.length <= LABELLED_NODES_MAX
  return (
    <div className="panel topology">
      <header>
        <h2>Connections</h2>
        <span className="grow" />
        <span className="caption">{hasLabels ? 'ms' : ''}</span>
      </header>
      <svg viewBox={`0 0 ${width} ${height}`} role="img" aria-label={describe(nodes)}>
        {zones.map(({ name, x, width }) => (
          <g key={name}>
            <rect className="zone" x={x} y={22} width={width} height={height - 24} rx={12} />
            <text x={x + 2} y={14}>
              {name}
            </text>
          </g>
        ))}
        {links.map(({ from, to, latencyMs }) => {
          const [a, b] = [places.get(from), places.get(to)].sort(
            (a, b) => (a?.y ?? 0) - (b?.y ?? 0),
          )
          if (!a || !b) return null
          return (
            <g key={`${from} ${to}`}>
              <line className="link-line" x1={a.x} y1={a.y} x2={b.x} y2={b.y} />
              {hasLabels && (
                // Place the label near the upper node, because lines cross in the middle.
                <text className="latency" x={a.x * 0.7 + b.x * 0.3} y={a.y * 0.7 + b.y * 0.3 + 4}>
                  {formatLatency(latencyMs)}
                </text>
              )}
            </g>
          )
        })}
        {copying.map(([from = '', to = '']) => {
          const a = places.get(from)
          const b = places.get(to)
          if (!a || !b) return null
          return (
            <line key={`${from} ${to}`} className="copying" x1={a.x} y1={a.y} x2={b.x} y2={b.y} />
          )
        })}
        {nodes.map((node) => {
          const { x, y } = places.get(node.peerId)!
          const isAway = node.state === 'offline' || node.state === 'suspect'
          const kind = isAway ? 'away' : node.pendingBytes > 0 ? 'busy' : ''
          const r = node.kind === 'full-time' ? 11 : 8
          return (
            <g key={node.peerId}>
              <rect
                className={`dot ${kind}`}
                x={x - r}
                y={y - r}
                width={2 * r}
                height={2 * r}
                rx={node.kind === 'full-time' ? 5 : r}
              />
              <text className="name" x={x} y={y + 30} textAnchor="middle">
                {titleOf(node)}
              </text>
            </g>
          )
        })}
      </svg>
    </div>
  )
}

/**
 * Returns each connected pair of nodes once, with the higher of the latencies that they report.
 * Offline nodes are excluded.
 */
export function linksOf(nodes: readonly NodeState[]) {
  const found = new Map<string, { from: string; to: string; latencyMs: number }>()
  const away = new Set(nodes.filter(({ state }) => state === 'offline').map(({ peerId }) => peerId))
  for (const { peerId, links } of nodes) {
    for (const { peerId: other, latencyMs } of links) {
      if (away.has(peerId) || away.has(other)) continue
      const [from, to] = [peerId, other].sort() as [string, string]
      const known = found.get(`${from} ${to}`)
      found.set(`${from} ${to}`, {
        from,
        to,
        latencyMs: Math.max(latencyMs, known?.latencyMs ?? 0),
      })
    }
  }
  return [...found.values()]
}

/** Formats a latency as whole milliseconds without a unit. Returns an empty string for 0. */
export function formatLatency(ms: number): string {
  if (ms === 0) return ''
  return ms < 1 ? '< 1' : String(Math.round(ms))
}

/** Returns a text description of the diagram for screen readers. */
function describe(nodes: readonly NodeState[]): string {
  const away = nodes.filter(({ state }) => state === 'offline').map((node) => titleOf(node))
  const busy = nodes.filter(({ pendingBytes }) => pendingBytes > 0).map((node) => titleOf(node))
  return [
    `${plural(nodes.length, 'node')}.`,
    away.length > 0 && `Offline: ${away.join(', ')}.`,
    busy.length > 0 && `Receiving copies: ${busy.join(', ')}.`,
  ]
    .filter(Boolean)
    .join(' ')
}
