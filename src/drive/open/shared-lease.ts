/** A lease that several open files use, because they share chunks. */
import type { Lease } from '../../store/index.js'

export class SharedLease {
  readonly #lease: Pick<Lease, 'release'>
  #users = 1

  constructor(lease: Pick<Lease, 'release'>) {
    this.#lease = lease
  }

  /** Adds a user, which must also call {@link release}. */
  share(): this {
    this.#users++
    return this
  }

  async release(): Promise<void> {
    this.#users--
    if (this.#users === 0) await this.#lease.release()
  }
}
