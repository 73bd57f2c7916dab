/** The table of all commands that can change the replicated state. */
import { DpsError } from '../../base/index.js'
import { ACCESS_COMMANDS } from '../access/commands.js'
import { CLUSTER_COMMANDS } from '../cluster/commands.js'
import { CONTENT_COMMANDS } from '../contents/commands/table.js'
import { HISTORY_COMMANDS } from '../history/commands/table.js'
import { LOCK_COMMANDS } from '../locks/commands/table.js'
import { NAMESPACE_COMMANDS } from '../namespace/commands/table.js'
import { S3_COMMANDS } from '../s3/commands.js'
import { SESSION_COMMANDS } from '../sessions/commands.js'
import { TIME_COMMANDS } from '../time/commands.js'
import type { CommandHandler } from './command.js'
import { programLevel, raiseLevel, requiredLevel } from './feature-level.js'

/** Each module defines its own commands. */
export const COMMANDS = [
  raiseLevel,
  ...SESSION_COMMANDS,
  ...CLUSTER_COMMANDS,
  ...NAMESPACE_COMMANDS,
  ...CONTENT_COMMANDS,
  ...HISTORY_COMMANDS,
  ...LOCK_COMMANDS,
  ...S3_COMMANDS,
  ...ACCESS_COMMANDS,
  ...TIME_COMMANDS,
] as const

type Handlers = (typeof COMMANDS)[number]
type HandlerOf<T extends CommandType> = Extract<Handlers, { readonly type: T }>

export type Command = Handlers extends infer H
  ? H extends CommandHandler<infer C, infer _R>
    ? C
    : never
  : never
export type CommandType = Handlers['type']
export type CommandOf<T extends CommandType> = Extract<Command, { type: T }>
/** The answer of a command that succeeded. */
export type ResultOf<T extends CommandType> = ReturnType<HandlerOf<T>['apply']>

type AnyHandler = CommandHandler<{ type: string }, unknown>

const byType = new Map<string, AnyHandler>()
const byTag = new Map<number, AnyHandler>()
for (const handler of COMMANDS as readonly AnyHandler[]) {
  byType.set(handler.type, handler)
  byTag.set(handler.tag, handler)
}

/** An encoded command. */
export interface WireCommand {
  tag: number
  version: number
  body: Uint8Array
}

/**
 * Encodes the command in the newest version that all members know.
 *
 * @param level the level of the cluster
 * @throws FAILED_PRECONDITION if some members are too old for the command
 */
export function encodeCommand(command: Command, level = programLevel()): WireCommand {
  const { tag, version: newest = 1, leastVersion, encode } = byType.get(command.type)!
  const least = leastVersion?.(command) ?? newest
  for (let version = newest; version >= least; version--) {
    if (requiredLevel({ tag, version }) <= level) return { tag, version, body: encode(command) }
  }
  throw new DpsError(
    'FAILED_PRECONDITION',
    "some members of the cluster run an older dps-node, which can't do this",
    { hint: 'see which ones must be updated: dps-node cluster status' },
  )
}

/** @throws UNIMPLEMENTED for a command, or a version of it, that only newer programs know */
export function handlerOf({ tag, version }: Pick<WireCommand, 'tag' | 'version'>): AnyHandler {
  const handler = byTag.get(tag)
  if (handler === undefined || version > (handler.version ?? 1)) {
    throw new DpsError('UNIMPLEMENTED', `unknown command ${tag} (version ${version})`, {
      hint: 'another member runs a newer dps-node: update this one',
    })
  }
  return handler
}

export function decodeResult<T extends CommandType>(type: T, bytes: Uint8Array): ResultOf<T> {
  return byType.get(type)!.decodeResult(bytes) as ResultOf<T>
}
