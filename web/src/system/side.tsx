/** The sidebar of the settings pages. */

import type { ClusterFiles } from '../api/monitor'
import { LogOut } from '../drive/log-out'
import { type Watched, watched } from '../state/cluster'
import { shownSummary } from '../state/commands'
import { useIsAdmin } from '../state/person'
import { addressOf, place } from '../state/place'
import { useStore } from '../state/store'
import { changeTheme } from '../state/theme'
import { Bar } from '../ui/blocks'
import { formatBytes } from '../ui/format'
import { Icon } from '../ui/icons'
import { Mark } from '../ui/mark'
import { PAGES } from './pages'
import { sentenceParts } from './sentence'

/** Renders the settings navigation, with `page` highlighted, and the cluster's status. */
export function SystemSide({ page }: { page: string }) {
  const known = useStore(watched)
  const folder = useStore(place)
  const isAdmin = useIsAdmin()
  const own = known?.nodes.find(({ peerId }) => peerId === known.cluster.peerId)
  const isWhole = (known?.cluster.files?.underReplicated ?? 0) === 0
  return (
    <nav className="side" aria-label="Settings">
      <a className="brand" href="#/">
        <Mark state={isWhole ? 'whole' : 'away'} />
        <span>Drive</span>
      </a>
      <ul className="nav places">
        <li className="back">
          <a href={addressOf(folder)}>
            <Icon name="back" />
            <span>
              <span className="hide-phone">Back to the </span>drive
            </span>
          </a>
        </li>
        {PAGES.filter(
          ({ isShown, isForAdmins, advanced }) =>
            !advanced && (isAdmin || !isForAdmins) && (!isShown || (known && isShown(known))),
        ).map(({ name, title, icon, count }) => (
          <li key={name}>
            <a href={`#system/${name}`} aria-current={name === page ? 'page' : undefined}>
              <Icon name={icon} />
              <span>{title}</span>
              {known && count && <span className="count">{count(known) || ''}</span>}
            </a>
          </li>
        ))}
      </ul>
      {known?.cluster.files && <Files watched={known} files={known.cluster.files} />}
      <div className="me">
        <span className="grow cut small muted" title="The machine you are connected to">
          {own?.name}
        </span>
        <button
          type="button"
          className="btn icon tiny"
          aria-label="Switch theme"
          onClick={changeTheme}
        >
          <Icon name="theme" />
          <span>Theme</span>
        </button>
        <LogOut />
      </div>
    </nav>
  )
}

/** Shows the health summary and the total disk usage of all nodes. */
function Files({ watched: { nodes }, files }: { watched: Watched; files: ClusterFiles }) {
  const [main, rest] = sentenceParts(shownSummary(files.summary))
  const all = nodes.reduce((sum, { capacityBytes = 0 }) => sum + capacityBytes, 0)
  const used = nodes.reduce((sum, { usedBytes = 0 }) => sum + usedBytes, 0)
  const text = `${formatBytes(used)} of ${formatBytes(all)} used`
  return (
    <div className="status">
      <p>
        {main.replace(/\.$/, '')}
        <br />
        <span className="caption">{rest.replace(/\.$/, '')}</span>
      </p>
      <div>
        <Bar value={all > 0 ? used / all : 0} label={text} />
        <p className="caption">{text}</p>
      </div>
    </div>
  )
}
