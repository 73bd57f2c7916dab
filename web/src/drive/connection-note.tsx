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
          <b>This may be out of date.</b> Too few of the other machines have answered since{' '}
          {formatTimeInSentence(sinceMs)}. You can open the files that are on this machine, but
          change nothing.
        </p>
      </div>
    )
  }
  return (
    <div className="note connection" role="status">
      <Icon name="info" small />
      {state === 'cut off' ? (
        <p>
          <b>This node is cut off from the other machines.</b> Nothing is lost. It goes on by itself
          when they are back.
        </p>
      ) : (
        <>
          {/* Offer a reload, because a rejected new certificate looks just like a stopped node. */}
          <p className="grow">
            <b>This node does not answer.</b> Nothing is lost, and the page keeps trying. If the
            node is running, reload the page.
          </p>
          <button type="button" className="btn tiny line" onClick={() => location.reload()}>
            Reload
          </button>
        </>
      )}
    </div>
  )
}
