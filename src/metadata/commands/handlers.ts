/** All commands that can change the replicated state, and their types. */

import { CONTENT_COMMANDS } from '../contents/index.js'
import { LOCK_COMMANDS } from '../locks/index.js'
import { CLUSTER_COMMANDS, setAlertChannels, setRelay, setWebAddress } from '../members/index.js'
import { NAMESPACE_COMMANDS } from '../namespace/index.js'
import { HISTORY_COMMANDS } from '../seals/index.js'
import { type CommandHandler, noteSetBack, raiseLevel } from '../state-machine/index.js'
import {
  ACCESS_COMMANDS,
  LOGIN_COMMANDS,
  noteDevice,
  QUESTION_COMMANDS,
  S3_COMMANDS,
  setStars,
} from '../users/index.js'
import { VAULT_COMMANDS } from '../vaults/index.js'
import { TIME_COMMANDS } from './correct-time.js'
import { finishRevocation } from './finish-revocation.js'
import { seal } from './seal.js'
import { SESSION_COMMANDS } from './sessions.js'

/** The handlers of all commands. Each module defines its own commands. */
export const COMMANDS = [
  raiseLevel,
  noteSetBack,
  ...SESSION_COMMANDS,
  ...CLUSTER_COMMANDS,
  setAlertChannels,
  setRelay,
  setWebAddress,
  ...NAMESPACE_COMMANDS,
  ...CONTENT_COMMANDS,
  seal,
  ...HISTORY_COMMANDS,
  ...LOCK_COMMANDS,
  ...S3_COMMANDS,
  ...ACCESS_COMMANDS,
  ...LOGIN_COMMANDS,
  setStars,
  noteDevice,
  ...QUESTION_COMMANDS,
  finishRevocation,
  ...TIME_COMMANDS,
  ...VAULT_COMMANDS,
] as const

type Handlers = (typeof COMMANDS)[number]
type HandlerOf<T extends CommandType> = Extract<Handlers, { readonly type: T }>

/**
 * Any command that can change the replicated state, consisting of its `type` and the fields of its
 * request.
 */
export type Command = Handlers extends infer H
  ? H extends CommandHandler<infer T, infer C, infer _R>
    ? C & { type: T }
    : never
  : never
export type CommandType = Handlers['type']
export type CommandOf<T extends CommandType> = Extract<Command, { type: T }>
/** The result of a successful command of type `T`. */
export type ResultOf<T extends CommandType> = ReturnType<HandlerOf<T>['apply']>
