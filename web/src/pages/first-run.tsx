/** The welcome page for a new, empty drive. */
import { useRef } from 'react'
import { useDrop } from 'react-aria/useDrop'
import { ChooseFiles } from '../drive/choose-files'
import { ConnectionNote } from '../drive/connection-note'
import { uploadDropped } from '../state/choose-files'
import type { System } from '../state/system'
import { changeTheme } from '../state/theme'
import { formatBytes, overflowNote } from '../ui/format'
import { Icon } from '../ui/icons'
import { OwnerAccountNote } from './owner-account'
import { SecondMachine } from './second-machine'

interface FirstRunProps {
  system: System
  onLeave(): void
}

/** Invites the user to upload their first files, to set up a backup and to add a second machine. */
export function FirstRun({ system: { status }, onLeave }: FirstRunProps) {
  return (
    <div className="first-run">
      <header>
        <svg className="steps" viewBox="0 0 24 24" aria-hidden="true">
          <rect className="on" x="1.75" y="12.75" width="9.5" height="9.5" rx="2.4" />
          <rect x="12.75" y="12.75" width="9.5" height="9.5" rx="2.4" />
          <rect x="7.25" y="1.75" width="9.5" height="9.5" rx="2.4" />
        </svg>
        <button type="button" className="btn icon" aria-label="Switch theme" onClick={changeTheme}>
          <Icon name="theme" />
        </button>
      </header>
      <main>
        <div className="hi">
          <h1>Your drive is ready.</h1>
          <p>Add some files. Then set up a backup, so that they survive if this machine fails.</p>
        </div>
        <ConnectionNote />
        <OwnerAccountNote />
        <Drop system={status} />
        <section className="card backup-first">
          <h2>Set up a backup</h2>
          <p className="muted">
            Keep a copy of your files on another disk or in S3 storage. It is updated automatically.
          </p>
          <a className="btn main" href="#system/backup/new">
            Set up a backup
          </a>
        </section>
        <section className="card">
          <SecondMachine title="Later, add a second machine" />
        </section>
        <Steps />
      </main>
      <footer>
        <button type="button" className="btn" onClick={onLeave}>
          Look around first
        </button>
        <a className="btn" href="#system">
          Open the settings
        </a>
      </footer>
    </div>
  )
}

function Drop({ system: { name, disks = [], vaults } }: { system: System['status'] }) {
  const area = useRef<HTMLElement>(null)
  const { dropProps, isDropTarget } = useDrop({
    ref: area,
    getDropOperation: () => 'copy',
    onDrop: () => void uploadDropped('/'),
  })
  const free = disks.reduce((sum, { freeBytes = 0 }) => sum + freeBytes, 0)
  return (
    <section {...dropProps} ref={area} className={isDropTarget ? 'drop first over' : 'drop first'}>
      <Icon name="upload" />
      <h2>Drop files or folders here</h2>
      <p className="muted">
        or{' '}
        <ChooseFiles folder="/" className="link" testId="files">
          choose them
        </ChooseFiles>
        . {formatBytes(free)} free on <b>{name}</b>
        {overflowNote(vaults)}.
      </p>
    </section>
  )
}

const STEPS = [
  ['1 machine (now)', 'If it fails, you need a backup to get your files back.'],
  ['2 machines', 'Nothing is lost if one fails. The drive resumes when that machine is back.'],
  ['3 machines', 'If one fails, the drive keeps working.'],
] as const

function Steps() {
  return (
    <ul className="honest">
      {STEPS.map(([title, text], index) => (
        <li key={title} className={index === 0 ? 'now' : ''}>
          <span className="pips big" aria-hidden="true">
            {STEPS.map(([key], pip) => (
              <i key={key} className={pip <= index ? 'pip' : 'pip none'} />
            ))}
          </span>
          <p>
            <b>{title}</b>
            <br />
            {text}
          </p>
        </li>
      ))}
    </ul>
  )
}
