/**
 * Login flow in which an app requests access and the user approves it in a browser. The app keeps a
 * secret, and the browser gets a ticket that doesn't reveal that secret.
 *
 * Anyone can request a login, so pending requests are stateless: their data is stored in the signed
 * ticket. A request therefore uses no memory here and can't evict another request.
 */
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { DpsError, type MonotonicClock } from '../../base/index.js'
import type { AccessToken } from '../../metadata/index.js'

/** Time within which the user must approve a login. It matches Nextcloud's limit. */
export const APP_LOGIN_MS = 20 * 60_000
/**
 * Maximum number of approved logins to remember. This is ten times the number of tokens that one
 * user can have.
 */
const GRANTS_MAX = 10_000
const APP_CHARACTERS_MAX = 120

export interface AppLoginRequest {
  /** Name that the app reports for itself. */
  app: string
  address: string
}

type Invitation = Pick<AccessToken, 'id' | 'secretHash' | 'user' | 'label'>

interface Ticket extends AppLoginRequest {
  id: string
  untilMs: number
}

/**
 * Returns the login name of an account. The node's owner has no user name, but apps require one, so
 * the owner is called `owner`.
 */
export function loginNameOf(user: string | undefined): string {
  return user || 'owner'
}

/**
 * Issues signed tickets for app logins and remembers which ones were approved. A restart
 * invalidates all tickets.
 */
export class AppLogins {
  readonly #clock: MonotonicClock
  readonly #key = randomBytes(32)
  /**
   * Approved logins by ticket id. Entries are kept after use, so that each ticket works only once.
   */
  readonly #grants = new LRUCache<string, { invitation?: Invitation }>({ max: GRANTS_MAX })

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /**
   * Starts a login. Returns the secret that the app polls with and the ticket to open in the
   * browser.
   */
  begin({ app, address }: AppLoginRequest): { secret: string; ticket: string } {
    const secret = randomBytes(32).toString('hex')
    const ticket: Ticket = {
      id: this.#sign('secret', secret),
      app: app.replace(/[^ -~]/g, '').slice(0, APP_CHARACTERS_MAX),
      address,
      untilMs: Math.round(this.#clock.monotonicMs()) + APP_LOGIN_MS,
    }
    const facts = Buffer.from(JSON.stringify(ticket)).toString('base64url')
    return { secret, ticket: `${facts}.${this.#sign('ticket', facts)}` }
  }

  /**
   * Returns the app that requested a ticket, or undefined if the ticket is invalid, expired or
   * already approved.
   */
  find(text: string): AppLoginRequest | undefined {
    const ticket = this.#read(text)
    return ticket && { app: ticket.app, address: ticket.address }
  }

  /**
   * Approves a login and stores the invitation that `invite` creates. If `invite` fails, the ticket
   * can be used again.
   *
   * @throws NOT_FOUND if the ticket is invalid, expired or already approved
   */
  async grant<T extends Invitation>(text: string, invite: () => Promise<T>): Promise<T> {
    const ticket = this.#read(text)
    if (ticket === undefined) {
      throw new DpsError('NOT_FOUND', 'this login has expired or was already used', {
        hint: 'log in again in the app',
      })
    }
    this.#grants.set(ticket.id, {})
    try {
      const invitation = await invite()
      this.#grants.set(ticket.id, { invitation })
      return invitation
    } catch (error) {
      this.#grants.delete(ticket.id)
      throw error
    }
  }

  /**
   * Returns the invitation for the app login with this secret, if the user has approved it. The
   * cluster decides whether the invitation is still valid.
   */
  invitationOf(secret: string): Invitation | undefined {
    return this.#grants.get(this.#sign('secret', secret))?.invitation
  }

  #read(text: string): Ticket | undefined {
    const [, facts, signature] = /^([\w-]+)\.([\w-]{43})$/.exec(text) ?? []
    if (facts === undefined || signature === undefined) return undefined
    const expected = this.#sign('ticket', facts)
    if (!timingSafeEqual(Buffer.from(signature), Buffer.from(expected))) return undefined
    const ticket: Ticket = JSON.parse(Buffer.from(facts, 'base64url').toString())
    const isOpen = ticket.untilMs > this.#clock.monotonicMs() && !this.#grants.has(ticket.id)
    return isOpen ? ticket : undefined
  }

  #sign(purpose: 'secret' | 'ticket', text: string): string {
    return createHmac('sha256', this.#key).update(`${purpose} ${text}`).digest('base64url')
  }
}
