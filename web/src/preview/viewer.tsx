/** The full-page file viewer. */
import { useEffect, useRef, useState } from 'react'
import { Dialog } from 'react-aria-components/Dialog'
import { Modal, ModalOverlay } from 'react-aria-components/Modal'
import { type Entry, isPresent } from '../api/drive'
import type { Command } from '../drive/commands'
import { ToastRegion } from '../drive/toast-region'
import { leaving } from '../state/actions'
import { download } from '../state/download'
import { useStore } from '../state/store'
import { useBackCloses } from '../ui/back'
import { formatBytes, formatCaptureTime, formatTime } from '../ui/format'
import { Icon } from '../ui/icons'
import { isForViewer } from '../ui/shortcuts'
import { FileSwitch } from './companions'
import { Content } from './content'
import { EditButton } from './edit-button'
import { pictureOf } from './kinds'
import { Stage } from './stage'
import { ViewerActions } from './viewer-actions'

interface ViewerProps {
  /** The file to show, or undefined if the viewer is closed. */
  entry: Entry | undefined
  /** The files that the user can step through. */
  files: readonly Entry[]
  onShow(entry: Entry | undefined): void
  onDownload?(entries: Entry[]): void
  /** The drive's file commands. Guests have none. */
  commands?: readonly Command[]
  /** Called when the user is about to reach the last of `files`. */
  onNearEnd?: (() => void) | undefined
}

/**
 * Shows a file in a full-page dialog. The arrow keys or a swipe switch files, and Escape or Back
 * closes it.
 */
export function Viewer(props: ViewerProps) {
  const { entry: item, files, onShow, onDownload = download, onNearEnd, commands } = props
  const [picked, setPicked] = useState<{ item: Entry; file: Entry }>()
  if (picked !== undefined && picked.item !== item) setPicked(undefined)
  const entry = item && (picked?.file ?? pictureOf(item))
  useBackCloses(entry !== undefined, () => onShow(undefined))
  const index = files.findIndex(({ path }) => path === item?.path)
  const isNearEnd = index !== -1 && index >= files.length - 3
  useEffect(() => {
    if (isNearEnd) onNearEnd?.()
  }, [isNearEnd, onNearEnd])
  const before = files[index - 1]
  const after = index === -1 ? undefined : files[index + 1]
  // An earlier version has the path of the current file, which the commands would act on.
  const isCurrent = item !== undefined && isPresent(item)
  const isDeleted = useStore(leaving).has(item?.path ?? '') && isCurrent
  const successor = useRef<Entry>(undefined)
  useEffect(() => {
    if (isDeleted) onShow(successor.current)
    else successor.current = after ?? before
  }, [isDeleted, before, after, onShow])
  const latest = files[index] ?? item
  useEffect(() => {
    if (item === undefined) return
    const onKey = (event: KeyboardEvent) => {
      if (!isForViewer(event)) return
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
  }, [item, before, after, onShow])
  return (
    <ModalOverlay
      className="viewer-back"
      isOpen={entry !== undefined}
      onOpenChange={(isOpen) => !isOpen && onShow(undefined)}
      isDismissable
    >
      <Modal className="viewer">
        <Dialog aria-label={entry?.name ?? ''}>
          {item && entry && (
            <>
              <header>
                <h2 className="cut">{entry.name}</h2>
                {entry.past !== undefined && <span className="caption past">Earlier version</span>}
                <span className="caption">
                  {formatBytes(entry.sizeBytes)}
                  {item.takenAt === undefined
                    ? item.guestUrl === undefined && ` · ${formatTime(entry.changedAt)}`
                    : ` · ${formatCaptureTime(item.takenAt)}`}
                </span>
                <span className="grow" />
                {commands && latest && isCurrent && (
                  <ViewerActions
                    commands={commands}
                    item={latest}
                    shown={entry.path === pictureOf(latest).path ? latest : entry}
                  />
                )}
                <EditButton entry={entry} onEdit={() => onShow(undefined)} />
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
              <FileSwitch
                item={item}
                shown={entry}
                onShow={(file) => setPicked({ item, file })}
                onDownload={onDownload}
              />
              <Stage
                key={entry.path}
                onSwipe={(step) => onShow((step > 0 ? after : before) ?? item)}
              >
                <Content entry={entry} onDownload={onDownload} />
              </Stage>
              {commands && <ToastRegion isOnTop />}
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
