/** Shows the problems that need the user's attention. */

import { completeCommands } from '../../../src/base/command-form'
import type { Alert } from '../api/monitor'
import { useCommandForm } from '../state/commands'
import { useIsAdmin } from '../state/person'
import { Icon } from '../ui/icons'
import { capitalised } from './sentence'

/** Lists active alerts, each with advice and, where possible, a link to the relevant page. */
export function Alerts({ alerts }: { alerts: readonly Alert[] }) {
  const form = useCommandForm()
  const isAdmin = useIsAdmin()
  if (alerts.length === 0) return null
  return (
    <ul className="alerts" aria-label="Needs attention">
      {alerts.map(({ id, level, message, hint, node }) => (
        <li key={id} className={level === 'critical' ? 'note bad' : 'note warn'}>
          <Icon name={level === 'critical' ? 'error' : 'alert'} small />
          <p className="grow">
            <b>{message}.</b>{' '}
            <span className="muted">
              {isAdmin ? capitalised(completeCommands(hint, form)) : 'Contact an administrator.'}
            </span>
          </p>
          {id === 'no-leader' && isAdmin && (
            <a className="link" href="#system/recovery">
              What to do
            </a>
          )}
          {id.startsWith('sync/') && (
            <a className="link" href={id.startsWith('sync/conflicts/') ? '#conflicts' : '#devices'}>
              Show
            </a>
          )}
          {node && (
            <a className="link" href={`#system/nodes/${node}`}>
              Show
            </a>
          )}
        </li>
      ))}
    </ul>
  )
}
