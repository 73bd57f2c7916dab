/**
 * A simulated machine: a disk that survives crashes, and the process that currently runs on it, if
 * any.
 */

import { DpsError, toDpsError } from '../../src/base/index.js'
import { MetadataClient } from '../../src/metadata/client/metadata-client.js'
import type { Peers } from '../../src/metadata/client/peers.js'
import { handlerOf } from '../../src/metadata/commands/table.js'
import { membershipWorker } from '../../src/metadata/index.js'
import { CLUSTER_PREFIXES } from '../../src/metadata/members/records.js'
import type { Log } from '../../src/observability/index.js'
import {
  type Configuration,
  type Message,
  type NodeId,
  peerOf,
  RaftRunner,
} from '../../src/raft/index.js'
import type { RunnerInit } from '../../src/raft/runner/types.js'
import type { Checks } from './checks.js'
import { type DiskArea, SimDisk } from './disk.js'
import { DurableLog, SimLogStore } from './log-store.js'
import { WatchedMachine } from './machine.js'
import type { Network } from './network.js'
import type { Plan } from './plan.js'
import { type ClockFault, SimProcess } from './process.js'
import type { Rng } from './random.js'
import { Roots } from './seals.js'
import { type DurableState, SimStateStore } from './state-store.js'
import { SimTransport, type TransportEndpoint } from './transport.js'
import type { World } from './world.js'

/** Time after which a client gives up waiting for an answer. */
export const PATIENCE_MS = 5_000

const silent = () => {}
const SILENT: Log = {
  trace: silent,
  debug: silent,
  info: silent,
  warn: silent,
  error: silent,
  fatal: silent,
  child: () => SILENT,
  isLevelEnabled: () => false,
}

export class Host implements TransportEndpoint {
  readonly name: string
  readonly disk: SimDisk
  readonly clock: ClockFault
  /** Its Raft id; undefined while it is not a member. */
  id: NodeId | undefined
  boot: Configuration = { voters: [], learners: [] }
  log = new DurableLog()
  process: SimProcess | undefined
  transport: SimTransport | undefined
  runner: RaftRunner | undefined
  machine: WatchedMachine | undefined
  metadata: MetadataClient | undefined
  /** The error with which the replica stopped because of a fault. An operator restarts it. */
  failure: DpsError | undefined
  /** True when a fault has given the replica a reason to stop. */
  failureExpected = false
  lives = 0
  readonly #world: World
  readonly #network: Network
  readonly #checks: Checks
  readonly #plan: Plan
  #logArea: DiskArea
  #stateArea: DiskArea
  #state: DurableState = new Map()
  #roots = new Roots()

  constructor(
    name: string,
    {
      world,
      network,
      checks,
      plan,
      random,
    }: {
      world: World
      network: Network
      checks: Checks
      plan: Plan
      random: Rng
    },
  ) {
    this.name = name
    this.#world = world
    this.#network = network
    this.#checks = checks
    this.#plan = plan
    this.disk = new SimDisk(world, random, { ...plan.disk })
    this.#logArea = this.disk.area()
    this.#stateArea = this.disk.area()
    const rate = 1 + plan.drift * (2 * random.next() - 1)
    this.clock = { rate, skewMs: plan.drift === 0 ? 0 : random.below(10_000) }
    network.add(this)
  }

  /** Makes the machine a member with this id and an empty disk. */
  becomeMember(id: NodeId, boot: Configuration): void {
    this.id = id
    this.boot = boot
    this.log = new DurableLog()
    this.#state = new Map()
    this.#roots = new Roots()
    this.#checks.disks.set(id, this.log)
  }

  /**
   * Copies the disk. @returns a function that stops the machine and sets its disk back to the copy
   */
  backUp(): () => void {
    const log = this.log.copy()
    const state = new Map([...this.#state].map(([number, rows]) => [number, rows.copy()]))
    return () => {
      this.crash(true)
      this.#checks.rollbacks.add(this.id!)
      this.log.restore(log)
      this.#state = state
      this.#roots = new Roots()
      for (const rows of state.values()) rows.open()
    }
  }

  get up(): boolean {
    return this.process?.alive === true
  }

  /** Whether the machine is running and its replica works. */
  get serving(): boolean {
    return this.up && this.failure === undefined && this.runner !== undefined
  }

  start(): void {
    if (this.up || this.id === undefined) return
    this.lives++
    this.failure = undefined
    const process = new SimProcess(this.#world, this.id, this.clock)
    this.process = process
    const { id, boot } = this
    const plan = this.#plan
    const machine = new WatchedMachine(
      {
        store: new SimStateStore(this.disk, this.#stateArea, this.#state, process),
        handlerOf,
        timers: process,
        log: SILENT,
      },
      { boot, flushDelayMs: plan.flushDelayMs, overlayBytesMax: plan.overlayBytesMax },
      this.#roots,
    )
    const random = this.#world.stream(`${id} ${this.lives}`)
    machine.watch(this.#checks, id, async () => {
      const us = plan.applyMs === 0 ? 0 : random.exponential(plan.applyMs * 1_000)
      if (us > 0) await new Promise<void>((resolve) => process.inputAfter(us, resolve))
    })
    const init: RunnerInit = {
      id,
      boot,
      tickMs: plan.tickMs,
      electionTicks: plan.electionTicks,
      heartbeatTicks: plan.heartbeatTicks,
      appendBytesMax: plan.appendBytesMax,
      inflightMessagesMax: plan.inflightMessagesMax,
      uncommittedBytesMax: plan.uncommittedBytesMax,
      keepLogBytes: plan.keepLogBytes,
      holdLogBytesMax: plan.holdLogBytesMax,
    }
    const runner = new RaftRunner(
      {
        log: new SimLogStore(this.disk, this.#logArea, this.log, process),
        machine,
        transport: new SimTransport(id, this, this.#network),
        clock: process,
        timers: process,
        random,
        logger: SILENT,
      },
      init,
    )
    this.#world.log?.(`${id} starts (life ${this.lives})`)
    this.#world.record(2, this.lives, id.charCodeAt(1))
    void runner.failed.then((error) => this.#onFailed(process, error))
    runner.start().then(
      () => {
        if (this.process === process && process.alive) {
          this.machine = machine
          this.runner = runner
          this.metadata = this.#authorityOf(process, runner, machine)
          if (plan.replaceAfterMs !== undefined) this.#startWorker(process, plan.replaceAfterMs)
        }
      },
      (error: unknown) => this.#onFailed(process, toDpsError(error)),
    )
  }

  #authorityOf(process: SimProcess, runner: RaftRunner, machine: WatchedMachine): MetadataClient {
    const network = this.#network
    const random = this.#world.stream(`${this.id} authority ${this.lives}`)
    const peers: Peers = {
      propose: (target, proposal, options) =>
        network.call(
          this,
          peerOf(target.to),
          async () => {
            const { metadata } = network.get(peerOf(target.to)) as Host
            if (metadata === undefined) throw new DpsError('UNAVAILABLE', 'it is not ready')
            return metadata.receiveProposal({ ...target, from: peerOf(runner.id) }, proposal)
          },
          options,
        ),
    }
    const metadata = new MetadataClient(
      { peers, clock: process, timers: process, random, log: SILENT },
      { timeoutMs: PATIENCE_MS, attemptTimeoutMs: 1_500 },
    )
    metadata.replaceReplica({ clusterId: 'sim', runner, machine })
    return metadata
  }

  /**
   * Starts the worker that changes the members as the node records demand, ten times as fast as
   * usual.
   */
  #startWorker(process: SimProcess, replaceAfterMs: number): void {
    const metadata = this.metadata!
    const worker = membershipWorker(
      { metadata, runner: () => this.runner, clock: process, timers: process, log: SILENT },
      { checkMs: 100, suspectAfterMs: 1_500, offlineAfterMs: 2_500, replaceAfterMs },
    )
    metadata.onChange(() => worker.wake())
    metadata.onApplied((keys) => keys !== 'all' && worker.wake(), CLUSTER_PREFIXES)
    void worker.start()
  }

  #onFailed(process: SimProcess, error: DpsError): void {
    if (this.process !== process || !process.alive || this.failure !== undefined) return
    this.failure = error
    this.#world.log?.(`${this.id} fails: ${error.message}`)
    // Any other failure is a bug in the code, even if the disk is bad.
    if (this.failureExpected && /simulated disk/.test(error.message)) return
    const where = error.stack ?? error.message
    this.#checks.fail('asserts', `${this.id} stopped for no reason: ${where}`)
  }

  /** @param power whether unsynced writes are lost */
  crash(power: boolean): void {
    if (!this.up) return
    this.#world.log?.(`${this.id} ${power ? 'loses power' : 'is killed'}`)
    this.#world.record(3, power ? 1 : 0, this.id!.charCodeAt(1))
    this.process!.kill()
    this.process = undefined
    this.transport = undefined
    this.runner = undefined
    this.machine = undefined
    this.metadata = undefined
    this.disk.crash(power)
    this.#checks.forget(this.id!)
    this.#network.lost(this)
  }

  deliver(message: Message): void {
    this.transport?.receive(message)
  }

  disconnected(from: { name: string }): void {
    const { process } = this
    process?.input(() => this.transport?.disconnected(from.name))
  }
}
