/**
 * Shares a resource, for example memory, so that nobody can use it up. A party may have half of what the others leave:
 * the dynamic threshold of Choudhury and Hahne, "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches" (1998).
 */
import type { AbortOptions } from './abort.js'

/** A user of a resource. Two parties are the same if their strings are equal. */
export interface Party {
  /** A person, a program with a key of its own, or all strangers together. */
  readonly name: string
  /** A link or an address. The members of one `name` divide its share by the same rule. Unique among all parties. */
  readonly member?: string
  /** True for strangers and guests. All such parties together divide half of the resource by the same rule. */
  readonly isVisitor?: boolean
}

/** The owner of the node. An eighth of each resource is kept for it, and it may have three quarters. */
export const OWNER_PARTY: Party = { name: 'owner' }

interface Waiter {
  party: Party
  amount: number
  enter(): void
}

/**
 * Shares `total` units of a resource, for example bytes of memory, so that no party can use it up. All amounts have the
 * unit of `total`.
 */
export class FairLimit {
  readonly total: number
  #used = 0
  #usedByVisitors = 0
  readonly #byName = new Map<string, number>()
  readonly #byMember = new Map<string, number>()
  /** By member or name. Each queue is served in order, and the queues take turns. */
  readonly #queues = new Map<string, Set<Waiter>>()

  constructor(total: number) {
    this.total = total
  }

  get used(): number {
    return this.#used
  }

  /** The parties that wait in {@link acquire}. */
  get waiting(): Party[] {
    return [...this.#queues.values()].map(([first]) => first!.party)
  }

  /** The amount that the party's member has, or without a member that of its whole name. */
  usedBy({ name, member }: Party): number {
    return (member === undefined ? this.#byName.get(name) : this.#byMember.get(member)) ?? 0
  }

  /** Whether the party may have `amount` more. Always true for a name that has nothing, so that everybody gets a turn. */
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

  /** Counts what the party has taken, whether it fits or not. A negative amount gives it back. */
  add({ name, member, isVisitor }: Party, amount: number): void {
    this.#used += amount
    if (isVisitor) this.#usedByVisitors += amount
    addTo(this.#byName, name, amount)
    if (member !== undefined) addTo(this.#byMember, member, amount)
    if (amount < 0 && this.#queues.size > 0) this.#admit()
  }

  /**
   * Calls `enter` as soon as `amount` fits. `enter` must {@link add} it.
   *
   * @returns undefined if it fits at once, which saves the caller a turn. The promise rejects with the signal's reason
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
      // To the end of the map, where this loop finds it again.
      if (this.#queues.delete(key)) this.#queues.set(key, queue)
    }
  }
}

function addTo(sums: Map<string, number>, key: string, amount: number): void {
  const sum = (sums.get(key) ?? 0) + amount
  if (sum === 0) sums.delete(key)
  else sums.set(key, sum)
}
