/** Applies one log entry to the state: computes the writes and the answer. */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { Outcome, Proposal, Refused } from '../../wire/state/types.js'
import { encodeOutcome } from './codec.js'
import type { HandlerLookup } from './command.js'
import { Draft, type RowWrite } from './draft.js'
import type { Change } from './feed.js'
import { claim, remember } from './session-rules.js'
import { decodeState } from './state-codec.js'
import type { Getter } from './view.js'

export interface LoggedProposal {
  /** The index of the log entry. */
  index: number
  term: number
  /** The voters of the cluster. */
  voters: readonly string[]
  /** The leader's time, in milliseconds. See `ApplyContext`. */
  timeMs: number
  confirmedMs?: number | undefined
  isTimeEstimated?: boolean | undefined
  proposal: Proposal
}

export interface Applied {
  /** By the key's text; see `Draft`. */
  writes: Map<string, RowWrite>
  /** For the feed. */
  changes: readonly Change[]
  /** An encoded `Outcome`. */
  result: Uint8Array
}

/**
 * Pure: the same state and proposal give the same writes and result on every replica, whenever this runs. A
 * command that was already applied in its session is not applied again: the stored answer is returned.
 *
 * @throws UNIMPLEMENTED for a command of a newer program: this replica must stop
 */
export function apply(view: Getter, logged: LoggedProposal, handlerOf: HandlerLookup): Applied {
  const { proposal, ...position } = logged
  const { timeMs } = position
  // Looked up for a repeated command too: a replica that doesn't know the command must stop.
  const handler = handlerOf(proposal)
  const draft = new Draft(view)
  const earlier = claim(draft, proposal, timeMs)
  if (earlier !== undefined) return { writes: draft.writes, changes: [], result: earlier }
  try {
    const command = handler.decode(proposal.body)
    const caller = proposal.caller && decodeState(wire.Caller, proposal.caller)
    const result = handler.apply(
      {
        view: draft,
        ...position,
        commandVersion: proposal.version,
        caller,
        proposer: proposal.proposer,
      },
      command,
    )
    return answer(draft, proposal, { status: 'done', result: handler.encodeResult(result) })
  } catch (error) {
    if (!isRefusal(error)) throw error
    // Discards the writes of the refused command and records only that the session was used.
    const unchanged = new Draft(view)
    claim(unchanged, proposal, timeMs)
    return answer(unchanged, proposal, { status: 'refused', ...refusedBy(error) })
  }
}

function answer(draft: Draft, proposal: Proposal, outcome: Outcome): Applied {
  const result = encodeOutcome(outcome)
  if (proposal.session !== 0) remember(draft, proposal, result)
  return { writes: draft.writes, changes: draft.changes, result }
}

/** Enough for two paths that Linux allows. */
const TEXT_CHARS_MAX = 10_000

/** The answer for an error. It must fit into a record, but the paths in its texts may be larger than that. */
export function refusedBy({ code, reason, message, hint = '' }: DpsError): Refused {
  return { code, ...(reason && { reason }), message: shortened(message), hint: shortened(hint) }
}

function shortened(text: string): string {
  if (text.length <= TEXT_CHARS_MAX) return text
  return `${text.slice(0, TEXT_CHARS_MAX / 2)}…${text.slice(-TEXT_CHARS_MAX / 2)}`
}

/** Errors that concern only this replica. They must stop it: other replicas would compute another answer. */
const STOPS: ReadonlySet<string> = new Set([
  'DATA_LOSS',
  'INTERNAL',
  'UNAVAILABLE',
  'UNIMPLEMENTED',
])

/** Whether every replica gets this error from the command, so that it is the command's answer. */
export function isRefusal(error: unknown): error is DpsError {
  return error instanceof DpsError && (!STOPS.has(error.code) || error.reason === 'CONTENT_GONE')
}
