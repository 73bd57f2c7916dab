/** The list of transfers below the files. */
import { useState } from 'react'
import { useStore } from '../state/store'
import {
  dropDone,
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
import { Name } from './name'

function leftOf({ bytes, sentBytes, state }: Transfer): number {
  return state === 'done' ? 0 : Math.max(0, bytes - sentBytes)
}

export function Dock() {
  const { list, bytesPerSecond } = useStore(transfers)
  const [isOpen, setOpen] = useState(!matchMedia('(max-width: 700px)').matches)
  if (list.length === 0) return null
  const sum = (field: (one: Transfer) => number) => list.reduce((all, one) => all + field(one), 0)
  const has = (...states: Transfer['state'][]) => list.some(({ state }) => states.includes(state))
  const files = sum((one) => one.files)
  const bytes = sum((one) => one.bytes)
  const leftBytes = sum(leftOf)
  const isDone = list.every(({ state }) => state === 'done')
  const lines = list.filter(({ isFolded }) => !isFolded)
  // Transfers that need an answer are always shown.
  const shown = lines.filter(({ state }) => isOpen || state === 'exists' || state === 'failed')
  const rest = [
    leftBytes > 0 && `${formatBytes(leftBytes)} left`,
    has('running') && leftBytes > 0 && bytesPerSecond > 0
      ? formatDuration((leftBytes / bytesPerSecond) * 1000)
      : has('offline') && 'waiting for the connection',
  ].filter(Boolean)
  return (
    <section className="dock" aria-label="Transfers">
      <header>
        <span className="grow cut" role="status">
          <b>
            {isDone
              ? `${plural(files, 'file')} uploaded`
              : `${sum((one) => one.doneFiles)} of ${plural(files, 'file')}`}
          </b>
          {rest.map((text) => (
            <span key={`${text}`} className="muted">{` · ${text}`}</span>
          ))}
        </span>
        {has('running', 'offline') ? (
          <HeaderButton icon="pause" title="Pause all" onClick={pauseAll} />
        ) : (
          has('paused') && <HeaderButton icon="play" title="Go on" onClick={resumeAll} />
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
          <button type="button" className="btn icon tiny" aria-label="Close" onClick={dropDone}>
            <Icon name="close" small />
          </button>
        )}
      </header>
      {!isDone && (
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
      : files > 1
        ? `${doneFiles} of ${plural(files, 'file')}`
        : `${formatBytes(leftOf(transfer))} left`
  return (
    <li className={state === 'failed' ? 'failed' : undefined}>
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
      <LineButton transfer={transfer} />
    </li>
  )
}

function Progress({ transfer }: { transfer: Transfer }) {
  const { state, bytes, sentBytes, message, conflicts, files, knownFiles } = transfer
  if (state === 'done' && knownFiles === files) {
    return <span className="state">Already in the drive</span>
  }
  if (state === 'paused') return <span className="state">Paused by you</span>
  if (state === 'offline') return <span className="state">Waiting for the connection</span>
  if (state === 'exists') {
    const text = conflicts === 1 ? 'Its name is taken' : `${conflicts} names are taken`
    return <span className="state warn">{text}</span>
  }
  if (state === 'failed') return <span className="reason bad">{message}</span>
  const share = state === 'done' || bytes === 0 ? 1 : sentBytes / bytes
  return <Bar value={share} kind="live thin" label={`${Math.floor(share * 100)} %`} />
}

function LineButton({ transfer: { id, name, state } }: { transfer: Transfer }) {
  const [icon, verb, act] = {
    running: ['pause', 'Pause', pauseTransfer] as const,
    paused: ['play', 'Go on with', resumeTransfer] as const,
    offline: ['pause', 'Pause', pauseTransfer] as const,
    exists: ['close', 'Cancel', dropTransfer] as const,
    failed: ['retry', 'Try again:', resumeTransfer] as const,
    done: ['check', 'Remove from the list:', dropTransfer] as const,
  }[state]
  return (
    <button
      type="button"
      className="btn icon tiny"
      aria-label={`${verb} ${name}`}
      onClick={() => act(id)}
    >
      <Icon name={icon} small />
    </button>
  )
}
