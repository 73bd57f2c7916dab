/** Deliberate bugs in two-way sync. `npm run test:bugs` shows that each one is found. */
import { type Mutation, patch } from '../bugs/bug.js'

const PLANNER = 'sync/plan/planner.ts'
const ENGINE = 'sync/engine/engine.ts'
const LOCAL_SCAN = 'sync/engine/local-scan.ts'

export const SYNC_BUGS: readonly Mutation[] = [
  {
    name: 'a removal that beats an edit',
    patches: patch(PLANNER, 'if (isChanged || isMoved ||', 'if (isMoved ||'),
  },
  {
    name: 'a conflict without a copy',
    patches: patch(PLANNER, 'if (this.#hasConflictCopy(item, side) ||', 'if (item ||'),
  },
  {
    name: 'a local file that is replaced without another look',
    patches: patch('sync/engine/local-actions.ts', 'else local.expect(path, stampOf(item))', ''),
  },
  {
    name: 'a removed folder that takes new files with it',
    patches: patch(
      PLANNER,
      "return child.base ? this.#fate(child, side) : 'kept'",
      "return child.base ? this.#fate(child, side) : 'removed'",
    ),
  },
  {
    name: 'a restored cluster that is trusted',
    patches: patch(ENGINE, 'if (!isInPast)', 'if (false)'),
  },
  {
    name: 'an unreadable folder that looks empty',
    patches: patch(LOCAL_SCAN, 'unreadable: reasonOf(error)', 'unreadable: undefined'),
  },
  {
    name: 'a base that is saved before its file is durable',
    patches: patch(
      ENGINE,
      'await forEachConcurrently(FOLDER_SYNCS_AT_ONCE, paths,',
      'await forEachConcurrently(FOLDER_SYNCS_AT_ONCE, [],',
    ),
  },
  {
    name: 'an upload of bytes that are not durable',
    patches: patch(
      'sync/engine/local-folder.ts',
      'yield* piecesOf(file, sizeBytes)\n  await file.flush()',
      'yield* piecesOf(file, sizeBytes)',
    ),
  },
  {
    name: 'an edit that is missed because it keeps size and time',
    patches: patch('sync/engine/local-folder.ts', 'a.ctimeMs === b.ctimeMs', 'true'),
  },
  {
    name: 'a file that is read while it is written, and is then trusted',
    patches: [
      ...patch(ENGINE, 'return leftMs > 0', 'return false'),
      ...patch(
        'sync/engine/local-folder.ts',
        '> 0 ? doubted(stamp) : stamp',
        '> 0 ? stamp : stamp',
      ),
    ],
  },
  {
    name: 'swapped names that wait for each other',
    patches: patch(
      PLANNER,
      'if (!holder.base || !(isStuck || blocked.has(holder))) continue',
      'continue',
    ),
  },
  {
    name: 'a backup that removes files',
    patches: patch(PLANNER, ' || this.#rules.keepsRemoved', ''),
  },
  {
    name: 'an ignored file that counts as removed',
    patches: patch(
      PLANNER,
      "} else if (remote && this.#isExcluded(item, 'remote'))",
      "} else if (remote && (local || !base) && this.#isExcluded(item, 'remote'))",
    ),
  },
  {
    name: 'an ignored file that is uploaded',
    patches: patch(
      'sync/engine/ignore-rules.ts',
      'if (patterns === this.filter.patterns) return false',
      "if (patterns === this.filter.patterns || this.filter.patterns !== '') return false",
    ),
  },
  {
    name: 'a change from elsewhere that uploads ignored files',
    patches: patch(
      'sync/engine/local-actions.ts',
      'await this.#saveFormerPatterns(action, bytes)',
      '',
    ),
  },
  {
    name: 'an unselected edit that is evicted',
    patches: patch(
      PLANNER,
      '(base !== undefined && isSameContent(local, base))',
      'base !== undefined',
    ),
  },
  {
    name: 'an unplugged disk that looks emptied',
    patches: patch(
      'sync/engine/local-folder.ts',
      'return text && `',
      'return this.last = !text ? (this.last ?? text) : `',
    ),
  },
  {
    name: 'a download-only pair that uploads',
    patches: patch(ENGINE, "remote: direction !== 'download-only'", 'remote: true'),
  },
  {
    name: 'a restored folder that is trusted',
    patches: patch(ENGINE, "return part && { cause: 'restored', part }", 'return undefined'),
  },
  {
    name: 'a scan of the cluster that overtakes the answer to an upload',
    patches: patch(ENGINE, '(item) => scan.changes(item)', '() => false'),
  },
  {
    name: 'a scan of the folder that moves a file while it travels',
    patches: patch(ENGINE, '(item) => scan.hasLeft(item)', '() => false'),
  },
  {
    name: 'an upload that records an edit which it has not sent',
    patches: patch(LOCAL_SCAN, 'this.#components.transfers.defersChange(item)', 'false'),
    // About one seed in 5,000 reveals it, so a search of that length would fail after every third
    // change of the code.
    seedsMax: 20_000,
  },
  {
    name: 'a question that a restart forgets',
    patches: patch('sync/engine/state.ts', 'if (record[11]) tree.setAsked(item, record[11])', ''),
  },
  {
    name: 'a removed folder that takes the files of a question with it',
    patches: patch(PLANNER, "if (this.#rules.isAsked?.(item)) return 'asked'", ''),
  },
  {
    name: 'a question that stops the whole pair',
    patches: patch(ENGINE, 'isAsked: (item) => held.has(item)', 'isAsked: () => true'),
  },
  {
    name: 'a dry run that saves its state',
    patches: patch(ENGINE, 'if (isDryRun) this.#memory = undefined\n      else await', 'await'),
  },
]
