/**
 * Knows when a quorum last confirmed that this node's replica was up to date, also after a restart.
 *
 * Only a linearizable read proves this. A known leader doesn't: a machine that wakes up still names the leader from
 * before its sleep.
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
  /** Describes the open replica. `timeMs` is the time of its last command. */
  replica(): { clusterId: string; index: number; timeMs: number } | undefined
  table: Pick<Table, 'get' | 'put'>
  /** The clock of this machine. */
  clock: Clock
  timers: Timers
  log: Log
}

/** At `atMs`, the cluster had committed no entry after `index`. */
interface Confirmation {
  clusterId: string
  index: number
  /** Milliseconds since the epoch. */
  atMs: number
  /** The age that it had reached when it was saved. A clock that is set back can't make it younger. */
  ageMs?: number
}

const KEY = 'confirmation'
/** Interval of the confirmations. The time that users see is at most this much too early. */
const CONFIRM_MS = 15_000
/** Interval at which the time is saved, unless the node is idle. After a crash, the saved time is too early. */
const SAVE_MS = 5 * 60_000

export class QuorumContact implements Part {
  readonly serviceId = 'quorum-contact'
  readonly #components: QuorumContactComponents
  readonly #worker: PacedWorker | undefined
  #latest: Confirmation | undefined
  /** Monotonic time of `#latest`, or of the start if it was read from the disk. */
  #latestMs = 0
  /** The age of `#latest` at `#latestMs`. */
  #startAgeMs = 0
  #saved: Confirmation | undefined
  readonly #saves: SaveSchedule
  /** True if the saved time is from before the start, or from before a loss of the quorum. */
  #isSavedOutdated = true
  #unhook = () => {}

  /** @param init.isPassive only reads the saved time, for a command without a running node */
  constructor(components: QuorumContactComponents, { isPassive = false } = {}) {
    this.#components = components
    this.#saves = new SaveSchedule(components.clock, SAVE_MS)
    if (isPassive) return
    this.#worker = new PacedWorker(components, (signal) => this.#step(signal), {
      name: 'quorum-contact',
      retryMinMs: CONFIRM_MS,
    })
  }

  async start(): Promise<void> {
    const { table, clock, metadata } = this.#components
    // Without the record, the time of the last command is used.
    this.#saved = await table.get(KEY).then(decode, () => undefined)
    this.#latest = this.#saved
    this.#latestMs = clock.monotonicMs()
    this.#startAgeMs = Math.max(this.#saved?.ageMs ?? 0, clock.now() - (this.#saved?.atMs ?? 0))
    this.#unhook = metadata.onChange(() => this.#worker?.wake())
    this.#worker?.start()
  }

  async stop(): Promise<void> {
    this.#unhook()
    await this.#worker?.stop()
    this.#noteAge(0)
    await this.#save()
  }

  /** The replica has every change that was made before this time, in milliseconds since the epoch. */
  get currentAtMs(): number {
    return this.#valid()?.atMs ?? this.#components.replica()?.timeMs ?? 0
  }

  /** Milliseconds since {@link currentAtMs}. Infinite if the clock was set back so far that this is unknown. */
  get ageMs(): number {
    const { clock } = this.#components
    // The monotonic clock stands still while the machine sleeps, and the other one can be set back.
    const wallMs = clock.now() - this.currentAtMs
    if (wallMs < -CLOCK_TOLERANCE_MS) return Number.POSITIVE_INFINITY
    if (this.#valid() === undefined) return Math.max(0, wallMs)
    return Math.max(wallMs, this.#countedAgeMs)
  }

  /** The age without the jumps of the clock since the start. */
  get #countedAgeMs(): number {
    return this.#startAgeMs + this.#components.clock.monotonicMs() - this.#latestMs
  }

  /**
   * Asks the quorum now. Takes a few seconds at most while there is no leader.
   *
   * @returns whether the replica is up to date
   * @throws the signal's reason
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

  /** Undefined if the node has changed its cluster, or a crash has lost entries that were applied then. */
  #valid(): Confirmation | undefined {
    const [latest, replica] = [this.#latest, this.#components.replica()]
    if (latest === undefined || replica === undefined) return latest
    return replica.clusterId === latest.clusterId && replica.index >= latest.index
      ? latest
      : undefined
  }

  async #step(signal: AbortSignal): Promise<number> {
    const isConfirmed = await this.confirm({ signal })
    // Also after a read that may be stale has given up on a slow leader: only a full read finds out that it answers again.
    if (!isConfirmed) void this.#components.metadata.read({ signal }).catch(() => {})
    if (!isConfirmed) this.#noteAge(SAVE_MS)
    const isDue = this.#saves.isDue(this.#latest?.index ?? 0)
    const hasMoved = this.#latest?.clusterId !== this.#saved?.clusterId
    if (!isConfirmed || isDue || hasMoved || this.#isSavedOutdated) await this.#save()
    this.#isSavedOutdated = !isConfirmed
    return untilMultipleOf(CONFIRM_MS, this.#components.clock)
  }

  /** Keeps the age that was reached for the next save, if it has grown by more than `stepMs`. */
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
