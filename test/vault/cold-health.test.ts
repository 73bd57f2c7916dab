// @module-tag full
/** What the health says about cold files. */
import { readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { FolderStore } from '../../src/vault/stores/folder-store.js'
import { jsonLines } from '../cli/support.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { cleanUp, eventually } from '../support/temp.js'
import { folderPlace, Home } from './home.js'

const FILES = { a: randomBytes(MIB, 1), 'dir/b': randomBytes(MIB, 2), c: randomBytes(MIB, 3) }
const all = (state: string) => ['a', 'c', 'dir/b'].map((name) => `${state} /files/${name}`)

async function cooled(home: Home): Promise<Home> {
  await home.cool(3)
  for (const command of ['vault run', 'gc']) await home.ok(command)
  return home
}

/** @returns a function that puts them back */
function losePacks(home: Home): () => void {
  const paths = home.objects('packs').filter((path) => statSync(path).size > MIB)
  const packs = new Map(paths.map((path) => [path, readFileSync(path)]))
  for (const path of paths) rmSync(path)
  return () => {
    for (const [path, bytes] of packs) writeFileSync(path, bytes)
  }
}

async function listed(home: Home): Promise<string[]> {
  const { stdout } = await home.run('repair ls --json')
  return stdout === '' ? [] : jsonLines(stdout).map(({ state, path }) => `${state} ${path}`)
}

test('lost cold files are counted and listed everywhere until their packs are back', async () => {
  const home = await cooled(await Home.with(FILES))
  expect((await home.run('verify --quick')).stderr).toContain('vault check v')
  const putBack = losePacks(home)
  for (const command of ['vault check', 'vault run', 'vault prune', 'vault run']) {
    await home.run(command)
    expect(await listed(home), command).toEqual(all('lost'))
  }
  for (const command of ['status', 'repair ls', 'verify', 'verify --quick', 'history verify']) {
    expect(await home.run(command), command).toMatchObject({
      code: 3,
      stdout: expect.stringContaining('/files/dir/b'),
    })
  }
  const { url, token } = home.peer.node.api
  const answer = await fetch(`${url}/metrics`, { headers: { authorization: `Bearer ${token}` } })
  const metrics = await answer.text()
  expect(metrics).toContain('dps_vault_cold_lost_files{vault="v"} 3')
  expect(metrics).toContain('dps_files_failures_tolerated -1')
  for await (const { cluster } of home.peer.client.monitor.watchCluster({})) {
    expect(cluster?.alerts.map(({ id }) => id)).toEqual(
      expect.arrayContaining(['unreadable', 'vault/v/lost']),
    )
    break
  }

  putBack()
  await home.run('vault run')
  expect(await listed(home)).toEqual([])
  await home.ok('status')
})

test('a lost cold file no longer counts once it is put again, abandoned, or removed with its folder', async () => {
  const home = await cooled(await Home.with(FILES))
  const lost = async () => (await home.json('vault status')).lostColdFiles
  losePacks(home)
  await home.run('vault run')
  expect(await lost()).toBe(3)
  await home.put({ a: FILES.a })
  await home.ok('repair give-up /files/c --force')
  expect(await lost()).toBe(1)
  await home.ok('rm -r /files/dir')
  await home.run('vault run')
  expect(await home.ok('status')).toContain("Some deleted files or earlier versions can't be read")
  await home.ok('restore /files/c')
  expect(await lost()).toBe(1)
})

test('cold files are unavailable, but never abandoned, while a vault that may have them is offline', async () => {
  const home = await Home.with(FILES)
  const [own, second] = [home.place.location, folderPlace().location]
  await home.ok(`vault add w ${second}`)
  await home.ok('vault run')
  await cooled(home)
  const expectUnavailable = async () => {
    await home.run('vault run v')
    await home.run('repair give-up --unavailable --force')
    expect(await listed(home)).toEqual(all('unavailable'))
    expect((await home.run('status')).code).toBe(3)
  }
  // A task that loses its vault in the middle waits five minutes for it, and `vault run` waits for
  // that task.
  await eventually('the vaults rest', async () => {
    const { vaults } = await home.peer.client.vaults.listVaults({})
    return vaults.every(({ activity, summary }) => !activity && summary!.isCurrent)
  })
  for (const place of [own, second]) renameSync(place, `${place}.away`)
  await expectUnavailable()
  renameSync(`${own}.away`, own)
  losePacks(home)
  await expectUnavailable()

  renameSync(`${second}.away`, second)
  await home.run('vault run v')
  expect(await listed(home)).toEqual([])
  expect((await home.restore()).tree['files/a']).toBe(sha256(FILES.a))
})

test("a node's remaining chunks of a lost cold file are not collected, and repair the vault", async () => {
  const home = await Home.with(FILES)
  await home.cool(3)
  await home.ok('vault run')
  losePacks(home)
  // So that the repair doesn't come first.
  const put = vi
    .spyOn(FolderStore.prototype, 'put')
    .mockRejectedValue(new DpsError('UNAVAILABLE', 'no uploads'))
  cleanUp(() => put.mockRestore())
  await home.run('vault check')
  await home.ok('gc --all')
  put.mockRestore()
  await home.run('vault run')
  expect(await listed(home)).toEqual([])
  expect((await home.restore()).tree['files/a']).toBe(sha256(FILES.a))
  expect((await home.json('gc --all')).bytes).toBeGreaterThan(3 * MIB)
})
