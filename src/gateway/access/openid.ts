/**
 * Login through an external identity provider (OpenID Connect), such as that of a company or an
 * email service.
 *
 * The browser is redirected to the provider, where the user logs in, and returns with an
 * authorization code. This node exchanges the code for a signed ID token. This never creates an
 * account: an admin must have added the user first.
 */
import { LRUCache } from 'lru-cache'
import type { Configuration } from 'openid-client'
import { DpsError, type WallClock } from '../../base/index.js'

export interface OpenIdSettings {
  /** The provider's issuer URL, exactly as the provider reports it. */
  issuer: string
  clientId: string
  clientSecret: string
  /** The ID token claim that contains the user name. */
  claim: string
}

/** A login that is in progress. */
interface Attempt {
  verifier: string
  nonce: string
  endsMs: number
}

const ATTEMPT_MS = 10 * 60_000
/** Maximum number of logins in progress. Beyond this, the oldest is evicted. */
const ATTEMPTS_MAX = 1_000

/** Runs the OpenID Connect authorization code flow, with PKCE, against one provider. */
export class OpenIdLogins {
  readonly #settings: OpenIdSettings
  readonly #clock: WallClock
  /** Logins in progress, keyed by their random `state` parameter. */
  readonly #attempts = new LRUCache<string, Attempt>({ max: ATTEMPTS_MAX })
  #configuration: Promise<Configuration> | undefined

  constructor(settings: OpenIdSettings, clock: WallClock) {
    this.#settings = settings
    this.#clock = clock
  }

  /** Host name of the provider, for display to users. */
  get provider(): string {
    return new URL(this.#settings.issuer).host
  }

  /**
   * Starts a login at the provider.
   *
   * @param redirectUri the URL to which the provider redirects the browser afterwards
   * @returns the URL of the provider's login page, and the `state` value that the browser must
   *   return with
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
   * Completes a login by exchanging the authorization code for an ID token.
   *
   * @param answer the callback URL that the browser returned with
   * @returns the user name, in lower case
   * @throws UNAUTHENTICATED if the provider doesn't confirm a user name
   */
  async finish(answer: URL, state: string): Promise<string> {
    const openId = await import('openid-client')
    const attempt = this.#attempts.get(state)
    this.#attempts.delete(state)
    if (attempt === undefined || attempt.endsMs <= this.#clock.now()) {
      throw new DpsError('UNAUTHENTICATED', 'this login has expired or was already used')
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
      throw new DpsError('UNAUTHENTICATED', `${this.provider} did not confirm this login`, {
        cause,
      })
    }
  }

  #nameIn(claims: Record<string, unknown>): string {
    const { claim } = this.#settings
    const name = claims[claim]
    if (typeof name !== 'string' || name === '') {
      throw new DpsError('UNAUTHENTICATED', `${this.provider} did not send the '${claim}' claim`, {
        hint: 'choose a different claim with the openid.claim setting',
      })
    }
    // Without verification, anyone could register someone else's email address with the provider.
    if (claim === 'email' && claims.email_verified !== true) {
      throw new DpsError(
        'UNAUTHENTICATED',
        `${this.provider} has not verified the email address ${name}`,
      )
    }
    return name.toLowerCase()
  }

  /**
   * Returns the provider's configuration. It is fetched at the first login, because the provider
   * may be unreachable when this node starts.
   */
  #discover(): Promise<Configuration> {
    this.#configuration ??= this.#askProvider().catch((cause) => {
      this.#configuration = undefined
      throw new DpsError('UNAVAILABLE', `${this.provider} is not responding`, { cause })
    })
    return this.#configuration
  }

  async #askProvider(): Promise<Configuration> {
    const { allowInsecureRequests, discovery } = await import('openid-client')
    const { clientId, clientSecret } = this.#settings
    const issuer = new URL(this.#settings.issuer)
    // The settings allow plain HTTP only for a provider on this machine.
    const execute = issuer.protocol === 'http:' ? [allowInsecureRequests] : []
    return discovery(issuer, clientId, clientSecret || undefined, undefined, { execute })
  }
}
