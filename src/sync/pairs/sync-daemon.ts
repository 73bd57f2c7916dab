/**
 * Keeps a process running for each pair in a data directory, and reacts when commands change the
 * pairs. The daemon itself never accesses a synced folder.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import type { PacedWorker, Part } from '../../base/index.js'
import { createLog, type LogInit } from '../../observability/index.js'
import { Messenger, type MessengerComponents } from './messenger.js'
import type { SyncPair } from './pair-files.js'
import { PairProcess, type PairProcessComponents } from './pair-process.js'
import { isSamePair } from './pair-sync.js'
import { pairsWatcher } from './pairs-watcher.js'
import type { SyncStatus } from './status.js'

export interface SyncDaemonComponents
  extends Omit<PairProcessComponents, 'onStatus'>,
    Pick<MessengerComponents, 'client' | 'report'> {}

/**
 * Supervises one sync process per active pair, and reports their statuses to the user and the
 * drive.
 */
export class SyncDaemon implements Part {
  readonly serviceId = 'sync'
  readonly #components: SyncDaemonComponents
  readonly #pairsWatcher: PacedWorker
  readonly #messenger: Messenger
  /** All pairs, keyed by id. A paused pair has no `live` process. */
  readonly #pairs = new Map<string, { pair: SyncPair; status: SyncStatus; live?: PairProcess }>()
  /** Ids of pairs whose settings can't be read. */
  readonly #corrupt = new Set<string>()
  /** The last warning about the settings of each pair, so that it isn't logged at every check. */
  readonly #warnings = new Map<string, string>()
  /** Pending shutdowns of processes whose settings have changed. */
  readonly #stops = new Set<Promise<void>>()
  #isFirstUpdate = true
  readonly #id = randomUUID()
  /**
   * Loopback server that replies to each connection with the daemon's id once the status files are
   * up to date. Commands can't tell from a file or a process id whether they are.
   */
  readonly #server = createServer((socket) => {
    socket.on('error', () => {})
    void this.#check().then(() => socket.end(this.#id, () => socket.destroy()))
  })

  constructor(components: SyncDaemonComponents) {
    const { files, log } = components
    this.#components = components
    this.#messenger = new Messenger({ ...components, wake: (id) => this.wake(id) })
    this.#pairsWatcher = pairsWatcher(
      files,
      () => this.#update(),
      (err) => log.warn({ err }, 'could not read or update the sync settings'),
    )
  }

  /** Creates a daemon with its own logger, for running alongside a node. */
  static async withOwnLog(
    components: Omit<SyncDaemonComponents, 'log'>,
    { level, format }: Required<Pick<LogInit, 'level' | 'format'>>,
  ): Promise<SyncDaemon> {
    return new SyncDaemon({ ...components, log: await createLog({ level, format }) })
  }

  /**
   * Starts the status server and the messenger, and spawns a process for each pair that is not
   * paused.
   */
  async start(): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    await this.#messenger.start()
    this.#pairsWatcher.start()
    await this.#pairsWatcher.settled()
  }

  /** Stops the daemon and all of its sync processes. */
  async stop(): Promise<void> {
    this.#server.close()
    await this.#messenger.stop()
    await this.#pairsWatcher.stop()
    await Promise.all([...this.#stops, ...this.#live().map((live) => live.stop())])
  }

  /** Schedules a pass for a pair whose question has been answered. */
  wake(id: string): void {
    this.#pairs.get(id)?.live?.wake()
  }

  #live(): PairProcess[] {
    return [...this.#pairs.values()].flatMap(({ live }) => live ?? [])
  }

  async #check(): Promise<void> {
    this.#pairsWatcher.wake()
    await this.#pairsWatcher.settled()
    await Promise.all(this.#live().map((live) => live.check()))
  }

  async #update(): Promise<void> {
    const { files } = this.#components
    await this.#repairSettings({ createsFiles: this.#isFirstUpdate })
    this.#isFirstUpdate = false
    for (const id of new Set([...this.#pairs.keys(), ...files.ids()])) {
      const [pair, known] = [this.#read(id), this.#pairs.get(id)]
      if (known && isSamePair(pair, known.pair)) {
        if (files.readAnswer(id)) this.wake(id)
        continue
      }
      if (known?.live) {
        const stop: Promise<void> = known.live.stop().finally(() => this.#stops.delete(stop))
        this.#stops.add(stop)
      }
      this.#pairs.delete(id)
      if (pair) this.#add(pair)
    }
    for (const live of this.#live()) {
      live.start()
      void live.check()
    }
    this.#report()
    // There is no address once the daemon is stopping.
    const address = this.#server.address() as AddressInfo | null
    if (this.#pairs.size === 0 || address === null) return
    const daemon = { id: this.#id, port: address.port }
    if (!isDeepStrictEqual(files.readDaemon(), daemon)) files.writeDaemon(daemon)
  }

  async #repairSettings(options: { createsFiles: boolean }): Promise<void> {
    const { files, log } = this.#components
    for (const id of files.ids()) {
      const warning = this.#read(id) && (await files.repair(id, options))
      if (warning !== undefined && warning !== this.#warnings.get(id)) log.warn(warning)
      if (warning === undefined) this.#warnings.delete(id)
      else this.#warnings.set(id, warning)
    }
  }

  #read(id: string): SyncPair | undefined {
    try {
      return this.#components.files.read(id)
    } catch (err) {
      if (!this.#corrupt.has(id))
        this.#components.log.error(
          { err },
          'a folder is not being synced because its settings could not be read',
        )
      this.#corrupt.add(id)
      return undefined
    }
  }

  #add(pair: SyncPair): void {
    const entry = { pair, status: this.#components.files.readStatus(pair.id) }
    this.#pairs.set(pair.id, entry)
    if (pair.isPaused) return
    const onStatus = (status: SyncStatus) => {
      entry.status = status
      this.#report()
    }
    Object.assign(entry, { live: new PairProcess({ ...this.#components, onStatus }, pair) })
  }

  #report(): void {
    this.#messenger.update([...this.#pairs.values()])
  }
}
