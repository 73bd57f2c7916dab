/**
 * Reads every stored chunk once in each period, so that silent damage is found while other copies exist. It also finds
 * garbage that the queue has missed, and corrects the counters.
 *
 * Chunks are read in the order of their digests. Digests are random, so a pass that is at half of all possible
 * digests has read half of the chunks. Every few hours this class reads as far as the time since the beginning of the
 * pass demands, so disks can sleep in between. After a restart it continues at the same digest, and a node that was off catches up slowly.
 */

import {
  type AbortOptions,
  batches,
  type Clock,
  DISK_REST_MS,
  PacedWorker,
  type Part,
  type Table,
  untilMultipleOf,
} from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import type { Log, WorkerComponents } from '../../observability/index.js'
import type { ChunkStore } from '../../store/index.js'
import { readChunk } from './read-chunk.js'
import type { Verifier, VerifyEvent } from './verifier.js'

export interface ScrubberComponents extends WorkerComponents {
  store: Pick<ChunkStore, 'list' | 'get' | 'quarantine'>
  verifier: Pick<Verifier, 'verify' | 'repairDamaged'>
  /** Called with the chunks that were read. */
  findGarbage?(digests: readonly Digest[]): Promise<void>
  /** Called at the end of each pass. */
  recount?(options: AbortOptions): Promise<void>
  /** Called at the end of `run`. */
  checkMetadata?(options: AbortOptions): Promise<void>
  /** Stores the progress. */
  table: Pick<Table, 'get' | 'put'>
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

export interface ScrubberInit {
  /** Time in which all chunks are read once. 0: only `run` reads them. */
  periodMs: number
}

export interface ScrubStatus {
  /** `off`: the settings say that nothing is read in the background. */
  state: 'on' | 'paused' | 'off'
  periodMs: number
  /** Milliseconds since the epoch. */
  startedMs: number
  /** How much of the current pass is done, from 0 to 1. */
  done: number
  checked: number
  /** Number of chunks that this pass found damaged. They may have been repaired since. */
  damaged: number
  /** The end of the last complete pass. Undefined if there was none. */
  lastEndedMs: number | undefined
}

interface Progress {
  startedMs: number
  /** The last digest that was read, in hex. Empty at the beginning of a pass. */
  after: string
  checked: number
  damaged: number
  isPaused: boolean
  lastEndedMs?: number
}

const KEY = 'scrub'
/** A short period is read in at least this many bursts. */
const BURSTS_MIN = 4
/** The first requests after a start don't share the node with a burst. */
const FIRST_BURST_MS = 60_000
const RETRY_MS = 10 * 60_000
/** The worker rests after this many bytes, so that users' requests stay fast. */
const STEP_BYTES = 64 * 1024 * 1024
/** The same for small chunks. */
const STEP_CHUNKS = 8192
const SHARE = 0.1
/** Bytes of a digest that are enough to tell how far a pass is. */
const POSITION_BYTES = 6

export class Scrubber implements Part {
  readonly serviceId = 'scrubber'
  readonly #components: ScrubberComponents
  readonly #periodMs: number
  readonly #log: Log
  readonly #worker: PacedWorker
  #progress: Progress = { startedMs: 0, after: '', checked: 0, damaged: 0, isPaused: false }

  constructor(components: ScrubberComponents, { periodMs }: ScrubberInit) {
    this.#components = components
    this.#periodMs = periodMs
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.#worker = new PacedWorker(components, (signal) => this.#look(signal), {
      name: 'scrub',
      share: SHARE,
      retryMinMs: RETRY_MS,
      onError: (err) => this.#log.warn({ err }, 'could not check the stored chunks'),
    })
  }

  async start(): Promise<void> {
    const { table, clock } = this.#components
    const stored = await table.get(KEY)
    if (stored !== undefined) this.#progress = JSON.parse(Buffer.from(stored).toString())
    // A machine that never runs until the next burst must catch up at its next start. A full disk may refuse this.
    else await this.#save({ startedMs: clock.now() }).catch(() => {})
    if (this.#periodMs > 0)
      this.#worker.start(Math.min(FIRST_BURST_MS, this.#periodMs / BURSTS_MIN))
  }

  stop(): Promise<void> {
    return this.#worker.stop()
  }

  status(): ScrubStatus {
    const { after, isPaused, lastEndedMs, startedMs, checked, damaged } = this.#progress
    return {
      state: this.#periodMs === 0 ? 'off' : isPaused ? 'paused' : 'on',
      periodMs: this.#periodMs,
      startedMs,
      done: after === '' ? 0 : positionOf(Buffer.from(after, 'hex')),
      checked,
      damaged,
      lastEndedMs,
    }
  }

  /** Pauses or resumes background scrubbing. The choice survives a restart. `run` also works during a pause. */
  async setPaused(isPaused: boolean): Promise<void> {
    await this.#save({ isPaused })
    this.#worker.wake()
  }

  /** Reads all chunks now, and repairs damaged ones from other nodes. The next pass then begins. */
  async *run(options: AbortOptions = {}): AsyncGenerator<VerifyEvent> {
    for await (const event of this.#components.verifier.verify({ ...options, repair: true })) {
      if (event.type === 'summary') {
        for await (const chunks of batches(this.#components.store.list(options), STEP_CHUNKS))
          await this.#findGarbage(chunks.map(({ digest }) => digest))
        await this.#endPass(options)
        await this.#components.checkMetadata?.(options)
      }
      yield event
    }
  }

  /** @returns milliseconds until the next look, or 0 if there is more to read now */
  async #look(signal: AbortSignal): Promise<number | undefined> {
    const { store, clock } = this.#components
    const progress = this.#progress
    if (progress.isPaused) return undefined
    // The clock may have been set back. The pass then continues where it is.
    const doneMs = this.status().done * this.#periodMs
    if (progress.startedMs > clock.now()) {
      await this.#save({ startedMs: Math.floor(clock.now() - doneMs) })
      return 0
    }
    const due = (clock.now() - progress.startedMs) / this.#periodMs
    let { after, checked, damaged } = progress
    let bytes = 0
    const digests: Digest[] = []
    const isStepDone = () => bytes >= STEP_BYTES || digests.length >= STEP_CHUNKS
    let isEnd = true
    const range =
      after === '' ? { signal } : { signal, after: new Uint8Array(Buffer.from(after, 'hex')) }
    for await (const { digest, sizeBytes } of store.list(range)) {
      isEnd = positionOf(digest) <= due && !isStepDone()
      if (!isEnd) break
      const reason = await readChunk(store, digest, { signal })
      if (typeof reason === 'string') damaged++
      after = Buffer.from(digest).toString('hex')
      digests.push(digest)
      checked++
      bytes += sizeBytes
    }
    await this.#findGarbage(digests)
    // Another pass has begun meanwhile.
    if (this.#progress !== progress) return 0
    const found = damaged - progress.damaged
    if (bytes > 0) await this.#save({ after, checked, damaged })
    if (found > 0) await this.#repair(found, signal)
    if (isEnd && due >= 1) await this.#endPass({ signal })
    if (isStepDone()) return 0
    return untilMultipleOf(Math.min(DISK_REST_MS, this.#periodMs / BURSTS_MIN), clock)
  }

  async #repair(found: number, signal: AbortSignal): Promise<void> {
    const { repaired } = await this.#components.verifier.repairDamaged({ signal })
    this.#log.warn({ damaged: found, repaired }, 'found damaged chunks')
  }

  /** A failure, for example on a full disk, must not stop the search for damage. */
  async #findGarbage(digests: readonly Digest[]): Promise<void> {
    await this.#components.findGarbage?.(digests).catch((err) => {
      this.#log.warn({ err }, 'could not look for garbage')
    })
  }

  async #endPass(options: AbortOptions): Promise<void> {
    await this.#components.recount?.(options).catch((err) => {
      options.signal?.throwIfAborted()
      this.#log.warn({ err }, 'could not check the counters')
    })
    const nowMs = this.#components.clock.now()
    await this.#save({ startedMs: nowMs, after: '', checked: 0, damaged: 0, lastEndedMs: nowMs })
  }

  async #save(changes: Partial<Progress>): Promise<void> {
    this.#progress = { ...this.#progress, ...changes }
    await this.#components.table.put(KEY, Buffer.from(JSON.stringify(this.#progress)))
  }
}

/** Where a digest is among all possible ones, from 0 to 1. */
function positionOf(digest: Digest): number {
  const first = Buffer.from(digest.buffer, digest.byteOffset, POSITION_BYTES)
  return first.readUIntBE(0, POSITION_BYTES) / 2 ** (8 * POSITION_BYTES)
}
