/** Passkey (WebAuthn) support. A device logs in with a private key that never leaves the device. */
import { call, request } from './rpc'
import { login } from './session'

/**
 * Whether passkeys work on this page. Browsers require a secure context and a host name rather than
 * an IP address.
 */
export const canUsePasskeys =
  'PublicKeyCredential' in window &&
  window.isSecureContext &&
  !/^[\d.]+$|^\[/.test(location.hostname)

/**
 * Thrown when a passkey could not be created or used. Nothing was changed, and the message is meant
 * for the user.
 */
export class PasskeyError extends Error {}

/**
 * Creates a passkey and registers it for the logged-in user.
 *
 * @throws PasskeyError, ApiError
 */
export async function addPasskey(user: string): Promise<void> {
  const credential = await asked(
    navigator.credentials.create({
      publicKey: {
        // The session already authenticates the user, so the challenge needn't come from the node.
        challenge: crypto.getRandomValues(new Uint8Array(32)),
        rp: { name: 'Drive' },
        user: { id: new TextEncoder().encode(user), name: user, displayName: user },
        // ES256, EdDSA and RS256.
        pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: 'public-key', alg })),
        authenticatorSelection: { residentKey: 'required', userVerification: 'required' },
      },
    }),
  )
  const key = (credential.response as AuthenticatorAttestationResponse).getPublicKey()
  if (key === null) throw new PasskeyError('This type of passkey isn’t supported.')
  await call('AccessService/AddPasskey', {
    id: new Uint8Array(credential.rawId),
    publicKey: new Uint8Array(key),
  })
}

/**
 * Logs in with a passkey.
 *
 * @throws PasskeyError if the browser provides no passkey
 * @throws ApiError `unauthenticated` if the node doesn't recognize the passkey
 */
export async function openWithPasskey(): Promise<void> {
  const { challenge } = await (await request('/v1/passkeys', {})).json()
  const credential = await asked(
    navigator.credentials.get({
      publicKey: { challenge: bytesOf(challenge), userVerification: 'required' },
    }),
  )
  const response = credential.response as AuthenticatorAssertionResponse
  const { clientDataJSON, authenticatorData, signature, userHandle } = response
  await login({
    user: new TextDecoder().decode(userHandle ?? new ArrayBuffer(0)),
    passkey: {
      id: credential.id,
      clientData: base64Url(clientDataJSON),
      authenticatorData: base64Url(authenticatorData),
      signature: base64Url(signature),
    },
  })
}

async function asked(answer: Promise<Credential | null>): Promise<PublicKeyCredential> {
  const credential = await answer.catch((cause) => {
    throw new PasskeyError('No passkey was used.', { cause })
  })
  if (credential === null) throw new PasskeyError('No passkey was used.')
  return credential as PublicKeyCredential
}

function base64(bytes: ArrayBuffer): string {
  return btoa(String.fromCharCode(...new Uint8Array(bytes)))
}

function base64Url(bytes: ArrayBuffer): string {
  return base64(bytes).replaceAll('+', '-').replaceAll('/', '_').replace(/=+$/, '')
}

function bytesOf(text: string): Uint8Array<ArrayBuffer> {
  const binary = atob(text.replaceAll('-', '+').replaceAll('_', '/'))
  return Uint8Array.from(binary, (char) => char.charCodeAt(0))
}
