// @module-tag full
/** The cold tier. */
import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Survey } from '../../src/vault/tasks/survey.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer, startPeers } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { eventually, tempDir } from '../support/temp.js'
import { driveTree, localTree } from '../support/trees.js'
import { bucketAt, flipByte, folderPlace, Home } from './home.js'

const VIDEO = randomBytes(6 * MIB, 1)

async function localBytes(home: Home): Promise<number> {
  await home.ok('gc')
  return (await home.peer.client.node.status({})).content!.bytes
}

test('cold files are offloaded, support range reads over each protocol, and are recalled by a policy change', async () => {
  const home = await Home.with({ video: VIDEO, note: 'text' })
  await home.cool(2)
  expect(await localBytes(home)).toBe(0)
  expect(await home.json('stat /files/video')).toMatchObject({ vault: 'v', holders: [] })
  expect(await home.ok('status')).toContain(
    'Files in cold storage depend on the backup that holds them',
  )
  await home.ok('history verify')
  expect(await home.ok('repair ls')).not.toContain('/files')
  const { url, token } = home.peer.node.api
  const range = (at: number) => ({ range: `bytes=${at * MIB - 5}-${at * MIB + 4}` })
  const get = async (path: string, at: number, authorization: string) =>
    Buffer.from(
      await (await fetch(url + path, { headers: { ...range(at), authorization } })).arrayBuffer(),
    )
  const s3 = new S3Client(await home.peer.client.s3.createKey({}))
  expect([
    await get('/v1/files/files/video', 1, `Bearer ${token}`),
    await get('/dav/files/video', 2, `Basic ${btoa(`x:${token}`)}`),
    (await s3.send('GET', '/files/video', { headers: range(3) })).bytes,
  ]).toEqual([1, 2, 3].map((at) => VIDEO.subarray(at * MIB - 5, at * MIB + 5)))

  expect((await home.run('vault rm v')).stderr).toContain('keeps cold files')
  await home.ok('policy set cold --replicas 1')
  await home.coldFiles(0)
  await home.ok('vault rm v')
  expect(await localBytes(home)).toBeGreaterThan(VIDEO.length)
  expect(await driveTree(home.peer.client, '/files')).toEqual({
    video: sha256(VIDEO),
    note: 'text',
  })
})

test('a cold file can be changed in place, and a prune keeps its cold version even if no snapshot has it', async () => {
  const home = await Home.with({ video: VIDEO })
  await home.cool(1)
  await localBytes(home)
  const { edit } = home.peer.client
  const { handle } = await edit.openWrite({ path: '/files/video' })
  await edit.writeFile({ handle, ranges: [{ offset: 10, data: Buffer.alloc(3) }] })
  await edit.closeFile({ handle })
  await home.coldFiles(2)
  await home.keepOnlyNewest()
  await home.ok('vault run')
  await home.ok('vault prune --all')
  expect(await localBytes(home)).toBe(0)
  expect(sha256((await home.run('cat /files/video')).bytes)).toBe(
    sha256(Buffer.from(VIDEO).fill(0, 10, 13)),
  )
  await home.ok('undo')
  expect(sha256((await home.run('cat /files/video')).bytes)).toBe(sha256(VIDEO))
})

test('a file stays on disk until all of it has been read back from the vault', async () => {
  const home = await Home.with({ video: VIDEO })
  flipByte(home.objects()[0]!, MIB)
  await home.cool(1)
  expect(await localBytes(home)).toBe(0)
  expect(sha256((await home.run('cat /files/video')).bytes)).toBe(sha256(VIDEO))
})

test('without its vault, a cold file fails with a clear error, and the cluster is unhealthy until it is back', async () => {
  const home = await Home.with({ video: VIDEO })
  await home.cool(1)
  await localBytes(home)
  const { location } = home.place
  await home.peer.node.stop()
  renameSync(location, `${location}.away`)
  const again = new Home(await startPeer('home', {}, home.peer.dataDir), home)
  const { stderr } = await again.run('cat /files/video')
  expect(stderr).toContain("only in the vault 'v'")
  expect(stderr).not.toContain(location)
  await eventually('the alert', async () => !(await again.peer.client.node.status({})).health!.ok)
  renameSync(`${location}.away`, location)
  expect(sha256((await again.run('cat /files/video')).bytes)).toBe(sha256(VIDEO))
})

test('a prune keeps a pack with the only copy of a cold file, even if the store returns corrupt data for it', async () => {
  const home = await Home.with({ video: VIDEO })
  await home.cool(1)
  await localBytes(home)
  const pack = home.objects()[0]!
  const original = readFileSync(pack)
  flipByte(pack, MIB)
  expect((await home.run('vault check')).stdout).toContain('/files/video')
  await home.run('vault run')
  await home.run('vault prune --all')
  expect(home.objects()).toContain(pack)
  writeFileSync(pack, original)
  await home.run('vault run')
  await home.ok('vault check')
  expect(sha256((await home.run('cat /files/video')).bytes)).toBe(sha256(VIDEO))
})

test('members read cold files with and without the writer, and a rebuild leaves them in the vault', async () => {
  const peers = await startPeers(3)
  const home = new Home(peers[2]!, { place: await bucketAt(await startPeer('friend')) })
  await home.put({ video: VIDEO })
  await home.add()
  await home.cool(1)
  const reader = new Home(peers[0]!, home)
  const read = async (from: Home) => {
    await eventually('no local copy', async () => (await localBytes(from)) === 0)
    return sha256((await from.run('cat /files/video')).bytes)
  }
  expect(await read(reader)).toBe(sha256(VIDEO))
  await home.ok('vault run')
  await home.peer.node.stop()
  expect(await read(new Home(peers[1]!))).toBe(sha256(VIDEO))

  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${home.place.location}`)
  expect((await next.json('vault status')).coldFiles).toBe(1)
  expect(await read(next)).toBe(sha256(VIDEO))
})

test('a vault with cold files can neither become partial nor move to an unfinished copy', async () => {
  const home = await Home.with({ video: VIDEO })
  await home.cool(1)
  expect((await home.run('vault set v --path /files')).stderr).toContain(
    'for cold files must cover all folders',
  )
  const copy = `${home.place.location}.copy`
  cpSync(home.place.location, copy, {
    recursive: true,
    filter: (path) => path !== home.objects()[0],
  })
  expect((await home.run(`vault set v --location ${copy}`)).stderr).toContain(
    'is an incomplete or older copy',
  )
})

test("after a takeover, the former cluster's cold files that are in no snapshot are kept until a user abandons them", async () => {
  const home = await Home.with({ note: 'text' })
  await home.cool(1)
  await home.ok('vault run')
  await home.put({ video: VIDEO })
  await home.coldFiles(2)
  expect(await localBytes(home)).toBe(0)
  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${home.place.location}`)
  const catalogs = home.objects('catalogs')
  await next.ok('vault take-over v')
  await next.ok('vault run')
  expect(await next.ok('vault prune --all --force --yes')).toContain('kept 1 cold file')
  expect(await next.run('vault prune --abandoned')).toMatchObject({
    stdout: expect.stringMatching(
      /1 cold file from a previous cluster.*\n.*1 cold .* not listed in any snapshot/,
    ),
    stderr: expect.stringContaining('--yes'),
  })
  for (const path of catalogs) rmSync(path, { force: true })
  const checked = await next.run('vault check')
  expect(checked.stdout + checked.stderr).toContain('the list of cold files from before a rebuild')
  expect((await next.run('vault prune --force --yes')).stderr).toContain('may protect cold files')
  expect((await home.run('vault run')).stderr).toContain('another cluster has taken over')
  expect(sha256((await home.run('cat /files/video')).bytes)).toBe(sha256(VIDEO))
  await next.ok('vault prune --abandoned --yes')
  expect(home.storedBytes()).toBeLessThan(VIDEO.length)
  expect(await next.ok('cat /files/note')).toBe('text')
})

test("a prune reports a former cluster's cold file with the last snapshot that lists it", async () => {
  const home = await Home.with({ note: 'text' })
  await home.keepOnlyNewest()
  await home.cool(1)
  await home.ok('vault run')
  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${home.place.location}`)
  await next.ok('vault take-over v')
  expect((await next.run('vault run')).stderr).not.toContain('files that are not on the drive')
  await next.ok('rm /files/note')
  await next.ok('trash empty --all --force')
  await next.ok('vault run')
  expect((await next.run('vault prune --abandoned')).stdout).toContain(
    '/files/note: this version is neither',
  )
})

/** Copies the data directory, lets `work` go on with the original, and then starts the copy. */
async function setBack(first: Home, work: (later: Home) => Promise<void>): Promise<Home> {
  const { dataDir, node } = first.peer
  await node.stop()
  const saved = tempDir()
  cpSync(dataDir, saved, { recursive: true })
  const later = new Home(await startPeer('home', {}, dataDir), first)
  await work(later)
  await later.peer.node.stop()
  return new Home(await startPeer('home', {}, saved), first)
}

test('after a rollback, a warning lists files that only the vault has, until they are restored or abandoned', async () => {
  const first = await Home.with({ note: 'text' }, { flags: '--overflow' })
  await first.cool(1)
  const names = Array.from({ length: 102 }, (_, at) => `new/${100 + at}`)
  const home = await setBack(first, async (later) => {
    await later.put({
      'new/video': VIDEO,
      ...Object.fromEntries(names.map((name) => [name, name])),
    })
    await later.coldFiles(104)
    await later.ok('vault run')
  })
  await home.run('vault run')
  await home.ok('vault check --all')
  const warning = '103 files (/files/new/100, /files/new/101, /files/new/102 and 100 more);'
  const surveys = vi.spyOn(Survey, 'of')
  onTestFinished(() => surveys.mockRestore())
  // A scheduled backup may follow the prune at once, and survey the vault in its own turn.
  const surveysOfPrune = () => surveys.mock.calls.filter(([turn], _, all) => turn === all[0]![0])
  expect((await home.run('vault prune --all')).stderr).toContain(warning)
  expect(surveysOfPrune()).toHaveLength(1)
  expect(await home.ok('status')).toContain('files that are not on the drive')
  const { stdout } = await home.run('vault status')
  expect(stdout).toContain(warning)
  expect(stdout).toContain('files move to v')

  const cwd = tempDir()
  const [, restore, to] = /(vault restore .* --to ([\w-]+))/.exec(stdout)!
  expect((await home.run(restore!, { cwd })).code).toBe(0)
  const rescued = localTree(`${cwd}/${to}`)
  expect(Object.keys(rescued)).toHaveLength(103)
  expect(rescued).toMatchObject({ 'files/new/video': sha256(VIDEO), 'files/new/201': 'new/201' })

  surveys.mockClear()
  const asked = (await home.run('vault prune --abandoned')).stdout
  expect(surveysOfPrune()).toHaveLength(1)
  expect(asked).toMatch(/\/files\/new\/199: this version is neither.*\nv: and 3 more files\n$/)
  expect(asked).not.toMatch(/\/files\/note|not listed in any snapshot/)
  const confirmation = async () => {
    const request = { name: 'v', task: 'prune', abandoned: true } as const
    for await (const { report } of home.peer.client.vaults.runVaultTask(request))
      if (report) return report.confirmation
    return ''
  }
  // The lists are equal, and the files beyond them are not.
  const confirmations = []
  for (const name of ['new/200', 'new/201']) {
    await home.put({ [name]: name }, '/spare')
    confirmations.push(await confirmation())
    await home.ok('rm -r /spare')
    await home.ok('trash empty --all --force')
  }
  expect(confirmations[0]).not.toBe(confirmations[1])

  await home.ok(`put ${cwd}/${to}/files/new/video /files/video`)
  await home.ok('vault run')
  await home.ok('vault prune --abandoned --yes')
  await home.ok('vault status')
  expect((await home.restore()).tree).toEqual({
    'files/note': 'text',
    'files/video': sha256(VIDEO),
  })
})

test('a diverged branch is kept while it has the last complete snapshot, and the prune reports this', async () => {
  const first = await Home.with({ note: 'text' }, { flags: '--path /files' })
  await first.ok('mv /files /moved')
  const home = await setBack(first, async (later) => {
    await later.put({ late: 'only here' })
    await later.ok('vault run')
  })
  expect((await home.run('vault run')).stdout).toContain('is incomplete')
  const { stderr } = await home.run('vault prune --abandoned --yes')
  const [, id] = /the snapshot (\w+) .* is kept until a later one is complete/.exec(stderr) ?? []
  expect((await home.restore(`--snapshot ${id}`)).tree).toEqual({ 'files/late': 'only here' })
})

test('after a rollback, cold files that are in no snapshot are kept, with a warning', async () => {
  const first = await Home.with({ note: 'text' })
  await first.cool(1)
  const home = await setBack(first, async (later) => {
    await later.put({ video: VIDEO })
    await later.coldFiles(2)
  })
  expect((await home.run('vault run')).stderr).toContain('not listed in any snapshot')
  await home.ok('vault check --all')
  await home.ok('vault prune --all')
  expect(home.storedBytes()).toBeGreaterThan(VIDEO.length)
  const { stdout } = await home.run('vault status')
  expect(stdout).toMatch(/1 cold file .* not listed in any snapshot/)
  const cwd = tempDir()
  const [, restore, to] = /(vault restore .* --to ([\w-]+))/.exec(stdout)!
  expect((await home.run(restore!, { cwd })).code).toBe(0)
  expect(Object.values(localTree(`${cwd}/${to}`))).toEqual([sha256(VIDEO)])
  await home.ok('vault prune --abandoned --yes')
  await home.ok('vault status')
  expect(home.storedBytes()).toBeLessThan(VIDEO.length)
})

test('the former cluster can read its cold file after its successor has pruned the rest of the pack', async () => {
  const home = await Home.with({ video: VIDEO, note: 'text' })
  await home.keepOnlyNewest()
  await home.ok('rm /files/note')
  await home.cool(1)
  await home.ok('vault run')
  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${home.place.location}`)
  await next.ok('vault take-over v')
  await next.ok('vault run')
  await next.ok('vault prune --all')
  expect(await localBytes(home)).toBeLessThan(VIDEO.length)
  expect(sha256((await home.run('cat /files/video')).bytes)).toBe(sha256(VIDEO))
})

test('cold files are recovered from a second vault when their own is lost', async () => {
  const home = await Home.with({ video: VIDEO })
  await home.cool(1)
  await home.ok(`vault add second ${folderPlace().location}`)
  await home.ok('vault run')
  expect(await localBytes(home)).toBe(0)
  rmSync(home.place.location, { recursive: true })
  await home.ok('policy set cold --replicas 1')
  await home.coldFiles(0)
  await home.ok('vault rm v')
  await home.ok('vault rm second')
  expect(await driveTree(home.peer.client, '/files')).toEqual({ video: sha256(VIDEO) })
})

test("a vault missing a cold file's lists accepts no more cold files, and a forced prune lists the intact packs", async () => {
  const home = await Home.with({ video: VIDEO })
  await home.cool(1)
  await localBytes(home)
  for (const path of home.objects('packs').slice(1)) rmSync(path)
  await home.run('vault run')
  expect((await home.run('vault prune --force')).stdout).toMatch(/intact data .* 1 whole pack/)
  await home.put({ note: 'text' })
  await eventually('an attempt', async () =>
    (await home.run('vault status')).stdout.includes("can't move more files"),
  )
  expect((await home.json('stat /files/note')).holders).toHaveLength(1)
})
