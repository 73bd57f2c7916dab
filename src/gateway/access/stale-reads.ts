/**
 * Decides who may read from a node without a quorum. Such a node can't hear that a token, a link or a user was removed.
 * So after some time it serves only its owner, whose rights don't come from the cluster.
 */
import { type AbortOptions, DpsError, delay } from '../../base/index.js'
import type { QuorumContact } from '../../metadata/index.js'
import { BROWSER, isKnown, OWNER, type Principal } from './principal.js'

export type QuorumFacts = Pick<QuorumContact, 'currentAtMs' | 'ageMs' | 'confirm'>

export interface StaleReadLimits {
  /** Milliseconds after the last contact with a quorum in which users, tokens and S3 keys are served. */
  usersMs: number
  /** The same for guests with a link. */
  guestsMs: number
}

/** Callers that are not known cause at most one question to the quorum in this time. */
const STRANGERS_EVERY_MS = 200

export class StaleReads {
  readonly #contact: QuorumFacts
  readonly #limits: StaleReadLimits
  /** The question for strangers that has not been sent yet. */
  #next: Promise<void> | undefined

  constructor(contact: QuorumFacts, limits: StaleReadLimits) {
    this.#contact = contact
    this.#limits = limits
  }

  /** Changes after this time may be missing in a stale answer. Milliseconds since the epoch. */
  get sinceMs(): number {
    return this.#contact.currentAtMs
  }

  /** Whether the rights of the principal are too old to be used without {@link confirm}. */
  isOverdue(principal: Principal): boolean {
    if (principal === OWNER || principal.name === BROWSER.name || !isKnown(principal)) return false
    const { usersMs, guestsMs } = this.#limits
    const limitMs = principal.verbs.has('guest') ? Math.min(usersMs, guestsMs) : usersMs
    return this.#contact.ageMs >= limitMs
  }

  /** Resolves when this node knows the current users, tokens and links. @throws UNAVAILABLE without a quorum */
  async confirm(options: AbortOptions = {}): Promise<void> {
    if (await this.#contact.confirm(options)) return
    const what = 'this node is cut off from its cluster, so it cannot check your access'
    throw new DpsError('UNAVAILABLE', what, {
      hint: 'ask the owner to start the machines that are off, or use another node',
    })
  }

  /** Like {@link confirm}, for callers that anybody can be. They wait a moment and share one question. */
  confirmForStranger(): Promise<void> {
    this.#next ??= delay(STRANGERS_EVERY_MS).then(() => {
      this.#next = undefined
      return this.confirm()
    })
    return this.#next
  }
}
