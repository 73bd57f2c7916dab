// @module-tag slow
/**
 * The recorded cluster of each release, with its device and its vault, is read, changed and
 * restored.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { join } from 'node:path'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { DAY_MS, FEATURE_LEVEL } from '../../src/base/index.js'
import { parseConfigFile } from '../../src/config/config.js'
import { nodesAt, readDeviceFile, writeDeviceFile } from '../../src/paired-device/file.js'
import { PairDatabase } from '../../src/sync/adapters/index.js'
import { PairState } from '../../src/sync/engine/state.js'
import { PairFiles } from '../../src/sync/index.js'
import { FIXTURES, fixtureNames, IS_RECORDING, releaseFixture } from '../format/fixtures.js'
import {
  type ClusterFacts,
  onDevice,
  RECORDED_AT,
  recordCluster,
} from '../format/record-cluster.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { driveTree, localTree, writeTree } from '../support/trees.js'
import { levelOf } from '../support/updates.js'
import { Home } from '../vault/home.js'

test.runIf(IS_RECORDING)('format: records the cluster of a new release', async () => {
  const name = releaseFixture('cluster')
  if (!fixtureNames('cluster').includes(name)) await recordCluster(join(FIXTURES, name))
})

/**
 * Three years later, on a machine that has run for even longer. So the nodes believe the date, and
 * all that can expire has expired, whatever the date and the uptime of this machine are.
 */
function openYearsLater(): void {
  const [now, uptime] = [Date.now, os.uptime]
  vi.spyOn(Date, 'now').mockImplementation(() => now() + 3 * 365 * DAY_MS)
  vi.spyOn(os, 'uptime').mockImplementation(() => uptime() + (36_500 * DAY_MS) / 1000)
  syncBuiltinESMExports()
  cleanUp(() => {
    vi.restoreAllMocks()
    syncBuiltinESMExports()
  })
}

function unpack(name: string) {
  const root = tempDir()
  execFileSync('tar', ['-xzf', join(FIXTURES, name), '-C', root])
  const facts: ClusterFacts = JSON.parse(readFileSync(join(root, 'facts.json'), 'utf8'))
  const disks = join(root, 'b', 'disks.json')
  writeFileSync(disks, readFileSync(disks, 'utf8').replaceAll(RECORDED_AT, root))
  const vault = { place: { location: join(root, 'vault'), env: {} }, words: facts.words }
  return { root, facts, vault }
}

/** The members have other ports than when they were recorded. */
function startMember(root: string, name: string, ...others: LocalPeer[]): Promise<LocalPeer> {
  const flags = { 'network.bootstrap': others.flatMap(({ node }) => node.addrs()) }
  return startPeer(name, flags, join(root, name))
}

/**
 * Sync notices a folder that was copied, and would forget its state. After an update, the folder is
 * the same.
 */
async function settleDevice(root: string, { node }: LocalPeer): Promise<void> {
  const [dataDir, local] = [join(root, 'device'), join(root, 'folder')]
  await writeDeviceFile(dataDir, { ...readDeviceFile(dataDir), nodes: nodesAt(node.addrs()) })
  const files = new PairFiles(dataDir)
  const pair = files.read(files.ids()[0]!)!
  await files.write({ ...pair, local })
  const database = await PairDatabase.open(join(files.stateFolder(pair.id), 'db'))
  const state = (await PairState.load(database))!
  const createdMs = Math.floor(statSync(join(local, '.dps-sync', 'marker')).birthtimeMs)
  state.facts.marker = state.facts.marker.replace(/\d+$/, String(createdMs))
  await state.save(database, 'unpacked').finally(() => database.close())
}

async function checkAccess({ node }: LocalPeer, facts: ClusterFacts): Promise<void> {
  const { url } = node.api
  const body = JSON.stringify({ user: 'mira', password: facts.password })
  expect((await fetch(`${url}/v1/session`, { method: 'POST', body })).status).toBe(204)
  const headers = { authorization: `Bearer ${facts.token}` }
  expect(await (await fetch(`${url}/v1/files/files/letters/ä.txt`, { headers })).text()).toBe(
    'second',
  )
  expect(await (await fetch(`${url}/v1/shared/${facts.link}/ä.txt`)).text()).toBe('second')
  await checkBuckets(new S3Client({ ...facts.s3Key, endpoint: url }), facts)
}

async function checkBuckets(s3: S3Client, { s3Answers }: ClusterFacts): Promise<void> {
  for (const [target, part] of Object.entries(s3Answers)) {
    const { status, text } = await s3.send('GET', target)
    expect([status, text.slice(-2000)], target).toEqual([200, expect.stringContaining(part)])
  }
}

async function restoredFiles(home: Home) {
  const to = tempDir()
  const { code, stderr } = await home.restore('', to)
  expect(code, stderr).toBe(0)
  return localTree(join(to, 'files'))
}

/** The recorded clusters whose feature level is too low for writes. */
const READ_ONLY = ['0.2', '0.3', '0.4'].map((release) => `cluster-${release}.tar.gz`)

describe.each(READ_ONLY)('update: %s', (name) => {
  beforeEach(openYearsLater)

  test('two members serve reads and logins, and take writes once the third is removed', async () => {
    const { root, facts } = unpack(name)
    const a = await startMember(root, 'a')
    const b = await startMember(root, 'b', a)
    const homes = [new Home(a), new Home(b)]
    await eventually('a quorum', () => homes[0]!.ok('user ls'))
    await checkAccess(b, facts)
    const reason = 'read-only until all of its machines are updated and online: c is not responding'
    for (const home of homes) {
      const { stderr } = await home.run('mkdir /new')
      expect(stderr).toContain(reason)
      expect(stderr).toContain('To continue without it, run: dps-node cluster remove c ')
      await expect.poll(async () => (await home.run('status')).stdout).toContain(reason)
    }

    await homes[0]!.ok('cluster remove c --force')
    await homes[1]!.ok('mkdir /new')
    expect(levelOf({ dataDir: join(root, 'b') })).toBe(FEATURE_LEVEL)
    expect((await homes[1]!.run('status')).stdout).not.toContain('read-only until')
  })

  test('a member that recovers the drive alone takes writes', async () => {
    const { root } = unpack(name)
    const home = new Home(await startMember(root, 'a'))
    await home.ok('cluster recover --force')
    await home.ok('mkdir /new')
    expect(levelOf({ dataDir: join(root, 'a') })).toBe(FEATURE_LEVEL)
  })
})

describe.each(fixtureNames('cluster'))('format: %s', (name) => {
  beforeEach(openYearsLater)

  test('the members and the device resume where they left off', async () => {
    const { root, facts, vault } = unpack(name)
    const a = await startMember(root, 'a')
    const b = await startMember(root, 'b', a)
    const first = await startMember(root, 'c', a, b)
    const home = new Home(a, vault)
    await eventually('the drive takes writes', () => home.ok('mkdir /updated'))
    await first.node.stop()
    await home.ok(`vault set v --location ${vault.place.location}`)
    expect(await home.json('vault status v')).toMatchObject({ coldFiles: 2 })
    // Without the third member, the erasure coded file must be calculated.
    expect(await driveTree(b.client, '/files')).toEqual(facts.tree)
    const c = await startMember(root, 'c', a, b)
    await checkAccess(b, facts)
    const answers = {
      [`cat ${facts.published}`]: 'published',
      'pin ls': facts.published,
      'pin ls -l': '/files/letters',
      'cat /files/letters/removed --at 1': 'removed',
      'quota ls': '/files',
      'device ls': 'laptop',
      audit: 'mira',
      ...facts.outputs,
    }
    for (const [command, part] of Object.entries(answers))
      expect(await home.ok(command), command).toContain(part)
    // It exits with 3 once the node has tried the recorded webhook, which no longer exists.
    expect((await home.run('alerts ls')).stdout).toContain('127.0.0.1')

    for (const path of ['ä.txt', 'removed']) await home.ok(`restore /files/letters/${path}`)
    await home.put({ 'synced/added': 'added' })
    await settleDevice(root, a)
    // Only the recorded state tells these changes from a conflict, and from a file that is new in
    // the drive.
    writeTree(join(root, 'folder'), { edited: 'after the update' })
    rmSync(join(root, 'folder', 'folder', 'deleted'))
    await onDevice(root, 'sync run')
    const synced = { kept: 'kept', edited: 'after the update', added: 'added', 'folder/': '' }
    expect(localTree(join(root, 'folder'))).toEqual(synced)
    expect(await driveTree(a.client, '/files/synced')).toEqual(synced)

    await eventually('the third member has caught up', () =>
      new Home(c).ok('stat /files/synced/added'),
    )
    const changed = await driveTree(c.client, '/files')
    expect(changed).toMatchObject({ 'letters/ä.txt': 'first', 'letters/removed': 'removed' })
    for (const command of ['vault run', 'vault check --all', 'history verify'])
      await home.ok(command)
    for (const peer of [a, b, c]) await new Home(peer).ok('verify')
    expect(await restoredFiles(home)).toEqual(changed)
  })

  test('the vault alone is enough to restore the files and rebuild a cluster that keeps using it', async () => {
    const { facts, vault } = unpack(name)
    const home = new Home(await startPeer('next'), vault)
    expect(await restoredFiles(home)).toEqual(facts.tree)
    const rebuilt = await home.run(`vault rebuild ${vault.place.location}`)
    expect(rebuilt).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('the overflow vault again'),
    })
    expect(await driveTree(home.peer.client, '/files')).toEqual(facts.tree)
    await checkBuckets(new S3Client(await home.peer.client.s3.createKey({ path: '/' })), facts)
    expect(await home.ok('user ls')).toContain('mira')

    await home.ok('vault take-over v')
    await home.put({ added: 'added' })
    await home.keepOnlyNewest()
    for (const command of ['vault run', 'vault prune --all', 'vault check --all'])
      await home.ok(command)
    expect(await restoredFiles(home)).toEqual({ ...facts.tree, added: 'added' })
  })

  test('each setting of its config.toml is still accepted', async () => {
    const text = readFileSync(join(unpack(name).root, 'a', 'config.toml'), 'utf8')
    const settings = await parseConfigFile(text.replace(/^# (?=\w+ = )/gm, ''), 'config.toml')
    expect(settings.get('node.mode')).toBe('hybrid')
  })
})
