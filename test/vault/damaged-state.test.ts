// @module-tag full
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { TableScrubber } from '../../src/leveldb/index.js'
import { MetadataMachine, VAULTS_KEY } from '../../src/metadata/index.js'
import { UNDO_WINDOW_KEY } from '../../src/metadata/namespace/keys.js'
import { keyOf, PREFIX } from '../../src/metadata/state-machine/index.js'
import { Home } from './home.js'

test('a backup, a prune and a scrub fail if they read a corrupt part of the state', async () => {
  const home = await Home.with({ a: 'one' })
  const objects = home.objects()
  await home.put({ b: 'two' })
  const damage = new DpsError('DATA_LOSS', 'a table is corrupt')
  let hidden = VAULTS_KEY
  const { get } = MetadataMachine.prototype
  vi.spyOn(MetadataMachine.prototype, 'get').mockImplementation(function (
    this: MetadataMachine,
    key,
  ) {
    if (key === hidden) throw damage
    return get.call(this, key)
  })
  vi.spyOn(TableScrubber.prototype, 'checkAll').mockRejectedValue(damage)
  onTestFinished(() => void vi.restoreAllMocks())
  expect((await home.run('vault prune --all')).stderr).toContain(damage.message)
  // Later snapshots share the blocks, and a rebuilt cluster gets the rules.
  for (hidden of [keyOf(PREFIX.blocks, 1), UNDO_WINDOW_KEY, VAULTS_KEY]) {
    expect((await home.run('vault run')).stderr, hidden).toContain(damage.message)
  }
  hidden = ''
  expect((await home.run('scrub run')).stderr).toContain(damage.message)
  expect(home.objects()).toEqual(expect.arrayContaining(objects))
})

test('a prune and a first catalog reverify all state tables, but other backups do not', async () => {
  const checks = vi.spyOn(MetadataMachine.prototype, 'checkFiles')
  onTestFinished(() => void vi.restoreAllMocks())
  const wholeChecks = () => checks.mock.calls.splice(0).filter(([keys]) => !keys).length
  const home = await Home.with({ a: 'one' })
  // One is that of the placements in a new cluster.
  expect(wholeChecks()).toBeGreaterThan(1)
  await home.put({ b: 'two' })
  await home.ok('vault run')
  expect(wholeChecks()).toBe(0)
  checks.mockRejectedValue(new DpsError('DATA_LOSS', 'a table is corrupt'))
  expect((await home.run('vault prune --all')).stderr).toContain('a table is corrupt')
})
