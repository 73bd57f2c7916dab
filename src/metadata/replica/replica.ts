/** One replica of a cluster's metadata, stored in one directory. */
import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type AbortOptions,
  type Clock,
  DpsError,
  type Part,
  type Random,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import { type OpenChecked, TableScrubber } from '../../leveldb/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import {
  type Configuration,
  changeConfiguration,
  LevelLogStore,
  type LogContents,
  type NodeId,
  RaftRunner,
  type RunnerInit,
  type Transport,
} from '../../raft/index.js'
import { writeFileDurably } from '../../store/index.js'
import { handlerOf } from '../commands/index.js'
import {
  type ChangeFeed,
  LevelStateStore,
  type MachineComponents,
  MetadataMachine,
  type StateGeneration,
  type View,
} from '../machine/index.js'
import { lastChangeOf } from '../namespace/index.js'
import { HISTORY_KEY_KEY, RETAINED_KEY } from '../seals/index.js'
import { ChangeJournal } from './change-journal.js'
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
  /** Whether the cluster can go on while this replica is restored. Only then is a table with a bad sector given up. */
  isReplaceable?(): Promise<boolean>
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
}

/** This file marks the state beside it as damaged. */
const DAMAGED_FILE = 'state-damaged'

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
      isReplaceable: () => components.isReplaceable?.() ?? false,
      onError: (err) => log.warn({ component: 'metadata', err }, 'could not check the metadata'),
    })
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
          if (voters.some((id) => id !== init.id)) this.#noteDamage()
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
    const { path: _path, clusterId: _clusterId, ...init } = this.#init
    const transport = makeTransport()
    this.#transport = transport
    const machine = this.#machine
    return new RaftRunner(
      { ...components, log: this.#makeLog(), machine, transport, logger: log },
      init,
    )
  }

  /**
   * Opens the log and the state, and joins the cluster. A damaged state is set aside and rebuilt from the log
   * or from the leader's snapshot. This replica doesn't vote until that is done.
   *
   * @throws DATA_LOSS if the log is damaged, or if the state is damaged and no other member has a copy
   */
  async start(): Promise<void> {
    if (await exists(this.#damagedPath)) await this.#giveUpState()
    try {
      await this.#runner.start()
    } catch (error) {
      if (!this.#machine.isDamaged) throw error
      await this.#giveUpState(error)
      this.#machine = this.#makeMachine()
      this.#runner = this.#makeRunner()
      await this.#runner.start()
    }
    this.#machine.onDurable(() => this.#checkState())
    this.#checkState()
    this.#scrubber.start()
    await this.#sealer?.start()
  }

  /** Reads all tables of the state and of the open pages now. Damage is repaired as usual. @throws DATA_LOSS, UNAVAILABLE */
  scrub(options?: AbortOptions): Promise<void> {
    return this.#scrubber.checkAll(options)
  }

  #checkState(): void {
    if (this.#machine.isDamaged) this.#noteDamage()
  }

  #noteDamage(): void {
    if (this.#noted !== undefined) return
    // Noted on disk, because the next start may not read the damaged record.
    this.#noted = writeFileDurably(this.#damagedPath, '').catch(() => {})
    this.#reportDamage()
  }

  async stop(): Promise<void> {
    await this.#scrubber.stop()
    await this.#sealer?.stop()
    await this.pages.close()
    await this.#runner.stop()
    await this.#noted
  }

  get #damagedPath(): string {
    return join(this.#init.path, DAMAGED_FILE)
  }

  async #giveUpState(cause?: unknown): Promise<void> {
    const { boot, id, path } = this.#init
    const log = this.#makeLog()
    const contents = await log.open(boot)
    const { snapshot, generation, hardState } = contents
    try {
      if (snapshot.index > 0) {
        if (!configurationIn(contents).voters.some((voter) => voter !== id)) {
          throw new DpsError(
            'DATA_LOSS',
            `the state in ${path} is damaged, and no other member has a copy`,
            {
              cause,
              hint: 'read docs/how-to/recovery.md; to see what would be lost: dps-node cluster recover',
            },
          )
        }
        // Resets the log as if it had received nothing, but keeps the term and vote. The replica votes again
        // only after it has received everything.
        await log.save({
          hardState: { ...hardState, commit: 0 },
          entries: [],
          snapshot: { meta: { index: 0, term: 0, configuration: boot }, generation },
          sync: true,
          damaged: true,
        })
      }
    } finally {
      await log.close()
    }
    await new LevelStateStore(path).setAside(generation)
    await rm(this.#damagedPath, { force: true })
    const { log: logger } = this.#components
    logger.warn(
      { component: 'metadata', err: cause },
      'set the damaged state aside; this replica restores it now',
    )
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

function exists(path: string): Promise<boolean> {
  return stat(path).then(
    () => true,
    () => false,
  )
}
