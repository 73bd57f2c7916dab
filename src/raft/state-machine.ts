/**
 * Applies committed entries. The metadata module implements it; the runner does not know what the
 * commands mean.
 */
import type { AbortOptions } from '../base/index.js'
import type { Entry, SnapshotMeta } from './core/types.js'

export interface StateMachine {
  /**
   * Opens the data of this generation (0 at first) and deletes the generations that it has replaced.
   * The data of an install that was never adopted may stay for the next one.
   */
  open(generation: number, options?: AbortOptions): Promise<void>
  /**
   * Index of the last applied entry, as reads see it. Decreases only when another state is adopted.
   */
  readonly appliedIndex: number
  /**
   * Index up to which the state survives power loss; the log may drop entries up to here.
   * Invariant: durableIndex <= appliedIndex.
   */
  readonly durableIndex: number
  /**
   * Calls the listener whenever `durableIndex` grew, and when a failure means that it never will
   * again.
   */
  onDurable(listener: () => void): void
  /**
   * Applies entries in order and without gaps. All kinds of entries are passed, because each one
   * moves the index. Resolves when reads see the entries, which may be before they are durable;
   * waits while too many entries are not durable yet.
   *
   * @returns the result of each entry's command; `undefined` for an entry that is not a command
   * @throws UNIMPLEMENTED for a command that this version doesn't know. After any rejection the
   * replica stops for good, because skipping an entry would make it diverge from the others.
   */
  apply(entries: readonly Entry[]): Promise<(Uint8Array | undefined)[]>
  /** A consistent, durable copy of the state; writes continue meanwhile. The caller closes it. */
  snapshot(options?: AbortOptions): Promise<StateSnapshot>
  /**
   * Starts to receive another node's state, in a new generation beside the current one. Only one
   * install exists at a time: an unfinished install of the same snapshot is continued, any other
   * one ends. The new install may begin with the data of that one and of the current state, see `summary`.
   */
  install(meta: SnapshotMeta, options?: AbortOptions): Promise<StateInstall>
  /**
   * Replaces the current state. Call it only after the log store has recorded the install's
   * generation.
   */
  adopt(install: StateInstall): Promise<void>
  close(): Promise<void>
}

export interface StateSnapshot {
  readonly meta: SnapshotMeta
  /**
   * The state in pieces of at most 1 MiB, with checksums. Each call cuts the state into the same
   * pieces for the same summary, so an interrupted transfer can continue at piece `from`.
   *
   * @param summary that of the receiver's install. The pieces leave out what it has
   */
  chunks(from?: number, summary?: Uint8Array): AsyncIterable<Uint8Array>
  close(): Promise<void>
}

export interface StateInstall {
  readonly meta: SnapshotMeta
  readonly generation: number
  /** Number of pieces stored so far; the next `write` stores the piece with this number. */
  readonly received: number
  /** Tells the sender what the install had before its first piece. Only state machines read it. */
  readonly summary?: Uint8Array
  write(chunk: Uint8Array): Promise<void>
  /**
   * Resolves when the state is durable. @throws DATA_LOSS when pieces are missing or inconsistent
   */
  finish(): Promise<void>
  /** Discards the install. Does nothing if it was already adopted or aborted. */
  abort(): Promise<void>
}
