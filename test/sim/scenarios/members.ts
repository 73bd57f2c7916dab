/** Scenarios in which members join and leave, and the leadership moves. */
import type { Host } from '../host.js'
import type { Scenario, Stage } from '../scenario.js'

/** Proposes a change at the leader until it is in effect. */
export function change(stage: Stage, kind: 'addVoter' | 'addLearner' | 'remove', id: string): void {
  const { simulation } = stage
  let state: 'asking' | 'done' | 'failed' = 'failed'
  stage.until(`${kind} ${id}`, () => {
    const leader = simulation.leader()
    if (state === 'failed' && leader !== undefined) {
      state = 'asking'
      leader.runner!.proposeChange({ kind, id, context: new Uint8Array(0) }).then(
        () => {
          state = 'done'
        },
        () => {
          state = 'failed'
        },
      )
    }
    return state === 'done'
  })
}

/** Lets the leader propose a removal, without waiting for its outcome. */
function beginRemoval(leader: Host, id: string): void {
  leader.runner!.proposeChange({ kind: 'remove', id, context: new Uint8Array(0) }).catch(() => {})
}

function slowDisk({ disk }: Host, syncMs: number): void {
  Object.assign(disk.fault, { syncMs, exact: true })
}

/** For a cluster of two voters with equal logs: the leader and the other one. */
function two(stage: Stage): [leader: Host, other: Host] {
  const leader = stage.leader()
  const [other] = stage.others(leader)
  stage.mustWrite(leader)
  stage.recover()
  return [leader, other!]
}

const oneChange: Scenario = {
  name: 'one change at a time',
  story: 'A second change of members is refused until the first one is in effect.',
  plan: { voters: 5 },
  run(stage) {
    const leader = stage.leader()
    const { runner, id } = leader
    stage.mustWrite(leader)
    const others = stage.hosts.filter((host) => host.id !== id)
    const context = new Uint8Array(0)
    let refused = 0
    for (const other of others.slice(0, 2)) {
      const change = { kind: 'remove', id: other.id!, context } as const
      runner!.proposeChange(change).catch(() => refused++)
    }
    stage.forMs(1_000)
    stage.must(refused === 1, 'configuration', `${refused} of two changes were refused`)
    stage.mustWrite(others[3]!)
  },
}

const lastTwo: Scenario = {
  name: 'one of two is removed',
  story:
    'The removed node leaves as soon as it learns of its removal. The other one loses its power, and must learn of the removal alone.',
  plan: { voters: 2 },
  run(stage) {
    const [leader, gone] = two(stage)
    slowDisk(leader, 50)
    beginRemoval(leader, gone.id!)
    const core = stage.simulation.checks.coreOf(gone.id!)
    stage.until('it hears of it', () => !core.tracker.configuration.voters.includes(gone.id!))
    leader.crash(true)
    gone.crash(true)
    leader.start()
    stage.mustWrite(leader)
  },
}

const longerLog: Scenario = {
  name: 'the removed one of two has more entries',
  story:
    'The removed node has an entry that the other one lost with its power. The other one must still become the leader.',
  plan: { voters: 2 },
  run(stage) {
    const [leader, stays] = two(stage)
    const gone = stage.simulation.checks.coreOf(leader.id!)
    // With a slow disk, it applies its removal only after it became a follower, so it doesn't
    // announce it.
    slowDisk(leader, 10)
    beginRemoval(leader, leader.id!)
    const index = gone.log.last
    stage.until('it is committed', () => gone.log.committed >= index)
    leader.runner!.transfer(stays.id!).catch(() => {})
    stage.until('the other one has voted for itself', () => gone.role === 'follower')
    slowDisk(stays, 100)
    stage.until('it holds more', () => gone.log.last > index && !gone.log.hasUnstable)
    stays.crash(true)
    stays.start()
    stage.mustWrite(stays)
  },
}

const removedLeader: Scenario = {
  name: 'a leader removes itself',
  story:
    'A leader commits its own removal and leaves. Another node takes over, and the removed node must not disturb it.',
  plan: { voters: 4 },
  run(stage) {
    const leader = stage.leader()
    change(stage, 'remove', leader.id!)
    const rest = stage.others(leader)
    const next = stage.until('another node leads', () => {
      const now = stage.simulation.leader()
      return now !== leader && now
    })
    stage.mustWrite(next)
    const { term } = next.runner!.status()
    stage.forMs(4_000)
    stage.must(stage.simulation.leader() === next, 'calm', `${next.id} was disturbed`)
    stage.must(next.runner!.status().term === term, 'calm', 'a removed node raised the term')
    for (const host of rest) stage.mustRead(host)
  },
}

const demotedLeader: Scenario = {
  name: 'a leader becomes a learner',
  story:
    'A leader commits that it no longer votes. A voter takes over, and the learner follows it.',
  run(stage) {
    const leader = stage.leader()
    change(stage, 'addLearner', leader.id!)
    const next = stage.until('a voter leads', () => {
      const now = stage.simulation.leader()
      return now !== leader && now
    })
    stage.mustWrite(next)
    stage.mustRead(leader)
    stage.recover()
  },
}

const removedFollower: Scenario = {
  name: 'a removed follower campaigns',
  story: 'A follower never learns of its removal, and campaigns. The others must ignore it.',
  plan: { voters: 4 },
  run(stage) {
    const leader = stage.leader()
    const [gone] = stage.others(leader)
    stage.isolate(gone!)
    change(stage, 'remove', gone!.id!)
    stage.forMs(1_000)
    stage.heal()
    const { term } = leader.runner!.status()
    stage.forMs(5_000)
    stage.must(stage.simulation.leader() === leader, 'calm', `${leader.id} was disturbed`)
    stage.must(leader.runner!.status().term === term, 'calm', 'a removed node raised the term')
    stage.mustWrite(leader)
  },
}

const joining: Scenario = {
  name: 'a new member needs a snapshot',
  story: 'A cluster with a compacted log adds a learner, promotes it, and continues with it alone.',
  plan: { voters: 1, spares: 1, keepLogBytes: 400 },
  run(stage) {
    const [first, second] = stage.hosts as [Host, Host]
    stage.until('it leads', () => stage.simulation.leader())
    for (let at = 0; at < 30; at++) stage.mustWrite(first)
    stage.forMs(500)
    const id = `${second.name}:2`
    change(stage, 'addLearner', id)
    second.becomeMember(id, stage.simulation.boot)
    second.start()
    stage.recover()
    change(stage, 'addVoter', id)
    stage.mustWrite(second)
    change(stage, 'remove', first.id!)
    stage.until('the newcomer leads', () => stage.simulation.leader() === second)
    stage.mustRead(second)
  },
}

const handOver: Scenario = {
  name: 'leadership moves under load',
  story: 'The leadership moves from node to node. Every write is answered, and applied once.',
  plan: { clients: 3, thinkMs: 10 },
  run(stage) {
    const { simulation } = stage
    stage.leader()
    simulation.clients.start()
    for (let at = 0; at < 6; at++) {
      const target = stage.hosts[at % stage.hosts.length]!
      const leader = stage.leader()
      leader.runner!.transfer(target.id!).catch(() => {})
      stage.until(`${target.id} leads`, () => simulation.leader() === target, { withinMs: 2_000 })
      stage.forMs(200)
    }
    simulation.clients.finish()
    stage.recover()
  },
}

const nobodyThere: Scenario = {
  name: 'a transfer to an absent node',
  story:
    'The target of a transfer is offline. The leader must stop waiting and accept writes again.',
  run(stage) {
    const leader = stage.leader()
    const [target] = stage.others(leader)
    stage.isolate(target!)
    leader.runner!.transfer(target!.id!).catch(() => {})
    stage.mustWrite(leader)
    stage.heal()
    stage.recover()
  },
}

export const MEMBER_SCENARIOS: readonly Scenario[] = [
  oneChange,
  lastTwo,
  longerLog,
  removedLeader,
  demotedLeader,
  removedFollower,
  joining,
  handOver,
  nobodyThere,
]
