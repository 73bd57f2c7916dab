/** The editor for the folders that a user can access. */
import { useId, useState } from 'react'
import type { FolderEdit, Folders } from '../../../src/base/write-scope'
import { listFolder, parentOf } from '../api/drive'
import type { Role } from '../api/people'
import { ACCESS_NAMES } from '../people/terms'
import { changeOfHeld } from '../state/access'
import { useQuery } from '../state/use-query'
import { folderIn } from '../ui/folder-list'
import { Icon } from '../ui/icons'

/** One row of the folder editor. `path` is the text exactly as typed, and may be empty. */
export interface FolderLine {
  readonly path: string
  readonly isReadOnly: boolean
}

/** Converts a user's folder permissions to editor rows. */
export function linesOf({ paths, readOnlyPaths = [] }: Folders): FolderLine[] {
  return paths.map((path) => ({ path, isReadOnly: readOnlyPaths.includes(path) }))
}

/**
 * Converts editor rows to the folder fields of `setUser`. Empty rows are ignored, and a folder that
 * is listed twice is read-only if either row says so.
 */
export function foldersOf(lines: readonly FolderLine[]) {
  const pathsOf = (some: readonly FolderLine[]) => [
    ...new Set(some.filter(({ path }) => path.trim() !== '').map(({ path }) => folderIn(path))),
  ]
  return {
    paths: pathsOf(lines),
    readOnly: { paths: pathsOf(lines.filter(({ isReadOnly }) => isReadOnly)) },
  }
}

/** Returns the edits that turn one list of editor rows into another. */
export function editsBetween(
  before: readonly FolderLine[],
  after: readonly FolderLine[],
): FolderEdit[] {
  const held = new Map(before.map(({ path, isReadOnly }) => [path, isReadOnly]))
  const wanted = new Map<string, boolean>()
  for (const line of after.filter(({ path }) => path.trim() !== '')) {
    // Normalizing an untouched path would change a name that begins or ends with a space.
    const path = held.has(line.path) ? line.path : folderIn(line.path)
    wanted.set(path, line.isReadOnly || wanted.get(path) === true)
  }
  return [...new Set([...held.keys(), ...wanted.keys()])].flatMap((path): FolderEdit[] => {
    if (held.get(path) === wanted.get(path)) return []
    if (!wanted.has(path)) return [{ path, access: 'inherit' }]
    const access = wanted.get(path) ? 'read' : 'write'
    return held.has(path) ? changeOfHeld(path, access) : [{ path, access }]
  })
}

interface PersonFoldersProps {
  /** The accessible name of the whole editor. */
  label: string
  role: Role
  lines: readonly FolderLine[]
  /**
   * True for a new user. Each row then shows whether its folder exists, which helps to catch typos.
   */
  isNew?: boolean
  onChange(lines: FolderLine[]): void
}

/** Renders an editable list of a user's folders, each with read-only or write access. */
export function PersonFolders({ label, role, lines, isNew = false, onChange }: PersonFoldersProps) {
  if (role === 'admin') return <p className="muted">The whole drive</p>
  return (
    <fieldset className="person-folders" aria-label={label}>
      {lines.map((line, at) => (
        <Line
          // biome-ignore lint/suspicious/noArrayIndexKey: a line has no identity besides its position
          key={at}
          line={line}
          number={at + 1}
          isReader={role === 'reader'}
          isNew={isNew}
          onChange={(changed) => onChange(lines.map((each) => (each === line ? changed : each)))}
          onRemove={
            lines.length > 1 ? () => onChange(lines.filter((each) => each !== line)) : undefined
          }
        />
      ))}
      <button
        type="button"
        className="btn tiny"
        onClick={() => onChange([...lines, { path: '', isReadOnly: true }])}
      >
        <Icon name="plus" small />
        Add a folder
      </button>
    </fieldset>
  )
}

interface LineProps {
  line: FolderLine
  /** Row number, starting at 1. */
  number: number
  isReader: boolean
  isNew: boolean
  onChange(line: FolderLine): void
  /**
   * Removes the row. Undefined for the only remaining row, because a user needs at least one
   * folder.
   */
  onRemove: (() => void) | undefined
}

function Line({ line, number, isReader, isNew, onChange, onRemove }: LineProps) {
  const suggestionsId = useId()
  const [hasFocus, setFocus] = useState(false)
  return (
    <div className="line">
      <input
        aria-label={`Folder ${number}`}
        value={line.path}
        placeholder={number === 1 ? 'Their own folder' : '/Photos, or / for everything'}
        autoCapitalize="none"
        list={suggestionsId}
        onChange={({ target }) => onChange({ ...line, path: target.value })}
        onFocus={() => setFocus(true)}
        onBlur={() => setFocus(false)}
      />
      <datalist id={suggestionsId}>{hasFocus && <Suggestions typed={line.path} />}</datalist>
      <select
        aria-label={`Access to folder ${number}`}
        value={line.isReadOnly || isReader ? 'read' : 'write'}
        disabled={isReader}
        onChange={({ target }) => onChange({ ...line, isReadOnly: target.value === 'read' })}
      >
        <option value="write">{ACCESS_NAMES.write}</option>
        <option value="read">{ACCESS_NAMES.read}</option>
      </select>
      <button
        type="button"
        className="btn icon tiny"
        aria-label={`Remove folder ${number}`}
        disabled={onRemove === undefined}
        onClick={onRemove}
      >
        <Icon name="close" small />
      </button>
      {isNew && line.path.trim() !== '' && <Existence path={folderIn(line.path)} />}
    </div>
  )
}

function Existence({ path }: { path: string }) {
  const { value: siblings } = useQuery(() => firstFoldersIn(parentOf(path)), parentOf(path))
  if (siblings === undefined || path === '/') return null
  const similar = siblings.find((each) => each.toLowerCase() === path.toLowerCase())
  if (siblings.includes(path))
    return (
      <p className="caption">This folder already exists. They will have access to its files.</p>
    )
  if (similar !== undefined)
    return <p className="caption warn">This would be a new folder. Did you mean {similar}?</p>
  return <p className="caption">If this folder doesn’t exist, it will be created.</p>
}

/** Suggests the existing siblings of the path being typed, as autocomplete options. */
function Suggestions({ typed }: { typed: string }) {
  const parent = typed.endsWith('/') ? folderIn(typed) : parentOf(folderIn(typed))
  const { value: paths = [] } = useQuery(() => firstFoldersIn(parent), parent)
  return paths.map((path) => <option key={path} value={path} />)
}

/**
 * Returns the subfolders on the first page of a folder's listing. Later pages are skipped because a
 * folder can be arbitrarily large.
 */
async function firstFoldersIn(parent: string): Promise<string[]> {
  for await (const entries of listFolder(parent))
    return entries.filter(({ kind }) => kind === 'directory').map(({ path }) => path)
  return []
}
