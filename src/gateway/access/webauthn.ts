/**
 * Checks the answer of a browser with `@simplewebauthn/server`. That library is large, so the build writes this file to
 * `dist/webauthn.cjs`, which is read at the first login with a passkey.
 */
import type { KeyObject } from 'node:crypto'
import { verifyAuthenticationResponse } from '@simplewebauthn/server'
import { decodeClientDataJSON, isoCBOR } from '@simplewebauthn/server/helpers'

/** The signed answer of a browser to a challenge. The fields are encoded as base64url. */
export interface PasskeyProof {
  id: string
  clientData: string
  authenticatorData: string
  signature: string
}

/**
 * Returns the challenge that the passkey has signed for this host, after the person has touched the device and proved to
 * it who they are. Undefined if the proof isn't that (WebAuthn Level 2, 7.2).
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
      // Passkeys that are copied between a person's devices don't count their uses.
      credential: { id, publicKey, counter: 0 },
      expectedChallenge: challenge,
      // Browsers allow passkeys without TLS only for `localhost`. Behind a proxy, the node may not know which it is.
      expectedOrigin: [`https://${host}`, `http://${host}`],
      expectedRPID: new URL(`https://${host}`).hostname,
      requireUserVerification: true,
    })
    return verified ? challenge : undefined
  } catch {
    return undefined
  }
}

/** Labels and values of RFC 9053, 7 and RFC 8230, 4. Label 1 is the type, and 3 the algorithm: RS256, ES256 or EdDSA. */
function coseKeyOf(key: KeyObject): Map<number, number | Uint8Array> {
  const { kty, n, e, x, y } = key.export({ format: 'jwk' })
  const bytes = (text = '') => new Uint8Array(Buffer.from(text, 'base64url'))
  const cose = new Map<number, number | Uint8Array>()
  if (kty === 'RSA') return cose.set(1, 3).set(3, -257).set(-1, bytes(n)).set(-2, bytes(e))
  if (kty === 'EC') return cose.set(1, 2).set(3, -7).set(-1, 1).set(-2, bytes(x)).set(-3, bytes(y))
  return cose.set(1, 1).set(3, -8).set(-1, 6).set(-2, bytes(x))
}
