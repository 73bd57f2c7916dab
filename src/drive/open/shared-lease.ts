/** A reference-counted lease for open files that share chunks. */
import type { Lease } from '../../store/index.js'

/**
 * Time after which an unused chunk lease expires. An open file uses its lease every time it writes
 * to the store.
 */
export const LEASE_TTL_MS = 7 * 24 * 3600 * 1000

/**
 * Wraps a lease with a reference count that starts at 1, and releases the lease when the count
 * reaches 0.
 */
export class SharedLease {
  readonly #lease: Pick<Lease, 'release'>
  #users = 1

  constructor(lease: Pick<Lease, 'release'>) {
    this.#lease = lease
  }

  /** Adds a reference. Each call must be matched by a call to {@link release}. */
  share(): this {
    this.#users++
    return this
  }

  /** Drops one reference, and releases the underlying lease if it was the last one. */
  async release(): Promise<void> {
    this.#users--
    if (this.#users === 0) await this.#lease.release()
  }
}
