/**
 * Logins that an app asks for and a person grants in a browser. The app keeps a secret, and the browser gets a ticket
 * that doesn't reveal it.
 *
 * Anybody can ask. So a request takes no memory here, and can't displace another: its facts are in the signed ticket.
 */
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { DpsError, type MonotonicClock } from '../../base/index.js'
import type { AccessToken } from '../../metadata/index.js'

/** The time to grant a login, as in Nextcloud. */
export const APP_LOGIN_MS = 20 * 60_000
/** Ten times as many as one person can have tokens. */
const GRANTS_MAX = 10_000
const APP_CHARACTERS_MAX = 120

export interface Asker {
  /** What the app calls itself. */
  app: string
  address: string
}

type Invitation = Pick<AccessToken, 'id' | 'secretHash' | 'user' | 'label'>

interface Ticket extends Asker {
  id: string
  untilMs: number
}

/** Apps need a name for every account, and the owner of the node has none. */
export function loginNameOf(user: string | undefined): string {
  return user || 'owner'
}

export class AppLogins {
  readonly #clock: MonotonicClock
  readonly #key = randomBytes(32)
  /** By the id of the ticket. An entry stays after its use, so that a ticket works only once. */
  readonly #grants = new LRUCache<string, { invitation?: Invitation }>({ max: GRANTS_MAX })

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  begin({ app, address }: Asker): { secret: string; ticket: string } {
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

  /** Undefined unless the ticket can still be granted. */
  find(text: string): Asker | undefined {
    const ticket = this.#read(text)
    return ticket && { app: ticket.app, address: ticket.address }
  }

  /** @throws NOT_FOUND unless the ticket can still be granted */
  async grant<T extends Invitation>(text: string, invite: () => Promise<T>): Promise<T> {
    const ticket = this.#read(text)
    if (ticket === undefined) {
      throw new DpsError('NOT_FOUND', 'this login was used already, or is too old', {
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

  /** The invitation for the app with this secret. The cluster decides whether it is still open. */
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
