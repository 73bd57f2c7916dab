/**
 * The announcement schedule, which records the keys that this node announces and when each is due.
 * It is stored on disk and survives restarts.
 *
 * Each key has two rows. `k<key>` holds the due time (8 bytes, big-endian milliseconds).
 * `t<due time, 16 hex digits><key>` is empty and orders the keys by due time. `<key>` is the
 * CID's multihash in base32. The empty row `v` says that the due times are those of discovery keys.
 */

import { type Clock, HOUR_MS, SerialQueue, type Table, type TableOp } from '../../base/index.js'
import { type ProvideKey, provideKey } from './keys.js'

export interface DueKey extends ProvideKey {
  dueAtMs: number
}

export interface ScheduleInit {
  /**
   * Maximum time between two announcements of the same key.
   * @default 22 h
   */
  intervalMs?: number
}

// kad-dht uses the same interval. A record is valid for 48 h.
const INTERVAL_MS = 22 * 3_600_000
/** Minimum time between two announcements of the same key, as a fraction of the interval. */
const GAP_SHARE = 1 / 11
const BATCH_KEYS = 1000
const MIGRATED_ROW = 'v'

/** A persistent queue of DHT keys, ordered by the time at which each must next be announced. */
export class ProvideQueue {
  readonly #table: Table
  readonly #clock: Clock
  /** Length of the cycle in which every key is announced once, in key space order. */
  readonly #cycleMs: number
  readonly #gapMs: number
  /** Serializes changes, because each one is a read-modify-write of rows. */
  readonly #changing = new SerialQueue()
  #size = 0
  #waiting = 0
  #nextAtMs: number | undefined

  constructor(table: Table, clock: Clock, init: ScheduleInit = {}) {
    this.#table = table
    this.#clock = clock
    const intervalMs = init.intervalMs ?? INTERVAL_MS
    this.#gapMs = Math.ceil(intervalMs * GAP_SHARE)
    this.#cycleMs = intervalMs - this.#gapMs
  }

  /** Number of keys in the schedule. */
  get size(): number {
    return this.#size
  }

  /** Number of keys that are due to be announced. */
  get waiting(): number {
    return this.#waiting
  }

  /** The earliest due time of any key, which may be in the past. */
  get nextAtMs(): number | undefined {
    return this.#nextAtMs
  }

  /** Recounts all keys by scanning the table. Must be called at startup and after a failure. */
  recount(): Promise<void> {
    return this.#changing.run(async () => {
      const now = this.#clock.now()
      this.#size = 0
      this.#waiting = 0
      this.#nextAtMs = undefined
      for await (const [row] of this.#table.iterator({ gte: 't', lt: 'u' })) {
        const dueAtMs = dueOfRow(row)
        this.#nextAtMs ??= dueAtMs
        this.#size += 1
        if (dueAtMs <= now) this.#waiting += 1
      }
    })
  }

  /**
   * Recounts the keys that are due, without reading any others. Call this when keys may have become
   * due over time.
   */
  countDue(): Promise<void> {
    return this.#changing.run(async () => {
      let waiting = 0
      const lt = `t${hex(this.#clock.now() + 1)}`
      for await (const _ of this.#table.iterator({ gte: 't', lt })) waiting += 1
      this.#waiting = waiting
    })
  }

  /**
   * Adds keys to the schedule with the due time `dueAtMs`. Keys that are already scheduled keep
   * their due time.
   * @returns the texts of the keys that were added
   */
  add(texts: Iterable<string>, dueAtMs: number): Promise<string[]> {
    return this.#changing.run(async () => {
      const fresh: string[] = []
      for (const part of parts([...new Set(texts)])) {
        const known = await this.#table.getMany(part.map((text) => `k${text}`))
        const missing = part.filter((_, index) => known[index] === undefined)
        await this.#table.batch(missing.flatMap((text) => rows(text, dueAtMs)))
        fresh.push(...missing)
      }
      this.#size += fresh.length
      if (dueAtMs <= this.#clock.now()) this.#waiting += fresh.length
      if (fresh.length > 0) this.#nextAtMs = Math.min(this.#nextAtMs ?? dueAtMs, dueAtMs)
      return fresh
    })
  }

  /** Resolves when all changes made so far have been written. */
  settled(): Promise<void> {
    return this.#changing.settled()
  }

  /** Checks, for each key, whether it is in the schedule. */
  async has(texts: readonly string[]): Promise<boolean[]> {
    const known = await this.#table.getMany(texts.map((text) => `k${text}`))
    return known.map((value) => value !== undefined)
  }

  /** Returns the first batch of keys, which is all of them if the schedule is small. */
  async first(): Promise<ProvideKey[]> {
    const keys: ProvideKey[] = []
    for await (const [row] of this.#table.iterator({ gte: 'k', lt: 'l', limit: BATCH_KEYS })) {
      keys.push(provideKey(row.slice(1)))
    }
    return keys
  }

  /** Returns up to `limit` keys that are due, most overdue first. */
  async due(limit: number): Promise<DueKey[]> {
    await this.#changing.settled()
    const due: DueKey[] = []
    const end = `t${hex(this.#clock.now() + 1)}`
    for await (const [row] of this.#table.iterator({ gte: 't', lt: end, limit })) {
      due.push({ ...provideKey(row.slice(17)), dueAtMs: dueOfRow(row) })
    }
    return due
  }

  /**
   * Schedules the next announcement of keys that were just announced. Keys that were removed in the
   * meantime are not added back.
   * @returns the texts of the keys that are still in the schedule
   */
  done(keys: readonly ProvideKey[]): Promise<string[]> {
    const now = this.#clock.now()
    return this.#move(keys, (key) => nextSlot(key.kadId, now, this.#cycleMs, this.#gapMs))
  }

  /**
   * Makes keys due immediately if they were scheduled while the clock was set too far ahead.
   * Otherwise, their records would expire before the next announcement.
   */
  rescheduleFarFuture(): Promise<void> {
    return this.#makeDue(this.#cycleMs + this.#gapMs + HOUR_MS)
  }

  /**
   * Makes all keys of a schedule from version 0.5.0 due, once. That version announced plain CIDs, so
   * no peer has a record under their discovery keys.
   */
  async migrate(): Promise<void> {
    const [isMigrated] = await this.#table.getMany([MIGRATED_ROW])
    if (isMigrated !== undefined) return
    await this.#makeDue(1)
    await this.#table.batch([{ type: 'put', key: MIGRATED_ROW, value: new Uint8Array(0) }])
  }

  /** Makes the keys due immediately that would be due in `inMs` or later. */
  async #makeDue(inMs: number): Promise<void> {
    const now = this.#clock.now()
    const gte = `t${hex(now + inMs)}`
    for (;;) {
      const keys: ProvideKey[] = []
      for await (const [row] of this.#table.iterator({ gte, lt: 'u', limit: BATCH_KEYS })) {
        keys.push(provideKey(row.slice(17)))
      }
      if ((await this.#move(keys, () => now)).length < BATCH_KEYS) return
    }
  }

  /** Reschedules keys whose announcement failed, so that they are due at `dueAtMs`. */
  async postpone(keys: readonly ProvideKey[], dueAtMs: number): Promise<void> {
    await this.#move(keys, () => dueAtMs)
  }

  /** Removes keys from the schedule. Keys that are not scheduled are ignored. */
  forget(texts: readonly string[]): Promise<void> {
    return this.#changing.run(async () => {
      const now = this.#clock.now()
      for (const part of parts(texts)) {
        const operations: TableOp[] = []
        for (const { text, dueAtMs } of await this.#known(part)) {
          operations.push(
            { type: 'del', key: `k${text}` },
            { type: 'del', key: timeRow(text, dueAtMs) },
          )
          this.#size -= 1
          if (dueAtMs <= now) this.#waiting -= 1
        }
        await this.#table.batch(operations)
      }
      await this.#findNext()
    })
  }

  #move(keys: readonly ProvideKey[], dueAt: (key: ProvideKey) => number): Promise<string[]> {
    return this.#changing.run(async () => {
      const now = this.#clock.now()
      const byText = new Map(keys.map((key) => [key.text, key]))
      const moved: string[] = []
      for (const part of parts([...byText.keys()])) {
        const operations: TableOp[] = []
        for (const { text, dueAtMs: before } of await this.#known(part)) {
          const dueAtMs = dueAt(byText.get(text)!)
          moved.push(text)
          this.#nextAtMs = Math.min(this.#nextAtMs ?? 0, dueAtMs)
          operations.push({ type: 'del', key: timeRow(text, before) }, ...rows(text, dueAtMs))
          if (before <= now) this.#waiting -= 1
          if (dueAtMs <= now) this.#waiting += 1
        }
        await this.#table.batch(operations)
      }
      await this.#findNext()
      return moved
    })
  }

  async #known(texts: readonly string[]): Promise<{ text: string; dueAtMs: number }[]> {
    const values = await this.#table.getMany(texts.map((text) => `k${text}`))
    return texts.flatMap((text, index) => {
      const value = values[index]
      return value === undefined ? [] : [{ text, dueAtMs: readTime(value) }]
    })
  }

  /**
   * Updates `#nextAtMs`. The scan starts at its previous value, because no key is due earlier and a
   * scan from the start would have to skip all the deleted rows.
   */
  async #findNext(): Promise<void> {
    const gte = `t${hex(this.#nextAtMs ?? 0)}`
    this.#nextAtMs = undefined
    for await (const [row] of this.#table.iterator({ gte, lt: 'u', limit: 1 })) {
      this.#nextAtMs = dueOfRow(row)
    }
  }
}

/**
 * Returns the next due time of a key. The key's position in the key space determines its slot in
 * the cycle. This spreads the load evenly, and keys that are due together are neighbours with the
 * same closest peers.
 */
export function nextSlot(kadId: Uint8Array, nowMs: number, cycleMs: number, gapMs: number): number {
  const place = new DataView(kadId.buffer, kadId.byteOffset).getUint32(0) / 2 ** 32
  const earliest = nowMs + gapMs
  const inCycle = Math.floor(earliest / cycleMs) * cycleMs + Math.floor(place * cycleMs)
  return inCycle >= earliest ? inCycle : inCycle + cycleMs
}

function rows(text: string, dueAtMs: number): TableOp[] {
  const value = new Uint8Array(8)
  new DataView(value.buffer).setBigUint64(0, BigInt(dueAtMs))
  return [
    { type: 'put', key: `k${text}`, value },
    { type: 'put', key: timeRow(text, dueAtMs), value: new Uint8Array(0) },
  ]
}

function readTime(value: Uint8Array): number {
  if (value.length !== 8) return 0
  return Number(new DataView(value.buffer, value.byteOffset, value.length).getBigUint64(0))
}

function timeRow(text: string, dueAtMs: number): string {
  return `t${hex(dueAtMs)}${text}`
}

function dueOfRow(row: string): number {
  return Number.parseInt(row.slice(1, 17), 16)
}

function hex(ms: number): string {
  return Math.max(0, Math.floor(ms)).toString(16).padStart(16, '0')
}

function* parts(texts: readonly string[]): Generator<string[]> {
  for (let at = 0; at < texts.length; at += BATCH_KEYS) yield texts.slice(at, at + BATCH_KEYS)
}
