/** A node with its disks, as the overview shows it. */
import type { DiskState, NodeState } from '../api/monitor'
import { titleOf } from '../state/cluster'
import { Bar } from '../ui/blocks'
import { formatSpace, formatTimeInSentence } from '../ui/format'
import { Icon } from '../ui/icons'

const ICONS = { 'full-time': 'node', 'part-time': 'laptop', witness: 'vote' }

/** `away since Wed, 18:40`, or undefined if the node answers. */
export function absenceOf({ state, stateSinceMs }: NodeState): string | undefined {
  if (state === 'joining') return 'joining'
  if (state !== 'offline' && state !== 'suspect') return undefined
  return `away since ${formatTimeInSentence(stateSinceMs)}`
}

export function NodeCard({ node, isLeader }: { node: NodeState; isLeader: boolean }) {
  const { kind, state, usedBytes = 0, capacityBytes = 0, disks } = node
  const absence = absenceOf(node)
  const space = formatSpace(usedBytes, capacityBytes)
  return (
    <a className="panel node" href={`#system/nodes/${node.peerId}`} data-away={!!absence}>
      <header>
        <Icon name={ICONS[kind || 'full-time']} />
        <b className="cut">{titleOf(node)}</b>
        <NodeTags node={node} isLeader={isLeader} />
        <span className="grow" />
        <span className={absence && kind !== 'part-time' ? 'caption warn' : 'caption'}>
          {absence ?? (kind === 'witness' ? 'votes, stores nothing' : space)}
        </span>
      </header>
      {kind !== 'witness' &&
        disks.map((disk, at) => (
          <div className="disk" key={disk.id}>
            <span className="caption">disk {at + 1}</span>
            <DiskBar disk={disk} title={`disk ${at + 1}`} isBusy={state === 'draining'} />
          </div>
        ))}
    </a>
  )
}

export function NodeTags({ node, isLeader }: { node: NodeState; isLeader: boolean }) {
  const { kind, state } = node
  return (
    <>
      {isLeader && <span className="tag">leader</span>}
      {kind !== 'full-time' && <span className="tag">{kind === 'part-time' ? 'spare' : kind}</span>}
      {state === 'draining' && <span className="tag accent">moving out</span>}
      {state === 'leaving' && <span className="tag warn">leaving</span>}
    </>
  )
}

export function DiskBar({
  disk,
  title,
  isBusy = false,
}: {
  disk: DiskState
  title: string
  isBusy?: boolean
}) {
  const { usedBytes, capacityBytes } = disk
  return (
    <Bar
      value={capacityBytes > 0 ? usedBytes / capacityBytes : 0}
      label={`${title}: ${formatSpace(usedBytes, capacityBytes)}`}
      kind={isBusy ? 'live' : ''}
    />
  )
}
