/** The version history section of the details pane. */
import { useEffect, useState } from 'react'
import type { Entry } from '../api/drive'
import { listVersions, type PastVersion, restoreAs } from '../api/versions'
import { restoreVersion } from '../state/actions'
import { download } from '../state/download'
import { formatBytes, formatExactTime, formatTimeInSentence } from '../ui/format'
import { Icon } from '../ui/icons'
import { useByline } from '../ui/use-byline'
import { RestoreButton } from './restore-button'

/** Number of versions shown initially, and added by each click on "Show older versions". */
const PAGE = 20

interface VersionsProps {
  entry: Entry
  /** Text that says who wrote the current version, such as `by mira`. */
  byline: string
  onOpen(entry: Entry): void
}

/** Lists a file's earlier versions, with buttons to view, download and restore each one. */
export function Versions({ entry, byline, onOpen }: VersionsProps) {
  const { path } = entry
  const [shown, setShown] = useState(PAGE)
  const [versions, setVersions] = useState<readonly PastVersion[]>([])
  useEffect(() => {
    const reading = new AbortController()
    listVersions(path, { signal: reading.signal })
      .then(setVersions)
      // The entry was deleted or renamed in the meantime, which the file list will show.
      .catch(() => {})
    return () => reading.abort()
  }, [path])
  if (versions.length === 0) return null
  return (
    <section>
      <h2>Versions</h2>
      <ul className="lines chain">
        <li>
          <span className="grow">
            Current version
            <br />
            <Caption sizeBytes={entry.sizeBytes} byline={byline} />
          </span>
        </li>
        {versions.slice(0, shown).map((version) => (
          <Earlier key={version.number} version={version} entry={entry} onOpen={onOpen} />
        ))}
      </ul>
      {versions.length > shown && (
        <button type="button" className="btn tiny" onClick={() => setShown(shown + PAGE)}>
          Show older versions
        </button>
      )}
    </section>
  )
}

function Caption({ sizeBytes, byline }: { sizeBytes: number; byline: string }) {
  return (
    <span className="caption">{[formatBytes(sizeBytes), byline].filter(Boolean).join(' · ')}</span>
  )
}

function Earlier({
  version,
  entry,
  onOpen,
}: Omit<VersionsProps, 'byline'> & { version: PastVersion }) {
  const { number: past, kind, cid, sizeBytes, changedAt, endedAt } = version
  const byline = useByline(version.putBy)
  const earlier = { ...entry, past, cid, sizeBytes, changedAt }
  const until = formatTimeInSentence(endedAt)
  return (
    <li>
      <div className="grow">
        <span title={formatExactTime(endedAt)}>Until {until}</span>
        <br />
        <Caption sizeBytes={sizeBytes} byline={byline} />
        <div className="version-actions">
          {kind === 'file' && (
            <>
              <button
                type="button"
                className="btn tiny line"
                aria-label={`View the version that was current until ${until}`}
                onClick={() => onOpen(earlier)}
              >
                View
              </button>
              <button
                type="button"
                className="btn tiny line"
                title="Download"
                aria-label={`Download the version that was current until ${until}`}
                onClick={() => download([earlier])}
              >
                <Icon name="download" small />
              </button>
            </>
          )}
          <RestoreButton
            path={entry.path}
            onRestore={() => restoreVersion(version)}
            onCopy={(to) => restoreAs(version, to)}
          />
        </div>
      </div>
    </li>
  )
}
