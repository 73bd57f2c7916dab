// @module-tag full
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { TableScrubber } from '../../src/leveldb/index.js'
import { MetadataMachine, VAULTS_KEY } from '../../src/metadata/index.js'
import { keyOf, PREFIX } from '../../src/metadata/machine/index.js'
import { UNDO_WINDOW_KEY } from '../../src/metadata/namespace/keys.js'
import { Home } from './home.js'

test('a backup, a prune and a scrub fail if they find a damaged table of the state', async () => {
  const home = await Home.with({ a: 'one' })
  const damage = new DpsError('DATA_LOSS', 'a table is damaged')
  let hidden = 'a key that only a check of all tables covers'
  vi.spyOn(MetadataMachine.prototype, 'checkFiles').mockImplementation(async (keys) => {
    if (keys === undefined || keys.includes(hidden)) throw damage
  })
  vi.spyOn(TableScrubber.prototype, 'checkAll').mockRejectedValue(damage)
  onTestFinished(() => void vi.restoreAllMocks())
  const objects = home.objects()
  await home.put({ b: 'two' })
  for (const command of ['vault prune --all', 'scrub run']) {
    expect((await home.run(command)).stderr).toContain(damage.message)
  }
  // Later snapshots share the blocks, and a rebuilt cluster gets the rules.
  for (hidden of [keyOf(PREFIX.blocks, 1), UNDO_WINDOW_KEY, VAULTS_KEY]) {
    expect((await home.run('vault run')).stderr, hidden).toContain(damage.message)
  }
  expect(home.objects()).toEqual(expect.arrayContaining(objects))
})

test('a catalog checks all tables of the state only if it lists the cold contents anew', async () => {
  const checks = vi.spyOn(MetadataMachine.prototype, 'checkFiles')
  onTestFinished(() => void vi.restoreAllMocks())
  const wholeChecks = () => checks.mock.calls.splice(0).filter(([keys]) => !keys).length
  const home = await Home.with({ a: 'one' })
  // One is that of the placements in a new cluster.
  expect(wholeChecks()).toBeGreaterThan(1)
  await home.put({ b: 'two' })
  await home.ok('vault run')
  expect(checks).toHaveBeenCalledWith(expect.arrayContaining([VAULTS_KEY]))
  expect(wholeChecks()).toBe(0)
})
