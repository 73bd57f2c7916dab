/**
 * Verifies WebAuthn assertions with `@simplewebauthn/server`. Because that library is large, the
 * build bundles this file separately as `dist/webauthn.cjs`, which is loaded at the first passkey
 * login.
 */
import type { KeyObject } from 'node:crypto'
import { verifyAuthenticationResponse } from '@simplewebauthn/server'
import { decodeClientDataJSON, isoCBOR } from '@simplewebauthn/server/helpers'

/** A browser's signed response to a challenge. All fields are base64url-encoded. */
export interface PasskeyProof {
  id: string
  clientData: string
  authenticatorData: string
  signature: string
}

/**
 * Verifies a passkey assertion for this host and returns the challenge that was signed. The
 * assertion must show both user presence and user verification (WebAuthn Level 2, 7.2). Returns
 * undefined if it is not valid.
 */
export async function signedChallenge(
  { id, clientData, authenticatorData, signature }: PasskeyProof,
  key: KeyObject,
  host: string,
): Promise<string | undefined> {
  const publicKey = isoCBOR.encode(coseKeyOf(key))
  try {
    const challenge = `${decodeClientDataJSON(clientData).challenge}`
    const { verified } = await verifyAuthenticationResponse({
      response: {
        id,
        rawId: id,
        type: 'public-key',
        response: { clientDataJSON: clientData, authenticatorData, signature },
        clientExtensionResults: {},
      },
      // Passkeys that are synced between devices don't maintain a signature counter.
      credential: { id, publicKey, counter: 0 },
      expectedChallenge: challenge,
      // Accept both schemes, because behind a proxy the node may not know which one was used.
      // Browsers allow passkeys without TLS only on `localhost`.
      expectedOrigin: [`https://${host}`, `http://${host}`],
      expectedRPID: new URL(`https://${host}`).hostname,
      requireUserVerification: true,
    })
    return verified ? challenge : undefined
  } catch {
    return undefined
  }
}

/**
 * Converts a public key to a COSE key (RFC 9053, 7 and RFC 8230, 4). Label 1 is the key type, and
 * label 3 is the algorithm: RS256, ES256 or EdDSA.
 */
function coseKeyOf(key: KeyObject): Map<number, number | Uint8Array> {
  const { kty, n, e, x, y } = key.export({ format: 'jwk' })
  const bytes = (text = '') => new Uint8Array(Buffer.from(text, 'base64url'))
  const cose = new Map<number, number | Uint8Array>()
  if (kty === 'RSA') return cose.set(1, 3).set(3, -257).set(-1, bytes(n)).set(-2, bytes(e))
  if (kty === 'EC') return cose.set(1, 2).set(3, -7).set(-1, 1).set(-2, bytes(x)).set(-3, bytes(y))
  return cose.set(1, 1).set(3, -8).set(-1, 6).set(-2, bytes(x))
}
