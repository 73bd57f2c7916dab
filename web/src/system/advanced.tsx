/** The Advanced page, which keeps an operator's pages and terms out of a household's way. */
import { useState } from 'react'
import { titleOf } from '../state/cluster'
import { Icon } from '../ui/icons'
import { Charts } from './charts'
import { Latency } from './latency'
import type { PageProps } from './page'
import { Space } from './space'

/** Links to the advanced pages, and shows the charts and a breakdown of the disk usage. */
export function Advanced({ watched, advancedPages }: PageProps) {
  const { nodes } = watched
  const [peerId, setPeerId] = useState('')
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Advanced</h1>
        </div>
      </header>
      <div className="page">
        <p className="muted">
          These pages show how the drive works internally. You don’t need them for everyday use.
        </p>
        <ul className="advanced-pages">
          {advancedPages.map(({ name, title, icon, advanced }) => (
            <li key={name}>
              <a className="panel" href={`#system/${name}`}>
                <Icon name={icon} />
                <span>
                  <b>{title}</b> <span className="caption">{advanced}</span>
                </span>
              </a>
            </li>
          ))}
        </ul>
        <Charts>
          <Latency watched={watched} />
        </Charts>
        {nodes.length > 1 && (
          <div className="fields">
            <label>
              <span className="caption">Show the disk usage of</span>
              <select value={peerId} onChange={({ target }) => setPeerId(target.value)}>
                <option value="">All nodes</option>
                {nodes.map((node) => (
                  <option key={node.peerId} value={node.peerId}>
                    {titleOf(node)}
                  </option>
                ))}
              </select>
            </label>
          </div>
        )}
        <Space nodes={nodes.filter((node) => [node.peerId, ''].includes(peerId))} isDetailed />
      </div>
    </>
  )
}
