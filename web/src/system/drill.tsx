/**
 * Failure drills, in which a node briefly behaves as if it had failed so that admins can see how
 * the cluster reacts.
 */
import { useState } from 'react'
import { type FailureOutcome, type NodeState, runDrill } from '../api/monitor'
import { report } from '../state/actions'
import { titleOf } from '../state/cluster'
import { Store, useStore } from '../state/store'
import { formatTimeInSentence } from '../ui/format'
import { Icon } from '../ui/icons'
import { offlineTextOf } from './node-card'

interface Drill {
  peerId: string
  untilMs: number
  /**
   * The node's `stateSinceMs` before the drill. Once that value changes, the node has gone offline
   * or come back.
   */
  onlineSinceMs: number
}

/** The most recent drill that was started from this page. */
const drill = new Store<Drill | undefined>(undefined)

interface DrillButtonProps {
  node: NodeState
  outcome: FailureOutcome
  isOwn: boolean
}

/**
 * Renders the button that starts a drill. It is disabled for the connected node, and if the drill
 * would leave the cluster without a quorum or redundancy.
 */
export function DrillButton({ node, outcome, isOwn }: DrillButtonProps) {
  const [isStarting, setStarting] = useState(false)
  const { votersLeft, votersNeeded, failuresTolerated } = outcome
  const isSafe = votersLeft >= votersNeeded && failuresTolerated > 0
  const { peerId, stateSinceMs: onlineSinceMs } = node
  const run = () => {
    setStarting(true)
    runDrill(peerId)
      .then((untilMs) => drill.set({ peerId, untilMs, onlineSinceMs }), report)
      .finally(() => setStarting(false))
  }
  const note = isOwn
    ? 'To run a drill on this node, open this page from another node.'
    : isSafe
      ? 'The node disconnects, then reconnects automatically.'
      : 'Available only if the drive could tolerate another failure during the drill.'
  return (
    <p className="drill">
      <button
        type="button"
        className="btn line"
        disabled={!isSafe || isOwn || isStarting}
        onClick={run}
      >
        <Icon name="power" small />
        Take {titleOf(node)} offline for 2 min
      </button>
      <span className="caption">{note}</span>
    </p>
  )
}

/** Shows the progress of this node's drill, if one was started from this page. */
export function DrillNote({ node }: { node: NodeState }) {
  const running = useStore(drill)
  if (running?.peerId !== node.peerId) return null
  const name = titleOf(node)
  const isAway = offlineTextOf(node) !== undefined
  const isOver = !isAway && node.stateSinceMs !== running.onlineSinceMs
  return (
    <div className="note" role="status">
      <Icon name={isOver ? 'check' : 'power'} small />
      <p>
        {isOver ? (
          <>
            <b>{name} is back. The drill is over.</b> It will catch up on the changes it missed.
          </>
        ) : (
          <>
            <b>
              {name} is simulating a failure until {formatTimeInSentence(running.untilMs)}.
            </b>{' '}
            {isAway
              ? 'The other nodes have detected the failure and are continuing without it.'
              : 'The other nodes will detect it within seconds.'}
          </>
        )}
      </p>
    </div>
  )
}
