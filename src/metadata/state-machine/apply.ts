/** Applies one log entry to the state, computing its writes and its response. */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { Outcome, Proposal, Refused } from '../../wire/state/types.js'
import { encodeOutcome } from './codec.js'
import type { HandlerLookup } from './command.js'
import type { Change } from './feed.js'
import { frozenTexts } from './frozen-errors.js'
import { claim, remember } from './session-rules.js'
import { decodeState } from './state-codec.js'
import { StateError } from './state-errors.js'
import { type RowWrite, StateTransaction } from './state-transaction.js'
import type { Getter } from './view.js'

export interface LoggedProposal {
  /** Index of the log entry. */
  index: number
  term: number
  /** Raft ids of the cluster's voters at this entry. */
  voters: readonly string[]
  /** The leader's time for this entry, in milliseconds. See `ApplyContext`. */
  timeMs: number
  confirmedMs?: number | undefined
  isTimeEstimated?: boolean | undefined
  proposal: Proposal
}

export interface Applied {
  /** The writes of the command, indexed by key. See `StateTransaction`. */
  writes: Map<string, RowWrite>
  /** The namespace changes to publish on the change feed. */
  changes: readonly Change[]
  /** An encoded `Outcome`. */
  result: Uint8Array
}

/**
 * Runs a logged command against the state and returns its writes and its encoded outcome. The
 * function is pure: the same state and proposal give the same result on every replica, at any time.
 * If the command was already applied in its session, the stored response is returned instead.
 *
 * @throws UNIMPLEMENTED for a command from a newer program, in which case this replica must stop
 */
export function apply(view: Getter, logged: LoggedProposal, handlerOf: HandlerLookup): Applied {
  const { proposal, ...position } = logged
  const { timeMs } = position
  // Look up the handler even for a duplicate, because a replica that doesn't know the command must
  // stop.
  const handler = handlerOf(proposal)
  const tx = new StateTransaction(view)
  const earlier = claim(tx, proposal, timeMs)
  if (earlier !== undefined) return { writes: tx.writes, changes: [], result: earlier }
  try {
    const command = handler.decode(proposal.body)
    const caller = proposal.caller && decodeState(wire.Caller, proposal.caller)
    const result = handler.apply(
      {
        view: tx,
        ...position,
        commandVersion: proposal.version,
        storesErrorKinds: proposal.storesErrorKinds,
        caller,
        proposer: proposal.proposer,
      },
      command,
    )
    return answer(tx, proposal, { status: 'done', result: handler.encodeResult(result) })
  } catch (error) {
    if (!isRefusal(error)) throw error
    // Discard the writes of the rejected command, and record only that the session was used.
    const unchanged = new StateTransaction(view)
    claim(unchanged, proposal, timeMs)
    return answer(unchanged, proposal, { status: 'refused', ...refusedBy(error, proposal) })
  }
}

function answer(tx: StateTransaction, proposal: Proposal, outcome: Outcome): Applied {
  const result = encodeOutcome(outcome)
  if (proposal.session !== 0) remember(tx, proposal, result)
  return { writes: tx.writes, changes: tx.changes, result }
}

/**
 * Maximum length, in characters, of a stored error message or hint. It is enough for two
 * maximum-length Linux paths.
 */
const TEXT_CHARS_MAX = 10_000

/**
 * Converts an error into a command's stored response. Long texts and arguments are truncated,
 * because they can contain paths that wouldn't fit into a record.
 */
export function refusedBy(
  error: DpsError,
  { storesErrorKinds }: Pick<Proposal, 'storesErrorKinds'>,
): Refused {
  const { code, reason } = error
  const head = { code, ...(reason && { reason }) }
  if (storesErrorKinds && error instanceof StateError)
    return { ...head, message: '', hint: '', kind: error.kind, args: error.args.map(shortened) }
  const [message, hint = ''] =
    error instanceof StateError ? frozenTexts(error) : [error.message, error.hint]
  return { ...head, message: shortened(message), hint: shortened(hint) }
}

function shortened(text: string): string {
  if (text.length <= TEXT_CHARS_MAX) return text
  return `${text.slice(0, TEXT_CHARS_MAX / 2)}…${text.slice(-TEXT_CHARS_MAX / 2)}`
}

/**
 * Error codes that indicate a failure local to this replica. Such an error must stop the replica,
 * because the other replicas would compute a different response.
 */
const STOPS: ReadonlySet<string> = new Set([
  'DATA_LOSS',
  'INTERNAL',
  'UNAVAILABLE',
  'UNIMPLEMENTED',
])

/**
 * Checks whether an error is a deterministic rejection of the command. Every replica gets the same
 * error, so it can be stored as the command's response.
 */
export function isRefusal(error: unknown): error is DpsError {
  return error instanceof DpsError && (!STOPS.has(error.code) || error.reason === 'CONTENT_GONE')
}
