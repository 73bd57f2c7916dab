// @module-tag full
/** The regular tasks of a vault cost what has changed, not what it has. */
import { mkdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, type MockInstance, test, vi } from 'vitest'
import { DAY_MS, DpsError } from '../../src/base/index.js'
import { CoveredFiles, History } from '../../src/metadata/index.js'
import { sealObject } from '../../src/vault/format/envelope.js'
import { encodePack } from '../../src/vault/format/pack.js'
import { UnlockedVault } from '../../src/vault/index.js'
import * as schedule from '../../src/vault/member/schedule.js'
import { Packer } from '../../src/vault/repository/packer.js'
import { Repository, treePages } from '../../src/vault/repository/repository.js'
import * as gain from '../../src/vault/tasks/prune-gain.js'
import { Survey } from '../../src/vault/tasks/survey.js'
import { VaultTurn } from '../../src/vault/tasks/turn.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { manyFiles } from '../support/trees.js'
import { Home } from './home.js'
import { Traffic } from './traffic.js'

function restored<T extends Pick<MockInstance, 'mockRestore'>>(spy: T): T {
  cleanUp(() => spy.mockRestore())
  return spy
}

/** Adds packs without blobs. */
async function plantPacks({ place: { location }, words }: Home, count: number): Promise<void> {
  const address = { location, endpoint: '', region: '', ca: '' }
  const init = { address, login: undefined, words, indexPath: tempDir() }
  const vault = await UnlockedVault.open(init, {})
  await vault.close()
  const { plain } = encodePack('data', [])
  for (let left = count; left > 0; left--) {
    const { object } = await sealObject('packs', vault.keys[0]!.key, plain)
    mkdirSync(dirname(join(location, object.name)), { recursive: true })
    writeFileSync(join(location, object.name), Buffer.concat(object.pieces))
  }
}

/**
 * Lets the schedule begin a backup, and waits for its end. @returns whether it has made a snapshot
 */
async function scheduledBackup(home: Home): Promise<boolean> {
  const { newestSnapshot } = await home.json('vault status')
  const isNew = async () => (await home.json('vault status')).newestSnapshot !== newestSnapshot
  await home.peer.client.history.seal({})
  await eventually(
    'the next backup',
    async () =>
      (await isNew()) || (await home.run('vault status')).stdout.includes('has lost packs'),
  )
  return isNew()
}

test('a scheduled backup and a cold read list few packs of a large vault, even after a restart, and rely on no lost pack', async () => {
  const large = randomBytes(MIB, 1)
  const first = await Home.with({ large })
  const [pack] = first.objects('packs')
  await first.put({ cold: 'text' }, '/cold')
  await first.ok('policy set cold --replicas 1 --cold-after 1s --vault v')
  await first.ok('policy apply /cold cold --yes')
  await first.coldFiles(1)
  await plantPacks(first, 1010)
  await first.ok('rm /files/large')
  for (const command of ['vault run', 'vault run', 'gc']) await first.ok(command)
  await first.peer.node.stop()

  const traffic = new Traffic()
  const home = new Home(await startPeer('home', {}, first.peer.dataDir), first)
  expect(await home.ok('cat /cold/cold')).toBe('text')
  await home.put({ new: 'today' })
  expect(await scheduledBackup(home)).toBe(true)
  expect(traffic.listedPacks).toBeLessThan(100)
  expect(traffic.reads.length).toBeLessThan(20)
  await home.ok('vault run')
  expect(traffic.listedPacks, 'a backup that a person asks for').toBeGreaterThan(1010)

  truncateSync(pack!, MIB / 2)
  await home.put({ again: large })
  const restoreAgain = async () => (await home.restore('/files/again')).tree
  const whole = { 'files/again': sha256(large) }
  // It fails, unless it happens to list the folder of the pack.
  if (await scheduledBackup(home)) expect(await restoreAgain()).toEqual(whole)
  expect(await home.json('vault run')).toMatchObject({ complete: true })
  expect(await restoreAgain()).toEqual(whole)
})

test("a backup creates no snapshot if an unchanged file's pack turns out to have been lost", async () => {
  const home = await Home.with({ old: randomBytes(MIB, 1) })
  const [pack] = home.objects('packs')
  await home.put({ new: 'today' })
  restored(vi.spyOn(Repository.prototype, 'confirm')).mockImplementationOnce(function (
    this: Repository,
  ) {
    rmSync(pack!)
    return this.refresh({})
  })
  expect((await home.run('vault run')).stderr).toContain('has lost packs')
  expect(await home.json('vault run')).toMatchObject({ complete: true })
  expect((await home.restore()).code).toBe(0)
})

test("a backup compares only what has changed, even if the member no longer has the last snapshot's state", async () => {
  const home = await Home.with(manyFiles(300, 'many/'))
  const { openStates } = History.prototype
  restored(vi.spyOn(History.prototype, 'openStates')).mockImplementation(async function (
    this: History,
    options,
  ) {
    const { store, ...rest } = await openStates.call(this, options)
    const newest = store.versions.at(-1)!
    const pages = new Map<string, Uint8Array>()
    for await (const some of treePages(newest.root, async (name) => store.intact(name)))
      for (const { name, bytes } of some) pages.set(name, bytes)
    const get = (name: string) => pages.get(name)
    return { store: { versions: [newest], get, intact: get } as never, ...rest }
  })
  await home.put({ new: 'today' })
  const lookups = restored(vi.spyOn(Packer.prototype, 'has'))
  await home.ok('vault run')
  expect(lookups.mock.calls.length).toBeLessThan(30)
  expect(Object.keys((await home.restore()).tree)).toHaveLength(301)
})

test('after an incomplete snapshot, a scheduled backup retries only the missing file', async () => {
  const first = new Home(await startPeer('home'))
  await first.put({ lost: 'gone' })
  await first.peer.node.stop()
  rmSync(join(first.peer.dataDir, 'disk'), { recursive: true })
  const home = new Home(await startPeer('home', {}, first.peer.dataDir), first)
  await home.put(manyFiles(50, 'many/'))
  home.words = String((await home.json(`vault add v ${home.place.location}`)).words)
  expect((await home.run('vault run')).stdout).toContain('/files/lost')
  const compared = restored(vi.spyOn(CoveredFiles.prototype, 'isPurgedSince'))
  await home.put({ new: 'today' })
  expect(await scheduledBackup(home)).toBe(true)
  expect(compared.mock.calls.length).toBeLessThan(10)
  expect((await home.run('vault status')).stdout).toContain('is missing files')
  await home.ok('rm /files/lost')
  expect(await scheduledBackup(home)).toBe(true)
  expect((await home.restore()).code).toBe(0)
})

test('the daily prune surveys the vault only if expired snapshots free enough space, after a month, or if backups fail', async () => {
  const home = await Home.with({ stays: randomBytes(8 * MIB, 1) })
  await home.put({ goes: randomBytes(3 * MIB, 2) })
  await home.ok('vault run')
  await home.keepOnlyNewest()
  const surveys = restored(vi.spyOn(Survey, 'of'))
  const { dueAtMs } = schedule
  const isDue = restored(vi.spyOn(schedule, 'dueAtMs'))
  const notes = restored(vi.spyOn(VaultTurn.prototype, 'commit'))
  const prunes = () => notes.mock.calls.filter(([{ prunedAtMs }]) => prunedAtMs).length
  const surveysOfADay = async (backUp: () => Promise<unknown> = () => home.ok('vault run')) => {
    await backUp()
    const before = prunes()
    surveys.mockClear()
    isDue.mockImplementation((task, ...rest) =>
      task === 'prune' && prunes() === before ? 0 : dueAtMs(task, ...rest),
    )
    await eventually('the prune', () => prunes() > before)
    return surveys.mock.calls.length
  }
  await home.ok('mv /files/stays /files/moved')
  expect(await surveysOfADay()).toBe(0)
  expect(home.objects('catalogs')).toHaveLength(1)
  await home.ok('rm /files/goes')
  expect(await surveysOfADay()).toBe(1)
  expect(home.storedBytes()).toBeLessThan(10 * MIB)
  expect(await surveysOfADay()).toBe(0)

  await home.put({ more: 'text' })
  const put = restored(vi.spyOn(Packer.prototype, 'flush'))
  put.mockRejectedValue(new DpsError('RESOURCE_EXHAUSTED', 'the vault is full'))
  const failing = async () => expect((await home.run('vault run')).stderr).toContain('is full')
  expect(await surveysOfADay(failing), 'a full vault').toBe(1)
  put.mockRestore()

  const { hasEnoughToGain } = gain
  restored(vi.spyOn(gain, 'hasEnoughToGain')).mockImplementation(async (turn) => {
    const { member, repository, vault } = turn
    // A new writer of a quiet cluster, a month after its first survey.
    await repository.index.setNote('snapshots', undefined)
    await repository.index.setNote('surveyed', { atMs: member.clock.now() + 1, treePacks: 0 })
    const clock = { now: () => member.clock.now() + 31 * DAY_MS }
    return hasEnoughToGain({
      member: { clock },
      repository,
      vault,
      view: () => turn.view(),
    } as never)
  })
  expect(await surveysOfADay()).toBe(1)
  expect(home.objects('snapshots')).toHaveLength(1)
})
