/**
 * Checks logins with passkeys (WebAuthn). The browser signs a challenge of this node with a private key that never
 * leaves the person's device. It only does so for the host name at which the passkey was added.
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

/** A person needs some time to find the phone or the key. */
const CHALLENGE_MS = 5 * 60_000
const NONCE_BYTES = 16
const HASH_BYTES = 32

export class Passkeys {
  readonly #clock: WallClock
  readonly #key = randomBytes(32)
  /** Challenges with which somebody has logged in, and when they end. All others need no memory. */
  readonly #used = new Map<string, number>()

  constructor(clock: WallClock) {
    this.#clock = clock
  }

  createChallenge(): string {
    const body = Buffer.alloc(8 + NONCE_BYTES)
    body.writeDoubleBE(this.#clock.now() + CHALLENGE_MS)
    randomBytes(NONCE_BYTES).copy(body, 8)
    return Buffer.concat([body, this.#seal(body)]).toString('base64url')
  }

  /**
   * Whether one of the passkeys has signed an unused challenge of this node. A challenge works once.
   *
   * @param host as the browser has sent it, with the port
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
    // Several texts can mean the same bytes.
    const text = bytes.toString('base64url')
    if (endsMs <= nowMs || this.#used.has(text)) return false
    this.#used.set(text, endsMs)
    return true
  }

  /** HMAC-SHA-256 (RFC 2104) with a key of this run. */
  #seal(body: Uint8Array): Buffer {
    return createHmac('sha256', this.#key).update(body).digest()
  }
}

/** @throws INVALID_ARGUMENT unless it is a key of a kind that browsers use for passkeys */
export function readPublicKey(der: Uint8Array): KeyObject {
  try {
    const key = createPublicKey({ key: Buffer.from(der), format: 'der', type: 'spki' })
    const curve = key.asymmetricKeyDetails?.namedCurve
    const { asymmetricKeyType: type } = key
    if (type === 'ed25519' || type === 'rsa' || curve === 'prime256v1') return key
  } catch {
    // The error below says it.
  }
  throw new DpsError('INVALID_ARGUMENT', 'this kind of passkey is not supported')
}
