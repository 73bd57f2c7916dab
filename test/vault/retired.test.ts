// @module-tag full
/** A store that is set back, or loses packs, while retired objects wait for their deletion. */
import { cpSync, existsSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import { DAY_MS, DpsError } from '../../src/base/index.js'
import { Repository } from '../../src/vault/repository/repository.js'
import { FolderStore } from '../../src/vault/stores/folder-store.js'
import { refusal, StoreFullError } from '../../src/vault/stores/store.js'
import { Survey } from '../../src/vault/tasks/survey.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeers } from '../support/nodes.js'
import { eventually, tempDir } from '../support/temp.js'
import { driveTree } from '../support/trees.js'
import { flipByte, Home } from './home.js'

const FILES = { kept: randomBytes(MIB, 1), purged: randomBytes(3 * MIB, 2) }

afterEach(() => void vi.restoreAllMocks())

/** Only one pack has the two files. */
async function coldHome(): Promise<Home> {
  const home = await Home.with(FILES)
  await home.cool(2)
  for (const command of ['vault run', 'gc --all']) await home.ok(command)
  return home
}

/** @returns a function that exchanges the vault and the copy */
function copyVault({ place: { location } }: Home): () => void {
  const copy = join(tempDir(), 'copy')
  cpSync(location, copy, { recursive: true })
  return () => {
    renameSync(location, `${copy}.next`)
    renameSync(copy, location)
    renameSync(`${copy}.next`, copy)
  }
}

/** Like an Object Lock, but it ends when the test says so. */
function lock(isLocked = (name: string) => !name.startsWith('catalogs/')): () => void {
  const { remove } = FolderStore.prototype
  const spy = vi.spyOn(FolderStore.prototype, 'remove')
  spy.mockImplementation(async function (this: FolderStore, version, options) {
    return isLocked(version.name)
      ? ((Date.now() + DAY_MS) as never)
      : remove.call(this, version, options)
  })
  return () => spy.mockRestore()
}

/** Rewrites the pack with the two files, which is then the first in the queue. */
async function rewriteUnderLock(home: Home): Promise<{ replacement: string; unlock(): void }> {
  const [pack] = home.objects('packs')
  const unlock = lock((name) => pack!.endsWith(name))
  for (const command of ['purge /files/purged --force', 'vault run', 'vault prune'])
    await home.ok(command)
  return { replacement: home.objects('packs')[1]!, unlock }
}

async function coolAnother(home: Home): Promise<void> {
  await home.put({ later: 'goes cold' })
  await home.coldFiles(2)
}

/** The cold file is back, the purged one is not, and no alert is left. */
async function expectMended(home: Home): Promise<void> {
  await home.run('vault run')
  expect(await home.ok('repair ls')).not.toContain('/files/kept')
  await home.ok('vault prune --abandoned --yes')
  await home.ok('vault check --all')
  await home.ok('vault status')
  expect((await driveTree(home.peer.client, '/files')).kept).toBe(sha256(FILES.kept))
  expect((await home.restore()).tree['files/kept']).toBe(sha256(FILES.kept))
  expect(home.storedBytes()).toBeLessThan(FILES.purged.length)
}

async function moveToCopy(home: Home): Promise<void> {
  const copy = join(tempDir(), 'copy')
  cpSync(home.place.location, copy, { recursive: true })
  await home.ok(`vault set v --location ${copy}`)
}

const FIRST_TASKS: [string, (home: Home) => Promise<unknown>][] = [
  ['offloading', coolAnother],
  ['a backup', (home) => home.run('vault run')],
  ['a forced prune', (home) => home.run('vault prune --force --yes')],
]

test.each(FIRST_TASKS)('an older copy keeps a retired pack that it needs: %s', async (_, task) => {
  const home = await coldHome()
  const exchange = copyVault(home)
  const { unlock } = await rewriteUnderLock(home)
  exchange()
  unlock()
  await task(home)
  await expectMended(home)
})

test.each(FIRST_TASKS)('a retired pack stands in for its lost replacement: %s', async (_, task) => {
  const home = await coldHome()
  const { replacement, unlock } = await rewriteUnderLock(home)
  rmSync(replacement)
  unlock()
  await task(home)
  await expectMended(home)
})

test('a check that finds the replacement corrupt reports no files as lost', async () => {
  const home = await coldHome()
  const { replacement, unlock } = await rewriteUnderLock(home)
  flipByte(replacement, MIB / 2)
  unlock()
  const { stdout, stderr } = await home.run('vault check --all')
  expect(stderr).toContain('were queued for deletion')
  expect(stdout + stderr).not.toContain('/files/kept')
  await expectMended(home)
})

test('a pack past its grace period is kept if its replacement has undetected corruption', async () => {
  const home = await coldHome()
  const { replacement, unlock } = await rewriteUnderLock(home)
  flipByte(replacement, MIB / 2)
  unlock()
  expect((await home.run('vault prune')).stderr).toContain('damaged data was found while pruning')
  await expectMended(home)
})

test('a retired pack that the store denies access to blocks nothing', async () => {
  const home = await coldHome()
  const [pack] = home.objects('packs')
  const { unlock } = await rewriteUnderLock(home)
  unlock()
  const { read } = FolderStore.prototype
  vi.spyOn(FolderStore.prototype, 'read').mockImplementation(function (this: FolderStore, ...call) {
    return pack!.endsWith(call[0].name)
      ? Promise.reject(refusal('archived', { hint: '' }))
      : read.apply(this, call)
  })
  await expectMended(home)
})

test('a vault can move after a reinstated pack was pruned', async () => {
  const home = await coldHome()
  const [pack] = home.objects('packs')
  const { replacement, unlock } = await rewriteUnderLock(home)
  rmSync(replacement)
  unlock()
  await home.run('vault run')
  await eventually(
    'the prune',
    async () => !existsSync(pack!) && !(await home.json('vault status v')).activity,
  )
  await moveToCopy(home)
})

test('a full vault can move, even if its catalog lists pruned packs', async () => {
  const home = await coldHome()
  await home.keepOnlyNewest()
  await home.put({ a: 'one' }, '/warm')
  await home.ok('vault run')
  const packs = home.objects('packs').length
  vi.spyOn(FolderStore.prototype, 'put').mockRejectedValue(
    new StoreFullError('full', { cause: undefined, remedy: 'free up space' }),
  )
  await home.run('vault prune')
  expect(home.objects('packs').length).toBeLessThan(packs)
  await moveToCopy(home)
})

test('the newer disk may come back after the older one was pruned', async () => {
  const home = await coldHome()
  const exchange = copyVault(home)
  const { unlock } = await rewriteUnderLock(home)
  exchange()
  for (const command of ['vault run', 'vault prune']) await home.run(command)
  exchange()
  unlock()
  await coolAnother(home)
  await expectMended(home)
})

test('a member does not trust a queue filled by another member', async () => {
  const [first, second] = await startPeers(2)
  const home = new Home(first!)
  await home.put(FILES)
  await home.add()
  await home.cool(2)
  const other = new Home(second!, home)
  for (const each of [home, other]) await each.ok('gc --all')
  const { replacement, unlock } = await rewriteUnderLock(home)
  await other.ok(`vault set v --location ${home.place.location}`)
  rmSync(replacement)
  unlock()
  await other.run('vault prune')
  await expectMended(other)
})

test.each(['read back', 'retired'])(
  'a prune stops if the store is rolled back after the pack has been %s',
  async (moment) => {
    const home = await coldHome()
    const [pack] = home.objects('packs')
    const { put, hide } = Repository.prototype
    let exchange: (() => void) | undefined
    let isSetBack = false
    const setBack = () => {
      if (!isSetBack) exchange!()
      isSetBack = true
    }
    vi.spyOn(Repository.prototype, 'put').mockImplementation(function (this: Repository, ...call) {
      const [{ name, sizeBytes }] = call
      // The copy lacks only the new packs.
      if (sizeBytes > MIB) exchange ??= copyVault(home)
      else if (exchange && moment === 'read back' && name.startsWith('catalogs/')) setBack()
      return put.apply(this, call)
    })
    vi.spyOn(Repository.prototype, 'hide').mockImplementation(function (this: Repository, ...call) {
      if (call[0].some((name) => pack!.endsWith(name))) setBack()
      return hide.apply(this, call)
    })
    await home.ok('purge /files/purged --force')
    await eventually('the rollback', () => isSetBack)
    await home.run('vault prune')
    await expectMended(home)
  },
)

test.each([
  ['missing', (path: string) => rmSync(path)],
  ['damaged', (path: string) => flipByte(path, -100)],
])('a retired snapshot counts again if the later ones are %s', async (_, damage) => {
  const home = await Home.with({ a: 'one' })
  const { snapshot } = await home.json('vault run')
  const former = home.objects('snapshots')
  await home.keepOnlyNewest()
  await home.put({ a: 'two' })
  lock()
  for (const command of ['vault run', 'vault prune']) await home.ok(command)
  for (const path of home.objects('snapshots')) if (!former.includes(path)) damage(path)
  // No new snapshot can take its place.
  vi.restoreAllMocks()
  vi.spyOn(FolderStore.prototype, 'put').mockRejectedValue(new DpsError('PERMISSION_DENIED', 'no'))
  for (const command of ['vault check', 'vault prune --force --yes']) await home.run(command)
  expect((await home.restore(`--snapshot ${snapshot}`)).tree).toEqual({ 'files/a': 'one' })
})

test('a prune retires nothing after a reader has found its new pack corrupt', async () => {
  const home = await coldHome()
  const { readWhole } = Repository.prototype
  let isCorrupt = false
  const spy = vi.spyOn(Repository.prototype, 'readWhole')
  spy.mockImplementation(async function (this: Repository, name, options) {
    const bytes = await readWhole.call(this, name, options)
    if (isCorrupt || bytes === undefined || bytes.length < MIB) return bytes
    flipByte(join(home.place.location, name), MIB / 2)
    await home.ok('cat /files/kept')
    await home.ok('gc --all')
    isCorrupt = true
    return bytes
  })
  await home.ok('purge /files/purged --force')
  await eventually('the damage', () => isCorrupt)
  await home.run('vault prune')
  await expectMended(home)
})

test('purged data is removed from an older copy automatically', async () => {
  const home = await Home.with({ kept: FILES.purged, purged: FILES.kept })
  const [pack] = home.objects('packs')
  const exchange = copyVault(home)
  for (const command of ['purge /files/purged --force', 'vault run', 'vault prune'])
    await home.ok(command)
  exchange()
  await home.run('vault run')
  await eventually('the purge', () => !existsSync(pack!))
})

test('without a loss, the queue needs no survey, and the next prune deletes it', async () => {
  const home = await coldHome()
  const [pack] = home.objects('packs')
  const { unlock } = await rewriteUnderLock(home)
  const surveys = vi.spyOn(Survey, 'of')
  unlock()
  await coolAnother(home)
  await home.ok('vault run')
  expect(existsSync(pack!), 'an offloading task may not have listed the replacement').toBe(true)
  await home.ok('vault prune')
  expect(existsSync(pack!)).toBe(false)
  expect(surveys).toHaveBeenCalledOnce()
})
