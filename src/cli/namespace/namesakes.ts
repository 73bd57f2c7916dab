/** Asks about, and reports, the shared folders that a restore avoids. */

import type { Namesakes, RestoreDetour } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'
import { count, shown } from '../output/format.js'
import { answerTo, isInteractive } from '../questions.js'

type DetourPaths = Pick<RestoreDetour, 'path' | 'to'> & { isFile?: boolean }

/**
 * Runs a restore, and says where it went if it has avoided a shared folder. On a terminal, it first
 * lets the person choose, unless they have passed `--into-shared`.
 *
 * @param detoursOf returns the detours that a response lists, and their total number
 * @throws CANCELLED if the person declines both choices
 */
export async function restoreWithChoice<T>(
  context: CommandContext,
  { intoShared }: { intoShared?: boolean },
  restore: (namesakes: Namesakes) => Promise<T>,
  detoursOf: (response: T) => { detours: readonly DetourPaths[]; detourCount?: number },
): Promise<T> {
  const report = (response: T, textOf: (detour: DetourPaths) => string) => {
    const { detours, detourCount = detours.length } = detoursOf(response)
    for (const detour of detours) context.noteAsIs(textOf(detour))
    const more = detourCount - detours.length
    if (more > 0) context.noteAsIs(`the same applies to ${count(more, 'other path')}`)
    return detourCount
  }
  let choice: Namesakes = intoShared ? 'use' : 'avoid'
  if (!intoShared && isInteractive(context)) {
    const asked = await restore('ask')
    if (report(asked, offerText) === 0) return asked
    const hasFiles = detoursOf(asked).detours.some(({ isFile }) => isFile)
    const where = hasFiles ? 'under the shared name' : 'into the shared folder'
    const answer = await answerTo(context, `restore ${where} instead? [y/N/q] `)
    if (/^q/i.test(answer)) throw new DpsError('CANCELLED', 'nothing was changed')
    choice = /^y(es)?$/i.test(answer) ? 'use' : 'avoid'
  }
  const response = await restore(choice)
  report(response, detourText)
  return response
}

function reasonOf({ path, isFile }: DetourPaths): string {
  return `${shown(path)} is not the original ${isFile ? 'file' : 'folder'}, and other people can read it`
}

function offerText(detour: DetourPaths): string {
  const instead = detour.to === '' ? 'it will be skipped' : `${shown(detour.to)} will be used`
  return `${reasonOf(detour)}, so ${instead}`
}

/** Describes a detour that a restore has taken. */
export function detourText(detour: DetourPaths): string {
  const instead = detour.to === '' ? 'it was skipped' : `${shown(detour.to)} was used instead`
  return `${reasonOf(detour)}, so ${instead} (--into-shared overrides this)`
}
