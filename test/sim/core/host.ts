/**
 * One consensus core whose disk and state machine are plain data. Nothing is asynchronous; the test
 * takes each step by hand.
 */
import { Raft } from '../../../src/raft/core/raft.js'
import type { RaftStart } from '../../../src/raft/core/settings.js'
import type {
  Configuration,
  Entry,
  HardState,
  Message,
  NodeId,
  Ready,
  SnapshotMeta,
} from '../../../src/raft/index.js'
import { corruptStartOf, startOf } from '../../../src/raft/runner/start.js'
import { type Checks, watch } from '../checks.js'
import { DurableLog } from '../log-store.js'
import type { Rng } from '../random.js'
import { Recording } from './recording.js'

export interface CoreHostComponents {
  checks: Checks
  random: Rng
  send: (messages: readonly Message[]) => void
}

export interface CoreHostInit {
  id: NodeId
  boot: Configuration
  electionTicks: number
  appendBytesMax: number
  inflightMessagesMax: number
  /** Whether `backUp` may include the running process. This makes every call slower. */
  recorded: boolean
}

export class CoreHost {
  readonly id: NodeId
  readonly log = new DurableLog()
  raft!: Raft
  /** The state that the state machine still has after a power failure. */
  state: SnapshotMeta
  lives = 0
  readsServed = 0
  readonly #components: CoreHostComponents
  readonly #init: CoreHostInit
  #recording: Recording | undefined
  /** The batch that is being written. */
  #batch: Ready | undefined
  /**
   * A hard state whose only change is the commit index. It is saved with the next batch that must
   * be synced.
   */
  #deferred: HardState | undefined
  /** Entries that were handed out and not yet applied. */
  #applying: Entry[] = []
  /** The log before its last entries were replaced. Damage may bring it back. */
  #former: Entry[] = []
  /** For each read: the highest commit index of any node when it was requested. */
  #reads = new Map<string, number>()

  constructor(components: CoreHostComponents, init: CoreHostInit) {
    this.#components = components
    this.#init = init
    this.id = init.id
    this.state = { index: 0, term: 0, configuration: init.boot }
    components.checks.disks.set(this.id, this.log)
    this.start()
  }

  start(): void {
    const { checks, random } = this.#components
    const { boot, recorded, ...settings } = this.#init
    this.lives++
    this.#batch = undefined
    this.#deferred = undefined
    this.#applying = []
    this.#reads.clear()
    checks.forget(this.id)
    checks.opened(this.id, this.state.index)
    const init = { ...settings, heartbeatTicks: 1, random, start: this.#start(boot) }
    this.#recording = recorded ? new Recording(init) : undefined
    this.raft = this.#recording?.raft ?? new Raft(init)
  }

  /**
   * Copies the disk, and with `live` the running process too.
   *
   * @returns a function that sets this host back to the copy
   */
  backUp(live: boolean): () => void {
    const { checks } = this.#components
    const { state } = this
    const log = this.log.copy()
    const resume = live ? this.#recording?.mark() : undefined
    const [batch, deferred, applying] = [this.#batch, this.#deferred, [...this.#applying]]
    return () => {
      checks.rollbacks.add(this.id)
      this.log.restore(log)
      this.state = state
      this.#former = []
      if (resume === undefined) return this.start()
      watch(undefined)
      this.#recording = resume()
      watch(checks)
      this.raft = this.#recording.raft
      // It may have sent entries that were not on its disk yet.
      if (this.raft.role !== 'follower') checks.excuse(`${this.id} is resumed as ${this.raft.role}`)
      this.#batch = batch
      this.#deferred = deferred
      this.#applying = [...applying]
      this.#reads.clear()
      checks.forget(this.id)
      checks.opened(this.id, this.raft.status().applied)
      // Shows the core to the checks.
      this.raft.tick()
    }
  }

  #start(boot: Configuration): RaftStart {
    const { log, state } = this
    const { hardState, corrupt } = log
    const snapshot = log.snapshot ?? { index: 0, term: 0, configuration: boot }
    const contents = { hardState, snapshot, entries: [...log.entries] }
    if (!corrupt) return startOf(contents, state.index)
    const start = corruptStartOf(contents, state, `${this.id}/${this.lives}`)
    if (start.snapshot !== snapshot) {
      log.apply({ entries: [], snapshot: { meta: state, generation: 0 }, sync: true })
    }
    return start
  }

  /** Takes the next step in the runner's order: takes a batch, or finishes the current one. */
  work(): void {
    const { raft } = this
    const { send } = this.#components
    const batch = this.#batch
    if (batch === undefined) {
      if (!raft.hasReady) return
      this.#batch = raft.ready()
      send(this.#batch.appends)
      this.#serve(this.#batch.readStates)
      return
    }
    if (batch.snapshot !== undefined) this.apply(1)
    this.#persist(batch)
    this.#batch = undefined
    send(batch.promises)
    raft.persisted()
    this.#applying.push(...batch.committed)
  }

  get isIdle(): boolean {
    return this.#batch === undefined && this.#applying.length === 0 && !this.raft.hasReady
  }

  #persist(batch: Ready): void {
    const { hardState = this.#deferred, entries, snapshot, healed, corrupt, mustSync } = batch
    this.#deferred = mustSync ? undefined : hardState
    if (!mustSync) return
    const first = entries[0]
    if (first !== undefined && first.index <= this.log.last) this.#former = [...this.log.entries]
    this.log.apply({
      ...(hardState && { hardState }),
      ...(snapshot && { snapshot: { meta: snapshot, generation: 0 } }),
      entries,
      healed,
      corrupt,
      sync: true,
    })
    if (snapshot === undefined) return
    this.state = snapshot
    this.#components.checks.opened(this.id, snapshot.index)
  }

  /** Does what the runner does while a batch is being written. */
  workWithoutDisk(): void {
    const { raft } = this
    this.#components.send(raft.takeAppends())
    this.#serve(raft.takeReadStates())
    this.#applying.push(...raft.takeCommitted())
  }

  /** Applies a part of the entries that were handed out. */
  apply(part: number): void {
    const entries = this.#applying.splice(0, Math.ceil(this.#applying.length * part))
    if (entries.length === 0) return
    this.#components.checks.applying(this.id, entries)
    this.raft.applied(entries.at(-1)!.index)
  }

  read(context: string): void {
    this.#reads.set(context, this.#components.checks.highestCommit)
    this.raft.readIndex(context)
  }

  #serve(reads: Ready['readStates']): void {
    for (const { context, index } of reads) {
      const floor = this.#reads.get(context)
      if (floor === undefined) continue
      this.#components.checks.served(this.id, index, floor)
      this.readsServed++
    }
  }

  /** Makes the applied state durable. */
  flush(): void {
    if (this.raft.installing === undefined) this.state = this.raft.snapshotMeta()
  }

  /** Removes the entries that the durable state contains from the log, except for some. */
  compact(keep: number): void {
    const { state, raft, log } = this
    if (this.#batch !== undefined || state.index <= (log.snapshot?.index ?? 0)) return
    const through = Math.max(0, state.index - keep)
    log.compact(state, through)
    raft.compact(state, through)
  }

  /** @param written whether the current batch had reached the disk */
  crash(written: boolean): void {
    if (this.#batch !== undefined && written) this.#persist(this.#batch)
    this.start()
  }

  /** Loses a part of the log, or brings back entries that were replaced. */
  damage(): void {
    const { log, state } = this
    const { random } = this.#components
    const [first] = this.#former
    const base = log.snapshot ?? { index: 0, term: 0 }
    const continues =
      first !== undefined &&
      (first.index === base.index + 1
        ? base.index === 0
        : this.#former[base.index - first.index]?.term === base.term)
    if (continues && random.chance(0.3)) log.restoreReplaced(this.#former)
    else log.damage(random.between(Math.max(1, base.index), Math.max(log.last, state.index)))
    this.start()
  }
}
