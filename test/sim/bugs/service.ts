/** Bugs in reads, sessions, states and snapshots, and in the order of writes to disk. */
import { type Bug, patch } from './bug.js'

const STALE: Bug['also'] = ['linearizability', 'exactly-once']
const LOST: Bug['also'] = [
  'asserts',
  'state-machine-safety',
  'apply-order',
  'linearizability',
  'exactly-once',
  'read-index',
  'liveness',
  'monotonicity',
]

function without(by: Bug['by']): Bug['also'] {
  return LOST?.filter((check) => check !== by)
}

export const SERVICE_BUGS: readonly Bug[] = [
  {
    name: 'reads without a majority',
    story: 'A leader answers reads alone, even if it was replaced without noticing.',
    patches: patch(
      'raft/core/tracker.ts',
      'return this.#agreed((progress) => progress.confirmedRound)',
      'return Number.MAX_SAFE_INTEGER',
    ),
    by: 'read-index',
    also: STALE,
    scenario: 'a suspended leader',
  },
  {
    name: 'reads before the first commit of the term',
    story: 'A new leader answers with the outdated commit index of its predecessor.',
    patches: patch(
      'raft/core/replication.ts',
      'if (!leadership?.reads.hasWaiting || !hasCommittedInTerm(state)) return',
      'if (!leadership?.reads.hasWaiting) return',
    ),
    by: 'read-index',
    also: STALE,
  },
  {
    name: 'reads do not wait for the state',
    story: 'A confirmed read is answered before the entries that it needs are applied.',
    patches: patch(
      'raft/runner/reads.ts',
      'if (confirmed.index > applied) pending.push(confirmed)',
      'if (confirmed.index > applied + 1e9) pending.push(confirmed)',
    ),
    by: 'read-index',
    also: STALE,
  },
  {
    name: 'a read round confirms later reads',
    story: 'A read joins a round whose heartbeats were sent before the read arrived.',
    patches: patch(
      'raft/core/reads.ts',
      '      if (read.round === 0 || read.round > round) break\n',
      '      if (round === 0 || read.round > round) break\n',
    ),
    by: 'read-index',
    also: [...STALE!, 'liveness'],
  },
  {
    name: 'retries without a session',
    story: 'Every attempt of a command has its own number, so each attempt is applied.',
    patches: patch(
      'metadata/client/metadata-client.ts',
      '      await deadline.race(this.#pause(attempt))\n      try {',
      `      await deadline.race(this.#pause(attempt))
      Object.assign(sent, { session: 0, seq: 0, lowest: 0 })
      try {`,
    ),
    by: 'exactly-once',
    also: ['linearizability'],
  },
  {
    name: 'repeated commands apply again',
    story: 'The state does not check whether it has already answered a command.',
    patches: [
      ...patch(
        'metadata/state-machine/session-rules.ts',
        'seq <= highest ? view.get(outcomeKey(session, seq))?.bytes : undefined',
        'undefined as Uint8Array | undefined',
      ),
      ...patch('metadata/state-machine/session-rules.ts', 'view.putNew(', 'view.put('),
    ],
    by: 'exactly-once',
    also: ['linearizability'],
  },
  {
    name: 'two commands share a number',
    story:
      'The second of two concurrent commands is mistaken for the first one, and gets its answer.',
    patches: [
      ...patch(
        'metadata/client/client-session.ts',
        'const seq = this.#next++',
        'const seq = this.#open.size > 0 ? this.#next - 1 : this.#next++',
      ),
      ...patch('metadata/state-machine/session-rules.ts', 'return isSame ?', 'return true ?'),
    ],
    by: 'linearizability',
    also: ['exactly-once'],
  },
  {
    name: 'applies the last entry of a batch again',
    story: 'The queue of committed entries loses its position.',
    patches: patch(
      'raft/runner/applier.ts',
      'this.#queue = queue.slice(count)',
      'this.#queue = queue.slice(Math.max(1, count - 1))',
    ),
    by: 'apply-order',
    also: without('apply-order'),
  },
  {
    name: 'sessions are lost in snapshots',
    story:
      'A replica that was built from a snapshot applies commands that the others recognise as repeated.',
    patches: patch(
      'metadata/state-machine/snapshot.ts',
      'if (compareKeys(key, MARK_KEY) !== 0) yield',
      'if (compareKeys(key, MARK_KEY) !== 0 && key[0] !== 0x73 && key[0] !== 0x72) yield',
    ),
    by: 'state-machine-safety',
    also: without('state-machine-safety'),
  },
  {
    name: 'the state depends on the replica',
    story: 'Applying uses a value that differs between replicas, so their states differ.',
    patches: patch(
      'metadata/state-machine/machine.ts',
      'isCorrection ? 0 : mark.timeMs',
      'Math.max(mark.timeMs, decoded.timeMs) + (this.#durable.index % 3)',
    ),
    by: 'state-machine-safety',
    also: without('state-machine-safety'),
  },
  {
    name: 'the applied index is ahead of the state',
    story: 'The stored index covers entries whose changes are not in the same batch (etcd#13766).',
    patches: patch(
      'metadata/state-machine/machine.ts',
      `batch.push({ key: MARK_KEY, value: withChecksum(MARK_KEY, encodeMark(mark)) })
    return batch`,
      `batch.pop()
    batch.push({ key: MARK_KEY, value: withChecksum(MARK_KEY, encodeMark(mark)) })
    return batch`,
    ),
    by: 'state-machine-safety',
    also: without('state-machine-safety'),
  },
  {
    name: 'changes during a flush are lost',
    story: 'The end of a flush also removes changes that were applied in the meantime.',
    patches: patch(
      'metadata/state-machine/machine.ts',
      'this.#overlay.written()',
      'this.#overlay.clear()',
    ),
    by: 'state-machine-safety',
    also: without('state-machine-safety'),
  },
  {
    name: 'the log drops entries that the state has not stored',
    story: 'Compaction uses the applied index instead of the index that is on disk.',
    patches: patch('raft/runner/compactor.ts', 'machine.durableIndex < meta.index || ', ''),
    by: 'asserts',
    also: without('asserts'),
  },
  {
    name: 'the log never shrinks',
    story: 'The log is never compacted.',
    patches: patch(
      'raft/runner/compactor.ts',
      'return gains ? { meta, through } : undefined',
      'return undefined',
    ),
    by: 'memory',
    scenario: 'a log under load',
  },
  {
    name: 'a received state is used too early',
    story:
      'The state is used before its generation is recorded. A crash in between leaves neither the old nor the new one.',
    patches: patch(
      'raft/runner/core-driver.ts',
      `    this.#savingMs = startMs
    await log.save({`,
      `    this.#savingMs = startMs
    const generation = snapshot && receiver.generation(snapshot)
    if (snapshot !== undefined) await receiver.adopt()
    if (snapshot !== undefined) receiver.generation = () => generation!
    await log.save({`,
    ),
    by: 'asserts',
    also: without('asserts'),
  },
  {
    name: 'a proposal gets the answer of another one',
    story: "A caller that waits for an index gets the result of another leader's entry.",
    patches: [
      ...patch(
        'raft/runner/proposals.ts',
        'if (waiting.term === term) waiting.resolve',
        'if (waiting.term <= term) waiting.resolve',
      ),
      ...patch(
        'raft/runner/runner.ts',
        "this.#proposals.abandonAbove(raft.committed, () => outcomeUnknown('leadership was lost'))",
        '',
      ),
    ],
    by: 'durable-majority',
    scenario: 'a proposal that another leader replaces',
  },
  {
    name: 'continues after a failed write',
    story: 'The disk reports an error, and the replica still acknowledges the entries.',
    patches: patch(
      'raft/runner/core-driver.ts',
      `    if (ready.mustSync) await this.#save(ready)`,
      `    if (ready.mustSync) await this.#save(ready).catch(() => {})`,
    ),
    by: 'durable-majority',
    also: without('asserts')?.concat(
      'asserts',
      'durable-promise',
      'leader-completeness',
      'log-matching',
      'one-vote',
      'election-safety',
    ),
  },
  {
    name: 'an outdated term and vote are stored',
    story: 'A postponed commit index is written together with its old term and vote.',
    patches: patch(
      'raft/runner/core-driver.ts',
      'const { hardState = this.#deferred, entries, snapshot, healed, corrupt } = ready',
      `const { hardState: newest, entries, snapshot, healed, corrupt } = ready
    const hardState = this.#deferred ?? newest`,
    ),
    by: 'durable-promise',
    also: without('asserts')?.concat(
      'asserts',
      'one-vote',
      'election-safety',
      'leader-completeness',
      'durable-majority',
    ),
  },
  {
    name: 'an interrupted transfer is never resumed',
    story:
      'The leader does not learn that the transfer of a snapshot was interrupted, and waits for ever.',
    patches: patch(
      'raft/runner/snapshots.ts',
      "      this.#init.report(to, outcome)\n      return\n    }\n    if (outcome === 'finished') {",
      "      return\n    }\n    if (outcome === 'finished') {",
    ),
    by: 'liveness',
  },
  {
    name: 'a snapshot message with the wrong index',
    story: 'The message names the requested state, but the bytes belong to a newer one.',
    patches: patch(
      'raft/runner/snapshots.ts',
      '{ ...message, snapshot: meta }',
      '{ ...message, snapshot: { ...meta, index: message.snapshot.index, term: message.snapshot.term } }',
    ),
    by: 'liveness',
    also: without('liveness'),
  },
]
