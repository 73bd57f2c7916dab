// @module-tag full
/** `put -r --move` deletes an original only when the drive holds it safely. */
import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { CopyVerifier } from '../../src/cli/namespace/copy-verifier.js'
import { MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { canMount, smallDisk } from '../support/small-disk.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { driveTree, localTree, writeTree } from '../support/trees.js'
import { flipByte, Home } from '../vault/home.js'
import { jsonLines } from './support.js'

const FILES = { 'a.txt': 'a', empty: '', 'sub/deep/video': randomBytes(3 * MIB, 1) }
const hasDisks = canMount()

async function setUp(files: Record<string, string | Buffer> = FILES, peer?: LocalPeer) {
  const home = new Home(peer ?? (await startPeer('home')))
  const from = tempDir()
  writeTree(from, files)
  const move = (flags = '--force') => home.run(`put -r --move ${from} /in ${flags}`)
  /** Returns the reasons for which entries were kept, by their names. */
  const kept = async () => {
    const { code, stdout } = await move('--force --json')
    const events = jsonLines(stdout).filter(({ event }) => event === 'kept')
    expect(code).toBe(events.length > 0 ? 3 : 0)
    return Object.fromEntries(
      events.map(({ source, reason }) => [String(source).slice(from.length + 1), reason]),
    )
  }
  return { home, from, move, kept, stored: () => driveTree(home.peer.client, '/in') }
}

/** Runs `action` once, after the bytes were compared and before anything is deleted. */
function beforeRemoval(action: () => unknown): void {
  const { verify } = CopyVerifier.prototype
  const spy = vi.spyOn(CopyVerifier.prototype, 'verify')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementationOnce(async function (this: CopyVerifier, files) {
    const result = await verify.call(this, files)
    await action()
    return result
  })
}

/** Starts a move, and cancels it when it says that it has paused. */
async function untilPaused(home: Home, from: string) {
  let interrupt = (_: NodeJS.Signals) => {}
  return await home.run(`put -r --move ${from} /in --yes`, {
    onStart: (signal) => {
      interrupt = signal
    },
    onStderr: (text) => text.includes('paused: ') && interrupt('SIGINT'),
  })
}

test('it moves files, symlinks and folders with their attributes, and can be rerun', async () => {
  const { home, from, move, stored } = await setUp()
  fs.symlinkSync('a.txt', join(from, 'link'))
  fs.mkdirSync(join(from, 'nothing'), { mode: 0o750 })
  for (const name of ['a.txt', 'sub']) fs.utimesSync(join(from, name), 1e9, 1e9)
  const tree = localTree(from)
  expect(await move()).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('moved /in/a.txt'),
  })
  expect([localTree(from), await stored()]).toEqual([{}, tree])
  const stat = async (path: string) => (await home.peer.client.namespace.statPath({ path })).entry!
  for (const path of ['/in/a.txt', '/in/sub']) expect((await stat(path)).mtimeNs).toBe(10n ** 18n)
  expect((await stat('/in/nothing')).mode & 0o777).toBe(0o750)
  expect([(await move()).code, await stored()]).toEqual([0, tree])
})

test('it changes nothing without a second disk, without consent, or with options that would lose files', async () => {
  const { home, from, move } = await setUp()
  const tree = localTree(from)
  expect((await move('--yes')).stderr).toContain('the only copy')
  const declined = await home.run(`put -r --move ${from} /in --force`, {
    stdinTty: true,
    stdin: [Buffer.from('n\n')],
  })
  expect(declined.stderr).toContain('the folder contains 3 files (3.0 MiB), and the drive has')
  expect((await move('--force --ttl 1d')).code).toBe(2)
  expect((await home.run('stat /in')).code).toBe(4)
  await home.ok('mkdir /temp')
  await home.ok('expire /temp 1d')
  expect((await home.run(`put -r --move ${from} /temp/in --force`)).stderr).toContain('expire')
  expect(localTree(from)).toEqual(tree)
})

test.runIf(process.platform === 'linux')('it keeps and lists what it must not delete', async () => {
  const names = ['moves', 'linked', 'written', 'read', 'other', 'same', 'folder/file']
  const { home, from, kept, stored } = await setUp(Object.fromEntries(names.map((n) => [n, 'new'])))
  await home.put({ other: 'old', same: 'new', folder: 'a file' }, '/in')
  fs.linkSync(join(from, 'linked'), join(tempDir(), 'link'))
  for (const file of [
    fs.openSync(join(from, 'written'), 'a'),
    fs.openSync(join(from, 'read'), 'r'),
  ])
    cleanUp(() => fs.closeSync(file))
  execFileSync('mkfifo', [join(from, 'pipe')])
  fs.writeFileSync(Buffer.concat([Buffer.from(`${from}/`), Buffer.of(0xff)]), 'new')
  const reasons = await kept()
  expect(reasons).toMatchObject({
    linked: 'it has other hard links',
    written: 'it is open in another program',
    read: 'it is open in another program',
    other:
      'a different file already exists at /in/other in the drive; remove or rename one of them',
    folder: expect.any(String),
    pipe: 'it is not a regular file, folder or symlink',
  })
  expect([Object.keys(reasons).length, fs.readdirSync(from).length]).toEqual([7, 7])
  expect(await stored()).toEqual({ moves: 'new', other: 'old', same: 'new', folder: 'a file' })
})

test('it keeps a file that changes on either side before it is deleted', async () => {
  const names = ['moves', 'edited', 'linked', 'removed', 'replaced', 'opened']
  const { home, from, kept, stored } = await setUp(
    Object.fromEntries(names.map((name) => [name, 'old'])),
  )
  beforeRemoval(async () => {
    const { atime, mtime } = fs.statSync(join(from, 'edited'))
    fs.writeFileSync(join(from, 'edited'), 'new')
    fs.utimesSync(join(from, 'edited'), atime, mtime)
    fs.linkSync(join(from, 'linked'), join(tempDir(), 'link'))
    await home.ok('rm /in/removed')
    await home.put({ replaced: 'new' }, '/in')
    const file = fs.openSync(join(from, 'opened'), 'r+')
    cleanUp(() => fs.closeSync(file))
  })
  const expected = names.slice(1, process.platform === 'linux' ? undefined : -1).sort()
  expect(Object.keys(await kept()).sort()).toEqual(expected)
  expect(Object.keys(localTree(from)).sort()).toEqual(expected)
  expect(await stored(), 'no outdated copy is in the way').not.toHaveProperty('edited')
})

test('it rejects a folder that contains, or is inside, one whose files must be kept', async () => {
  const { home } = await setUp()
  await home.add()
  const marked = (marker: string) => {
    const folder = tempDir()
    writeTree(folder, { 'first/file': 'text', [`pair/${marker}`]: '', 'pair/sub/file': 'text' })
    return folder
  }
  const folders = [
    home.peer.dataDir,
    join(home.peer.dataDir, 'raft'),
    join(home.place.location, '..'),
    join(home.place.location, 'packs'),
    ...['.dps-sync/marker', '.stfolder/id', '.sync_0a1b2c.db'].flatMap((marker) => [
      marked(marker),
      join(marked(marker), 'pair/sub'),
    ]),
  ]
  const link = join(tempDir(), 'link')
  fs.symlinkSync(home.peer.dataDir, link)
  for (const folder of [...folders, join(link, 'raft')]) {
    const { stderr } = await home.run(`put -r --move ${folder} /in --force`)
    expect(stderr, folder).toContain("can't move")
  }
  expect((await home.run('stat /in')).code).toBe(4)
})

test('it deletes nothing from a folder that is a share of the drive itself', async () => {
  const { home, from, kept } = await setUp({ same: 'text' })
  // In a share, the files are those of the drive, and a new folder appears in the drive too.
  await home.put({ same: 'text' }, '/in')
  await home.ok('mkdir /in/.dps-move-probe')
  expect(await kept()).toEqual({ same: 'the folder is a share or mount of the drive itself' })
  expect(fs.readdirSync(from)).toEqual(['same'])
})

test('a second node or a vault on the same disk does not count as a second copy', async () => {
  const { home, from, move } = await setUp()
  const tree = localTree(from)
  await home.add()
  expect((await move('--yes')).stderr).toContain('the only copy')
  const { token } = await home.peer.client.cluster.invite({})
  await (await startPeer('other')).client.cluster.join({ token })
  expect((await untilPaused(home, from)).stderr).toContain('paused: /in/')
  expect(localTree(from)).toEqual(tree)
})

test.skipIf(!hasDisks)('it waits until a node on another disk has the files', async () => {
  const { home, from, move, stored } = await setUp()
  const tree = localTree(from)
  const dataDir = join(smallDisk(256 * MIB)!, 'data')
  const other = await startPeer('other', {}, dataDir)
  const { token } = await home.peer.client.cluster.invite({})
  await other.client.cluster.join({ token })
  await home.ok('policy set one --replicas 1')
  await home.ok('mkdir /in')
  await home.ok('policy apply /in one')
  expect((await untilPaused(home, from)).stderr).toContain('paused: /in/')
  expect(localTree(from)).toEqual(tree)
  await home.ok('policy apply /in default')
  expect([(await move('--yes')).code, localTree(from), await stored()]).toEqual([0, {}, tree])
})

test.skipIf(!hasDisks)('a vault on another disk counts once it has the files', async () => {
  const { home: first, from } = await setUp()
  const tree = localTree(from)
  fs.symlinkSync('deep/video', join(from, 'sub/link'))
  const disk = smallDisk(256 * MIB)!
  const home = new Home(first.peer, { place: { location: join(disk, 'vault'), env: {} } })
  await home.ok('mkdir -p /in/sub')
  await home.add('--except /in/sub')
  const { stderr } = await home.run(`put -r --move ${from} /in --yes`)
  expect(stderr).toContain('no backup includes /in/sub/deep/video')
  expect(Object.keys(localTree(from))).toEqual(['sub/deep/video', 'sub/link'])
  fs.rmSync(join(from, 'sub/link'))
  await home.ok('rm /in/sub/link')

  await home.ok('vault set v --no-except')
  fs.renameSync(join(disk, 'vault'), join(disk, 'away'))
  expect((await untilPaused(home, from)).stderr).toContain('the backup to v failed')
  expect(Object.keys(localTree(from))).toContain('sub/deep/video')

  fs.renameSync(join(disk, 'away'), join(disk, 'vault'))
  await home.ok(`put -r --move ${from} /in --yes`)
  expect(localTree(from)).toEqual({})
  expect(Object.values((await home.restore('/in')).tree).sort()).toEqual(Object.values(tree).sort())
})

test.skipIf(!hasDisks)(
  'a vault whose copy is corrupt counts only after a backup has repaired it',
  async () => {
    const video = randomBytes(3 * MIB, 2)
    const place = { location: join(smallDisk(256 * MIB)!, 'vault'), env: {} }
    const home = await Home.with({ video }, { place })
    // The backup doesn't upload these bytes again.
    const { from } = await setUp({ video }, home.peer)
    flipByte(home.objects('packs')[0]!, MIB)
    await home.ok(`put -r --move ${from} /in --yes`)
    expect([localTree(from), (await home.restore('/in/video')).code]).toEqual([{}, 0])
  },
)

test('it stops deleting once the target is set to expire', async () => {
  const { home, from, move } = await setUp()
  const tree = localTree(from)
  beforeRemoval(() => home.ok('expire /in 1h'))
  expect((await move()).stderr).toContain('/in is set to expire')
  expect(localTree(from)).toEqual(tree)
})

test('put -r and sync add warn if a folder is larger than the free space', async () => {
  const peer = await startPeer('home', { 'store.capacity': 64 * MIB })
  const { home, from } = await setUp({ small: 'text' }, peer)
  expect((await home.run(`put -r ${from} /small`)).stderr).not.toContain('the folder contains')
  fs.truncateSync(join(from, 'small'), 100 * MIB)
  const warning = /warning: the folder contains 1 file \(100 MiB\), and the drive has .* free/
  expect((await home.run(`sync add ${from} /synced --paused`)).stderr).toMatch(warning)
  fs.rmSync(join(from, '.dps-sync'), { recursive: true })
  expect((await home.run(`put -r ${from} /large`)).stderr).toMatch(warning)
})
