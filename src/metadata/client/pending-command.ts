/** Tracks a command while it is being sent to the leader, and classifies the ways it can fail. */

import { DpsError, toDpsError } from '../../base/index.js'
import type { RequestIds } from '../../observability/index.js'
import { NotLeaderError } from '../../raft/index.js'
import type { WireCommand } from '../commands/index.js'
import { type Outcome, type Proposal, type Proposer, refusal } from '../state-machine/index.js'

/** A command in flight, with its sequence number and the status of the attempts to send it. */
export class PendingCommand implements Proposal {
  readonly session: number
  readonly seq: number
  lowest: number
  readonly tag: number
  readonly version: number
  readonly body: Uint8Array
  storesErrorKinds = false
  caller: Uint8Array | undefined
  proposer: Proposer | undefined
  /**
   * Id of the cluster that the command is intended for. Undefined means this node's current
   * cluster.
   */
  clusterId: string | undefined
  /** Ids of the request that caused this command. */
  ids: RequestIds = {}
  /**
   * Whether the caller will wait for the change to be applied locally. See
   * `ExecuteOptions.isReadBack`.
   */
  isReadBack = false
  /** Whether the latest attempt was handed to a replica, either this node's or the leader's. */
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

/** Returns the error that `execute` throws for an outcome other than `done`. */
export function failureOf(outcome: Outcome): DpsError {
  if (outcome.status === 'refused') return refusal(outcome)
  return unknownOutcomeError(outcome.status)
}

/**
 * Returns the ABORTED error for a command that was intended for a cluster that this node has since
 * left.
 */
export function clusterChangedError(): DpsError {
  return new DpsError('ABORTED', 'this node has moved to another cluster', {
    hint: 'check the files in the new cluster before you run the command again',
  })
}

/** Returns the UNAVAILABLE error for a command that may or may not have been applied. */
export function unknownOutcomeError(why: string, cause?: unknown): DpsError {
  return new DpsError('UNAVAILABLE', `the change may or may not have been applied: ${why}`, {
    cause,
    hint: 'check whether the change was applied before you try again',
  })
}

/** Codes of the errors that a replica returns before it has appended anything to its log. */
const REFUSALS: ReadonlySet<string> = new Set([
  'INVALID_ARGUMENT',
  'UNIMPLEMENTED',
  'PERMISSION_DENIED',
  'FAILED_PRECONDITION',
  'RESOURCE_EXHAUSTED',
])

/** Checks whether `error` guarantees that the failed attempt appended nothing to any log. */
export function wasNotAppended(error: unknown): boolean {
  return error instanceof NotLeaderError || REFUSALS.has(toDpsError(error).code)
}
