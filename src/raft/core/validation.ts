/**
 * Finds messages that no correct member sends, and that would break an invariant of this node. The
 * codec checks only what it can see in a message alone.
 */
import { DpsError } from '../../base/index.js'
import { changeConfiguration } from './configuration.js'
import type { RaftState } from './node-state.js'
import type { Message } from './types.js'

/** Terms and indexes from other members stay below this, so that counting on keeps them exact. */
const NUMBER_MAX = 2 ** 52
/** More elections than any member can miss. One wrong message must not use up all terms. */
const TERM_JUMP_MAX = 2 ** 32

/** @returns what is wrong with the message; undefined if it may be handled */
export function defectOf(state: RaftState, message: Message): string | undefined {
  const { from, term } = message
  if (from === state.id) return 'it has this node as its sender'
  if (term > Math.min(NUMBER_MAX, state.term + TERM_JUMP_MAX)) return `term ${term} is too high`
  if (message.type === 'snapshot' && message.snapshot.index > NUMBER_MAX) {
    return `index ${message.snapshot.index} is too high`
  }
  return undefined
}

/**
 * Checks the changes of members that the log would contain after an append that continues it.
 *
 * @returns as `defectOf`
 */
export function defectOfChanges(
  { log, tracker }: RaftState,
  { entries, commit }: Message & { type: 'append' },
): string | undefined {
  if (!entries.some(({ kind }) => kind === 'config')) return undefined
  const first = log.firstNew(entries)
  if (first === -1) return undefined
  const kept = log.unappliedConfigurations.filter(({ index }) => index < entries[first]!.index)
  const changes = [...kept, ...entries.slice(first)].filter((entry) => entry.kind === 'config')
  if ((changes.at(-2)?.index ?? 0) > Math.max(commit, log.committed)) {
    return 'it starts a change of members before the previous one is committed'
  }
  let { configuration } = tracker
  try {
    for (const { change } of changes) configuration = changeConfiguration(configuration, change)
  } catch (error) {
    if (error instanceof DpsError) return `it has an impossible change of members: ${error.message}`
    throw error
  }
  return undefined
}
