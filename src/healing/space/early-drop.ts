/**
 * With the setting `store.drop_past_when_full`: drops the oldest past versions before their time when the cluster has no
 * room for new files. It drops them only if that ends the shortage on this node, and only after the audit log has them.
 */
import {
  type AbortOptions,
  type Clock,
  confirmedNow,
  PacedWorker,
  type Part,
  type Timers,
} from '../../base/index.js'
import {
  type MetadataClient,
  mayDropEarly,
  type NumberedVersion,
  pastVersionOf,
  pastVersions,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { References } from '../../store/index.js'
import type { Collector } from './collector.js'
import { ImaginedRemovals } from './imagined-removals.js'

export interface EarlyDropComponents {
  metadata: Pick<MetadataClient, 'read' | 'execute'>
  references: Pick<References, 'settle' | 'imagineUnplacing'>
  collector: Pick<Collector, 'collect' | 'exclusive'>
  /** The bytes that this node must free so that the cluster has room again. 0 if it has room. */
  lackingBytes(): Promise<number>
  /** Resolves when the audit log has these versions. If it rejects, they stay. */
  audit(versions: readonly NumberedVersion[]): Promise<void>
  /** `now` is the cluster's time. */
  clock: Clock
  timers: Pick<Timers, 'after'>
  log: Log
}

const INTERVAL_MS = 30_000
/** Number of past versions in one command. */
const DROPPED_AT_ONCE = 256

export class EarlyDrop implements Part {
  readonly serviceId = 'early-drop'
  readonly #components: EarlyDropComponents
  readonly #peerId: string
  readonly #worker: PacedWorker

  constructor(components: EarlyDropComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
    const step = (signal: AbortSignal) => this.run({ signal }).then(() => INTERVAL_MS)
    this.#worker = new PacedWorker(components, step, {
      name: 'early-version-drop',
      share: 0.2,
      retryMinMs: INTERVAL_MS,
      onError: (err) => components.log.warn({ err }, 'could not drop past versions to make room'),
    })
  }

  async start(): Promise<void> {
    this.#worker.start(INTERVAL_MS)
  }

  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /** Looks once whether room is lacking, and makes it if that is possible. */
  async run(options: AbortOptions = {}): Promise<void> {
    const { collector, lackingBytes, audit, log } = this.#components
    if ((await lackingBytes()) === 0) return
    // The cache and the garbage go first.
    for await (const _ of collector.collect(options));
    const bytes = await lackingBytes()
    if (bytes === 0) return
    const versions = await collector.exclusive(() => this.#choose(bytes, options))
    if (versions.length === 0) return
    for (let at = 0; at < versions.length; at += DROPPED_AT_ONCE) {
      const some = versions.slice(at, at + DROPPED_AT_ONCE)
      await audit(some)
      await this.#drop(some, options)
    }
    log.warn(
      { versions: versions.length, bytes },
      'the disks are full: dropped past versions before their time',
    )
    for await (const _ of collector.collect(options));
  }

  /** The oldest versions that together free so many bytes here. None if all together free less. */
  async #choose(bytes: number, options: AbortOptions): Promise<NumberedVersion[]> {
    const { metadata, references, clock } = this.#components
    const view = await metadata.read(options)
    await references.settle(options)
    const imagine = () =>
      new ImaginedRemovals({ view, references, peerId: this.#peerId, countsShares: false })
    const removals = imagine()
    const gains = new Map<NumberedVersion, number>()
    let freedBytes = 0
    for await (const page of pastVersions(view, options)) {
      for (const version of page.filter((each) => mayDropEarly(view, each, confirmedNow(clock)))) {
        const gain = await removals.remove(version.entry, options)
        gains.set(version, gain)
        freedBytes += gain
        if (freedBytes < bytes) continue
        const oldest = [...gains.keys()]
        // Small versions stay if the others free enough, also without the chunks that they share with them.
        for (const [small, smallBytes] of [...gains].sort(([, a], [, b]) => a - b)) {
          if (freedBytes - smallBytes < bytes) break
          freedBytes -= smallBytes
          gains.delete(small)
        }
        const useful = [...gains.keys()]
        const again = imagine()
        let usefulBytes = 0
        for (const { entry } of useful) usefulBytes += await again.remove(entry, options)
        return usefulBytes >= bytes ? useful : oldest
      }
    }
    return []
  }

  async #drop(all: readonly NumberedVersion[], options: AbortOptions): Promise<void> {
    const { metadata } = this.#components
    let versions = all.map(({ number }) => number)
    while (versions.length > 0) {
      const drop = { type: 'dropVersions' as const, versions, expiredOnly: false }
      if ((await metadata.execute(drop, options)).dropped === 0) return
      // A command with large files ends early.
      const view = await metadata.read(options)
      versions = versions.filter((number) => pastVersionOf(view, number) !== undefined)
    }
  }
}
