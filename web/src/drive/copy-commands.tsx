/** Makes the file commands ask which copies they cover, if a tile stands for identical photos. */
import { lazy, Suspense } from 'react'
import type { Entry } from '../api/drive'
import { Store, useStore } from '../state/store'
import type { Command } from './commands'

const CopiesBox = lazy(() => import('./copies-box'))

/** A command that waits for the user to confirm its files. */
interface CopiesQuestion {
  readonly command: Command
  readonly tiles: readonly Entry[]
}

const copiesQuestion = new Store<CopiesQuestion | undefined>(undefined)

/** The commands that don't ask, because they change no file or report their files themselves. */
const IMMEDIATE = ['open', 'details', 'download', 'share', 'star', 'unstar', 'rename']

/** Returns the commands, changed so that they ask first if a selected tile has identical copies. */
export function askingAboutCopies(commands: readonly Command[]): Command[] {
  return commands.map((command) => {
    if (IMMEDIATE.includes(command.id)) return command
    const run = (tiles: readonly Entry[]) =>
      tiles.some(({ copies }) => copies)
        ? copiesQuestion.set({ command, tiles })
        : command.run(tiles)
    return { ...command, run }
  })
}

/** Shows the dialog for {@link copiesQuestion}, if there is one. */
export function CopiesDialog() {
  const question = useStore(copiesQuestion)
  const close = () => copiesQuestion.set(undefined)
  return (
    <Suspense fallback={null}>{question && <CopiesBox {...question} onClose={close} />}</Suspense>
  )
}
