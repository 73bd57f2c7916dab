/**
 * The daemon of a device. It runs the connection to the cluster, the status reports, the services
 * that use them, the listener for the web app and WebDAV, and a control port for commands.
 */
import { createHash, randomBytes, randomUUID, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { errorToJson, type PairReport } from '../api-protocol/index.js'
import { Lifecycle, type Part, toDpsError, writeFileDurably } from '../base/index.js'
import { type ApiClient, DeviceReporter, deviceFileOf } from '../client/index.js'
import { createLog, type Log, type LogInit } from '../observability/index.js'
import { DataDir } from '../store/index.js'
import { DeviceLink, type DeviceLinkStatus } from './link.js'
import { WebListener, type WebListenerInit, type WebStatus } from './web-listener.js'

/** The dependencies passed to each service that runs in the device daemon. */
export interface DevicePartInit {
  /** An API client whose reads are linearizable. See {@link DeviceLink.client} for its errors. */
  client: ApiClient
  log: Log
  dataDir: string
  /** The name of the device. */
  name: string
  /**
   * Sets the sync status that `device ls` and the web app show. It can be called at any rate,
   * because only changes are sent.
   */
  report(pairs: readonly PairReport[]): void
}

export interface DeviceDaemonInit {
  dataDir: string
  log: Pick<LogInit, 'level' | 'format'>
  /** Additional multiaddrs for the cluster's nodes. See `DeviceLinkInit`. */
  addrs: readonly string[]
  mdns?: boolean
  /** The dps-node version to report, so that the drive can flag outdated devices. */
  version?: string
  web: WebListenerInit
  /**
   * Creates the services, which start after the cluster connection and stop before it. They must be
   * able to start without a network.
   */
  parts(init: DevicePartInit): Part[] | Promise<Part[]>
}

export interface DeviceStatus extends DeviceLinkStatus {
  uptimeMs: number
  pairs: readonly PairReport[]
  web: WebStatus
}

/**
 * The long-running process of a device. It holds the data directory's lock, and starts and stops
 * the device's services in order.
 */
export class DeviceDaemon {
  readonly name: string
  /** Resolves when a command asks the daemon to stop. */
  readonly stopped: Promise<void>
  readonly #lifecycle: Lifecycle

  private constructor(name: string, stopped: Promise<void>, lifecycle: Lifecycle) {
    this.name = name
    this.stopped = stopped
    this.#lifecycle = lifecycle
  }

  /**
   * Starts the daemon and its services. This works without a network connection.
   *
   * @throws FAILED_PRECONDITION (exit code 11) if another process is using the data directory, and
   *   the errors of `DeviceLink.open`
   */
  static async start(init: DeviceDaemonInit): Promise<DeviceDaemon> {
    const { dataDir, addrs, mdns = false } = init
    const instanceId = randomUUID()
    const log = await createLog({ ...init.log, bindings: { instance_id: instanceId } })
    const link = DeviceLink.open(dataDir, { addrs, mdns, log, holdsLock: true })
    let dir: DataDir | undefined
    const client = link.client({ checksVersion: true })
    const close = async () => {
      client.close()
      await link.close().finally(() => dir?.close())
    }
    try {
      dir = await DataDir.open(dataDir, { create: false, isDevice: true })
      const warnings = [
        dir.warning,
        dir.exposure?.message,
        await deviceFileOf(dataDir).readSync().repair(),
      ]
      for (const warning of warnings) if (warning !== undefined) log.warn(warning)
      const reporter = new DeviceReporter(client, log, init.version)
      link.onChange = () => reporter.repeat()
      const { name } = link.status()
      const report = (pairs: readonly PairReport[]) => reporter.report(pairs)
      const parts = await init.parts({ client, log, dataDir, name, report })
      let askToStop!: () => void
      const stopped = new Promise<void>((resolve) => {
        askToStop = resolve
      })
      const web = new WebListener({ dataDir, link, log }, init.web)
      const status = (): DeviceStatus => {
        const uptimeMs = Math.round(performance.now())
        return { ...link.status(), uptimeMs, pairs: reporter.pairs, web: web.status() }
      }
      const control = controlPort(dir.paths.api, instanceId, { status, askToStop, web })
      const lifecycle = new Lifecycle([
        { serviceId: 'device-link', stop: close },
        reporter,
        ...parts,
        web,
        control,
      ])
      await lifecycle.start()
      return new DeviceDaemon(name, stopped, lifecycle)
    } catch (error) {
      await close().catch(() => {})
      throw error
    }
  }

  /**
   * Stops the services in reverse order, closes the cluster connection and releases the data
   * directory.
   */
  stop(): Promise<void> {
    return this.#lifecycle.stop()
  }
}

/**
 * Creates the loopback server for `GET /status`, `POST /stop`, and the two requests of
 * {@link answerForWeb}. Commands discover it through `api.json`, in the same way that they discover
 * a node.
 */
function controlPort(
  path: string,
  instanceId: string,
  { status, askToStop, web }: { status(): DeviceStatus; askToStop(): void; web: WebListener },
): Part {
  const token = randomBytes(32).toString('base64url')
  const hash = (text: string) => createHash('sha256').update(text).digest()
  const server = createServer(({ method, url, headers }, response) => {
    const isOwner = timingSafeEqual(hash(headers.authorization ?? ''), hash(`Bearer ${token}`))
    const route = isOwner ? `${method} ${url}` : ''
    if (route === 'GET /status') response.end(JSON.stringify(status()))
    else if (route === 'POST /stop') response.end('{}', askToStop)
    else if (route === 'POST /listen' || route === 'POST /login')
      void answerForWeb(web, route, response)
    else response.writeHead(isOwner ? 404 : 401).end()
  })
  const close = () => server.close().closeAllConnections()
  return {
    serviceId: 'device-control',
    start: async () => {
      await once(server.listen(0, '127.0.0.1'), 'listening')
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
      const text = JSON.stringify({ url, token, instanceId, pid: process.pid, isDevice: true })
      await writeFileDurably(path, `${text}\n`).catch((error) => {
        close()
        throw error
      })
    },
    stop: async () => {
      close()
      await rm(path, { force: true })
    },
  }
}

/**
 * Opens the web listener. `POST /listen` responds with its address. `POST /login` responds with a
 * line that has a login link, and ends when a browser has used the link.
 */
async function answerForWeb(
  web: WebListener,
  route: string,
  response: ServerResponse,
): Promise<void> {
  try {
    const proxy = await web.open()
    if (route === 'POST /listen') response.end(JSON.stringify({ url: proxy.url }))
    else response.write(`${JSON.stringify(proxy.createLogin(() => response.end()))}\n`)
  } catch (error) {
    response.writeHead(500).end(JSON.stringify(errorToJson(toDpsError(error))))
  }
}
