/** One run: a cluster, its faults, its clients, and the result. */
import type { NodeId } from '../../src/raft/index.js'
import { type Configuration, configurationOf, nodeIdOf } from '../../src/raft/index.js'
import type { CheckName } from './check-names.js'
import { Checks, watch } from './checks.js'
import { Clients } from './clients.js'
import { Host } from './host.js'
import { Nemesis } from './nemesis.js'
import { Network } from './network.js'
import { Operator } from './operator.js'
import { type Plan, planOf, RECOVERY_MS } from './plan.js'
import type { Rng } from './random.js'
import { quietPlan, type Scenario, Stage } from './scenario.js'
import { Seals } from './seals.js'
import { SimFailure, World } from './world.js'

export interface RunResult {
  seed: number
  /** The same for identical runs. */
  hash: string
  failure: { check: string; message: string; atMs: number } | undefined
  virtualMs: number
  events: number
  /** Counts events of the run, to show that it tested something. */
  counts: Record<string, number>
}

export interface RunOptions {
  off?: ReadonlySet<CheckName>
  log?: (text: string) => void
  /** Called with the world before the run starts. */
  onWorld?: (world: World) => void
  /** A scenario to run instead of random faults. */
  scenario?: Scenario
}

export class Simulation {
  readonly world: World
  readonly plan: Plan
  readonly random: Rng
  readonly network: Network
  readonly checks: Checks
  readonly hosts: Host[] = []
  readonly clients: Clients
  readonly operator: Operator
  /** The configuration that every member starts from. */
  readonly boot: Configuration

  constructor(plan: Plan, { off, log }: RunOptions = {}) {
    this.plan = plan
    this.world = new World(plan.seed, log)
    const { world } = this
    this.random = world.stream('cluster')
    this.checks = new Checks(world, boundsOf(plan), off)
    world.onError = (error) => this.checks.fail('asserts', error.stack ?? error.message)
    this.network = new Network(world, world.stream('network'), { ...plan.link })
    this.network.onSend = (_, message) => {
      this.checks.sending(message)
      world.record(4, message.term, message.type.length * 64 + message.to.charCodeAt(1))
      world.log?.(`${message.from} → ${message.to} ${JSON.stringify(message).slice(0, 200)}`)
    }
    const { voters, spares } = plan
    for (let at = 0; at < voters + spares; at++) {
      const random = world.stream(`disk ${at}`)
      const { network, checks } = this
      this.hosts.push(new Host(`n${at}`, { world, network, checks, plan, random }))
    }
    const founders = this.hosts.slice(0, voters)
    this.boot = configurationOf(founders.map(({ name }) => nodeIdOf(name, 1)))
    this.checks.boot = this.boot
    for (const host of founders) host.becomeMember(nodeIdOf(host.name, 1), this.boot)
    this.operator = new Operator(this, world.stream('operator'))
    this.clients = new Clients(this, world.stream('clients'))
  }

  start(): void {
    for (const host of this.hosts) host.start()
  }

  hostOf(id: NodeId): Host | undefined {
    return this.hosts.find((host) => host.id === id)
  }

  /** The leader of the highest term, if any. */
  leader(): Host | undefined {
    let leader: Host | undefined
    let highest = 0
    for (const host of this.hosts) {
      if (!host.serving) continue
      const { role, term } = this.checks.roleOf(host.id!)!
      if (role === 'leader' && term > highest) {
        highest = term
        leader = host
      }
    }
    return leader
  }

  /** The members according to the leader; all machines while there is no leader. */
  members(): Host[] {
    const configuration = this.leader()?.runner?.status().configuration
    if (configuration === undefined) return this.hosts
    const { voters, learners } = configuration
    return this.hosts.filter(({ id }) => id && [...voters, ...learners].includes(id))
  }

  /**
   * The reason why the cluster has not recovered: a machine is down or behind, or a client was not
   * served. Undefined when it has.
   */
  get missing(): string | undefined {
    const leader = this.leader()
    if (leader === undefined) return 'there is no leader'
    if (!this.operator.idle) return 'a lost member is not replaced'
    const { configuration, committed } = leader.runner!.status()
    for (const id of [...configuration.voters, ...configuration.learners]) {
      const host = this.hostOf(id)
      if (host === undefined || !host.serving) return `${id} is not there`
      const { appliedIndex } = host.machine!
      if (appliedIndex < committed) return `${id} has applied ${appliedIndex} of ${committed}`
      if (host.log.corrupt) return `${id} has not healed`
    }
    return this.clients.finished ? undefined : this.clients.waiting
  }
}

function boundsOf(plan: Plan) {
  return {
    logBytesMax: 2 * plan.keepLogBytes + plan.holdLogBytesMax + plan.uncommittedBytesMax + 60_000,
    uncommittedBytesMax: plan.uncommittedBytesMax + 10_000,
    readsMax: 65_536,
    messagesMax: 5_000,
  }
}

/** Runs one seed. Must not be called inside a promise: see `World`. */
export function runSeed(seed: number, options: RunOptions = {}): RunResult {
  const { scenario } = options
  const plan = scenario === undefined ? planOf(seed) : quietPlan(seed, scenario.plan)
  const simulation = new Simulation(plan, options)
  const { world, checks, clients } = simulation
  const nemesis = new Nemesis(simulation, world.stream('faults'))
  options.onWorld?.(world)
  watch(checks)
  try {
    simulation.start()
    if (scenario === undefined) runFaults(simulation, nemesis)
    else Stage.play(scenario, simulation)
    if (world.failure === undefined && !checks.isExcused) clients.check()
  } finally {
    watch(undefined)
  }
  const { failure } = world
  return {
    seed,
    hash: world.hash,
    failure: failure && {
      check: failure instanceof SimFailure ? failure.check : 'asserts',
      message: failure.message,
      atMs: Math.round(world.nowUs / 1_000),
    },
    virtualMs: Math.round(world.nowUs / 1_000),
    events: world.events,
    counts: {
      elections: checks.elections,
      committed: checks.highestCommit,
      messages: simulation.network.sent,
      dropped: simulation.network.dropped,
      snapshots: simulation.network.snapshots,
      changes: simulation.operator.changes,
      sealed: checks.sealed,
      shown: checks.rollbacks.shown,
      excused: Number(checks.isExcused),
      lives: simulation.hosts.reduce((sum, { lives }) => sum + lives, 0),
      ...clients.counts,
      ...nemesis.counts,
    },
  }
}

/** Runs clients and faults, and then a period without faults in which everything must recover. */
function runFaults(simulation: Simulation, nemesis: Nemesis): void {
  const { world, checks, clients, plan } = simulation
  clients.start()
  new Seals(simulation, world.stream('seals')).start()
  nemesis.start()
  const faultsUntilUs = plan.faultsUntilMs * 1_000
  world.run(faultsUntilUs)
  if (world.failure !== undefined) return
  nemesis.stop()
  clients.finish()
  let recovered = false
  const look = () => {
    const hasRun = checks.isExcused && world.nowUs > faultsUntilUs + 2e6
    recovered = hasRun || simulation.missing === undefined
    world.at(20_000, look)
  }
  look()
  world.run(faultsUntilUs + RECOVERY_MS * 1_000, () => recovered)
  if (world.failure !== undefined || recovered) return
  checks.fail('liveness', `no recovery within ${RECOVERY_MS} ms: ${simulation.missing}`)
}
