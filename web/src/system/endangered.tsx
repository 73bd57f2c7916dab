/** Lists the files that are lost, are currently unreadable, or have no redundancy. */
import { type EndangeredFile, readEndangered } from '../api/monitor'
import { useQuery } from '../state/use-query'
import { ForAdmins } from '../ui/allowed'
import { Command } from '../ui/command'
import { formatBytes, plural } from '../ui/format'

const SHOWN_MAX = 8
const READ_EVERY_MS = 5 * 60_000
const STATES = {
  '': 'Unknown',
  lost: 'Lost',
  unavailable: 'Unavailable',
  'at-risk': 'No redundancy',
}

/**
 * Shows the most endangered files. Building the list scans the whole namespace, so it is refreshed
 * only every five minutes or when `situation` changes.
 */
export function Endangered({ situation }: { situation: string }) {
  const { value } = useQuery(
    (signal) => readEndangered(SHOWN_MAX, signal),
    situation,
    READ_EVERY_MS,
  )
  if (value === undefined || value.total === 0) return null
  const more = value.total - value.worst.length
  return (
    <section>
      <h2>Files that need attention</h2>
      <table className="plain endangered">
        <tbody>
          {value.worst.map((file) => (
            <tr key={file.path || file.cid}>
              <th scope="row">{file.path || `Pin ${file.cid}`}</th>
              <td className={file.state === 'at-risk' ? 'muted' : 'bad'}>{stateOf(file)}</td>
              <td className="num">{formatBytes(file.sizeBytes)}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {more > 0 && (
        <p className="muted small">
          And {plural(more, 'more file')}.{' '}
          <ForAdmins>
            To list them all, run: <Command words="repair ls" />
          </ForAdmins>
        </p>
      )}
    </section>
  )
}

function stateOf({ state, awayNames, vault }: EndangeredFile): string {
  if (vault)
    return `${STATES[state]}: ${state === 'lost' ? 'was stored in' : 'waiting for'} the vault ${vault}`
  if (state === 'lost' || awayNames.length === 0) return STATES[state]
  return `${STATES[state]}: waiting for ${[...new Set(awayNames)].join(', ')}`
}
