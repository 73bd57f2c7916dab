/** The dialogs of a move or copy, which are loaded on demand. */
import { choosing, nameQuestion } from '../state/relocate'
import { useStore } from '../state/store'
import { FolderPicker } from './folder-picker'
import { NameClashBox } from './name-clash-box'
import '../styles/relocate.css'

/** Shows the question about existing names or the folder picker, whichever is open. */
export default function RelocateDialogs() {
  const relocation = useStore(choosing)
  const question = useStore(nameQuestion)
  if (question !== undefined) return <NameClashBox question={question} />
  return relocation && <FolderPicker relocation={relocation} />
}
