/**
 * Identifies who requested a command. The state machine checks the caller's rights when it applies
 * the command.
 */

import type { Folders } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { Caller } from '../../wire/state/types.js'
import { encodeState } from './state-codec.js'

/** Identifies the record in the state that grants a caller its rights. */
export type Credential = Pick<Caller, 'kind' | 'id' | 'version'>

export interface CallerOptions {
  /**
   * The caller on whose behalf the command runs. Pass it on to every command of a call. It is
   * undefined for the node itself and its owner, who have full access.
   */
  caller?: Caller | undefined
}

/** What a caller is allowed to do at the moment a command is applied. */
export interface CallerRights extends Folders {
  readonly isAdmin: boolean
  /** True if the caller is a device, or uses a token that a device created. */
  readonly isDevice?: boolean
  /**
   * The device or user to whom the changes are attributed, instead of the node that proposes them.
   * Undefined for other callers.
   */
  readonly author?: string | undefined
  /** The caller's name as shown in the version history, for example `mira (device laptop)`. */
  readonly actor?: string
  /** Returns the caller's folders under the paths that they had at a log index. */
  foldersAt?(index: number): Folders
}

/**
 * Returns a string that is the same for equivalent callers. Changes can be batched into one command
 * only if their callers have the same key.
 */
export function callerKey(caller: Caller | undefined): string {
  if (caller === undefined) return ''
  const { kind, version, needs, skipsPathCheck, id } = caller
  return `${kind} ${version} ${needs} ${skipsPathCheck} ${id}`
}

/** Encodes a caller for inclusion in a proposal. */
export function encodeCaller(caller: Caller): Uint8Array {
  return encodeState(wire.Caller, caller)
}
