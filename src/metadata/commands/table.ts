/** The table of all commands that can change the replicated state. */
import { DpsError } from '../../base/index.js'
import { CONTENT_COMMANDS } from '../contents/index.js'
import { LOCK_COMMANDS } from '../locks/index.js'
import {
  type AnyHandler,
  type CommandHandler,
  programLevel,
  raiseLevel,
  requiredLevel,
} from '../machine/index.js'
import { CLUSTER_COMMANDS } from '../members/index.js'
import { NAMESPACE_COMMANDS } from '../namespace/index.js'
import { HISTORY_COMMANDS } from '../seals/index.js'
import { ACCESS_COMMANDS, S3_COMMANDS } from '../users/index.js'
import { TIME_COMMANDS } from './correct-time.js'
import { seal } from './seal.js'
import { SESSION_COMMANDS } from './sessions.js'

/** Each folder defines its own commands. */
export const COMMANDS = [
  raiseLevel,
  ...SESSION_COMMANDS,
  ...CLUSTER_COMMANDS,
  ...NAMESPACE_COMMANDS,
  ...CONTENT_COMMANDS,
  seal,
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
