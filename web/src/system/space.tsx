/** The disk usage breakdown on the overview, the Advanced page and a node's page. */
import type { NodeState, SpaceUse } from '../api/monitor'
import { Bar } from '../ui/blocks'
import { formatBytes, plural } from '../ui/format'

type Row = [parts: (keyof SpaceUse)[], name: string, note: string]

const CONTENT_ROWS: Row[] = [
  [['filesBytes'], 'Files', 'including all copies'],
  [['versionsBytes'], 'Versions and trash', 'data that current files don’t use'],
  [['historyBytes'], 'History', 'history snapshots and the earlier versions they contain'],
  [['uploadsBytes'], 'Unfinished uploads', 'freed when they expire'],
]
const INTERNAL_ROWS: Row[] = [
  [['cacheBytes'], 'Cache', 'freed when space runs low'],
  [
    ['garbageBytes'],
    'Reclaimable',
    'deleted data, which is freed at the latest when the space is needed',
  ],
  [['metadataBytes'], 'Metadata', 'databases, indexes and logs'],
  [['ballastBytes'], 'Ballast', 'reserved so that a node can still clean up a full disk'],
]
const OTHER_ROW: Row = [
  INTERNAL_ROWS.flatMap(([parts]) => parts),
  'Other',
  'used or reserved by the drive itself; see Advanced for details',
]

/**
 * Breaks down the combined disk usage of the given nodes by category. The internal categories share
 * one row unless `isDetailed` is set.
 */
export function Space({
  nodes,
  isDetailed,
}: {
  nodes: readonly NodeState[]
  isDetailed?: boolean
}) {
  const measured = nodes.flatMap(({ space }) => space ?? [])
  if (measured.length === 0) return null
  const rows = [...CONTENT_ROWS, ...(isDetailed ? INTERNAL_ROWS : [OTHER_ROW])]
  const bytesOf = (parts: Row[0]) =>
    measured.flatMap((space) => parts.map((part) => space[part])).reduce((a, b) => a + b, 0)
  const totalBytes = bytesOf(rows.flatMap(([parts]) => parts))
  const unknown = nodes.length - measured.length
  return (
    <section>
      <h2>Disk usage</h2>
      <table className="plain">
        <tbody>
          {rows.map(([parts, name, note]) => (
            <tr key={name}>
              <th scope="row">
                <b>{name}</b>
                <br />
                <span className="caption">{note}</span>
              </th>
              <td className="space">
                <Bar value={bytesOf(parts) / Math.max(1, totalBytes)} label={name} />
              </td>
              <td className="num">{formatBytes(bytesOf(parts))}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {unknown > 0 && <p className="muted small">No usage data for {plural(unknown, 'node')}.</p>}
    </section>
  )
}
