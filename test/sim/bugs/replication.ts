/** Bugs in logs, commit indexes and configurations. */
import { type Bug, patch } from './bug.js'

const DIVERGENCE = [
  'asserts',
  'state-machine-safety',
  'leader-completeness',
  'log-matching',
  'apply-order',
  'monotonicity',
  'read-index',
  'linearizability',
  'exactly-once',
  'liveness',
  'durable-majority',
  'durable-promise',
] as const

function others(by: Bug['by']): Bug['also'] {
  return DIVERGENCE.filter((check) => check !== by)
}

export const REPLICATION_BUGS: readonly Bug[] = [
  {
    name: 'commits entries of earlier terms by counting',
    story:
      'Figure 8 of the Raft paper: an entry is on a majority of the disks, and is still replaced.',
    patches: patch(
      'raft/core/replication.ts',
      'if (agreed <= before || !log.matches(agreed, state.term)) return',
      'if (agreed <= before) return',
    ),
    by: 'leader-completeness',
    also: others('leader-completeness'),
    scenario: 'figure 8',
  },
  {
    name: 'acknowledges before the write is durable',
    story: 'Answers are sent before the batch is on disk.',
    patches: patch(
      'raft/runner/core-driver.ts',
      `    if (ready.mustSync) await this.#save(ready)`,
      `    this.#send(ready.promises.splice(0))
    if (ready.mustSync) await this.#save(ready)`,
    ),
    by: 'durable-promise',
    also: others('durable-promise')?.concat('one-vote', 'election-safety'),
  },
  {
    name: 'writes without sync',
    story: 'The batch is only in the memory of the operating system.',
    patches: patch(
      'raft/runner/core-driver.ts',
      `      entries,
      healed,
      sync: true,`,
      `      entries,
      healed,
      sync: false,`,
    ),
    by: 'durable-promise',
    also: others('durable-promise')?.concat('one-vote', 'election-safety'),
  },
  {
    name: 'the leader counts entries that are not on its disk',
    story: 'Its own entries count as soon as they are in memory.',
    patches: patch(
      'raft/core/replication.ts',
      'const agreed = tracker.agreedMatch()',
      `tracker.progress.get(state.id)!.match = log.last
  const agreed = tracker.agreedMatch()`,
    ),
    by: 'durable-majority',
    also: others('durable-majority'),
  },
  {
    name: 'applies entries beyond the commit index',
    story: 'All entries of the log are applied.',
    patches: [
      ...patch(
        'raft/core/log.ts',
        'return this.#take(bytesMax, this.#committed)',
        'return this.#take(bytesMax, this.last)',
      ),
      ...patch(
        'raft/core/log.ts',
        'return !this.#installing && this.#applying < this.#committed',
        'return !this.#installing && this.#applying < this.last',
      ),
    ],
    by: 'asserts',
    also: others('asserts')?.concat('configuration'),
  },
  {
    name: 'heartbeats contain the full commit index',
    story: 'A follower commits its own entries up to there, even if the leader has others.',
    patches: patch(
      'raft/core/replication.ts',
      'const commit = Math.min(progress.match, log.announceable)',
      'const commit = log.announceable',
    ),
    by: 'asserts',
    also: others('asserts'),
  },
  {
    name: 'appends are accepted at any place',
    story: 'The term of the entry before an append is not compared.',
    patches: patch(
      'raft/core/log.ts',
      'if (!this.matches(prevIndex, prevTerm)) return undefined',
      'if (this.term(prevIndex) === undefined) return undefined',
    ),
    by: 'log-matching',
    also: others('log-matching'),
    scenario: 'entries from two terms ago',
  },
  {
    name: 'a late append removes newer entries',
    story: 'Every append replaces all entries after it, even a short one that arrives late.',
    patches: patch(
      'raft/core/log.ts',
      'return prevIndex + entries.length\n',
      `const end = prevIndex + entries.length
    if (end < this.last && end >= this.#committed) this.#truncate(end + 1)
    return end
`,
    ),
    by: 'asserts',
    also: others('asserts'),
  },
  {
    name: 'learners count for the majority',
    story: 'A majority of all members decides, instead of a majority of the voters.',
    patches: patch(
      'raft/core/tracker.ts',
      `const values = this.configuration.voters.map((id) => {`,
      `const values = [...this.configuration.voters, ...this.configuration.learners].map((id) => {`,
    ),
    by: 'durable-majority',
    also: others('durable-majority'),
  },
  {
    name: 'counts with the old majority',
    story:
      'A change of members takes effect, but the leader still counts with the previous majority.',
    patches: [
      {
        file: 'raft/core/tracker.ts',
        find: `  get quorum(): number {
    return quorumOf(this.configuration)`,
        replace: `  #quorum = 0
  get quorum(): number {
    if (this.progress.size === 0 || this.#quorum === 0) {
      this.#quorum = quorumOf(this.configuration)
    }
    return Math.min(this.#quorum, this.configuration.voters.length)`,
      },
    ],
    by: 'durable-majority',
    also: others('durable-majority')?.concat('election-safety'),
    core: true,
  },
  {
    name: 'two changes at once',
    story:
      'A second change of members is accepted while the first one is not in effect. Their majorities may not overlap.',
    patches: patch(
      'raft/core/leader.ts',
      'if (!settled || leadership.pendingConfiguration > state.log.applied) {',
      'if (!settled) {',
    ),
    by: 'asserts',
    also: others('asserts')?.concat('election-safety', 'configuration'),
    scenario: 'one change at a time',
  },
  {
    name: 'a change counts before it is applied',
    story: 'The leader counts with a configuration that is only proposed.',
    patches: patch(
      'raft/core/leader.ts',
      'leadership.pendingConfiguration = index\n',
      `leadership.pendingConfiguration = index
  state.tracker.change(change, true, index)
`,
    ),
    by: 'configuration',
    also: others('configuration')?.concat('election-safety'),
  },
  {
    name: 'a removal is announced before the leader has stored it',
    story:
      'The removed one of two leaves, and the other one needs its vote to learn of the removal. (A real bug, found by the simulator.)',
    patches: patch(
      'raft/core/log.ts',
      'return this.hasUnappliedConfiguration ? this.#configs[0]! - 1 : this.#committed',
      'return this.#committed',
    ),
    by: 'liveness',
    scenario: 'one of two is removed',
  },
  {
    name: 'the commit index of a refused vote is ignored',
    story:
      'The removed one of two has more entries than the other one, which never becomes the leader. (A real bug, found by the simulator.)',
    patches: patch(
      'raft/core/election.ts',
      'if (commit > log.committed && log.matches(commit, commitTerm)) log.commitTo(commit)',
      '',
    ),
    by: 'liveness',
    scenario: 'the removed one of two has more entries',
  },
  {
    name: 'the commit index of a refused vote is not compared with the log',
    story: 'The log may have another entry at that index than the committed one.',
    patches: patch(
      'raft/core/election.ts',
      'if (commit > log.committed && log.matches(commit, commitTerm)) log.commitTo(commit)',
      'if (commit > log.committed) log.commitTo(Math.min(commit, log.last))',
    ),
    by: 'state-machine-safety',
    also: others('state-machine-safety'),
  },
  {
    name: 'a removed leader stays',
    story: 'A node leads a cluster of which it is not a member any more.',
    patches: patch(
      'raft/core/leader.ts',
      'if (!state.tracker.isVoter(state.id)) {',
      'if (!state.tracker.isVoter(state.id) && state.term < 0) {',
    ),
    by: 'liveness',
    also: others('liveness')?.concat('calm'),
    scenario: 'a leader removes itself',
  },
  {
    name: 'a new leader appends no entry',
    story: 'Entries of earlier terms, and all reads, wait until a client writes.',
    patches: patch(
      'raft/core/leader.ts',
      "append(state, [{ kind: 'noop', index: log.last + 1, term: state.term }])",
      '',
    ),
    by: 'liveness',
    scenario: 'a new leader without writes',
  },
  {
    name: 'a late snapshot replaces a newer log',
    story: 'The snapshot removes entries that were committed since.',
    patches: patch(
      'raft/core/follower.ts',
      'if (snapshot.index > log.committed) {',
      'if (snapshot.index > 0) {',
    ),
    by: 'asserts',
    also: others('asserts'),
    scenario: 'a late snapshot',
  },
  {
    name: 'a snapshot keeps a conflicting tail',
    story:
      'Entries after the snapshot stay, although they belong to another history (hashicorp/raft#704).',
    patches: patch(
      'raft/core/follower.ts',
      'if (log.matches(snapshot.index, snapshot.term)) {',
      'if (log.last >= snapshot.index) {',
    ),
    by: 'state-machine-safety',
    also: others('state-machine-safety'),
    scenario: 'a snapshot and a conflicting tail',
  },
  {
    name: 'a full window never opens',
    story: 'Acknowledgements do not free the window of messages in flight.',
    patches: patch('raft/core/leader.ts', '} else progress.inflights.free(index)', '}'),
    by: 'liveness',
    also: ['calm'],
  },
  {
    name: 'committed entries still count as uncommitted',
    story: 'After some time, the leader accepts no proposals any more.',
    patches: patch('raft/core/replication.ts', 'leadership.uncommittedBytes -= bytes\n', ''),
    by: 'liveness',
    also: ['memory'],
    scenario: 'a log under load',
  },
  {
    name: 'proposals without a limit',
    story: 'A leader without a majority collects all proposals in memory.',
    patches: patch(
      'raft/core/leader.ts',
      'if (uncommittedBytes > 0 && uncommittedBytes + bytes > uncommittedBytesMax) {',
      'if (uncommittedBytes > 0 && bytes > uncommittedBytesMax) {',
    ),
    by: 'memory',
    scenario: 'writes without a majority',
  },
  {
    name: 'healing ends too early',
    story: 'A damaged log votes again before it has all entries that it had acknowledged.',
    patches: patch(
      'raft/core/follower.ts',
      'return target !== undefined && state.log.committed >= target',
      'return target !== undefined || state.leader !== undefined',
    ),
    by: 'asserts',
    also: others('asserts'),
  },
  {
    name: 'a transfer that never ends',
    story: 'The target of a transfer is offline, and proposals wait for it forever.',
    patches: patch(
      'raft/core/leader.ts',
      '    leadership.transferee = undefined\n  }\n  if (state.heartbeatElapsed',
      '  }\n  if (state.heartbeatElapsed',
    ),
    by: 'liveness',
    scenario: 'a transfer to an absent node',
  },
]
