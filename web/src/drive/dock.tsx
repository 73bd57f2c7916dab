/** The transfer panel below the file list. */
import { useState } from 'react'
import { useStore } from '../state/store'
import {
  dropAll,
  dropTransfer,
  pauseAll,
  pauseTransfer,
  resolveConflicts,
  resumeAll,
  resumeTransfer,
  type Transfer,
  transfers,
} from '../state/transfers'
import { Bar } from '../ui/blocks'
import { formatBytes, formatDuration, plural } from '../ui/format'
import { Icon, kindOfFile } from '../ui/icons'
import { MissingFiles } from './missing-files'
import { Name } from './name'

function leftOf({ bytes, sentBytes, state }: Transfer): number {
  return state === 'done' || state === 'incomplete' ? 0 : Math.max(0, bytes - sentBytes)
}

function hasEnded({ state }: Transfer): boolean {
  return state === 'done' || state === 'incomplete'
}

function headlineOf(list: readonly Transfer[]): string {
  const files = list.reduce((sum, one) => sum + one.files, 0)
  const doneFiles = list.reduce((sum, one) => sum + one.doneFiles, 0)
  if (list.every(({ state }) => state === 'done')) return `${plural(files, 'file')} uploaded`
  const count = `${doneFiles} of ${plural(files, 'file')}`
  if (!list.every(hasEnded)) return count
  if (list.every(({ isFromEarlier }) => isFromEarlier)) return 'An earlier upload did not finish'
  return doneFiles < files ? `Only ${count} uploaded` : 'Some folders were not created'
}

/**
 * Shows the overall upload progress and a collapsible list of transfers. Renders nothing if there
 * are none.
 */
export function Dock() {
  const { list, bytesPerSecond } = useStore(transfers)
  const [isOpen, setOpen] = useState(!matchMedia('(max-width: 700px)').matches)
  if (list.length === 0) return null
  const sum = (field: (one: Transfer) => number) => list.reduce((all, one) => all + field(one), 0)
  const has = (...states: Transfer['state'][]) => list.some(({ state }) => states.includes(state))
  const bytes = sum((one) => one.bytes)
  const leftBytes = sum(leftOf)
  const isDone = list.every(({ state }) => state === 'done')
  const lines = list.filter(({ isFolded }) => !isFolded)
  // Transfers that need the user's attention stay visible even when the list is collapsed.
  const shown = lines.filter(({ state }) => isOpen || state === 'exists' || state === 'incomplete')
  const rest = [
    leftBytes > 0 && `${formatBytes(leftBytes)} left`,
    has('running') && leftBytes > 0 && bytesPerSecond > 0
      ? formatDuration((leftBytes / bytesPerSecond) * 1000)
      : has('offline') && 'waiting for connection',
  ].filter(Boolean)
  return (
    <section className="dock" aria-label="Transfers">
      <header>
        <span className="grow cut" role="status">
          <b>{headlineOf(list)}</b>
          {rest.map((text) => (
            <span key={`${text}`} className="muted">{` · ${text}`}</span>
          ))}
        </span>
        {has('running', 'offline') ? (
          <HeaderButton icon="pause" title="Pause all" onClick={pauseAll} />
        ) : (
          has('paused') && <HeaderButton icon="play" title="Resume all" onClick={resumeAll} />
        )}
        {has('running', 'offline', 'paused') && (
          <HeaderButton icon="close" title="Cancel all" onClick={dropAll} />
        )}
        {lines.length > 0 && (
          <button
            type="button"
            className="btn icon tiny"
            aria-label={isOpen ? 'Hide the list' : 'Show the list'}
            aria-expanded={isOpen}
            onClick={() => setOpen(!isOpen)}
          >
            <Icon name={isOpen ? 'down' : 'up'} small />
          </button>
        )}
        {isDone && (
          <button type="button" className="btn icon tiny" aria-label="Close" onClick={dropAll}>
            <Icon name="close" small />
          </button>
        )}
      </header>
      {!list.every(hasEnded) && (
        <div className="total">
          <Bar
            value={bytes === 0 ? 1 : 1 - leftBytes / bytes}
            kind="live thin"
            label="All transfers"
          />
        </div>
      )}
      {shown.length > 0 && (
        <ul>
          {shown.map((transfer) => (
            <Line key={transfer.id} transfer={transfer} />
          ))}
        </ul>
      )}
    </section>
  )
}

interface HeaderButtonProps {
  icon: string
  title: string
  onClick(): void
}

function HeaderButton({ icon, title, onClick }: HeaderButtonProps) {
  return (
    <button type="button" className="btn tiny" aria-label={title} onClick={onClick}>
      <Icon name={icon} small />
      <span className="label">{title}</span>
    </button>
  )
}

function Line({ transfer }: { transfer: Transfer }) {
  const { id, name, isFolder, state, files, doneFiles } = transfer
  const left =
    state === 'done'
      ? 'Done'
      : state === 'incomplete'
        ? `${files - doneFiles} missing`
        : files > 1
          ? `${doneFiles} of ${plural(files, 'file')}`
          : `${formatBytes(leftOf(transfer))} left`
  return (
    <li className={state === 'incomplete' ? 'failed' : undefined}>
      <Icon name={isFolder ? 'tree' : kindOfFile(name)} small />
      <Name name={name} />
      <Progress transfer={transfer} />
      {state === 'exists' ? (
        <span className="choice">
          <button
            type="button"
            className="btn tiny"
            onClick={() => resolveConflicts(id, 'replace')}
          >
            Replace
          </button>
          <button
            type="button"
            className="btn tiny line"
            onClick={() => resolveConflicts(id, 'both')}
          >
            Keep both
          </button>
        </span>
      ) : (
        <span className="num">{left}</span>
      )}
      <LineButtons transfer={transfer} />
    </li>
  )
}

function Progress({ transfer }: { transfer: Transfer }) {
  const { state, bytes, sentBytes, conflicts, files, knownFiles } = transfer
  if (state === 'done' && files > 0 && knownFiles === files) {
    return <span className="state">Already in the drive</span>
  }
  if (state === 'paused') return <span className="state">Paused</span>
  if (state === 'offline') return <span className="state">Waiting for connection</span>
  if (state === 'exists') {
    const text = conflicts === 1 ? 'File already exists' : `${conflicts} files already exist`
    return <span className="state warn">{text}</span>
  }
  if (state === 'incomplete') return <MissingFiles transfer={transfer} />
  const share = state === 'done' || bytes === 0 ? 1 : sentBytes / bytes
  return <Bar value={share} kind="live thin" label={`${Math.floor(share * 100)} %`} />
}

function LineButtons({ transfer: { id, name, state } }: { transfer: Transfer }) {
  const button = (icon: string, verb: string, act: (id: number) => unknown) => (
    <button
      type="button"
      className="btn icon tiny"
      aria-label={`${verb} ${name}`}
      onClick={() => act(id)}
    >
      <Icon name={icon} small />
    </button>
  )
  return (
    <span className="choice">
      {(state === 'running' || state === 'offline') && button('pause', 'Pause', pauseTransfer)}
      {state === 'paused' && button('play', 'Resume', resumeTransfer)}
      {state === 'done'
        ? button('check', 'Remove from the list:', dropTransfer)
        : button('close', 'Cancel', dropTransfer)}
    </span>
  )
}
