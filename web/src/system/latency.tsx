/** The latency table on the Advanced page. */
import { titleOf, type Watched } from '../state/cluster'
import { formatLatency, linksOf } from './topology'

/** Maximum number of nodes for which the table is shown, because more columns wouldn't fit. */
const NODES_MAX = 8
/**
 * Round-trip time, in milliseconds, at or above which a pair of nodes is highlighted as far apart.
 */
const FAR_MS = 5

/** Shows the round-trip time between each pair of nodes as a matrix. */
export function Latency({ watched: { nodes } }: { watched: Watched }) {
  const links = linksOf(nodes)
  if (nodes.length < 2 || nodes.length > NODES_MAX) return null
  return (
    <div className="panel latencies">
      <header>
        <h3>Latency</h3>
        <span className="grow" />
        <span className="caption">ms, between nodes</span>
      </header>
      <table>
        <thead>
          <tr>
            <td />
            {nodes.map((node) => (
              <th key={node.peerId} scope="col" className="cut">
                {titleOf(node)}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {nodes.map((node) => (
            <tr key={node.peerId}>
              <th scope="row" className="cut">
                {titleOf(node)}
              </th>
              {nodes.map(({ peerId }) => {
                const link = links.find(
                  ({ from, to }) =>
                    (from === peerId && to === node.peerId) ||
                    (to === peerId && from === node.peerId),
                )
                const isFar = (link?.latencyMs ?? 0) >= FAR_MS
                const kind = peerId === node.peerId ? 'self' : isFar ? 'far' : ''
                return (
                  <td key={peerId} className={kind}>
                    {link && formatLatency(link.latencyMs)}
                  </td>
                )
              })}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}
