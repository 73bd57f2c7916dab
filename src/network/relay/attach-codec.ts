/** Encodes and decodes the messages in `protos/dps/network/v1/households.proto`. */
import { decodeMessage, wireBytes } from '../../base/index.js'
import * as wire from '../../wire/network/households.js'

export const ATTACH_PROTOCOL = '/dps/relay/1.0.0'
export const ATTACH_BYTES_MAX = 512
/** Length of a code's secret and of a credential, in bytes. */
export const SECRET_BYTES = 32

const VERDICTS = ['accepted', 'unknown', 'used', 'expired', 'full', 'failed'] as const
export type AttachVerdict = (typeof VERDICTS)[number]

export interface AttachRequest {
  householdId: string
  secret: Uint8Array
  /** Empty if the code is only to be checked. */
  credential: Uint8Array
}

/** Encodes the request of a household's machine. */
export function encodeAttach({ householdId, secret, credential }: AttachRequest): Uint8Array {
  const secrets = { secret: wireBytes(secret), credential: wireBytes(credential) }
  return wire.AttachRequest.encode({ householdId, ...secrets })
}

/**
 * Decodes the request of a household's machine.
 *
 * @throws INVALID_ARGUMENT if it is malformed
 */
export function decodeAttach(bytes: Uint8Array): AttachRequest {
  return decodeMessage('request to a relay', () => wire.AttachRequest.decode(bytes))
}

/** Encodes a relay's response. */
export function encodeVerdict(verdict: AttachVerdict): Uint8Array {
  return wire.AttachReply.encode({ verdict: VERDICTS.indexOf(verdict) + 1 })
}

/**
 * Decodes a relay's response. A verdict that only a newer version knows becomes `failed`.
 *
 * @throws INVALID_ARGUMENT if it is malformed
 */
export function decodeVerdict(bytes: Uint8Array): AttachVerdict {
  const { verdict } = decodeMessage('response of a relay', () => wire.AttachReply.decode(bytes))
  return VERDICTS[verdict - 1] ?? 'failed'
}
