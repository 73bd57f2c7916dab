// @module-tag full
/** Vaults that lose, change or withhold objects, and what a prune may delete. */

import { cpSync, mkdirSync, readdirSync, renameSync, rmSync, truncateSync } from 'node:fs'
import { basename, join } from 'node:path'
import { expect, test } from 'vitest'
import { snapshotFiles } from '../../src/recovery/index.js'
import { UnlockedVault } from '../../src/vault/index.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer, startPeers } from '../support/nodes.js'
import { S3Client, valuesOf } from '../support/s3-client.js'
import { savedBytes } from '../support/saved-bytes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { driveTree, localTree } from '../support/trees.js'
import { bucketAt, flipByte, Home } from './home.js'

const LARGE = randomBytes(3 * MIB, 1)

test.each([
  ['missing', (path: string) => rmSync(path)],
  ['changed', (path: string) => flipByte(path, MIB)],
  ['truncated', (path: string) => truncateSync(path, MIB)],
])(
  'a pack that is %s: its file is reported, the others are restored, and a backup repairs it',
  async (_, damage) => {
    const home = await Home.with({ small: 'fine' })
    await home.put({ large: LARGE })
    await home.ok('vault run')
    damage(home.objects()[0]!)
    const named = { code: 3, stdout: expect.stringContaining('/files/large: ') }
    const restored = await home.restore()
    expect(restored).toMatchObject({ ...named, tree: { 'files/small': 'fine' } })
    expect(restored.tree['files/large']).toBeUndefined()
    expect(await home.run('vault check')).toMatchObject(named)
    await eventually('the repair', async () =>
      (await home.run('vault status')).stdout.includes('was repaired with'),
    )
    expect((await home.restore()).tree['files/large']).toBe(sha256(LARGE))
    await home.ok('vault prune')
    await home.ok('vault check')
    await home.ok('vault status')
    expect(home.storedBytes()).toBeLessThan(5 * MIB)
  },
)

test('losing one pack of names loses no files, and the next backup replaces it', async () => {
  const home = await Home.with({ large: LARGE })
  const [, first, second] = home.objects('packs')
  rmSync(first!)
  expect((await home.restore()).code).toBe(0)
  expect((await home.run('vault run')).stderr).toContain('a spare copy')
  await home.peer.node.stop()
  rmSync(second!, { force: true })
  expect((await home.restore()).tree).toEqual({ 'files/large': sha256(LARGE) })
})

test('a member detects a stale state, prunes nothing based on it, and backs up again', async () => {
  const home = await Home.with({ a: 'one' })
  const { location } = home.place
  const old = join(tempDir(), 'old')
  cpSync(location, old, { recursive: true })
  await home.put({ b: 'two' })
  await home.ok('vault run')
  rmSync(location, { recursive: true })
  renameSync(old, location)
  expect((await home.run('vault prune')).stderr).toContain('it has been rolled back')
  await home.run('vault run')
  expect((await home.run('vault status')).stdout).toContain('it has been rolled back')
  expect((await home.restore()).tree).toEqual({ 'files/a': 'one', 'files/b': 'two' })
})

test('nothing is written to an empty mount point, and the alert clears when the disk is back', async () => {
  const home = await Home.with({ a: 'one' })
  const { location } = home.place
  renameSync(location, `${location}.away`)
  mkdirSync(location)
  await home.put({ b: 'two' })
  expect((await home.run('vault run')).stderr).toMatch(
    /the vault is not at[\s\S]*vault set (?!NAME)/,
  )
  expect(await home.ok('status')).toContain('The vault v failed')
  expect(readdirSync(location)).toEqual([])
  await home.ok(`vault set v --location ${location}.away`)
  await home.ok('vault run')
  await home.ok('vault status')
})

test("a vault's lost key folder is recreated", async () => {
  const home = await Home.with({ a: 'one' })
  rmSync(join(home.place.location, 'keys'), { recursive: true })
  await home.ok('vault run')
  expect((await home.restore()).tree).toEqual({ 'files/a': 'one' })
})

test('a full vault is reported, keeps its last snapshot, and offloads no files', async () => {
  const friend = new Home(await startPeer('friend'))
  await friend.ok('mkdir /friends')
  const home = await Home.with({ a: 'one' }, { place: await bucketAt(friend.peer) })
  await friend.ok('quota set /friends 2MB')
  await home.put({ large: LARGE }, '/cold')
  expect((await home.run('vault run')).stderr).toContain('is full')
  await home.ok('policy set cold --replicas 1 --cold-after 1s --vault v')
  await home.ok('policy apply /cold cold')
  await eventually('an attempt', async () =>
    (await home.run('vault status')).stdout.includes('accept cold files'),
  )
  expect((await home.json('stat /cold/large')).holders).toHaveLength(1)
  expect((await home.restore()).tree).toEqual({ 'files/a': 'one' })
})

test('with Object Lock, a restore reads past overwrites and delete markers', async () => {
  const friend = await startPeer('friend')
  const home = await Home.with(
    { large: LARGE },
    { place: await bucketAt(friend), flags: '--lock 1d' },
  )
  const intruder = new S3Client(await friend.client.s3.createKey({}))
  const listing = await intruder.send('GET', '/friends?versions')
  for (const [at, key] of valuesOf(listing, 'Key').entries()) {
    const original = valuesOf(listing, 'VersionId')[at]
    expect((await intruder.send('DELETE', `/friends/${key}?versionId=${original}`)).status).toBe(
      // Pointers have no lock, and a restore needs none.
      key.includes('/latest/') ? 204 : 403,
    )
    await intruder.send('PUT', `/friends/${key}`, { body: 'pay' })
    await intruder.send('DELETE', `/friends/${key}`)
  }
  expect(valuesOf(await intruder.send('GET', '/friends'), 'Key')).toEqual([])
  expect((await home.restore()).tree).toEqual({ 'files/large': sha256(LARGE) })
  await home.keepOnlyNewest()
  await home.ok('vault run')
  expect(await home.ok('vault prune')).toContain('Object Lock keeps the rest')
})

test('a prune keeps what retained snapshots need, and rewrites a mostly unused pack', async () => {
  const home = await Home.with({ large: LARGE, small: 'stays' })
  const { newestSnapshot } = await home.json('vault status')
  await home.ok('rm /files/large')
  await home.ok('vault run')
  await home.ok('vault prune --all')
  expect((await home.restore(`--snapshot ${newestSnapshot}`)).tree['files/large']).toBe(
    sha256(LARGE),
  )
  await home.keepOnlyNewest()
  await home.ok('vault prune')
  expect(home.storedBytes()).toBeLessThan(MIB)
  await home.put({ again: LARGE })
  await home.ok('vault run')
  expect((await home.restore()).tree).toEqual({
    'files/small': 'stays',
    'files/again': sha256(LARGE),
  })
})

test('an unreadable snapshot keeps its packs until a user abandons it', async () => {
  const home = await Home.with({ large: LARGE })
  const earlier = home.objects('snapshots')
  await home.ok('rm /files/large')
  await home.ok('vault run')
  for (const path of earlier) flipByte(path, 10)
  expect((await home.run('vault prune')).stderr).toContain("can't determine which data")
  expect(home.storedBytes()).toBeGreaterThan(LARGE.length)
  expect(await home.restore()).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('is damaged'),
  })
  expect(await home.run('vault prune --force')).toMatchObject({
    stdout: expect.stringContaining(`${basename(earlier[0]!)} is damaged`),
    stderr: expect.stringContaining('--yes'),
  })
  const other = { name: 'v', task: 'prune', force: true, confirmation: 'of another list' } as const
  for await (const _ of home.peer.client.vaults.runVaultTask(other));
  expect(home.storedBytes()).toBeGreaterThan(LARGE.length)
  await home.ok('vault prune --force --yes')
  expect(home.storedBytes()).toBeLessThan(MIB)
})

test('a purged file is removed from the vault automatically, even from older snapshots and a mostly live pack', async () => {
  const home = await Home.with({ large: LARGE, secret: 'forget me' })
  const { newestSnapshot } = await home.json('vault status')
  const [pack] = home.objects()
  expect((await home.run('purge /files/secret --force')).stderr).toContain(
    'the vault v keeps the data until',
  )
  await eventually('the prune', () => !home.objects().includes(pack!))
  await home.ok('vault check')
  expect((await home.restore(`--snapshot ${newestSnapshot}`)).tree).toEqual({
    'files/large': sha256(LARGE),
  })
})

test('a file on an offline node makes a snapshot incomplete; one already in the vault is read and healed from it', async () => {
  const peers = await startPeers(3)
  const [home, reader, lost] = peers.map((peer) => new Home(peer)) as [Home, Home, Home]
  await lost.put({ large: LARGE }, '/files --policy 1-copies')
  await home.add()
  await lost.put({ late: 'too late' }, '/files --policy 1-copies')
  const { peerId } = lost.peer.node
  expect((await lost.json('stat /files/large')).holders).toEqual([peerId])
  await lost.peer.node.stop()
  const run = await home.run('vault run')
  expect(run.stdout).toMatch(/^\/files\/late: .*\nv: snapshot \w+ is incomplete/)
  expect((await home.restore()).stdout).toContain('could not read it when the snapshot was taken')
  expect((await reader.run('cat /files/large --length 100')).bytes).toEqual(LARGE.subarray(0, 100))
  await home.ok('cluster remove n2 --force')
  await eventually('a new holder', async () => {
    const { holders } = await home.peer.client.namespace.statPath({ path: '/files/large' })
    return holders.length > 0 && !holders.includes(peerId)
  })
})

test('a node that has lost its disk recovers its files from the vault, including segmented ones', async () => {
  const home = await Home.with({ small: 'one', huge: randomBytes(66 * MIB, 2) })
  const tree = await driveTree(home.peer.client, '')
  const { dataDir } = home.peer
  await home.peer.node.stop()
  rmSync(join(dataDir, 'disk'), { recursive: true })
  const again = new Home(await startPeer('home', {}, dataDir), home)
  await eventually('the files are back', async () => {
    const { content, health } = await again.peer.client.node.status({})
    return content!.bytes > 66 * MIB && health!.ok && health!.problems.length === 0
  })
  await again.ok('vault rm v')
  await again.ok('gc')
  expect(await driveTree(again.peer.client, '')).toEqual(tree)
})

test('a rolled-back cluster writes the newest snapshot again, and keeps the last one of each diverged branch', async () => {
  const first = await Home.with({ a: 'one' })
  await first.keepOnlyNewest()
  const { dataDir, node } = first.peer
  await node.stop()
  const saved = tempDir()
  cpSync(dataDir, saved, { recursive: true })
  const later = new Home(await startPeer('home', {}, dataDir), first)
  await later.put({ forgotten: 'two' })
  await later.ok('vault run')
  await later.ok('vault run')
  const { snapshot } = await later.json('vault run')
  await later.peer.node.stop()

  const again = tempDir()
  cpSync(saved, again, { recursive: true })
  const second = new Home(await startPeer('home', {}, again), first)
  await second.put({ also: 'forgotten' })
  await second.run('vault run')
  await second.peer.node.stop()

  const home = new Home(await startPeer('home', {}, saved), first)
  await home.put({ b: 'three' })
  expect((await home.run('vault run')).stderr).toContain('may have been rolled back')
  await home.ok('vault prune --all')
  expect((await home.restore()).tree).toEqual({ 'files/a': 'one', 'files/b': 'three' })
  expect((await home.restore(`--snapshot ${snapshot}`)).tree['files/forgotten']).toBe('two')
  const { stdout } = await home.run('vault status')
  expect(stdout).toContain('2 files (/files/also, /files/forgotten)')
  const cwd = tempDir()
  for (const [restore, to] of stdout.matchAll(/vault restore [^;]* --to ([\w-]+)/g)) {
    await home.run(restore, { cwd })
    await home.put(localTree(join(cwd, to!)), '/rescued')
  }
  await home.ok('vault run')
  await home.ok('vault check')
  await home.ok('vault status')
})

test('a file that is put again after its purge stays in later snapshots', async () => {
  const home = await Home.with({ a: 'one' })
  await home.ok('purge /files/a --force')
  await home.put({ a: 'one' })
  const { snapshot } = await home.json('vault run')
  await home.ok('rm /files/a')
  await home.ok('trash empty --all --force')
  await home.ok('vault prune --all')
  expect((await home.restore(`--snapshot ${snapshot}`)).tree).toEqual({ 'files/a': 'one' })
})

test('a restore follows blobs moved by a concurrent prune', async () => {
  const home = await Home.with({ large: LARGE, small: 'stays' })
  await home.ok('rm /files/large')
  await home.ok('vault run')
  const address = { location: home.place.location, endpoint: '', region: '', ca: '' }
  const vault = await UnlockedVault.open(
    { address, login: undefined, words: home.words, indexPath: tempDir() },
    {},
  )
  cleanUp(() => vault.close())
  const files = await snapshotFiles(vault, vault.choose({}), {})
  await home.keepOnlyNewest()
  await home.ok('vault prune')
  expect(await savedBytes(files, ['/files/small'])).toEqual([Buffer.from('stays')])
})
