/**
 * Ends the public access to a folder just before it is removed. Below feature level 5, no command
 * can change a policy in the trash, so every member would keep serving the folder's files.
 */

import type { AbortOptions } from '../../base/index.js'
import type { Place, Remove } from '../../wire/state/types.js'
import type { Command } from '../commands/index.js'
import { privateCounterpart } from '../contents/index.js'
import {
  entryIn,
  folderPolicy,
  isInScope,
  pathAt,
  removedPublicEntries,
  statEntry,
} from '../namespace/index.js'
import type { CallerOptions, View } from '../state-machine/index.js'
import { mayWrite } from '../users/index.js'

/** The feature level from which the leader withdraws folders in the trash. */
const LEVEL = 5

interface Client {
  read(options: AbortOptions): Promise<View>
  execute(command: Command, options: AbortOptions): Promise<unknown>
}

type Removal = Extract<Command, { type: 'remove' | 'expire' }>

/** Checks whether a command may move a folder to the trash, where it would stay public. */
export function needsEarlyWithdrawal(command: Command, level: number): command is Removal {
  if (level >= LEVEL) return false
  return command.type === 'expire' || (command.type === 'remove' && command.recursive)
}

/**
 * Makes everything private that a command removes, unless its caller or expected version will be
 * refused.
 */
export async function withdrawEarly(
  metadata: Client,
  command: Removal,
  { caller, signal }: AbortOptions & CallerOptions,
): Promise<void> {
  const view = await metadata.read({ signal })
  if (command.type === 'remove' && !isExpected(view, command)) return
  const places =
    command.type === 'remove'
      ? [command.place]
      : command.entries.map(({ directoryId, name }) => ({ directoryId, names: [name] }))
  const removed = places
    .flatMap((place) => pathAt(view, place) ?? [])
    .filter((path) => path !== '/' && mayWrite(view, caller, path, 0))
  const isRemoved = (directoryId: number) => {
    const path = pathAt(view, { directoryId, names: [] })
    return path !== undefined && isInScope(removed, path)
  }
  const withdraw = (place: Place, name: string) => {
    const policy = privateCounterpart(view, name)
    return metadata.execute({ type: 'applyPolicy', place, policy }, { signal })
  }
  for await (const { directoryId, names } of removedPublicEntries(view, { signal }, isRemoved)) {
    if (names.length === 0)
      await withdraw({ directoryId, names }, folderPolicy(view, directoryId).policy)
    for (const name of names) {
      const policy = entryIn(view, directoryId, name)?.policy
      if (policy !== undefined) await withdraw({ directoryId, names: [name] }, policy)
    }
  }
}

function isExpected(view: View, { place, expected }: Remove): boolean {
  try {
    return expected === undefined || statEntry(view, place).version === expected
  } catch {
    // The command reports what is wrong with the place.
    return false
  }
}
