/** The dialogs in which an operation asks a question. */
import { Suspense } from 'react'
import { namesakePrompt } from '../state/namesakes'
import { cancelPrompt } from '../state/prompt'
import { folderPrompt, namePrompt } from '../state/relocate'
import { useStore } from '../state/store'
import { dialogOnDemand } from '../ui/on-demand'
import { copiesPrompt } from './copy-commands'
import { NamesakeBox } from './namesake-box'

const CopiesBox = dialogOnDemand(() => import('./copies-box'), cancelPrompt)
const FolderPicker = dialogOnDemand(() => import('./folder-picker'), cancelPrompt)
const NameClashBox = dialogOnDemand(() => import('./name-clash-box'), cancelPrompt)

/** Shows the open question, if there is one. */
export function Prompts() {
  const copies = useStore(copiesPrompt)
  const relocation = useStore(folderPrompt)
  const names = useStore(namePrompt)
  const namesakes = useStore(namesakePrompt)
  return (
    <Suspense>
      {copies && <CopiesBox {...copies} />}
      {relocation && <FolderPicker relocation={relocation} onChoose={relocation.answer} />}
      {names && <NameClashBox {...names} />}
      {namesakes && <NamesakeBox {...namesakes} />}
    </Suspense>
  )
}
