/** The failure simulation on a node's page. */
import { useState } from 'react'
import { type Failure, type FailureOutcome, type NodeState, whatIf } from '../api/monitor'
import { titleOf, type Watched } from '../state/cluster'
import { useQuery } from '../state/use-query'
import { ForAdmins } from '../ui/allowed'
import { formatBytes, formatDuration, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { DrillButton } from './drill'

interface Choice {
  title: string
  failure: Failure
}

/**
 * Returns the failure scenarios to offer for a node: the node alone, together with a neighbour, its
 * whole zone, and each of its disks.
 */
function choicesFor(node: NodeState, nodes: readonly NodeState[]): Choice[] {
  const name = titleOf(node)
  const others = nodes.filter(({ peerId, kind }) => peerId !== node.peerId && kind === 'full-time')
  const neighbours = others.filter(({ zone }) => zone === node.zone)
  const second = neighbours[0] ?? others[0]
  const zones = new Set(nodes.map(({ zone }) => zone))
  const isWholeZone = node.zone !== '' && zones.size > 1 && neighbours.length > 0
  return [
    { title: `${name} alone`, failure: { nodes: [node.peerId] } },
    ...(second
      ? [
          {
            title: `${name} and ${titleOf(second)}`,
            failure: { nodes: [node.peerId, second.peerId] },
          },
        ]
      : []),
    ...(isWholeZone ? [{ title: `all nodes in ${node.zone}`, failure: { zone: node.zone } }] : []),
    ...(node.disks.length > 1
      ? node.disks.map(({ id }, at) => ({ title: `only disk ${at + 1}`, failure: { disk: id } }))
      : []),
  ]
}

/**
 * Lets the user pick a hypothetical failure of a node, zone or disk, and shows its consequences.
 */
export function WhatIf({ node, watched }: { node: NodeState; watched: Watched }) {
  const { nodes, cluster } = watched
  const choices = choicesFor(node, nodes)
  const [chosen, setChosen] = useState(0)
  const { failure } = choices[chosen] ?? choices[0]!
  const states = nodes.map(({ peerId, state }) => `${peerId} ${state}`)
  const { underReplicated, leftBytes } = cluster.files ?? {}
  const key = JSON.stringify([failure, states, cluster.leader, underReplicated, leftBytes])
  const { value, error } = useQuery((signal) => whatIf(failure, signal), key)
  return (
    <section className="panel what-if" aria-label="What if it fails?">
      <div className="ask">
        <h2>What if it fails?</h2>
        <p className="muted">
          This is only a simulation, based on where the copies are stored right now.
        </p>
        <fieldset>
          <legend className="sr">What fails</legend>
          {choices.map(({ title }, at) => (
            <label key={title}>
              <input
                type="radio"
                name="failure"
                checked={at === chosen}
                onChange={() => setChosen(at)}
              />
              {title}
            </label>
          ))}
        </fieldset>
        <ZoneMap nodes={nodes} failed={value?.failed ?? []} />
      </div>
      <div className="then" aria-live="polite">
        {error && <p className="warn">{error}</p>}
        {value && <Outcome outcome={value} nodes={nodes} />}
        {value && chosen === 0 && node.state === 'online' && (
          <ForAdmins>
            <DrillButton node={node} outcome={value} isOwn={node.peerId === cluster.peerId} />
          </ForAdmins>
        )}
      </div>
    </section>
  )
}

/** Shows the nodes grouped by zone, with the hypothetically failed ones crossed out. */
function ZoneMap({ nodes, failed }: { nodes: readonly NodeState[]; failed: readonly string[] }) {
  const zones = [...new Set(nodes.map(({ zone }) => zone))]
  return (
    <div className="map" aria-hidden="true">
      {zones.map((zone) => (
        <div key={zone}>
          <span className="caption">{zone || 'Nodes'}</span>
          {nodes
            .filter((node) => node.zone === zone)
            .map((node) => (
              <span
                key={node.peerId}
                className={failed.includes(node.peerId) ? 'failed' : node.kind}
                data-away={node.state === 'offline'}
              >
                {titleOf(node)}
              </span>
            ))}
        </div>
      ))}
    </div>
  )
}

type Level = 'fine' | 'care' | 'bad'

const LEVELS = {
  fine: { icon: 'check', kind: 'faint', text: 'OK' },
  care: { icon: 'alert', kind: 'warn', text: 'Warning' },
  bad: { icon: 'error', kind: 'bad', text: 'Critical' },
}

function Outcome({ outcome, nodes }: { outcome: FailureOutcome; nodes: readonly NodeState[] }) {
  return (
    <>
      <p className="result">{outcome.summary}.</p>
      <table className="plain">
        <tbody>
          {rowsOf(outcome, nodes).map(([level, title, text]) => (
            <tr key={title}>
              <td className={LEVELS[level].kind}>
                <Icon name={LEVELS[level].icon} small />
                <span className="sr">{LEVELS[level].text}</span>
              </td>
              <th scope="row">{title}</th>
              <td>{text}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </>
  )
}

function rowsOf(outcome: FailureOutcome, nodes: readonly NodeState[]): [Level, string, string][] {
  const {
    votersLeft,
    votersNeeded,
    electsLeader,
    failuresTolerated,
    failuresToleratedAfterRepair,
  } = outcome
  const { unreadableBytes, usableBytes, usableBytesThen, copyBytes, receivers, seconds } = outcome
  const canChange = votersLeft >= votersNeeded
  const time = seconds === undefined ? '' : formatDuration(seconds * 1000)
  const later =
    failuresToleratedAfterRepair > failuresTolerated
      ? ` (${failuresToleratedAfterRepair} after ${time})`
      : ''
  const names = nodes
    // The id of a protected disk is the end of its member's peer id.
    .filter(({ peerId, disks }) =>
      receivers.some(
        (each) => each === peerId || disks.some(({ id }) => id !== '' && each.endsWith(id)),
      ),
    )
    .map((node) => titleOf(node))
    .join(', ')
  const votes = `Not possible: ${plural(votersLeft, 'vote is', 'votes are')} left, but ${plural(votersNeeded, 'is', 'are')} needed`
  const goesOn = electsLeader ? 'Still possible, after a pause of a few seconds' : 'Still possible'
  const isTight = usableBytesThen < usableBytes / 4
  return [
    unreadableBytes > 0
      ? [
          'bad',
          "Files that can't be read",
          `At least ${formatBytes(unreadableBytes)}, until it is back online`,
        ]
      : ['fine', "Files that can't be read", 'None'],
    canChange ? ['fine', 'Changing files', goesOn] : ['bad', 'Changing files', votes],
    [
      failuresTolerated > 0 ? 'fine' : 'care',
      'Further failures tolerated',
      `${failuresTolerated > 0 ? failuresTolerated : 'None'}${later}`,
    ],
    [
      isTight ? 'care' : 'fine',
      'Space for new files',
      canChange
        ? `${formatBytes(usableBytesThen)} (currently ${formatBytes(usableBytes)})`
        : 'None while the drive is read-only',
    ],
    [
      canChange ? 'fine' : 'care',
      'Data to copy again',
      copyBytes > 0
        ? `${formatBytes(copyBytes)}, to ${names}`
        : canChange
          ? 'Nothing'
          : 'Nothing while the drive is read-only',
    ],
  ]
}
