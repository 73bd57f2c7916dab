/** Who has asked for a command. The state machine checks the rights of the caller when it applies the command. */
import { type PackedReader, packed, readMessage, unreadable } from './packed.js'

const KINDS = ['user', 'token', 's3Key'] as const
const NEEDS = ['read', 'write', 'manage'] as const

/** Names the record in the state from which a caller has its rights. */
export interface Credential {
  /** Links for guests are tokens. */
  readonly kind: (typeof KINDS)[number]
  /** The name of the user, or the id of the token or key. */
  readonly id: string
  /** The `loginVersion` of a user at the login. 0 for the other kinds. */
  readonly version: number
}

export interface Caller extends Credential {
  /** The right that the call needs. */
  readonly needs: (typeof NEEDS)[number]
  /** True if the caller's own folders don't limit the call: a public bucket allows it, or it stores chunks of the caller's upload. */
  readonly isPublic: boolean
}

export interface CallerOptions {
  /** Pass it on to every command of a call. Undefined for the node itself and its owner, who may do everything. */
  caller?: Caller | undefined
}

/** What a caller may do at the moment of a commit. */
export interface CallerRights {
  /** The folders that it may use, with everything below them. `/` means everything. */
  readonly paths: readonly string[]
  readonly isAdmin: boolean
  /** True for a device, and for the tokens that it has made. */
  readonly isDevice?: boolean
  /** Set for a device or user: its changes are its own, and not those of the node that makes them. */
  readonly author?: string | undefined
  /** The caller as versions name it, for example `mira (device laptop)`. */
  readonly actor?: string
}

/** Equal for equal callers. Only their changes can share a command. */
export function callerKey(caller: Caller | undefined): string {
  return caller === undefined ? '' : Buffer.from(encodeCaller(caller)).toString('base64')
}

export function encodeCaller({ kind, id, version, needs, isPublic }: Caller): Uint8Array {
  return packed((into) => {
    into.u8(KINDS.indexOf(kind) + 1)
    into.u8(NEEDS.indexOf(needs) + 1)
    into.u8(isPublic ? 2 : 1)
    into.u64(version)
    into.lastText(id)
  })
}

/** @throws INVALID_ARGUMENT */
export function decodeCaller(bytes: Uint8Array): Caller {
  return readMessage('caller', bytes, (from) => ({
    kind: oneOf(from, KINDS),
    needs: oneOf(from, NEEDS),
    isPublic: oneOf(from, [false, true]),
    version: from.u64(),
    id: from.lastText(),
  }))
}

function oneOf<T>(from: PackedReader, values: readonly T[]): T {
  const number = from.u8()
  const value = values[number - 1]
  if (value === undefined) throw unreadable(`unknown value ${number}`)
  return value
}
