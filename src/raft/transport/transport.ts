/**
 * Carries messages between members. Messages may be lost, duplicated and reordered; Raft tolerates
 * that. They come only from members. A snapshot is never sent twice at the same time to the same
 * member.
 */
import type { AbortOptions } from '../../base/index.js'
import type { NodeId } from '../core/configuration.js'
import type { SnapshotOutcome } from '../core/raft.js'
import type { Message } from '../core/types.js'
import type { StateInstall, StateSnapshot } from '../state-machine.js'

export type SnapshotMessage = Message & { type: 'snapshot' }

export interface Transport {
  start(receiver: Receiver): Promise<void>
  /** After it resolves, the receiver is not called any more. */
  stop(): Promise<void>
  /**
   * Never waits and never throws. The queue for each member is limited; messages that don't fit are
   * dropped, and Raft sends them again.
   */
  send(messages: readonly Message[]): void
  /**
   * Transfers a state and then its message. Starts at the first piece that the receiver doesn't
   * have.
   *
   * - `finished`: the receiver has the whole state, or doesn't need it
   * - `failed`: the receiver refused the state or found it damaged; a new one may be sent
   * - `interrupted`: the connection broke; the same transfer can be resumed later
   *
   * @throws only the signal's reason. The caller closes the snapshot.
   */
  sendSnapshot(
    message: SnapshotMessage,
    snapshot: StateSnapshot,
    options?: AbortOptions,
  ): Promise<SnapshotOutcome>
  /** Keeps connections to exactly these members from now on. This node's own id is ignored. */
  setMembers(members: Iterable<NodeId>): void
  /** The members, perhaps including this node, whose id two running nodes use now. */
  clones?(): NodeId[]
}

/** Receives what arrives. The runner implements it. Calls after `stop` are ignored or rejected. */
export interface Receiver {
  receive(message: Message): void
  /** The connection to a member broke, so messages that were on their way to it may be lost. */
  unreachable(id: NodeId): void
  /**
   * Called when a member wants to transfer a state. The transport writes the pieces to the returned
   * install, starting at number `received`. The sender makes them for the install's `summary`.
   *
   * @returns undefined when the state is not needed. The transport then tells the sender so and
   * calls `finishInstall`
   * @throws UNAVAILABLE while another state is being installed
   */
  beginInstall(message: SnapshotMessage, options?: AbortOptions): Promise<StateInstall | undefined>
  /**
   * Called after all pieces were written. Resolves when the new state is in use, or turned out not
   * to be needed.
   *
   * @throws DATA_LOSS when the state is damaged
   */
  finishInstall(message: SnapshotMessage, install: StateInstall | undefined): Promise<void>
}
