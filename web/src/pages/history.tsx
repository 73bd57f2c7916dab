/** The History page, which is loaded on demand. */
import { Fragment, useCallback, useEffect, useMemo, useState } from 'react'
import { type Entry, listFolderAt } from '../api/drive'
import { type Block, listBlocks, restoreAt, seal } from '../api/history'
import type { ApiError } from '../api/rpc'
import { RestoreButton } from '../drive/restore-button'
import { itemsOf, KindGlyph } from '../drive/row'
import { sortEntries } from '../drive/sorting'
import { nameOf, readErrorOf, report, reportReadError } from '../state/actions'
import { folderStore, readFolder, refreshAround } from '../state/folders'
import { connection } from '../state/follow'
import { detoursText, restoreWithChoice } from '../state/namesakes'
import { mayUse, person } from '../state/person'
import { addressOf, historyOf } from '../state/place'
import { useStore } from '../state/store'
import { showToast } from '../state/toasts'
import { ForWriters } from '../ui/allowed'
import { formatBytes, formatMoment, formatTime, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { type Since, sinceThen } from './since-then'
import { Timeline } from './timeline'

const BY_NAME = { by: 'name', isDescending: false } as const

interface HistoryProps {
  folder: string
  onOpen(entry: Entry): void
}

/** A folder's state in the history block at `height`. */
interface Past {
  readonly folder: string
  readonly height: number
  readonly entries: readonly Entry[]
  readonly error?: ApiError
}

/**
 * Loads a folder from the history block at `height`. Returns the folder's previous result until
 * the new one arrives.
 */
function usePast(folder: string, height: number | undefined): Past | undefined {
  const [past, setPast] = useState<Past>()
  useEffect(() => {
    if (height === undefined) return
    const reading = new AbortController()
    const options = { signal: reading.signal }
    listFolderAt(folder, height, options).then(
      (entries) => setPast({ folder, height, entries: sortEntries(entries, BY_NAME) }),
      (error) => reading.signal.aborted || setPast({ folder, height, entries: [], error }),
    )
    return () => reading.abort()
  }, [folder, height])
  return past?.folder === folder ? past : undefined
}

/**
 * Shows a folder as it was at an earlier time and what has changed since, and lets the user restore
 * from it.
 */
export default function History({ folder, onOpen }: HistoryProps) {
  const [blocks, setBlocks] = useState<readonly Block[]>()
  const [height, setHeight] = useState<number>()
  const now = useStore(folderStore(folder))
  const read = useCallback(async () => {
    await listBlocks({}).then(setBlocks, reportReadError)
  }, [])
  useEffect(() => {
    void read()
    void readFolder(folder)
  }, [read, folder])
  const last = (blocks?.length ?? 0) - 1
  const found = blocks?.findIndex((block) => block.height === height) ?? -1
  const index = found === -1 ? last : found
  const block = blocks?.[index]
  const past = usePast(folder, block?.height)
  const who = useStore(person)
  // Without the change stream, the cached listing may be outdated.
  const isFollowed = useStore(connection) === 'here'
  const since = useMemo(
    () =>
      past && sinceThen(past.entries, isFollowed ? now : undefined, (path) => mayUse(who, path)),
    [past, now, isFollowed, who],
  )

  const bringBack = async (path: string) => {
    if (block === undefined) return
    try {
      const restored = await restoreWithChoice((namesakes) =>
        restoreAt(block.height, path, { namesakes }),
      )
      if (restored === undefined) return
      await Promise.all([refreshAround([path]), readFolder(folder), read()])
      showToast(
        `Restored “${nameOf(path)}” to the version from ${formatTime(block.time)}${detoursText(restored)}`,
      )
    } catch (error) {
      report(error)
    }
  }

  if (blocks === undefined) return null
  if (block === undefined) return <NoHistory onSeal={() => seal().then(read, report)} />
  // The node also responds with "not found" if this snapshot of the folder is hidden.
  const orHidden = who.role === 'admin' ? '' : ', or you had no access to it'
  const show = (position: number) => setHeight(blocks[position]?.height)
  return (
    <>
      <header className="top then">
        <div className="grow">
          <p className="caption">{nameOf(folder)}, as of</p>
          <h1>{formatMoment(block.time)}</h1>
        </div>
        <StepButton
          icon="left"
          title="Earlier"
          isOff={index === 0}
          onClick={() => show(index - 1)}
        />
        <StepButton
          icon="right"
          title="Later"
          isOff={index === last}
          onClick={() => show(index + 1)}
        />
        <a className="btn line" href={addressOf(folder)}>
          Back to now
        </a>
        <RestoreButton
          path={folder}
          className="btn main"
          onRestore={() => bringBack(folder)}
          onCopy={(target) => restoreAt(block.height, folder, { target })}
        >
          <Icon name="undo" small />
          Restore this folder
        </RestoreButton>
      </header>
      <Timeline blocks={blocks} index={index} onChange={show} />
      <div className="since">
        <span className="grow">
          {since?.parts && !past?.error && <Summary parts={since.parts} />}
        </span>
        <span
          className="faint"
          title="The drive’s machines have signed this history snapshot, so any tampering can be detected."
        >
          Block {block.height.toLocaleString('en-US')}, signed by {plural(block.signers, 'machine')}
        </span>
      </div>
      <div className="scroll">
        {past?.error ? (
          <div className="empty">
            <Icon name="history" />
            <b>
              {past.error.code === 'not_found'
                ? `“${nameOf(folder)}” didn’t exist at that time${orHidden}`
                : 'Couldn’t load this point in history'}
            </b>
            {past.error.code !== 'not_found' && <p>{readErrorOf(past.error)}</p>}
          </div>
        ) : (
          <ul className="past-entries">
            {past?.entries.map((entry) => (
              <PastEntry
                key={entry.path}
                entry={entry}
                since={since!.of(entry)}
                onOpen={onOpen}
                onBringBack={bringBack}
                onCopy={(target) => restoreAt(past.height, entry.path, { target })}
              />
            ))}
          </ul>
        )}
      </div>
    </>
  )
}

function Summary({ parts }: { parts: readonly string[] }) {
  if (parts.length === 0) return 'Nothing has changed since then'
  return (
    <>
      Since then:{' '}
      {parts.map((part, index) => (
        <Fragment key={part}>
          {index > 0 && ', '}
          <b>{part}</b>
        </Fragment>
      ))}
    </>
  )
}

function NoHistory({ onSeal }: { onSeal(): void }) {
  return (
    <div className="empty">
      <Icon name="history" />
      <b>No history yet</b>
      <p>A history snapshot is saved within an hour of each change.</p>
      <ForWriters path="/">
        <button type="button" className="btn line" onClick={onSeal}>
          Save current state
        </button>
      </ForWriters>
    </div>
  )
}

interface StepButtonProps {
  icon: string
  title: string
  isOff: boolean
  onClick(): void
}

function StepButton({ icon, title, isOff, onClick }: StepButtonProps) {
  return (
    <button
      type="button"
      className="btn icon line"
      aria-label={title}
      aria-disabled={isOff}
      onClick={() => isOff || onClick()}
    >
      <Icon name={icon} small />
    </button>
  )
}

interface PastEntryProps {
  entry: Entry
  since: Since
  onOpen(entry: Entry): void
  onBringBack(path: string): void
  onCopy(to: string): Promise<unknown>
}

function PastEntry({ entry, since, onOpen, onBringBack, onCopy }: PastEntryProps) {
  const { kind, name, path } = entry
  const isFolder = kind === 'directory'
  return (
    <li>
      <KindGlyph kind={kind} name={name} />
      {isFolder ? (
        <a className="what cut" href={historyOf(path)}>
          {name}
        </a>
      ) : (
        <button type="button" className="what cut" onClick={() => onOpen(entry)}>
          {name}
        </button>
      )}
      <span className="changed">{formatTime(entry.changedAt)}</span>
      <span className="size">{isFolder ? itemsOf(entry) : formatBytes(entry.sizeBytes)}</span>
      <span className={since.isSame ? 'state faint' : 'state'}>{since.text}</span>
      {!since.isSame && (
        <RestoreButton path={path} isNamed onRestore={() => onBringBack(path)} onCopy={onCopy} />
      )}
    </li>
  )
}
