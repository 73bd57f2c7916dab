/** The entrances to the text editor. */
import { Suspense } from 'react'
import { nameOf } from '../state/actions'
import { drafts, removeDraft } from '../state/drafts'
import { edited } from '../state/editing'
import { person } from '../state/person'
import { useStore } from '../state/store'
import { formatExactTime, formatTimeInSentence } from '../ui/format'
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
export function DraftNotes({
  of,
  except,
}: {
  of?: { path: string; id: number | undefined }
  except?: string
}) {
  const all = useStore(drafts).filter(({ user }) => user === person.value.user)
  if (useStore(edited) && !of) return null
  const discard = (key: string, path: string) => {
    if (confirm(`Discard your unsaved changes to “${nameOf(path)}”?`)) removeDraft(key)
  }
  return all
    .filter(({ path, id }) => !of || of.path === path || (id !== undefined && of.id === id))
    .filter(({ key }) => key !== except)
    .map(({ key, path, keptAt }) => (
      <div key={key} className="note offer" role="status">
        <Icon name="rename" small />
        <p className="grow">
          This browser has unsaved changes to{' '}
          <b title={of?.path ?? path}>{nameOf(of?.path ?? path)}</b> (
          <span title={formatExactTime(keptAt)}>{formatTimeInSentence(keptAt)}</span>).
        </p>
        <span className="buttons">
          <button type="button" className="btn tiny" onClick={() => discard(key, of?.path ?? path)}>
            Discard
          </button>
          <button
            type="button"
            className="btn tiny line"
            onClick={() => edited.set({ draftKey: key, movedTo: of?.path })}
          >
            Continue editing
          </button>
        </span>
      </div>
    ))
}
