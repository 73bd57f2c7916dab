import { expect, test } from 'vitest'
import { configurationOf, type Entry, type Message, NotLeaderError } from '../../src/raft/index.js'
import { bytes, Cluster, emptyDisk } from './cluster.js'

/** Three idle nodes; `a` is the leader. */
function led(options = {}): Cluster {
  const cluster = Cluster.of(['a', 'b', 'c'], options)
  cluster.elect('a')
  return cluster
}

const types = (messages: { type: string; to: string }[]) =>
  messages.map(({ type, to }) => `${type} ${to}`)

test('raft: three nodes elect a leader, replicate, and apply the same entries', () => {
  const cluster = led()
  expect(cluster.leaders()).toEqual(['a'])
  expect(cluster.raft('a').propose(bytes('x'))).toEqual([{ index: 2, term: 1 }])
  cluster.settle()
  for (const { disk } of cluster.members.values()) expect(disk.state).toEqual(['x'])
})

test('raft: messages that promise more than a stored term wait for the disk', () => {
  const cluster = Cluster.of(['a', 'b', 'c'])
  const seen = { early: new Set<string>(), promises: new Set<string>() }
  for (const member of cluster.members.values()) {
    const ready = member.raft.ready.bind(member.raft)
    member.raft.ready = () => {
      const taken = ready()
      for (const { type, term } of taken.appends) {
        seen.early.add(type)
        expect(term).toBeLessThanOrEqual(member.disk.hardState.term)
      }
      for (const { type } of taken.promises) seen.promises.add(type)
      return taken
    }
  }
  cluster.elect('a')
  cluster.isolate('c')
  cluster.raft('a').propose(bytes('x'))
  cluster.settle()
  cluster.get('a').compact()
  cluster.heal()
  cluster.raft('b').readIndex('r')
  cluster.tick(2)
  cluster.raft('b').transferLeader('c')
  cluster.settle()
  expect([...seen.early].sort()).toEqual([
    'append',
    'heartbeat',
    'heartbeatReply',
    'readIndex',
    'readIndexReply',
    'snapshot',
    'timeoutNow',
    'transfer',
  ])
  expect([...seen.promises].sort()).toEqual(['appendReply', 'termNotice', 'vote', 'voteReply'])
})

test('raft: a response in a new term waits until the term is on disk', () => {
  const { raft } = Cluster.of(['a', 'b', 'c']).get('b')
  raft.step({ type: 'heartbeat', commit: 0, round: 0, from: 'a', to: 'b', term: 3 })
  const ready = raft.ready()
  expect(types(ready.appends)).toEqual([])
  expect(types(ready.promises)).toEqual(['heartbeatReply a'])
  raft.persisted()
  raft.step({ type: 'heartbeat', commit: 0, round: 0, from: 'a', to: 'b', term: 3 })
  expect(types(raft.takeAppends())).toEqual(['heartbeatReply a'])
})

test('raft: a new commit index waits for another message, but not for long', () => {
  const cluster = Cluster.of(['a', 'b', 'c'], { announceTicks: 2, heartbeatTicks: 8 })
  cluster.elect('a')
  const sent: Message[] = []
  const propose = () => {
    cluster.raft('a').propose(bytes('x'))
    const send = cluster.send.bind(cluster)
    cluster.send = (messages) => {
      sent.push(...messages)
      send(messages)
    }
    cluster.settle()
    cluster.send = send
    const empty = sent.splice(0).filter((each) => each.type === 'append' && !each.entries.length)
    return empty.length
  }
  const known = () => cluster.raft('b').status().committed
  expect(propose()).toBe(0)
  expect(propose()).toBe(0)
  expect(known()).toBe(2)
  cluster.tick(1)
  expect(known()).toBe(2)
  cluster.tick(1)
  expect(known()).toBe(3)
  expect(propose()).toBe(0)
  cluster.tick(5)
  expect(known()).toBe(4)
  // After a quiet period the next commit index is announced at once.
  expect(propose()).toBe(2)
  expect(known()).toBe(5)
})

/**
 * The leader has just announced its commit index, and entries of 300 bytes follow without a tick.
 */
function streaming() {
  const cluster = led({ announceTicks: 2, announceBytes: 1_000 })
  const propose = () => {
    cluster.raft('a').propose(bytes('x'.repeat(300)))
    cluster.settle()
    return cluster.raft('b').status().committed
  }
  return { cluster, propose }
}

test("raft: followers learn of a stream's commits in batches", () => {
  const { cluster, propose } = streaming()
  expect(Array.from({ length: 8 }, propose)).toEqual([1, 1, 1, 4, 4, 4, 4, 8])
  cluster.tick(2)
  expect(cluster.raft('b').status().committed).toBe(9)
})

test('raft: a configuration change carries the commit index of the previous one', () => {
  const { cluster } = streaming()
  for (const id of ['d', 'e']) {
    cluster.add(id, emptyDisk(configurationOf(['a', 'b', 'c'])))
    cluster.raft('a').proposeConfChange({ kind: 'addLearner', id, context: bytes('') })
    cluster.settle()
  }
  expect(cluster.raft('b').status()).toMatchObject({ committed: 2, lastIndex: 3 })
})

test('raft: only the voters are asked to confirm a read', () => {
  const cluster = led()
  cluster.add('d', emptyDisk(configurationOf(['a', 'b', 'c'])))
  const raft = cluster.raft('a')
  raft.proposeConfChange({ kind: 'addLearner', id: 'd', context: bytes('') })
  cluster.settle()
  raft.readIndex('r')
  expect(types(raft.takeAppends())).toEqual(['heartbeat b', 'heartbeat c'])
})

test('raft: a follower that reads gets the commit index without a tick', () => {
  const { cluster, propose } = streaming()
  const deliver = cluster.deliver.bind(cluster)
  // The acknowledgement of `b` crosses the heartbeat of the read, which so can't commit the entry
  // there.
  const late: Message[] = []
  cluster.deliver = (message) => {
    if (message.type === 'heartbeat') late.splice(0).forEach(deliver)
    if (message.type === 'appendReply' && message.from === 'b') late.push(message)
    else deliver(message)
  }
  expect(propose()).toBe(1)
  cluster.raft('b').readIndex('r')
  cluster.settle()
  expect(cluster.raft('b').status().committed).toBe(2)
})

test("raft: a node's own vote and entries count once they are on disk", () => {
  const cluster = Cluster.of(['a'])
  const { raft } = cluster.get('a')
  raft.campaign()
  expect(raft.ready()).toMatchObject({ hardState: { term: 1, vote: 'a' }, mustSync: true })
  expect(raft.status().role).toBe('candidate')
  raft.persisted()
  expect(raft.status().role).toBe('leader')
  raft.ready()
  // Proposed while the batch is being written, so persisting the batch doesn't make it durable.
  raft.propose(bytes('later'))
  expect(raft.status()).toMatchObject({ committed: 0, lastIndex: 2 })
  raft.persisted()
  expect(raft.status()).toMatchObject({ committed: 1, stable: 1, lastIndex: 2 })
})

test('raft: everything that arrives during a write forms the next batch', () => {
  const cluster = led()
  const { raft } = cluster.get('a')
  raft.propose(bytes('x'))
  expect(types(raft.ready().appends)).toEqual(['append b', 'append c'])
  raft.propose(bytes('y'))
  raft.propose(bytes('z'))
  // The leader's own disk gets these entries with the next batch, so the followers don't need them
  // earlier.
  expect(raft.takeAppends()).toEqual([])
  expect(() => raft.ready()).toThrow('one batch at a time')
  raft.advance()
  const next = raft.ready()
  expect(next.entries).toHaveLength(2)
  expect(next.appends).toMatchObject([{ entries: next.entries }, { entries: next.entries }])
  raft.propose(bytes('w'))
  raft.transferLeader('b')
  expect(raft.takeAppends()).toMatchObject([
    { entries: [{ index: 5 }] },
    { entries: [{ index: 5 }] },
  ])
})

test('raft: acknowledgements of one batch are combined', () => {
  const { raft } = Cluster.of(['a', 'b', 'c']).get('b')
  const append = (index: number, prevTerm: number) =>
    raft.step({
      type: 'append',
      prevIndex: index - 1,
      prevTerm,
      entries: [{ kind: 'noop', index, term: 1 }],
      commit: 0,
      from: 'a',
      to: 'b',
      term: 1,
    })
  append(1, 0)
  append(2, 1)
  append(9, 1)
  append(3, 1)
  const replies = raft.ready().promises.map((message) => 'index' in message && message.index)
  expect(replies).toEqual([2, 8, 3])
})

test('raft: a commit index alone needs no sync; a term, a vote, entries and changes do', () => {
  const cluster = led()
  const { raft } = cluster.get('a')
  raft.propose(bytes('x'))
  expect(raft.ready().mustSync).toBe(true)
  raft.advance()
  cluster.get('b').raft.tick()
  raft.step({ type: 'appendReply', rejected: false, index: 2, from: 'b', to: 'a', term: 1 })
  expect(raft.ready()).toMatchObject({ hardState: { commit: 2 }, entries: [], mustSync: false })
  raft.advance()
  raft.proposeConfChange({ kind: 'addLearner', id: 'd', context: bytes('') })
  raft.ready()
  raft.advance()
  raft.step({ type: 'appendReply', rejected: false, index: 3, from: 'b', to: 'a', term: 1 })
  expect(raft.ready()).toMatchObject({ entries: [], mustSync: true })
})

test('raft: during a write, only locally persisted entries are applied, and no configuration changes', () => {
  const cluster = led()
  const { raft } = cluster.get('a')
  const acknowledge = (index: number) => {
    raft.step({ type: 'appendReply', rejected: false, index, from: 'b', to: 'a', term: 1 })
  }
  const indexes = (entries: readonly Entry[]) => entries.map(({ index }) => index)
  raft.propose(bytes('x'))
  raft.ready()
  acknowledge(2)
  // The other voters committed them, but this node's disk could still lose them.
  expect(raft.takeCommitted()).toEqual([])
  raft.persisted()
  raft.propose(bytes('y'))
  raft.proposeConfChange({ kind: 'addLearner', id: 'd', context: bytes('') })
  raft.propose(bytes('z'))
  expect(indexes(raft.ready().committed)).toEqual([2])
  raft.persisted()
  raft.applied(2)
  acknowledge(5)
  expect(indexes(raft.takeCommitted())).toEqual([3])
  expect(raft.takeCommitted()).toEqual([])
  raft.applied(3)
  const ready = raft.ready()
  expect(ready).toMatchObject({ mustSync: true, hardState: { commit: 4 } })
  expect(indexes(ready.committed)).toEqual([4])
  raft.propose(bytes('after'))
  // Entries must be applied in order, so those handed out by the batch come first.
  expect(raft.takeCommitted()).toEqual([])
  raft.persisted()
  expect(raft.committed).toBe(4)
  raft.applied(4)
  expect(raft.configuration.learners).toEqual(['d'])
  // Entries after the change need the majority of the new configuration.
  expect(raft.committed).toBe(5)
})

test('raft: a read is confirmed during a write', () => {
  const cluster = Cluster.of(['a'])
  cluster.elect('a')
  const { raft } = cluster.get('a')
  raft.propose(bytes('x'))
  raft.ready()
  raft.readIndex('r1')
  expect(raft.takeAppends()).toEqual([])
  expect(raft.takeReadStates()).toEqual([{ context: 'r1', index: 1 }])
  raft.persisted()
  expect(raft.ready().readStates).toEqual([])
})

test('raft: compaction keeps the requested number of bytes', () => {
  const cluster = led()
  const { raft } = cluster.get('a')
  raft.propose(bytes('12345678'), bytes('12345678'), bytes('12345678'))
  cluster.settle()
  const each = raft.logBytes - 32
  expect(each).toBe(3 * 40)
  expect(raft.indexBefore(0)).toBe(4)
  expect(raft.indexBefore(79)).toBe(3)
  expect(raft.indexBefore(80)).toBe(2)
  expect(raft.indexBefore(1_000)).toBe(0)
  cluster.get('a').compact(3)
  expect(raft.indexBefore(1_000)).toBe(3)
})

test('raft: a configuration takes effect when it is applied, not when it is committed', () => {
  const cluster = led()
  const { raft } = cluster.get('a')
  raft.proposeConfChange({ kind: 'remove', id: 'c', context: bytes('') })
  cluster.network.push(...raft.ready().appends)
  raft.persisted()
  for (const message of cluster.network.splice(0)) cluster.deliver(message)
  cluster.get('b').work()
  for (const message of cluster.network.splice(0)) cluster.deliver(message)
  expect(raft.status()).toMatchObject({ committed: 2, configuration: { voters: ['a', 'b', 'c'] } })
  expect(raft.ready().committed).toHaveLength(1)
  raft.persisted()
  raft.applied(2)
  expect(raft.configuration.voters).toEqual(['a', 'b'])
})

test("raft: a node doesn't campaign before it has applied a committed change", () => {
  const cluster = led()
  const { raft } = cluster.get('b')
  cluster.raft('a').proposeConfChange({ kind: 'addVoter', id: 'd', context: bytes('') })
  cluster.get('a').work()
  for (const message of cluster.network.splice(0)) cluster.deliver(message)
  raft.step({ type: 'heartbeat', commit: 2, round: 0, from: 'a', to: 'b', term: 1 })
  raft.campaign()
  expect(raft.status().role).toBe('follower')
  raft.ready()
  raft.advance()
  raft.campaign()
  expect(raft.status().role).toBe('preCandidate')
})

test('raft: an append confirms only the entries that it contains', () => {
  // The entry at index 3 came from another leader, so the commit index must not reach it.
  const cluster = Cluster.of(['a', 'b', 'c'])
  const { raft } = cluster.get('b')
  const entry = (index: number, term: number) => ({ kind: 'noop' as const, index, term })
  const head = { type: 'append' as const, to: 'b' }
  const tail = [entry(1, 1), entry(2, 1), entry(3, 1)]
  raft.step({ ...head, from: 'c', term: 1, prevIndex: 0, prevTerm: 0, entries: tail, commit: 0 })
  raft.step({ ...head, from: 'a', term: 2, prevIndex: 1, prevTerm: 1, entries: [], commit: 3 })
  expect(raft.status()).toMatchObject({ committed: 1, lastIndex: 3 })
  const more = [entry(2, 1)]
  raft.step({ ...head, from: 'a', term: 2, prevIndex: 1, prevTerm: 1, entries: more, commit: 3 })
  expect(raft.status()).toMatchObject({ committed: 2, lastIndex: 3 })
})

test('raft: a new member accepts a snapshot from before it joined', () => {
  const cluster = led()
  cluster.raft('a').propose(bytes('x'))
  cluster.settle()
  cluster.get('a').compact()
  cluster.raft('a').proposeConfChange({ kind: 'addLearner', id: 'd', context: bytes('') })
  cluster.add('d', emptyDisk(cluster.get('a').disk.boot))
  cluster.settle()
  expect(cluster.get('d').disk).toMatchObject({ state: ['x'], snapshot: { index: 2 } })
  expect(cluster.raft('d').configuration.learners).toEqual(['d'])
})

test('raft: a learner that missed its promotion and has the longer log becomes the leader', () => {
  const boot = configurationOf(['a'], ['b'])
  const change = { kind: 'addVoter', id: 'b', context: bytes('') } as const
  const promotion: Entry = { kind: 'config', index: 1, term: 1, change }
  const more: Entry = { kind: 'command', index: 2, term: 1, data: bytes('lost by the old leader') }
  const cluster = new Cluster()
  const disk = { ...emptyDisk(boot), applied: 1, entries: [promotion] }
  cluster.add('a', { ...disk, hardState: { term: 1, vote: 'a', commit: 1 } })
  const hardState = { term: 1, vote: undefined, commit: 0 }
  cluster.add('b', { ...emptyDisk(boot), hardState, entries: [promotion, more] })
  expect(cluster.raft('a').configuration.voters).toEqual(['a', 'b'])
  expect(cluster.raft('b').configuration.learners).toEqual(['b'])
  cluster.tick(60)
  expect(cluster.leaders()).toEqual(['b'])
})

test('raft: a learner forgets an unresponsive leader until it hears from it again', () => {
  const cluster = Cluster.of(['a'], {}, ['b'])
  cluster.elect('a')
  cluster.tick(60)
  expect(cluster.raft('b').leader).toBe('a')
  cluster.isolate('a')
  cluster.tick(60)
  expect(cluster.raft('b').leader).toBeUndefined()
  cluster.heal()
  cluster.tick(10)
  expect(cluster.raft('b').leader).toBe('a')
})

test('raft: a restart restores the applied configuration', () => {
  const cluster = led()
  cluster.raft('a').proposeConfChange({ kind: 'remove', id: 'c', context: bytes('') })
  cluster.settle()
  cluster.get('a').start()
  expect(cluster.raft('a').configuration.voters).toEqual(['a', 'b'])
  cluster.get('a').compact()
  cluster.get('a').start()
  expect(cluster.raft('a').status()).toMatchObject({ snapshotIndex: 2, committed: 2 })
  expect(cluster.raft('a').configuration.voters).toEqual(['a', 'b'])
})

test('raft: a follower reports the leader and appends nothing', () => {
  const cluster = led()
  const propose = () => cluster.raft('b').propose(bytes('x'))
  expect(propose).toThrow(NotLeaderError)
  expect(propose).toThrow('the leader is a')
  cluster.get('b').start()
  expect(propose).toThrow('no leader is known')
  expect(() => cluster.raft('b').readIndex('r')).toThrow(NotLeaderError)
  expect(() => cluster.raft('b').transferLeader('c')).toThrow(NotLeaderError)
  expect(cluster.raft('b').status().lastIndex).toBe(1)
})

test('raft: proposals are accepted together or not at all', () => {
  const raft = led({ entryBytesMax: 4 }).raft('a')
  expect(() => raft.propose(bytes('ok'), bytes('large'))).toThrow(
    'too large: 5 bytes (the limit is 4)',
  )
  expect(raft.status().lastIndex).toBe(1)
})

test('raft: counts uncommitted bytes exactly', () => {
  const cluster = led()
  const { raft } = cluster.get('a')
  expect(raft.status().uncommittedBytes).toBe(0)
  raft.propose(bytes('12345'), bytes('1'))
  expect(raft.status().uncommittedBytes).toBe(6 + 2 * 32)
  cluster.settle()
  expect(raft.status().uncommittedBytes).toBe(0)
})

test('raft: after a lost connection, a follower is probed again', () => {
  const cluster = led()
  const { raft } = cluster.get('a')
  cluster.cut.add('a>b')
  raft.propose(bytes('x'))
  cluster.settle()
  cluster.heal()
  raft.reportUnreachable('b')
  expect(raft.status().members.get('b')).toMatchObject({ state: 'probe', match: 1, next: 2 })
  cluster.settle()
  expect(cluster.get('b').disk.state).toEqual(['x'])
})

test('raft: two leaders in one term end that term', () => {
  const cluster = led()
  const other = { type: 'heartbeat' as const, commit: 0, round: 0, from: 'c', term: 1 }
  for (const to of ['b', 'a']) {
    expect(cluster.raft(to).step({ ...other, to })).toBe('term 1 has another leader, a')
    expect(cluster.raft(to).status()).toMatchObject({
      term: 2,
      role: 'follower',
      leader: undefined,
    })
  }
})

test('raft: a message for another node is a transport error', () => {
  const cluster = led()
  const message = { type: 'termNotice' as const, from: 'c', to: 'b', term: 9 }
  expect(() => cluster.raft('a').step(message)).toThrow('a message to b reached a')
})

test('raft: refuses to start with less than it has promised', () => {
  const cluster = led()
  const { disk } = cluster.get('a')
  disk.entries = []
  expect(() => cluster.get('a').start()).toThrow('every committed entry is in the log')
  disk.hardState = { term: 0, vote: undefined, commit: 0 }
  disk.applied = 0
  disk.entries = [{ kind: 'noop', index: 1, term: 1 }]
  expect(() => cluster.get('a').start()).toThrow('newer than the hard state')
})

test('raft: each election timeout is random', () => {
  const draws = [0, 0.99, 0.5]
  const cluster = Cluster.of(['a', 'b', 'c'], { random: { next: () => draws.shift() ?? 0 } })
  // b and c took the second and third random number: a waits 10 ticks, b 19, c 15.
  const waits = ['a', 'b', 'c'].map((id) => {
    const { raft } = cluster.get(id)
    for (let ticks = 1; ; ticks++) {
      raft.tick()
      if (raft.status().role === 'preCandidate') return ticks
    }
  })
  expect(waits).toEqual([10, 19, 15])
})

test('raft: a change inherited by a new leader counts until it is applied', () => {
  const cluster = led({ random: { next: () => 0.5 } })
  const change = { kind: 'addLearner' as const, id: 'd', context: bytes('') }
  cluster.raft('a').proposeConfChange(change)
  cluster.get('a').work()
  for (const message of cluster.network.splice(0)) cluster.deliver(message)
  cluster.get('b').work()
  cluster.isolate('a')
  // c no longer hears its leader, but doesn't campaign yet.
  for (let at = 0; at < 10; at++) cluster.raft('c').tick()
  const b = cluster.get('b')
  b.raft.campaign()
  for (let round = 0; round < 6; round++) {
    const ready = b.raft.ready()
    cluster.send(ready.appends)
    b.persist(ready)
    cluster.send(ready.promises)
    b.raft.persisted()
    for (const message of cluster.network.splice(0)) cluster.deliver(message)
    cluster.get('c').work()
    for (const message of cluster.network.splice(0)) cluster.deliver(message)
  }
  expect(b.raft.status()).toMatchObject({ role: 'leader', term: 2, committed: 2, applied: 1 })
  const again = { ...change, id: 'e' }
  expect(() => b.raft.proposeConfChange(again)).toThrow('another membership change')
  b.raft.applied(2)
  expect(b.raft.proposeConfChange(again)).toEqual({ index: 4, term: 2 })
})
