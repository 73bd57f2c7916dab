/** The content of a row in the list view. */

import { createContext, type KeyboardEvent, useContext, useRef } from 'react'
import { type Entry, parentOf } from '../api/drive'
import { useThumbnail } from '../preview/use-thumbnail'
import { nameOf } from '../state/actions'
import { mayUse, person } from '../state/person'
import { place } from '../state/place'
import { starred } from '../state/stars'
import { useStore } from '../state/store'
import { Copies } from '../ui/copies'
import { formatBytes, formatExactTime, formatTime, plural } from '../ui/format'
import { Icon, kindOfFile } from '../ui/icons'
import { AccessMarks } from './access-marks'
import { Name } from './name'

export interface Renaming {
  /** Path of the entry that is being renamed. */
  readonly path: string | undefined
  end(entry: Entry, name: string | undefined): void
}

export const RenamingContext = createContext<Renaming>({ path: undefined, end: () => {} })

/**
 * Formats the number of items in a folder. Returns '' for a folder that only leads to the user's
 * own, because the node doesn't reveal its count.
 */
export function itemsOf({ path, entries }: Entry): string {
  return entries > 0 || mayUse(person.value, path) ? plural(entries, 'item') : ''
}

/**
 * Formats an entry's size for display. Falls back to the item count for folders without a known
 * size.
 */
export function sizeOf(entry: Entry): string {
  const { kind, sizeBytes, sizeIsPartial } = entry
  if (kind === 'symlink') return ''
  // Only folder listings include the total size of a folder.
  if (kind === 'directory' && sizeBytes === 0) {
    const items = itemsOf(entry)
    return items && entry.entries === 0 ? 'Empty' : items
  }
  return `${sizeIsPartial ? 'over ' : ''}${formatBytes(sizeBytes)}`
}

function underline(entry: Entry): string {
  const time = formatTime(entry.changedAt)
  const size = entry.kind === 'directory' ? itemsOf(entry) : sizeOf(entry)
  return size ? `${time} · ${size}` : time
}

/** Shows an entry's thumbnail, or an icon for its type if there is no thumbnail. */
export function Glyph({ entry }: { entry: Entry }) {
  const thumbnail = useThumbnail(entry)
  if (thumbnail === undefined) return <KindGlyph kind={entry.kind} name={entry.name} />
  return (
    <span className="glyph">
      <img {...thumbnail} alt="" />
    </span>
  )
}

/** Shows the icon for a folder, a symlink or a file's type. */
export function KindGlyph({ kind, name }: Pick<Entry, 'kind' | 'name'>) {
  const isFolder = kind === 'directory'
  return (
    <span className={isFolder ? 'glyph folder' : 'glyph'}>
      <Icon name={isFolder ? 'folder' : kind === 'file' ? kindOfFile(name) : 'share'} />
    </span>
  )
}

/**
 * Renders an entry's cells in the list view: icon, name, badges, modification time, size and
 * copies.
 */
export function Row({ entry }: { entry: Entry }) {
  const renaming = useContext(RenamingContext)
  const shown = useStore(place)
  const isStarred = useStore(starred).entries.some(({ path }) => path === entry.path)
  const folder = parentOf(entry.path)
  return (
    <>
      <Glyph entry={entry} />
      {renaming.path === entry.path ? (
        <RenameField entry={entry} end={renaming.end} />
      ) : (
        <div className="what">
          <Name name={entry.name} />
          {folder !== shown && (
            <span className="where" title={folder}>
              in {nameOf(folder)}
            </span>
          )}
          <span className="under">{underline(entry)}</span>
        </div>
      )}
      <span className="marks">
        <AccessMarks entry={entry} />
        {isStarred && (
          <span className="star" title="Starred">
            <Icon name="star" small />
          </span>
        )}
      </span>
      <span className="changed" title={formatExactTime(entry.changedAt)}>
        {formatTime(entry.changedAt)}
      </span>
      <span className="size">{sizeOf(entry)}</span>
      <span className="copies">{entry.placement && <Copies placement={entry.placement} />}</span>
    </>
  )
}

/**
 * Renders the inline field for renaming an entry. Enter or leaving the field saves the name, and
 * Escape cancels.
 */
export function RenameField({ entry, end }: { entry: Entry; end: Renaming['end'] }) {
  const isOver = useRef(false)
  const finish = (name: string | undefined) => {
    if (isOver.current) return
    isOver.current = true
    end(entry, name)
  }
  const onKeyDown = (event: KeyboardEvent<HTMLInputElement>) => {
    // Keep the list from handling the key as navigation or type-ahead.
    event.stopPropagation()
    if (event.key === 'Enter') finish(event.currentTarget.value.trim())
    else if (event.key === 'Escape') finish(undefined)
  }
  const select = (input: HTMLInputElement | null) => {
    if (input === null || document.activeElement === input) return
    const dot = entry.name.lastIndexOf('.')
    input.focus()
    input.setSelectionRange(0, entry.kind === 'file' && dot > 0 ? dot : entry.name.length)
  }
  return (
    <input
      ref={select}
      className="rename"
      aria-label={`New name for ${entry.name}`}
      defaultValue={entry.name}
      spellCheck={false}
      onKeyDown={onKeyDown}
      onPointerDown={(event) => event.stopPropagation()}
      onBlur={(event) => finish(event.currentTarget.value.trim())}
    />
  )
}
