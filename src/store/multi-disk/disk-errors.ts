/**
 * Counts the corruption that is found on each disk, and tracks the scrub that it calls for.
 *
 * A repaired chunk says nothing about its neighbours, so the first error makes a scrub of the whole
 * disk due. Later errors never restart that scrub. One that lies behind its position shows that the
 * disk is still decaying, and makes one more scrub due afterwards.
 *
 * Records are keyed by the id in the disk's marker, so they follow a disk to another mount point
 * and don't pass to its successor. They are kept in `meta/`, and in memory while that can't be
 * written.
 */
import { type Clock, DAY_MS, SerialQueue, type Table } from '../../base/index.js'
import type { Log } from '../../observability/index.js'

export interface DiskErrorsComponents {
  table: Pick<Table, 'get' | 'put'>
  clock: Pick<Clock, 'now'>
  log: Log
}

/** One corrupt record or database table. */
export interface DiskError {
  /** Identifies the place on the disk, so that finding it again does not count twice. */
  place: string
  /** Hex digest of the affected chunk, if it is one. */
  digest?: string
}

/** The identity of a disk. `serial` is that of its physical drive, if it is known. */
export interface DiskIdentity {
  id: string
  serial?: string | undefined
}

/** The errors of one disk. It is saved as JSON. */
export interface DiskRecord {
  serial?: string | undefined
  count: number
  /** Number of scrubs that these errors have made due, which is the number of separate incidents. */
  incidents: number
  /** Time of the latest error. */
  lastMs: number
  /** The places of the latest errors. */
  places: string[]
  /** The scrub that is due or running. */
  scrub?:
    | {
        /** Hex digest of the last chunk that was read. Empty at the start. */
        after: string
        /** Number of errors that were found since the disk was last known to be intact. */
        found: number
        /** Time spent reading so far. */
        workedMs: number
        /** Whether another scrub is due after this one. */
        isRepeated?: true
        /** Whether it waits for the repair of a volume that the previous scrub could not check. */
        isDeferred?: true
      }
    | undefined
  /** The next scrub starts no earlier than this. */
  restsUntilMs?: number
}

const KEY = 'disks'
const PLACES_MAX = 32
/** The count starts over after this long without an error. */
const REMEMBERED_MS = 365 * DAY_MS
/** Maximum number of records. Those of disks that were retired long ago are dropped first. */
const RECORDS_MAX = 64
/**
 * A disk rests for this multiple of the time that its last scrub spent reading, so that one with
 * new errors every day is not read without a break.
 */
const REST_FACTOR = 4
const REST_MS_MAX = 7 * DAY_MS

/** The persistent error counts of a node's disks. */
export class DiskErrors {
  /** Called after an error has been counted. */
  onError: () => void = () => {}
  readonly #components: DiskErrorsComponents
  readonly #saving = new SerialQueue()
  #records = new Map<string, DiskRecord>()
  #isSaved = true
  #isSaveQueued = false

  constructor(components: DiskErrorsComponents) {
    this.#components = components
  }

  /** Loads the records. Never rejects, because `meta/` may be what is corrupt. */
  async load(): Promise<void> {
    const { table, log } = this.#components
    try {
      const bytes = await table.get(KEY)
      if (bytes !== undefined) this.#records = new Map(JSON.parse(Buffer.from(bytes).toString()))
    } catch (err) {
      log.warn({ component: 'store', err }, "could not read the disks' error counts")
    }
  }

  /** Returns the record of a disk, unless it has none or was since copied to another drive. */
  of({ id, serial }: DiskIdentity): Readonly<DiskRecord> | undefined {
    const record = this.#records.get(id)
    if (record === undefined) return undefined
    const isMoved = Boolean(serial && record.serial && serial !== record.serial)
    const isOld = this.#components.clock.now() - record.lastMs >= REMEMBERED_MS
    if (!isMoved && !isOld) return record
    // The copy of a damaged disk has its damage too, so a scrub that is due stays due.
    return record.scrub && { ...record, serial, count: 0, incidents: 0 }
  }

  /** Counts an error, and makes a scrub due unless the current one will still get to it. */
  note(disk: DiskIdentity, { place, digest }: DiskError): void {
    const before = this.of(disk) ?? { count: 0, incidents: 0, lastMs: 0, places: [] }
    if (before.places.includes(place)) return
    const { scrub = { after: '', found: 0, workedMs: 0 } } = before
    const isBehind = digest !== undefined && digest <= scrub.after
    const isNew = before.scrub === undefined || (isBehind && !scrub.isRepeated)
    this.#set(disk.id, {
      ...before,
      serial: disk.serial ?? before.serial,
      count: before.count + 1,
      incidents: before.incidents + (isNew ? 1 : 0),
      lastMs: this.#components.clock.now(),
      places: [...before.places, place].slice(-PLACES_MAX),
      scrub: { ...scrub, found: scrub.found + 1, ...(isBehind && { isRepeated: true }) },
    })
    this.onError()
  }

  /** Returns the time until a disk's scrub may continue, or undefined if none is due. */
  dueInMs(disk: DiskIdentity): number | undefined {
    const { scrub, restsUntilMs = 0 } = this.of(disk) ?? {}
    const leftMs = restsUntilMs - this.#components.clock.now()
    // More than the maximum can only remain if the clock was running ahead.
    return scrub && (leftMs > REST_MS_MAX ? 0 : Math.max(0, leftMs))
  }

  /** Records that a disk's scrub has read up to the digest `after`. */
  advance(disk: DiskIdentity, after: string, tookMs: number): void {
    const record = this.of(disk)
    if (record?.scrub === undefined) return
    const scrub = { ...record.scrub, after, workedMs: record.scrub.workedMs + tookMs }
    this.#set(disk.id, { ...record, scrub })
  }

  /**
   * Records that a disk's scrub has reached the end.
   * @param options.isFresh true if all of the disk was just read, so that no repeat is needed
   * @param options.isPartial true if a corrupt volume was skipped, so that a scrub stays due
   */
  finish(disk: DiskIdentity, { isFresh = false, isPartial = false } = {}): void {
    const record = this.of(disk)
    if (record?.scrub === undefined) return
    const { isRepeated, found, workedMs } = record.scrub
    const next = { after: '', found, workedMs: 0, ...(isPartial && { isDeferred: true as const }) }
    this.#set(disk.id, {
      ...record,
      scrub: isPartial || (isRepeated && !isFresh) ? next : undefined,
      restsUntilMs: this.#components.clock.now() + Math.min(REST_MS_MAX, workedMs * REST_FACTOR),
    })
  }

  /** Saves any changes. A failure is only logged, and the next call tries again. */
  save(): Promise<void> {
    const { table, log } = this.#components
    if (this.#isSaveQueued) return this.#saving.settled()
    this.#isSaveQueued = true
    return this.#saving.run(async () => {
      this.#isSaveQueued = false
      if (this.#isSaved) return
      this.#isSaved = true
      await table.put(KEY, Buffer.from(JSON.stringify([...this.#records]))).catch((err) => {
        this.#isSaved = false
        log.debug({ component: 'store', err }, "could not save the disks' error counts")
      })
    })
  }

  #set(id: string, record: DiskRecord): void {
    this.#records.delete(id)
    this.#records = new Map([...this.#records.set(id, record)].slice(-RECORDS_MAX))
    this.#isSaved = false
    void this.save()
  }
}
