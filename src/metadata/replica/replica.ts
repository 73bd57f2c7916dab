/**
 * One replica of a cluster's metadata, stored in one directory. It wires the Raft runner to its
 * log, state machine and transport, and owns the background work on them: the checkpoint, the table
 * scrubber and the sealer.
 *
 * Most of this file is about recovering from corruption. A state is never repaired while the
 * replica is running. Instead, corruption is recorded in a marker file and reported through
 * `corrupt`, and the next start performs the repair. The marker is needed because that start might
 * not read the corrupt record again. A state whose sealed root differs from the majority's is
 * handled in the same way if there is another voter, except that its checkpoint is discarded too,
 * because it was created from the same wrong state.
 *
 * The repair prefers the local checkpoint plus the log, which works without any other member. If
 * the checkpoint is unusable and the log alone can't rebuild the state, the log is reset and the
 * leader sends everything again. The term and the vote survive that reset, and the replica doesn't
 * vote until it has caught up. If there is no other voter, the start fails instead. The corrupt
 * state is left in place until its replacement is complete, unless an intact checkpoint needs the
 * disk space.
 *
 * Old copies of the state must not outlive a purge. Applying a purge therefore renews the
 * checkpoint, and deletes the corrupt log and state that were set aside earlier.
 */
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
import { lastChangeOf } from '../namespace/index.js'
import { HISTORY_KEY_KEY, RETAINED_KEY } from '../seals/index.js'
import {
  type AppliedListener,
  type ChangeFeed,
  CORRUPT_STATE_DIRECTORY,
  CORRUPT_STATE_HINT,
  LevelStateStore,
  type MachineComponents,
  MetadataMachine,
  PREFIX,
  type StateGeneration,
  type View,
} from '../state-machine/index.js'
import { ChangeJournal } from './change-journal.js'
import { StateCheckpoint } from './checkpoint.js'
import { CHECKPOINT_DIRECTORY, readChain, restoreState, verifyChain } from './checkpoint-files.js'
import { checkReceivedChain } from './received-chain.js'
import { SealingMachine } from './sealing-machine.js'
import { StateSealer, type StateSealerComponents } from './state-sealer.js'
import { PAGES_DIRECTORY, StoredPages } from './stored-pages.js'

export interface ReplicaComponents {
  /**
   * Creates a transport. It is called once per runner, because a transport can be started only
   * once.
   */
  makeTransport(): Transport
  clock: Clock
  timers: Timers
  random: Random
  log: Log
  metrics?: Metrics
  /** Receives the changes to the namespace. */
  feed?: ChangeFeed
  onLevel?: MachineComponents['onLevel']
  /**
   * The components that this node needs to compute and sign history blocks. If omitted, the replica
   * doesn't seal its state.
   */
  sealing?: Pick<StateSealerComponents, 'metadata' | 'signer' | 'others' | 'memberKeys'>
}

export interface ReplicaInit extends Omit<RunnerInit, 'id' | 'boot'> {
  /** The directory that contains `log/` and `state-<n>/`. */
  path: string
  clusterId: string
  id: NodeId
  boot: Configuration
  /**
   * Verifies all tables before opening their databases.
   *
   * @default false
   */
  verifiesAll?: boolean
}

/** Name of the marker file that flags the state in the same directory as corrupt. */
const CORRUPT_FILE = 'state-damaged'
/**
 * Content of the marker file when the state has diverged from that of the other members. The
 * checkpoint is then unusable too, because it was created from the same state.
 */
const DIVERGED = 'diverged'
/** Name of the folder in which a state is rebuilt from the checkpoint. */
const RESTORING_DIRECTORY = 'state.restoring'
/** Maximum number of repairs during one start. The log and the state may each need one. */
const REPAIRS_MAX = 2

/**
 * Connects the log, the state machine and the transport to the Raft runner. A replica can be
 * started only once.
 */
export class Replica implements Part {
  readonly serviceId = 'replica'
  readonly clusterId: string
  readonly #components: ReplicaComponents
  readonly #init: ReplicaInit
  /** Resolves when the state is found to be corrupt. The next start repairs it. */
  readonly corrupt: Promise<void>
  #reportCorruption!: () => void
  /** Resolves once the corruption has been recorded on disk for the next start. */
  #noted: Promise<void> | undefined
  /** The pages of this replica's sealed states. */
  readonly pages: StoredPages
  readonly #journal = new ChangeJournal()
  readonly #scrubber: TableScrubber
  readonly #openChecked: OpenChecked = (...args) => this.#scrubber.open(...args)
  readonly #checkpoint: StateCheckpoint
  readonly #sealer: StateSealer | undefined
  /**
   * Describes how this node's state has diverged from that of the other members. Undefined if it
   * has not diverged.
   */
  divergence: string | undefined
  /**
   * Why this node rejected the last state that another member sent. Undefined if it was not
   * rejected.
   */
  refusal: string | undefined
  #runner: RaftRunner
  #machine: MetadataMachine
  #transport: Transport | undefined

  constructor(components: ReplicaComponents, init: ReplicaInit) {
    this.#components = components
    this.#init = init
    this.clusterId = init.clusterId
    this.corrupt = new Promise((resolve) => {
      this.#reportCorruption = resolve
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
          // Without another voter, no member could replace the state, and the next start would
          // refuse to use it.
          const { voters } = this.#machine.mark.configuration
          if (voters.some((id) => id !== init.id)) this.#noteCorruption(DIVERGED)
        },
      })
      pages.onCorruption = () => this.#sealer?.wake()
    }
    this.#machine = this.#makeMachine()
    this.#runner = this.#makeRunner()
  }

  /** The current Raft runner. `start` replaces it if it has to discard a corrupt state. */
  get runner(): RaftRunner {
    return this.#runner
  }

  /** The current state machine. `start` replaces it if it has to discard a corrupt state. */
  get machine(): MetadataMachine {
    return this.#machine
  }

  /**
   * Ids of the members that have been cloned, meaning that two running nodes are using the same id.
   * May include this node's id.
   */
  get clones(): NodeId[] {
    return this.#transport?.clones?.() ?? []
  }

  /** A read-only view of this replica's state, which may lag behind the leader's. */
  get view(): View {
    return this.#machine
  }

  /** True if the next start could rebuild a corrupt state without help from other members. */
  get canRebuildState(): boolean {
    return this.divergence === undefined && this.#checkpoint.isComplete
  }

  /**
   * An error that explains why the checkpoint is missing or outdated, or undefined if there is no
   * problem. See {@link StateCheckpoint.problem}.
   */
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
          // A reader that has already seen the namespace's last change can continue without a
          // reset.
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
   * Opens the log and the state, and joins the cluster. A corrupt state is set aside and rebuilt
   * from the checkpoint and the log. If that fails, the state is fetched from the leader, and this
   * replica doesn't vote until it has arrived.
   *
   * @throws DATA_LOSS if the persisted vote is lost, or if the state is corrupt and there is no
   *   usable copy here or on another member
   */
  async start(): Promise<void> {
    const mark = await readFile(this.#corruptPath, 'utf8').catch(() => undefined)
    if (mark === DIVERGED) await this.#checkpoint.discard()
    if (mark !== undefined) await this.#replaceState()
    for (let repairs = 0; ; repairs++) {
      try {
        await this.#runner.start()
        break
      } catch (error) {
        const behind = error instanceof MismatchError ? error.behind : undefined
        if (repairs === REPAIRS_MAX || (!this.#machine.isCorrupt && !behind)) throw error
        if (behind === 'log') await this.#markLogCorrupt(error)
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
   * Immediately verifies the checkpoint and all tables of the state and of the open page store. Any
   * corruption triggers the usual repair.
   *
   * @throws DATA_LOSS if a table is corrupt
   * @throws UNAVAILABLE if the check can't be completed
   */
  async scrub(options?: AbortOptions): Promise<void> {
    await this.#checkpoint.verify(options)
    await this.#scrubber.checkAll(options).catch((cause) => {
      if (toDpsError(cause).code !== 'DATA_LOSS') throw cause
      throw new DpsError('DATA_LOSS', cause.message, { cause, hint: CORRUPT_STATE_HINT })
    })
  }

  /**
   * Renews the checkpoint and deletes the corrupt databases that were set aside, because both still
   * contain the records of a purged file.
   */
  #dropOldCopies(): void {
    this.#checkpoint.renew()
    for (const name of [CORRUPT_STATE_DIRECTORY, 'log.damaged'])
      rm(join(this.#init.path, name), { recursive: true, force: true }).catch(() => {})
  }

  #checkState(): void {
    if (this.#machine.isCorrupt) this.#noteCorruption('')
  }

  #noteCorruption(mark: string): void {
    if (this.#noted !== undefined) return
    // Record the corruption on disk, because the next start might not read the corrupt record.
    this.#noted = writeFileDurably(this.#corruptPath, mark).catch(() => {})
    this.#reportCorruption()
  }

  /** Stops the background work and the Raft runner, and closes all databases. */
  async stop(): Promise<void> {
    await this.#scrubber.stop()
    await this.#checkpoint.stop()
    await this.#sealer?.stop()
    await this.pages.close()
    await this.#runner.stop()
    // Stop the checkpoint again, because a log compaction may have started archiving entries in the
    // meantime.
    await this.#checkpoint.stop()
    await this.#noted
  }

  get #corruptPath(): string {
    return join(this.#init.path, CORRUPT_FILE)
  }

  async #withLog<T>(work: (log: LevelLogStore, contents: LogContents) => Promise<T>): Promise<T> {
    const log = this.#makeLog()
    const contents = await log.open(this.#init.boot)
    return work(log, contents).finally(() => log.close())
  }

  /**
   * Marks the log as corrupt, for the case where it has lost entries without any other sign of
   * corruption. The replica then starts to repair it.
   */
  async #markLogCorrupt(err: unknown): Promise<void> {
    this.#components.log.error({ component: 'metadata', err }, 'the log is corrupt')
    await this.#withLog((log) => log.save({ entries: [], sync: true, corrupt: true }))
  }

  /**
   * Sets the corrupt state aside and rebuilds it from the checkpoint if possible. The corrupt state
   * is left untouched until its replacement is complete, and stays in place if no replacement can
   * be obtained.
   */
  async #replaceState(cause?: unknown): Promise<void> {
    const { boot, path } = this.#init
    const [store, to] = [new LevelStateStore(path), join(path, RESTORING_DIRECTORY)]
    const logger = this.#components.log.child({ component: 'metadata' })
    logger.warn({ err: cause }, 'the state is corrupt; rebuilding it. Check this disk')
    await this.#withLog(async (log, contents) => {
      const from = join(path, CHECKPOINT_DIRECTORY)
      try {
        // Apply the committed entries now. Otherwise, readers would see a stale state until the log
        // has been replayed.
        const committed = committedIn(contents, this.#init.id)
        const restore = () => restoreState({ from, to, boot, log: contents, committed })
        const generation = await restore().catch(async (error) => {
          if (toDpsError(error).code !== 'RESOURCE_EXHAUSTED') throw error
          // Delete the corrupt state to free up space, but only if the checkpoint is intact.
          await verifyChain(from, await readChain(from))
          await store.setAside(contents.generation)
          await rm(join(path, CORRUPT_STATE_DIRECTORY), { recursive: true, force: true })
          return restore()
        })
        await store.setAside(contents.generation)
        await renamePath(
          new LevelStateStore(to).pathOf(generation),
          store.pathOf(contents.generation),
        )
        // The replayed entries may include a purge.
        this.#checkpoint.renew()
      } catch (err) {
        if (toDpsError(err).code !== 'DATA_LOSS') throw err
        logger.warn({ err }, 'the metadata checkpoint is not usable')
        if (contents.snapshot.index > 0) await this.#resetLog(log, contents, cause ?? err)
        await store.setAside(contents.generation)
        await this.#checkpoint.discard()
      } finally {
        await rm(to, { recursive: true, force: true })
      }
    })
    await syncFolder(path)
    await rm(this.#corruptPath, { force: true })
  }

  /**
   * Empties the Raft log, but keeps the term and the vote. The replica doesn't vote again until it
   * has caught up with the leader.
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
      corrupt: true,
    })
  }
}

/** Returns the newest configuration in the log, whether or not it is committed. */
function configurationIn({ snapshot, entries }: LogContents): Configuration {
  let { configuration } = snapshot
  for (const entry of entries) {
    if (entry.kind !== 'config' || entry.index <= snapshot.index) continue
    configuration = changeConfiguration(configuration, entry.change)
  }
  return configuration
}

/**
 * Returns the index up to which this log's entries are final, meaning that no leader will ever
 * overwrite them.
 */
function committedIn({ snapshot, entries, hardState, corrupt }: LogContents, self: NodeId): number {
  const { voters, learners } = snapshot.configuration
  const isAlone =
    [...voters, ...learners].join() === self && entries.every(({ kind }) => kind !== 'config')
  if (isAlone) return Number.POSITIVE_INFINITY
  return corrupt ? 0 : hardState.commit
}
