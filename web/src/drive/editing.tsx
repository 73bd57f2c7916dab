/** The entrances to the text editor. */
import { Suspense } from 'react'
import type { Entry } from '../api/drive'
import { nameOf } from '../state/actions'
import { drafts, removeDraft } from '../state/drafts'
import { edited } from '../state/editing'
import { person } from '../state/person'
import { useStore } from '../state/store'
import { Icon } from '../ui/icons'
import { dialogOnDemand } from '../ui/on-demand'

const Editor = dialogOnDemand(
  () => import('../editor/editor'),
  () => edited.set(undefined),
)

/** Shows the editor while a file is open in it. */
export function Editing() {
  const target = useStore(edited)
  return <Suspense>{target && <Editor target={target} />}</Suspense>
}

/** Lists the unsaved texts in this browser, or only those of one file, and offers to reopen them. */
export function DraftNotes({ of, except }: { of?: Pick<Entry, 'path'>; except?: string }) {
  const all = useStore(drafts).filter(({ user }) => user === person.value.user)
  if (useStore(edited) && !of) return null
  const discard = (key: string, path: string) => {
    if (confirm(`Discard your unsaved changes to “${nameOf(path)}”?`)) removeDraft(key)
  }
  return all
    .filter(({ key, path }) => !of || (of.path === path && key !== except))
    .map(({ key, path }) => (
      <div key={key} className="note offer" role="status">
        <Icon name="rename" small />
        <p className="grow">
          This browser has unsaved changes to <b title={path}>{nameOf(path)}</b>.
        </p>
        <span className="buttons">
          <button type="button" className="btn tiny" onClick={() => discard(key, path)}>
            Discard
          </button>
          <button
            type="button"
            className="btn tiny line"
            onClick={() => edited.set({ draftKey: key })}
          >
            Continue editing
          </button>
        </span>
      </div>
    ))
}
