/** The Recovery page, for when the cluster has lost its quorum and is read-only. */

import { useState } from 'react'
import { majorityOf } from '../../../src/base/majority'
import { type Recovery, recover } from '../api/nodes'
import { report } from '../state/actions'
import { titleOf } from '../state/cluster'
import { showToast } from '../state/toasts'
import { formatTimeInSentence, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import type { PageProps } from './page'

/**
 * Shows which nodes to start to regain a quorum and, as a last resort, offers to continue without
 * them.
 */
export function RecoveryGuide({ watched: { cluster, nodes } }: PageProps) {
  const voters = nodes.filter(({ role }) => role === 'voter')
  const away = voters.filter(({ state }) => state === 'offline')
  const needed = majorityOf(voters.length)
  const missing = needed - (voters.length - away.length)
  if (cluster.leader !== undefined || missing <= 0) {
    return (
      <div className="page">
        <h1 className="sentence">
          The drive is writable. <span>Enough nodes are online.</span>
        </h1>
        <p>
          <a className="link" href="#system">
            Overview
          </a>
        </p>
      </div>
    )
  }
  return (
    <div className="page">
      <header>
        <h1 className="sentence">
          The drive is read-only right now.{' '}
          <span>
            It needs {needed} of its {plural(voters.length, 'voting node')} online, but has only{' '}
            {voters.length - away.length}.
          </span>
        </h1>
      </header>
      <section className="guide">
        <h2>1. Start {missing === 1 ? 'one' : missing} of these nodes</h2>
        <p className="muted">The drive will then resume automatically. Nothing has been lost.</p>
        <ul>
          {away.map((node) => (
            <li key={node.peerId} className="panel">
              <Icon name="node" />
              <span className="grow">
                <b>{titleOf(node)}</b>{' '}
                <span className="caption">
                  offline since {formatTimeInSentence(node.stateSinceMs)}
                </span>
              </span>
            </li>
          ))}
        </ul>
      </section>
      <WithoutThem names={new Map(nodes.map((node) => [node.peerId, titleOf(node)]))} />
    </div>
  )
}

/**
 * Offers to recover the cluster without its offline nodes. Requires a dry run and a confirmation
 * first.
 */
function WithoutThem({ names }: { names: ReadonlyMap<string, string> }) {
  const [found, setFound] = useState<Recovery>()
  const [isSure, setSure] = useState(false)
  const go = () =>
    recover({ force: true }).then(() => {
      showToast('This node is continuing without the others')
      location.hash = '#system'
    }, report)
  return (
    <section className="guide">
      <h2>2. Only if they are permanently lost</h2>
      <p className="muted">
        This node can continue on its own, from the latest state it has. The other nodes will need a
        new invitation to rejoin the cluster. Any changes that only they received will be lost.
      </p>
      {found === undefined ? (
        <button
          type="button"
          className="btn line"
          onClick={() => recover({ force: false }).then(setFound, report)}
        >
          Check what would happen
        </button>
      ) : (
        <>
          <div className="note warn">
            <Icon name="alert" small />
            <div>
              <p>
                <b>
                  Nodes to be removed: {found.lost.map((id) => names.get(id) ?? id).join(', ')}.
                </b>
              </p>
              {found.warnings.map((warning) => (
                <p key={warning}>{warning}</p>
              ))}
            </div>
          </div>
          <label className="flex">
            <input type="checkbox" checked={isSure} onChange={() => setSure(!isSure)} />
            They are permanently lost, or will never run with their old data again
          </label>
          <button type="button" className="btn line danger" disabled={!isSure} onClick={go}>
            Continue without them
          </button>
        </>
      )}
    </section>
  )
}
