// @module-tag full
/**
 * What a sync client needs, and what follows a file through renames. With whole nodes in this
 * process.
 */
import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { jsonLines, cli as runCli } from '../cli/support.js'
import { MIB, randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

async function start() {
  const { node, client, dataDir } = await startPeer('ids')
  const ok = async (line: string) => {
    const result = await runCli(['--data-dir', dataDir, ...line.split(' ')])
    expect(result, line).toMatchObject({ code: 0 })
    return result.stdout
  }
  return {
    client,
    dataDir,
    ok,
    json: async (line: string) => jsonLines(await ok(`${line} --json`)),
    stat: async (path: string) => (await client.namespace.statPath({ path })).entry!,
    async put(path: string, ...texts: (string | Uint8Array)[]) {
      await client.namespace.mkdir({ path: path.replace(/[^/]*$/, ''), parents: true })
      for (const text of texts) await client.put(Buffer.from(text), path)
    },
    async writer(...paths: string[]) {
      const { secret: token } = await client.access.createToken({ paths, showPast: true })
      const writer = new ApiClient({ ...node.api, token })
      cleanUp(() => writer.close())
      return writer
    },
  }
}

const sizes = (versions: Record<string, unknown>[]) => versions.map(({ sizeBytes }) => sizeBytes)

test('versions and the trash follow a file, even when an editor replaces it with another one', async () => {
  const { ok, json, put, stat } = await start()
  await put('/d/a', '1', '22')
  await put('/d/tmp', '333')
  for (const line of ['mv /d/tmp /d/a', 'mv /d/a /b']) await ok(line)
  await put('/d/a', 'another', 'and another')
  expect(await json('versions /b')).toMatchObject([
    { path: '/b', formerPath: '/d/a', sizeBytes: 2 },
    { path: '/b', formerPath: '/d/a', sizeBytes: 1 },
  ])
  expect(sizes(await json('versions /d/a'))).toEqual([7])

  await ok('restore /b')
  expect([await ok('cat /b'), await ok('cat /d/a')]).toEqual(['22', 'and another'])
  const { id } = await stat('/b')
  for (const line of ['mv /b /d/c', 'rm /d/c', 'mv /d /e']) await ok(line)
  expect(sizes(await json('versions /e/c'))).toEqual([2, 3, 1])
  expect(await json('trash ls')).toMatchObject([{ path: '/e/c', id }])
  await ok('restore /e/c')
  expect((await stat('/e/c')).id).toBe(id)

  await ok('purge /e/c --force')
  expect(await json('trash ls --all')).toMatchObject([{ path: '/e/a', sizeBytes: 7 }])
})

test('purge keeps the versions of a file that was moved away from the path', async () => {
  const { ok, json, put } = await start()
  await put('/a', '1', '22')
  await ok('mv /a /b')
  await put('/a', '333')
  await ok('purge /a --force')
  expect(sizes(await json('versions /b'))).toEqual([1])
})

test("a moved file doesn't expose versions from its old location, or take them from users who had access", async () => {
  const { ok, put, writer, client } = await start()
  await put('/hers/a', 'secret', 'harmless')
  const height = (await client.history.seal({})).block!.height
  for (const line of ['mkdir /his', 'mv /hers/a /his/a']) await ok(line)
  const [she, he] = [await writer('/hers'), await writer('/his')]
  const [{ number } = { number: 0 }] = (await client.versions.listVersions({ path: '/his/a' }))
    .versions
  expect(number).toBeGreaterThan(0)
  expect((await he.versions.listVersions({ path: '/his/a' })).versions).toEqual([])
  expect(await collect(he.versions.listTrash({ all: true }))).toEqual([])
  await expect(he.versions.restore({ path: '/his/a', number })).rejects.toMatchObject({
    code: 'NOT_FOUND',
  })
  const [then] = await collect(she.namespace.listPath({ path: '/hers', at: height }))
  expect(then!.entries).toMatchObject([{ path: '/hers/a', currentPath: '' }])
  await she.versions.restore({ path: '/hers/a', number })
  expect([await ok('cat /hers/a'), await ok('cat /his/a')]).toEqual(['secret', 'harmless'])
})

test('the history tracks a moved file', async () => {
  const { ok, put, client } = await start()
  const seal = async () => (await client.history.seal({})).block!.height
  for (const name of ['a', 'b', 'c']) await put(`/d/${name}`, name)
  const before = await seal()
  for (const line of ['mv /d/a /x', 'mv /d/b /d/y', 'rm /d/c']) await ok(line)
  const [then] = await collect(client.namespace.listPath({ path: '/d', at: before }))
  expect(then!.entries.map(({ currentPath }) => currentPath)).toEqual(['/x', '/d/y', ''])
  await put('/x', 'changed')
  await put('/d/a', 'new')
  const pages = await collect(client.history.diffBlocks({ before, after: await seal() }))
  const changes = pages.flatMap((page) => page.changes)
  expect(changes.map(({ kind, from, path }) => `${kind} ${from} ${path}`)).toEqual([
    'moved /d/a /x',
    'changed  /x',
    'added  /d/a',
    'removed  /d/c',
    'moved /d/b /d/y',
  ])
  await ok('mv /d /e')
  const pathsOf = async (path: string) =>
    (await client.history.findInHistory({ path })).found.map((found) => found.path)
  expect([await pathsOf('/x'), await pathsOf('/e/a')]).toEqual([
    ['/d/a', '/x'],
    ['/d/a', '/d/a'],
  ])
})

test('listings include the SHA-256 of files, however they were written', async () => {
  const { ok, json, put, client } = await start()
  const [small, large] = [randomBytes(100, 1), randomBytes(MIB, 2)]
  await put('/bucket/put', large)
  await client.edit.saveFiles({
    client: 'c'.repeat(16),
    saved: [{ path: '/bucket/saved', data: small }],
  })
  await new S3Client(await client.s3.createKey({ path: '/' })).send('PUT', '/bucket/s3', {
    body: small,
  })
  await client.namespace.copy({ from: '/bucket/put', to: '/bucket/copy' })
  await ok(`put ${(await json('stat /bucket/put'))[0]!.cid} /bucket/named`)
  const hashOf = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex')
  const listed = (await json('ls /bucket')).map(({ sha256 }) => sha256)
  expect(listed).toEqual([large, large, large, small, small].map(hashOf))
})

test('a listing can omit unchanged entries', async () => {
  const { put, stat, client } = await start()
  for (const path of ['/a/1', '/b/deep/1', '/c/1', '/d/1']) await put(path, 'old')
  const { version: changedSince } = await stat('/')
  for (const path of ['/b/deep/1', '/d/2']) await put(path, 'new')
  const changed = async (path: string, limit = 0) =>
    (await collect(client.namespace.listPath({ path, changedSince, limit })))
      .flatMap(({ entries }) => entries)
      .map((entry) => entry.path)
  expect([await changed('/'), await changed('/', 1), await changed('/d')]).toEqual([
    ['/b', '/d'],
    ['/b'],
    ['/d/2'],
  ])
})

test("every write is rejected if the entry's version differs from the expected one", async () => {
  const { ok, put, stat, client } = await start()
  await put('/f', 'one')
  const { version, cid } = await stat('/f')
  await put('/f', 'two')
  await put('/other', 'other')
  const { namespace, edit, versions, durability, history } = client
  const folder = { path: '/d', version: (await namespace.mkdir({ path: '/d' })).version }
  const top = { path: '/', version: (await stat('/')).version }
  const { height } = (await history.seal({})).block!
  for (const { path } of [folder, top]) await namespace.setAttributes({ path, mode: 0o700 })
  const at = { path: '/f', version }
  const source = { from: '/f', to: '/g', versionFrom: version }
  const target = { from: '/other', to: '/f', versionTo: version }
  const name = 'c'.repeat(16)
  const writes = [
    () => namespace.copy(source),
    () => namespace.copy(target),
    () => namespace.putContent({ ...at, cid }),
    () => namespace.setExpiry({ ...at, ttlMs: 1000 }),
    () => versions.restore(at),
    () => durability.applyPolicy({ ...at, policy: 'default' }),
    () => edit.openWrite({ ...at, client: name }),
    () => edit.saveFiles({ client: name, saved: [{ ...at, data: Uint8Array.of(1) }] }),
    () => edit.renamePath(source),
    () => edit.renamePath(target),
    () => edit.unlinkPath(at),
    () => edit.setUserAttribute({ ...at, name: 'user.a' }),
    () => namespace.setQuota({ ...folder, limitBytes: 1 }),
    () => versions.setUndoWindow({ ...folder, windowMs: 1 }),
    () => versions.setUndoWindow({ ...top, windowMs: 1 }),
    ...[at, folder, top].map((each) => () => history.restoreHistory({ ...each, height })),
  ]
  const before = await stat('/')
  for (const write of writes)
    await expect(write(), String(write)).rejects.toMatchObject({ code: 'ABORTED' })
  expect(await stat('/')).toEqual(before)

  const open = { path: '/f', client: name, version: (await stat('/f')).version }
  const [{ handle }, late] = [await edit.openWrite(open), await edit.openWrite(open)]
  const write = (handle: number, text: string) =>
    edit.writeFile({ handle, ranges: [{ offset: 0, data: Buffer.from(text) }] })
  await write(late.handle, 'XX')
  for (const text of ['a', 'b']) {
    await write(handle, text)
    await edit.syncFile({ handle })
  }
  await expect(edit.syncFile({ handle: late.handle })).rejects.toMatchObject({ code: 'ABORTED' })
  await expect(write(late.handle, 'X')).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  for (const each of [handle, late.handle]) await edit.closeFile({ handle: each })
  expect(await ok('cat /f')).toBe('bwo')
})

test('commands change an entry only if its version matches --if-version', async () => {
  const { ok, put, stat, client, dataDir } = await start()
  const local = join(tempDir(), 'local')
  writeFileSync(local, 'local')
  await put('/d/f', 'one', 'two')
  const { height } = (await client.history.seal({})).block!
  const lines = [
    ['/d/f', `put ${local} /d/f --if-version`],
    ['/d/f', `put ${(await stat('/d/f')).cid} /d/f --if-version`],
    ['/d/f', 'expire /d/f 1d --if-version'],
    ['/d/f', 'policy apply /d/f 1-copies --if-version'],
    ['/d/f', 'restore /d/f --if-version'],
    ['/d', `history restore ${height} /d --if-version`],
    ['/d', 'quota set /d 1GB --if-version'],
    ['/d', 'quota rm /d --if-version'],
    ['/d', 'trash keep 1d /d --if-version'],
    ['/d/f', 'mv /other /d/f --if-target-version'],
    ['/d/f', 'mv /d/f /d/g --if-version'],
    ['/d', 'rm -r /d --if-version'],
  ] as const
  await put('/other', 'other')
  for (const [path, line] of lines) {
    const stale = await runCli(['--data-dir', dataDir, ...line.split(' '), '1', '--json'])
    expect(stale.stdout + stale.stderr, line).toContain('ABORTED')
    await ok(`${line} ${(await stat(path)).version}`)
  }
  await ok(`put ${local} /new --if-version 0`)
  await ok(`history restore ${height} /d/f --if-version 0`)
  expect(await ok('cat /d/f')).toBe('two')
})

test('a client that was offline gets the changes from another member, even after that member restarts', async () => {
  const [first, other] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const { namespace } = first.client
  for (const path of ['/same/a', '/old/a', '/gone/a'])
    await namespace.mkdir({ path, parents: true })
  const { clusterId } = await first.client.cluster.clusterStatus({})
  const seen = (await namespace.statPath({ path: '/' })).entry!.version
  const { id } = (await namespace.statPath({ path: '/old/a' })).entry!
  await namespace.move({ from: '/old/a', to: '/gone/b' })
  const firstPage = async ({ client }: LocalPeer, index: number) => {
    for await (const page of client.namespace.followChanges({ since: { clusterId, index } }))
      return page
    throw new Error('the feed has ended')
  }
  const changes = [{ kind: 'moved', from: '/old/a', path: '/gone/b' }]
  expect(await firstPage(other, seen)).toMatchObject({ isReset: false, changes })
  // As if the cluster had been set back to a backup.
  expect(await firstPage(other, seen + 1e6)).toMatchObject({ isReset: true })

  await other.node.stop()
  const { client } = await startPeer('n1', {}, other.dataDir)
  const changed = async (path: string) => {
    const pages = await collect(client.namespace.listPath({ path, changedSince: seen }))
    return pages.flatMap(({ entries }) => entries)
  }
  await eventually('there is a quorum again', () => changed('/').catch(() => undefined))
  expect(await changed('/')).toMatchObject([
    { path: '/gone', entries: 2 },
    { path: '/old', entries: 0 },
  ])
  expect(await changed('/gone')).toMatchObject([{ path: '/gone/b', id }])
})

test('a reader that has seen the last change continues after a restart, without a reset', async () => {
  const { node, client, dataDir } = await startPeer('ids')
  const { version: index } = await client.namespace.mkdir({ path: '/seen' })
  const { clusterId } = await client.cluster.clusterStatus({})
  await client.versions.setUndoWindow({ windowMs: 1000 })
  await node.stop()
  const { namespace } = (await startPeer('ids', {}, dataDir)).client
  await namespace.mkdir({ path: '/new' })
  const pages = namespace.followChanges({ since: { clusterId, index } })[Symbol.asyncIterator]()
  expect((await pages.next()).value).toMatchObject({ isReset: false, changes: [{ path: '/new' }] })
  await pages.return?.(undefined)
})

test('an object restored from the history keeps its metadata and hash', async () => {
  const { ok, stat, client } = await start()
  const s3 = new S3Client(await client.s3.createKey({ path: '/' }))
  await ok('mkdir /bucket')
  await s3.send('PUT', '/bucket/a', { body: 'text', headers: { 'x-amz-meta-kind': 'letter' } })
  const { sha256 } = await stat('/bucket/a')
  const { height } = (await client.history.seal({})).block!
  await ok('rm /bucket/a')
  await client.history.restoreHistory({ height, path: '/bucket' })
  expect((await s3.send('HEAD', '/bucket/a')).headers.get('x-amz-meta-kind')).toBe('letter')
  expect(await stat('/bucket/a')).toMatchObject({ sha256 })
})
