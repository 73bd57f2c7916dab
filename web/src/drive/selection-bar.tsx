/** The toolbar above the file list. */
import type { MouseEvent } from 'react'
import type { Entry } from '../api/drive'
import { countOf } from '../state/actions'
import { clearClipboard, clipboard, paste } from '../state/clipboard'
import { filesOf } from '../state/items'
import { useStore } from '../state/store'
import type { Timeline } from '../state/use-timeline'
import { formatBytes, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import type { Command } from './commands'
import { TimelineBar } from './timeline-bar'

interface SelectionBarProps {
  folder: string
  entries: readonly Entry[]
  /** Set if the entries are the loaded part of a timeline. */
  timeline: Timeline | undefined
  chosen: readonly Entry[]
  commands: readonly Command[]
  onMore(event: MouseEvent): void
  onClear(): void
}

/** Ids of the commands shown in the toolbar. The others are in the "More actions" menu. */
const SHOWN = ['download', 'share', 'move', 'copy-to', 'rename', 'remove']

/**
 * Formats the total size of the entries, prefixed with "over" if any size is only a lower bound.
 */
export function totalOf(entries: readonly Entry[]): string {
  const bytes = filesOf(entries).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  return `${entries.some(({ sizeIsPartial }) => sizeIsPartial) ? 'over ' : ''}${formatBytes(bytes)}`
}

/**
 * Shows the selection and its commands. If nothing is selected, shows a pending paste or the
 * folder's item count.
 */
export function SelectionBar(props: SelectionBarProps) {
  const { folder, entries, timeline, chosen, commands, onMore, onClear } = props
  const { items, isCut } = useStore(clipboard)
  if (chosen.length === 0 && items.size > 0) {
    const refusal = commands.find(({ id }) => id === 'paste')?.refusal(chosen)
    return (
      <div className="sub on" role="toolbar" aria-label="Clipboard">
        <span className="grow cut">
          {countOf([...items.keys()])} {isCut ? 'to move' : 'to copy'}
          {refusal && `. ${refusal}`}
        </span>
        <button
          type="button"
          className="btn tiny"
          aria-disabled={!!refusal}
          onClick={() => paste(folder)}
        >
          <Icon name="move" small />
          {isCut ? 'Move here' : 'Copy here'}
        </button>
        <button
          type="button"
          className="btn icon tiny"
          aria-label={isCut ? 'Cancel move' : 'Cancel copy'}
          onClick={clearClipboard}
        >
          <Icon name="close" small />
        </button>
      </div>
    )
  }
  if (chosen.length === 0) {
    return (
      <div className="sub">
        {timeline ? (
          <TimelineBar timeline={timeline} />
        ) : (
          entries.length > 0 && `${plural(entries.length, 'item')} · ${totalOf(entries)}`
        )}
      </div>
    )
  }
  const files = filesOf(chosen)
  const total = (timeline?.count ?? entries.length).toLocaleString('en-US')
  const count =
    files.length > chosen.length
      ? countOf(files.map(({ path }) => path))
      : `${chosen.length.toLocaleString('en-US')} of ${total}`
  const shown = commands.filter(({ id, isPossible }) => SHOWN.includes(id) && isPossible(chosen))
  return (
    <div className="sub on" role="toolbar" aria-label="Selection">
      <span className="grow selected">
        <b>{count} selected</b> <span>{totalOf(chosen)}</span>
      </span>
      {shown.map((command) => (
        <button
          type="button"
          key={command.id}
          className={`btn tiny ${command.id}-command`}
          aria-label={command.shortTitle ?? command.title}
          onClick={() => command.run(chosen)}
        >
          <Icon name={command.icon} small />
          <span className="label">{command.shortTitle ?? command.title}</span>
        </button>
      ))}
      <button type="button" className="btn icon tiny" aria-label="More actions" onClick={onMore}>
        <Icon name="more" small />
      </button>
      <button
        type="button"
        className="btn icon tiny"
        aria-label="Clear selection"
        onClick={onClear}
      >
        <Icon name="close" small />
      </button>
    </div>
  )
}
