/** The parts of a command of the replicated state machine. */

import * as wire from '../../wire/state/messages.js'
import type { Caller, Nothing, Proposer } from '../../wire/state/types.js'
import type { CallerRights } from './caller.js'
import type { Deed } from './deed.js'
import type { Draft } from './draft.js'
import { decodeState, encodeState } from './state-codec.js'
import type { Getter } from './view.js'

/** The caller of the API for whom a node proposes a command. The other members can't verify it. */
export type Actor = Omit<Proposer, 'peerId'>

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
 * `context`. A change to what `request` or `check` accepts or to what `apply` does needs a higher `version`: replicas
 * that don't know the new version then stop instead of diverging. This includes the texts of errors, because
 * answers are stored in the replicated state.
 */
export interface CommandDefinition<T extends string, C, R> {
  readonly type: T
  /** Identifies the command on the wire and in the log. A tag is never reused for another command. */
  readonly tag: number
  /** @default 1 */
  readonly version?: number
  /**
   * The lowest version that can express this command. While some members are older, the command is proposed with
   * a version that all of them know. @default `version`, so the command waits until all members are updated
   */
  leastVersion?(command: NoInfer<C>): number
  /** The fields of the command, from `protos/dps/state/v1/`. */
  readonly request: wire.Message<C>
  /** @default no fields */
  readonly result?: wire.Message<R>
  /**
   * Validates what the message can't express, because the bytes may come from any member.
   *
   * @throws INVALID_ARGUMENT
   */
  check?(command: NoInfer<C>): void
  /**
   * What the audit log says. It gets the state before the command, which may still be refused, and returns undefined
   * for a use that needs no entry. `null`: the command never changes rights, members or the rules for keeping data.
   */
  readonly audit: ((command: NoInfer<C>, before: Getter) => Deed | undefined) | null
  /**
   * If this throws a `DpsError`, that error is the command's answer and nothing is written. Any other error
   * stops the replica.
   */
  apply(context: ApplyContext, command: NoInfer<C>): NoInfer<R>
}

/** A {@link CommandDefinition} as the state machine runs it. */
export interface CommandHandler<T extends string, C, R>
  extends Pick<CommandDefinition<T, C, R>, 'type' | 'tag' | 'version' | 'leastVersion' | 'apply'> {
  audit?(command: C, before: Getter): Deed | undefined
  /** @throws INVALID_ARGUMENT */
  encode(command: C): Uint8Array
  /** @throws INVALID_ARGUMENT */
  decode(bytes: Uint8Array): C
  encodeResult(result: R): Uint8Array
  decodeResult(bytes: Uint8Array): R
}

export type AnyHandler = CommandHandler<string, object, unknown>

/** Looks a command up in the table. @throws UNIMPLEMENTED for a command, or a version of it, that it doesn't have */
export type HandlerLookup = (command: { tag: number; version: number }) => AnyHandler

/** Makes the handler of a command. Its types follow from the messages. */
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
