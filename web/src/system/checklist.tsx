/** The checklist of safeguards on the overview, shown only to admins. */
import { useState } from 'react'
import { listSafeguards, type Safeguard } from '../api/safeguards'
import { SecondMachine } from '../pages/second-machine'
import type { Watched } from '../state/cluster'
import { useQuery } from '../state/use-query'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { ProtectDisks } from './protect-disks'

const EVERY_MS = 3_000

/** The safeguards' titles, in the recommended order. */
const TITLES: Record<string, string> = {
  backup: 'A backup',
  disks: 'A second disk',
  machine: 'A second machine',
  alerts: 'Alerts',
}

const STATES: Record<string, string> = { missing: 'missing', weak: 'needs attention', done: 'done' }

/**
 * Lists the recommended safeguards with their status, and a button to set up or review each one.
 */
export function Checklist({ watched: { nodes } }: { watched: Watched }) {
  const { value: safeguards } = useQuery(listSafeguards, '', EVERY_MS)
  const [isInviting, setInviting] = useState(false)
  const [isProtecting, setProtecting] = useState(false)
  if (safeguards === undefined) return null
  const isDone = safeguards.every(({ state }) => state === 'done')
  const hasSpare = nodes.some(({ kind }) => kind === 'part-time')
  const rankOf = ({ id }: Safeguard) => Object.keys(TITLES).indexOf(id)
  const ordered = [...safeguards].sort((a, b) => rankOf(a) - rankOf(b))
  const actionOf = ({ id, state }: Safeguard) => {
    const link = (page: string, text: string) => (
      <a className={state === 'done' ? 'btn' : 'btn line'} href={`#system/${page}`}>
        {text}
      </a>
    )
    const isMissing = state === 'missing'
    if (id === 'backup')
      return isMissing ? link('backup/new', 'Set up a backup') : link('backup', 'Show the backup')
    if (id === 'alerts') return link('alerts', isMissing ? 'Set up alerts' : 'Show the alerts')
    if (id === 'disks' && !isMissing) return link('nodes', 'Show the disks')
    if (id === 'disks') {
      return (
        <button type="button" className="btn line" onClick={() => setProtecting(true)}>
          Protect the disks
        </button>
      )
    }
    const hasSeveral = nodes.filter(({ kind }) => kind === 'full-time').length > 1
    if (state === 'done' || (state === 'weak' && hasSpare) || hasSeveral)
      return link('nodes', 'Show the machines')
    return (
      <button type="button" className="btn line" onClick={() => setInviting(true)}>
        Add a second machine
      </button>
    )
  }
  return (
    <section aria-labelledby="checklist">
      <h2 id="checklist">{isDone ? 'What protects your files' : 'Protect your files'}</h2>
      <ul className="checklist">
        {ordered.map((safeguard) => {
          const { id, state, message } = safeguard
          return (
            <li key={id} className={state}>
              {state === 'missing' ? (
                <i className="pip none" />
              ) : (
                <Icon name={state === 'done' ? 'check' : 'alert'} small />
              )}
              <p>
                <b>{TITLES[id] ?? id}</b>
                <span className="sr">: {STATES[state]}.</span>{' '}
                <span className="small muted">{message}</span>
              </p>
              {actionOf(safeguard)}
            </li>
          )
        })}
      </ul>
      <MessageBox
        title="Add a second machine"
        isOpen={isInviting}
        onClose={() => setInviting(false)}
      >
        <SecondMachine />
      </MessageBox>
      <MessageBox
        title="Protect the disks"
        isOpen={isProtecting}
        onClose={() => setProtecting(false)}
      >
        <ProtectDisks />
      </MessageBox>
    </section>
  )
}
