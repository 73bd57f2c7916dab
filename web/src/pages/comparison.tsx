/**
 * Shows the versions of a conflicting file side by side. They are not refreshed in the background,
 * so the user never chooses a version that they haven't seen.
 */
import { type ReactNode, useState } from 'react'
import { Dialog } from 'react-aria-components/Dialog'
import { Modal, ModalOverlay } from 'react-aria-components/Modal'
import { parseConflictName } from '../../../src/base/conflict-names'
import { type Details, type Entry, readBytes, viewUrl } from '../api/drive'
import { ApiError } from '../api/rpc'
import { sizeOf } from '../drive/row'
import { Content } from '../preview/content'
import { previewOf } from '../preview/kinds'
import { MarkedText } from '../preview/marked-text'
import { nameOf, sentenceOf } from '../state/actions'
import { type Conflict, hasChanged, keepAll, keepOne, readSides } from '../state/conflicts'
import { download } from '../state/download'
import { mayChange, person } from '../state/person'
import { addressOf } from '../state/place'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { decodeText } from '../text/decode'
import { useBackCloses } from '../ui/back'
import { formatExactTime, formatTime } from '../ui/format'
import { Icon } from '../ui/icons'
import { useByline } from '../ui/use-byline'

interface Side extends Details {
  /** The file's lines. Undefined unless it is a text file that could be read. */
  lines?: string[] | undefined
}

/** Maximum size of an image to preview. Larger images take a browser too much time and memory. */
const PICTURE_BYTES_MAX = 40_000_000

async function withLines(side: Details, signal: AbortSignal): Promise<Side> {
  if (previewOf(side.entry) !== 'text') return side
  const decoded = await readBytes(viewUrl(side.entry), { signal })
    .then(decodeText)
    .catch(() => undefined)
  return { ...side, lines: decoded?.text.split('\n') }
}

/** Shows a dialog in which the user compares a conflict's versions and keeps one or all of them. */
export function Comparison({ conflict, onClose }: { conflict: Conflict; onClose(): void }) {
  const { path } = conflict
  const readAll = async (signal: AbortSignal) =>
    Promise.all((await readSides(conflict, signal)).map((side) => withLines(side, signal)))
  const { value: sides = [], error, read } = useQuery(readAll, path)
  const [refusal, setRefusal] = useState<string>()
  const [isBusy, setBusy] = useState(false)
  const maySettle = mayChange(useStore(person), path)
  useBackCloses(true, onClose)
  const entries = sides.map(({ entry }) => entry)
  const hasCopies = entries.some((entry) => entry.path !== path)
  const settle = async (work: () => Promise<void>) => {
    if (isBusy) return
    setBusy(true)
    try {
      await work()
      onClose()
    } catch (thrown) {
      const reason = thrown instanceof ApiError ? sentenceOf(thrown) : String(thrown)
      setRefusal(
        hasChanged(thrown) ? 'One of the versions has just changed. Review them again.' : reason,
      )
      setBusy(false)
      read()
    }
  }
  const problem = refusal ?? error
  return (
    <ModalOverlay className="viewer-back" isOpen onOpenChange={onClose} isDismissable>
      <Modal className="viewer comparison">
        <Dialog aria-label={`Versions of ${nameOf(path)}`}>
          <header>
            <h2 className="cut grow">{nameOf(path)}</h2>
            {maySettle && hasCopies && sides.length > 1 && (
              <button
                type="button"
                className="btn line"
                onClick={() => settle(() => keepAll(path, entries))}
              >
                {sides.length === 2 ? 'Keep both' : 'Keep all'}
              </button>
            )}
            <button type="button" className="btn icon" aria-label="Close" onClick={onClose}>
              <Icon name="close" />
            </button>
          </header>
          {problem !== undefined && (
            <p className="note warn" role="alert">
              {problem}
            </p>
          )}
          {sides.length > 0 && <p className="note">{summaryOf(path, sides, maySettle)}</p>}
          <div className="sides">
            {sides.map((side) => (
              <Version key={side.entry.path} side={side} sides={sides} path={path}>
                {maySettle && hasCopies && (
                  <button
                    type="button"
                    className="btn line grow"
                    onClick={() => settle(() => keepOne(path, side.entry, entries))}
                  >
                    Keep this one
                  </button>
                )}
              </Version>
            ))}
          </div>
        </Dialog>
      </Modal>
    </ModalOverlay>
  )
}

/**
 * Minimum length, in bytes, of a conflict copy's name that may have been truncated. Sync truncates
 * names to 255 bytes, at a character boundary.
 */
const SHORTENED_BYTES_MIN = 252

function withoutOriginal(copyName: string): string {
  return new TextEncoder().encode(copyName).length < SHORTENED_BYTES_MIN
    ? 'The original was moved or deleted. The version you keep will take its name.'
    : 'The original wasn’t found, possibly because this copy’s name was shortened. Look for it in the same folder. It won’t be changed.'
}

function summaryOf(path: string, sides: readonly Side[], maySettle: boolean): string {
  const { entry: first } = sides[0]!
  const isAlone = sides.length === 1
  if (isAlone && first.path === path) return 'This conflict has already been resolved.'
  const isSame = first.cid !== '' && sides.every(({ entry }) => entry.cid === first.cid)
  const isMarked = !isSame && sides.every(({ lines }) => lines !== undefined)
  return [
    first.path !== path && withoutOriginal(first.name),
    !isAlone && isSame && 'The contents are identical.',
    !isAlone && isMarked && 'Highlighted lines are missing from another version.',
    !maySettle && 'You have read-only access here, so someone else must resolve this conflict.',
    maySettle && !isAlone && 'Versions you don’t keep can be restored later.',
  ]
    .filter(Boolean)
    .join(' ')
}

interface VersionProps {
  side: Side
  sides: readonly Side[]
  /** Path of the original file. */
  path: string
  children: ReactNode
}

function Version({ side, sides, path, children }: VersionProps) {
  const { entry, lines } = side
  const byline = useByline(side.putBy)
  const copy = parseConflictName(entry.name)
  const maker = copy?.device ?? copy?.user
  const title = entry.path === path ? 'Original' : maker ? `Copy from ${maker}` : 'Copy'
  const others = sides.flatMap((other) => (other !== side && other.lines ? [other.lines] : []))
  return (
    <section className="version" aria-label={entry.name}>
      <div>
        <h3 title={entry.name}>{title}</h3>
        <p className="caption" title={formatExactTime(entry.changedAt)}>
          {[formatTime(entry.changedAt), sizeOf(entry)].filter(Boolean).join(' · ')}
        </p>
        <p className="caption">{byline && `Saved ${byline}`}</p>
      </div>
      {lines ? <MarkedText lines={lines} others={others} /> : <Preview entry={entry} />}
      <div className="choice">
        {children}
        {entry.kind !== 'symlink' && (
          <button
            type="button"
            className="btn icon"
            aria-label={`Download ${entry.name}`}
            onClick={() => download([entry])}
          >
            <Icon name="download" />
          </button>
        )}
      </div>
    </section>
  )
}

function Preview({ entry }: { entry: Entry }) {
  const kind = previewOf(entry)
  const isPicture = kind === 'image' && entry.sizeBytes <= PICTURE_BYTES_MAX
  return (
    <div className="shown">
      {isPicture || kind === 'video' || kind === 'audio' || kind === 'pdf' ? (
        <Content entry={entry} />
      ) : entry.kind === 'directory' ? (
        <div className="no-preview">
          <Icon name="folder" />
          <a className="link" href={addressOf(entry.path)}>
            Open this folder
          </a>
        </div>
      ) : (
        <div className="no-preview">
          <Icon name="file" />
          <p>
            {entry.kind === 'file'
              ? 'No preview available. Download the file to view it.'
              : 'Symbolic link'}
          </p>
        </div>
      )}
    </div>
  )
}
