/** The settings page for a single node. */
import { useState } from 'react'
import type { DiskState, NodeState } from '../api/monitor'
import { drainNode, onlyCopiesOn, removeNode, undrainNode } from '../api/nodes'
import { report } from '../state/actions'
import { titleOf, type Watched } from '../state/cluster'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { ForAdmins } from '../ui/allowed'
import { Command } from '../ui/command'
import { formatBytes, formatDuration, formatSpace, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { DrillNote } from './drill'
import { DiskBar, NodeTags, offlineTextOf } from './node-card'
import { NodeSettingsForm } from './node-settings'
import { changeAsking } from './reduction'
import { capitalised } from './sentence'
import { Space } from './space'
import { WhatIf } from './what-if'

/** Shows a node's status, disks and settings, and what would happen if it failed. */
export function NodePage({ node, watched }: { node: NodeState; watched: Watched }) {
  const { cluster } = watched
  return (
    <>
      <header className="top">
        <nav className="crumbs" aria-label="Breadcrumb">
          <a className="hide-phone" href="#system/nodes">
            Nodes
          </a>
          <Icon name="right" small />
          <h1>{titleOf(node)}</h1>
          <NodeTags node={node} />
        </nav>
        <ForAdmins>
          <Actions node={node} isOwn={node.peerId === cluster.peerId} />
        </ForAdmins>
      </header>
      <div className="page">
        <p className="muted small">{factsOf(node, cluster.peerId).join(' · ')}</p>
        {node.state === 'draining' && <Draining node={node} watched={watched} />}
        <DrillNote node={node} />
        <WhatIf node={node} watched={watched} />
        {node.kind !== 'witness' && <Disks node={node} />}
        <Space nodes={[node]} />
        <ForAdmins>
          <NodeSettingsForm key={`${node.name} ${node.zone} ${node.kind}`} node={node} />
        </ForAdmins>
      </div>
    </>
  )
}

function factsOf(node: NodeState, ownId: string): string[] {
  const { links, startedMs, version, clientInRate, clientOutRate, zone } = node
  const latency = links.find(({ peerId }) => peerId === ownId)?.latencyMs
  const isAway = offlineTextOf(node)
  const facts = [
    isAway && capitalised(isAway),
    !isAway && latency !== undefined && `Responds in ${latency < 1 ? 'less than 1' : latency} ms`,
    !isAway && startedMs > 0 && `up for ${formatDuration(Date.now() - startedMs)}`,
    version && `version ${version}`,
    zone && `in ${zone}`,
    clientInRate + clientOutRate > 0 &&
      `${formatBytes(clientInRate)}/s in, ${formatBytes(clientOutRate)}/s out`,
  ]
  return facts.filter((fact) => typeof fact === 'string' && fact !== '') as string[]
}

function Draining({ node, watched }: { node: NodeState; watched: Watched }) {
  const stall = watched.cluster.alerts.find(
    (alert) => alert.code === 'drain-stalled' && alert.node === node.peerId,
  )
  return (
    <div className="note" role="status">
      <Icon name="heal" small />
      <p>
        {stall ? (
          <>
            <b>The drain has stalled.</b> {stall.message}.
          </>
        ) : node.placedBytes > 0 ? (
          <>
            <b>Its files have to move to other nodes.</b> {formatBytes(node.placedBytes)} left.
          </>
        ) : (
          <>
            <b>{titleOf(node)} is drained.</b> Choose “Remove” to review what still depends on it
            before you confirm.
          </>
        )}
      </p>
    </div>
  )
}

function Actions({ node, isOwn }: { node: NodeState; isOwn: boolean }) {
  const [isRemoving, setRemoving] = useState(false)
  const name = titleOf(node)
  const drain = () =>
    changeAsking(
      (force) => drainNode(node.peerId, force),
      () => showToast(`Draining ${name}`),
    )
  const undrain = () =>
    undrainNode(node.peerId).then(() => showToast(`${name} is accepting files again`), report)
  const isDraining = node.state === 'draining'
  const hasFiles = node.placedBytes > 0 && offlineTextOf(node) === undefined
  return (
    <>
      {node.kind !== 'witness' && (
        <button type="button" className="btn line" onClick={isDraining ? undrain : drain}>
          {isDraining ? 'Return to service' : 'Drain'}
        </button>
      )}
      <button type="button" className="btn line danger" onClick={() => setRemoving(true)}>
        Remove
      </button>
      <MessageBox title={`Remove ${name}`} isOpen={isRemoving} onClose={() => setRemoving(false)}>
        <Removal
          node={node}
          isOwn={isOwn}
          hasFiles={hasFiles}
          onDrain={drain}
          onClose={() => setRemoving(false)}
        />
      </MessageBox>
    </>
  )
}

interface RemovalProps {
  node: NodeState
  isOwn: boolean
  hasFiles: boolean
  onDrain(): void
  onClose(): void
}

/**
 * Renders the dialog for removing a node. An online node must be drained first, so that removing it
 * doesn't reduce redundancy.
 */
function Removal({ node, isOwn, hasFiles, onDrain, onClose }: RemovalProps) {
  const name = titleOf(node)
  if (isOwn) {
    return (
      <div className="ask-first">
        <h2>You are connected to {name}</h2>
        <p className="muted">
          To remove it from the cluster, run this on that machine:{' '}
          <Command words="cluster leave" isElsewhere />
        </p>
      </div>
    )
  }
  if (hasFiles) {
    return (
      <div className="ask-first">
        <h2>Drain {name} first</h2>
        <p className="muted">
          It stores {formatBytes(node.placedBytes)} of files. Draining moves them to the other
          nodes, and they stay readable throughout. Then choose “Remove” again.
        </p>
        <button
          type="button"
          className="btn main"
          onClick={() => {
            onDrain()
            onClose()
          }}
        >
          Drain {name}
        </button>
      </div>
    )
  }
  return <RemovalQuestion node={node} onClose={onClose} />
}

const NAMED_MAX = 10

function RemovalQuestion({ node, onClose }: Pick<RemovalProps, 'node' | 'onClose'>) {
  const name = titleOf(node)
  const { value, error } = useQuery((signal) => onlyCopiesOn(node.peerId, { signal }), node.peerId)
  const { onlyCopies = 0, names = [], revoked = [], folderVaults = [] } = value ?? {}
  const remove = () => {
    onClose()
    location.hash = '#system/nodes'
    changeAsking(
      (force) => removeNode(node.peerId, force || onlyCopies > 0),
      () => showToast(`${name} was removed`),
    )
  }
  const harmless =
    node.placedBytes > 0
      ? 'Its copies will be rebuilt from the other nodes.'
      : 'It stores no files. It can rejoin later with an invitation.'
  const more = onlyCopies > NAMED_MAX ? ', …' : ''
  const harm = `${plural(onlyCopies, 'file')} will become unreadable: ${names.slice(0, NAMED_MAX).join(', ')}${more}`
  return (
    <div className="ask-first">
      <h2>Remove {name}?</h2>
      <p className="muted">
        {value === undefined ? (error ?? 'Checking its files…') : onlyCopies > 0 ? harm : harmless}
      </p>
      {folderVaults.map((vault) => (
        <p key={vault} className="warn">
          The vault {vault} is a folder on {name}, and no other node can reach its backups or cold
          files. Don’t erase that folder. Move it to another node, then run this there:{' '}
          <Command words={`vault set ${vault} --location FOLDER`} isElsewhere />
        </p>
      ))}
      {revoked.length > 0 && (
        <p className="muted">
          The following will be revoked:{' '}
          {revoked
            .slice(0, NAMED_MAX)
            .map(({ kind, id, description }) => `${kind} ${id} (${description})`)
            .join('; ')}
          {revoked.length > NAMED_MAX && `; and ${revoked.length - NAMED_MAX} more`}.
        </p>
      )}
      <p className="small muted">
        If the machine was lost or stolen, lock it out instead:{' '}
        <Command words={`node remove --lost ${node.peerId}`} />
      </p>
      <button
        type="button"
        className="btn line danger"
        disabled={value === undefined}
        onClick={remove}
      >
        Remove {name}
      </button>
    </div>
  )
}

const DISK_STATES: Record<string, string> = {
  ok: 'healthy',
  full: 'full',
  failing: 'damaged or failing',
  missing: 'missing',
  retiring: 'draining',
}

function Disks({ node }: { node: NodeState }) {
  return (
    <section>
      <h2>Disks</h2>
      <table className="plain">
        <thead>
          <tr>
            <th>Disk</th>
            <th>Used</th>
            <th className="num">State</th>
          </tr>
        </thead>
        <tbody>
          {node.disks.map((disk, at) => {
            const { id, path, state, usedBytes, capacityBytes } = disk
            const isBad = state === 'failing' || state === 'missing'
            return (
              <tr key={id}>
                <th scope="row">
                  <span className="flex">
                    <Icon name="disk" />
                    <span className="grow">
                      <b>disk {at + 1}</b>
                      <br />
                      <span className="caption">{[path, ...driveFacts(disk)].join(' · ')}</span>
                    </span>
                  </span>
                </th>
                <td className="space">
                  <DiskBar disk={disk} title={`disk ${at + 1}`} />
                  <span className="caption">{formatSpace(usedBytes, capacityBytes)}</span>
                </td>
                <td className={isBad ? 'num warn' : 'num'}>{DISK_STATES[state] ?? state}</td>
              </tr>
            )
          })}
        </tbody>
      </table>
      {node.disks.length === 0 && (
        <p className="muted small">This node hasn’t reported its disks yet.</p>
      )}
    </section>
  )
}

const HOURS_OF_YEAR = 8766

/** Returns a disk's temperature and power-on time as text, omitting any that is unknown. */
function driveFacts({ celsius, hoursOn }: DiskState): string[] {
  const age = `powered on for ${(hoursOn / HOURS_OF_YEAR).toFixed(1)} years`
  return [...(celsius > 0 ? [`${celsius} °C`] : []), ...(hoursOn > 0 ? [age] : [])]
}
