/** A command that is being sent to the leader, and what each kind of failure means for it. */

import { DpsError, toDpsError } from '../../base/index.js'
import type { RequestIds } from '../../observability/index.js'
import { NotLeaderError } from '../../raft/index.js'
import type { WireCommand } from '../commands/index.js'
import { type Outcome, type Proposal, type Proposer, refusal } from '../machine/index.js'

/** A command with its sequence number and what is known about its attempts. */
export class PendingCommand implements Proposal {
  readonly session: number
  readonly seq: number
  lowest: number
  readonly tag: number
  readonly version: number
  readonly body: Uint8Array
  caller: Uint8Array | undefined
  proposer: Proposer | undefined
  /** Undefined means the current cluster of this node. */
  clusterId: string | undefined
  /** The request for which the command is sent. */
  ids: RequestIds = {}
  /** See `ExecuteOptions.isReadBack`. */
  isReadBack = false
  /** Whether the latest attempt reached a replica, either this node's or the leader's. */
  proposed = false
  /** Whether an earlier attempt may have been applied. */
  uncertain = false

  constructor({ tag, version, body }: WireCommand, session: number, seq: number) {
    this.session = session
    this.seq = seq
    this.lowest = seq
    this.tag = tag
    this.version = version
    this.body = body
  }
}

/** The error that `execute` throws for an outcome other than `done`. */
export function failureOf(outcome: Outcome): DpsError {
  if (outcome.status === 'refused') return refusal(outcome)
  return unknown(outcome.status)
}

export function leftBehind(): DpsError {
  return new DpsError('ABORTED', 'this node is in another cluster now', {
    hint: 'check what this cluster contains before you repeat the command',
  })
}

export function unknown(why: string, cause?: unknown): DpsError {
  return new DpsError('UNAVAILABLE', `it is unknown whether the command was applied: ${why}`, {
    cause,
    hint: 'check whether it was applied before you try again',
  })
}

/** Errors that a replica returns before it appends anything to its log. */
const REFUSALS: ReadonlySet<string> = new Set([
  'INVALID_ARGUMENT',
  'UNIMPLEMENTED',
  'PERMISSION_DENIED',
  'FAILED_PRECONDITION',
  'RESOURCE_EXHAUSTED',
])

/** Whether the attempt that failed with `error` certainly appended nothing to any log. */
export function isSurelyNot(error: unknown): boolean {
  return error instanceof NotLeaderError || REFUSALS.has(toDpsError(error).code)
}
