/** How old the off-site copies are. */
import type { Watched } from '../state/cluster'
import { formatBytes, formatTimeInSentence, plural } from '../ui/format'

export function Vaults({ vaults }: Pick<Watched['cluster'], 'vaults'>) {
  if (vaults.length === 0) return null
  return (
    <section>
      <h2>Off-site copies</h2>
      <table className="plain">
        <tbody>
          {vaults.map(({ name, completeAtMs, checkedAtMs, storedBytes, coldFiles, coldBytes }) => (
            <tr key={name}>
              <th scope="row">
                <b>{name}</b>
                <br />
                <span className="caption">
                  {completeAtMs === 0
                    ? 'No complete copy yet'
                    : `Newest complete copy: ${formatTimeInSentence(completeAtMs)}`}
                  {' · '}
                  {checkedAtMs === 0
                    ? 'No restore tried yet'
                    : `Restore tried: ${formatTimeInSentence(checkedAtMs)}`}
                  {coldFiles > 0 &&
                    ` · ${plural(coldFiles, 'cold file')} (${formatBytes(coldBytes)}) only there`}
                </span>
              </th>
              <td className="num">{formatBytes(storedBytes)} stored</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  )
}
