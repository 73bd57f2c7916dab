/** State of the dialog that asks before a restore writes into a shared folder. */
import type { Detours, Namesakes } from '../api/versions'
import { Store } from './store'

export interface NamesakeQuestion extends Detours {
  /** Closes the dialog. Undefined cancels the restore. */
  answer(choice: Namesakes | undefined): void
}

export const namesakeQuestion = new Store<NamesakeQuestion | undefined>(undefined)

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
  namesakeQuestion.value?.answer(undefined)
  const choice = await new Promise<Namesakes | undefined>((resolve) => {
    const answer = (chosen: Namesakes | undefined) => {
      namesakeQuestion.set(undefined)
      resolve(chosen)
    }
    namesakeQuestion.set({ ...asked, answer })
  })
  return choice && (await restore(choice))
}

/** Returns the end of a toast that says where a restore went instead, or '' without a detour. */
export function detoursText({ detours: [first], detourCount }: Detours): string {
  if (first === undefined) return ''
  return `, using ${first.to} instead of ${first.path}${detourCount > 1 ? ' and other shared folders' : ''}`
}
