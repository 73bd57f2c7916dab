// @module-tag full
/** Back up, change, back up, lose the house, restore. */

import { readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { digestOf, parseCid } from '../../src/content/index.js'
import { secretOfWords } from '../../src/metadata/index.js'
import { HistoryKeys } from '../../src/signed-history/index.js'
import { newWords } from '../../src/vault/index.js'
import { jsonLines } from '../cli/support.js'
import { KIB, MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer, startPeers } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { eventually, tempDir } from '../support/temp.js'
import { driveTree, manyFiles } from '../support/trees.js'
import { bucketAt, folderPlace, Home } from './home.js'

test("a friend's dps-node restores files as of a date, and a cluster with its users, rules and history", async () => {
  const place = await bucketAt(await startPeer('friend'))
  const odd = { empty: '', 'void/': '', link: '-> /etc/hosts', ['n'.repeat(255)]: 'long' }
  const home = await Home.with(
    { ...manyFiles(200, 'many/'), ...odd, video: randomBytes(20 * MIB, 1) },
    { place },
  )
  const before = await driveTree(home.peer.client, '')
  const first = await home.json('vault status')
  await eventually(
    'the next second',
    () => Date.now() > Date.parse(String(first.completeAt)) + 1000,
  )
  await home.put({ 'many/7': 'changed', copy: randomBytes(20 * MIB, 1) })
  for (const command of [
    'rm /files/many/8',
    'user add mira',
    'policy set single --replicas 1',
    'policy apply /files/many single',
    'quota set /files 1GB',
    'history retention set --monthly 52w',
  ])
    await home.ok(command)
  expect((await home.json('vault run')).uploadedBytes).toBeLessThan(MIB)
  const after = await driveTree(home.peer.client, '')
  const blocks = await home.ok('history ls --json')
  await home.peer.node.stop()

  expect(await home.restore()).toMatchObject({ code: 0, tree: after })
  expect((await home.restore(`--at ${first.completeAt}`)).tree).toEqual(before)
  expect((await home.restore(`/files/many/7 --snapshot ${first.newestSnapshot}`)).tree).toEqual({
    'files/many/7': 'file 7',
  })

  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${place.location}`)
  expect((await next.json('stat /files/video')).holders).toEqual([next.peer.node.peerId])
  expect(await driveTree(next.peer.client, '')).toEqual(after)
  expect(await next.ok('history ls --json')).toBe(blocks)
  expect((await next.run('history retention set --monthly 0')).stderr).toContain('older snapshot')
  expect(await next.ok('user ls')).toContain('mira')
  expect(await next.ok('quota ls')).toContain('/files')
  expect((await next.json('stat /files/many')).policy).toBe('single')
  expect((await next.peer.client.history.showRetention({})).monthlyMs).toBe(52 * 7 * 86_400_000)
})

test('a rehearsal changes nothing in the vault, and a takeover stops the former cluster', async () => {
  const home = await Home.with({ a: 'one' })
  // More blocks than a snapshot has in itself.
  for (let seals = 0; seals < 66; seals++) await home.peer.client.history.seal({})
  await home.ok('vault run')
  const objects = home.objects()
  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${home.place.location}`)
  expect((await next.run('vault prune')).stderr).toContain('is read-only for this cluster')
  await next.ok('vault check')
  expect(home.objects()).toEqual(objects)

  await home.ok('vault run')
  expect((await next.run('vault take-over v')).stderr).toContain(
    "with changes that this cluster doesn't have",
  )
  await next.ok('vault take-over v --force')
  await next.put({ b: 'two' })
  await next.ok('vault run')
  for (const task of ['run', 'prune'])
    expect((await home.run(`vault ${task}`)).stderr).toContain('another cluster has taken over')
  expect((await home.restore()).tree).toEqual({ 'files/a': 'one', 'files/b': 'two' })

  const stranger = new Home(await startPeer('stranger'), home)
  expect((await stranger.run(`vault take-over v ${home.place.location}`)).stderr).toContain(
    'files of another cluster',
  )
  expect((await stranger.run(`vault add v ${home.place.location}`)).stderr).toContain('already')
})

test('the vault leaks no planted name, text, CID or length, and the node does not store the recovery words', async () => {
  const noise = randomBytes(300 * KIB, 2)
  const home = await Home.with({ 'planted-name': 'planted text', noise })
  const cid = String((await home.json('stat /files/noise')).cid)
  const digest = Buffer.from(digestOf(parseCid(cid)))
  const all = Buffer.concat(
    home.objects().flatMap((path) => [Buffer.from(path), readFileSync(path)]),
  )
  for (const secret of [
    'planted',
    cid,
    digest,
    digest.toString('hex'),
    noise.subarray(0, 16),
    home.peer.node.peerId,
  ])
    expect(all.includes(secret)).toBe(false)
  const other = await Home.with({ x: 'y', noise: randomBytes(290 * KIB + 1, 3) })
  const sizes = (each: Home) => each.objects('packs').map((path) => statSync(path).size)
  expect(sizes(other)).toEqual(sizes(home))
  const entropy = Buffer.from(secretOfWords(home.words)).toString('hex')
  expect(readFileSync(join(home.peer.dataDir, 'history.keys'), 'utf8')).not.toContain(entropy)
})

test('each seal is compressed and backed up automatically, and status, dashboard and metrics show its time', async () => {
  const home = await Home.with({ a: 'one' })
  const text = Buffer.from(
    Array.from({ length: 200_000 }, (_, at) => `line number ${at}\n`).join(''),
  )
  await home.put({ text })
  const { block } = await home.peer.client.history.seal({})
  await eventually(
    'the copy',
    async () => (await home.json('vault status')).completeAt === block!.time,
  )
  expect(home.storedBytes()).toBeLessThan(text.length / 2)
  expect((await home.restore()).tree['files/text']).toBe(sha256(text))
  await home.ok('vault check')
  expect(await home.ok('status')).toMatch(
    /Vault +v: last complete backup .* ago, restore tested .* ago/,
  )
  const { url, token } = home.peer.node.api
  const metrics = await (
    await fetch(`${url}/metrics`, { headers: { authorization: `Bearer ${token}` } })
  ).text()
  expect(metrics).toContain(
    `dps_vault_complete_timestamp_seconds{vault="v"} ${Date.parse(block!.time) / 1000}`,
  )
  for await (const { cluster } of home.peer.client.monitor.watchCluster({})) {
    expect(cluster?.vaults).toMatchObject([{ name: 'v', completeAtMs: Date.parse(block!.time) }])
    break
  }
})

test('a vault for selected folders gets files moved into them, and reports when one of them is gone', async () => {
  const home = await Home.with(
    { 'in/a': 'one', 'out/deep/b': 'two', 'other/large': randomBytes(4 * MIB, 4) },
    { flags: '--path /files/in' },
  )
  await home.ok('mv /files/out /files/in/moved')
  const { snapshot } = await home.json('vault run')
  const tree = { 'files/in/a': 'one', 'files/in/moved/deep/b': 'two' }
  expect((await home.restore()).tree).toEqual(tree)
  expect((await home.restore('/files/other')).stderr).toContain('only covers /files/in')
  expect(home.storedBytes()).toBeLessThan(2 * MIB)

  await home.ok('mv /files/in /files/renamed')
  expect(await home.run('vault run')).toMatchObject({
    code: 3,
    stdout: expect.stringContaining('/files/in: this folder no longer exists'),
  })
  expect((await home.run('vault check')).code).toBe(3)
  expect((await home.restore()).stderr).toContain(`--snapshot ${snapshot}`)
  await home.keepOnlyNewest()
  await home.ok('vault prune --all')
  expect((await home.restore(`--snapshot ${snapshot}`)).tree).toEqual(tree)
  await home.ok('vault set v --no-path --path /files/renamed')
  await home.ok('vault set v --path /files/other')
  await home.ok('vault run')
  const last = await home.restore()
  expect(Object.keys(last.tree)).toHaveLength(3)
  expect(last.stderr).toContain('this snapshot contains only /files/')
})

test('objects in S3 buckets are restored, even if their keys are not valid paths', async () => {
  const home = new Home(await startPeer('home'))
  const s3 = new S3Client(await home.peer.client.s3.createKey({ path: '/' }))
  await home.ok('mkdir s3://photos')
  for (const key of ['a', 'a/b', 'c/d', 'e//f'])
    await s3.send('PUT', `/photos/${key}`, { body: key })
  await home.add()
  expect((await home.restore()).tree).toEqual({
    's3-buckets/photos/a': 'a',
    's3-buckets/photos/a%2Fb': 'a/b',
    's3-buckets/photos/c/d': 'c/d',
    's3-buckets/photos/e%2F%2Ff': 'e//f',
  })
  await home.ok('mkdir /s3-buckets')
  await home.ok('vault run')
  expect((await home.restore()).tree).toMatchObject({ 's3-buckets-2/photos/c/d': 'c/d' })
})

test('a restore neither replaces nor accepts a file with the same size and time', async () => {
  const home = await Home.with({ a: 'one', b: 'two' })
  const to = tempDir()
  await home.restore('', to)
  const path = join(to, 'files/a')
  const { mtime } = statSync(path)
  writeFileSync(path, 'bad')
  utimesSync(path, mtime, mtime)
  const { code, stdout, tree } = await home.restore('--json', to)
  expect([code, tree['files/a']]).toEqual([3, 'bad'])
  expect(jsonLines(stdout).at(-1)).toMatchObject({ resumedFiles: 1, leftOut: 1 })
})

test('invalid recovery words get a specific error, and numbered lines are accepted', async () => {
  const home = await Home.with({ a: 'one' })
  const words = home.words.split(' ')
  const cases = [
    [words.with(6, 'xyzzy').join(' '), 'word 7 is misspelt'],
    [words.slice(1).join(' '), 'expected 24, but found 23'],
    ['abandon '.repeat(24), 'a word is wrong'],
    [newWords(), "don't unlock the vault"],
    ['', 'are required'],
  ] as const
  for (const [given, error] of cases) {
    home.words = given
    expect((await home.restore()).stderr).toContain(error)
  }
  home.words = words.map((word, at) => `${at + 1}. ${word.toUpperCase()}\n`).join('')
  expect((await home.restore()).code).toBe(0)
})

test('a location that would not be a real backup is rejected', async () => {
  const peer = await startPeer('home')
  const home = new Home(peer, { place: await bucketAt(peer) })
  const cases = [
    ['s3://own/vault', 'in this cluster itself'],
    [join(peer.dataDir, 'copy'), 'inside the data directory'],
    [join(tempDir(), 'unmounted/vault'), 'was not found'],
    [`${folderPlace().location} --lock 1d`, 'Object Lock is not available'],
    [`${folderPlace().location} --path /typo`, '/typo'],
    ['https://example.invalid/bucket', 'not a valid vault location'],
  ]
  for (const [place, error] of cases)
    expect((await home.run(`vault add v ${place}`)).stderr).toContain(error)
  expect(await home.ok('vault ls')).toBe('')
})

test('any member can query the writer, and a node that leaves gets no key for new data', async () => {
  const peers = await startPeers(3)
  const home = new Home(peers[1]!)
  await home.put({ a: 'one' })
  await home.add()
  const other = new Home(peers[0]!, home)
  await new Home(peers[2]!).ok('cluster leave --yes')
  await other.put({ b: 'two' })
  const before = home.objects('packs')
  await other.ok('vault run')
  const keys = new HistoryKeys(join(peers[2]!.dataDir, 'history.keys'))
  const isKnown = (path: string) =>
    keys.find(readFileSync(path).subarray(-36, -32).toString('hex')) !== undefined
  expect(home.objects('packs').filter(isKnown).sort()).toEqual(before.sort())
  expect((await home.restore()).tree).toEqual({ 'files/a': 'one', 'files/b': 'two' })
})
