/** Who has asked for a command. The state machine checks the rights of the caller when it applies the command. */

import type { Folders } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { Caller } from '../../wire/state/types.js'
import { encodeState } from './state-codec.js'

/** Names the record in the state from which a caller has its rights. */
export type Credential = Pick<Caller, 'kind' | 'id' | 'version'>

export interface CallerOptions {
  /** Pass it on to every command of a call. Undefined for the node itself and its owner, who may do everything. */
  caller?: Caller | undefined
}

/** What a caller may do at the moment of a commit. */
export interface CallerRights extends Folders {
  readonly isAdmin: boolean
  /** True for a device, and for the tokens that it has made. */
  readonly isDevice?: boolean
  /** Set for a device or user: its changes are its own, and not those of the node that makes them. */
  readonly author?: string | undefined
  /** The caller as versions name it, for example `mira (device laptop)`. */
  readonly actor?: string
}

/** A text that is equal for equal callers. Only changes with the same key can share a command. */
export function callerKey(caller: Caller | undefined): string {
  if (caller === undefined) return ''
  const { kind, version, needs, skipsPathCheck, id } = caller
  return `${kind} ${version} ${needs} ${skipsPathCheck} ${id}`
}

export function encodeCaller(caller: Caller): Uint8Array {
  return encodeState(wire.Caller, caller)
}
