/** The disk usage breakdown on the overview and on a node's page. */
import type { NodeState, SpaceUse } from '../api/monitor'
import { Bar } from '../ui/blocks'
import { formatBytes, plural } from '../ui/format'

const PARTS: [keyof SpaceUse, name: string, note: string][] = [
  ['filesBytes', 'Files', 'including all copies'],
  ['versionsBytes', 'Versions and trash', 'data that current files don’t use'],
  ['historyBytes', 'History', 'history snapshots and the earlier versions they contain'],
  ['uploadsBytes', 'Unfinished uploads', 'freed when they expire'],
  ['cacheBytes', 'Cache', 'freed when space runs low'],
  ['garbageBytes', 'Garbage', 'deleted data; most of it is freed within minutes'],
  ['metadataBytes', 'Metadata', 'databases, indexes and logs'],
  ['ballastBytes', 'Ballast', 'reserved so that a node can still clean up a full disk'],
]

/** Breaks down the combined disk usage of the given nodes by category. */
export function Space({ nodes }: { nodes: readonly NodeState[] }) {
  const measured = nodes.flatMap(({ space }) => space ?? [])
  if (measured.length === 0) return null
  const bytesOf = (part: keyof SpaceUse) => measured.reduce((sum, space) => sum + space[part], 0)
  const totalBytes = PARTS.reduce((sum, [part]) => sum + bytesOf(part), 0)
  const unknown = nodes.length - measured.length
  return (
    <section>
      <h2>Disk usage</h2>
      <table className="plain">
        <tbody>
          {PARTS.map(([part, name, note]) => (
            <tr key={part}>
              <th scope="row">
                <b>{name}</b>
                <br />
                <span className="caption">{note}</span>
              </th>
              <td className="space">
                <Bar value={bytesOf(part) / Math.max(1, totalBytes)} label={name} />
              </td>
              <td className="num">{formatBytes(bytesOf(part))}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {unknown > 0 && <p className="muted small">No usage data for {plural(unknown, 'node')}.</p>}
    </section>
  )
}
