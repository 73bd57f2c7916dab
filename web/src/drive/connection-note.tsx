/** The banner that appears while the drive is unreachable or may be out of date. */
import { statPath } from '../api/drive'
import { connection } from '../state/follow'
import { useStaleSince } from '../state/stale'
import { useStore } from '../state/store'
import { formatTimeInSentence } from '../ui/format'
import { Icon } from '../ui/icons'

const probe = () => statPath('/')

/** Shows a banner if the node is not responding or has lost its quorum, and nothing otherwise. */
export function ConnectionNote() {
  const state = useStore(connection)
  const sinceMs = useStaleSince(probe)
  if (state === 'here') {
    if (sinceMs === undefined) return null
    return (
      <div className="note warn" role="status">
        <Icon name="alert" small />
        <p>
          <b>This may be out of date.</b> Too few of the drive’s machines have been reachable since{' '}
          {formatTimeInSentence(sinceMs)}. You can open files stored on the connected machine, but
          you can’t make changes.
        </p>
      </div>
    )
  }
  return (
    <div className="note connection" role="status">
      <Icon name="info" small />
      {state === 'cut off' ? (
        <p>
          <b>The drive can’t reach its other machines.</b> Nothing is lost. It will resume
          automatically when they are back online.
        </p>
      ) : (
        <>
          {/* Offer a reload, because a rejected new certificate looks just like a stopped node. */}
          <p className="grow">
            <b>The drive is not responding.</b> Nothing is lost, and this page will keep retrying.
            If the drive is running, reload the page.
          </p>
          <button type="button" className="btn tiny line" onClick={() => location.reload()}>
            Reload
          </button>
        </>
      )}
    </div>
  )
}
