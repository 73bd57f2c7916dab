/**
 * Detects messages that no correct member would send and that would break this node's invariants.
 * The codec can only check each message in isolation.
 */
import { DpsError } from '../../base/index.js'
import { changeConfiguration } from './configuration.js'
import type { RaftState } from './node-state.js'
import type { Message } from './types.js'

/**
 * Upper limit for terms and indexes from other members, which leaves room to increment them without
 * losing precision.
 */
const NUMBER_MAX = 2 ** 52
/**
 * Maximum amount by which one message may raise the term. It exceeds the number of elections that
 * any member can miss, and keeps one invalid message from exhausting all terms.
 */
const TERM_JUMP_MAX = 2 ** 32

/**
 * Validates a message's sender, term and snapshot index against this node's state.
 * @returns the reason why the message is invalid, or undefined if it may be handled
 */
export function defectOf(state: RaftState, message: Message): string | undefined {
  const { from, term } = message
  if (from === state.id) return 'it claims to come from this node'
  if (term > Math.min(NUMBER_MAX, state.term + TERM_JUMP_MAX)) return `term ${term} is too high`
  if (message.type === 'snapshot' && message.snapshot.index > NUMBER_MAX) {
    return `index ${message.snapshot.index} is too high`
  }
  return undefined
}

/**
 * Validates the configuration changes that the log would contain after accepting a matching append.
 *
 * @returns the reason why the append is invalid, or undefined if it may be handled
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
    return 'it starts a membership change before the previous one is committed'
  }
  let { configuration } = tracker
  try {
    for (const { change } of changes) configuration = changeConfiguration(configuration, change)
  } catch (error) {
    if (error instanceof DpsError)
      return `it contains an invalid membership change: ${error.message}`
    throw error
  }
  return undefined
}
