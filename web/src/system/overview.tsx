/** The Overview page of the settings. */

import type { ClusterFiles, ClusterState, NodeState } from '../api/monitor'
import type { Watched } from '../state/cluster'
import { shownSummary } from '../state/commands'
import { ForAdmins } from '../ui/allowed'
import { Bar } from '../ui/blocks'
import { formatBytes, formatDuration, overflowNote, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { Alerts } from './alerts'
import { Checklist } from './checklist'
import { Endangered } from './endangered'
import { NodeCard } from './node-card'
import type { PageProps } from './page'
import { sentenceParts } from './sentence'
import { Space } from './space'
import { Topology } from './topology'
import { Vaults } from './vaults'
import { WorthKnowing } from './worth-knowing'

/** Summarizes the whole cluster: file safety, alerts, free space and nodes. */
export function Overview({ watched }: PageProps) {
  const { cluster, nodes } = watched
  const { files } = cluster
  const isEndangered =
    (files?.failuresTolerated ?? 1) <= 0 &&
    cluster.alerts.some(({ id }) =>
      ['unreadable', 'no-failure-tolerated', 'disk'].includes(id.split('/')[0]!),
    )
  const coldFaults = cluster.vaults.map((each) => [each.lostColdFiles, each.unavailableColdFiles])
  const zones = [...new Set(nodes.map(({ zone }) => zone))].sort()
  return (
    <div className="page">
      <header className="hero">
        <div className="grow">
          <Sentence files={files} spares={cluster.spares} />
          {files && files.leftBytes > 0 && <Progress files={files} />}
        </div>
      </header>
      <Alerts alerts={cluster.alerts} />
      {isEndangered && (
        <Endangered
          situation={`${files?.failuresTolerated} ${coldFaults} ${nodes.map(({ state }) => state)}`}
        />
      )}
      <ForAdmins>
        <Checklist watched={watched} />
      </ForAdmins>
      <Figures watched={watched} />
      <section className={nodes.length > 1 ? 'nodes-and-links' : ''}>
        <div className="zones">
          {zones.map((zone) => {
            const members = nodes.filter((node) => node.zone === zone)
            return (
              <div key={zone}>
                <h2>
                  {zone || (zones.length > 1 ? 'No zone' : 'Nodes')}{' '}
                  {(zone || zones.length > 1) && (
                    <span className="caption">{plural(members.length, 'node')}</span>
                  )}
                </h2>
                {members.map((node) => (
                  <NodeCard key={node.peerId} node={node} />
                ))}
              </div>
            )
          })}
        </div>
        {nodes.length > 1 && <Topology watched={watched} />}
      </section>
      <Vaults vaults={cluster.vaults} />
      <Space nodes={nodes} />
    </div>
  )
}

function Sentence({ files, spares }: Pick<ClusterState, 'files' | 'spares'>) {
  if (!files) return <h1 className="sentence">Checking the status of your files…</h1>
  const [main, more] = sentenceParts(shownSummary(files.summary))
  const rest = [more, ...spares.map(({ message }) => `${message}.`)].filter(Boolean).join(' ')
  return (
    <h1 className="sentence">
      {files.failuresTolerated < 0 && <Icon name="error" />}
      {main} {rest && <span>{rest}</span>}
    </h1>
  )
}

/** Shows how much data is still to be replicated, and the estimated time remaining. */
function Progress({ files }: { files: ClusterFiles }) {
  const { leftBytes, rateBytesPerSecond, secondsLeft } = files
  return (
    <p className="healing small">
      <Icon name="heal" small />
      <span>{formatBytes(leftBytes)} still to be copied</span>
      <span className="muted">
        {rateBytesPerSecond > 0 && `${formatBytes(rateBytesPerSecond)}/s, `}
        {secondsLeft !== undefined && `${formatDuration(secondsLeft * 1000)} left`}
      </span>
    </p>
  )
}

const DAY_MS = 86_400_000

function Figures({ watched }: { watched: Watched }) {
  const { cluster, nodes } = watched
  const { files, fullInMs } = cluster
  const sum = (value: (node: NodeState) => number | undefined) =>
    nodes.reduce((total, node) => total + (value(node) ?? 0), 0)
  const all = sum(({ capacityBytes }) => capacityBytes)
  const used = sum(({ usedBytes }) => usedBytes)
  const isAway = ({ state }: NodeState) => state === 'offline' || state === 'suspect'
  // Exclude offline nodes, which still carry the rates from their last report.
  const rate = (value: (node: NodeState) => number) =>
    sum((node) => (isAway(node) ? 0 : value(node)))
  const incoming = rate(({ clientInRate }) => clientInRate)
  const outgoing = rate(({ clientOutRate }) => clientOutRate)
  const between = rate(({ peerRate }) => peerRate)
  const away = nodes.filter(isAway).length
  return (
    <section className="figures">
      <div>
        <p className="caption">Space for files</p>
        <p className="figure">
          {formatBytes(files?.usableBytes ?? 0)} free{overflowNote(cluster.vaults)}
        </p>
        <Bar value={all > 0 ? used / all : 0} label={`${formatBytes(used)} used`} />
        <p className="caption">
          {formatBytes(files?.sizeBytes ?? 0)} of files · {formatBytes(used)} of {formatBytes(all)}{' '}
          used on all disks
          {fullInMs !== undefined &&
            ` · enough for about ${plural(Math.round(fullInMs / DAY_MS), 'day')}`}
        </p>
      </div>
      <div>
        <p className="caption">Right now</p>
        <p className="figure">
          {incoming + outgoing === 0
            ? 'Idle'
            : `${formatBytes(incoming)}/s in, ${formatBytes(outgoing)}/s out`}
        </p>
        <p className="small muted">
          {away === 0
            ? nodes.length === 1
              ? 'The node is online.'
              : 'All nodes are online.'
            : `${away} of ${plural(nodes.length, 'node')} offline.`}
          {between > 0 && ` ${formatBytes(between)}/s between them.`}
        </p>
      </div>
      <ForAdmins>
        <div>
          <p className="caption">Worth knowing</p>
          <WorthKnowing watched={watched} />
        </div>
      </ForAdmins>
    </section>
  )
}
