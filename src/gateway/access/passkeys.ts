/**
 * Verifies passkey logins (WebAuthn). The browser signs a challenge from this node with a private
 * key that never leaves the user's device. It does so only for the host name for which the passkey
 * was registered.
 */
import {
  createHmac,
  createPublicKey,
  type KeyObject,
  randomBytes,
  timingSafeEqual,
} from 'node:crypto'
import { DpsError, type WallClock } from '../../base/index.js'
import type { Passkey } from '../../metadata/index.js'
import type { PasskeyProof } from './webauthn.js'

type KnownKey = Pick<Passkey, 'id' | 'publicKey'>

/** Lifetime of a challenge. It gives the user time to find their phone or security key. */
const CHALLENGE_MS = 5 * 60_000
const NONCE_BYTES = 16
const HASH_BYTES = 32

/** Issues passkey challenges and verifies the signed responses. */
export class Passkeys {
  readonly #clock: WallClock
  readonly #key = randomBytes(32)
  /**
   * Expiry times of the challenges that were used to log in, to prevent replay. Unused challenges
   * take up no memory.
   */
  readonly #used = new Map<string, number>()

  constructor(clock: WallClock) {
    this.#clock = clock
  }

  /**
   * Creates a challenge in base64url that is valid for five minutes. It is authenticated with an
   * HMAC, so it doesn't need to be stored.
   */
  createChallenge(): string {
    const body = Buffer.alloc(8 + NONCE_BYTES)
    body.writeDoubleBE(this.#clock.now() + CHALLENGE_MS)
    randomBytes(NONCE_BYTES).copy(body, 8)
    return Buffer.concat([body, this.#seal(body)]).toString('base64url')
  }

  /**
   * Returns whether one of the passkeys signed an unused challenge from this node, and marks that
   * challenge as used.
   *
   * @param host the host as the browser sent it, including the port
   */
  async accepts(
    proof: PasskeyProof,
    passkeys: readonly KnownKey[],
    host: string,
  ): Promise<boolean> {
    const passkey = passkeys.find(({ id }) => Buffer.from(id).toString('base64url') === proof.id)
    if (passkey === undefined) return false
    const { signedChallenge } = await import('./webauthn.js')
    const challenge = await signedChallenge(proof, readPublicKey(passkey.publicKey), host)
    return challenge !== undefined && this.#use(challenge)
  }

  #use(challenge: string): boolean {
    const nowMs = this.#clock.now()
    for (const [used, endsMs] of this.#used) if (endsMs <= nowMs) this.#used.delete(used)
    const bytes = Buffer.from(challenge, 'base64url')
    const body = bytes.subarray(0, 8 + NONCE_BYTES)
    const seal = bytes.subarray(8 + NONCE_BYTES)
    if (seal.length !== HASH_BYTES || !timingSafeEqual(seal, this.#seal(body))) return false
    const endsMs = body.readDoubleBE()
    // Re-encode the challenge, because different base64url strings can decode to the same bytes.
    const text = bytes.toString('base64url')
    if (endsMs <= nowMs || this.#used.has(text)) return false
    this.#used.set(text, endsMs)
    return true
  }

  /** Computes an HMAC-SHA-256 (RFC 2104) with a key that is generated at each startup. */
  #seal(body: Uint8Array): Buffer {
    return createHmac('sha256', this.#key).update(body).digest()
  }
}

/**
 * Parses the public key of a passkey from DER-encoded SPKI.
 *
 * @throws INVALID_ARGUMENT if it is not a type of key that browsers use for passkeys (Ed25519, RSA
 *   or P-256)
 */
export function readPublicKey(der: Uint8Array): KeyObject {
  try {
    const key = createPublicKey({ key: Buffer.from(der), format: 'der', type: 'spki' })
    const curve = key.asymmetricKeyDetails?.namedCurve
    const { asymmetricKeyType: type } = key
    if (type === 'ed25519' || type === 'rsa' || curve === 'prime256v1') return key
  } catch {
    // Fall through to the error below.
  }
  throw new DpsError('INVALID_ARGUMENT', 'this kind of passkey is not supported')
}
