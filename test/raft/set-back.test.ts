/** Members whose disk is older than what they have acknowledged, and pasts that differ. */
import { expect, test } from 'vitest'
import type { Message } from '../../src/raft/index.js'
import { Rng } from '../sim/random.js'
import { bytes, Cluster } from './cluster.js'

function led(ids = ['a', 'b', 'c'], learners: string[] = []): Cluster {
  const cluster = Cluster.of(ids, {}, learners)
  cluster.elect('a')
  write(cluster, 'a', 'old')
  return cluster
}

function write(cluster: Cluster, leader: string, ...commands: string[]): void {
  for (const command of commands) cluster.raft(leader).propose(bytes(command))
  cluster.settle()
}

/** @returns a function that restarts the members with their present disks */
function backUp(cluster: Cluster, ...ids: string[]): () => void {
  const copies = ids.map((id) => structuredClone(cluster.get(id).disk))
  return () => {
    for (const [at, id] of ids.entries()) {
      Object.assign(cluster.get(id).disk, copies[at])
      cluster.get(id).start()
    }
  }
}

/**
 * Sets the leader `a` back while it runs: its place takes the leader of an equal, younger cluster.
 */
function resumeLeader(cluster: Cluster, earlier: Cluster): void {
  Object.assign(cluster.get('a').disk, earlier.get('a').disk)
  cluster.get('a').raft = earlier.raft('a')
}

/** Delivers one heartbeat of the leader, and nothing else. */
function heartbeat(cluster: Cluster, from: string, to: string): void {
  cluster.raft(from).tick()
  cluster.get(from).work()
  const sent = cluster.network.splice(0)
  cluster.deliver(sent.find((each) => each.type === 'heartbeat' && each.to === to)!)
  cluster.get(to).work()
  cluster.network = []
}

/** Lets these members forget their leader, and elects the first one if it can win. */
function reelect(cluster: Cluster, ...ids: string[]): void {
  for (const id of ids) cluster.get(id).start()
  cluster.elect(ids[0]!)
}

const states = (cluster: Cluster) => [...cluster.members.values()].map(({ disk }) => disk.state)

test('set back: a follower catches up automatically', () => {
  const cluster = led()
  const setBack = backUp(cluster, 'c')
  write(cluster, 'a', 'x', 'y')
  setBack()
  cluster.tick(3)
  expect(cluster.raft('c').status()).toMatchObject({ rollbacks: 1, healing: false })
  expect(cluster.get('c').disk).toMatchObject({ state: ['old', 'x', 'y'], corrupt: false })
})

test('set back: after one heartbeat it elects no leader that is missing its entries, even after a restart', () => {
  const cluster = led()
  const setBack = backUp(cluster, 'c')
  cluster.isolate('b')
  write(cluster, 'a', 'x')
  setBack()
  heartbeat(cluster, 'a', 'c')
  cluster.heal()
  cluster.isolate('a')
  reelect(cluster, 'b', 'c')
  cluster.tick(40)
  expect(cluster.leaders()).toEqual([])
  cluster.heal()
  cluster.tick(40)
  expect(states(cluster)).toEqual(Array(3).fill(['old', 'x']))
})

test('set back: entries that were replaced after the backup are not committed', () => {
  const cluster = led()
  cluster.isolate('a')
  write(cluster, 'a', 'replaced', 'replaced', 'replaced')
  const setBack = backUp(cluster, 'a')
  reelect(cluster, 'b', 'c')
  cluster.heal()
  write(cluster, 'b', 'x')
  cluster.tick(2)
  setBack()
  cluster.tick(4)
  expect(states(cluster)).toEqual(Array(3).fill(['old', 'x']))
})

test.for([
  ['is idle', []],
  ['writes less than it has forgotten', ['other']],
  ['writes more than it has forgotten', ['other', 'other', 'other']],
] as const)('set back: a resumed leader that %s steps down and catches up', ([, commands]) => {
  const cluster = led()
  write(cluster, 'a', 'x', 'y')
  resumeLeader(cluster, led())
  write(cluster, 'a', ...commands)
  cluster.tick(1)
  expect(cluster.raft('a').status()).toMatchObject({ role: 'follower', healing: true })
  reelect(cluster, 'b', 'c')
  cluster.tick(6)
  expect(cluster.raft('a').status()).toMatchObject({ healing: false, diverged: false })
  expect(states(cluster)).toEqual(Array(3).fill(['old', 'x', 'y']))
})

test('set back: a resumed leader confirms no read, and commits nothing if its first appends are lost', () => {
  const cluster = led()
  write(cluster, 'a', 'x')
  resumeLeader(cluster, led())
  cluster.raft('a').propose(bytes('other'))
  cluster.get('a').work()
  cluster.network = []
  cluster.raft('a').readIndex('read')
  cluster.raft('a').propose(bytes('next'))
  cluster.get('a').work()
  for (const message of cluster.network.splice(0)) cluster.deliver(message)
  for (const id of ['b', 'c']) cluster.get(id).work()
  for (const message of cluster.network.splice(0)) cluster.deliver(message)
  expect(cluster.raft('a').takeReadStates()).toEqual([])
  expect(cluster.raft('a').status()).toMatchObject({ role: 'follower', committed: 2 })
})

test('set back: the only voter continues, and its learner fences itself', () => {
  const cluster = led(['a'], ['l'])
  write(cluster, 'a', 'x', 'y')
  resumeLeader(cluster, led(['a'], ['l']))
  cluster.tick(30)
  write(cluster, 'a', 'new')
  expect(states(cluster)).toEqual([
    ['old', 'new'],
    ['old', 'x', 'y'],
  ])
  expect(cluster.raft('l').diverged).toBe(true)
})

/** `a` and `b` are restored together, and write `new` without `c`, which has `x` and `y`. */
function forked(): Cluster {
  const cluster = led()
  const setBack = backUp(cluster, 'a', 'b')
  write(cluster, 'a', 'x', 'y', 'z')
  cluster.isolate('c')
  setBack()
  cluster.elect('a')
  write(cluster, 'a', 'new')
  return cluster
}

test.for([
  ['its log', () => {}],
  ['a compacted log', (cluster: Cluster) => cluster.get('c').compact()],
  ['a leader with a compacted log', (cluster: Cluster) => cluster.get('a').compact()],
] as const)('diverged: the minority fences itself and keeps its state, with %s', ([, prepare]) => {
  const cluster = forked()
  prepare(cluster)
  cluster.heal()
  cluster.tick(5)
  expect(cluster.raft('c').status()).toMatchObject({ diverged: true, leader: undefined })
  write(cluster, 'a', 'later')
  cluster.tick(40)
  const majority = ['old', 'new', 'later']
  expect(states(cluster)).toEqual([majority, majority, ['old', 'x', 'y', 'z']])
})

test('diverged: the majority does not fence itself because of a minority leader', () => {
  const cluster = forked()
  // `c` has the longest log of the newest term, so the others can't tell when they vote.
  const { disk } = cluster.get('c')
  disk.hardState = { ...disk.hardState, term: 5 }
  disk.entries.push({ kind: 'noop', index: disk.entries.length + 1, term: 5 })
  cluster.heal()
  reelect(cluster, 'c', 'a', 'b')
  expect(cluster.leaders()).toEqual(['c'])
  cluster.tick(25, ['c'])
  expect(cluster.leaders()).toEqual([])
  cluster.elect('a')
  cluster.tick(5)
  expect(cluster.leaders()).toEqual(['a'])
  expect(['a', 'b', 'c'].map((id) => cluster.raft(id).diverged)).toEqual([false, false, true])
})

test('invalid messages are ignored and reported', () => {
  const cluster = led(['a', 'b'])
  const raft = cluster.raft('b')
  const remove = (index: number, id: string) => {
    const change = { kind: 'remove' as const, id, context: new Uint8Array(0) }
    return { kind: 'config' as const, index, term: 1, change }
  }
  const envelope = { from: 'a', to: 'b', term: 1 }
  const append = { ...envelope, type: 'append' as const, prevIndex: 2, prevTerm: 1 }
  const entries = [remove(3, 'a'), remove(4, 'b')]
  const invalid: [Message, string][] = [
    [{ ...envelope, type: 'termNotice', from: 'b' }, 'claims to come from this node'],
    [{ ...envelope, type: 'termNotice', term: Number.MAX_SAFE_INTEGER }, 'too high'],
    [{ ...append, entries, commit: 2 }, 'before the previous one is committed'],
    [{ ...append, entries, commit: 4 }, 'b is the last voter'],
  ]
  const before = raft.status()
  for (const [message, defect] of invalid) expect(raft.step(message)).toContain(defect)
  expect(raft.status()).toEqual(before)
})

test('diverged: a restored majority always elects a leader again, whichever terms it repeats', {
  tags: 'slow',
}, () => {
  for (let seed = 1; seed <= 250; seed++) {
    const random = new Rng(seed, 'fork')
    const ids = ['a', 'b', 'c', 'd', 'e'].slice(0, random.pick([3, 3, 5]))
    const cluster = Cluster.of(ids, { random })
    const live = (members: string[]) => {
      for (let left = random.between(1, 3); left > 0; left--) {
        const leader = random.pick(members)
        reelect(cluster, leader, ...members)
        for (let at = random.below(4); at > 0; at--) write(cluster, leader, `${random.next()}`)
      }
    }
    live(ids)
    const majority = ids.slice(0, (ids.length + 1) / 2)
    const minority = ids.slice(majority.length)
    const setBack = backUp(cluster, ...majority)
    live(ids)
    for (const id of minority) cluster.isolate(id)
    setBack()
    live(majority)
    for (const id of random.chance(0.5) ? minority : ids) cluster.get(id).start()
    cluster.heal()
    cluster.tick(200)
    const [leader] = cluster.leaders()
    expect(leader, `seed ${seed}`).toBeDefined()
    write(cluster, leader!, 'last')
    cluster.tick(2)
    const staying = ids.filter((id) => !cluster.raft(id).diverged)
    expect(staying, `seed ${seed}`).toEqual(expect.arrayContaining(majority))
    const { state } = cluster.get(leader!).disk
    expect(state.at(-1), `seed ${seed}`).toBe('last')
    for (const id of staying) expect(cluster.get(id).disk.state, `seed ${seed}`).toEqual(state)
  }
})
