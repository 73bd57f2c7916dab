/** The dialog that lists which of several identical photos a command covers. */
import { type FormEvent, useState } from 'react'
import { type Entry, parentOf } from '../api/drive'
import { filesOf } from '../state/items'
import { copiesIn, otherCopiesOf } from '../state/photo-copies'
import type { Prompted } from '../state/prompt'
import { plural } from '../ui/format'
import { MessageBox } from '../ui/message-box'
import type { CopiesQuestion } from './copy-commands'

/** Maximum number of file names in one line of the dialog. */
const NAMES_MAX = 6

/** Returns the entries as one list for each folder. */
function byFolder(entries: readonly Entry[]): Entry[][] {
  const folders = new Map<string, Entry[]>()
  for (const entry of entries) {
    const siblings = folders.get(parentOf(entry.path)) ?? []
    folders.set(parentOf(entry.path), siblings)
    siblings.push(entry)
  }
  return [...folders.values()]
}

function namesIn(entries: readonly Entry[]): string {
  const names = filesOf(entries).map(({ name }) => name)
  const rest = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : ''
  return names.slice(0, NAMES_MAX).join(', ') + rest
}

/**
 * Lets the user choose the copies for a command. Delete starts with all that the user may delete.
 * Other commands take one copy of each photo, because the copies usually share their name.
 */
export default function CopiesBox(props: Prompted<CopiesQuestion, readonly Entry[]>) {
  const { command, tiles, answer } = props
  const coversAll = command.id === 'remove'
  const isSingle = tiles.length === 1
  const isRadio = isSingle && !coversAll
  const [lines] = useState(() => {
    if (isSingle) return copiesIn(tiles[0]!).map((copy) => [copy])
    const copies = tiles.flatMap((tile) => copiesIn(tile).slice(0, coversAll ? undefined : 1))
    // Two photos can have the same edited copy.
    return byFolder([...new Map(copies.map((copy) => [copy.path, copy])).values()])
  })
  const [checked, setChecked] = useState(() =>
    lines.filter((line) => command.isPossible(line)).slice(0, isRadio ? 1 : undefined),
  )
  const toggle = (line: Entry[]) => {
    const others = isRadio ? [] : checked.filter((each) => each !== line)
    setChecked(checked.includes(line) ? others : [...others, line])
  }
  const verb = command.shortTitle ?? command.title
  const title = `${verb}: which ${isRadio ? 'copy' : 'copies'}?`
  const unlisted = otherCopiesOf(
    coversAll || isSingle ? tiles.map(({ moreCopies = 0 }) => ({ moreCopies })) : tiles,
  )
  const count = plural(filesOf(checked.flat()).length, 'file')
  const run = (event: FormEvent) => {
    event.preventDefault()
    answer(checked.flat())
  }
  return (
    <MessageBox title={title} isOpen onClose={() => answer()}>
      <form className="copies-box" onSubmit={run}>
        <h2>{title}</h2>
        <p className="muted">
          {isSingle ? `“${tiles[0]!.name}” is` : 'Some of these photos are'} stored more than once.
          Only the selected files are affected.
        </p>
        <fieldset aria-label="Copies">
          {lines.map((line) => {
            const { path } = line[0]!
            const refusal = command.refusal(line)
            return (
              <label key={path}>
                <input
                  type={isRadio ? 'radio' : 'checkbox'}
                  name="copy"
                  checked={checked.includes(line)}
                  disabled={refusal !== undefined}
                  onChange={() => toggle(line)}
                />
                <span>
                  <b>{parentOf(path)}</b>
                  <span className="caption own-line">{namesIn(line)}</span>
                  {refusal && <span className="caption own-line warn">{refusal}</span>}
                </span>
              </label>
            )
          })}
        </fieldset>
        {unlisted && <p className="muted small">Not listed and not affected: {unlisted}.</p>}
        <div className="flex">
          <button
            type="submit"
            className={command.isDanger ? 'btn line danger' : 'btn main'}
            disabled={checked.length === 0}
          >
            {verb.includes(' ') ? `${verb} (${count})` : `${verb} ${count}`}
          </button>
          <button type="button" className="btn" onClick={() => answer()}>
            Cancel
          </button>
        </div>
      </form>
    </MessageBox>
  )
}
