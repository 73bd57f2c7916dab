/** Decides which faults happen, when, and for how long. */
import type { Host } from './host.js'
import type { FaultKind } from './plan.js'
import type { Rng } from './random.js'
import type { Simulation } from './simulation.js'

export class Nemesis {
  readonly #simulation: Simulation
  readonly #random: Rng
  #stopped = false
  readonly counts: Partial<Record<FaultKind, number>> = {}

  constructor(simulation: Simulation, random: Rng) {
    this.#simulation = simulation
    this.#random = random
  }

  start(): void {
    if (this.#simulation.plan.faults.length > 0) this.#next()
  }

  #next(): void {
    const { world, plan } = this.#simulation
    world.at(this.#random.exponential(plan.faultEveryMs * 1_000), () => {
      if (this.#stopped) return
      this.#strike(this.#random.pick(plan.faults))
      this.#next()
    })
  }

  #later(run: () => void): void {
    const { world, plan } = this.#simulation
    world.at(this.#random.exponential(plan.faultLastsMs * 1_000), () => {
      if (!this.#stopped) run()
    })
  }

  /** Chooses the machine for a fault. Often the leader, where faults have the greatest effect. */
  #victim(leaderShare = 0.4): Host | undefined {
    const up = this.#simulation.hosts.filter(({ up }) => up)
    if (up.length === 0) return undefined
    const leader = this.#simulation.leader()
    return leader !== undefined && this.#random.chance(leaderShare) ? leader : this.#random.pick(up)
  }

  #strike(kind: FaultKind): void {
    if (!this.#apply(kind)) return
    this.counts[kind] = (this.counts[kind] ?? 0) + 1
    this.#simulation.world.log?.(`fault: ${kind}`)
    this.#simulation.world.record(6, kind.length)
  }

  #cutAll(left: readonly Host[], right: readonly Host[], both: boolean): void {
    const { network } = this.#simulation
    for (const a of left) {
      for (const b of right) {
        if (a === b) continue
        network.cut(a.name, b.name)
        if (both) network.cut(b.name, a.name)
      }
    }
  }

  /** @returns false if no machine was suitable */
  #apply(kind: FaultKind): boolean {
    const simulation = this.#simulation
    const { hosts, network, world, plan } = simulation
    const random = this.#random
    const victim = this.#victim()
    if (victim === undefined) return false
    switch (kind) {
      case 'partition': {
        const order = random.shuffle(hosts)
        const at = random.between(1, Math.max(1, hosts.length - 1))
        this.#cutAll(order.slice(0, at), order.slice(at), true)
        this.#later(() => network.heal())
        return true
      }
      case 'isolateLeader': {
        const leader = simulation.leader() ?? victim
        this.#cutAll([leader], hosts, true)
        this.#later(() => network.heal())
        return true
      }
      case 'oneWay': {
        const others = hosts.filter((host) => host !== victim && random.chance(0.7))
        if (random.chance(0.5)) this.#cutAll([victim], others, false)
        else this.#cutAll(others, [victim], false)
        this.#later(() => network.heal())
        return true
      }
      case 'partial': {
        for (const a of hosts) {
          for (const b of hosts)
            if (a.name < b.name && random.chance(0.4)) this.#cutAll([a], [b], true)
        }
        this.#later(() => network.heal())
        return true
      }
      case 'linkStorm': {
        Object.assign(network.fault, { drop: 0.2, duplicate: 0.1, reorder: 0.3 })
        this.#later(() => Object.assign(network.fault, plan.link))
        return true
      }
      case 'crash':
      case 'powerCut': {
        victim.crash(kind === 'powerCut')
        this.#later(() => victim.start())
        return true
      }
      case 'blackout': {
        for (const host of hosts) host.crash(true)
        for (const host of hosts) this.#later(() => host.start())
        return true
      }
      case 'pause':
      case 'stall': {
        const { process } = victim
        process!.pause()
        if (kind === 'pause') this.#later(() => process!.resume())
        else world.at(random.between(20, 400) * 1_000, () => process!.resume())
        return true
      }
      case 'clockJump': {
        victim.clock.skewMs += random.between(-100_000, 100_000)
        return true
      }
      case 'slowDisk': {
        victim.disk.fault.syncMs = plan.disk.syncMs * random.pick([5, 50])
        this.#later(() => {
          victim.disk.fault.syncMs = plan.disk.syncMs
        })
        return true
      }
      case 'diskFull':
      case 'diskError': {
        if (kind === 'diskFull') victim.disk.full = true
        else victim.disk.failing = true
        victim.failureExpected = true
        this.#later(() => this.#repair(victim))
        return true
      }
      case 'damage':
        return this.#damage(victim)
      case 'setBack':
        return this.#setBack(victim)
      case 'hangingDisk': {
        const endUs = world.nowUs + random.between(300, 12_000) * 1_000
        victim.disk.hangsUntilUs = Math.min(endUs, (plan.faultsUntilMs + 2_000) * 1_000)
        return true
      }
      case 'transfer': {
        const leader = simulation.leader()
        if (leader === undefined) return false
        const { voters } = leader.runner!.status().configuration
        leader.runner!.transfer(random.pick(voters)).catch(() => {})
        return true
      }
      case 'membership':
        return simulation.operator.change()
      case 'diskLoss':
        return simulation.operator.lose(victim)
    }
  }

  /** Frees the disk or repairs it, and restarts the process, as an operator would. */
  #repair(host: Host): void {
    host.disk.full = false
    host.disk.failing = false
    host.crash(false)
    host.start()
    host.failureExpected = false
  }

  /** Damages only one log at a time, and only if the others can recover without it. */
  #damage(victim: Host): boolean {
    const { hosts } = this.#simulation
    const leader = this.#simulation.leader()
    if (leader === undefined) return false
    const { voters } = leader.runner!.status().configuration
    if (voters.length < 2 || hosts.some(({ log }) => log.corrupt)) return false
    const { log } = victim
    victim.crash(false)
    const first = log.entries[0]?.index
    if (first !== undefined) {
      log.damage(this.#random.between(Math.max(first, log.last - 30), log.last))
    }
    this.#later(() => victim.start())
    return true
  }

  /**
   * Copies the disks of one or several machines, and later sets them back together. Several may
   * leave a cluster that only a person can recover.
   */
  #setBack(victim: Host): boolean {
    const { hosts, checks } = this.#simulation
    const several = this.#random.chance(0.15)
    const victims = hosts.filter((host) => host === victim || (several && this.#random.chance(0.6)))
    const isBusy = () => hosts.some(({ id, log }) => log.corrupt || checks.rollbacks.has(id!))
    if (isBusy()) return false
    const rollbacks = victims.map((host) => host.backUp())
    this.#later(() => {
      const hasAll = (host: Host) => host !== victim && checks.isComplete(host.id!)
      if (!several && (isBusy() || !hosts.some(hasAll))) return
      this.#simulation.world.log?.(`set back: ${victims.map(({ id }) => id)}`)
      if (victims.length > 1 || isBusy() || !hosts.some(hasAll))
        checks.excuse('several disks are set back')
      for (const setBack of rollbacks) setBack()
      for (const host of victims) host.start()
    })
    return true
  }

  /** Ends all faults. */
  stop(): void {
    this.#stopped = true
    const { hosts, network, plan, world } = this.#simulation
    world.log?.('faults are over')
    network.heal()
    const { drop, reorder, delayMs } = plan.link
    // No leader can stay if messages often take longer than an election timeout.
    const isTooSlow = 20 * delayMs >= plan.tickMs * plan.electionTicks
    const calm = { drop: Math.min(drop, 0.001), reorder: isTooSlow ? 0 : reorder }
    Object.assign(network.fault, plan.link, calm)
    for (const host of hosts) {
      Object.assign(host.disk.fault, plan.disk)
      if (host.failureExpected || host.failure !== undefined) this.#repair(host)
      if (host.up) host.process!.resume()
      else host.start()
    }
  }
}
