/** The Audit log page, available only to admins. */
import { useState } from 'react'
import { type AuditEntry, listAudit } from '../api/people'
import { nameOf, reportReadError } from '../state/actions'
import { titleOf } from '../state/cluster'
import { useQuery } from '../state/use-query'
import { formatExactTime, formatTime, plural } from '../ui/format'
import type { PageProps } from './page'

/**
 * Shows the audit log of the cluster and of this node, with filters for the user and for denied
 * attempts.
 */
export function Audit({ watched: { cluster, nodes } }: PageProps) {
  const [who, setWho] = useState('')
  const [refusedOnly, setRefusedOnly] = useState(false)
  const filter = { ...(who !== '' && { who }), refusedOnly }
  const key = JSON.stringify(filter)
  const { value: newest, error } = useQuery((signal) => listAudit(filter, { signal }), key)
  const [older, setOlder] = useState<{ key: string; entries: AuditEntry[]; isEnd: boolean }>()
  const more = older?.key === key ? older : undefined
  const entries = [...(newest ?? []), ...(more?.entries ?? [])]
  const own = nodes.find(({ peerId }) => peerId === cluster.peerId)
  const showOlder = async () => {
    try {
      const next = await listAudit({ ...filter, beforeUs: entries.at(-1)!.timeUs }, {})
      const all = [...(more?.entries ?? []), ...next]
      setOlder({ key, entries: all, isEnd: next.length === 0 })
    } catch (thrown) {
      reportReadError(thrown)
    }
  }
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Audit log</h1>
        </div>
      </header>
      <div className="page">
        <p className="muted">
          Permission and membership changes on any node, plus all other changes and denied attempts
          on {own ? titleOf(own) : 'this node'}.
        </p>
        <form className="fields" onSubmit={(event) => event.preventDefault()}>
          <label>
            <span className="caption">Person</span>
            <input
              type="search"
              placeholder="everyone"
              autoCapitalize="none"
              value={who}
              onChange={({ target }) => setWho(target.value.trim().toLowerCase())}
            />
          </label>
          <label>
            <span className="caption">Show</span>
            <select
              value={refusedOnly ? 'refused' : 'all'}
              onChange={({ target }) => setRefusedOnly(target.value === 'refused')}
            >
              <option value="all">changes and denied attempts</option>
              <option value="refused">denied attempts</option>
            </select>
          </label>
        </form>
        {error && <p className="warn">{error}</p>}
        {newest !== undefined && entries.length === 0 && <p>No matching entries.</p>}
        {entries.length > 0 && (
          <table className="plain audit">
            <thead>
              <tr>
                <th>Time</th>
                <th>Who</th>
                <th>What</th>
                <th className="hide-phone">From</th>
              </tr>
            </thead>
            <tbody>
              {entries.map((entry) => (
                <Row key={entry.timeUs} entry={entry} />
              ))}
            </tbody>
          </table>
        )}
        {entries.length > 0 && !more?.isEnd && (
          <button type="button" className="btn line" onClick={() => void showOlder()}>
            Show older entries
          </button>
        )}
      </div>
    </>
  )
}

const RESULTS: Record<string, string> = {
  UNAUTHENTICATED: 'denied',
  PERMISSION_DENIED: 'denied',
  // The client cancelled the call, for example because it had received all that it needed.
  CANCELLED: 'ended early',
}

function Row({ entry }: { entry: AuditEntry }) {
  const { timeUs, who, from, method, paths, subject, code, count, nodeName, peerId } = entry
  const about = [...paths.map(nameOf), subject].filter((text) => text !== '').join(', ')
  const result = RESULTS[code] ?? 'failed'
  return (
    <tr>
      <td title={formatExactTime(timeUs / 1000)}>{formatTime(timeUs / 1000)}</td>
      <td>
        <b>{who}</b>
        {peerId !== '' && (
          <span className="muted" title={peerId}>
            {' '}
            on {nodeName || peerId}
          </span>
        )}
      </td>
      <td title={paths.join(', ')}>
        {actionOf(method)} {about} {code === 'OK' && count > 0 && `and ${count} more`}
        {code !== 'OK' && (
          <span className={code === 'CANCELLED' ? 'tag' : 'tag warn'} title={code}>
            {result}
            {count > 0 && `, ${plural(count, 'more time')}`}
          </span>
        )}
      </td>
      <td className="hide-phone">{from}</td>
    </tr>
  )
}

/** Converts an API method name to a label: `NamespaceService/RemovePath` becomes `Remove path`. */
function actionOf(method: string): string {
  const words = method
    .split('/')
    .at(-1)!
    .replace(/(?<=[a-z0-9])[A-Z]/g, (letter) => ` ${letter}`)
  return words.charAt(0).toUpperCase() + words.slice(1).toLowerCase()
}
