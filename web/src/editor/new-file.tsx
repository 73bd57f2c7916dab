/** The dialog that names and creates a text file. */
import { type FormEvent, useRef, useState } from 'react'
import { joinPath } from '../api/drive'
import { ApiError, apiErrorOf } from '../api/rpc'
import { textKindOf } from '../preview/kinds'
import { nextName, sentenceOf } from '../state/actions'
import { edited } from '../state/editing'
import { folderStore, readFolder } from '../state/folders'
import { person } from '../state/person'
import { MessageBox } from '../ui/message-box'
import { statFile, withTimeout, writeFile } from './stored-file'

function selectStem(input: HTMLInputElement | null): void {
  input?.setSelectionRange(0, input.value.lastIndexOf('.'))
}

/** Asks for a name, creates an empty file unless that name exists, and opens it in the editor. */
export function NewFile({ folder, extension }: { folder: string; extension: string }) {
  const [error, setError] = useState<string>()
  const [isBusy, setBusy] = useState(false)
  /** The path of an earlier attempt, which may have succeeded although its response was lost. */
  const attempted = useRef<string>(undefined)
  const title = extension === '.md' ? 'New note' : 'New text file'
  let suggested = title + extension
  const { entries } = folderStore(folder).value
  while (entries.some(({ name }) => name === suggested)) suggested = nextName(suggested)

  const create = async (name: string, signal: AbortSignal) => {
    if (/^\.{0,2}$|\//.test(name))
      throw new ApiError('invalid_argument', 'enter a name without a slash')
    const isComplete = name.includes('.') && textKindOf(name) !== undefined
    const path = joinPath(folder, isComplete ? name : name + extension)
    const existing = await statFile(path, signal)
    const isOwn = path === attempted.current && existing?.sizeBytes === 0
    if (existing && !isOwn) throw ApiError.nameTaken()
    attempted.current = path
    const options = { version: 0, user: person.value.user, signal }
    if (!existing) await writeFile(path, new Uint8Array(), options)
    return path
  }
  const submit = async (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    if (isBusy) return
    const name = `${new FormData(event.currentTarget).get('name')}`.trim()
    const target = edited.value
    setBusy(true)
    try {
      const path = await withTimeout((signal) => create(name, signal))
      void readFolder(folder)
      if (edited.value === target) edited.set({ path })
    } catch (thrown) {
      setError(sentenceOf(apiErrorOf(thrown)))
      setBusy(false)
    }
  }
  return (
    <MessageBox title={title} isOpen onClose={() => edited.set(undefined)}>
      <form className="form editor-question" onSubmit={submit}>
        <h2 className="lead">{title}</h2>
        <label>
          Name
          <input
            ref={selectStem}
            name="name"
            defaultValue={suggested}
            autoComplete="off"
            // biome-ignore lint/a11y/noAutofocus: it is the dialog's only field
            autoFocus
            required
          />
        </label>
        {error !== undefined && (
          <p className="bad" role="alert">
            {error}
          </p>
        )}
        <button type="submit" className="btn main" aria-disabled={isBusy}>
          Create
        </button>
      </form>
    </MessageBox>
  )
}
