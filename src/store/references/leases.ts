/**
 * Manages the leases of this process, and those that an earlier process left in the `meta`
 * database.
 */
import { randomUUID } from 'node:crypto'
import { type Clock, confirmedNow, DiskFullError, isWrongDate } from '../../base/index.js'
import { type Digest, digestHex, digestKey } from '../../content/index.js'
import type { ChunkInfo } from '../chunks/chunk-store.js'
import type { SequenceRange } from '../chunks/keys.js'
import type { Lease } from '../lease.js'
import { DigestFilter } from './digest-filter.js'
import type { MetaDb } from './meta.js'

interface Row {
  purpose: string
  subject?: string
  startSequence: number
  /**
   * Set once the lease is suspended. The lease doesn't cover chunks with this sequence number or a
   * higher one.
   */
  endSequence?: number
  expiresAt: number
  ttlMs: number
}

/**
 * Maximum number of digests that a lease holds in memory, at about 300 bytes each. Without a limit,
 * publishing a hundred million chunks that are already stored would take gigabytes.
 *
 * Beyond the limit, the digests move into a Bloom filter. The filter isn't persisted, so after a
 * restart such a lease covers all chunks that were stored earlier.
 */
const PROTECTED_MAX = 200_000
/**
 * Maximum number of new chunks that a lease tracks individually. Beyond it, the lease covers every
 * chunk stored while it is open, including those of other operations, whose space then can't be
 * reclaimed until the lease is released.
 */
const NEW_MAX = 16_384

/** Opens, persists and expires the leases that protect chunks from garbage collection. */
export class Leases {
  readonly #meta: MetaDb
  readonly #rows: ReturnType<typeof rowsOf>
  readonly #digests: ReturnType<typeof digestsOf>
  readonly #clock: Clock
  readonly #nextSequence: () => number
  readonly #held = new Map<string, HeldLease>()
  /**
   * Leases that were released during a sweep. They continue to protect their chunks until the sweep
   * finishes.
   */
  #endedDuringSweep: HeldLease[] = []
  #sweeps = 0

  constructor(meta: MetaDb, clock: Clock, nextSequence: () => number) {
    this.#meta = meta
    this.#rows = rowsOf(meta)
    this.#digests = digestsOf(meta)
    this.#clock = clock
    this.#nextSequence = nextSequence
  }

  /** Loads the leases that an earlier process persisted, and marks them as suspended. */
  async load(): Promise<void> {
    const endSequence = this.#nextSequence()
    for await (const [id, text] of this.#rows.iterator()) {
      const row = parse(text)
      if (row === undefined) continue
      const lease = this.#hold(id, { endSequence, ...row })
      const range = { gte: `${id}:`, lt: `${id};` }
      const digests: Digest[] = []
      for await (const key of this.#digests.keys(range)) {
        digests.push(new Uint8Array(Buffer.from(key.slice(id.length + 1), 'hex')))
      }
      lease.restore(digests)
      lease.hasRow = true
      if (row.endSequence === undefined) await this.#save(lease)
    }
  }

  /**
   * Opens a lease that starts at the store's current sequence number, and persists it unless it is
   * volatile.
   */
  async open({ ttlMs, purpose, subject = '', isOptional, isVolatile }: LeaseInit): Promise<Lease> {
    const startSequence = this.#nextSequence()
    const expiresAt = this.#clock.now() + ttlMs
    const lease = this.#hold(randomUUID(), { purpose, subject, startSequence, expiresAt, ttlMs })
    lease.isOptional = isOptional === true
    if (isVolatile) return lease
    await this.#save(lease).catch((error) => {
      if (isOptional && error instanceof DiskFullError) return
      this.#held.delete(lease.id)
      throw error
    })
    return lease
  }

  /** Returns the lease with this id, or undefined if it has been released or never existed. */
  withId(id: string): Lease | undefined {
    return this.#held.get(id)
  }

  /** Returns all current leases, including suspended ones. */
  all(): Lease[] {
    return [...this.#held.values()]
  }

  #hold(id: string, row: Row): HeldLease {
    const lease = new HeldLease(id, row, {
      now: () => this.#clock.now(),
      flush: (lease) => this.#flush(lease),
      part: (whole) => this.#part(whole),
      release: (lease) => this.#release(lease),
      suspend: (lease) => this.#suspend(lease),
    })
    this.#held.set(id, lease)
    return lease
  }

  #part(whole: HeldLease): HeldLease {
    const part = this.#hold(randomUUID(), { ...whole.row, startSequence: this.#nextSequence() })
    part.whole = whole
    if (this.#held.has(whole.id)) whole.parts.add(part)
    else this.#held.delete(part.id)
    return part
  }

  // The write is not synced, because the row only matters after a process crash. A power failure
  // that loses the row also loses the unsynced chunks that it protects.
  #save(lease: HeldLease): Promise<void> {
    lease.hasRow = true
    return this.#rows.put(lease.id, JSON.stringify(lease.savedRow))
  }

  async #flush(lease: HeldLease): Promise<void> {
    const digests = lease.takeUnsaved()
    lease.hasRow = true
    await this.#meta.batch(
      [
        {
          type: 'put' as const,
          sublevel: this.#rows,
          key: lease.id,
          value: JSON.stringify(lease.savedRow),
        },
        ...digests.map((digest) => ({
          type: 'put' as const,
          sublevel: this.#digests,
          key: `${lease.id}:${digestHex(digest)}`,
          value: '',
        })),
      ],
      { sync: true },
    )
  }

  async #release(lease: HeldLease): Promise<void> {
    if (!this.#held.delete(lease.id)) return
    if (this.#sweeps > 0) this.#endedDuringSweep.push(lease)
    lease.whole?.parts.delete(lease)
    for (const part of lease.parts) await this.#release(part)
    if (lease.hasRow) await this.#rows.del(lease.id)
    if (lease.saved) await this.#digests.clear({ gte: `${lease.id}:`, lt: `${lease.id};` })
  }

  async #suspend(lease: HeldLease): Promise<void> {
    if (!this.#held.has(lease.id)) return
    if (lease.isEmpty(this.#nextSequence())) return this.#release(lease)
    lease.row.endSequence = this.#nextSequence()
    await this.#flush(lease)
  }

  /**
   * Releases expired leases. A lease that was last used while the clock was wrong gets a new expiry
   * time instead.
   */
  async expire(): Promise<void> {
    const now = this.#clock.now()
    for (const lease of [...this.#held.values()]) {
      if (lease.whole !== undefined) continue
      const { row } = lease
      const usedAt = row.expiresAt - row.ttlMs
      if (isWrongDate(usedAt, now)) {
        row.expiresAt = now + row.ttlMs
        if (lease.hasRow) await this.#save(lease)
      } else if (row.expiresAt <= confirmedNow(this.#clock, usedAt)) await this.#release(lease)
    }
  }

  /**
   * Starts a sweep. Until {@link endSweep}, leases that are released continue to protect their
   * chunks.
   */
  beginSweep(): void {
    this.#sweeps++
  }

  /**
   * Finishes a sweep. When no sweep is left, the leases that were released in the meantime stop
   * protecting their chunks.
   */
  endSweep(): void {
    this.#sweeps--
    if (this.#sweeps === 0) this.#endedDuringSweep = []
  }

  /**
   * Checks whether any lease was open while chunks in this sequence range were stored, and may
   * therefore protect them.
   */
  overlap({ from, to }: SequenceRange): boolean {
    return [...this.#held.values(), ...this.#endedDuringSweep].some(
      ({ row: { startSequence, endSequence = Number.POSITIVE_INFINITY } }) =>
        startSequence < to && endSequence > from,
    )
  }

  /** Returns a lease that protects the chunk, if there is one. */
  leaseOf({ digest, sequence }: ChunkInfo): Lease | undefined {
    for (const lease of this.#held.values()) if (lease.covers(digest, sequence)) return lease
    return this.#endedDuringSweep.find((lease) => lease.covers(digest, sequence))
  }
}

export interface LeaseInit {
  ttlMs: number
  purpose: string
  subject?: string
  /**
   * True if the lease doesn't have to survive a restart, so that failing to persist it on a full
   * disk is not an error.
   */
  isOptional?: boolean
  /** True if the lease lasts only as long as the process and is not written to disk. */
  isVolatile?: boolean
}

interface LeaseOwner {
  now(): number
  flush(lease: HeldLease): Promise<void>
  part(whole: HeldLease): Lease
  release(lease: HeldLease): Promise<void>
  suspend(lease: HeldLease): Promise<void>
}

class HeldLease implements Lease {
  readonly id: string
  readonly row: Row
  readonly #owner: LeaseOwner
  readonly #protected = new Set<string>()
  readonly #unsaved = new Map<string, Digest>()
  /** A Bloom filter of the digests that no longer fit in `#protected`. */
  #overflow: DigestFilter | undefined
  /**
   * Digests of the new chunks that were stored under this lease. Undefined once there are more than
   * `NEW_MAX`.
   */
  #new: Set<string> | undefined = new Set()
  isOptional = false
  /** The parent lease, if this lease was created by `part`. */
  whole: HeldLease | undefined
  readonly parts = new Set<HeldLease>()
  /** True once the lease has been written to the database. */
  hasRow = false
  /** True once any of the lease's digests have been written to the database. */
  saved = false

  constructor(id: string, row: Row, owner: LeaseOwner) {
    this.id = id
    this.row = row
    this.#owner = owner
  }

  get savedRow(): Row {
    return this.#overflow === undefined ? this.row : { ...this.row, startSequence: 0 }
  }

  get purpose(): string {
    return this.row.purpose
  }

  get subject(): string {
    return this.row.subject ?? ''
  }

  get expiresAt(): number {
    return (this.whole ?? this).row.expiresAt
  }

  get isSuspended(): boolean {
    return this.row.endSequence !== undefined
  }

  get startSequence(): number {
    return this.row.startSequence
  }

  restore(digests: readonly Digest[]): void {
    for (const digest of digests) this.#protected.add(digestKey(digest))
    this.saved = digests.length > 0
  }

  protect(digests: readonly Digest[]): void {
    // Each use extends the lease.
    const { row } = this.whole ?? this
    row.expiresAt = this.#owner.now() + row.ttlMs
    if (this.row.startSequence === 0) return
    for (const digest of digests) {
      const key = digestKey(digest)
      if (this.#protected.has(key)) continue
      this.#protected.add(key)
      if (this.#overflow === undefined) this.#unsaved.set(key, digest.slice())
    }
    if (this.#protected.size <= PROTECTED_MAX) return
    this.#overflow ??= new DigestFilter()
    for (const key of this.#protected) this.#overflow.add(key)
    this.#protected.clear()
    this.#unsaved.clear()
  }

  markNew(digests: readonly Digest[]): void {
    for (const digest of digests) {
      const key = digestKey(digest)
      this.#protected.delete(key)
      this.#unsaved.delete(key)
      this.#new?.add(key)
    }
    if (this.#new !== undefined && this.#new.size > NEW_MAX) this.#new = undefined
  }

  covers(digest: Digest, sequence: number): boolean {
    const { startSequence, endSequence = Number.POSITIVE_INFINITY } = this.row
    const coversAll = this.#new === undefined || this.isSuspended || startSequence === 0
    if (coversAll && sequence >= startSequence && sequence < endSequence) return true
    const key = digestKey(digest)
    if (this.#new?.has(key)) return true
    return this.#protected.has(key) || this.#overflow?.mayHave(key) === true
  }

  /**
   * Checks whether the lease protects nothing, given that `sequence` is the store's next sequence
   * number.
   */
  isEmpty(sequence: number): boolean {
    return this.savedRow.startSequence >= sequence && this.#protected.size === 0
  }

  takeUnsaved(): Digest[] {
    const digests = [...this.#unsaved.values()]
    this.#unsaved.clear()
    if (digests.length > 0) this.saved = true
    return digests
  }

  flush(): Promise<void> {
    return this.#owner.flush(this)
  }

  part(): Lease {
    return this.#owner.part(this)
  }

  release(): Promise<void> {
    return this.#owner.release(this)
  }

  suspend(): Promise<void> {
    return this.#owner.suspend(this)
  }
}

function rowsOf(meta: MetaDb) {
  return meta.sublevel<string, string>('leases', { keyEncoding: 'utf8', valueEncoding: 'utf8' })
}

function digestsOf(meta: MetaDb) {
  return meta.sublevel<string, string>('lease-digests', {
    keyEncoding: 'utf8',
    valueEncoding: 'utf8',
  })
}

function parse(text: string): Row | undefined {
  try {
    const row = JSON.parse(text) as Partial<Row>
    const numbers = [row.startSequence, row.expiresAt, row.ttlMs]
    if (!numbers.every((each) => Number.isFinite(each)) || typeof row.purpose !== 'string') {
      return undefined
    }
    return row as Row
  } catch {
    return undefined
  }
}
