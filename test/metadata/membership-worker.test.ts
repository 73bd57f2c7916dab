import { beforeEach, expect, test } from 'vitest'
import type { PacedWorker, Timers } from '../../src/base/index.js'
import { decodeResult } from '../../src/metadata/commands/table.js'
import {
  type Command,
  type MetadataClient,
  type MetadataMachine,
  membershipWorker,
  readNode,
} from '../../src/metadata/index.js'
import { decodeOutcome } from '../../src/metadata/state-machine/codec.js'
import { silentLog } from '../../src/observability/index.js'
import {
  type Configuration,
  type ConfigurationChange,
  changeConfiguration,
  configurationOf,
  type NodeId,
  type RunnerStatus,
} from '../../src/raft/index.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { eventually } from '../support/temp.js'
import { entryOf, machineOn, TIME_MS } from './machine-support.js'

const HASH = new Uint8Array(32)

/** A leader `p1` whose proposals are committed at once. The test controls the time. */
class World {
  ms = 0
  machine!: MetadataMachine
  configuration: Configuration = configurationOf(['p1:1'])
  leads = true
  /** The leader while it is another node. */
  leader: NodeId | undefined
  /** Nodes that were admitted but never answer. */
  readonly absent = new Set<NodeId>()
  readonly heardAtMs = new Map<NodeId, number>()
  readonly changes: string[] = []
  /** Called when a change has taken effect. */
  onChange: (change: ConfigurationChange) => Promise<void> = async () => {}
  readonly worker: PacedWorker
  #index = 0
  #due: { atMs: number; run: () => void }[] = []

  constructor() {
    const clock = { now: () => TIME_MS + this.ms, monotonicMs: () => this.ms }
    const timers: Timers = {
      after: (delayMs, run) => {
        const entry = { atMs: this.ms + delayMs, run }
        this.#due.push(entry)
        return () => {
          this.#due = this.#due.filter((other) => other !== entry)
        }
      },
      turn: (run) => run(),
      settle: async () => {},
    }
    const metadata = {
      execute: (command: Command) => this.execute(command),
      read: async () => this.machine,
    } as unknown as MetadataClient
    this.worker = membershipWorker({
      metadata,
      runner: () => ({
        id: 'p1:1',
        status: () => this.#status(),
        proposeChange: async (change) => this.#change(change),
        transfer: async (target) => {
          this.changes.push(`transfer ${target}`)
          this.leads = false
        },
      }),
      clock,
      timers,
      log: silentLog,
    })
  }

  #status(): RunnerStatus {
    const { voters, learners } = this.configuration
    const progress = { next: 11, state: 'replicate', recentActive: true, inflightBytes: 0 }
    const matchOf = (id: NodeId) => (id === 'p1:1' || this.heardAtMs.has(id) ? 10 : 0)
    return {
      role: this.leads ? 'leader' : 'follower',
      leader: this.leads ? 'p1:1' : this.leader,
      configuration: this.configuration,
      committed: 10,
      applied: this.machine.appliedIndex,
      heardMs: new Map([...this.heardAtMs].map(([id, atMs]) => [id, this.ms - atMs])),
      members: new Map(
        [...voters, ...learners].map((id) => [id, { ...progress, match: matchOf(id) }]),
      ),
    } as unknown as RunnerStatus
  }

  async #change(change: ConfigurationChange): Promise<{ index: number }> {
    this.configuration = changeConfiguration(this.configuration, change)
    this.changes.push(`${change.kind} ${change.id}`)
    const isThere = !this.absent.has(change.id)
    if (isThere && !this.heardAtMs.has(change.id)) this.heardAtMs.set(change.id, this.ms)
    await this.onChange(change)
    return { index: 10 }
  }

  async execute(command: Command): Promise<unknown> {
    this.#index++
    const entry = entryOf(this.#index, command, undefined, { timeMs: TIME_MS + this.ms })
    const [bytes] = await this.machine.apply([entry])
    const outcome = decodeOutcome(bytes!)
    if (outcome.status !== 'done') throw new Error(JSON.stringify(outcome))
    return decodeResult(command.type, outcome.result)
  }

  async admit(peerId: string): Promise<void> {
    await this.execute({
      type: 'admitNode',
      invitationId: 'i1',
      secretHash: HASH,
      peerId,
      name: '',
      zone: '',
      addrs: [],
    })
  }

  hear(...ids: NodeId[]): void {
    for (const id of ids) this.heardAtMs.set(id, this.ms)
  }

  /** Lets time pass in steps, while the leader hears from the members in `alive`. */
  async pass(ms: number, ...alive: NodeId[]): Promise<void> {
    for (const end = this.ms + ms; this.ms < end; ) {
      this.ms = Math.min(end, this.ms + 500)
      this.hear(...alive)
      await this.quiet()
    }
  }

  /** Runs all timers that are due, until there are none. */
  async quiet(): Promise<void> {
    for (let idle = 0; idle < 3; ) {
      const due = this.#due.filter(({ atMs }) => atMs <= this.ms)
      this.#due = this.#due.filter(({ atMs }) => atMs > this.ms)
      for (const { run } of due) run()
      idle = due.length > 0 ? 0 : idle + 1
      await new Promise((resolve) => setImmediate(resolve))
      await new Promise((resolve) => setImmediate(resolve))
    }
  }

  state(peerId: string): string | undefined {
    return readNode(this.machine, peerId)?.state
  }
}

let world: World

beforeEach(async () => {
  world = new World()
  world.machine = machineOn(new MemoryStateStore())
  await world.machine.open(0)
  const self = { peerId: 'p1', incarnation: 1, name: '', zone: '', addrs: [] }
  await world.execute({ type: 'foundCluster', clusterId: 'c1', mode: 'hybrid', ...self })
  await world.execute({
    type: 'createInvitation',
    id: 'i1',
    secretHash: HASH,
    ttlMs: 3_600_000,
    usesMax: 9,
    createdBy: 'p1',
  })
  await world.worker.start()
  await world.quiet()
})

test('worker: an admitted node becomes a learner, then a voter', async () => {
  await world.admit('p2')
  await world.admit('p3')
  world.worker.wake()
  await eventually('both vote', async () => {
    await world.pass(500, 'p2:2', 'p3:3')
    return world.configuration.voters.length === 3
  })
  expect(world.changes).toEqual([
    'addLearner p2:2',
    'addLearner p3:3',
    'addVoter p2:2',
    'addVoter p3:3',
  ])
})

test('worker: removes a new member that never appears, but not a slow one', async () => {
  world.absent.add('p2:2').add('p3:3')
  await world.admit('p2')
  await world.admit('p3')
  world.worker.wake()
  await world.pass(570_000)
  expect([world.state('p2'), world.state('p3')]).toEqual(['joining', 'joining'])
  expect(world.configuration.learners).toEqual(['p2:2', 'p3:3'])
  await world.pass(120_000, 'p2:2')
  expect([world.state('p2'), world.state('p3')]).toEqual(['online', 'removed'])
  expect(world.configuration).toEqual(configurationOf(['p1:1', 'p2:2']))
  // After its arrival it may be away for any time.
  await world.pass(1_200_000)
  expect(world.state('p2')).toBe('offline')
})

test("worker: a new member's timeout restarts under a new leader", async () => {
  world.absent.add('p2:2')
  await world.admit('p2')
  world.worker.wake()
  await world.pass(500_000)
  world.leads = false
  world.worker.wake()
  await world.pass(500_000)
  world.leads = true
  world.worker.wake()
  await world.pass(500_000)
  expect(world.state('p2')).toBe('joining')
  await world.pass(120_000)
  expect(world.state('p2')).toBe('removed')
})

test('worker: sleeps in a cluster of one', async () => {
  const looks = { count: 0 }
  const original = world.machine.range.bind(world.machine)
  world.machine.range = (...args) => {
    looks.count++
    return original(...args)
  }
  await world.pass(60_000)
  expect(looks.count).toBe(0)
})

async function three(): Promise<void> {
  await world.admit('p2')
  await world.admit('p3')
  world.worker.wake()
  await world.pass(3_000, 'p2:2', 'p3:3')
  world.changes.length = 0
}

test('worker: an unresponsive member becomes suspect, then offline, and is online again after a message', async () => {
  await three()
  const index = world.machine.appliedIndex
  await world.pass(4_000, 'p2:2')
  expect(world.state('p3')).toBe('online')
  await world.pass(2_000, 'p2:2')
  expect(world.state('p3')).toBe('suspect')
  await world.pass(20_000, 'p2:2')
  expect(world.state('p3')).toBe('offline')
  expect(world.machine.appliedIndex).toBe(index + 2)
  await world.pass(60_000, 'p2:2')
  expect(world.machine.appliedIndex).toBe(index + 2)
  await world.pass(2_000, 'p2:2', 'p3:3')
  expect(world.state('p3')).toBe('online')
  expect(world.changes).toEqual([])
})

test('worker: a voter that is offline for ten minutes is replaced by a learner', async () => {
  await three()
  await world.admit('p4')
  world.worker.wake()
  await world.pass(3_000, 'p2:2', 'p3:3', 'p4:4')
  expect(world.configuration.learners).toEqual(['p4:4'])
  world.changes.length = 0
  await world.pass(600_000, 'p2:2', 'p4:4')
  expect(world.changes).toEqual([])
  await world.pass(40_000, 'p2:2', 'p4:4')
  expect(world.changes).toEqual(['addLearner p3:3', 'addVoter p4:4'])
})

test("worker: a new leader doesn't count the time before its election as unresponsiveness", async () => {
  await three()
  world.leads = false
  world.worker.wake()
  await world.pass(60_000)
  world.leads = true
  world.worker.wake()
  await world.pass(5_000, 'p2:2')
  expect(world.state('p3')).toBe('online')
  await world.pass(12_000, 'p2:2')
  expect(world.state('p3')).toBe('suspect')
})

test('worker: a killed leader is offline 25 seconds after its last message', async () => {
  await three()
  world.leads = false
  world.leader = 'p3:3'
  world.worker.wake()
  await world.pass(60_000, 'p3:3')
  // The node hears from nobody during the election.
  await world.pass(4_000)
  world.leads = true
  world.worker.wake()
  await world.pass(22_000, 'p2:2')
  expect(world.state('p3')).toBe('offline')
  expect(world.state('p2')).toBe('online')
})

test('worker: removes a leaving member, then deletes its record', async () => {
  await three()
  await world.execute({ type: 'retireNode', peerId: 'p3', incarnation: 3 })
  world.worker.wake()
  await world.pass(2_000, 'p2:2', 'p3:3')
  expect(world.changes).toEqual(['remove p3:3'])
  expect(world.state('p3')).toBe('removed')
})

test('worker: a removed member has to rejoin', async () => {
  await three()
  const member = { peerId: 'p3', incarnation: 3 }
  world.onChange = async ({ kind }) => {
    if (kind === 'remove')
      await world.execute({ type: 'setWantedRole', ...member, wantedRole: 'voter' })
  }
  await world.execute({ type: 'retireNode', ...member })
  world.worker.wake()
  await world.pass(5_000, 'p2:2')
  expect(world.changes).toEqual(['remove p3:3'])
  expect(world.state('p3')).toBe('removed')
})

test('worker: a leaving leader transfers leadership first', async () => {
  await three()
  await world.execute({ type: 'retireNode', peerId: 'p1', incarnation: 1 })
  world.worker.wake()
  await world.pass(5_000, 'p2:2', 'p3:3')
  expect(world.changes).toEqual(['transfer p2:2'])
  expect(world.state('p1')).toBe('online')
})
