/**
 * Deliberate bugs in the code that keeps the copies of files. `npm run test:bugs` shows that each
 * one is found.
 */
import { type Mutation, patch } from '../bugs/bug.js'

export const FILES_BUGS: readonly Mutation[] = [
  {
    name: 'a plan from an old view is carried out',
    patches: patch(
      'metadata/contents/commands/place-extents.ts',
      'if (record?.version !== version) continue',
      'if (record === undefined) continue',
    ),
  },
  {
    name: 'a former holder is released before its successor has the bytes',
    patches: patch(
      'metadata/contents/extents.ts',
      "return state === 'confirmed' && missing.length === 0",
      'return true',
    ),
  },
  {
    name: 'pending copies count',
    patches: patch(
      'healing/copies/plan.ts',
      "state !== 'pending' && isComplete &&",
      'isComplete &&',
    ),
  },
  {
    name: 'copies on silent nodes count',
    patches: patch(
      'healing/copies/plan.ts',
      'members.get(peerId)?.answers === true',
      'members.has(peerId)',
    ),
  },
  {
    name: 'a copy is confirmed before it survives a power cut',
    patches: patch(
      'healing/holder/holder-fetch.ts',
      'await store.barrier({ signal })\n    await placementSync.place(cids, lease, view.appliedIndex)',
      'await placementSync.place(cids, lease, view.appliedIndex)',
    ),
  },
  {
    name: 'a put is acknowledged before its file survives a power cut',
    patches: [
      ...patch(
        'write/commits.ts',
        'this.#components.store.barrier(this.#init), ...files.map(end)',
        '...files.map(end)',
      ),
      ...patch(
        'write/bundles.ts',
        'copies.isOwn && all.components.store.barrier({ signal })',
        'false',
      ),
      ...patch('write/copies.ts', '      isLast,\n', ''),
    ],
  },
  {
    name: 'a put counts holders that it has left behind',
    patches: patch(
      'write/copies.ts',
      "this.#lacking.has(link) ? 'pending' : 'confirmed'",
      "this.#lacking.has(link) ? 'confirmed' : 'confirmed'",
    ),
  },
  {
    name: 'a node does not notice that its disk is empty',
    patches: patch(
      'store/references/incomplete.ts',
      'if (nextSequence >= before && !isOlder) return',
      'if (before >= 0) return',
    ),
  },
  {
    name: 'lost nodes are never replaced',
    patches: patch(
      'healing/copies/members.ts',
      'keeps: !leaves && (answers || graceLeftMs > 0)',
      'keeps: !leaves',
    ),
  },
  {
    name: 'a drained node keeps its files',
    patches: patch(
      'healing/copies/members.ts',
      'const leaves = leaving || draining',
      'const leaves = leaving',
    ),
  },
  {
    name: 'a lost slice is not calculated again',
    patches: patch('healing/holder/holder-fetch.ts', '(await this.#rebuild(cid, page))', 'false'),
  },
  {
    name: 'two slices of one extent stay on one node',
    patches: patch(
      'healing/copies/plan.ts',
      'const free = added.filter((peerId) => !peerIds.includes(peerId))',
      'const free = firsts.length === staying.length ? firsts.map(({ peerId }) => peerId) : []',
    ),
  },
  {
    name: 'a shared segment is freed with one of its files',
    patches: patch(
      'metadata/contents/commands/refer.ts',
      'if (policies.length > 0) {',
      'if (policies.length > 0 && !isSegmentPolicy(policy)) {',
    ),
  },
  {
    name: 'a rewrite swaps an extent that has changed since',
    patches: patch(
      'metadata/namespace/commands/written.ts',
      'tx.ledger.findExtent(extent)?.version !== version',
      'tx.ledger.findExtent(extent) === undefined',
    ),
  },
  {
    name: 'a put is acknowledged with too few shards',
    patches: patch(
      'write/extent-writer.ts',
      'copies.addSlices(await shards)',
      'copies.addSlices((await shards).map((blocks, slice) => (slice === 0 ? [] : blocks)))',
    ),
  },
  {
    name: 'a write sends two shards of a stripe to one node',
    patches: patch(
      'write/copies.ts',
      'return blocks.map((slice)',
      'return [blocks.slice(0, 2).flat(), [], ...blocks.slice(2)].map((slice)',
    ),
  },
  {
    name: 'a holder confirms files that it has not fetched',
    patches: patch(
      'healing/holder/holder-fetch.ts',
      '(each) => this.#complete(each, page),',
      'async ({ cid }) => this.#completed(cid, page),',
    ),
  },
  {
    name: 'garbage collection ignores references',
    patches: patch(
      'store/references/references.ts',
      'return this.#counts.areReferenced(digests)',
      'return Promise.resolve(digests.map(() => false))',
    ),
  },
  {
    name: 'a chunk that loses its last reference is not queued',
    patches: patch(
      'store/references/reference-counts.ts',
      'if (unused) released.push(digest)',
      'if (unused) released.length = 0',
    ),
  },
  {
    name: 'files with too few copies get no others',
    patches: patch(
      'healing/copies/next-extents.ts',
      'if (better(average, 0, headroom) === undefined) continue',
      'if (better) continue',
    ),
  },
  {
    name: 'a put sends the chunks of a file, but not its manifest',
    patches: patch('write/file-writer.ts', 'if (this.#sealed.size === 0) next.push(block)', ''),
  },
  {
    name: 'former holders are dropped when the new ones are chosen',
    patches: patch(
      'metadata/contents/extents.ts',
      "each.state !== 'pending' && !peerIds.includes(each.peerId)",
      'each === undefined',
    ),
  },
  {
    name: 'a put also counts the nodes that do not have the file yet',
    patches: patch(
      'metadata/contents/reads.ts',
      'record?.holders.filter((each) => hasBytes(each, stored) && counts(each.peerId))',
      "record?.holders.map((each) => ({ ...each, state: 'confirmed' }))",
    ),
  },
  {
    name: 'new holders are not told what they must hold',
    patches: patch(
      'metadata/contents/commands/transaction.ts',
      'if (before !== record.holders) this.#notify(extent, before, record.holders)',
      'if (before === record.holders) this.#notify(extent, before, record.holders)',
    ),
  },
  {
    name: 'a look at the disk finds everything, whatever is there',
    patches: patch(
      'read/missing.ts',
      'return missing.isAll && missing.chunks === 0 ? undefined : missing',
      'return missing.chunks >= 0 ? undefined : missing',
    ),
  },
  {
    name: 'after an unclean start, a node frees what others may have lost',
    patches: [
      ...patch(
        'healing/space/unclean-start.ts',
        'if (!this.#isWaiting) return',
        'if (this.#isWaiting) return',
      ),
      // The collector also spares the last copies of files, which would hide the bug.
      ...patch(
        'healing/space/garbage.ts',
        'if (last === undefined) return',
        'if (last !== null) return',
      ),
    ],
  },
  {
    name: 'repair stops at the first file that nobody can send',
    patches: patch(
      'healing/holder/holder-fetch.ts',
      'this.#failed(cid, left ?? missing)',
      "throw new TypeError('nobody has it')",
    ),
  },
  {
    name: 'an open connection counts as an answer',
    firstSeed: 100,
    patches: patch('metadata/cluster/presence.ts', '(ageMs ?? Infinity) < SILENT_MS', 'true'),
  },
  {
    name: 'a node whose disk hangs repeats its last report',
    firstSeed: 100,
    patches: patch('metadata/cluster/reports.ts', '!isSilent && ', ''),
  },
  {
    name: 'a jump of the clocks is believed at once',
    firstSeed: 200,
    patches: patch(
      'metadata/time/timeline.ts',
      'if (toMs > sinceMs) totalMs += sizeMs',
      'totalMs += 0',
    ),
  },
  {
    name: 'the dates of a wrong clock are not corrected',
    firstSeed: 200,
    patches: patch(
      'metadata/commands/correct-time.ts',
      'endedAtMs: dates.past(version.endedAtMs),',
      '',
    ),
  },
  {
    name: 'a date that was counted on without a clock is trusted',
    firstSeed: 200,
    patches: patch('metadata/namespace/commands/past.ts', 'tx.isTimeEstimated &&', 'false &&'),
  },
]
