/** The node cards on the overview. */
import type { DiskState, NodeState } from '../api/monitor'
import { titleOf } from '../state/cluster'
import { Bar } from '../ui/blocks'
import { formatSpace, formatTimeInSentence } from '../ui/format'
import { Icon } from '../ui/icons'

const ICONS = { 'full-time': 'node', 'part-time': 'laptop', witness: 'vote' }

/**
 * Describes why a node is unavailable, such as `joining` or `offline since Wed, 18:40`. Returns
 * undefined if it is online.
 */
export function offlineTextOf({ state, stateSinceMs }: NodeState): string | undefined {
  if (state === 'joining') return 'joining'
  if (state !== 'offline' && state !== 'suspect') return undefined
  return `offline since ${formatTimeInSentence(stateSinceMs)}`
}

/** Renders a card with a node's name, status and disk usage, which links to the node's page. */
export function NodeCard({ node }: { node: NodeState }) {
  const { kind, state, usedBytes = 0, capacityBytes = 0, disks } = node
  const absence = offlineTextOf(node)
  const space = formatSpace(usedBytes, capacityBytes)
  return (
    <a className="panel node" href={`#system/nodes/${node.peerId}`} data-away={!!absence}>
      <header>
        <Icon name={ICONS[kind || 'full-time']} />
        <b className="cut">{titleOf(node)}</b>
        <NodeTags node={node} />
        <span className="grow" />
        <span className={absence && kind !== 'part-time' ? 'caption warn' : 'caption'}>
          {absence ?? (kind === 'witness' ? 'votes only, stores no files' : space)}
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

/** Renders the tags for a node's role and state, such as "spare" or "draining". */
export function NodeTags({ node }: { node: NodeState }) {
  const { kind, state } = node
  return (
    <>
      {kind !== 'full-time' && <span className="tag">{kind === 'part-time' ? 'spare' : kind}</span>}
      {state === 'draining' && <span className="tag accent">draining</span>}
      {state === 'leaving' && <span className="tag warn">leaving</span>}
    </>
  )
}

/** Shows a disk's used space as a bar. */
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
