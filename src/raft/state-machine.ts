/**
 * The interface of the replicated state machine, which applies committed entries. The metadata
 * module implements it; the runner doesn't know what the commands mean.
 */
import type { AbortOptions } from '../base/index.js'
import type { Entry, SnapshotMeta } from './core/types.js'

export interface StateMachine {
  /**
   * Opens the data of the given generation (initially 0), and deletes the generations that it
   * replaced. Data from an install that was never adopted may be kept for the next install.
   */
  open(generation: number, options?: AbortOptions): Promise<void>
  /**
   * Index of the last applied entry that is visible to reads. It only decreases when another state
   * is adopted.
   */
  readonly appliedIndex: number
  /**
   * Index up to which the state survives power loss; the log may drop entries up to here.
   * Invariant: durableIndex <= appliedIndex.
   */
  readonly durableIndex: number
  /**
   * Registers a listener that is called whenever `durableIndex` increases, and when a failure means
   * that it never will again.
   */
  onDurable(listener: () => void): void
  /**
   * Applies entries in order and without gaps. Entries of all kinds are passed, because each one
   * advances the index. Resolves once the entries are visible to reads, which may be before they
   * are durable. Waits while too many entries are not yet durable.
   *
   * @returns the result of each entry's command, or `undefined` for an entry that is not a command
   * @throws UNIMPLEMENTED for a command that this version doesn't know. After any rejection the
   *   replica stops permanently, because skipping an entry would make it diverge from the others.
   */
  apply(entries: readonly Entry[]): Promise<(Uint8Array | undefined)[]>
  /**
   * Takes a consistent, durable snapshot of the state without blocking writes. The caller must
   * close it.
   */
  snapshot(options?: AbortOptions): Promise<StateSnapshot>
  /**
   * Starts receiving another node's state into a new generation, alongside the current one. Only
   * one install exists at a time: an unfinished install of the same snapshot is resumed, and any
   * other is discarded. The new install may reuse data from that install and from the current
   * state; see `summary`.
   */
  install(meta: SnapshotMeta, options?: AbortOptions): Promise<StateInstall>
  /**
   * Replaces the current state with a finished install. Call this only after the log store has
   * recorded the install's generation.
   */
  adopt(install: StateInstall): Promise<void>
  close(): Promise<void>
}

export interface StateSnapshot {
  readonly meta: SnapshotMeta
  /**
   * Streams the state as checksummed pieces of at most 1 MiB. The same summary always produces the
   * same pieces, so an interrupted transfer can resume at piece `from`.
   *
   * @param summary the summary of the receiver's install. Data that the receiver already has is
   *   omitted
   */
  chunks(from?: number, summary?: Uint8Array): AsyncIterable<Uint8Array>
  close(): Promise<void>
}

export interface StateInstall {
  readonly meta: SnapshotMeta
  readonly generation: number
  /**
   * Number of snapshot pieces stored so far. Pieces are numbered from 0, so the next `write` stores
   * the piece with this number.
   */
  readonly received: number
  /**
   * A summary, for the sender, of the data that the receiver already had before the first piece. It
   * is opaque to everything but the state machine.
   */
  readonly summary?: Uint8Array
  write(chunk: Uint8Array): Promise<void>
  /**
   * Completes the install, and resolves once the received state is durable.
   * @throws DATA_LOSS if pieces are missing or inconsistent
   */
  finish(): Promise<void>
  /** Discards the install. Does nothing if it was already adopted or aborted. */
  abort(): Promise<void>
}
