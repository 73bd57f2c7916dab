/** The dialog in which the user chooses the destination of a move or copy. */
import { type FormEvent, Fragment, useEffect, useMemo, useRef, useState } from 'react'
import { ListBox, ListBoxItem } from 'react-aria-components/ListBox'
import { searchMatcher } from '../../../src/base/name-matcher'
import { WriteScope } from '../../../src/base/write-scope'
import { joinPath, makeFolder, parentOf } from '../api/drive'
import type { Person } from '../api/people'
import { apiErrorOf } from '../api/rpc'
import { nameOf, readErrorOf, sentenceOf, whatOf } from '../state/actions'
import { folderStore, readFolder } from '../state/folders'
import { changeableFolders, mayChange, person, refusalToChange } from '../state/person'
import { pathWithAncestors } from '../state/place'
import { type Relocation, refusalToNest } from '../state/relocate'
import { sharing } from '../state/sharing'
import { useStore } from '../state/store'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { AccessMarks } from './access-marks'
import { KindGlyph } from './row'
import { byName } from './sorting'
import '../styles/relocate.css'

/** Maximum number of folders in the list. The others are found with the filter. */
const SHOWN_MAX = 200
/** Number of folders from which the filter is offered. */
const FILTER_FROM = 12

/** Returns the folder to show first: the entries' own, unless the user can't write there. */
function firstFolder(who: Person, { items }: Relocation): string {
  const own = parentOf(items[0]!.path)
  return mayChange(who, own) ? own : (changeableFolders(who)[0] ?? '/')
}

/** Explains why the entries can't go into a folder. Returns undefined if they can. */
function refusalOf(who: Person, relocation: Relocation, folder: string): string | undefined {
  const { verb, items } = relocation
  const isThere = verb === 'move' && items.every(({ path }) => parentOf(path) === folder)
  if (isThere) return `Already in “${nameOf(folder)}”. Choose another folder.`
  return refusalToNest(relocation, folder) ?? refusalToChange(who, folder)
}

interface FolderPickerProps {
  relocation: Relocation
  /** Called without a folder if the user cancels. */
  onChoose(folder?: string): void
}

/** Lets the user browse to a folder or create one. */
export default function FolderPicker({ relocation, onChoose }: FolderPickerProps) {
  const { verb, items } = relocation
  const who = useStore(person)
  const [folder, setFolder] = useState(() => firstFolder(who, relocation))
  const [isNaming, setNaming] = useState(false)
  const { error } = useStore(folderStore(folder))
  const label = verb === 'move' ? 'Move' : 'Copy'
  const title = useMemo(() => `${label} ${whatOf(items.map(({ path }) => path))}`, [label, items])
  const refusal = error ? readErrorOf(error) : refusalOf(who, relocation, folder)
  const shortcuts = changeableFolders(who)
  const shared = useStore(sharing)
  const sharedAbove = pathWithAncestors(folder).findLast((path) => shared.has(path))
  const close = () => onChoose()
  const open = (path: string) => {
    setNaming(false)
    setFolder(path)
  }
  const confirm = () => {
    if (refusal === undefined) onChoose(folder)
  }
  return (
    <MessageBox title={title} isOpen onClose={close}>
      <div className="relocate">
        <h2>{title}</h2>
        {!shortcuts.includes('/') && (
          <nav className="shortcuts" aria-label="Your folders">
            <span className="caption">Your folders</span>
            {shortcuts.map((path) => (
              <button key={path} type="button" className="btn tiny line" onClick={() => open(path)}>
                <span className="cut">{path}</span>
              </button>
            ))}
          </nav>
        )}
        <nav className="trail" aria-label="Destination">
          {pathWithAncestors(folder).map((path) => (
            <Fragment key={path}>
              {path !== '/' && <Icon name="right" small />}
              <button
                type="button"
                className="btn tiny"
                aria-current={path === folder ? 'location' : undefined}
                onClick={() => open(path)}
              >
                <span className="cut">{nameOf(path)}</span>
              </button>
            </Fragment>
          ))}
        </nav>
        <Subfolders key={folder} folder={folder} relocation={relocation} onOpen={open} />
        {isNaming && <NewFolder folder={folder} onCreated={open} />}
        <p className="small muted" role="status">
          {refusal ?? (sharedAbove && `“${nameOf(sharedAbove)}” is a shared folder.`)}
        </p>
        <footer>
          {error === undefined && mayChange(who, folder) && !isNaming && (
            <button type="button" className="btn line at-start" onClick={() => setNaming(true)}>
              <Icon name="plus" small />
              New folder
            </button>
          )}
          <button type="button" className="btn" onClick={close}>
            Cancel
          </button>
          <button
            type="button"
            className="btn main"
            aria-disabled={refusal !== undefined}
            onClick={confirm}
          >
            {label} here
          </button>
        </footer>
      </div>
    </MessageBox>
  )
}

interface SubfoldersProps {
  folder: string
  relocation: Relocation
  onOpen(path: string): void
}

/** Lists a folder's subfolders. Those that lead to no possible destination are disabled. */
function Subfolders({ folder, relocation, onOpen }: SubfoldersProps) {
  const { entries, isComplete, error } = useStore(folderStore(folder))
  const writable = new WriteScope(useStore(person))
  const [filter, setFilter] = useState('')
  useEffect(() => {
    if (!folderStore(folder).value.isComplete) void readFolder(folder)
  }, [folder])
  const all = useMemo(
    () => entries.filter(({ kind }) => kind === 'directory').sort(byName),
    [entries],
  )
  const found = useMemo(() => {
    if (filter.trim() === '') return all
    const matches = searchMatcher(filter)
    return all.filter(({ name }) => matches(name, () => ''))
  }, [all, filter])
  const selected = useMemo(() => new Set(relocation.items.map(({ path }) => path)), [relocation])
  const emptyText = all.length > 0 ? 'No folder matches' : 'No folders in here'
  return (
    // The second click of a double click would open a row of the folder that the first one opened.
    <div
      className="subfolders"
      onClickCapture={(event) => event.detail > 1 && event.stopPropagation()}
    >
      {all.length >= FILTER_FROM && (
        <input
          type="search"
          aria-label="Filter folders"
          placeholder="Filter folders"
          value={filter}
          onChange={({ target }) => setFilter(target.value)}
        />
      )}
      <ListBox
        aria-label={`Folders in ${nameOf(folder)}`}
        autoFocus
        escapeKeyBehavior="none"
        onAction={(path) => onOpen(String(path))}
        renderEmptyState={() => (error ? 'Not available' : isComplete ? emptyText : 'Loading…')}
      >
        {found.slice(0, SHOWN_MAX).map((entry) => {
          const { path, name } = entry
          const reason = selected.has(path) ? 'Selected' : !writable.leadsTo(path) && 'Read-only'
          return (
            <ListBoxItem key={path} id={path} textValue={name} isDisabled={reason !== false}>
              <KindGlyph kind="directory" name={name} />
              <span className="cut" title={name}>
                {name}
              </span>
              <AccessMarks entry={entry} />
              <span className="caption">{reason || <Icon name="right" small />}</span>
            </ListBoxItem>
          )
        })}
      </ListBox>
      {found.length > SHOWN_MAX && (
        <p className="caption">
          Showing {SHOWN_MAX} of {found.length.toLocaleString('en-US')} folders. Use the filter to
          find the others.
        </p>
      )}
    </div>
  )
}

/** Asks for a name, and creates that folder inside `folder`. */
function NewFolder({ folder, onCreated }: { folder: string; onCreated(path: string): void }) {
  const input = useRef<HTMLInputElement>(null)
  const [problem, setProblem] = useState<string>()
  useEffect(() => input.current?.focus(), [])
  const create = (event: FormEvent) => {
    event.preventDefault()
    const name = input.current!.value.trim()
    if (name === '') return setProblem('Enter a name for the folder.')
    if (name.includes('/')) return setProblem('A name can’t contain a slash.')
    const path = joinPath(folder, name)
    makeFolder(path).then(
      () => onCreated(path),
      (error) => setProblem(sentenceOf(apiErrorOf(error))),
    )
  }
  return (
    <form className="new-folder" onSubmit={create}>
      <input ref={input} aria-label="Folder name" placeholder="Folder name" spellCheck={false} />
      <button type="submit" className="btn line">
        Create
      </button>
      {problem && (
        <p className="note warn" role="alert">
          {problem}
        </p>
      )}
    </form>
  )
}
