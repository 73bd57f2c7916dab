/**
 * Shares a resource, such as memory, so that no single party can exhaust it. Each party may use
 * half of what the others leave free. This is the dynamic threshold scheme from Choudhury and
 * Hahne, "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches" (1998).
 */
import type { AbortOptions } from './abort.js'

/**
 * A consumer of a shared resource. Parties are compared by their `name` and `member` strings, not
 * by object identity.
 */
export interface Party {
  /**
   * Identifies the party: a user, an application with its own key, or all untrusted peers as one
   * group.
   */
  readonly name: string
  /**
   * Identifies a member of the party, such as a share link or a network address. Members split
   * their party's share by the same rule that applies between parties. Must be unique across all
   * parties.
   */
  readonly member?: string
  /**
   * True for untrusted peers and guests. All visitors together are limited to half of the resource,
   * which they split by the same rule that applies between parties.
   */
  readonly isVisitor?: boolean
}

/**
 * The party that represents the node's owner. One eighth of each resource is reserved for the
 * owner, who may use up to three quarters.
 */
export const OWNER_PARTY: Party = { name: 'owner' }

interface Waiter {
  party: Party
  amount: number
  enter(): void
}

/**
 * Shares `total` units of a resource, such as bytes of memory, so that no single party can exhaust
 * it. All amounts use the same unit as `total`.
 */
export class FairLimit {
  readonly total: number
  #used = 0
  #usedByVisitors = 0
  readonly #byName = new Map<string, number>()
  readonly #byMember = new Map<string, number>()
  /**
   * Wait queues, keyed by member, or by name for a party without a member. Each queue is FIFO, and
   * the queues are served round-robin.
   */
  readonly #queues = new Map<string, Set<Waiter>>()

  constructor(total: number) {
    this.total = total
  }

  /** The amount currently in use by all parties combined. */
  get used(): number {
    return this.#used
  }

  /** The parties that are currently waiting in {@link acquire}. */
  get waiting(): Party[] {
    return [...this.#queues.values()].map(([first]) => first!.party)
  }

  /**
   * Returns the amount in use by the party's `member`, or by the whole party if no member is given.
   */
  usedBy({ name, member }: Party): number {
    return (member === undefined ? this.#byName.get(name) : this.#byMember.get(member)) ?? 0
  }

  /**
   * Checks whether the party may take `amount` more units. A party that currently holds nothing is
   * always admitted, so that no party starves.
   */
  fits(party: Party, amount: number): boolean {
    const used = this.#byName.get(party.name) ?? 0
    if (used === 0) return true
    const left = this.total - (this.#used - used)
    const reserve = this.total / 8
    if (party.name === OWNER_PARTY.name) return used + amount <= Math.max(reserve, 0.75 * left)
    const forUsers = left - Math.max(0, reserve - this.usedBy(OWNER_PARTY))
    const forVisitors = this.total / 2 - (this.#usedByVisitors - used)
    const share = (party.isVisitor ? Math.min(forUsers, forVisitors) : forUsers) / 2
    if (used + amount > share) return false
    if (party.member === undefined) return true
    const own = this.usedBy(party)
    return own === 0 || own + amount <= (share - (used - own)) / 2
  }

  /**
   * Charges `amount` to the party, even if that exceeds its share. A negative amount releases the
   * resource.
   */
  add({ name, member, isVisitor }: Party, amount: number): void {
    this.#used += amount
    if (isVisitor) this.#usedByVisitors += amount
    addTo(this.#byName, name, amount)
    if (member !== undefined) addTo(this.#byMember, member, amount)
    if (amount < 0 && this.#queues.size > 0) this.#admit()
  }

  /**
   * Waits until `amount` fits within the party's share, and then calls `enter`, which must charge
   * it with {@link add}.
   *
   * @returns undefined if the amount fits immediately, which saves the caller an `await`. Otherwise
   *   a promise, which rejects with the signal's reason on abort
   */
  acquire(waiter: Waiter, { signal }: AbortOptions = {}): Promise<void> | undefined {
    const { party, amount } = waiter
    const key = party.member ?? party.name
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (!this.#queues.has(key) && this.fits(party, amount)) return void waiter.enter()
    return new Promise((resolve, reject) => {
      const queue = this.#queues.get(key) ?? new Set()
      const leave = () => {
        signal?.removeEventListener('abort', onAbort)
        queue.delete(queued)
        if (queue.size === 0) this.#queues.delete(key)
      }
      const onAbort = () => {
        leave()
        reject(signal!.reason)
        this.#admit()
      }
      const enter = () => {
        leave()
        waiter.enter()
        resolve()
      }
      const queued = { party, amount, enter }
      this.#queues.set(key, queue.add(queued))
      signal?.addEventListener('abort', onAbort, { once: true })
    })
  }

  #admit(): void {
    for (const [key, queue] of this.#queues) {
      const [first] = queue
      if (!this.fits(first!.party, first!.amount)) continue
      first!.enter()
      // Move the queue to the end of the map, where this loop will reach it again.
      if (this.#queues.delete(key)) this.#queues.set(key, queue)
    }
  }
}

function addTo(sums: Map<string, number>, key: string, amount: number): void {
  const sum = (sums.get(key) ?? 0) + amount
  if (sum === 0) sums.delete(key)
  else sums.set(key, sum)
}
