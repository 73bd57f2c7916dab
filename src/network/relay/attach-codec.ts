/** Encodes and decodes the messages in `protos/dps/network/v1/households.proto`. */
import { decodeMessage, wireBytes } from '../../base/index.js'
import * as wire from '../../wire/network/households.js'

export const ATTACH_PROTOCOL = '/dps/relay/1.0.0'
export const CLAIM_PROTOCOL = '/dps/relay/web/1.0.0'
/** Limits of that protocol on a connection: a claim, and a few checks and claims that are ending. */
export const CLAIM_STREAMS = { maxInboundStreams: 8, maxOutboundStreams: 8 }
export const BROWSER_PROTOCOL = '/dps/relay/browser/1.0.0'
/** Maximum size, in bytes, of a message of these protocols. */
export const ATTACH_BYTES_MAX = 512
/** Length of a code's secret and of a credential, in bytes. */
export const SECRET_BYTES = 32

const VERDICTS = ['accepted', 'unknown', 'used', 'expired', 'full', 'failed'] as const
export type AttachVerdict = (typeof VERDICTS)[number]

const CLAIM_VERDICTS = ['accepted', 'not-allowed', 'not-listening', 'taken'] as const
export type ClaimVerdict = (typeof CLAIM_VERDICTS)[number]

export interface AttachRequest {
  householdId: string
  secret: Uint8Array
  /** Empty if the code is only to be checked. */
  credential: Uint8Array
  /** The most recent credentials that this one has replaced. */
  changes?: { former: readonly Uint8Array[] } | undefined
}

/** Encodes the request of a household's machine. */
export function encodeAttach(request: AttachRequest): Uint8Array {
  const { householdId, secret, credential, changes } = request
  const formerCredentials = (changes?.former ?? []).map(wireBytes)
  const secrets = { secret: wireBytes(secret), credential: wireBytes(credential) }
  return wire.AttachRequest.encode({ householdId, ...secrets, formerCredentials })
}

/**
 * Decodes the request of a household's machine.
 *
 * @throws INVALID_ARGUMENT if it is malformed
 */
export function decodeAttach(bytes: Uint8Array): AttachRequest {
  const { formerCredentials: former, ...request } = decodeMessage('request to a relay', () =>
    wire.AttachRequest.decode(bytes),
  )
  return { ...request, changes: { former } }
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

/** Encodes a machine's claim to a server name. */
export function encodeClaim(claim: wire.ClaimRequest): Uint8Array {
  return wire.ClaimRequest.encode(claim)
}

/**
 * Decodes a machine's claim to a server name.
 *
 * @throws INVALID_ARGUMENT if it is malformed
 */
export function decodeClaim(bytes: Uint8Array): wire.ClaimRequest {
  return decodeMessage('claim to a name', () => wire.ClaimRequest.decode(bytes))
}

/** Encodes a relay's response to a claim. */
export function encodeClaimVerdict(verdict: ClaimVerdict): Uint8Array {
  return wire.ClaimReply.encode({ verdict: CLAIM_VERDICTS.indexOf(verdict) + 1 })
}

/**
 * Decodes a relay's response to a claim. A verdict that only a newer version knows is a refusal.
 *
 * @throws INVALID_ARGUMENT if it is malformed
 */
export function decodeClaimVerdict(bytes: Uint8Array): ClaimVerdict {
  const { verdict } = decodeMessage('response of a relay', () => wire.ClaimReply.decode(bytes))
  return CLAIM_VERDICTS[verdict - 1] ?? 'not-allowed'
}

/** Encodes the IP address of a browser. */
export function encodeBrowserHello(address: string): Uint8Array {
  return wire.BrowserHello.encode({ address })
}

/**
 * Decodes what a relay reports as the IP address of a browser. It can be any text.
 *
 * @throws INVALID_ARGUMENT if the message is malformed
 */
export function decodeBrowserHello(bytes: Uint8Array): string {
  return decodeMessage('announcement of a browser', () => wire.BrowserHello.decode(bytes)).address
}
