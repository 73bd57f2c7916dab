/** Syncs all pairs of a data directory for as long as it runs, and follows what commands do to them. */
import { PacedWorker, type Part, systemTime } from '../../base/index.js'
import {
  compactHeap,
  createLog,
  type Log,
  type LogInit,
  processMemoryRelease,
} from '../../observability/index.js'
import { LivePair } from './live-pair.js'
import type { SyncPair } from './pair-files.js'
import { isSamePair, type PairSyncComponents } from './pair-sync.js'
import { pairsWatcher } from './pairs-watcher.js'
import type { SyncStatus } from './status.js'

const RECONNECT_MAX_MS = 15_000

export interface SyncDaemonComponents
  extends Pick<PairSyncComponents, 'client' | 'files' | 'device'> {
  log: Log
  /** Called with all pairs whenever the status of one may have changed. */
  report?(pairs: readonly { pair: SyncPair; status: SyncStatus }[]): void
}

export class SyncDaemon implements Part {
  readonly serviceId = 'sync'
  readonly #components: SyncDaemonComponents
  readonly #pairsWatcher: PacedWorker
  readonly #feed: PacedWorker
  readonly #memory: Required<Part> | undefined
  /** By id. A paused pair has no `live`. */
  readonly #pairs = new Map<string, { pair: SyncPair; status: SyncStatus; live?: LivePair }>()
  /** Ids of pairs whose settings can't be read. */
  readonly #damaged = new Set<string>()

  constructor(components: SyncDaemonComponents) {
    const { files, log } = components
    this.#components = components
    // The items of a large folder lie between the garbage of its first sync.
    this.#memory = processMemoryRelease(log, compactHeap)
    this.#pairsWatcher = pairsWatcher(
      files,
      () => this.#update(),
      (err) => log.warn({ err }, 'could not use the files of the pairs'),
    )
    this.#feed = new PacedWorker({ ...systemTime, log: {} }, (signal) => this.#follow(signal), {
      name: 'sync-feed',
      retryMaxMs: RECONNECT_MAX_MS,
    })
  }

  /** Creates a daemon with a log of its own, for a process that only syncs. */
  static async withOwnLog(
    components: Omit<SyncDaemonComponents, 'log'>,
    { level, format }: Required<Pick<LogInit, 'level' | 'format'>>,
  ): Promise<SyncDaemon> {
    return new SyncDaemon({ ...components, log: await createLog({ level, format }) })
  }

  async start(): Promise<void> {
    this.#pairsWatcher.start()
    await this.#memory?.start()
  }

  async stop(): Promise<void> {
    await this.#memory?.stop()
    await this.#pairsWatcher.stop()
    await Promise.all([this.#feed.stop(), ...this.#live().map((live) => live.stop())])
  }

  #live(): LivePair[] {
    return [...this.#pairs.values()].flatMap(({ live }) => live ?? [])
  }

  async #update(): Promise<void> {
    const { files } = this.#components
    for (const id of new Set([...this.#pairs.keys(), ...files.ids()])) {
      const [pair, known] = [this.#read(id), this.#pairs.get(id)]
      if (known && isSamePair(pair, known.pair)) {
        if (files.readAnswer(id)) known.live?.wake()
        known.live?.poll()
        continue
      }
      await known?.live?.stop()
      this.#pairs.delete(id)
      if (pair) this.#add(pair)
    }
    if (this.#live().length > 0) this.#feed.start()
    else await this.#feed.stop()
    this.#report()
    if (this.#pairs.size > 0 && files.readDaemonPid() !== process.pid) files.writeDaemonPid()
  }

  #read(id: string): SyncPair | undefined {
    try {
      return this.#components.files.read(id)
    } catch (err) {
      if (!this.#damaged.has(id)) this.#components.log.error({ err }, 'a folder is not synced')
      this.#damaged.add(id)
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
    const live = new LivePair({ ...this.#components, onStatus }, pair)
    Object.assign(entry, { live })
    live.start()
  }

  #report(): void {
    this.#components.report?.([...this.#pairs.values()])
  }

  /** Wakes the pairs whose remote folders change. The first answer is a reset, so all catch up after a time offline. */
  async #follow(signal: AbortSignal): Promise<number> {
    const feed = this.#components.client.namespace.followChanges({}, { signal })
    let wasConnected = false
    try {
      for await (const { isReset, changes } of feed) {
        wasConnected = true
        for (const live of this.#live()) {
          const concerns = (path: string) => path !== '' && overlap(path, live.pair.remote)
          if (isReset || changes.some(({ path, from }) => concerns(path) || concerns(from)))
            live.wake()
        }
      }
    } catch (error) {
      if (!wasConnected) throw error
    }
    // Each pair finds out whether it is offline now.
    for (const live of this.#live()) live.wake()
    return 1_000
  }
}

/** Whether one of two paths of the drive is at or below the other. */
function overlap(a: string, b: string): boolean {
  const [shorter, longer] = a.length < b.length ? [a, b] : [b, a]
  return shorter === '/' || longer === shorter || longer.startsWith(`${shorter}/`)
}
