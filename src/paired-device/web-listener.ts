/**
 * Decides when and where a device serves the web app and WebDAV.
 *
 * The listener opens when `web` or `connect` is first used, and from then on at every start. Its
 * port is saved and never changes by itself, because WebDAV programs store the address. It doesn't
 * default to the port of a node, which could then fail to start on the same computer.
 */
import { randomInt } from 'node:crypto'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type CommandForm,
  DpsError,
  MirroredFile,
  PacedWorker,
  type Part,
  SerialQueue,
  systemTime,
  toDpsError,
  writeFileDurably,
} from '../base/index.js'
import type { DeviceProxy } from '../gateway/index.js'
import type { Log } from '../observability/index.js'
import { DavPasswords } from './dav-passwords.js'
import { loginsFolderOf, readDeviceFile } from './file.js'
import type { DeviceLink } from './link.js'

export interface WebListenerInit {
  /** The port from the settings, or 0 to use the saved one or pick one. */
  port: number
  /** The directory of the built web app. */
  webDir: string | undefined
  commandForm: CommandForm
}

/** The state of the listener. Both fields are null if it has never been used. */
export interface WebStatus {
  url: string | null
  /** Why the listener could not be opened. */
  error: { message: string; hint: string } | null
}

/** The range of picked ports, which is below the ephemeral ports of all systems. */
const PORT_RANGE = [20_000, 30_000] as const
const PICKS_MAX = 50
/** Interval between attempts to get back a port that another program has taken. */
const RETRY_MS = 5_000

/** Runs a device's {@link DeviceProxy}. A failure to open it doesn't stop the device. */
export class WebListener implements Part {
  readonly serviceId = 'device-web'
  readonly #dataDir: string
  readonly #folder: string
  readonly #link: Pick<DeviceLink, 'socket' | 'connect'>
  readonly #log: Log
  readonly #init: WebListenerInit
  readonly #portFile: MirroredFile<number>
  readonly #queue = new SerialQueue()
  readonly #reopener: PacedWorker
  #proxy: DeviceProxy | undefined
  #error: DpsError | undefined

  constructor(
    {
      dataDir,
      link,
      log,
    }: { dataDir: string; link: Pick<DeviceLink, 'socket' | 'connect'>; log: Log },
    init: WebListenerInit,
  ) {
    this.#dataDir = dataDir
    this.#folder = loginsFolderOf(dataDir, readDeviceFile(dataDir).id)
    this.#link = link
    this.#log = log
    this.#init = init
    this.#portFile = new MirroredFile(join(this.#folder, 'listener.json'), (bytes) => {
      const { port } = JSON.parse(bytes.toString())
      return Number.isInteger(port) && port > 0 && port <= 65_535 ? port : undefined
    })
    const retry = async () => ((await this.#reopen()) ? undefined : RETRY_MS)
    this.#reopener = new PacedWorker({ ...systemTime, log }, retry, { name: 'web-listener' })
  }

  /** Opens the listener if it has been used before. */
  async start(): Promise<void> {
    if (this.#portFile.exists() && !(await this.#reopen())) this.#reopener.start(RETRY_MS)
  }

  /** Closes the listener. */
  async stop(): Promise<void> {
    await this.#reopener.stop()
    await this.#queue.close()
    await this.#proxy?.close()
  }

  /** Returns the listener's address, or why it has none. */
  status(): WebStatus {
    const error = this.#error
    return {
      url: this.#proxy?.url ?? null,
      error: error ? { message: error.message, hint: error.hint ?? '' } : null,
    }
  }

  /**
   * Opens the listener unless it is open, and saves its port.
   *
   * @throws FAILED_PRECONDITION if the port can't be used
   */
  open(): Promise<DeviceProxy> {
    return this.#queue.run(async () => {
      const saved = await this.#portFile.read()
      await saved.repair()
      this.#proxy ??= await this.#listen(this.#init.port || saved.value)
      this.#error = undefined
      const { port } = this.#proxy
      if (port !== saved.value) {
        await mkdir(this.#folder, { recursive: true, mode: 0o700 })
        await this.#portFile.write(`${JSON.stringify({ port })}\n`)
      }
      return this.#proxy
    })
  }

  /** Tries to open the listener, logs a new failure, and returns whether the listener is open. */
  async #reopen(): Promise<boolean> {
    await this.open().catch((thrown) => {
      const error = toDpsError(thrown)
      if (error.message !== this.#error?.message)
        this.#log.warn({ hint: error.hint }, error.message)
      this.#error = error
    })
    return this.#proxy !== undefined
  }

  async #listen(fixed: number | undefined): Promise<DeviceProxy> {
    const { DeviceProxy } = await import('./load-proxy.js')
    const passwords = new DavPasswords(this.#dataDir)
    const components = {
      ...this.#init,
      token: readDeviceFile(this.#dataDir).token,
      socket: () => this.#link.socket(),
      connect: () => this.#link.connect(),
      grantOf: (password: string) => passwords.grantOf(password),
      table: fileTable(this.#folder, this.#log),
    }
    for (let picks = 1; ; picks++) {
      const port = fixed ?? randomInt(...PORT_RANGE)
      try {
        return await DeviceProxy.open(components, port)
      } catch (cause) {
        if (fixed !== undefined || picks === PICKS_MAX) throw portError(port, cause)
      }
    }
  }
}

function portError(port: number, cause: unknown): DpsError {
  const isInUse = (cause as NodeJS.ErrnoException).code === 'EADDRINUSE'
  const why = isInUse ? 'another program is using it' : toDpsError(cause).message
  const other = `127.0.0.1:${randomInt(...PORT_RANGE)}`
  const move = `restart dps-node after choosing another port, which changes the WebDAV address: dps-node config set api.listen ${other}`
  return new DpsError(
    'FAILED_PRECONDITION',
    `can't serve the web app and WebDAV on port ${port}: ${why}`,
    {
      cause,
      ...(isInUse && { reason: 'PORT_IN_USE' }),
      hint: isInUse ? `stop that program, or ${move}` : move,
    },
  )
}

/**
 * Stores the browser sessions in a JSON file. Losing it only means logging in again, so a corrupt
 * file counts as empty, and a full disk doesn't prevent a login.
 */
function fileTable(folder: string, log: Log) {
  const pathOf = (key: string) => join(folder, `${key}.json`)
  return {
    get: async (key: string) => {
      try {
        const bytes = await readFile(pathOf(key))
        new Map(JSON.parse(bytes.toString()))
        return bytes
      } catch {
        return undefined
      }
    },
    put: (key: string, bytes: Uint8Array) =>
      writeFileDurably(pathOf(key), bytes).catch(async (err) => {
        // The old file could bring back a session that has been logged out.
        await rm(pathOf(key), { force: true })
        log.warn(
          { err },
          'could not save the browser sessions, so they will end at the next restart',
        )
      }),
  }
}
