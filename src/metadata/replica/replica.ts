/** One replica of a cluster's metadata, stored in one directory. */
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type AbortOptions,
  type Clock,
  DpsError,
  type Part,
  type Random,
  renamePath,
  syncFolder,
  type Timers,
  toDpsError,
  writeFileDurably,
} from '../../base/index.js'
import { type OpenChecked, TableScrubber } from '../../leveldb/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import {
  type Configuration,
  changeConfiguration,
  LevelLogStore,
  type LogContents,
  MismatchError,
  type NodeId,
  RaftRunner,
  type RunnerInit,
  type Transport,
} from '../../raft/index.js'
import { handlerOf } from '../commands/index.js'
import {
  type AppliedListener,
  type ChangeFeed,
  CORRUPT_STATE_HINT,
  DAMAGED_STATE_DIRECTORY,
  LevelStateStore,
  type MachineComponents,
  MetadataMachine,
  PREFIX,
  type StateGeneration,
  type View,
} from '../machine/index.js'
import { lastChangeOf } from '../namespace/index.js'
import { HISTORY_KEY_KEY, RETAINED_KEY } from '../seals/index.js'
import { ChangeJournal } from './change-journal.js'
import { StateCheckpoint } from './checkpoint.js'
import { CHECKPOINT_DIRECTORY, readChain, restoreState, verifyChain } from './checkpoint-files.js'
import { checkReceivedChain } from './received-chain.js'
import { SealingMachine } from './sealing-machine.js'
import { StateSealer, type StateSealerComponents } from './state-sealer.js'
import { PAGES_DIRECTORY, StoredPages } from './stored-pages.js'

export interface ReplicaComponents {
  /** Called for each runner, because a transport can be started only once. */
  makeTransport(): Transport
  clock: Clock
  timers: Timers
  random: Random
  log: Log
  metrics?: Metrics
  /** Receives the changes of the namespace. */
  feed?: ChangeFeed
  onLevel?: MachineComponents['onLevel']
  /** Signs the blocks of this node. Without it, the replica seals nothing. */
  sealing?: Pick<StateSealerComponents, 'metadata' | 'signer' | 'others' | 'memberKeys'>
}

export interface ReplicaInit extends Omit<RunnerInit, 'id' | 'boot'> {
  /** The directory that contains `log/` and `state-<n>/`. */
  path: string
  clusterId: string
  id: NodeId
  boot: Configuration
  /** Verifies all tables before their databases are opened. @default false */
  verifiesAll?: boolean
}

/** This file marks the state beside it as corrupt. */
const DAMAGED_FILE = 'state-damaged'
/** Its content if the state differs from that of the other members. The checkpoint was made from the same state. */
const DIVERGED = 'diverged'
/** The folder in which a state is rebuilt from the checkpoint. */
const RESTORING_DIRECTORY = 'state.restoring'
/** The log and the state may each need a repair before the replica can start. */
const REPAIRS_MAX = 2

/** Combines the log, the state machine and the transport with the Raft runner. Can be started only once. */
export class Replica implements Part {
  readonly serviceId = 'replica'
  readonly clusterId: string
  readonly #components: ReplicaComponents
  readonly #init: ReplicaInit
  /** Resolves if the state turns out to be damaged. The next start repairs it. */
  readonly damaged: Promise<void>
  #reportDamage!: () => void
  /** Resolves when the damage has been noted on disk for the next start. */
  #noted: Promise<void> | undefined
  /** The sealed states of the past. */
  readonly pages: StoredPages
  readonly #journal = new ChangeJournal()
  readonly #scrubber: TableScrubber
  readonly #openChecked: OpenChecked = (...args) => this.#scrubber.open(...args)
  readonly #checkpoint: StateCheckpoint
  readonly #sealer: StateSealer | undefined
  /** Says how this node's state differs from that of the other members. Undefined if it doesn't. */
  divergence: string | undefined
  /** Says why this node has refused the latest state that another member sent. */
  refusal: string | undefined
  #runner: RaftRunner
  #machine: MetadataMachine
  #transport: Transport | undefined

  constructor(components: ReplicaComponents, init: ReplicaInit) {
    this.#components = components
    this.#init = init
    this.clusterId = init.clusterId
    this.damaged = new Promise((resolve) => {
      this.#reportDamage = resolve
    })
    const { sealing, clock, timers, log } = components
    this.#scrubber = new TableScrubber(components, {
      name: 'metadata-scrub',
      verifiesAll: init.verifiesAll ?? false,
      onError: (err) => log.warn({ component: 'metadata', err }, 'could not check the metadata'),
    })
    this.#checkpoint = new StateCheckpoint(
      {
        state: () => this.#machine,
        firstIndex: () => this.#runner.status().firstIndex,
        clock,
        timers,
        log,
      },
      join(init.path, CHECKPOINT_DIRECTORY),
    )
    const pages = new StoredPages(
      { log, keys: sealing?.memberKeys?.keys, openChecked: this.#openChecked },
      join(init.path, PAGES_DIRECTORY),
    )
    this.pages = pages
    if (sealing !== undefined) {
      this.#sealer = new StateSealer({
        ...sealing,
        pages,
        journal: this.#journal,
        clock,
        timers,
        log,
        state: () => this.#machine,
        onDiverged: (message) => {
          this.divergence = message
          // Without another voter, nobody could replace the state, and the next start would refuse to use it.
          const { voters } = this.#machine.mark.configuration
          if (voters.some((id) => id !== init.id)) this.#noteDamage(DIVERGED)
        },
      })
      pages.onDamage = () => this.#sealer?.wake()
    }
    this.#machine = this.#makeMachine()
    this.#runner = this.#makeRunner()
  }

  /** `start` replaces the runner if it had to discard a damaged state. */
  get runner(): RaftRunner {
    return this.#runner
  }

  get machine(): MetadataMachine {
    return this.#machine
  }

  /** The members, perhaps including this node, whose id two running nodes use now. */
  get clones(): NodeId[] {
    return this.#transport?.clones?.() ?? []
  }

  get view(): View {
    return this.#machine
  }

  /** Whether the next start could rebuild a corrupt state without the other members. */
  get canRebuildState(): boolean {
    return this.divergence === undefined && this.#checkpoint.isComplete
  }

  /** See {@link StateCheckpoint.problem}. */
  get checkpointProblem(): DpsError | undefined {
    return this.#checkpoint.problem()
  }

  #makeMachine(): MetadataMachine {
    const { timers, log, feed, onLevel } = this.#components
    const { path, boot, clusterId } = this.#init
    const store = new LevelStateStore(path, this.#openChecked)
    const sealer = this.#sealer
    const components: MachineComponents = {
      handlerOf,
      onLevel,
      store,
      timers,
      log,
      ...(feed && {
        feed: {
          // A reader that has seen the last change of the namespace continues without a reset.
          restart: (index, opened) =>
            feed.restart({ clusterId, index: opened ? lastChangeOf(opened) : index }),
          add: (changes) => feed.add(changes),
        },
      }),
    }
    if (sealer === undefined) return new MetadataMachine(components, { boot })
    const checkReceived = (received: StateGeneration) => this.#checkReceived(machine, received)
    const machine: SealingMachine = new SealingMachine(
      { ...components, checkReceived, journal: this.#journal },
      { boot },
      (sealed) => sealer.seal(sealed),
    )
    machine.onApplied(() => sealer.wake(), [RETAINED_KEY, HISTORY_KEY_KEY])
    return machine
  }

  async #checkReceived(own: MetadataMachine, received: StateGeneration): Promise<void> {
    try {
      await checkReceivedChain(own, received)
      this.refusal = undefined
    } catch (error) {
      const { message } = toDpsError(error)
      if (this.refusal !== message) this.#components.log.error({ component: 'history' }, message)
      this.refusal = message
      throw error
    }
  }

  #makeLog(): LevelLogStore {
    const path = join(this.#init.path, 'log')
    return new LevelLogStore({ log: this.#components.log }, { path })
  }

  #makeRunner(): RaftRunner {
    const { makeTransport, log, feed: _feed, sealing: _sealing, ...components } = this.#components
    const { path: _path, clusterId: _clusterId, verifiesAll: _verifiesAll, ...init } = this.#init
    const transport = makeTransport()
    this.#transport = transport
    const machine = this.#machine
    return new RaftRunner(
      {
        ...components,
        log: this.#makeLog(),
        machine,
        archive: this.#checkpoint,
        transport,
        logger: log,
      },
      init,
    )
  }

  /**
   * Opens the log and the state, and joins the cluster. A corrupt state is set aside, and rebuilt from the checkpoint and
   * the log. Failing that, it comes from the leader, and this replica doesn't vote until it has it.
   *
   * @throws DATA_LOSS if the vote is lost, or if the state is corrupt and has no usable copy here or on another member
   */
  async start(): Promise<void> {
    const mark = await readFile(this.#damagedPath, 'utf8').catch(() => undefined)
    if (mark === DIVERGED) await this.#checkpoint.discard()
    if (mark !== undefined) await this.#replaceState()
    for (let repairs = 0; ; repairs++) {
      try {
        await this.#runner.start()
        break
      } catch (error) {
        const behind = error instanceof MismatchError ? error.behind : undefined
        if (repairs === REPAIRS_MAX || (!this.#machine.isDamaged && !behind)) throw error
        if (behind === 'log') await this.#markLogDamaged(error)
        else await this.#replaceState(error)
        this.#machine = this.#makeMachine()
        this.#runner = this.#makeRunner()
      }
    }
    this.#machine.onDurable(() => this.#checkState())
    const onPurge: AppliedListener = (keys) =>
      keys === 'all' ? this.#checkpoint.renew() : this.#dropOldCopies()
    this.#machine.onApplied(onPurge, [PREFIX.purges])
    this.#checkState()
    this.#scrubber.start()
    this.#checkpoint.start()
    await this.#sealer?.start()
  }

  /**
   * Reads the checkpoint, and all tables of the state and of the open pages now. Corruption is repaired as usual.
   *
   * @throws DATA_LOSS, UNAVAILABLE
   */
  async scrub(options?: AbortOptions): Promise<void> {
    await this.#checkpoint.verify(options)
    await this.#scrubber.checkAll(options).catch((cause) => {
      if (toDpsError(cause).code !== 'DATA_LOSS') throw cause
      throw new DpsError('DATA_LOSS', cause.message, { cause, hint: CORRUPT_STATE_HINT })
    })
  }

  /** The checkpoint and the corrupt databases that were set aside still have the records of a purged file. */
  #dropOldCopies(): void {
    this.#checkpoint.renew()
    for (const name of [DAMAGED_STATE_DIRECTORY, 'log.damaged'])
      rm(join(this.#init.path, name), { recursive: true, force: true }).catch(() => {})
  }

  #checkState(): void {
    if (this.#machine.isDamaged) this.#noteDamage('')
  }

  #noteDamage(mark: string): void {
    if (this.#noted !== undefined) return
    // Noted on disk, because the next start may not read the damaged record.
    this.#noted = writeFileDurably(this.#damagedPath, mark).catch(() => {})
    this.#reportDamage()
  }

  async stop(): Promise<void> {
    await this.#scrubber.stop()
    await this.#checkpoint.stop()
    await this.#sealer?.stop()
    await this.pages.close()
    await this.#runner.stop()
    // A compaction may have begun to archive its entries meanwhile.
    await this.#checkpoint.stop()
    await this.#noted
  }

  get #damagedPath(): string {
    return join(this.#init.path, DAMAGED_FILE)
  }

  async #withLog<T>(work: (log: LevelLogStore, contents: LogContents) => Promise<T>): Promise<T> {
    const log = this.#makeLog()
    const contents = await log.open(this.#init.boot)
    return work(log, contents).finally(() => log.close())
  }

  /** For a log that has lost entries without any other trace. The replica then starts healing. */
  async #markLogDamaged(err: unknown): Promise<void> {
    this.#components.log.error({ component: 'metadata', err }, 'the log is corrupt')
    await this.#withLog((log) => log.save({ entries: [], sync: true, damaged: true }))
  }

  /** Sets the corrupt state aside. It stays as it is until its replacement is complete, or if there is none. */
  async #replaceState(cause?: unknown): Promise<void> {
    const { boot, path } = this.#init
    const [store, to] = [new LevelStateStore(path), join(path, RESTORING_DIRECTORY)]
    const logger = this.#components.log.child({ component: 'metadata' })
    logger.warn({ err: cause }, 'the state is corrupt; rebuilding it. Check this disk')
    await this.#withLog(async (log, contents) => {
      const from = join(path, CHECKPOINT_DIRECTORY)
      try {
        // Otherwise readers would see an older state until the log has been applied again.
        const committed = committedIn(contents, this.#init.id)
        const restore = () => restoreState({ from, to, boot, log: contents, committed })
        const generation = await restore().catch(async (error) => {
          if (toDpsError(error).code !== 'RESOURCE_EXHAUSTED') throw error
          // The corrupt state makes way, but only for a checkpoint that is intact.
          await verifyChain(from, await readChain(from))
          await store.setAside(contents.generation)
          await rm(join(path, DAMAGED_STATE_DIRECTORY), { recursive: true, force: true })
          return restore()
        })
        await store.setAside(contents.generation)
        await renamePath(
          new LevelStateStore(to).pathOf(generation),
          store.pathOf(contents.generation),
        )
        // The entries that it has applied may include a purge.
        this.#checkpoint.renew()
      } catch (err) {
        if (toDpsError(err).code !== 'DATA_LOSS') throw err
        logger.warn({ err }, 'the checkpoint of the state is not usable')
        if (contents.snapshot.index > 0) await this.#resetLog(log, contents, cause ?? err)
        await store.setAside(contents.generation)
        await this.#checkpoint.discard()
      } finally {
        await rm(to, { recursive: true, force: true })
      }
    })
    await syncFolder(path)
    await rm(this.#damagedPath, { force: true })
  }

  /**
   * Resets the log as if it had received nothing, but keeps the term and the vote. The replica votes again only after the
   * leader has sent everything.
   *
   * @throws DATA_LOSS if there is no other voter
   */
  async #resetLog(log: LevelLogStore, contents: LogContents, cause: unknown): Promise<void> {
    const { boot, id, path } = this.#init
    const { hardState, generation } = contents
    if (!configurationIn(contents).voters.some((voter) => voter !== id)) {
      const what = `the state in ${path} is corrupt, its checkpoint is not usable, and no other member has a copy`
      throw new DpsError('DATA_LOSS', what, { cause })
    }
    await log.save({
      hardState: { ...hardState, commit: 0 },
      entries: [],
      snapshot: { meta: { index: 0, term: 0, configuration: boot }, generation },
      sync: true,
      damaged: true,
    })
  }
}

/** The newest configuration in the log, committed or not. */
function configurationIn({ snapshot, entries }: LogContents): Configuration {
  let { configuration } = snapshot
  for (const entry of entries) {
    if (entry.kind !== 'config' || entry.index <= snapshot.index) continue
    configuration = changeConfiguration(configuration, entry.change)
  }
  return configuration
}

/** The index up to which no leader will ever replace the entries of this log. */
function committedIn({ snapshot, entries, hardState, damaged }: LogContents, self: NodeId): number {
  const { voters, learners } = snapshot.configuration
  const isAlone =
    [...voters, ...learners].join() === self && entries.every(({ kind }) => kind !== 'config')
  if (isAlone) return Number.POSITIVE_INFINITY
  return damaged ? 0 : hardState.commit
}
