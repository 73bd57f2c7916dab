import type { MonotonicClock, Timers } from '../../base/index.js'
import type { Raft } from '../core/raft.js'
import type { Entry, HardState, Message, Ready } from '../core/types.js'
import type { LogStore } from '../log/log-store.js'
import type { StateMachine } from '../state-machine.js'
import type { SnapshotMessage, Transport } from '../transport/transport.js'
import { Applier } from './applier.js'
import type { Compactor } from './compactor.js'
import type { SnapshotReceiver } from './install.js'
import type { RunnerMetrics } from './metrics.js'
import type { ReadBarriers } from './reads.js'
import type { SnapshotSender } from './snapshots.js'

export interface CoreDriverComponents {
  raft: Raft
  log: Pick<LogStore, 'save' | 'compact'>
  machine: Pick<StateMachine, 'apply'>
  transport: Pick<Transport, 'send'>
  reads: ReadBarriers
  sender: Pick<SnapshotSender, 'send'>
  receiver: Pick<SnapshotReceiver, 'generation' | 'adopt'>
  compactor: Pick<Compactor, 'due'>
  clock: MonotonicClock
  timers: Pick<Timers, 'turn'>
  metrics: RunnerMetrics
}

export interface CoreDriverInit {
  applyBacklogBytesMax: number
  /** Called after each step that may have changed the role, the leader or the configuration. */
  observe: () => void
  /** Called after entries have been applied and the core has been notified. */
  applied: (entries: readonly Entry[], results: readonly (Uint8Array | undefined)[]) => void
  /** Called after a received snapshot has replaced the state. */
  adopted: (index: number) => void
  /** Called when the replica can't continue. Nothing is acknowledged after that. */
  failed: (error: unknown) => void
}

/**
 * Drives the core's `Ready` loop: send, persist, acknowledge, apply. Only one batch is written to
 * disk at a time. Work that arrives in the meantime joins the next batch, so a slower disk results
 * in larger batches.
 */
export class CoreDriver {
  readonly #components: CoreDriverComponents
  readonly #init: CoreDriverInit
  readonly #applier: Applier
  #woken = false
  #stopped = false
  /** True while a batch is being written. */
  #writing = false
  #work: Promise<void> = Promise.resolve()
  /**
   * A hard state in which only the commit index has changed. It is saved with the next batch that
   * must be synced.
   */
  #deferred: HardState | undefined
  /**
   * Monotonic time at which the current save started. `#applyingMs` is the same for the current
   * `apply` call.
   */
  #savingMs: number | undefined
  #applyingMs: number | undefined
  #saveMs = 0
  #applyMs = 0

  constructor(components: CoreDriverComponents, init: CoreDriverInit) {
    this.#components = components
    this.#init = init
    const { machine, raft, reads, clock, metrics } = components
    const apply = async (entries: readonly Entry[]) => {
      const startMs = clock.monotonicMs()
      this.#applyingMs = startMs
      const results = await machine.apply(entries)
      this.#applyingMs = undefined
      this.#applyMs = clock.monotonicMs() - startMs
      metrics.applied(this.#applyMs, entries.length)
      return results
    }
    this.#applier = new Applier(
      { apply },
      {
        applied: (entries, results) => {
          raft.applied(entries.at(-1)!.index)
          init.applied(entries, results)
          reads.applied()
          init.observe()
          // Applying commands creates no new work for the core, and their callers already have the
          // results.
          if (entries.some(({ kind }) => kind === 'config')) this.wake()
        },
        failed: init.failed,
      },
    )
  }

  /** Duration of the last completed write to the log, in milliseconds. */
  get saveMs(): number {
    return this.#saveMs
  }

  /** Duration of the last completed `apply` call, in milliseconds. */
  get applyMs(): number {
    return this.#applyMs
  }

  /**
   * Time, in milliseconds, that the oldest unfinished log write or `apply` call has been running.
   */
  get diskStalledMs(): number {
    const nowMs = this.#components.clock.monotonicMs()
    return nowMs - Math.min(this.#savingMs ?? nowMs, this.#applyingMs ?? nowMs)
  }

  /**
   * Whether too many committed entries are waiting to be applied. If so, no new entries should be
   * accepted (backpressure).
   */
  get backlogged(): boolean {
    return this.#applier.backlogBytes > this.#init.applyBacklogBytesMax
  }

  /**
   * Schedules the core's pending work. Call this after passing it a message, a proposal or a read.
   * The work runs at the end of the current event loop iteration, so that a hundred callers on
   * separate sockets can share one append and one batch.
   */
  wake(): void {
    if (this.#woken || this.#stopped) return
    this.#woken = true
    this.#components.timers.turn(() => this.#round())
  }

  /** Stops the driver from starting new work. */
  stop(): void {
    this.#stopped = true
  }

  /**
   * Resolves when all log writes and `apply` calls in progress have finished. Call `stop` first.
   */
  async idle(): Promise<void> {
    await this.#work
    await this.#applier.idle()
  }

  #round(): void {
    this.#woken = false
    if (this.#stopped) return
    if (!this.#writing) {
      this.#writing = true
      this.#work = this.#write()
      return
    }
    try {
      this.#workWithoutDisk()
    } catch (error) {
      this.#init.failed(error)
    }
  }

  /**
   * Performs the work that doesn't have to wait for the disk: sends the leader's appends, confirms
   * reads, and applies entries that are already persisted.
   */
  #workWithoutDisk(): void {
    const { raft, reads } = this.#components
    reads.startRound()
    this.#send(raft.takeAppends())
    reads.confirm(raft.takeReadStates())
    this.#apply()
    this.#init.observe()
  }

  async #write(): Promise<void> {
    const { raft, log, compactor } = this.#components
    try {
      while (!this.#stopped) {
        this.#workWithoutDisk()
        const compaction = compactor.due()
        if (compaction !== undefined) {
          const { meta, through } = compaction
          await log.compact(meta, through)
          raft.compact(meta, through)
        } else if (raft.hasReady) await this.#persist(raft.ready())
        else break
      }
    } catch (error) {
      this.#init.failed(error)
    } finally {
      this.#writing = false
    }
  }

  async #persist(ready: Ready): Promise<void> {
    const { raft, reads } = this.#components
    this.#send(ready.appends)
    reads.confirm(ready.readStates)
    if (ready.mustSync) await this.#save(ready)
    else this.#deferred = ready.hardState ?? this.#deferred
    if (this.#stopped) return
    this.#send(ready.promises)
    raft.persisted()
    this.#applier.push(ready.committed)
    this.#init.observe()
  }

  async #save(ready: Ready): Promise<void> {
    const { hardState = this.#deferred, entries, snapshot, healed, corrupt } = ready
    const { log, clock, receiver, metrics } = this.#components
    // Entries that were already handed out belong to the old state, so wait until they have been
    // applied.
    if (snapshot !== undefined) await this.#applier.idle()
    const startMs = clock.monotonicMs()
    this.#savingMs = startMs
    await log.save({
      ...(hardState && { hardState }),
      ...(snapshot && {
        snapshot: { meta: snapshot, generation: receiver.generation(snapshot) },
      }),
      ...(corrupt && { corrupt }),
      entries,
      healed,
      sync: true,
    })
    this.#savingMs = undefined
    this.#saveMs = clock.monotonicMs() - startMs
    metrics.saved(this.#saveMs)
    this.#deferred = undefined
    if (snapshot === undefined || this.#stopped) return
    await receiver.adopt()
    this.#init.adopted(snapshot.index)
  }

  #apply(): void {
    const { raft } = this.#components
    while (!this.backlogged) {
      const committed = raft.takeCommitted()
      if (committed.length === 0) return
      this.#applier.push(committed)
    }
  }

  #send(messages: readonly Message[]): void {
    if (messages.length === 0) return
    const { transport, sender } = this.#components
    const snapshots = messages.filter((message) => message.type === 'snapshot')
    if (snapshots.length === 0) {
      transport.send(messages)
      return
    }
    transport.send(messages.filter(({ type }) => type !== 'snapshot'))
    for (const message of snapshots) sender.send(message as SnapshotMessage)
  }
}
