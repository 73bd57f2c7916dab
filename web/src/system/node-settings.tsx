/** The settings section of a node's page. */
import { useState } from 'react'
import type { NodeState } from '../api/monitor'
import { type NodeSettings, setNode } from '../api/nodes'
import { showToast } from '../state/toasts'
import { changeAsking } from './reduction'

const KINDS = [
  ['full-time', 'Full-time: always on, stores files'],
  ['part-time', 'Spare: can be off, keeps a copy of everything'],
  ['witness', 'Witness: votes only, stores no files'],
] as const

/** Renders the form for changing a node's name, zone and kind. */
export function NodeSettingsForm({ node }: { node: NodeState }) {
  const { name, zone, kind } = node
  const [changes, setChanges] = useState<NodeSettings>({})
  const save = (event: React.FormEvent) => {
    event.preventDefault()
    changeAsking(
      (force) => setNode(node.peerId, changes, force),
      () => showToast('Saved'),
    )
  }
  return (
    <section>
      <h2>Node settings</h2>
      <form className="fields" onSubmit={save}>
        <label>
          <span className="caption">Name</span>
          <input
            defaultValue={name}
            maxLength={63}
            onChange={({ target }) => setChanges({ ...changes, name: target.value })}
          />
        </label>
        <label>
          <span className="caption">
            Zone (nodes that can fail together, such as a house or rack)
          </span>
          <input
            defaultValue={zone}
            maxLength={63}
            onChange={({ target }) => setChanges({ ...changes, zone: target.value })}
          />
        </label>
        <label>
          <span className="caption">Role</span>
          <select
            defaultValue={kind}
            onChange={({ target }) =>
              setChanges({ ...changes, kind: KINDS[target.selectedIndex]![0] })
            }
          >
            {KINDS.map(([value, title]) => (
              <option key={value} value={value}>
                {title}
              </option>
            ))}
          </select>
        </label>
        <button type="submit" className="btn line" disabled={Object.keys(changes).length === 0}>
          Save
        </button>
      </form>
    </section>
  )
}
