/** The full-page file viewer. */
import { useEffect } from 'react'
import { Dialog } from 'react-aria-components/Dialog'
import { Modal, ModalOverlay } from 'react-aria-components/Modal'
import type { Entry } from '../api/drive'
import { download } from '../state/download'
import { useBackCloses } from '../ui/back'
import { formatBytes, formatTime } from '../ui/format'
import { Icon } from '../ui/icons'
import { Content } from './content'
import { Stage } from './stage'

interface ViewerProps {
  /** The file to show, or undefined if the viewer is closed. */
  entry: Entry | undefined
  /** The files that the user can step through. */
  files: readonly Entry[]
  onShow(entry: Entry | undefined): void
  onDownload?(entries: [Entry]): void
}

/**
 * Shows a file in a full-page dialog. The arrow keys or a swipe switch files, and Escape or Back
 * closes it.
 */
export function Viewer({ entry, files, onShow, onDownload = download }: ViewerProps) {
  useBackCloses(entry !== undefined, () => onShow(undefined))
  const index = files.findIndex(({ path }) => path === entry?.path)
  const before = files[index - 1]
  const after = index === -1 ? undefined : files[index + 1]
  useEffect(() => {
    if (entry === undefined) return
    const onKey = (event: KeyboardEvent) => {
      const isInPlayer = event.target instanceof HTMLMediaElement
      if (event.key === 'ArrowLeft' && before && !isInPlayer) onShow(before)
      else if (event.key === 'ArrowRight' && after && !isInPlayer) onShow(after)
      // Handle Escape here, because the dialog misses it once a PDF preview has taken the focus
      // away.
      else if (event.key === 'Escape') onShow(undefined)
      else if (event.key === ' ' && event.target instanceof HTMLElement) {
        if (event.target.closest('button, audio, video, iframe')) return
        event.preventDefault()
        onShow(undefined)
      }
    }
    addEventListener('keydown', onKey)
    return () => removeEventListener('keydown', onKey)
  }, [entry, before, after, onShow])
  return (
    <ModalOverlay
      className="viewer-back"
      isOpen={entry !== undefined}
      onOpenChange={(isOpen) => !isOpen && onShow(undefined)}
      isDismissable
    >
      <Modal className="viewer">
        <Dialog aria-label={entry?.name ?? ''}>
          {entry && (
            <>
              <header>
                <h2 className="cut">{entry.name}</h2>
                {entry.past !== undefined && <span className="caption past">Earlier version</span>}
                <span className="caption">
                  {formatBytes(entry.sizeBytes)}
                  {entry.guestUrl === undefined &&
                    ` · ${formatTime(entry.takenAt ?? entry.changedAt)}`}
                </span>
                <span className="grow" />
                <Step to={before} icon="left" title="Previous file" onShow={onShow} />
                <Step to={after} icon="right" title="Next file" onShow={onShow} />
                <button
                  type="button"
                  className="btn icon"
                  aria-label="Download"
                  onClick={() => onDownload([entry])}
                >
                  <Icon name="download" />
                </button>
                <button
                  type="button"
                  className="btn icon"
                  aria-label="Close"
                  onClick={() => onShow(undefined)}
                >
                  <Icon name="close" />
                </button>
              </header>
              <Stage
                key={entry.path}
                onSwipe={(step) => onShow((step > 0 ? after : before) ?? entry)}
              >
                <Content entry={entry} onDownload={onDownload} />
              </Stage>
            </>
          )}
        </Dialog>
      </Modal>
    </ModalOverlay>
  )
}

interface StepProps {
  to: Entry | undefined
  icon: string
  title: string
  onShow(entry: Entry): void
}

function Step({ to, icon, title, onShow }: StepProps) {
  return (
    <button
      type="button"
      className="btn icon"
      aria-label={title}
      // Not `disabled`, because a focused button that becomes disabled swallows all key presses.
      aria-disabled={to === undefined}
      onClick={() => to && onShow(to)}
    >
      <Icon name={icon} />
    </button>
  )
}
