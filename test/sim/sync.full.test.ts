/** Simulated devices that sync a folder, and deliberate bugs that the checks must find. */
import { expect, test } from 'vitest'
import { bundleSyncWorker, type Patch } from './bundle.js'
import { runSeeds } from './launcher.js'

const SEEDS = 200
/** A change of the simulator or the engine changes all runs. A bug is then searched for in this many seeds. */
const SEARCHED_SEEDS = 5_000

async function failuresWith(patches: Patch[], name: string, from: number, count: number) {
  const worker = await bundleSyncWorker(patches, `sync-${name.replace(/[^a-z]+/g, '-')}`)
  const { failures } = await runSeeds({ worker, from, count, workers: 1, firstOnly: true })
  return failures.map(({ seed, failure }) => ({ seed, check: failure!.check }))
}

test('sim: three devices come together, and lose nothing', async () => {
  expect(await failuresWith([], 'right', 1, SEEDS)).toEqual([])
})

const PLANNER = 'sync/plan/planner.ts'
const ENGINE = 'sync/engine/engine.ts'
const LOCAL_SCAN = 'sync/engine/local-scan.ts'

/** `seed` is the first one that has found the bug. */
const BUGS: (Patch & { name: string; seed: number })[] = [
  {
    name: 'a removal that beats an edit',
    seed: 3,
    file: PLANNER,
    find: 'if (isChanged || isMoved ||',
    replace: 'if (isMoved ||',
  },
  {
    name: 'a conflict without a copy',
    seed: 2,
    file: PLANNER,
    find: 'if (this.#hasConflictCopy(item, side) ||',
    replace: 'if (item ||',
  },
  {
    name: 'a local file that is replaced without another look',
    seed: 61,
    file: 'sync/engine/local-actions.ts',
    find: 'else local.expect(path, stampOf(item))',
    replace: '',
  },
  {
    name: 'a removed folder that takes new files with it',
    seed: 4,
    file: PLANNER,
    find: "return child.base ? this.#fate(child, side) : 'kept'",
    replace: "return child.base ? this.#fate(child, side) : 'removed'",
  },
  {
    name: 'a restored cluster that is trusted',
    seed: 38,
    file: ENGINE,
    find: 'if (!isInPast)',
    replace: 'if (false)',
  },
  {
    name: 'an unreadable folder that looks empty',
    seed: 1253,
    file: LOCAL_SCAN,
    find: 'unreadable: reasonOf(error)',
    replace: 'unreadable: undefined',
  },
  {
    name: 'a base that is saved before its file is durable',
    seed: 72,
    file: ENGINE,
    find: 'await atOnce(FOLDER_SYNCS_AT_ONCE, paths,',
    replace: 'await atOnce(FOLDER_SYNCS_AT_ONCE, [],',
  },
  {
    name: 'an edit that is missed because it keeps size and time',
    seed: 27,
    file: 'sync/engine/local-folder.ts',
    find: 'a.ctimeMs === b.ctimeMs',
    replace: 'true',
  },
  {
    name: 'a file that is read while it is written',
    seed: 460,
    file: ENGINE,
    find: 'return leftMs > 0',
    replace: 'return false',
  },
  {
    name: 'swapped names that wait for each other',
    seed: 7,
    file: PLANNER,
    find: 'if (!holder.base || !(isStuck || blocked.has(holder))) continue',
    replace: 'continue',
  },
  {
    name: 'a backup that removes files',
    seed: 70,
    file: PLANNER,
    find: ' || this.#rules.keepsRemoved',
    replace: '',
  },
  {
    name: 'an ignored file that counts as removed',
    seed: 1933,
    file: PLANNER,
    find: "} else if (remote && this.#isExcluded(item, 'remote'))",
    replace: "} else if (remote && (local || !base) && this.#isExcluded(item, 'remote'))",
  },
  {
    name: 'an ignored file that is uploaded',
    seed: 51,
    file: 'sync/engine/ignore-rules.ts',
    find: 'if (patterns === this.filter.patterns) return false',
    replace: "if (patterns === this.filter.patterns || this.filter.patterns !== '') return false",
  },
  {
    name: 'a change from elsewhere that uploads ignored files',
    seed: 62,
    file: 'sync/engine/local-actions.ts',
    find: 'await this.#saveFormerPatterns(action, bytes)',
    replace: '',
  },
  {
    name: 'an unselected edit that is evicted',
    seed: 142,
    file: PLANNER,
    find: '(base !== undefined && isSameContent(local, base))',
    replace: 'base !== undefined',
  },
  {
    name: 'an unplugged disk that looks emptied',
    seed: 35,
    file: 'sync/engine/local-folder.ts',
    find: 'return text && `',
    replace: 'return this.last = !text ? (this.last ?? text) : `',
  },
  {
    name: 'a download-only pair that uploads',
    seed: 3,
    file: ENGINE,
    find: "remote: direction !== 'download-only'",
    replace: 'remote: true',
  },
  {
    name: 'a restored folder that is trusted',
    seed: 19,
    file: ENGINE,
    find: "return part && { cause: 'restored', part }",
    replace: 'return undefined',
  },
  {
    name: 'a dry run that saves its state',
    seed: 11,
    file: ENGINE,
    find: 'if (isDryRun) this.#memory = undefined\n      else await',
    replace: 'await',
  },
]

test.for(BUGS)('sim: finds $name in sync', async ({ name, seed, ...patch }) => {
  const [found] = await failuresWith([patch], name, seed, SEARCHED_SEEDS)
  expect(found).toBeDefined()
  expect(await failuresWith([], 'right', found!.seed, 1)).toEqual([])
})
