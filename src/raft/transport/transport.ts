/**
 * The interface for carrying messages between members. Messages may be lost, duplicated or
 * reordered, which Raft tolerates, but they only ever come from members. A member is never sent two
 * snapshots at the same time.
 */
import type { AbortOptions } from '../../base/index.js'
import type { NodeId } from '../core/configuration.js'
import type { SnapshotOutcome } from '../core/raft.js'
import type { Message } from '../core/types.js'
import type { StateInstall, StateSnapshot } from '../state-machine.js'

export type SnapshotMessage = Message & { type: 'snapshot' }

export interface Transport {
  start(receiver: Receiver): Promise<void>
  /** Stops the transport. Once this resolves, the receiver is no longer called. */
  stop(): Promise<void>
  /**
   * Queues messages for sending. Never blocks and never throws. Each member's queue is bounded;
   * messages that don't fit are dropped, and Raft resends them.
   */
  send(messages: readonly Message[]): void
  /**
   * Transfers a snapshot and then its message, starting at the first piece that the receiver
   * doesn't have. The caller must close the snapshot. The outcome is one of:
   *
   * - `finished`: the receiver has the whole snapshot, or doesn't need it
   * - `failed`: the receiver rejected the snapshot or found it corrupt; a new one may be sent
   * - `interrupted`: the connection broke; the same transfer can be resumed later
   *
   * @throws only the signal's reason
   */
  sendSnapshot(
    message: SnapshotMessage,
    snapshot: StateSnapshot,
    options?: AbortOptions,
  ): Promise<SnapshotOutcome>
  /** Sets the members to keep connections to. This node's own ID is ignored. */
  setMembers(members: Iterable<NodeId>): void
  /**
   * Returns the member IDs that two running nodes are currently using. This node's own ID may be
   * among them.
   */
  clones?(): NodeId[]
}

/**
 * Handles incoming messages and snapshots. The runner implements it. Calls after `stop` are ignored
 * or rejected.
 */
export interface Receiver {
  receive(message: Message): void
  /**
   * Reports that the connection to a member broke, so in-flight messages to it may have been lost.
   */
  unreachable(id: NodeId): void
  /**
   * Starts or resumes receiving a snapshot from a member. The transport writes the pieces to the
   * returned install, starting at number `received`. The sender generates them based on the
   * install's `summary`.
   *
   * @returns undefined if the snapshot is not needed. The transport then tells the sender, and
   *   calls `finishInstall`
   * @throws UNAVAILABLE while another snapshot is being installed
   */
  beginInstall(message: SnapshotMessage, options?: AbortOptions): Promise<StateInstall | undefined>
  /**
   * Completes an install after all pieces have been written. Resolves once the new state is in use,
   * or has turned out not to be needed.
   *
   * @throws DATA_LOSS if the received state is corrupt
   */
  finishInstall(message: SnapshotMessage, install: StateInstall | undefined): Promise<void>
}
