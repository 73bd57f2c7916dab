/**
 * Scenarios in which nobody changes Raft's configuration by hand: people invite nodes and let them
 * leave, and the leader's membership worker does the rest.
 */

import { toDpsError } from '../../../src/base/index.js'
import { votersWanted } from '../../../src/metadata/cluster/plan.js'
import type { Command } from '../../../src/metadata/commands/table.js'
import { readCluster, readNode } from '../../../src/metadata/members/records.js'
import { nodeIdOf } from '../../../src/raft/index.js'
import type { NodeRecord } from '../../../src/wire/state/types.js'
import { type Host, PATIENCE_MS } from '../host.js'
import type { Rng } from '../random.js'
import type { Scenario, Stage } from '../scenario.js'

const INVITATION = { invitationId: 'i1', secretHash: new Uint8Array(32) }

/** People who use the commands of `dps-node cluster`. */
class People {
  readonly #stage: Stage

  constructor(stage: Stage) {
    this.#stage = stage
  }

  /** Creates a cluster of the first machine, with an invitation for all others. */
  found(): void {
    const [first] = this.#stage.hosts
    const { name } = first!
    const self = { peerId: name, incarnation: 1, name, zone: '', addrs: [] }
    this.#mustExecute({ type: 'foundCluster', clusterId: 'sim', mode: 'hybrid', ...self })
    const { invitationId: id, secretHash } = INVITATION
    const terms = { ttlMs: 3_600_000, usesMax: 1_000, createdBy: name }
    this.#mustExecute({ type: 'createInvitation', id, secretHash, ...terms })
  }

  /** The members' records, as the leader has them. Undefined while there is no leader. */
  records(): NodeRecord[] | undefined {
    const machine = this.#stage.simulation.leader()?.machine
    if (machine === undefined || readCluster(machine) === undefined) return undefined
    return this.#stage.hosts.flatMap(({ name }) => {
      const record = readNode(machine, name)
      return record === undefined || record.state === 'removed' ? [] : [record]
    })
  }

  /** Lets a machine join, or join once more. It starts with an empty disk. */
  join(host: Host): void {
    const described = { peerId: host.name, name: host.name, zone: '', addrs: [] }
    const admit: Command = { type: 'admitNode', ...INVITATION, ...described }
    this.#execute(admit, (result) => {
      const { incarnation } = result as { incarnation: number }
      host.crash(false)
      host.becomeMember(nodeIdOf(host.name, incarnation), this.#stage.simulation.boot)
      host.start()
    })
  }

  /** Repeats joins whose answer was lost: the node was admitted, but doesn't know it. */
  joinAgain(): void {
    for (const { peerId, incarnation } of this.records() ?? []) {
      const host = this.#stage.hosts.find(({ name }) => name === peerId)!
      if (host.id !== nodeIdOf(peerId, incarnation)) this.join(host)
    }
  }

  leave({ peerId, incarnation }: NodeRecord): void {
    this.#execute({ type: 'retireNode', peerId, incarnation })
  }

  want({ peerId, incarnation }: NodeRecord, wantedRole: NodeRecord['wantedRole']): void {
    this.#execute({ type: 'setWantedRole', peerId, incarnation, wantedRole })
  }

  /** Asks the leader once. Whether the command took effect is unknown if there is no answer. */
  #execute(command: Command, then: (result: unknown) => void = () => {}): void {
    const { simulation } = this.#stage
    const { world } = simulation
    simulation
      .leader()
      ?.metadata?.execute(command)
      .then(then, (error: unknown) => {
        world.log?.(`people: ${command.type} fails: ${toDpsError(error).message}`)
      })
  }

  #mustExecute(command: Command): void {
    let done = false
    this.#execute(command, () => {
      done = true
    })
    this.#stage.until(command.type, () => done)
  }
}

/** The reason why the configuration isn't yet what the records demand. */
function unsettled(stage: Stage, people: People): string | undefined {
  const leader = stage.simulation.leader()
  if (leader === undefined) return 'there is no leader'
  const { configuration } = leader.runner!.status()
  const records = people.records() ?? []
  const staying = records.filter(({ leaving }) => !leaving)
  if (staying.length < records.length) return 'a member has not left yet'
  const ids = staying.map(({ peerId, incarnation }) => nodeIdOf(peerId, incarnation))
  const members = [...configuration.voters, ...configuration.learners]
  if (members.length !== ids.length || !ids.every((id) => members.includes(id))) {
    return `the members are ${members.join()}, and should be ${ids.join()}`
  }
  const able = staying.filter(({ wantedRole }) => wantedRole !== 'learner')
  const wanted = Math.min(votersWanted(staying.length), able.length)
  const pinned = staying.filter(({ wantedRole }) => wantedRole === 'voter').length
  const { voters } = configuration
  if (able.length > 0 && voters.length !== Math.max(wanted, pinned)) {
    const roles = staying.map((record) => `${record.peerId} ${record.state} ${record.wantedRole}`)
    return `only ${voters.join()} vote of ${roles.join()}`
  }
  return undefined
}

function mustSettle(stage: Stage, people: People, withinMs = 20_000): void {
  const { world } = stage.simulation
  const endUs = world.nowUs + withinMs * 1_000
  for (;;) {
    const reason = unsettled(stage, people)
    if (reason === undefined) return
    if (world.nowUs >= endUs) stage.fail('liveness', `after ${withinMs} ms: ${reason}`)
    stage.forMs(20)
  }
}

const growing: Scenario = {
  name: 'five nodes join, and one is permanently lost',
  story: 'The worker makes joined nodes voters, and replaces a voter that stays away.',
  plan: { voters: 1, spares: 5, replaceAfterMs: 2_000 },
  run(stage) {
    const people = new People(stage)
    stage.until('it leads', () => stage.simulation.leader())
    people.found()
    const [, ...others] = stage.hosts
    for (const host of others) people.join(host)
    stage.until('all are admitted', () => people.records()?.length === stage.hosts.length)
    mustSettle(stage, people)
    const leader = stage.leader()
    const { voters } = leader.runner!.status().configuration
    const lost = stage.others(leader).find(({ id }) => voters.includes(id!))!
    lost.crash(true)
    stage.until(
      'another node votes in its place',
      () => {
        const now = stage.simulation.leader()?.runner?.status().configuration.voters ?? []
        return now.length === 5 && !now.includes(lost.id!)
      },
      { withinMs: 15_000 },
    )
    stage.mustWrite(leader)
  },
}

const everybodyLeaves: Scenario = {
  name: 'all members leave but one',
  story: 'The founder leaves too, so the leadership moves. The last node keeps all data.',
  plan: { voters: 1, spares: 3, replaceAfterMs: 60_000 },
  run(stage) {
    const people = new People(stage)
    stage.until('it leads', () => stage.simulation.leader())
    people.found()
    const [first, ...others] = stage.hosts
    for (const host of others) people.join(host)
    stage.until('all are admitted', () => people.records()?.length === stage.hosts.length)
    mustSettle(stage, people)
    stage.mustWrite(first!)
    for (const host of stage.hosts.slice(0, 3)) {
      const isHost = ({ peerId }: NodeRecord) => peerId === host.name
      people.leave(stage.until('there is a leader', () => people.records()?.find(isHost)))
      const hasLeft = () => people.records()?.some(isHost) === false
      stage.until(`${host.name} has left`, hasLeft, { withinMs: 15_000 })
      host.crash(false)
    }
    const last = others.at(-1)!
    stage.mustWrite(last)
    stage.mustRead(last)
  },
}

const leavingTooEarly: Scenario = {
  name: 'a member leaves while another one is offline',
  story:
    'Without it, the remaining voters would have no majority. So it stays until the other is back.',
  plan: { voters: 1, spares: 2, replaceAfterMs: 60_000 },
  run(stage) {
    const people = new People(stage)
    stage.until('it leads', () => stage.simulation.leader())
    people.found()
    const [first, leaving, away] = stage.hosts as [Host, Host, Host]
    people.join(leaving)
    people.join(away)
    stage.until('all are admitted', () => people.records()?.length === stage.hosts.length)
    mustSettle(stage, people)
    stage.isolate(away)
    // The worker counts a member as present for three seconds after its last message.
    stage.forMs(4_000)
    people.leave(people.records()!.find(({ peerId }) => peerId === leaving.name)!)
    stage.forMs(2_000)
    stage.mustWrite(first)
    stage.heal()
    mustSettle(stage, people)
    leaving.crash(false)
    stage.mustWrite(away)
  },
}

/** One random action of users, or one random fault. */
function something(stage: Stage, people: People, random: Rng): void {
  const { hosts } = stage
  const records = people.records() ?? []
  const staying = records.filter(({ leaving }) => !leaving)
  const host = random.pick(hosts)
  const record = staying.find(({ peerId }) => peerId === host.name)
  const action = random.pick(['join', 'join', 'leave', 'role', 'crash', 'start', 'cut', 'heal'])
  if (action === 'join' && record === undefined) {
    const isLeaving = records.some(({ peerId }) => peerId === host.name)
    if (!isLeaving) people.join(host)
  } else if (action === 'leave' && record !== undefined && staying.length > 2) people.leave(record)
  else if (action === 'role' && record !== undefined) {
    people.want(record, random.pick(['auto', 'auto', 'learner', 'voter'] as const))
  } else if (action === 'crash') host.crash(random.chance(0.5))
  else if (action === 'start') for (const each of hosts) each.start()
  else if (action === 'cut') stage.isolate(host)
  else if (action === 'heal') stage.heal()
}

const comingAndGoing: Scenario = {
  name: 'members come, go, fail and change their roles',
  story:
    'Whatever people ask for, and whatever fails meanwhile: when the faults end, the configuration is what the records demand, and no write is lost.',
  plan: { voters: 1, spares: 5, replaceAfterMs: 3_000, clients: 2, thinkMs: 40 },
  run(stage) {
    const { simulation } = stage
    const people = new People(stage)
    const random = simulation.world.stream('people')
    stage.until('it leads', () => simulation.leader())
    people.found()
    simulation.clients.start()
    for (let at = 0; at < 60; at++) {
      something(stage, people, random)
      stage.forMs(random.exponential(250))
    }
    stage.heal()
    for (const host of stage.hosts) host.start()
    stage.until('there is a leader', () => simulation.leader(), { withinMs: 10_000 })
    // A join that nobody waits for any more may still be carried out.
    stage.forMs(PATIENCE_MS)
    people.joinAgain()
    mustSettle(stage, people, 40_000)
    simulation.clients.finish()
    stage.until('the clients are served', () => simulation.clients.finished, { withinMs: 10_000 })
  },
}

export const WORKER_SCENARIOS: readonly Scenario[] = [
  growing,
  everybodyLeaves,
  leavingTooEarly,
  comingAndGoing,
]
