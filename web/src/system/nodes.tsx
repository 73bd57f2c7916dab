/** The Nodes page. */

import { useState } from 'react'
import { isOlderVersion, newestVersion } from '../../../src/base/versions'
import { SecondMachine } from '../pages/second-machine'
import { titleOf } from '../state/cluster'
import { ForAdmins } from '../ui/allowed'
import { Bar } from '../ui/blocks'
import { formatSpace } from '../ui/format'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { NodeTags, offlineTextOf } from './node-card'
import { NodePage } from './node-page'
import type { PageProps } from './page'

/** Shows a table of all nodes or, if `subject` is a node's peer id, that node's page. */
export function Nodes({ watched, subject }: PageProps) {
  const { nodes } = watched
  const chosen = nodes.find(({ peerId }) => peerId === subject)
  if (chosen) return <NodePage node={chosen} watched={watched} />
  const hasZones = nodes.some(({ zone }) => zone !== '')
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Nodes</h1>
        </div>
        <ForAdmins>
          <AddNode />
        </ForAdmins>
      </header>
      <div className="page">
        <table className="plain">
          <thead>
            <tr>
              <th>Node</th>
              {hasZones && <th className="hide-phone">Zone</th>}
              <th>Used</th>
              <th className="hide-phone">Last seen</th>
              <th className="num hide-phone">Version</th>
            </tr>
          </thead>
          <tbody>
            {nodes.map((node) => {
              const { usedBytes = 0, capacityBytes = 0 } = node
              const space = formatSpace(usedBytes, capacityBytes)
              return (
                <tr key={node.peerId}>
                  <th scope="row">
                    <a className="flex" href={`#system/nodes/${node.peerId}`}>
                      <b>{titleOf(node)}</b>
                      <NodeTags node={node} />
                    </a>
                  </th>
                  {hasZones && <td className="hide-phone">{node.zone}</td>}
                  <td className="space">
                    {node.kind !== 'witness' && (
                      <>
                        <Bar value={capacityBytes ? usedBytes / capacityBytes : 0} label={space} />
                        <span className="caption">{space}</span>
                      </>
                    )}
                  </td>
                  <td className="hide-phone">{offlineTextOf(node) ?? 'now'}</td>
                  <td className="num hide-phone">
                    {isOlderVersion(node.version, newestVersion(nodes)) && (
                      <span className="warn">Needs an update: </span>
                    )}
                    {node.version}
                  </td>
                </tr>
              )
            })}
          </tbody>
        </table>
      </div>
    </>
  )
}

function AddNode() {
  const [isOpen, setOpen] = useState(false)
  return (
    <>
      <button type="button" className="btn line" onClick={() => setOpen(true)}>
        <Icon name="plus" small />
        Add a node
      </button>
      <MessageBox title="Add a node" isOpen={isOpen} onClose={() => setOpen(false)}>
        <SecondMachine title="Add a node" />
      </MessageBox>
    </>
  )
}
