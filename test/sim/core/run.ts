/**
 * Runs random schedules over the consensus core alone, without clocks, runners, transports and
 * state machines. A run takes some thousand steps, and many more runs fit into a second than with
 * whole clusters. The checks are the same.
 */
import { AssertionError, DpsError } from '../../../src/base/index.js'
import type { ConfigurationChange, Message, NodeId } from '../../../src/raft/index.js'
import { configurationOf } from '../../../src/raft/index.js'
import { Checks, watch } from '../checks.js'
import { Rng } from '../random.js'
import type { RunOptions, RunResult } from '../simulation.js'
import { SimFailure, World } from '../world.js'
import { forge } from './forgery.js'
import { CoreHost } from './host.js'

const BOUNDS = {
  logBytesMax: Number.POSITIVE_INFINITY,
  uncommittedBytesMax: Number.POSITIVE_INFINITY,
  readsMax: 65_536,
  messagesMax: 5_000,
}

/** The settings that are derived from a seed. */
interface CorePlan {
  voters: number
  spares: number
  steps: number
  electionTicks: number
  /** Shares of all steps in which something goes wrong, is changed, or waits. */
  crashes: number
  cuts: number
  losses: number
  damage: number
  /**
   * Damages any log, even several at once. A person may have to decide then, so only safety is
   * required. Without this, the cluster must also recover.
   */
  reckless: boolean
  /** Share of the steps in which a host is copied, or set back to its copy. */
  rollbacks: number
  /** Share of the steps in the second half in which a message is forged. */
  forgeries: number
  changes: number
  transfers: number
  /** Share of its waiting entries that a state machine applies in one step. */
  applyPart: number
  appendBytesMax: number
  inflightMessagesMax: number
}

function corePlanOf(random: Rng, accidents: Rng): CorePlan {
  const share = (...choices: number[]) => random.pick(choices)
  const damage = share(0, 0.005, 0.015)
  return {
    voters: random.weighted([
      [1, 1],
      [4, 2],
      [6, 3],
      [3, 4],
      [2, 5],
    ]),
    spares: random.between(0, 2),
    steps: random.pick([300, 600, 1_200]),
    electionTicks: random.pick([3, 5]),
    crashes: share(0, 0.005, 0.02),
    cuts: share(0, 0.003, 0.01),
    losses: share(0, 0.01, 0.05),
    damage,
    reckless: damage > 0 && random.chance(0.5),
    rollbacks: accidents.pick([0, 0, 0, 0, 0.01, 0.03]),
    forgeries: accidents.chance(0.15) ? accidents.pick([0.03, 0.2]) : 0,
    changes: share(0, 0.01, 0.04),
    transfers: share(0, 0.01),
    applyPart: share(0.2, 1, 1),
    appendBytesMax: share(40, 200, 65_536),
    inflightMessagesMax: share(1, 3, 64),
  }
}

/** Number of ticks in which a cluster without faults must recover. */
const RECOVERY_TICKS = 120

class CoreRun {
  readonly world: World
  readonly checks: Checks
  readonly plan: CorePlan
  readonly hosts: CoreHost[] = []
  readonly #random: Rng
  /** Messages that were sent and not yet delivered, oldest first. */
  #network: Message[] = []
  /** `from>to` pairs on which every message is lost. */
  readonly #cut = new Set<string>()
  #names = 0
  /** The functions that set hosts back to their copies. */
  readonly #backups = new Map<CoreHost, () => void>()
  #steps = 0
  readonly counts = { damages: 0, changes: 0, rollbacks: 0, forgeries: 0 }

  constructor(seed: number, { off, log }: RunOptions) {
    this.world = new World(seed, log)
    this.checks = new Checks(this.world, BOUNDS, off)
    watch(this.checks)
    this.#random = this.world.stream('core')
    this.plan = corePlanOf(this.#random, new Rng(seed, 'accidents'))
    const { voters, spares, electionTicks, appendBytesMax, inflightMessagesMax } = this.plan
    const ids = Array.from({ length: voters + spares }, (_, at) => `n${at}:1`)
    const boot = configurationOf(ids.slice(0, voters))
    this.checks.boot = boot
    const send = (messages: readonly Message[]) => this.#send(messages)
    for (const id of ids) {
      const random = new Rng(seed, id)
      const recorded = this.plan.rollbacks > 0
      const init = { id, boot, electionTicks, appendBytesMax, inflightMessagesMax, recorded }
      this.hosts.push(new CoreHost({ checks: this.checks, random, send }, init))
    }
  }

  #host(id: NodeId): CoreHost {
    return this.hosts.find((host) => host.id === id)!
  }

  leader(): CoreHost | undefined {
    const leaders = this.hosts.filter(({ raft }) => raft.role === 'leader')
    return leaders.sort((a, b) => b.raft.term - a.raft.term)[0]
  }

  #send(messages: readonly Message[]): void {
    for (const message of messages) {
      this.checks.sending(message)
      this.world.record(4, message.term, message.type.length * 64 + message.to.charCodeAt(1))
      this.world.log?.(`${message.from} → ${message.to} ${JSON.stringify(message)}`)
      if (this.#cut.has(`${message.from}>${message.to}`)) this.#lose(message)
      else this.#network.push(message)
    }
  }

  #lose(message: Message): void {
    if (message.type !== 'snapshot') return
    const outcome = this.#random.pick(['failed', 'interrupted'] as const)
    this.#host(message.from).raft.reportSnapshot(message.to, outcome)
  }

  #deliver(message: Message): void {
    const { raft } = this.#host(message.to)
    // A receiver accepts only one snapshot at a time.
    if (message.type === 'snapshot' && raft.installing !== undefined) {
      this.#lose(message)
      return
    }
    raft.step(message)
    if (message.type !== 'snapshot') return
    this.#host(message.from).raft.reportSnapshot(message.to, 'finished')
  }

  /** Lets all nodes work and delivers all messages, several times. */
  #flow(rounds: number): void {
    for (let round = 0; round < rounds; round++) {
      for (const host of this.hosts) {
        host.work()
        host.work()
        host.apply(this.plan.applyPart)
      }
      for (const message of this.#network.splice(0)) this.#deliver(message)
    }
  }

  /** Takes one step of the schedule. */
  #step(): void {
    const { plan } = this
    const host = this.#random.pick(this.hosts)
    const faults: [share: number, strike: () => void][] = [
      [plan.crashes, () => host.crash(this.#random.chance(0.5))],
      [plan.cuts, () => this.#cutOrHeal(host)],
      [plan.damage, () => this.#damage(host)],
      [plan.rollbacks, () => this.#backUpOrSetBack(host)],
      [2 * this.#steps++ > plan.steps ? plan.forgeries : 0, () => this.#forge(host)],
      [plan.changes, () => refusable(() => this.#change())],
      [
        plan.transfers,
        () => refusable(() => host.raft.transferLeader(this.#random.pick(this.hosts).id)),
      ],
      [plan.losses, () => this.#loseOrDouble()],
    ]
    let dice = this.#random.next()
    for (const [share, strike] of faults) {
      if (dice < share) {
        strike()
        return
      }
      dice -= share
    }
    this.#progress(host)
  }

  #progress(host: CoreHost): void {
    const random = this.#random
    const { raft } = host
    const kind = random.below(100)
    if (kind < 35) {
      const at = random.chance(0.1) ? random.below(this.#network.length) : 0
      const [message] = this.#network.splice(at, 1)
      if (message !== undefined) this.#deliver(message)
    } else if (kind < 58) host.work()
    else if (kind < 62) host.workWithoutDisk()
    else if (kind < 67) host.apply(random.next())
    else if (kind < 73) for (const each of this.hosts) each.raft.tick()
    else if (kind < 75) for (let at = 0; at < this.plan.electionTicks; at++) raft.tick()
    else if (kind < 84)
      refusable(() => (this.leader() ?? host).raft.propose(Buffer.from(`${this.#names++}`)))
    else if (kind < 87) refusable(() => host.read(`r${this.#names++}`))
    else if (kind < 89) host.flush()
    else if (kind < 91) host.compact(random.below(5))
    else if (kind < 92) raft.reportUnreachable(random.pick(this.hosts).id)
    else this.#flow(random.between(1, 3))
  }

  #loseOrDouble(): void {
    const [message] = this.#network.splice(this.#random.below(this.#network.length), 1)
    if (message === undefined) return
    if (this.#random.chance(0.3)) this.#network.push(message, message)
    else this.#lose(message)
  }

  #cutOrHeal(host: CoreHost): void {
    if (this.#cut.size > 0) {
      this.#cut.clear()
      return
    }
    // Often choose the leader, where faults have the greatest effect.
    const victim = this.#random.chance(0.5) ? (this.leader() ?? host) : host
    const ways = this.#random.pick([[true, true], [true, true], [true], [false, true]])
    for (const { id } of this.hosts) {
      if (id === victim.id || this.#random.chance(0.2)) continue
      if (ways[0]) this.#cut.add(`${victim.id}>${id}`)
      if (ways[1]) this.#cut.add(`${id}>${victim.id}`)
    }
  }

  #change(): void {
    const leader = this.leader()
    if (leader === undefined) return
    const { id } = this.#random.pick(this.hosts)
    const kind = this.#random.pick<ConfigurationChange['kind']>([
      'addVoter',
      'addVoter',
      'addLearner',
      'remove',
    ])
    if (!this.plan.reckless && this.#isCorrupt) return
    leader.raft.proposeConfChange({ kind, id, context: new Uint8Array(0) })
    this.counts.changes++
  }

  get #isCorrupt(): boolean {
    return this.hosts.some(({ id, log }) => log.corrupt || this.checks.rollbacks.has(id))
  }

  /** In a reckless run, several hosts may be set back at once. */
  #backUpOrSetBack(host: CoreHost): void {
    const random = this.#random
    const { reckless } = this.plan
    const hosts = reckless
      ? this.hosts.filter((each) => each === host || random.chance(0.4))
      : [host]
    if (!this.#backups.has(host)) {
      // A copy with the mark of damage would be a second fault.
      if (!reckless && this.#isCorrupt) return
      for (const each of hosts) this.#backups.set(each, each.backUp(random.chance(0.4)))
    } else if (reckless || this.#canSpare(host)) {
      for (const each of hosts) {
        this.world.log?.(`${each.id} is set back`)
        this.#backups.get(each)?.()
        if (random.chance(0.7)) this.#backups.delete(each)
      }
      this.counts.rollbacks++
    }
  }

  #forge({ id }: CoreHost): void {
    const ids = this.hosts.map((host) => host.id)
    const message = forge(this.#random, this.checks.coreOf(id), ids)
    if (message === undefined) return
    this.checks.excuse('a message is forged')
    this.world.log?.(`forged: ${JSON.stringify(message)}`)
    this.counts.forgeries++
    this.#deliver(message)
  }

  #damage(victim: CoreHost): void {
    if (!this.plan.reckless && !this.#canSpare(victim)) return
    victim.damage()
    this.counts.damages++
  }

  /**
   * Whether the others can recover without the data that this log loses. This requires that no
   * other log is damaged, no change of members is under way, and another voter has everything.
   * After a change, a single voter may hold what the previous majority committed.
   */
  #canSpare(victim: CoreHost): boolean {
    if (this.#isCorrupt) return false
    const [first, ...others] = this.hosts.map(({ id }) => this.checks.coreOf(id))
    const voters = `${first!.tracker.configuration.voters}`
    const settled = [first!, ...others].every(
      ({ tracker, pendingConfiguration }) =>
        pendingConfiguration === undefined && `${tracker.configuration.voters}` === voters,
    )
    return (
      settled &&
      first!.tracker.configuration.voters.some(
        (id) => id !== victim.id && this.checks.isComplete(id),
      )
    )
  }

  run(): void {
    for (let at = 0; at < this.plan.steps && this.world.failure === undefined; at++) {
      this.world.nowUs += 1_000
      this.#step()
    }
    if (this.world.failure === undefined) this.#recover()
  }

  /** Ends all faults. All nodes must then catch up, and a new entry must be committed. */
  #recover(): void {
    const { world, checks } = this
    world.log?.('faults are over')
    this.#cut.clear()
    let proposed = 0
    const ticks = () => (checks.isExcused ? RECOVERY_TICKS / 6 : RECOVERY_TICKS)
    for (let tick = 0; tick < ticks() && world.failure === undefined; tick++) {
      world.nowUs += 1_000
      for (const { raft } of this.hosts) raft.tick()
      for (let round = 0; round < 20; round++) {
        if (this.#network.length === 0 && this.hosts.every(({ isIdle }) => isIdle)) break
        this.#flow(1)
      }
      if (proposed > 0 && this.#missing(proposed) === undefined) return
      const leader = this.leader()
      if (proposed > 0 && leader !== undefined && leader.raft.committed >= proposed) continue
      try {
        const [last] = leader?.raft.propose(Buffer.from('last')) ?? []
        proposed = last?.index ?? 0
      } catch (error) {
        if (!(error instanceof DpsError)) throw error
      }
    }
    if (this.plan.reckless) return
    checks.fail('liveness', `no recovery: ${this.#missing(proposed)}`)
  }

  #missing(index: number): string | undefined {
    const leader = this.leader()
    if (leader === undefined) return 'there is no leader'
    const { voters, learners } = leader.raft.configuration
    for (const id of [...voters, ...learners]) {
      const { raft, log } = this.#host(id)
      const { applied } = raft.status()
      if (applied < index) return `${id} has applied ${applied} of ${index}`
      if (log.corrupt) return `${id} has not healed`
    }
    return undefined
  }
}

/** Makes a call that the core may refuse, for example because it doesn't lead. */
function refusable(call: () => unknown): void {
  try {
    call()
  } catch (error) {
    if (!(error instanceof DpsError)) throw error
  }
}

/** Runs one seed with only the consensus core. */
export function runCoreSeed(seed: number, options: RunOptions = {}): RunResult {
  const run = new CoreRun(seed, options)
  const { world, checks, counts } = run
  options.onWorld?.(world)
  try {
    run.run()
  } catch (error) {
    const { message, stack } = error as Error
    checks.fail('asserts', error instanceof AssertionError ? message : (stack ?? message))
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
    virtualMs: 0,
    events: run.plan.steps,
    counts: {
      ...counts,
      shown: checks.rollbacks.shown,
      excused: Number(checks.isExcused),
      diverged: run.hosts.filter(({ raft }) => raft.diverged).length,
      committed: checks.highestCommit,
      elections: checks.elections,
      lives: run.hosts.reduce((sum, { lives }) => sum + lives, 0),
      reads: run.hosts.reduce((sum, { readsServed }) => sum + readsServed, 0),
    },
  }
}
