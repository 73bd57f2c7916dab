/**
 * Logins with an account at another server (OpenID Connect), for example that of a company or of a mail provider.
 *
 * The browser goes to that server, where the person logs in, and comes back with a code. This node exchanges the code
 * for a signed statement of who the person is. Nobody gets an account by this: an admin has added the user before.
 */
import { LRUCache } from 'lru-cache'
import type { Configuration } from 'openid-client'
import { DpsError, type WallClock } from '../../base/index.js'

export interface OpenIdSettings {
  /** Address of the other server, as it names itself. */
  issuer: string
  clientId: string
  clientSecret: string
  /** The field of the statement that contains the name of the user. */
  claim: string
}

/** A login that has begun. */
interface Attempt {
  verifier: string
  nonce: string
  endsMs: number
}

const ATTEMPT_MS = 10 * 60_000
/** The oldest ones are forgotten first. */
const ATTEMPTS_MAX = 1_000

export class OpenIdLogins {
  readonly #settings: OpenIdSettings
  readonly #clock: WallClock
  /** By their state, which is a random text. */
  readonly #attempts = new LRUCache<string, Attempt>({ max: ATTEMPTS_MAX })
  #configuration: Promise<Configuration> | undefined

  constructor(settings: OpenIdSettings, clock: WallClock) {
    this.#settings = settings
    this.#clock = clock
  }

  /** The host name of the other server, for people. */
  get provider(): string {
    return new URL(this.#settings.issuer).host
  }

  /**
   * @param redirectUri where the browser comes back to
   * @returns the address of the login page, and a text that the browser must bring back
   */
  async begin(redirectUri: string): Promise<{ url: URL; state: string }> {
    const openId = await import('openid-client')
    const configuration = await this.#discover()
    const verifier = openId.randomPKCECodeVerifier()
    const nonce = openId.randomNonce()
    const state = openId.randomState()
    this.#attempts.set(state, { verifier, nonce, endsMs: this.#clock.now() + ATTEMPT_MS })
    const url = openId.buildAuthorizationUrl(configuration, {
      redirect_uri: redirectUri,
      scope: 'openid email profile',
      code_challenge: await openId.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
      nonce,
      state,
    })
    return { url, state }
  }

  /**
   * @param answer the address with which the browser came back
   * @returns the name of the user
   * @throws UNAUTHENTICATED if the other server doesn't confirm a name
   */
  async finish(answer: URL, state: string): Promise<string> {
    const openId = await import('openid-client')
    const attempt = this.#attempts.get(state)
    this.#attempts.delete(state)
    if (attempt === undefined || attempt.endsMs <= this.#clock.now()) {
      throw new DpsError('UNAUTHENTICATED', 'this login is too old, or was used already')
    }
    const configuration = await this.#discover()
    try {
      const tokens = await openId.authorizationCodeGrant(configuration, answer, {
        pkceCodeVerifier: attempt.verifier,
        expectedNonce: attempt.nonce,
        expectedState: state,
        idTokenExpected: true,
      })
      const claims = tokens.claims()!
      const isComplete = claims[this.#settings.claim] !== undefined
      const more = isComplete
        ? {}
        : await openId.fetchUserInfo(configuration, tokens.access_token, claims.sub)
      return this.#nameIn({ ...more, ...claims })
    } catch (cause) {
      if (cause instanceof DpsError) throw cause
      throw new DpsError('UNAUTHENTICATED', `${this.provider} has not confirmed this login`, {
        cause,
      })
    }
  }

  #nameIn(claims: Record<string, unknown>): string {
    const { claim } = this.#settings
    const name = claims[claim]
    if (typeof name !== 'string' || name === '') {
      throw new DpsError('UNAUTHENTICATED', `${this.provider} has sent no '${claim}'`, {
        hint: 'choose another field in the setting openid.claim',
      })
    }
    // Otherwise anybody could enter the address of somebody else there.
    if (claim === 'email' && claims.email_verified !== true) {
      throw new DpsError('UNAUTHENTICATED', `${this.provider} has not verified the address ${name}`)
    }
    return name.toLowerCase()
  }

  /** The other server may be away when this node starts, so it is asked at the first login. */
  #discover(): Promise<Configuration> {
    this.#configuration ??= this.#askProvider().catch((cause) => {
      this.#configuration = undefined
      throw new DpsError('UNAVAILABLE', `${this.provider} does not answer`, { cause })
    })
    return this.#configuration
  }

  async #askProvider(): Promise<Configuration> {
    const { allowInsecureRequests, discovery } = await import('openid-client')
    const { clientId, clientSecret } = this.#settings
    const issuer = new URL(this.#settings.issuer)
    // The settings allow this only for a server on this machine.
    const execute = issuer.protocol === 'http:' ? [allowInsecureRequests] : []
    return discovery(issuer, clientId, clientSecret || undefined, undefined, { execute })
  }
}
