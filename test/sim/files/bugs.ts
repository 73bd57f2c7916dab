/** Deliberate bugs in the code that keeps the copies of files. `files.full.test.ts` shows that each one is found. */
import { patch } from '../bugs/bug.js'
import type { Patch } from '../bundle.js'

export interface FilesBug {
  name: string
  patches: readonly Patch[]
  /** The bug is found within ten seeds from this one. */
  from: number
}

export const FILES_BUGS: readonly FilesBug[] = [
  {
    name: 'a plan from an old view is carried out',
    patches: patch(
      'metadata/contents/commands/place-extents.ts',
      'if (record?.version !== version) continue',
      'if (record === undefined) continue',
    ),
    from: 24,
  },
  {
    name: 'a former holder is released before its successor has the bytes',
    patches: patch(
      'metadata/contents/extents.ts',
      "return state === 'confirmed' && missing.length === 0",
      'return true',
    ),
    from: 2,
  },
  {
    name: 'pending copies count',
    patches: patch(
      'healing/copies/plan.ts',
      "state !== 'pending' && isComplete &&",
      'isComplete &&',
    ),
    from: 6,
  },
  {
    name: 'copies on silent nodes count',
    patches: patch(
      'healing/copies/plan.ts',
      'members.get(peerId)?.answers === true',
      'members.has(peerId)',
    ),
    from: 17,
  },
  {
    name: 'a copy is confirmed before it survives a power cut',
    patches: patch(
      'healing/holder/holder-fetch.ts',
      'await store.barrier({ signal })\n    await placementSync.place(cids, lease, view.appliedIndex)',
      'await placementSync.place(cids, lease, view.appliedIndex)',
    ),
    from: 7,
  },
  {
    name: 'a put is acknowledged before its file survives a power cut',
    patches: patch(
      'write/commits.ts',
      'this.#components.store.barrier(this.#init), ...files.map(end)',
      '...files.map(end)',
    ),
    from: 1,
  },
  {
    name: 'a put counts holders that it has left behind',
    patches: patch(
      'write/copies.ts',
      "this.#lacking.has(link) ? 'pending' : 'confirmed'",
      "this.#lacking.has(link) ? 'confirmed' : 'confirmed'",
    ),
    from: 5,
  },
  {
    name: 'a node does not notice that its disk is empty',
    patches: patch(
      'store/references/incomplete.ts',
      'if (nextSequence >= before) return',
      'if (before >= 0) return',
    ),
    from: 3,
  },
  {
    name: 'lost nodes are never replaced',
    patches: patch(
      'healing/copies/members.ts',
      'keeps: !leaves && (answers || graceLeftMs > 0)',
      'keeps: !leaves',
    ),
    from: 2,
  },
  {
    name: 'a drained node keeps its files',
    patches: patch(
      'healing/copies/members.ts',
      'const leaves = leaving || draining',
      'const leaves = leaving',
    ),
    from: 6,
  },
  {
    name: 'a lost slice is not calculated again',
    patches: patch('healing/holder/holder-fetch.ts', '(await this.#rebuild(cid, page))', 'false'),
    from: 63,
  },
  {
    name: 'two slices of one extent stay on one node',
    patches: patch(
      'healing/copies/plan.ts',
      'const free = added.filter((peerId) => !peerIds.includes(peerId))',
      'const free = firsts.length === staying.length ? firsts.map(({ peerId }) => peerId) : []',
    ),
    from: 2,
  },
  {
    name: 'a shared segment is freed with one of its files',
    patches: patch(
      'metadata/contents/commands/refer.ts',
      'if (policies.length > 0) {',
      'if (policies.length > 0 && !isSegmentPolicy(policy)) {',
    ),
    from: 1,
  },
  {
    name: 'a rewrite swaps an extent that has changed since',
    patches: patch(
      'metadata/namespace/commands/written.ts',
      'draft.ledger.findExtent(extent)?.version !== version',
      'draft.ledger.findExtent(extent) === undefined',
    ),
    from: 15,
  },
  {
    name: 'a put is acknowledged with too few shards',
    patches: patch(
      'write/extent-writer.ts',
      'copies.addSlices(shards)',
      'copies.addSlices(shards.map((blocks, slice) => (slice === 0 ? [] : blocks)))',
    ),
    from: 1,
  },
  {
    name: 'a write sends two shards of a stripe to one node',
    patches: patch(
      'write/copies.ts',
      '() => blocks)',
      '() => [blocks.slice(0, 2).flat(), [], ...blocks.slice(2)])',
    ),
    from: 1,
  },
  {
    name: 'a holder confirms files that it has not fetched',
    patches: patch(
      'healing/holder/holder-fetch.ts',
      'await atOnce(CONTENTS_AT_ONCE, order, (each) => this.#complete(each, page))',
      'for (const { cid } of order) this.#completed(cid, page)',
    ),
    from: 2,
  },
  {
    name: 'garbage collection ignores references',
    patches: patch(
      'store/references/references.ts',
      'return this.#counts.referenced(sorted)',
      'return Promise.resolve(new Set<string>())',
    ),
    from: 10,
  },
  {
    name: 'files with too few copies get no others',
    patches: patch(
      'healing/copies/look.ts',
      'if (better(group, 0) === undefined) continue',
      'if (better) continue',
    ),
    from: 2,
  },
  {
    name: 'a put sends the chunks of a file, but not its manifest',
    patches: patch('write/file-writer.ts', 'if (this.#sealed.size === 0) next.push(block)', ''),
    from: 1,
  },
  {
    name: 'former holders are dropped when the new ones are chosen',
    patches: patch(
      'metadata/contents/extents.ts',
      "each.state !== 'pending' && !peerIds.includes(each.peerId)",
      'each === undefined',
    ),
    from: 2,
  },
  {
    name: 'a put also counts the nodes that do not have the file yet',
    patches: patch(
      'metadata/contents/reads.ts',
      'record?.holders.filter((each) => hasBytes(each, stored) && counts(each.peerId))',
      "record?.holders.map((each) => ({ ...each, state: 'confirmed' }))",
    ),
    from: 5,
  },
  {
    name: 'new holders are not told what they must hold',
    patches: patch(
      'metadata/contents/commands/draft.ts',
      'if (before !== record.holders) this.#notify(extent, before, record.holders)',
      'if (before === record.holders) this.#notify(extent, before, record.holders)',
    ),
    from: 2,
  },
  {
    name: 'a look at the disk finds everything, whatever is there',
    patches: patch(
      'read/missing.ts',
      'return missing.isAll && missing.chunks === 0 ? undefined : missing',
      'return missing.chunks >= 0 ? undefined : missing',
    ),
    from: 2,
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
      ...patch('healing/space/collector.ts', '!isLast?.(chunk) && ', ''),
    ],
    from: 59,
  },
  {
    name: 'repair stops at the first file that nobody can send',
    patches: patch(
      'healing/holder/holder-fetch.ts',
      'this.#failed(cid, left ?? missing)',
      "throw new TypeError('nobody has it')",
    ),
    from: 23,
  },
  {
    name: 'full disks drop past versions although nobody has allowed it',
    patches: patch('node/space.ts', 'settings.store.dropPastWhenFull && ', ''),
    from: 110,
  },
  {
    name: 'an open connection counts as an answer',
    patches: patch('metadata/cluster/presence.ts', '(ageMs ?? Infinity) < SILENT_MS', 'true'),
    from: 103,
  },
  {
    name: 'a node whose disk hangs repeats its last report',
    patches: patch('metadata/cluster/reports.ts', '!isSilent && ', ''),
    from: 137,
  },
  {
    name: 'a jump of the clocks is believed at once',
    patches: patch(
      'metadata/time/timeline.ts',
      'if (toMs > sinceMs) totalMs += sizeMs',
      'totalMs += 0',
    ),
    from: 220,
  },
  {
    name: 'the dates of a wrong clock are not corrected',
    patches: patch(
      'metadata/commands/correct-time.ts',
      'endedAtMs: dates.past(version.endedAtMs),',
      '',
    ),
    from: 216,
  },
  {
    name: 'a date that was counted on without a clock is trusted',
    patches: patch('metadata/namespace/commands/past.ts', 'draft.isTimeEstimated &&', 'false &&'),
    from: 364,
  },
]
