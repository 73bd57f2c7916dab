/** Which tasks a node with a damaged log may perform until its log is complete again. */
import { expect, test } from 'vitest'
import { type Entry, Raft, type SnapshotMeta } from '../../src/raft/index.js'
import { corruptStartOf } from '../../src/raft/runner/start.js'
import { bytes, Cluster } from './cluster.js'

/** Voters that have committed some commands. */
function writtenBy(ids: string[], leader: string): Cluster {
  const cluster = Cluster.of(ids)
  cluster.elect(leader)
  for (const command of ['x', 'y', 'z']) cluster.raft(leader).propose(bytes(command))
  cluster.settle()
  cluster.tick(1)
  return cluster
}

test('damaged log: with two voters, the other one is elected and repairs it', () => {
  const cluster = writtenBy(['a', 'b'], 'a')
  cluster.get('a').damage(2)
  cluster.get('a').start()
  cluster.tick(30)
  expect(cluster.leaders()).toEqual(['b'])
  cluster.raft('b').propose(bytes('after'))
  cluster.settle()
  cluster.tick(3)
  expect(cluster.get('a').disk.state).toEqual(['x', 'y', 'z', 'after'])
  expect(cluster.raft('a').status().healing).toBe(false)
})

test('damaged log: with two voters, the leader continues, also with reads', () => {
  const cluster = writtenBy(['a', 'b'], 'a')
  cluster.get('b').damage(2)
  cluster.get('b').start()
  // `b` doesn't know yet which entries it has to recover.
  cluster.raft('a').readIndex('read')
  const heartbeats = cluster.raft('a').takeAppends()
  for (const message of heartbeats) cluster.deliver(message)
  expect(cluster.raft('b').status().healing).toBe(true)
  const answers = cluster.raft('b').takeAppends()
  for (const message of answers) cluster.deliver(message)
  expect(cluster.raft('a').takeReadStates()).toEqual([{ context: 'read', index: 4 }])
  cluster.settle()
  cluster.tick(2)
  expect(cluster.raft('b').status().healing).toBe(false)
  expect(cluster.leaders()).toEqual(['a'])
})

test("damaged log: with three voters, it can't elect a node without committed entries", () => {
  const cluster = writtenBy(['a', 'b', 'c'], 'a')
  cluster.isolate('c')
  cluster.raft('a').propose(bytes('only a and b have it'))
  cluster.settle()
  cluster.get('b').damage(2)
  cluster.get('b').start()
  cluster.heal()
  cluster.isolate('a')
  cluster.tick(60, ['b', 'c'])
  expect(cluster.leaders()).toEqual(['a'])
  cluster.heal()
  cluster.tick(60)
  cluster.raft(cluster.leaders()[0]!).propose(bytes('after'))
  cluster.settle()
  cluster.tick(2)
  for (const id of ['a', 'b', 'c']) {
    expect(cluster.get(id).disk.state.slice(3)).toEqual(['only a and b have it', 'after'])
  }
})

/**
 * A single voter adds a second one and continues to write. The entries after the change need the
 * new majority. If the old one could commit them alone, the new voter could be elected without
 * them, by the vote of a damaged log.
 */
test('damaged log: entries after a membership change need a majority of the new members', () => {
  const cluster = Cluster.of(['a'], {}, ['b'])
  cluster.elect('a')
  cluster.cut.add('a>b')
  const { raft } = cluster.get('a')
  raft.proposeConfChange({ kind: 'addVoter', id: 'b', context: bytes('') })
  const [behind] = raft.propose(bytes('behind'))
  cluster.settle()
  expect(raft.configuration.voters).toEqual(['a', 'b'])
  expect(raft.committed).toBe(behind!.index - 1)
  cluster.heal()
  cluster.tick(2)
  expect(raft.committed).toBe(behind!.index)
})

test('damaged log: starts with two membership changes beyond the durable state', () => {
  const voters = ['a', 'b', 'c']
  const configuration = { voters, learners: [] }
  const change = (index: number, id: string): Entry => {
    return {
      kind: 'config',
      index,
      term: 1,
      change: { kind: 'addLearner', id, context: bytes('') },
    }
  }
  const entries: Entry[] = [{ kind: 'noop', index: 1, term: 1 }, change(2, 'd'), change(3, 'e')]
  const snapshot: SnapshotMeta = { index: 0, term: 0, configuration }
  const state: SnapshotMeta = { index: 1, term: 1, configuration }
  const hardState = { term: 1, vote: 'a', commit: 3 }
  const start = corruptStartOf({ hardState, snapshot, entries }, state, 'nonce')
  // The second change could only be proposed once the first one was in effect.
  expect(start.hardState.commit).toBe(2)
  const init = { electionTicks: 10, heartbeatTicks: 1, random: { next: () => 0 } }
  const raft = new Raft({ id: 'a', start, ...init })
  expect(raft.status()).toMatchObject({ healing: true, committed: 2, lastIndex: 3 })
})
