/**
 * Decides who may read from a node that has no quorum. Such a node can't learn that a token, link
 * or user was removed, so after a while it serves only its owner, whose rights don't come from the
 * cluster.
 */
import { type AbortOptions, DpsError, delay } from '../../base/index.js'
import type { QuorumContact } from '../../metadata/index.js'
import { BROWSER, isKnown, OWNER, type Principal } from './principal.js'

export type QuorumFacts = Pick<QuorumContact, 'currentAtMs' | 'ageMs' | 'confirm'>

export interface StaleReadLimits {
  /**
   * How long users, tokens and S3 keys are served after the last contact with a quorum, in
   * milliseconds.
   */
  usersMs: number
  /**
   * How long guests with a link are served after the last contact with a quorum, in milliseconds.
   */
  guestsMs: number
}

/** Minimum interval between quorum checks triggered by unauthenticated callers. */
const STRANGERS_EVERY_MS = 200

/**
 * Limits how long access rights are trusted after the last contact with a quorum, and reconfirms
 * them on demand.
 */
export class StaleReads {
  readonly #contact: QuorumFacts
  readonly #limits: StaleReadLimits
  /**
   * The next quorum check, shared by all unauthenticated callers. Cleared when the check starts.
   */
  #next: Promise<void> | undefined

  constructor(contact: QuorumFacts, limits: StaleReadLimits) {
    this.#contact = contact
    this.#limits = limits
  }

  /** Time after which changes may be missing from a stale read, in milliseconds since the epoch. */
  get sinceMs(): number {
    return this.#contact.currentAtMs
  }

  /**
   * Returns whether the principal's rights are too stale to use without calling {@link confirm}
   * first.
   */
  isOverdue(principal: Principal): boolean {
    if (principal === OWNER || principal.name === BROWSER.name || !isKnown(principal)) return false
    const { usersMs, guestsMs } = this.#limits
    const limitMs = principal.verbs.has('guest') ? Math.min(usersMs, guestsMs) : usersMs
    return this.#contact.ageMs >= limitMs
  }

  /**
   * Contacts a quorum and resolves once this node's users, tokens and links are up to date.
   *
   * @throws UNAVAILABLE if there is no quorum
   */
  async confirm(options: AbortOptions = {}): Promise<void> {
    if (await this.#contact.confirm(options)) return
    const what = 'this node cannot reach the rest of its cluster, so it cannot verify your access'
    throw new DpsError('UNAVAILABLE', what, {
      hint: 'ask the owner to turn on the machines that are offline, or use another node',
    })
  }

  /**
   * Runs {@link confirm} for an unauthenticated caller. These callers wait briefly and share a
   * single quorum check.
   */
  confirmForStranger(): Promise<void> {
    this.#next ??= delay(STRANGERS_EVERY_MS).then(() => {
      this.#next = undefined
      return this.confirm()
    })
    return this.#next
  }
}
