import { commandIn, formOfNewMachine, howToGetProgram, needsClone } from '../../base/index.js'
import type { CommandContext } from './context.js'

/** Prints the command to run on an invited machine, and how to install the program there. */
export function noteNewMachine(context: CommandContext, action: string, words: string): void {
  const form = context.commandForm
  const where = needsClone(form) ? ' in a clone of dps-node,' : ''
  context.noteAsIs(
    `on the other machine,${where} ${action}: ${commandIn(formOfNewMachine(form), words)}`,
  )
  context.noteAsIs(howToGetProgram(form).join(': '))
}
