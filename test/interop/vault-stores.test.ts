// @module-tag full
/** Vaults in the S3 servers of other projects. `.ci/install s3-servers` installs them. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { DAY_MS, forEachConcurrently } from '../../src/base/index.js'
import type { StoredVersion } from '../../src/vault/stores/store.js'
import {
  describeTree,
  MIB,
  randomBytes,
  sha256,
  writeOddFolder,
  writeRandomFile,
} from '../support/data.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { S3Client, valuesOf } from '../support/s3-client.js'
import {
  hasServer,
  type S3Server,
  startGarage,
  startMinio,
  startSeaweedfs,
} from '../support/s3-servers.js'
import { eventually, tempDir } from '../support/temp.js'
import { backUp, keepSnapshotsFor, prune, TestVault, VAULT } from '../support/vault-commands.js'

const SERVERS = [
  { name: 'MinIO', command: 'minio', start: startMinio, hasLock: true, hasQuota: true },
  { name: 'Garage', command: 'garage', start: startGarage, hasLock: false, hasQuota: true },
  { name: 'SeaweedFS', command: 'weed', start: startSeaweedfs, hasLock: true, hasQuota: false },
]

for (const { name, command, start, hasLock, hasQuota } of SERVERS) {
  describe.skipIf(!hasServer(command))(name, () => {
    let server: S3Server
    beforeAll(async () => {
      server = await start()
    })

    test('snapshots are restored and the cluster is rebuilt after all nodes are lost', () =>
      wholeStory(server))
    test('a listing of more than 1000 objects is complete', () => longListing(server, false))
    if (hasQuota)
      test('backups to a full bucket fail until it has free space', () => fullBucket(server))
    if (hasLock) {
      test('a listing of more than 1000 versions is complete', () => longListing(server, true))
      test("an attacker with the credentials can't destroy a locked vault", () => breakIn(server))
      test('a lock delays prune and purge, and is renewed only for needed objects', () =>
        longLock(server))
      test('locks are renewed automatically, and retired objects are deleted when their locks expire', () =>
        shortLock(server))
    }
    test('--lock is rejected for a bucket without Object Lock', () => noLock(server, hasLock))
  })
}

async function wholeStory(server: S3Server): Promise<void> {
  const node = await spawnNode()
  const folder = join(tempDir(), 'docs')
  await writeOddFolder(folder, 60, 1)
  await writeRandomFile(join(folder, 'large'), 18 * MIB, 2)
  await node.ok(['put', '-r', folder, '/docs'])
  await node.ok(['put', '-', '/docs/scratch'], { input: randomBytes(8 * MIB, 3) })
  const vault = await new TestVault('s3://story/our home+é', server).addTo(node)
  await backUp(node)

  await node.ok(['rm', '/docs/scratch'])
  const earlier = { ...(await backUp(node)), tree: await describeTree(folder) }
  const pruned = await dropOldSnapshots(node)
  expect(pruned.freedBytes).toBeGreaterThan(7 * MIB)
  expect(pruned.uploadedBytes, 'a pack was rewritten').toBeGreaterThan(MIB)

  await keepSnapshotsFor(node, '1d')
  await writeRandomFile(join(folder, 'large'), 19 * MIB, 2)
  await writeRandomFile(join(folder, 'new'), 1000, 4)
  await node.ok(['put', '-r', folder, '/docs'])
  const newest = { ...(await backUp(node)), tree: await describeTree(folder) }
  expect(newest.uploadedBytes).toBeLessThan(3 * MIB)
  expect(await prune(node)).toMatchObject({ droppedSnapshots: 0 })
  expect((await node.ok(['vault', 'check', '--all'])).stdout).toContain('no damage found')

  await node.kill()
  rmSync(node.dataDir, { recursive: true })
  expect(await vault.restored('docs')).toEqual(newest.tree)
  expect(await vault.restored('docs', earlier.snapshot)).toEqual(earlier.tree)

  const rebuilt = await spawnNode()
  await rebuilt.ok(['vault', 'rebuild', vault.location], vault.secrets)
  // Without the vault, the bytes can only come from the new node.
  await rebuilt.ok(['vault', 'rm', VAULT])
  const out = join(tempDir(), 'out')
  await rebuilt.ok(['get', '/docs', '-o', out])
  expect(await describeTree(out)).toEqual(newest.tree)
}

async function longListing(server: S3Server, isLocked: boolean): Promise<void> {
  const store = await new TestVault(
    `s3://${isLocked ? 'versions' : 'objects'}/home`,
    server,
  ).openStore()
  await store.create({ isLocked })
  // With three versions of each name, the first page ends within a name.
  const versions = isLocked ? 3 : 1
  const hashes = Array.from({ length: 1050 / versions }, (_, n) => sha256(Buffer.from(`${n}`)))
  const written: StoredVersion[] = []
  await forEachConcurrently(8, hashes, async (hash) => {
    const name = `packs/${hash.slice(0, 2)}/${hash}`
    for (let sizeBytes = 1; sizeBytes <= versions; sizeBytes++) {
      const bytes = Buffer.alloc(sizeBytes)
      written.push(await store.put({ name, pieces: [bytes], sizeBytes, sha256: sha256(bytes) }, {}))
    }
  })
  // The sort is stable, so this also compares the order of versions.
  const rowsOf = (all: StoredVersion[]) =>
    all
      .sort((a, b) => a.name.localeCompare(b.name))
      .map(({ name, sizeBytes }) => `${name} ${sizeBytes}`)
  const listed = await store.list('packs/', {})
  expect(listed.length).toBe(written.length)
  expect(rowsOf(listed)).toEqual(rowsOf(written))
}

async function fullBucket(server: S3Server): Promise<void> {
  const { node, vault, tree } = await backedUp(server, 'full')
  await server.setQuota!('full', 2 * MIB)
  await node.ok(['put', '-', '/docs/large'], { input: randomBytes(15 * MIB, 1) })
  expect(await node.run(['vault', 'run'])).toMatchObject({
    stdout: '',
    stderr: expect.stringContaining('s3://full is full'),
  })
  expect(await node.run(['vault', 'status'])).toMatchObject({
    code: 3,
    stdout: expect.stringContaining('is full'),
  })
  expect(await vault.restored('docs')).toEqual(tree)

  await server.setQuota!('full', 100 * MIB)
  await backUp(node)
  await node.ok(['vault', 'status'])
}

async function breakIn(server: S3Server): Promise<void> {
  const { node, vault, store, tree } = await backedUp(server, 'attacked', '--lock', '1d')
  await node.kill()
  const s3 = new S3Client(server)
  const headers = { 'x-amz-bypass-governance-retention': 'true' }
  const originals = await store.list('', {})
  for (const { name, versionId, sizeBytes } of originals) {
    const target = `/attacked/${name}`
    const answers = [
      await s3.send('DELETE', target),
      await s3.send('PUT', target, { body: randomBytes(sizeBytes, 1) }),
      await s3.send('DELETE', `${target}?versionId=${versionId}`, { headers }),
    ]
    // Pointers have no lock, and a restore needs none.
    expect(
      answers.map(({ status }) => status < 300),
      name,
    ).toEqual([true, true, name.startsWith('latest/')])
  }
  expect(await vault.restored('docs')).toEqual(tree)

  for (const { name } of originals) await s3.send('DELETE', `/attacked/${name}`)
  expect(valuesOf(await s3.send('GET', '/attacked?list-type=2'), 'Key')).toEqual([])
  expect(await vault.restored('docs')).toEqual(tree)
}

async function longLock(server: S3Server): Promise<void> {
  const { node, store } = await backedUp(server, 'long', '--lock', '1d')
  const retired = largestOf(await store.list('packs/', {}))
  const retiredUntilMs = await lockEndOf(server, 'long', retired)
  const { stdout, stderr } = await node.ok(['purge', '/docs/file', '--force'])
  expect(stdout + stderr).toContain(
    `the vault ${VAULT} keeps the data until its Object Lock expires`,
  )
  await node.ok(['put', '-', '/docs/needed'], { input: randomBytes(2 * MIB, 2) })
  await backUp(node)
  expect((await node.ok(['vault', 'prune'])).stdout).toContain('Object Lock keeps the rest until')

  // A longer lock makes the renewal due at once.
  await node.ok(['vault', 'set', VAULT, '--lock', '3d'])
  const { snapshot } = await backUp(node)
  const all = await store.list('', {})
  const needed = [
    largestOf(all),
    ...all.filter(({ name }) => name.startsWith('keys/') || name.includes(snapshot)),
  ]
  expect(needed).toHaveLength(3)
  for (const object of needed)
    expect(await lockEndOf(server, 'long', object), object.name).toBeGreaterThan(
      Date.now() + 3 * DAY_MS,
    )
  expect(await lockEndOf(server, 'long', retired)).toBe(retiredUntilMs)
}

async function shortLock(server: S3Server): Promise<void> {
  const { node, store } = await backedUp(server, 'short', '--lock', '4s')
  const retired = largestOf(await store.list('packs/', {}))
  await node.ok(['put', '-', '/docs/file'], { input: randomBytes(2 * MIB, 2) })
  await backUp(node)
  await dropOldSnapshots(node)
  const needed = largestOf(await store.list('packs/', {}))
  const untilMs = await lockEndOf(server, 'short', needed)
  await eventually(
    'a renewed lock',
    async () => (await lockEndOf(server, 'short', needed)) > untilMs,
  )
  await eventually(
    'a prune that no lock delays',
    async () => (await prune(node)).lockedUntil === null,
    { everyMs: 500 },
  )
  expect(await store.list('packs/', {})).not.toContainEqual(retired)
  expect(await store.list('snapshots/', {})).toHaveLength(1)
  await node.ok(['vault', 'check', '--all'])
}

/** @param hasLock true if the server would give a new bucket Object Lock */
async function noLock(server: S3Server, hasLock: boolean): Promise<void> {
  const node = await spawnNode()
  const vault = new TestVault('s3://plain', server)
  if (hasLock) await (await vault.openStore()).create({ isLocked: false })
  const refusal = {
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(/can't be locked.*Object Lock/s),
  }
  expect(
    await node.run(['vault', 'add', VAULT, vault.location, '--lock', '1d'], vault.secrets),
  ).toMatchObject(refusal)
  // The refusal has left nothing in the way.
  await vault.addTo(node)
  expect(await node.run(['vault', 'set', VAULT, '--lock', '1d'])).toMatchObject(refusal)
}

/** A new node whose only file, `/docs/file` of 1 MiB, is in a new vault. */
async function backedUp(server: S3Server, bucket: string, ...flags: string[]) {
  const node = await spawnNode()
  const folder = tempDir()
  await writeRandomFile(join(folder, 'file'), MIB, 0)
  await node.ok(['put', '-r', folder, '/docs'])
  const vault = await new TestVault(`s3://${bucket}`, server).addTo(node, ...flags)
  await backUp(node)
  return { node, vault, store: await vault.openStore(), tree: await describeTree(folder) }
}

/** Prunes until only the newest snapshot is left. Returns the sums of the reports. */
async function dropOldSnapshots(node: TestNode) {
  const sums = { freedBytes: 0, uploadedBytes: 0 }
  await keepSnapshotsFor(node, '1s')
  await eventually('only one snapshot is left', async () => {
    const { freedBytes, uploadedBytes } = await prune(node)
    sums.freedBytes += freedBytes
    sums.uploadedBytes += uploadedBytes
    return JSON.parse((await node.ok(['vault', 'ls', '--json'])).stdout).snapshots === 1
  })
  return sums
}

function largestOf(objects: StoredVersion[]): StoredVersion {
  return objects.reduce((a, b) => (b.sizeBytes > a.sizeBytes ? b : a))
}

async function lockEndOf(
  server: S3Server,
  bucket: string,
  { name, versionId }: StoredVersion,
): Promise<number> {
  const answer = await new S3Client(server).send(
    'GET',
    `/${bucket}/${name}?retention=&versionId=${versionId}`,
  )
  expect(answer.text).toContain('COMPLIANCE')
  return Date.parse(/>([^<]+)<\/RetainUntilDate>/.exec(answer.text)![1]!)
}
