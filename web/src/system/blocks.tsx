/** The History page of the settings. */
import { useState } from 'react'
import {
  type HistoryCheck,
  listBlocks,
  type Retention,
  readRetention,
  seal,
  verifyHistory,
} from '../api/history'
import { report, reportReadError } from '../state/actions'
import { historyOf } from '../state/place'
import { useQuery } from '../state/use-query'
import { ForAdmins, ForWriters } from '../ui/allowed'
import { formatTime, plural } from '../ui/format'
import { Icon } from '../ui/icons'

const SHOWN_MAX = 100

/**
 * Lists the history's signed blocks and its retention policy, and lets admins verify the blocks.
 */
export function Blocks() {
  const { value: blocks, error, read } = useQuery((signal) => listBlocks({ signal }), '')
  const { value: retention } = useQuery((signal) => readRetention({ signal }), '')
  const [check, setCheck] = useState<HistoryCheck | 'running'>()
  const verify = () => {
    setCheck('running')
    verifyHistory().then(setCheck, (error) => {
      setCheck(undefined)
      reportReadError(error)
    })
  }
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>History</h1>
        </div>
        <ForWriters path="/">
          <button
            type="button"
            className="btn hide-phone"
            onClick={() => seal().then(read, report)}
          >
            Save current state
          </button>
        </ForWriters>
        <ForAdmins>
          <button
            type="button"
            className="btn line"
            disabled={check === 'running'}
            onClick={verify}
          >
            <Icon name="check" small />
            {check === 'running' ? 'Verifying' : 'Verify'}
          </button>
        </ForAdmins>
      </header>
      <div className="page">
        {check !== undefined && check !== 'running' && <Result check={check} />}
        <p className="muted">
          Each block records the state of the whole drive at one point in time. The nodes sign it,
          so any tampering can be detected.{' '}
          <a className="link" href={historyOf('/')}>
            Browse earlier versions of your files
          </a>
        </p>
        {retention && <p className="muted">{keptFor(retention)}</p>}
        {error && <p className="warn">{error}</p>}
        {blocks?.length === 0 && (
          <p>There are no blocks yet. The first one will be created within an hour.</p>
        )}
        {blocks !== undefined && blocks.length > 0 && (
          <table className="plain">
            <thead>
              <tr>
                <th>Block</th>
                <th>Time</th>
                <th className="num">Signed by</th>
              </tr>
            </thead>
            <tbody>
              {blocks
                .slice(-SHOWN_MAX)
                .reverse()
                .map(({ height, time, signers }) => (
                  <tr key={height}>
                    <th scope="row">
                      <b>{height}</b>
                    </th>
                    <td>{formatTime(time)}</td>
                    <td className="num">{plural(signers, 'node')}</td>
                  </tr>
                ))}
            </tbody>
          </table>
        )}
      </div>
    </>
  )
}

function Result({ check: { blocks, damaged } }: { check: HistoryCheck }) {
  if (damaged.length === 0) {
    return (
      <div className="note" role="status">
        <Icon name="check" small />
        <p>
          <b>
            {blocks === 1 ? 'The block is intact.' : `All ${plural(blocks, 'block')} are intact.`}
          </b>
        </p>
      </div>
    )
  }
  return (
    <div className="note warn" role="alert">
      <Icon name="alert" small />
      <div>
        <b>{plural(damaged.length, 'problem')} found.</b>
        {damaged.slice(0, 10).map(({ height, what }) => (
          <p key={`${height} ${what}`}>
            Block {height}: {what}
          </p>
        ))}
      </div>
    </div>
  )
}

const DAY_MS = 86_400_000
const PERIODS = [
  ['allMs', 'all states'],
  ['hourlyMs', 'one per hour'],
  ['dailyMs', 'one per day'],
  ['weeklyMs', 'one per week'],
  ['monthlyMs', 'one per month'],
] as const

/**
 * Describes the retention policy, for example "Retention: all states for 2 days, one per day for 30
 * days."
 */
function keptFor(retention: Retention): string {
  const kept = PERIODS.flatMap(([field, what]) => {
    const days = Math.round(retention[field] / DAY_MS)
    return days > 0 ? `${what} for ${plural(days, 'day')}` : []
  })
  const lockDays = Math.round(retention.lockMs / DAY_MS)
  const lock =
    lockDays > 0 ? ` They are protected from deletion for ${plural(lockDays, 'day')}.` : ''
  return kept.length === 0 ? '' : `Retention: ${kept.join(', ')}.${lock}`
}
