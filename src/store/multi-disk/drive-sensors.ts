/**
 * Reads the temperature and power-on hours of the physical drives behind a node's disks, where the
 * system provides them. Linux exposes the temperature in sysfs, and `smartctl` reports the power-on
 * hours if the node has permission to query the drive.
 */
import { execFile } from 'node:child_process'
import { readdir, readFile, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'
import { drivesBelow } from './physical-drives.js'

export interface DriveState {
  /** Temperature of the drive in degrees Celsius, or 0 if it is unknown. */
  celsius: number
  /** Total number of hours that the drive has been powered on, or 0 if it is unknown. */
  hoursOn: number
}

export interface DriveSensorsInit {
  /**
   * Mount point of sysfs.
   * @default '/sys'
   */
  sys?: string
  /**
   * Name or path of the `smartctl` executable.
   * @default 'smartctl'
   */
  smartctl?: string
}

const UNKNOWN: DriveState = { celsius: 0, hoursOn: 0 }
const TEMPERATURE_MS = 60_000
const AGE_MS = 24 * 3600_000
const SMARTCTL_TIMEOUT_MS = 10_000

interface Known extends DriveState {
  temperatureAtMs: number
  ageAtMs: number
}

/**
 * Caches drive sensor readings. It refreshes the temperature at most once a minute, and the
 * power-on hours once a day.
 */
export class DriveSensors {
  readonly #sys: string
  readonly #smartctl: string
  /** The latest readings, keyed by disk path. */
  readonly #known = new Map<string, Known>()
  readonly #reading = new Map<string, Promise<void>>()

  constructor({ sys = '/sys', smartctl = 'smartctl' }: DriveSensorsInit = {}) {
    this.#sys = sys
    this.#smartctl = smartctl
  }

  /**
   * Returns the cached readings for a disk, and refreshes them in the background if they are stale.
   */
  stateOf(path: string): DriveState {
    const { celsius, hoursOn } = this.#known.get(path) ?? UNKNOWN
    if (!this.#reading.has(path)) void this.read(path)
    return { celsius, hoursOn }
  }

  /** Refreshes the readings for a disk if they are stale. Never rejects. */
  read(path: string): Promise<void> {
    const reading = this.#read(path)
      // A drive without sensors is not an error.
      .catch(() => {})
      .finally(() => this.#reading.delete(path))
    this.#reading.set(path, reading)
    return reading
  }

  async #read(path: string): Promise<void> {
    const nowMs = performance.now()
    const known = this.#known.get(path) ?? {
      ...UNKNOWN,
      temperatureAtMs: -AGE_MS,
      ageAtMs: -AGE_MS,
    }
    if (nowMs - known.temperatureAtMs < TEMPERATURE_MS) return
    this.#known.set(path, { ...known, temperatureAtMs: nowMs })
    const drive = (await drivesBelow((await stat(path)).dev, this.#sys))[0]!
    const celsius = (await this.#temperatureOf(drive)) ?? 0
    const isNew = nowMs - known.ageAtMs >= AGE_MS
    const hoursOn = isNew ? ((await this.#hoursOnOf(drive)) ?? 0) : known.hoursOn
    const ageAtMs = isNew ? nowMs : known.ageAtMs
    this.#known.set(path, { celsius, hoursOn, ageAtMs, temperatureAtMs: nowMs })
  }

  async #temperatureOf(drive: string): Promise<number | undefined> {
    const device = join(drive, 'device')
    // The sensor is in one of these two folders, depending on the driver.
    for (const folder of [join(device, 'hwmon'), device]) {
      const names = await readdir(folder).catch(() => [])
      const sensor = names.find((name) => /^hwmon\d+$/.test(name))
      if (sensor === undefined) continue
      const thousandths = await readFile(join(folder, sensor, 'temp1_input'), 'utf8')
      return Math.round(Number(thousandths) / 1000)
    }
    return undefined
  }

  async #hoursOnOf(drive: string): Promise<number | undefined> {
    // `--nocheck=standby` avoids spinning up a sleeping drive.
    const args = ['--json', '--nocheck=standby', '--attributes', `/dev/${basename(drive)}`]
    const options = { timeout: SMARTCTL_TIMEOUT_MS }
    const { stdout } = await promisify(execFile)(this.#smartctl, args, options).catch((error) => {
      // smartctl also exits with a non-zero code if the drive has logged past errors, so use its
      // output anyway.
      if (typeof error.stdout === 'string' && error.stdout !== '')
        return error as { stdout: string }
      return { stdout: '{}' }
    })
    return JSON.parse(stdout).power_on_time?.hours
  }
}
