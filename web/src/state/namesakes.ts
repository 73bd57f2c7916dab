/** State of the dialog that asks before a restore writes into a shared folder. */
import type { Detours, Namesakes } from '../api/versions'
import { Prompt } from './prompt'

/** Asks where a restore should go. */
export const namesakePrompt = new Prompt<Detours, Namesakes>()

/**
 * Runs a restore. If it leads into a shared folder that is not the original one, the user first
 * chooses where it goes.
 *
 * @returns the restore's result, or undefined if the user has cancelled it
 */
export async function restoreWithChoice<T extends Detours>(
  restore: (namesakes: Namesakes) => Promise<T>,
): Promise<T | undefined> {
  const asked = await restore('ask')
  if (asked.detourCount === 0) return asked
  const choice = await namesakePrompt.ask(asked)
  return choice && (await restore(choice))
}

/** Returns the end of a toast that says where a restore went instead, or '' without a detour. */
export function detoursText({ detours: [first], detourCount }: Detours): string {
  if (first === undefined) return ''
  return `, using ${first.to} instead of ${first.path}${detourCount > 1 ? ' and other shared items' : ''}`
}
