/**
 * The temperature and age of the drives below the disks of a node, where the system tells them: Linux has the
 * temperature in its files, and `smartctl` prints the age if this node may ask the drive.
 */
import { execFile } from 'node:child_process'
import { readdir, readFile, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'
import { drivesBelow } from './physical-drives.js'

export interface DriveState {
  /** 0: not known. */
  celsius: number
  /** How long the drive has been switched on in its life. 0: not known. */
  hoursOn: number
}

export interface DriveSensorsInit {
  /** @default '/sys' */
  sys?: string
  /** @default 'smartctl' */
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

export class DriveSensors {
  readonly #sys: string
  readonly #smartctl: string
  /** By the path of the disk. */
  readonly #known = new Map<string, Known>()
  readonly #reading = new Map<string, Promise<void>>()

  constructor({ sys = '/sys', smartctl = 'smartctl' }: DriveSensorsInit = {}) {
    this.#sys = sys
    this.#smartctl = smartctl
  }

  /** Returns what was read last, and reads again in the background if that is old. */
  stateOf(path: string): DriveState {
    const { celsius, hoursOn } = this.#known.get(path) ?? UNKNOWN
    if (!this.#reading.has(path)) void this.read(path)
    return { celsius, hoursOn }
  }

  read(path: string): Promise<void> {
    const reading = this.#read(path)
      // A drive without sensors is no problem.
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
    // Drivers put the sensor into one of these two places.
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
    // A drive that sleeps isn't woken.
    const args = ['--json', '--nocheck=standby', '--attributes', `/dev/${basename(drive)}`]
    const options = { timeout: SMARTCTL_TIMEOUT_MS }
    const { stdout } = await promisify(execFile)(this.#smartctl, args, options).catch((error) => {
      // Its exit code also tells of old errors of the drive.
      if (typeof error.stdout === 'string' && error.stdout !== '')
        return error as { stdout: string }
      return { stdout: '{}' }
    })
    return JSON.parse(stdout).power_on_time?.hours
  }
}
