/** Looks up command handlers by type or by tag. */
import { DpsError } from '../../base/index.js'
import type { BringBack } from '../../wire/state/types.js'
import { recordAuditEvent } from '../audit/index.js'
import {
  type AnyHandler,
  programLevel,
  requiredLevel,
  WRITABLE_LEVEL,
} from '../state-machine/index.js'
import { checkedRights, followChanges } from '../users/index.js'
import { followMoves } from '../vaults/index.js'
import { AT_EVERY_LEVEL } from './at-every-level.js'
import { COMMANDS, type Command, type CommandType, type ResultOf } from './handlers.js'

export { COMMANDS, type Command, type CommandOf, type ResultOf } from './handlers.js'

const byType = new Map<string, AnyHandler>()
const byTag = new Map<number, AnyHandler>()
for (const handler of COMMANDS as readonly AnyHandler[]) {
  byType.set(handler.type, handler)
  byTag.set(handler.tag, withRightsCheck(withAudit(withFollowers(handler))))
}

/**
 * Wraps a handler so that the caller's rights are checked when the command is applied. This rejects
 * a caller whose rights were revoked, even if the proposing node didn't know that yet.
 */
function withRightsCheck(handler: AnyHandler): AnyHandler {
  return {
    ...handler,
    apply: (context, command) => {
      const { caller, view, timeMs, confirmedMs = timeMs } = context
      if (caller === undefined) return handler.apply(context, command)
      return handler.apply(
        { ...context, rights: checkedRights(view, caller, confirmedMs) },
        command,
      )
    },
  }
}

/** Wraps a handler so that permissions, links and exclusions follow the folders that its command moves. */
function withFollowers(handler: AnyHandler): AnyHandler {
  return {
    ...handler,
    apply: (context, command) => {
      const result = handler.apply(context, command)
      if (context.view.changes.length > 0) {
        const fromHistory = handler.type === 'bringBack' ? (command as BringBack) : undefined
        followChanges(context, { isFromTrash: handler.type === 'restore', fromHistory })
        followMoves(context)
      }
      return result
    },
  }
}

/** Wraps a handler so that its command is recorded in the audit log, atomically with the change. */
function withAudit(handler: AnyHandler): AnyHandler {
  if (handler.audit === undefined) return handler
  return {
    ...handler,
    apply: (context, command) => {
      const { writes } = context.view
      const deed = handler.audit?.(command, context.view)
      const writesBefore = writes.size
      const result = handler.apply(context, command)
      if (deed !== undefined && writes.size > writesBefore) {
        recordAuditEvent(context, { action: handler.type, ...deed })
      }
      return result
    },
  }
}

/**
 * Checks whether commands of this type are recorded in the audit log, and therefore need a
 * proposer.
 */
export function isAudited(type: string): boolean {
  return byType.get(type)?.audit !== undefined
}

/** An encoded command, with the tag and version that identify its handler. */
export interface WireCommand {
  tag: number
  version: number
  body: Uint8Array
}

/**
 * Returns the newest version of a command that may be proposed at a feature level, or undefined if
 * the command has to wait for a higher level.
 */
export function versionAt(command: Command, level: number): number | undefined {
  if (level < WRITABLE_LEVEL && !AT_EVERY_LEVEL.has(command.type)) return undefined
  const { tag, version: newest = 1, leastVersion } = byType.get(command.type)!
  if (level >= programLevel()) return newest
  const least = leastVersion?.(command) ?? newest
  for (let version = newest; version >= least; version--) {
    if (requiredLevel({ tag, version }) <= level) return version
  }
  return undefined
}

/**
 * Encodes a command in the newest version that all members support.
 *
 * @param level the feature level of the cluster
 * @throws FAILED_PRECONDITION if some members are too old for the command
 */
export function encodeCommand(command: Command, level = programLevel()): WireCommand {
  const { tag, encode } = byType.get(command.type)!
  const version = versionAt(command, level)
  if (version !== undefined) return { tag, version, body: encode(command) }
  throw new DpsError(
    'FAILED_PRECONDITION',
    "some members of the cluster run an older version of dps-node that doesn't support this",
    {
      reason: 'OLDER_MEMBERS',
      hint: 'to see which members need an update, run: dps-node cluster status',
    },
  )
}

/**
 * Returns the handler for an encoded command.
 *
 * @throws UNIMPLEMENTED if only newer programs know the command or this version of it
 */
export function handlerOf({ tag, version }: Pick<WireCommand, 'tag' | 'version'>): AnyHandler {
  const handler = byTag.get(tag)
  if (handler === undefined || version > (handler.version ?? 1)) {
    throw new DpsError('UNIMPLEMENTED', `unknown command ${tag} (version ${version})`, {
      hint: 'another member runs a newer version of dps-node; update this node',
    })
  }
  return handler
}

/** Decodes the result of a command of the given type. */
export function decodeResult<T extends CommandType>(type: T, bytes: Uint8Array): ResultOf<T> {
  return byType.get(type)!.decodeResult(bytes) as ResultOf<T>
}
