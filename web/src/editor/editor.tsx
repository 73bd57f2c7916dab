/** The full-page text editor, loaded on demand. */
import { EditorView } from '@codemirror/view'
import { type KeyboardEvent, useEffect, useMemo, useRef, useState } from 'react'
import { Dialog } from 'react-aria-components/Dialog'
import { Modal, ModalOverlay } from 'react-aria-components/Modal'
import { ApiError } from '../api/rpc'
import { matchesKeys } from '../drive/commands'
import { DraftNotes } from '../drive/editing'
import { EncodingSelect, encodingName } from '../preview/encoding-select'
import { textKindOf } from '../preview/kinds'
import { RenderedText } from '../preview/text-preview'
import { nameOf, readErrorOf, report } from '../state/actions'
import { type EditTarget, edited } from '../state/editing'
import { guardLeaving } from '../state/leaving'
import { useStore } from '../state/store'
import { showToast } from '../state/toasts'
import { useBackCloses } from '../ui/back'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { TextEdit } from './edit'
import { lineEndingsOf } from './line-endings'
import { NewFile } from './new-file'
import { Differences, SaveNote, Warning } from './notes'
import '../styles/editor.css'

/** The edit of each target. The component is mounted again after a new login, and finds it here. */
const edits = new WeakMap<EditTarget, Promise<TextEdit>>()

/** Shows the editor for a file or a draft, or first asks for the name of a new file. */
export default function Editor({ target }: { target: EditTarget }) {
  const [open, setOpen] = useState<{ target: EditTarget; edit: TextEdit }>()
  useEffect(() => {
    if ('folder' in target) return
    const opening =
      edits.get(target) ??
      ('path' in target
        ? TextEdit.open(target.path)
        : TextEdit.resume(target.draftKey, target.movedTo))
    edits.set(target, opening)
    opening.then(
      (edit) => edited.value === target && setOpen({ target, edit }),
      (error) => {
        if (edited.value !== target) return
        edited.set(undefined)
        showToast(error instanceof ApiError ? readErrorOf(error) : 'The file couldn’t be opened.')
      },
    )
  }, [target])
  if ('folder' in target) return <NewFile {...target} />
  if (open?.target === target) return <OpenEditor edit={open.edit} />
  return (
    <MessageBox title="Opening the file" isOpen onClose={() => edited.set(undefined)}>
      <p className="editor-question">Opening the file…</p>
    </MessageBox>
  )
}

function OpenEditor({ edit }: { edit: TextEdit }) {
  const status = useStore(edit.status)
  const { path, isUnsaved, isSaving, problem } = status
  const [wanted, setWanted] = useState<'text' | 'preview' | 'differences'>('text')
  const [isAsking, setAsking] = useState(false)
  const theirs = problem?.kind === 'changed' ? problem.theirs : undefined
  const shown = wanted === 'differences' && theirs === undefined ? 'text' : wanted
  const toggle = (view: typeof wanted) => setWanted(shown === view ? 'text' : view)
  const file = useMemo(() => ({ path }), [path])
  const close = () => {
    edit.close()
    edited.set(undefined)
  }
  const askToClose = () => (isUnsaved ? setAsking(true) : close())
  const saveAndClose = async () => {
    setAsking(false)
    if (await edit.save()) close()
  }
  useBackCloses(!isAsking, askToClose)
  useEffect(() => {
    const flush = () => edit.flush()
    // Phones discard hidden pages without any other event.
    document.addEventListener('visibilitychange', flush)
    const keep = () => edit.keep()
    addEventListener('beforeunload', keep)
    const unguard = guardLeaving(() => edit.status.value.isUnsaved)
    // On the window, because a button that disappears takes the focus with it.
    const onKey = (event: globalThis.KeyboardEvent) => {
      if (!matchesKeys(event, 'Ctrl S')) return
      event.preventDefault()
      void edit.save()
    }
    addEventListener('keydown', onKey, { capture: true })
    return () => {
      flush()
      unguard()
      removeEventListener('beforeunload', keep)
      document.removeEventListener('visibilitychange', flush)
      removeEventListener('keydown', onKey, { capture: true })
    }
  }, [edit])
  // CodeMirror uses Escape first, to close its search panel or to collapse the selection.
  const onKeyDown = ({ key, nativeEvent }: KeyboardEvent) => {
    if (key === 'Escape' && !nativeEvent.defaultPrevented && !nativeEvent.isComposing) askToClose()
  }
  return (
    <ModalOverlay className="viewer-back" isOpen isKeyboardDismissDisabled>
      {/* biome-ignore lint/a11y/noStaticElementInteractions: it only catches keys from the dialog */}
      <div className="editor-keys" onKeyDown={onKeyDown}>
        <Modal className="viewer editor">
          <Dialog aria-label={`Edit ${nameOf(path)}`}>
            <header>
              <h2 className="cut">{nameOf(path)}</h2>
              <span className="grow" />
              {textKindOf(path) !== 'text' && (
                <button
                  type="button"
                  className="btn"
                  aria-pressed={shown === 'preview'}
                  onClick={() => toggle('preview')}
                >
                  Preview
                </button>
              )}
              <button
                type="button"
                className="btn main"
                aria-disabled={!isUnsaved || isSaving}
                onClick={() => edit.save()}
              >
                Save
              </button>
              <button type="button" className="btn icon" aria-label="Close" onClick={askToClose}>
                <Icon name="close" />
              </button>
            </header>
            {!isUnsaved && <DraftNotes of={{ path, id: edit.fileId }} except={edit.draftKey} />}
            {edit.state.readOnly && (
              <Warning>
                <b>This file can’t be edited as {encodingName(status.encoding)},</b> because saving
                would change some of its other bytes.
                {edit.canDecodeAgain && ' Choose another encoding below.'}
              </Warning>
            )}
            <SaveNote
              edit={edit}
              status={status}
              isComparing={shown === 'differences'}
              onCompare={() => toggle('differences')}
            />
            {shown === 'text' && <TextArea key={status.loads} edit={edit} />}
            {shown === 'preview' && (
              <div className="shown">
                <RenderedText file={file} text={edit.state.doc.toString()} />
              </div>
            )}
            {shown === 'differences' && theirs && <Differences edit={edit} theirs={theirs} />}
            <div className="editor-status caption">
              <span role="status">
                {isSaving ? 'Saving…' : isUnsaved ? 'Unsaved changes' : 'Saved'}
              </span>
              <span className="grow cut">{path}</span>
              <Encoding edit={edit} encoding={status.encoding} />
              <span>{lineEndingsOf(edit.state)}</span>
            </div>
          </Dialog>
        </Modal>
      </div>
      <MessageBox title="Save your changes?" isOpen={isAsking} onClose={() => setAsking(false)}>
        <div className="form editor-question">
          <h2 className="lead">Save your changes?</h2>
          <p>Your changes to “{nameOf(path)}” have not been saved.</p>
          <button type="button" className="btn main" onClick={saveAndClose}>
            Save and close
          </button>
          <button type="button" className="btn line" onClick={() => setAsking(false)}>
            Keep editing
          </button>
          <button type="button" className="btn danger" onClick={close}>
            Discard changes
          </button>
        </div>
      </MessageBox>
    </ModalOverlay>
  )
}

function TextArea({ edit }: { edit: TextEdit }) {
  const parent = useRef<HTMLDivElement>(null)
  useEffect(() => {
    const view: EditorView = new EditorView({
      parent: parent.current!,
      state: edit.state,
      scrollTo: EditorView.scrollIntoView(edit.state.selection.main, { y: 'center' }),
      dispatchTransactions: (transactions) => {
        view.update(transactions)
        edit.update(view.state)
      },
    })
    view.focus()
    return () => view.destroy()
  }, [edit])
  return <div ref={parent} className="editor-text" />
}

function Encoding({ edit, encoding }: { edit: TextEdit; encoding: string }) {
  if (!edit.canDecodeAgain) return <span>{encodingName(encoding)}</span>
  return (
    <EncodingSelect encoding={encoding} onChange={(next) => edit.decodeAgain(next).catch(report)} />
  )
}
