/** Simulated devices that sync a folder, and deliberate bugs that the checks must find. */
import { expect, test } from 'vitest'
import { bundleSyncWorker, type Patch } from './bundle.js'
import { runSeeds } from './launcher.js'

const SEEDS = 300

async function failuresWith(patches: Patch[], name: string): Promise<string[]> {
  const worker = await bundleSyncWorker(patches, `sync-${name.replace(/[^a-z]+/g, '-')}`)
  const { failures } = await runSeeds({
    worker,
    from: 1,
    count: SEEDS,
    workers: 1,
    firstOnly: true,
  })
  return failures.map(({ failure }) => failure!.check)
}

test('sim: three devices come together, and lose nothing', async () => {
  expect(await failuresWith([], 'right')).toEqual([])
})

const BUGS: (Patch & { name: string; by: string })[] = [
  {
    name: 'a removal that beats an edit',
    by: 'nothing-lost',
    file: 'sync/plan/planner.ts',
    find: 'if (isChanged || isMoved ||',
    replace: 'if (isMoved ||',
  },
  {
    name: 'a conflict without a copy',
    by: 'nothing-lost',
    file: 'sync/plan/planner.ts',
    find: 'if (this.#hasConflictCopy(item))',
    replace: 'if (item)',
  },
  {
    name: 'a local file that is replaced without another look',
    by: 'nothing-lost',
    file: 'sync/engine/local-actions.ts',
    find: 'else local.expect(path, stampOf(item))',
    replace: '',
  },
]

test.for(BUGS)('sim: finds $name in sync', async ({ name, by, ...patch }) => {
  expect(await failuresWith([patch], name)).toEqual([by])
})
