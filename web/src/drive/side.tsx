/** The drive's sidebar. */
import { shownSummary } from '../state/commands'
import { mayChange, person, seesEverything } from '../state/person'
import { addressOf, historyOf, page } from '../state/place'
import { useStore } from '../state/store'
import { type System, system } from '../state/system'
import { changeTheme } from '../state/theme'
import { useIsOffered } from '../state/usable-pages'
import { Bar } from '../ui/blocks'
import { formatBytes, overflowNote, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { Mark, type MarkState } from '../ui/mark'
import { AddMenu } from './add-menu'
import { FolderTree } from './folder-tree'
import { LogOut } from './log-out'
import { MoreMenu } from './more-menu'

interface SideProps {
  folder: string
  onNewFolder(): void
}

/**
 * Returns the state for the logo. It warns about an offline member or a critical problem, but not
 * about having only one machine.
 */
function markOf({ status, cluster }: System): MarkState {
  if ((status.health?.failuresTolerated ?? 0) < 0 || isCritical(status)) return 'away'
  const { members = [] } = cluster
  return members.every(({ state }) => state === 'online') ? 'whole' : 'away'
}

function isCritical({ health }: System['status']): boolean {
  return health?.problems.some(({ severity }) => severity === 'critical') === true
}

const PLACES = [
  ['recent', 'Recent', 'clock'],
  ['starred', 'Starred', 'star'],
  ['history', 'History', 'history'],
  ['links', 'Links', 'share'],
  ['devices', 'Devices', 'laptop'],
  ['conflicts', 'Conflicts', 'copy'],
  ['trash', 'Trash', 'trash'],
] as const

/**
 * Renders the sidebar, with the "Add" button, the navigation, the folder tree and the drive's
 * status.
 */
export function Side({ folder, onNewFolder }: SideProps) {
  const known = useStore(system)
  const shown = useStore(page)
  const who = useStore(person)
  const hasFolder = shown === 'files' || shown === 'history'
  const isOffered = useIsOffered()
  const isTop = folder === '/'
  return (
    <nav className="side" aria-label="Places">
      <a className="brand" href="#/">
        <Mark state={known ? markOf(known) : 'whole'} />
        <span>Drive</span>
      </a>
      {mayChange(who, folder) && <AddMenu folder={folder} onNewFolder={onNewFolder} />}
      <ul className="nav places">
        <li>
          <a
            href={addressOf('/')}
            title="Drive"
            aria-current={shown === 'files' ? (isTop ? 'page' : 'true') : undefined}
          >
            <Icon name="drive" />
            <span>Drive</span>
          </a>
        </li>
        {PLACES.filter(([name]) => isOffered(name)).map(([name, title, icon]) => (
          <li key={name} className={name}>
            <a
              href={name === 'history' ? historyOf('/') : `#${name}`}
              title={title}
              aria-current={shown === name ? 'page' : undefined}
            >
              <Icon name={icon} />
              <span>{title}</span>
            </a>
          </li>
        ))}
        {seesEverything(who) && (
          <li className="to-system">
            <a href="#system" title="Settings">
              <Icon name="settings" />
              <span>Settings</span>
            </a>
          </li>
        )}
        <li className="only-phone">
          <MoreMenu />
        </li>
      </ul>
      <FolderTree place={hasFolder ? folder : '/'} />
      {known && <State system={known} />}
      <div className="me">
        <span className="grow cut small muted" title="The machine you are connected to">
          {known?.status.name}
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

/** Shows the drive's health summary and the free space on this node's disks. */
function State({ system: { status, lacking } }: { system: System }) {
  const hasNodes = seesEverything(useStore(person))
  const { health, disks = [] } = status
  const problems = health?.problems.filter(({ remedy }) => remedy?.action !== 'wait') ?? []
  const all = disks.reduce((sum, { capacityBytes = 0 }) => sum + capacityBytes, 0)
  const free = disks.reduce((sum, { freeBytes = 0 }) => sum + freeBytes, 0)
  const text = `${formatBytes(free)} free on ${status.name}${overflowNote(status.vaults)}`
  return (
    <div className="status">
      {health?.summary &&
        (hasNodes ? (
          <a href="#system" title="Show all machines">
            {shownSummary(health.summary)}
          </a>
        ) : (
          <p>{shownSummary(health.summary)}</p>
        ))}
      {problems.length > 0 && (
        <a className={`note problems ${isCritical(status) ? 'bad' : 'warn'}`} href="#system">
          <Icon name={isCritical(status) ? 'error' : 'alert'} small />
          {plural(problems.length, 'problem')} to check
        </a>
      )}
      {lacking > 0 && (
        <a className="link small" href="#system">
          Protect your files: {plural(lacking, 'step')} left
        </a>
      )}
      {all > 0 && (
        <div>
          <Bar value={1 - free / all} label={text} />
          <p className="caption">{text}</p>
        </div>
      )}
    </div>
  )
}
