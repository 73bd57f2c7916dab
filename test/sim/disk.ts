/**
 * A machine's disk, with the data that survives a power failure. The durable data is kept apart
 * from what the running process believes to have written, so the checks don't depend on the code
 * under test.
 */
import { DpsError } from '../../src/base/index.js'
import type { SimProcess } from './process.js'
import type { Rng } from './random.js'
import type { World } from './world.js'

export interface DiskFault {
  /** Mean duration of a synced write. */
  syncMs: number
  /** One in this many writes takes a hundred times as long; 0 means never. */
  hiccupEvery: number
  /** Every write takes exactly the mean duration. @default false */
  exact?: boolean
}

/**
 * Longest write. A disk that stalls for longer counts as broken, and a member on it could not
 * recover.
 */
const WRITE_US_MAX = 3_000_000

/** A write that is stored completely or not at all. */
interface Write {
  apply(): void
  readonly sync: boolean
}

export class SimDisk {
  readonly world: World
  readonly random: Rng
  readonly fault: DiskFault
  full = false
  /** Makes the next write fail, although the disk may have stored it. */
  failing = false
  /** Until this time, nothing that waits for the disk ends. */
  hangsUntilUs = 0
  /** Total number of writes, for the tests of the simulator. */
  writes = 0
  #areas: DiskArea[] = []

  constructor(world: World, random: Rng, fault: DiskFault) {
    this.world = world
    this.random = random
    this.fault = fault
  }

  area(): DiskArea {
    const area = new DiskArea(this)
    this.#areas.push(area)
    return area
  }

  latencyUs(): number {
    return Math.max(0, this.hangsUntilUs - this.world.nowUs) + this.#ownLatencyUs()
  }

  #ownLatencyUs(): number {
    const { syncMs, hiccupEvery, exact } = this.fault
    if (exact) return syncMs * 1_000
    const slow = hiccupEvery > 0 && this.random.below(hiccupEvery) === 0
    const us = this.random.exponential(syncMs * 1_000 * (slow ? 100 : 1))
    return 20 + Math.min(us, WRITE_US_MAX)
  }

  /**
   * Ends the process. The kernel still writes what the process has written. If the power fails too,
   * only synced data survives, and a random part of the rest.
   */
  crash(power: boolean): void {
    for (const area of this.#areas) area.crash(power)
  }
}

/**
 * One database on the disk. Its writes reach the disk in order. After a failed write it accepts no
 * more until it is reopened.
 */
export class DiskArea {
  readonly #disk: SimDisk
  /** Writes that may not be durable yet, oldest first. */
  #pending: Write[] = []
  #broken: DpsError | undefined
  #busyUntilUs = 0

  constructor(disk: SimDisk) {
    this.#disk = disk
  }

  /** Opens the database for a new process. Earlier errors no longer matter. */
  open(): void {
    this.#broken = undefined
    this.#pending = []
    this.#busyUntilUs = 0
  }

  /** The error after which this database accepts no more writes. */
  get broken(): DpsError | undefined {
    return this.#broken
  }

  /**
   * Resolves when the data is written. With `sync`, this and all earlier writes are durable then.
   *
   * @param apply adds the write to the durable data
   */
  write(process: SimProcess, sync: boolean, apply: () => void): Promise<void> {
    const disk = this.#disk
    disk.writes++
    if (this.#broken !== undefined) return Promise.reject(this.#broken)
    const write: Write = { apply, sync }
    if (disk.full || disk.failing) {
      disk.failing = false
      this.#broken = disk.full
        ? new DpsError('RESOURCE_EXHAUSTED', 'no space left on the simulated disk')
        : new DpsError('INTERNAL', 'the simulated disk failed')
      const error = this.#broken
      // The write may have reached the disk. The next process will find out.
      if (disk.random.chance(0.5)) this.#pending.push(write)
      return new Promise((_, reject) => process.inputAfter(disk.latencyUs(), () => reject(error)))
    }
    this.#pending.push(write)
    if (!sync) {
      // The kernel writes it to the disk later.
      disk.world.at(1e6 + disk.latencyUs(), () => this.#flush(write))
      return new Promise((resolve) => process.inputAfter(10, resolve))
    }
    const { nowUs } = disk.world
    const hangsUs = Math.max(0, disk.hangsUntilUs - nowUs)
    this.#busyUntilUs = Math.max(nowUs + hangsUs, this.#busyUntilUs) + disk.latencyUs() - hangsUs
    return new Promise((resolve) => {
      disk.world.at(this.#busyUntilUs - nowUs, () => {
        this.#flush(write)
        process.input(resolve)
      })
    })
  }

  /** Makes all writes up to this one durable. */
  #flush(write: Write): void {
    const at = this.#pending.indexOf(write)
    if (at === -1) return
    for (const each of this.#pending.splice(0, at + 1)) each.apply()
  }

  crash(power: boolean): void {
    const { random } = this.#disk
    const { length } = this.#pending
    // An incomplete batch counts as not written, because its checksum is wrong.
    const kept = power ? (random.chance(0.5) ? 0 : random.below(length + 1)) : length
    for (const write of this.#pending.splice(0).slice(0, kept)) write.apply()
  }
}
