/** Types for defining the commands of the replicated state machine. */

import * as wire from '../../wire/state/messages.js'
import type { Caller, Nothing, Proposer } from '../../wire/state/types.js'
import type { CallerRights } from './caller.js'
import type { AuditDescription } from './deed.js'
import { decodeState, encodeState } from './state-codec.js'
import type { StateTransaction } from './state-transaction.js'
import type { Getter } from './view.js'

/**
 * The API caller on whose behalf a node proposes a command. The other members can't verify this
 * information.
 */
export type Actor = Omit<Proposer, 'peerId'>

export const NO_ACTOR: Actor = { who: '', account: '', from: '', callId: '' }

/**
 * Everything that a handler receives besides the command itself. It is identical on every replica.
 */
export interface ApplyContext {
  /** The state, including the writes that this command has made so far. */
  readonly view: StateTransaction
  /**
   * Index of the log entry. It is unique and increasing, so a handler can use it as a new id or
   * version.
   */
  readonly index: number
  /** Raft term of the log entry. */
  readonly term: number
  /** The voters in the cluster's configuration at this entry. */
  readonly voters: readonly string[]
  /**
   * The leader's time when it accepted the command, in milliseconds since the Unix epoch. It never
   * decreases, except through `correctTime`.
   */
  readonly timeMs: number
  /**
   * The latest time that has definitely been reached. Set only if the leader suspects a clock jump;
   * otherwise use `timeMs`.
   */
  readonly confirmedMs?: number | undefined
  /** True if the leader extrapolated `timeMs` without a wall clock. The real time may be later. */
  readonly isTimeEstimated?: boolean | undefined
  /**
   * The version with which the command was proposed. The behaviour of a released version never
   * changes.
   */
  readonly commandVersion: number
  /** Whether the result stores the kinds of errors instead of their texts. See `refusedBy`. */
  readonly storesErrorKinds?: boolean | undefined
  /** The caller that requested the command, or undefined for the node itself and its owner. */
  readonly caller?: Caller | undefined
  /** The caller's current rights. The command table sets this whenever there is a caller. */
  readonly rights?: CallerRights | undefined
  /**
   * The node and actor that proposed the command. It is set for commands that the audit log
   * records.
   */
  readonly proposer?: Proposer | undefined
}

/**
 * The definition of a command. All methods must be pure and synchronous: they may not use a clock,
 * randomness or anything outside `context`.
 *
 * Any change to what `request` or `check` accepts, or to what `apply` does, requires a higher
 * `version`, so that replicas that don't know the new version stop instead of diverging. This
 * includes the code, reason and kind of any error (see `state-errors.ts`).
 */
export interface CommandDefinition<T extends string, C, R> {
  readonly type: T
  /**
   * Identifies the command on the wire and in the log. A tag is never reused for another command.
   */
  readonly tag: number
  /**
   * The newest version of the command that this program implements.
   *
   * @default 1
   */
  readonly version?: number
  /**
   * Returns the lowest version that can express the given command. While some members run an older
   * release, the command is proposed in a version that all of them support. A new version of a
   * command needs this, so that its existing uses keep working during a rolling update.
   *
   * @default `version`, so the command is unavailable until all members have been updated
   */
  leastVersion?(command: NoInfer<C>): number
  /** The protobuf message with the command's fields, from `protos/dps/state/v1/`. */
  readonly request: wire.Message<C>
  /**
   * The protobuf message with the command's result.
   *
   * @default no fields
   */
  readonly result?: wire.Message<R>
  /**
   * Validates constraints that the protobuf message can't express. This is necessary because the
   * bytes may come from any member.
   *
   * @throws INVALID_ARGUMENT if the command is invalid
   */
  check?(command: NoInfer<C>): void
  /**
   * Describes the command for the audit log, or returns undefined if this invocation needs no
   * entry. The function receives the state from before the command is applied, and the command may
   * still be rejected. Set this to `null` for a command that never changes rights, members or
   * retention rules.
   */
  readonly audit: ((command: NoInfer<C>, before: Getter) => AuditDescription | undefined) | null
  /**
   * Applies the command to the state and returns its result. If it throws a deterministic
   * `DpsError` (see `isRefusal`), that error becomes the command's response and nothing is written.
   * Any other error stops the replica.
   */
  apply(context: ApplyContext, command: NoInfer<C>): NoInfer<R>
}

/** A {@link CommandDefinition} in the form in which the state machine runs it. */
export interface CommandHandler<T extends string, C, R>
  extends Pick<CommandDefinition<T, C, R>, 'type' | 'tag' | 'version' | 'leastVersion' | 'apply'> {
  audit?(command: C, before: Getter): AuditDescription | undefined
  /**
   * Encodes the command's fields.
   *
   * @throws INVALID_ARGUMENT if a value can't be represented
   */
  encode(command: C): Uint8Array
  /**
   * Decodes and validates the command's fields.
   *
   * @throws INVALID_ARGUMENT if the bytes are malformed or the command is invalid
   */
  decode(bytes: Uint8Array): C
  encodeResult(result: R): Uint8Array
  decodeResult(bytes: Uint8Array): R
}

export type AnyHandler = CommandHandler<string, object, unknown>

/**
 * Looks up the handler for a command's tag and version.
 *
 * @throws UNIMPLEMENTED if the command, or this version of it, is unknown
 */
export type HandlerLookup = (command: { tag: number; version: number }) => AnyHandler

/**
 * Creates the handler for a command definition. Its request and result types are inferred from the
 * protobuf messages.
 */
export function defineCommand<const T extends string, C extends object, R = Nothing>(
  definition: CommandDefinition<T, C, R>,
): CommandHandler<T, C, R> {
  const { request, result = wire.Nothing as wire.Message<R>, check, audit, ...rest } = definition
  return {
    ...rest,
    audit: audit ?? undefined,
    encode: (command) => encodeState(request, command),
    decode: (bytes) => {
      const command = decodeState(request, bytes)
      check?.(command)
      return command
    },
    encodeResult: (value) => encodeState(result, value),
    decodeResult: (bytes) => decodeState(result, bytes),
  }
}
