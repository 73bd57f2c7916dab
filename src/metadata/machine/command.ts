/** The parts of a command of the replicated state machine. */
import type { Caller, CallerRights } from './caller.js'
import type { Draft } from './draft.js'

/** The caller of the API for whom a node proposes a command. The other members must take the node's word for it. */
export interface Actor {
  /** As logs show it, for example `mira (token 3f9c2ab1d0)`. Empty if the node acts by itself. */
  readonly who: string
  /** Equal for all tokens and logins of one person or program. */
  readonly account: string
  /** The network address of the caller. */
  readonly from: string
  /** Equal for all commands of one call. The node chooses it, never the caller. */
  readonly callId: string
}

export interface Proposer extends Actor {
  /** The node that has proposed the command. The leader takes it from the connection, so a follower can't choose it. */
  readonly peerId: string
}

export const NO_ACTOR: Actor = { who: '', account: '', from: '', callId: '' }

/** The input of a handler besides its command. It is the same on every replica. */
export interface ApplyContext {
  /** The state, including the writes that this command has made so far. */
  readonly view: Draft
  /**
   * The index of the log entry. It is unique and increases, so a handler can use it as a new id or version.
   */
  readonly index: number
  /** The term of the log entry. */
  readonly term: number
  /** The voters in the cluster's configuration at this entry. */
  readonly voters: readonly string[]
  /** The leader's time when it accepted the command, in milliseconds since the epoch. Only `correctTime` sets it back. */
  readonly timeMs: number
  /** The time that has certainly come, if the leader doubts a jump of the clocks. Otherwise that is `timeMs`. */
  readonly confirmedMs?: number | undefined
  /** True if the leader has counted `timeMs` on without a clock. The true time may be later. */
  readonly isTimeEstimated?: boolean | undefined
  /** The version with which the command was proposed. The behaviour of a released version never changes. */
  readonly commandVersion: number
  /** Who has asked for the command. Undefined for the node itself and its owner. */
  readonly caller?: Caller | undefined
  /** The rights that the caller has now. The table of commands sets it whenever there is a caller. */
  readonly rights?: CallerRights | undefined
  /** Known for the commands that the audit log records. */
  readonly proposer?: Proposer | undefined
}

/**
 * One command. All methods are pure and synchronous: they use no clock, no randomness and nothing outside
 * `context`. A change to what `decode` accepts or to what `apply` does needs a higher `version`: replicas
 * that don't know the new version then stop instead of diverging. This includes the texts of errors, because
 * answers are stored in the replicated state.
 */
export interface CommandHandler<C extends { type: string }, R> {
  readonly type: C['type']
  /** Identifies the command on the wire and in the log. A tag is never reused for another command. */
  readonly tag: number
  /** @default 1 */
  readonly version?: number
  /**
   * The lowest version that can express this command. While some members are older, the command is proposed with
   * a version that all of them know. @default `version`, so the command waits until all members are updated
   */
  leastVersion?(command: C): number
  encode(command: C): Uint8Array
  /**
   * Validates everything that a gateway would check, because the bytes may come from any member.
   *
   * @throws INVALID_ARGUMENT
   */
  decode(bytes: Uint8Array): C
  /**
   * If this throws a `DpsError`, that error is the command's answer and nothing is written. Any other error
   * stops the replica.
   */
  apply(context: ApplyContext, command: C): R
  encodeResult(result: R): Uint8Array
  decodeResult(bytes: Uint8Array): R
}

export type AnyHandler = CommandHandler<{ type: string }, unknown>

/** Looks a command up in the table. @throws UNIMPLEMENTED for a command, or a version of it, that it doesn't have */
export type HandlerLookup = (command: { tag: number; version: number }) => AnyHandler

/** Infers the command and result types from the literal. */
export function defineCommand<C extends { type: string }, R>(
  handler: CommandHandler<C, R>,
): CommandHandler<C, R> {
  return handler
}
