/** The summary of vaults on the overview. */
import type { Watched } from '../state/cluster'
import { formatBytes, formatTimeInSentence, plural } from '../ui/format'

/**
 * Lists each vault with its size, its latest backup and its cold files. Renders nothing if there
 * are no vaults.
 */
export function Vaults({ vaults }: Pick<Watched['cluster'], 'vaults'>) {
  if (vaults.length === 0) return null
  return (
    <section>
      <h2>Vaults</h2>
      <table className="plain">
        <tbody>
          {vaults.map((vault) => (
            <tr key={vault.name}>
              <th scope="row">
                <b>{vault.name}</b>
                <br />
                <span className="caption">{factsOf(vault).filter(Boolean).join(' · ')}</span>
              </th>
              <td className="num">{formatBytes(vault.storedBytes)} stored</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  )
}

/**
 * Returns short status phrases for a vault. Phrases that don't apply are falsy, so callers must
 * filter them out.
 */
export function factsOf(vault: Watched['cluster']['vaults'][number]) {
  const { completeAtMs, checkedAtMs, coldFiles, coldBytes, coldBackup, traffic } = vault
  const backup = coldBackup ? `apart from any copies in ${coldBackup}` : 'with no backup'
  const parts = vault.coldSegments > 0 ? ' and parts of others' : ''
  const what = coldFiles > 0 ? `${plural(coldFiles, 'cold file')}${parts}` : 'Parts of large files'
  return [
    completeAtMs === 0
      ? 'No complete backup yet'
      : `Last complete backup: ${formatTimeInSentence(completeAtMs)}`,
    vault.excludedPaths.length > 0 && `Not backed up: ${vault.excludedPaths.join(', ')}`,
    checkedAtMs === 0
      ? 'Restore not tested yet'
      : `Last restore test: ${formatTimeInSentence(checkedAtMs)}`,
    vault.isOverflow &&
      (vault.takesOverflow
        ? 'Used as cold storage when the disks fill up'
        : 'Used as cold storage, but can’t accept files right now'),
    coldBytes > 0 && `${what} (${formatBytes(coldBytes)}) stored only here, ${backup}`,
    traffic &&
      `This month: ${formatBytes(traffic.uploadedBytes)} uploaded in ${plural(traffic.writeRequests, 'request')}, ${formatBytes(traffic.downloadedBytes)} downloaded in ${plural(traffic.readRequests, 'request')}`,
  ]
}
