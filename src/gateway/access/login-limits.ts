/**
 * Limits how often passwords can be tried. Every failed attempt of an address, and every failed attempt for a user,
 * counts for a while. A known client has attempts of its own, so nobody can lock out a user by failing on purpose. A
 * client is known by its device cookie, or else by an address from which the user has logged in before.
 *
 * A network has a much higher limit than a name, because many people may share it.
 *
 * Tokens, login codes, links, passkeys and the keys that the node makes have at least 128 random bits, and need no limit.
 */

import { hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import type { MonotonicClock } from '../../base/index.js'
import { networkOf } from '../../parsing/index.js'
import { TooManyError } from '../limits/budget.js'

/** After `failuresMax` failures, one more attempt is possible each `refillMs`. */
interface Subject {
  key: string
  failuresMax: number
  refillMs: number
}

const OF_NAME = { failuresMax: 10, refillMs: 30_000 }
const OF_NETWORK = { failuresMax: 100, refillMs: 1_000 }
/** When more are known, the oldest are forgotten. It takes 1,000 networks to cause that at once. */
const SUBJECTS_MAX = 100_000
const CLIENTS_MAX = 10_000

interface Failures {
  count: number
  sinceMs: number
}

export interface LoginAttempt {
  /** Whether the client has logged in before. */
  readonly isKnown: boolean
  succeeded(): void
}

export class LoginLimits {
  readonly #clock: MonotonicClock
  /** With `max`, the cache would allocate all its places at once. */
  readonly #failures = new LRUCache<string, Failures>({
    maxSize: SUBJECTS_MAX,
    sizeCalculation: () => 1,
  })
  /** Users and the addresses from which they have logged in. */
  readonly #trusted = new LRUCache<string, true>({ max: CLIENTS_MAX })

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /**
   * Counts an attempt as failed. Call `succeeded` if it succeeds.
   *
   * @param device identifies a client that has proved an earlier login of this user
   * @throws RESOURCE_EXHAUSTED when there were too many
   */
  attempt(user: string, address: string, device?: string): LoginAttempt {
    const admitted = this.admit(user, address, device)
    const subjects = this.#subjectsOf(user, address, device)
    for (const subject of subjects) this.#add(subject, 1)
    return {
      isKnown: admitted.isKnown,
      succeeded: () => {
        for (const subject of subjects) this.#add(subject, -1)
        admitted.succeeded()
      },
    }
  }

  /**
   * As {@link attempt}, but counts nothing. For a secret that was counted before: without the limit, the answer from a cache
   * would tell the right password from wrong ones.
   */
  admit(user: string, address: string, device?: string): LoginAttempt {
    for (const subject of this.#subjectsOf(user, address, device)) {
      if (this.#countOf(subject) < subject.failuresMax) continue
      throw new TooManyError('too many failed logins', {
        retryAfterS: subject.refillMs / 1000,
        hint: 'wait a minute; on the machine of the node this always works: dps-node web',
      })
    }
    return {
      isKnown: device !== undefined || this.#trusted.has(clientOf(user, address)),
      succeeded: () => {
        this.#trusted.set(clientOf(user, address), true)
      },
    }
  }

  #subjectsOf(user: string, address: string, device: string | undefined): Subject[] {
    if (device !== undefined) return [{ key: `device ${device} ${user}`, ...OF_NAME }]
    const client = clientOf(user, address)
    if (this.#trusted.has(client)) return [{ key: client, ...OF_NAME }]
    return [
      // A stranger chooses the name, and its length.
      { key: `user ${hash('sha256', user, 'base64')}`, ...OF_NAME },
      { key: `from ${networkOf(address)}`, ...OF_NETWORK },
    ]
  }

  #countOf({ key, refillMs }: Subject): number {
    const found = this.#failures.peek(key)
    if (found === undefined) return 0
    const passed = Math.floor((this.#clock.monotonicMs() - found.sinceMs) / refillMs)
    return Math.max(0, found.count - passed)
  }

  #add(subject: Subject, change: number): void {
    const count = this.#countOf(subject) + change
    if (count <= 0) this.#failures.delete(subject.key)
    else this.#failures.set(subject.key, { count, sinceMs: this.#clock.monotonicMs() })
  }
}

/** A user's name may be `user` or `from`, so this has a prefix of its own. */
function clientOf(user: string, address: string): string {
  return `client ${networkOf(address)} ${user}`
}
