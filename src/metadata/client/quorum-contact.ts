/**
 * Tracks when a quorum last confirmed that this node's replica was up to date. The time is
 * persisted, so it survives a restart.
 *
 * Only a linearizable read counts as a confirmation. Knowing a leader is not enough, because a
 * machine that wakes from sleep still reports the leader that it knew before.
 */
import {
  type AbortOptions,
  CLOCK_TOLERANCE_MS,
  type Clock,
  DpsError,
  PacedWorker,
  type Part,
  SaveSchedule,
  type Table,
  type Timers,
  untilMultipleOf,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import type { MetadataClient } from './metadata-client.js'

export interface QuorumContactComponents {
  metadata: Pick<MetadataClient, 'read' | 'onChange'>
  /**
   * Returns the cluster id and log position of the open replica, if there is one. `timeMs` is the
   * time of its last command.
   */
  replica(): { clusterId: string; index: number; timeMs: number } | undefined
  table: Pick<Table, 'get' | 'put'>
  /** This machine's own clock, as opposed to the cluster time. */
  clock: Clock
  timers: Timers
  log: Log
}

/** Records that, as of `atMs`, the cluster had committed no entry after `index`. */
interface Confirmation {
  clusterId: string
  index: number
  /** Time of the confirmation, in milliseconds since the Unix epoch. */
  atMs: number
  /**
   * Age of the confirmation when it was saved, in milliseconds. It keeps the confirmation from
   * looking newer if the clock is turned back.
   */
  ageMs?: number
}

const KEY = 'confirmation'
/**
 * Interval, in milliseconds, between quorum confirmations. The time shown to users lags by at most
 * this much.
 */
const CONFIRM_MS = 15_000
/**
 * Interval, in milliseconds, at which the latest quorum confirmation is saved, unless the node is
 * idle. After a crash, the saved time is therefore earlier than the real one.
 */
const SAVE_MS = 5 * 60_000

/**
 * Periodically confirms with a quorum that the local replica is up to date, and reports how long
 * ago that last succeeded.
 */
export class QuorumContact implements Part {
  readonly serviceId = 'quorum-contact'
  readonly #components: QuorumContactComponents
  readonly #worker: PacedWorker | undefined
  #latest: Confirmation | undefined
  /**
   * Monotonic time at which `#latest` was confirmed, or the startup time if it was loaded from
   * disk.
   */
  #latestMs = 0
  /** Age of `#latest`, in milliseconds, at the time `#latestMs`. */
  #startAgeMs = 0
  #saved: Confirmation | undefined
  readonly #saves: SaveSchedule
  /** True if the saved confirmation predates the startup of this node or a loss of quorum. */
  #isSavedOutdated = true
  #unhook = () => {}

  /**
   * Creates the tracker. It does nothing until it is started.
   *
   * @param init.isPassive if true, only loads the saved time and never contacts the quorum. This is
   *   for CLI commands that run without a node
   */
  constructor(components: QuorumContactComponents, { isPassive = false } = {}) {
    this.#components = components
    this.#saves = new SaveSchedule(components.clock, SAVE_MS)
    if (isPassive) return
    this.#worker = new PacedWorker(components, (signal) => this.#step(signal), {
      name: 'quorum-contact',
      retryMinMs: CONFIRM_MS,
    })
  }

  /** Loads the saved confirmation and, unless passive, starts the periodic checks. */
  async start(): Promise<void> {
    const { table, clock, metadata } = this.#components
    // If no confirmation was saved, the time of the last command is used instead.
    this.#saved = await table.get(KEY).then(decode, () => undefined)
    this.#latest = this.#saved
    this.#latestMs = clock.monotonicMs()
    this.#startAgeMs = Math.max(this.#saved?.ageMs ?? 0, clock.now() - (this.#saved?.atMs ?? 0))
    this.#unhook = metadata.onChange(() => this.#worker?.wake())
    this.#worker?.start()
  }

  /** Stops the periodic checks and saves the latest confirmation with its current age. */
  async stop(): Promise<void> {
    this.#unhook()
    await this.#worker?.stop()
    this.#noteAge(0)
    await this.#save()
  }

  /**
   * The time up to which the replica is known to have every change, in milliseconds since the Unix
   * epoch.
   */
  get currentAtMs(): number {
    return this.#valid()?.atMs ?? this.#components.replica()?.timeMs ?? 0
  }

  /**
   * Milliseconds elapsed since {@link currentAtMs}, or Infinity if the clock was turned back so far
   * that the age is unknown.
   */
  get ageMs(): number {
    const { clock } = this.#components
    // Use both clocks, because the monotonic clock stops while the machine sleeps and the wall
    // clock can be turned back.
    const wallMs = clock.now() - this.currentAtMs
    if (wallMs < -CLOCK_TOLERANCE_MS) return Number.POSITIVE_INFINITY
    if (this.#valid() === undefined) return Math.max(0, wallMs)
    return Math.max(wallMs, this.#countedAgeMs)
  }

  /**
   * Age of the latest confirmation in milliseconds, ignoring any wall clock jumps since startup.
   */
  get #countedAgeMs(): number {
    return this.#startAgeMs + this.#components.clock.monotonicMs() - this.#latestMs
  }

  /**
   * Immediately asks the quorum to confirm that the replica is up to date. Without a leader, it
   * gives up after a few seconds.
   *
   * @returns whether the quorum confirmed it
   * @throws the signal's abort reason
   */
  async confirm({ signal }: AbortOptions = {}): Promise<boolean> {
    const { metadata, clock, replica } = this.#components
    const [atMs, monotonicMs] = [clock.now(), clock.monotonicMs()]
    const clusterId = replica()?.clusterId
    try {
      const { appliedIndex: index } = await metadata.read({
        onStale: refuse,
        ...(signal && { signal }),
      })
      if (clusterId !== undefined && monotonicMs >= this.#latestMs) {
        this.#latest = { clusterId, index, atMs }
        this.#latestMs = monotonicMs
        this.#startAgeMs = 0
      }
      return true
    } catch (error) {
      signal?.throwIfAborted()
      if (error instanceof DpsError) return false
      throw error
    }
  }

  /**
   * Returns the latest confirmation, or undefined if it no longer applies because the node has
   * moved to another cluster or a crash has lost entries that it covered.
   */
  #valid(): Confirmation | undefined {
    const [latest, replica] = [this.#latest, this.#components.replica()]
    if (latest === undefined || replica === undefined) return latest
    return replica.clusterId === latest.clusterId && replica.index >= latest.index
      ? latest
      : undefined
  }

  async #step(signal: AbortSignal): Promise<number> {
    const isConfirmed = await this.confirm({ signal })
    // Once a read with `onStale` has given up on a slow leader, later ones give up immediately.
    // Only a plain linearizable read can detect that the leader is responding again.
    if (!isConfirmed) void this.#components.metadata.read({ signal }).catch(() => {})
    if (!isConfirmed) this.#noteAge(SAVE_MS)
    const isDue = this.#saves.isDue(this.#latest?.index ?? 0)
    const hasMoved = this.#latest?.clusterId !== this.#saved?.clusterId
    if (!isConfirmed || isDue || hasMoved || this.#isSavedOutdated) await this.#save()
    this.#isSavedOutdated = !isConfirmed
    return untilMultipleOf(CONFIRM_MS, this.#components.clock)
  }

  /**
   * Updates the age that will be saved with the quorum confirmation, if that age has grown by more
   * than `stepMs`.
   */
  #noteAge(stepMs: number): void {
    const [latest, ageMs] = [this.#valid(), Math.round(this.#countedAgeMs)]
    if (latest === undefined || ageMs <= (latest.ageMs ?? 0) + stepMs) return
    this.#latest = { ...latest, ageMs }
  }

  async #save(): Promise<void> {
    const { table, log } = this.#components
    const latest = this.#latest
    if (latest === undefined || latest === this.#saved) return
    try {
      await table.put(KEY, Buffer.from(JSON.stringify(latest)))
      this.#saved = latest
      this.#saves.noteSaved()
    } catch (err) {
      log.debug({ err }, 'could not save the time of the last contact with a quorum')
    }
  }
}

function refuse(): never {
  throw new DpsError('UNAVAILABLE', 'no quorum')
}

function decode(bytes: Uint8Array | undefined): Confirmation | undefined {
  try {
    const { clusterId, index, atMs, ageMs = 0 } = JSON.parse(Buffer.from(bytes ?? []).toString())
    const isWhole =
      typeof clusterId === 'string' && [index, atMs, ageMs].every(Number.isSafeInteger)
    return isWhole ? { clusterId, index, atMs, ageMs } : undefined
  } catch {
    return undefined
  }
}
