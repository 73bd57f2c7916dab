// @module-tag full
/**
 * Only an admin who was asked can take files out of the past. Commands and S3, with a whole node in
 * this process.
 */

import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { describe, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { type CliOptions, jsonLines, cli as runCli } from '../cli/support.js'
import { volumesOf } from '../store/level-support.js'
import { MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const answering = (text: string): CliOptions => ({
  stdinTty: true,
  stdin: [Buffer.from(`${text}\n`)],
})

async function start() {
  const { node, client, dataDir } = await startPeer('past')
  const cli = (line: string, options?: CliOptions) =>
    runCli(['--data-dir', dataDir, ...line.split(' ')], options)
  const ok = async (line: string, options?: CliOptions) => {
    const result = await cli(line, options)
    expect(result, line).toMatchObject({ code: 0 })
    return result.stdout
  }
  return {
    client,
    dataDir,
    cli,
    ok,
    async put(path: string, text: string) {
      await client.namespace.mkdir({ path: path.replace(/[^/]*$/, ''), parents: true })
      await client.put({ text }, path)
    },
    seal: async () => (await client.history.seal({})).block!.height,
    /** The text of a file in a sealed state, or `gone`. */
    async sealed(path: string, height: number) {
      const restored = await client.history.restoreHistory({ height, path, target: '/probe' })
      if (restored.failed > 0) return 'gone'
      return await ok('cat /probe')
    },
    trash: async () => jsonLines(await ok('trash ls --all --json')).map(({ path }) => path),
    async writer(paths: string[] = []) {
      const { secret: token } = await client.access.createToken({ paths, showPast: true })
      const writer = new ApiClient({ ...node.api, token })
      cleanUp(() => writer.close())
      return writer
    },
    s3: async () => new S3Client(await client.s3.createKey({ path: '/' })),
  }
}

const VERSIONING = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'

test('a destructive command lists what it destroys, and needs confirmation or --force unless nothing is lost', async () => {
  const { cli, ok, put, trash } = await start()
  for (const line of ['trash empty --all', 'trash keep 2d', 'gc --former']) await ok(line)
  for (const path of ['/listed', '/later']) await put(path, path)
  await ok('rm /listed')
  await ok('trash keep 3d')
  for (const line of [
    'trash empty',
    'trash empty --keep-history',
    'trash keep 1s',
    'purge /listed',
  ]) {
    for (const options of [{}, answering('n')]) {
      const { code, stdout, stderr } = await cli(line, options)
      expect([code, stdout + stderr], line).toEqual([1, expect.stringContaining('/listed')])
    }
  }
  expect(await trash()).toEqual(['/listed'])

  async function* lateAnswer() {
    await ok('rm /later')
    yield Buffer.from('y\n')
  }
  await ok('trash empty', { stdinTty: true, stdin: lateAnswer() })
  expect(await trash()).toEqual(['/later'])
})

describe('trash empty', () => {
  test('warns if sealed states would lose a file, and verify lists the files they have lost', async () => {
    const { cli, ok, put, seal, trash, client } = await start()
    await put('/dir/old', 'old')
    await seal()
    await put('/new/file', 'new')
    await ok('rm -r /new')
    expect(await ok('trash empty --force')).toBe('deleted 1 item\n')
    expect(await ok('history retention show')).toContain('has all files in 1 history snapshot')

    await put('/other', 'other')
    await ok('rm -r /dir /other')
    const refused = await cli('trash empty')
    expect(refused.code).toBe(1)
    expect(refused.stderr).toContain('history snapshots will lose 1 file (3 B): /dir/old')
    expect((await cli('trash empty', answering('n'))).code).toBe(1)
    await expect(client.versions.emptyTrash({})).rejects.toMatchObject({
      code: 'FAILED_PRECONDITION',
    })
    expect(await trash()).toEqual(['/other', '/dir'])
    await ok('trash empty --keep-history --force')
    expect(await trash()).toEqual(['/dir'])
    expect(await ok('trash empty', answering('y'))).toBe('deleted 1 item\n')

    const summary = "1 file in 1 of 1 history snapshot can't be restored: 1 deleted"
    // The files of a dropped folder are deleted in the background.
    const isShown = async () => (await ok('history retention show')).includes(summary)
    await eventually('the deleted file is shown', isShown)
    expect(await ok('history verify')).toContain(
      `deleted: /dir/old in block 1\nchecked 1 block: all are intact\n${summary}`,
    )
  })

  test('--force removes nothing from a sealed state that it has not listed', async () => {
    const { ok, put, seal, sealed } = await start()
    await put('/a', 'text')
    const height = await seal()
    await put('/b', 'text')
    for (const line of ['rm /a', 'trash empty --force']) await ok(line)
    expect(await ok('trash empty --force')).toBe('nothing was deleted\n')
    for (const line of ['rm /b', 'trash empty /b --force']) await ok(line)
    expect(await sealed('/a', height)).toBe('text')
  })

  test('counts each sealed file in a dropped folder, even one that has a copy', async () => {
    const { cli, ok, put, seal } = await start()
    for (const path of ['/dir/only', '/dir/copied']) await put(path, path)
    await seal()
    await put('/copy', '/dir/copied')
    await ok('rm -r /dir')
    expect((await cli('trash empty')).stderr).toContain('2 files')
  })

  test('keeps sealed content that a copy shares, even after the copy is removed', async () => {
    const { cli, ok, put, seal, sealed, trash } = await start()
    await put('/a', 'text')
    const height = await seal()
    await put('/b', 'text')
    for (const line of ['rm /a', 'trash empty --force']) await ok(line)
    expect(await trash()).toEqual([])
    expect((await cli('restore /a')).code).toBe(4)
    for (const line of ['rm /b', 'trash empty /b --force']) await ok(line)
    expect(await sealed('/a', height)).toBe('text')
  })
})

describe('undo', () => {
  test.for([
    [['purge /g --force']],
    [['rm /g', 'trash empty --force']],
    [['undo', 'trash empty --force']],
    [['trash keep 0 /dir', 'rm /dir/f']],
    [['trash keep 0 /dir', 'mkdir /dir/new']],
  ])('does nothing after %j, unless given a path', async ([lines]) => {
    const { cli, ok, put } = await start()
    for (const path of ['/dir/f', '/k', '/g']) await put(path, path)
    for (const line of lines!) await ok(line)
    const refused = await cli('undo')
    expect(refused).toMatchObject({ code: 1, stdout: '' })
    expect(refused.stderr).toMatch(/the last change can't be undone.*: dps-node undo \/[gk] /s)
    await put('/later', 'later')
    expect(await ok('undo')).toContain('removed /later')
    expect((await cli('undo')).code).toBe(1)
    const named = await cli('undo /k')
    expect(named.stdout).toContain('removed /k')
    expect(named.stderr).toContain('are in the trash')
  })

  test('destroys no added file after the trash is disabled', async () => {
    const { cli, ok, put } = await start()
    await put('/k', 'text')
    await ok('trash keep 0 --force')
    expect((await cli('undo')).stderr).toContain(
      '/k was not removed because the trash is turned off in its folder',
    )
    expect(await ok('cat /k')).toBe('text')
  })
})

describe('a non-admin user', () => {
  test('empties the trash except for files in sealed states', async () => {
    const { put, seal, sealed, writer, trash } = await start()
    await put('/doc', 'original')
    const height = await seal()
    for (const text of ['scrambled', 'again']) await put('/doc', text)
    const { versions } = await writer()
    const denied = { code: 'PERMISSION_DENIED' }
    await expect(versions.emptyTrash({ all: true, force: true })).rejects.toMatchObject(denied)
    await expect(versions.setUndoWindow({ path: '/', force: true })).rejects.toMatchObject(denied)
    expect(await versions.emptyTrash({ all: true })).toMatchObject({ dropped: 1, mayForce: false })
    expect(await trash()).toEqual(['/doc'])
    expect(await sealed('/doc', height)).toBe('original')
  })

  test('cannot empty the trash or see cluster totals if limited to one folder', async () => {
    const { ok, put, writer, trash } = await start()
    await put('/mira/a', 'text')
    await ok('rm /mira/a')
    const { versions, node } = await writer(['/mira'])
    const { past, space } = await node.status({})
    expect([past, space]).toEqual([undefined, undefined])
    for (const path of ['', '/mira']) {
      await expect(versions.emptyTrash({ path })).rejects.toMatchObject({
        code: 'PERMISSION_DENIED',
        hint: expect.stringContaining('ask an admin or a writer who has access to all folders'),
      })
    }
    expect(await trash()).toEqual(['/mira/a'])
  })

  test('deletes versions through S3, and sealed states keep them', async () => {
    const it = await start()
    const s3 = await it.s3()
    await s3.send('PUT', '/bucket')
    await s3.send('PUT', '/bucket?versioning', { body: VERSIONING })
    const versions: { height: number; target: string }[] = []
    for (const body of ['earlier', 'current']) {
      const { headers } = await s3.send('PUT', '/bucket/k', { body })
      const target = `/bucket/k?versionId=${headers.get('x-amz-version-id')}`
      versions.push({ height: await it.seal(), target })
    }
    for (const { target } of versions) {
      expect((await s3.send('DELETE', target)).status).toBe(204)
      expect((await s3.send('GET', target)).code).toBe('NoSuchVersion')
    }
    expect(await it.trash()).toEqual([])
    expect(await it.sealed('s3://bucket/k', versions[0]!.height)).toBe('earlier')
    expect(await it.sealed('s3://bucket/k', versions[1]!.height)).toBe('current')
    expect((await s3.send('DELETE', '/bucket')).status).toBe(204)
  })

  test('cannot remove data from sealed states via an unversioned folder', async () => {
    const { cli, ok, put, seal, sealed } = await start()
    await ok('mkdir /scratch /.s3-uploads')
    await ok('trash keep 0 /scratch')
    for (const path of ['/file', '/dir/file', '/trashed']) await put(path, path)
    const height = await seal()
    expect((await cli('mv /file /.s3-uploads/file')).stderr).toContain('reserved for S3 uploads')
    for (const line of ['rm /trashed', 'restore /trashed --to /scratch/t', 'rm /scratch/t'])
      await ok(line)
    for (const line of ['mv /file /scratch/f', 'mv /dir /scratch/d', 'rm /scratch/f'])
      await ok(line)
    await ok('rm /scratch/d/file')
    for (const path of ['/file', '/dir/file', '/trashed'])
      expect(await sealed(path, height)).toBe(path)
  })
})

test('no command makes a locked version unreachable through S3', async () => {
  const it = await start()
  const s3 = await it.s3()
  await it.put('/older', 'without a version id')
  await s3.send('PUT', '/other')
  await s3.send('PUT', '/vault', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } })
  const hold = { 'x-amz-object-lock-legal-hold': 'ON' }
  const { headers } = await s3.send('PUT', '/vault/k', { body: 'locked', headers: hold })
  const id = `versionId=${headers.get('x-amz-version-id')}`
  await it.ok('rm s3://vault/k')
  for (const line of [
    'rm s3://vault',
    'rm -r s3://vault',
    'mv s3://vault s3://elsewhere',
    'mv /older s3://vault/k',
    'restore s3://vault/k --to /k',
    'purge s3://vault --force',
  ]) {
    expect((await it.cli(line)).stderr, line).toContain('object lock')
  }
  const { namespace, edit } = it.client
  const replacing = namespace.move({ from: 's3://other', to: 's3://vault', exactly: true })
  await expect(replacing).rejects.toThrow('object lock')
  const forgetting = edit.setUserAttribute({
    path: 's3://vault',
    name: 'user.s3-versions',
    remove: true,
  })
  await expect(forgetting).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
  await it.cli('undo --since 1h')
  await it.ok('trash empty --all --force')
  expect((await s3.send('GET', `/vault/k?${id}`)).text).toBe('locked')

  const body = '<LegalHold><Status>OFF</Status></LegalHold>'
  expect((await s3.send('PUT', `/vault/k?legal-hold&${id}`, { body })).status).toBe(200)
  expect((await s3.send('DELETE', `/vault/k?${id}`)).status).toBe(204)
  expect((await s3.send('DELETE', '/vault')).status).toBe(204)
})

describe('trash keep', () => {
  test('sets the retention for one folder, and asks before 0 removes files from history snapshots', async () => {
    const { cli, ok, put, seal, sealed, trash } = await start()
    for (const path of ['/restic/pack', '/restic/keys/key', '/doc']) await put(path, path)
    const height = await seal()
    await ok('trash keep 30d /restic/keys')
    expect((await cli('trash keep 0 /restic')).stderr).toContain(
      'They currently contain 1 file (12 B): /restic/pack\n',
    )
    expect((await cli('trash keep 0')).stderr).toContain('They currently contain 2 files')
    await ok('trash keep 0 /restic --force')
    expect(await ok('trash keep')).toMatch(
      /^\/ +kept for 1w\n\/restic +not kept\n\/restic\/keys +kept for 30d\n$/,
    )
    expect(await ok('history retention show')).toContain('Not protected   /restic:')

    expect((await cli('rm /restic/pack')).stderr).toBe('')
    await ok('rm /doc')
    // The folder contains one that keeps its files.
    await ok('rm -r /restic')
    expect(await trash()).toEqual(['/restic', '/doc'])
    expect(await sealed('/restic/pack', height)).toBe('gone')
    await ok('restore /restic')
    await ok('trash keep default /restic')
    expect(await ok('trash keep')).not.toContain('not kept')
    expect((await cli('trash keep default')).code).toBe(2)
  })

  test('rejects 0 for a versioned bucket, but not for other buckets', async () => {
    const { cli, ok, s3: connect } = await start()
    const s3 = await connect()
    for (const bucket of ['/kept', '/restic']) await s3.send('PUT', bucket)
    await s3.send('PUT', '/kept?versioning', { body: VERSIONING })
    expect((await cli('trash keep 0 s3://kept')).stderr).toContain('has versioning enabled')
    await ok('trash keep 0 s3://restic')
    expect((await s3.send('PUT', '/restic?versioning', { body: VERSIONING })).status).not.toBe(200)
  })
})

test('history retention set asks before it expires sealed states', async () => {
  const { cli, ok, put, seal } = await start()
  for (const text of ['one', 'two']) {
    await put('/a', text)
    await seal()
  }
  await ok('history retention set --monthly 52w')
  const shorter = 'history retention set --all 0 --hourly 0 --daily 0 --monthly 0'
  expect((await cli(shorter)).stderr).toContain('1 history snapshot will be deleted now')
  await ok(shorter, answering('y'))
})

describe('purge', () => {
  const listed = (stdout: string, event = 'listed') =>
    jsonLines(stdout).flatMap((line) => (line.event === event ? [`${line.kind} ${line.path}`] : []))

  test("keeps other users' files with identical content, and empty files", async () => {
    const { cli, ok, put, seal, sealed } = await start()
    for (const text of ['', 'template', 'private']) await put('/mira/report', text)
    await put('/noor/form', 'template')
    await put('/noor/.gitkeep', '')
    const height = await seal()
    await ok('rm /noor/form')
    const plan = await ok('purge /mira/report --dry-run --json')
    expect(listed(plan)).toEqual(
      ['file', 'version', 'version'].map((kind) => `${kind} /mira/report`),
    )
    expect(listed(plan, 'stays')).toEqual(['removed /noor/form'])
    expect((await cli('purge /mira/report')).stderr).toContain('including 1 in history snapshots')
    expect(await ok('cat /mira/report')).toBe('private')

    await ok('purge /mira/report --force')
    await ok('restore /noor/form')
    expect(await ok('cat /noor/form')).toBe('template')
    await ok('stat /noor/.gitkeep')
    expect(await sealed('/mira/report', height)).toBe('gone')
    expect((await ok('history verify')).match(/^purged on/gm)).toHaveLength(1)
  })

  test('reports that sealed states still show a file whose content another file shares', async () => {
    const { cli, ok, put, seal, sealed } = await start()
    for (const path of ['/boss/s', '/mira/s']) await put(path, 'secret')
    const height = await seal()
    const { stdout, stderr } = await cli('purge /mira/s --force')
    expect(stdout).toContain('purged 1 item, except for data shared with other files')
    expect(stderr).toContain('can still be viewed and restored from history snapshots')
    expect(await sealed('/mira/s', height)).toBe('secret')
    expect(await ok(`purge ${/dps-node purge (\S+)/.exec(stderr)![1]} --force`)).toContain(
      'permanently',
    )
    expect(await sealed('/mira/s', height)).toBe('gone')
  })

  test('finds versions from before a rename, editor backups, and files in removed folders', async () => {
    const { cli, ok, put, trash } = await start()
    await put('/draft', 'another file')
    await ok('rm /draft')
    for (const text of ['one', 'two']) await put('/draft', text)
    for (const line of ['mv /draft /final', 'mv /final /final~']) await ok(line)
    await put('/final', 'three')
    await ok('rm /final~')
    expect(listed(await ok('purge /final --force --json'))).toEqual([
      'file /final',
      'removed /final~',
      'version /draft',
    ])
    expect(await trash()).toEqual(['/draft'])

    for (const path of ['/s/secret', '/s/deep/other']) await put(path, path)
    await ok('rm -r /s')
    expect(listed(await ok('purge /s/secret --force --json'))).toEqual(['removed /s/secret'])
    expect(listed(await ok('purge /s --force --json'))).toEqual([
      'removed /s/deep/other',
      'removed /s',
    ])
    expect(await trash()).toEqual(['/draft'])
    expect((await cli('purge /s')).code).toBe(4)
  })

  test('destroys nothing that was not listed', async () => {
    const { cli, ok, put, client } = await start()
    await put('/dir/a', 'a')
    const { planId } = await client.history.purge({ path: '/dir', dryRun: true })
    await put('/dir/b', 'b')
    await expect(client.history.purge({ path: '/dir', planId })).rejects.toMatchObject({
      code: 'ABORTED',
    })
    expect((await cli('purge /dir')).code).toBe(1)
    expect((await cli('purge /dir/a', answering('n'))).code).toBe(1)
    expect(await ok('cat /dir/a')).toBe('a')
  })
})

describe('the last copies of files', () => {
  const slowly = { timeoutMs: 90_000 }
  const drain = async (events: AsyncIterable<unknown>) => {
    for await (const _ of events);
  }
  const read = async ({ client }: LocalPeer, path: string) =>
    Buffer.concat(await Readable.from((await client.downloadPath(path)).body).toArray())
  const cliOn = ({ dataDir }: LocalPeer, words: string) =>
    runCli(['--data-dir', dataDir, ...words.split(' ')])
  const isHeldBy = async ({ client }: LocalPeer, path: string) => {
    const { peerId } = await client.node.id({})
    return (await client.namespace.statPath({ path })).holders.includes(peerId)
  }

  test('cluster remove lists them and asks for confirmation, and a cached copy is saved', async () => {
    const [reader, holder, other] = (await startPeers(3)) as [LocalPeer, LocalPeer, LocalPeer]
    await holder.client.durability.applyPolicy({ path: '/', policy: '1-copies', force: true })
    const [old, film] = [randomBytes(MIB, 1), randomBytes(MIB, 2)]
    for (const bytes of [old, film]) await holder.client.put(bytes, '/film')
    expect(await isHeldBy(holder, '/film')).toBe(true)
    await read(reader, '/film')

    const remove = (...more: string[]) =>
      runCli(['--data-dir', reader.dataDir, 'cluster', 'remove', 'n1', ...more])
    const named = 'unreadable without n1: /film\nunreadable without n1: /film (earlier version)\n'
    const refused = await remove()
    expect(refused.code).toBe(1)
    expect(refused.stdout.replace(/^revoke invitation .*\n/, '')).toBe(named)
    await expect(reader.client.cluster.remove({ peer: 'n1' })).rejects.toThrow('/film')
    // A running holder could hand the file over while it leaves.
    await holder.node.stop()
    expect((await remove('--force')).code).toBe(0)
    await drain(reader.client.content.collect({ all: true }))
    // The leader may have planned the new copy on the other node. Then the reader passes it on.
    const isSaved = async () => (await isHeldBy(reader, '/film')) || isHeldBy(other, '/film')
    await eventually('a member holds the file', isSaved)
    expect((await read(other, '/film')).equals(film)).toBe(true)
  })

  test('put --policy asks before files that the drive already has lose a copy', async () => {
    const [first] = (await startPeers(2)) as [LocalPeer]
    const folder = tempDir()
    writeFileSync(join(folder, 'b'), 'b')
    const put = (more: string) => cliOn(first, `put -r ${folder} /d --policy ${more}`)
    const policy = async () => (await first.client.namespace.statPath({ path: '/d/b' })).policy
    await put('default')
    expect((await put('1-copies')).stderr).toMatch(/removes copies of 1 file .*: \/d\/b\n.*--yes/)
    expect(await policy()).toBe('default')
    expect([(await put('1-copies --yes')).code, await policy()]).toEqual([0, '1-copies'])
  })

  test('cluster remove and leave ask before files lose a copy', async () => {
    const [first, second] = (await startPeers(2)) as [LocalPeer, LocalPeer]
    await first.client.put(randomBytes(10, 1), '/a')
    const refusal = { code: 1, stderr: expect.stringMatching(/no redundancy: \/a\b.*\n.*--yes/) }
    expect(await cliOn(first, 'cluster remove n1')).toMatchObject(refusal)
    expect(await cliOn(second, 'cluster leave')).toMatchObject(refusal)
    expect((await cliOn(second, 'cluster leave --yes')).code).toBe(0)
  })

  test('repair ls lists a lost bucket object by its S3 name, and give-up removes it', async () => {
    const [other, holder] = (await startPeers(2)) as [LocalPeer, LocalPeer]
    await holder.client.durability.applyPolicy({ path: '/', policy: '1-copies' })
    const s3 = new S3Client(await holder.client.s3.createKey({ path: '/' }))
    await s3.send('PUT', '/bucket')
    await s3.send('PUT', '/bucket/a/key', { body: 'only here' })
    const cli = (...words: string[]) => runCli(['--data-dir', other.dataDir, ...words])
    expect((await cli('cluster', 'remove', 'n1', '--force')).code).toBe(0)
    await holder.node.stop()

    const listed = jsonLines((await cli('repair', 'ls', '--json')).stdout)
    expect(listed).toMatchObject([{ state: 'lost', path: 's3://bucket/a/key' }])
    expect(await cli('repair', 'give-up', '--force')).toMatchObject({ code: 0 })
    expect((await cli('repair', 'ls')).code).toBe(0)
  })

  test('files that were given up are only a warning while their holder is offline', async () => {
    const peers = await startPeers(3, {
      'cluster.suspect_after': 2000,
      'cluster.offline_after': 4000,
    })
    const [other, , holder] = peers as [LocalPeer, LocalPeer, LocalPeer]
    const cli = (line: string) => runCli(['--data-dir', other.dataDir, ...line.split(' ')])
    const exits = (line: string, code: number) =>
      eventually(`${line} exits with ${code}`, async () => (await cli(line)).code === code, slowly)
    await holder.client.durability.applyPolicy({ path: '/', policy: '1-copies', force: true })
    for (const path of ['/x', '/y']) await holder.client.put({ text: path }, path)
    await holder.node.stop()
    await exits('repair ls', 3)
    await exits('repair give-up /x --unavailable --force', 0)
    expect((await cli('status')).code).toBe(3)
    await exits('repair give-up --unavailable --force', 0)
    await exits('status', 0)
    const { stdout, stderr } = await cli('status')
    expect(stdout + stderr).toContain("Some deleted files or earlier versions can't be read")
    await exits('restore /y', 0)
    expect((await cli('status')).code).toBe(3)
  })

  test('an emptied disk: the history reports removed files as lost, and a re-uploaded file is not lost', async () => {
    const [other, , holder] = (await startPeers(3)) as [LocalPeer, LocalPeer, LocalPeer]
    const cli = (line: string) => runCli(['--data-dir', other.dataDir, ...line.split(' ')])
    const put = ({ client }: LocalPeer, path: string) => client.put({ text: path }, path)
    await holder.client.durability.applyPolicy({ path: '/', policy: '1-copies', force: true })
    for (const path of ['/removed', '/again']) await put(holder, path)
    await holder.client.history.seal({})
    await holder.client.namespace.removePath({ path: '/removed' })
    await holder.node.stop()
    for (const name of ['chunks', 'index'])
      rmSync(join(holder.dataDir, 'disk', name), { recursive: true })
    const emptied = await startPeer('n2', {}, holder.dataDir)
    const isListed = async () => (await cli('repair ls')).stdout.startsWith('lost')
    await eventually('the loss is known', isListed, slowly)
    await put(emptied, '/again')
    await eventually('the file is back', async () => (await cli('status')).code === 0, slowly)

    const verified = await cli('history verify')
    expect(verified.code).toBe(3)
    expect(verified.stdout.match(/^lost: \S+/gm)).toEqual(['lost: /removed'])
    const { stdout, stderr } = await cli('status')
    expect(stdout + stderr).toContain("Some deleted files or earlier versions can't be read")
  })

  test('after cluster recover, a full copy released by erasure coding is not collected', async () => {
    const peers = await startPeers(3)
    const [survivor, ...lost] = peers as [LocalPeer, ...LocalPeer[]]
    const { client } = survivor
    const film = randomBytes(4 * MIB, 1)
    await client.put(film, '/film')
    await client.durability.applyPolicy({ path: '/', policy: '2+1', force: true })
    const placedMib = async () =>
      (await client.durability.listNodes({})).nodes.map(({ placedBytes }) => placedBytes / MIB)
    await eventually(
      'only slices are placed',
      async () => Math.max(...(await placedMib())) < 3,
      slowly,
    )
    for (const { node } of lost) await node.stop()
    await eventually(
      'it is recovered',
      () => client.cluster.recover({ force: true }).catch(() => undefined),
      slowly,
    )
    await drain(client.content.collect({ all: true }))
    expect((await read(survivor, '/film')).equals(film)).toBe(true)
    await eventually(
      'the survivor holds a whole copy',
      async () => (await client.durability.repairStatus({})).failuresTolerated === 0,
    )
    await drain(client.content.collect({ all: true }))
    expect((await read(survivor, '/film')).equals(film)).toBe(true)
  })
})

test("a purged file is erased from the store's files, and get from a sealed state reports this", async () => {
  const { cli, ok, put, seal, dataDir } = await start()
  const secret = randomBytes(64, 1).toString('hex')
  await put('/dir/secret', secret)
  await put('/dir/other', 'stays')
  const height = await seal()
  // A file that vanishes meanwhile may have a successor that is not listed.
  const hasSecret = async () =>
    volumesOf(join(dataDir, 'disk')).some((volume) =>
      readdirSync(volume).some((name) => readFileSync(join(volume, name)).includes(secret)),
    )
  expect(await hasSecret()).toBe(true)
  await ok('purge /dir/secret --force')
  await eventually('the bytes are gone', async () => !(await hasSecret().catch(() => true)))
  expect(await ok('cat /dir/other')).toBe('stays')
  const purged = expect.stringContaining('/dir/secret was purged on')
  const get = (path: string) => cli(`get ${path} --at ${height} -o ${join(tempDir(), 'out')}`)
  expect(await get('/dir/secret')).toMatchObject({ code: 4, stderr: purged })
  expect(await get('/dir')).toMatchObject({ code: 3, stderr: purged })
})

test('undoing a move out of a folder with longer retention restores one file', async () => {
  const { ok, put } = await start()
  await put('/long/a', 'text')
  for (const line of ['trash keep 90d /long', 'mv /long/a /out', 'undo']) await ok(line)
  expect(jsonLines(await ok('ls / --json')).map(({ path }) => path)).toEqual(['/long'])
  expect(await ok('cat /long/a')).toBe('text')
})

test.skipIf(process.platform === 'win32')(
  'a repeated put creates no past versions, and reports what is unchanged',
  async () => {
    const { ok, trash } = await start()
    const folder = join(tempDir(), 'docs')
    mkdirSync(folder)
    writeFileSync(join(folder, 'a'), 'text')
    symlinkSync('a', join(folder, 'link'))
    await ok(`put -r ${folder} /docs`)
    writeFileSync(join(folder, 'b'), 'new')
    const lines = (await ok(`put -r ${folder} /docs`)).split('\n')
    expect(
      lines.flatMap((line) => /^(\w+) (\/docs\/\w+)$/.exec(line)?.slice(1).join(' ') ?? []).sort(),
    ).toEqual(['added /docs/b', 'unchanged /docs/a', 'unchanged /docs/link'])
    expect(await trash()).toEqual([])
  },
)

test.skipIf(process.platform === 'win32')(
  'a put of identical content reports what it changes, and undo reverts a mode change',
  async () => {
    const { cli, ok, client } = await start()
    const file = join(tempDir(), 'a')
    const mode = async () => (await client.namespace.statPath({ path: '/a' })).entry!.mode & 0o777
    for (const text of ['one', 'two']) {
      writeFileSync(file, text)
      chmodSync(file, 0o644)
      await ok(`put ${file} /a`)
    }
    chmodSync(file, 0o600)
    expect(await ok(`put ${file} /a`)).toContain('added /a')
    expect(await mode()).toBe(0o600)
    await ok('undo')
    expect([await ok('cat /a'), await mode()]).toEqual(['two', 0o644])

    chmodSync(file, 0o644)
    expect(await ok(`put ${file} /a`)).toContain('unchanged /a')
    utimesSync(file, 1000, 1000)
    for (const more of ['', ' --policy 1-copies']) {
      expect(await cli(`put ${file} /a${more}`)).toMatchObject({
        stdout: expect.stringContaining('updated /a'),
        stderr: expect.stringContaining('undo skips such updates'),
      })
    }
  },
)
