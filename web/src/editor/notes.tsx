/** The editor's messages about a failed save, each with a way to keep the text. */
import type { ReactNode } from 'react'
import { ApiError } from '../api/rpc'
import { encodingName } from '../preview/encoding-select'
import { MarkedText } from '../preview/marked-text'
import { nameOf, sentenceOf } from '../state/actions'
import { useQuery } from '../state/use-query'
import { decodeText } from '../text/decode'
import { Icon } from '../ui/icons'
import type { EditStatus, TextEdit } from './edit'
import { readContent, type StoredFile } from './stored-file'

type Action = readonly [label: string, run: () => unknown]

/** Shows a warning with buttons, of which the last is the recommended one. */
export function Warning({ actions = [], children }: { actions?: Action[]; children: ReactNode }) {
  return (
    <div className="note offer warn" role="alert">
      <Icon name="alert" small />
      <p className="grow">{children}</p>
      <span className="buttons">
        {actions.map(([label, run], at) => (
          <button
            key={label}
            type="button"
            className={at === actions.length - 1 ? 'btn tiny line' : 'btn tiny'}
            onClick={run}
          >
            {label}
          </button>
        ))}
      </span>
    </div>
  )
}

function download(edit: TextEdit): void {
  const href = URL.createObjectURL(edit.toBlob())
  const name = nameOf(edit.status.value.path)
  Object.assign(document.createElement('a'), { href, download: name }).click()
  setTimeout(() => URL.revokeObjectURL(href), 60_000)
}

interface SaveNoteProps {
  edit: TextEdit
  status: EditStatus
  isComparing: boolean
  onCompare(): void
}

/** Explains why the last save failed, or that the browser can't keep a draft. */
export function SaveNote({ edit, status, isComparing, onCompare }: SaveNoteProps) {
  const { problem, isKept, encoding } = status
  const toDownload: Action = ['Download', () => download(edit)]
  const saveNew = () => edit.save({ asNewFile: true })
  const kept = isKept
    ? 'Your text is kept in this browser.'
    : 'This browser has no space to keep your text, so don’t leave the page before you have saved it.'
  switch (problem?.kind) {
    case 'changed':
      return (
        <Warning
          actions={[
            [isComparing ? 'Back to my text' : 'Compare', onCompare],
            ['Save as a copy', saveNew],
          ]}
        >
          <b>Not saved, because the file has changed since you opened it.</b> Save your text as a
          copy to keep both.
        </Warning>
      )
    case 'gone':
      return (
        <Warning actions={[toDownload, ['Save as a new file', saveNew]]}>
          <b>Not saved, because the file has been deleted or moved.</b> {kept}
        </Warning>
      )
    case 'unsupported':
      return (
        <Warning actions={[['Save as UTF-8', () => edit.saveAsUtf8()]]}>
          <b>
            Not saved, because {encodingName(encoding)} can’t store “{problem.character}”.
          </b>{' '}
          Remove that character, or convert the file.
        </Warning>
      )
    case 'failed':
      return (
        <Warning actions={[toDownload, ['Try again', () => edit.save()]]}>
          <b>{sentenceOf(problem.error)}</b> {kept}
        </Warning>
      )
    default:
      return !isKept && <Warning actions={[toDownload]}>{kept}</Warning>
  }
}

/** Shows the stored file beside the edited text, and highlights the lines that differ. */
export function Differences({ edit, theirs }: { edit: TextEdit; theirs: StoredFile }) {
  const { value: stored, error } = useQuery(async (signal) => {
    const file = await edit.locate(signal)
    if (!file) throw new ApiError('not_found', 'this file has been moved or deleted')
    const decoded = await decodeText(await readContent(file, signal))
    return (decoded?.text ?? 'This is not a text file.').split(/\r\n?|\n/)
  }, theirs.cid)
  const own = edit.state.doc.toJSON()
  return (
    <div className="differences">
      <h3>In the drive</h3>
      {stored ? <MarkedText lines={stored} others={[own]} /> : <p>{error}</p>}
      <h3>Your text</h3>
      <MarkedText lines={own} others={stored ? [stored] : []} />
    </div>
  )
}
