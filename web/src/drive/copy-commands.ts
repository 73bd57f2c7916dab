/** Makes the file commands ask which copies they cover, if a tile stands for identical photos. */
import type { Entry } from '../api/drive'
import { Prompt } from '../state/prompt'
import type { Command } from './commands'

/** A command that waits for the user to confirm its files. */
export interface CopiesQuestion {
  readonly command: Command
  readonly tiles: readonly Entry[]
}

/** Asks which copies a command covers. */
export const copiesPrompt = new Prompt<CopiesQuestion, readonly Entry[]>()

/** The commands that don't ask, because they change no file or report their files themselves. */
const IMMEDIATE = ['open', 'details', 'download', 'share', 'star', 'unstar', 'rename']

/** Returns the commands, changed so that they ask first if a selected tile has identical copies. */
export function askingAboutCopies(commands: readonly Command[]): Command[] {
  return commands.map((command) => {
    if (IMMEDIATE.includes(command.id)) return command
    const run = async (tiles: readonly Entry[]) => {
      const hasCopies = tiles.some(({ copies }) => copies)
      const chosen = hasCopies ? await copiesPrompt.ask({ command, tiles }) : tiles
      if (chosen !== undefined) command.run(chosen)
    }
    return { ...command, run }
  })
}
