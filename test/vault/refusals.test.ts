// @module-tag full
/**
 * Stores that refuse, drop or hide objects. None of that is damage, and nothing is deleted or sent
 * again for it.
 */
import { renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { sealedBytes } from '../../src/vault/format/envelope.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { Home } from './home.js'
import { Provider, type StoreRequest, s3Error } from './provider.js'

const LARGE = randomBytes(2 * MIB, 1)
const BOTH = { 'files/small': 'fine', 'files/large': sha256(LARGE) }
const CAP = s3Error(403, 'AccessDenied', 'the cap is exceeded')
const ARCHIVED = s3Error(403, 'InvalidObjectState', 'it is archived')

const isLarge = ({ sizeBytes }: StoreRequest) => sizeBytes > MIB
const readsLarge = (request: StoreRequest) => request.method === 'GET' && isLarge(request)

/** Each file has a pack and a snapshot of its own. */
async function backedUp() {
  const provider = await Provider.start()
  const home = await Home.with({ small: 'fine' }, provider)
  await home.put({ large: LARGE })
  await home.ok('vault run')
  return { provider, home }
}

/** Runs all tasks, the last one as destructively as possible. */
async function expectAway(home: Home, provider: Provider, words: string): Promise<void> {
  const before = provider.passed.length
  for (const task of ['check', 'run', 'prune --all --force --abandoned --yes']) {
    const { stderr } = await home.run(`vault ${task}`)
    expect(stderr, task).toContain(words)
    expect(stderr, task).not.toMatch(/damaged|--force/)
  }
  expect((await home.run('vault status')).stdout).toContain(words)
  const harms = (each: StoreRequest) =>
    each.method === 'DELETE' || (each.method === 'PUT' && isLarge(each))
  expect(provider.passed.slice(before).filter(harms)).toEqual([])
  provider.behave()
  await home.ok('vault check --all')
  await home.ok('vault status')
}

test("a vault that denies reads is reported as offline with its provider's message, and a forced prune deletes nothing", async () => {
  const { provider, home } = await backedUp()
  const cases: [string, Provider['answer']][] = [
    ['the cap is exceeded', ({ method }) => method === 'GET' && CAP],
    ['the cap is exceeded', (request) => readsLarge(request) && CAP],
    ['it is archived', (request) => readsLarge(request) && ARCHIVED],
    ['it is archived', ({ method, name }) => method === 'GET' && /^snap/.test(name) && ARCHIVED],
    ['no key', (request) => readsLarge(request) && s3Error(400, 'KMS.DisabledException', 'no key')],
    ['the requested range', (request) => readsLarge(request) && [200, '<html>log in</html>']],
  ]
  for (const [words, answer] of cases) {
    provider.answer = answer
    await expectAway(home, provider, words)
  }
  provider.answer = (request) => readsLarge(request) && CAP
  provider.omits = (name) => name === provider.passed.find(isLarge)!.name
  await expectAway(home, provider, 'the cap is exceeded')
  expect((await home.restore()).tree).toEqual(BOTH)
})

test('listings that omit objects lose nothing, even on a member without an index, and a restore finds them', async () => {
  let { provider, home } = await backedUp()
  const { dataDir } = home.peer
  for (const folder of ['packs', 'snapshots', 'catalogs', 'keys']) {
    await home.peer.node.stop()
    rmSync(join(dataDir, 'vaults'), { recursive: true })
    provider.omits = (name) => name.startsWith(folder)
    home = new Home(await startPeer('home', {}, dataDir), home)
    expect((await home.restore()).tree, folder).toEqual(BOTH)
    await expectAway(home, provider, 'returned an incomplete listing')
  }
})

test('a restore skips a denied pack and reports why, and aborts if everything is denied', async () => {
  const { provider, home } = await backedUp()
  provider.answer = (request) => readsLarge(request) && ARCHIVED
  expect(await home.restore()).toMatchObject({
    code: 3,
    stdout: expect.stringMatching(/\/files\/large: .*it is archived/),
    tree: { 'files/small': 'fine' },
  })
  let isCapped = false
  provider.answer = (request) => {
    isCapped ||= readsLarge(request)
    return isCapped && request.method === 'GET' && CAP
  }
  expect((await home.restore()).stderr).toMatch(/^error: .*the cap is exceeded/m)
})

test('a store that drops a write gets no complete snapshot', async () => {
  const provider = await Provider.start()
  const home = await Home.with({ small: 'fine' }, provider)
  const { newestSnapshot } = await home.json('vault status')
  provider.answer = (request) => request.method === 'PUT' && isLarge(request) && [200, '']
  await home.put({ large: LARGE })
  expect((await home.run('vault run')).stderr).toContain("but it can't be read back")
  expect(await home.json('vault status')).toMatchObject({ newestSnapshot })
})

test('a new vault and its first backup are read back, even if the listed version "null" is rejected', async () => {
  const provider = await Provider.start()
  const home = new Home(await startPeer('home'), provider)
  await home.put({ small: 'fine', large: LARGE })
  // Only a restore names the versions of a listing.
  provider.answer = ({ method, query }) => method === 'GET' && query.has('versionId') && CAP
  const add = `vault add v ${provider.place.location}`
  expect((await home.run(add)).stderr).toContain('the cap is exceeded')
  provider.answer = (request) => readsLarge(request) && request.query.has('versionId') && CAP
  home.words = await home.ok(add)
  expect((await home.run('vault run')).stderr).toContain('the cap is exceeded')
  expect((await home.json('vault status')).completeAt).toBeNull()

  // As versitygw 1.8.0 does without versioning.
  provider.answer = ({ query }) => query.has('versionId') && s3Error(400, 'InvalidArgument', 'no')
  await home.ok('vault run')
  await home.ok('vault prune')
  expect((await home.restore()).tree).toEqual(BOTH)
})

test("another vault's disk in the same location causes no pack damage", async () => {
  const [home, other] = [await Home.with({ large: LARGE }), await Home.with({})]
  await home.cool(1)
  await home.ok('gc')
  await home.ok('vault run')
  await other.peer.node.stop()
  const { location } = home.place
  renameSync(location, `${location}.away`)
  renameSync(other.place.location, location)
  expect((await home.run('vault prune --force --yes')).stderr).toContain('the vault is not at')
  expect((await home.run('cat /files/large')).stderr).toContain('is currently unreachable')
  rmSync(location, { recursive: true })
  renameSync(`${location}.away`, location)
  await home.ok('vault run')
})

test('foreign objects that the store denies access to block neither backup nor restore', async () => {
  const { provider, home } = await backedUp()
  const {
    AWS_ACCESS_KEY_ID: id = '',
    AWS_SECRET_ACCESS_KEY: secret = '',
    AWS_ENDPOINT_URL: endpoint = '',
  } = provider.place.env
  const hash = '0'.repeat(64)
  const plant = (folder: string, sizeBytes = sealedBytes({ parts: 1 })) =>
    new S3Client({ id, secret, endpoint }).send('PUT', `/friends/home/${folder}/${hash}`, {
      body: 'x'.repeat(sizeBytes),
    })
  provider.answer = ({ method, name }) => method === 'GET' && name.endsWith(hash) && ARCHIVED
  await plant('packs/00')
  await plant('catalogs')
  await home.put({ late: 'new' })
  expect((await home.run('vault run')).stderr).toContain('it is archived')
  await plant('snapshots')
  await plant('keys', 200)
  expect(await home.restore()).toMatchObject({ code: 3, tree: { ...BOTH, 'files/late': 'new' } })
})

test('one denied pack does not block the recall of other cold files', async () => {
  const provider = await Provider.start()
  const home = await Home.with({ first: randomBytes(5 * MIB, 2) }, provider)
  await home.put({ second: 'fine' })
  await home.cool(2)
  await home.ok('gc')
  provider.answer = (request) => readsLarge(request) && ARCHIVED
  await home.ok('policy set cold --replicas 1')
  await home.coldFiles(1)
  expect((await home.json('stat /files/second')).holders).toHaveLength(1)
})

test('a store that denies uploads because it is full can be pruned', async () => {
  const { provider, home } = await backedUp()
  await home.ok('rm /files/large')
  await home.keepOnlyNewest()
  await home.ok('vault run')
  provider.answer = ({ method }) => method === 'PUT' && CAP
  expect((await home.json('vault prune')).freedBytes).toBeGreaterThan(LARGE.length)
})

test('a prune of a full vault proceeds pack by pack, or reports how much free space it needs', async () => {
  const provider = await Provider.start()
  const home = await Home.with({ small: 'fine' }, provider)
  const kept = { a: randomBytes(0.75 * MIB, 2), b: randomBytes(0.5 * MIB, 3) }
  for (const [name, bytes] of Object.entries(kept)) {
    await home.put({ [name]: bytes, [`${name}-gone`]: randomBytes(MIB, bytes.length) })
    await home.ok('vault run')
    await home.ok(`rm /files/${name}-gone`)
  }
  await home.keepOnlyNewest()
  await home.ok('vault run')
  const takeUpTo = (bytesMax: number) => {
    provider.answer = ({ method, sizeBytes }) =>
      method === 'PUT' && sizeBytes > bytesMax && s3Error(400, 'QuotaExceeded', 'no free space')
  }
  takeUpTo(0.25 * MIB)
  const { stderr } = await home.run('vault prune')
  expect(stderr).toMatch(/is full.* needs about 1\.[56] MiB of free space/)
  expect(stderr).not.toContain('vault prune')
  takeUpTo(MIB)
  expect((await home.json('vault prune')).freedBytes).toBeGreaterThan(1.5 * MIB)
  expect((await home.restore()).tree).toEqual({
    'files/small': 'fine',
    'files/a': sha256(kept.a),
    'files/b': sha256(kept.b),
  })
})

test("a catalog that arrives out of order is not mistaken for a former cluster's", async () => {
  const provider = await Provider.start()
  const home = await Home.with({ small: 'fine' }, provider)
  await home.cool(1)
  let late: string | undefined
  provider.omits = (name) => name === late
  provider.answer = ({ method, name }) => {
    if (method === 'PUT' && name.startsWith('catalogs/')) late ??= name
    return method === 'GET' && name === late && s3Error(404, 'NoSuchKey', 'not yet')
  }
  await home.ok('mkdir /new')
  await home.run('vault run')
  await home.ok('vault run')
  provider.behave()
  await home.ok('vault prune')
  expect(provider.passed).toContainEqual(expect.objectContaining({ method: 'DELETE', name: late }))
})

test.for([
  { when: 'while the node runs', restarts: false },
  { when: 'before a restart', restarts: true },
])('a backup replaces a catalog that was archived $when', async ({ restarts }) => {
  let { provider, home } = await backedUp()
  const catalogs = provider.passed.map(({ name }) => name).filter((name) => /^catalogs/.test(name))
  const isArchived = (name: string) =>
    catalogs.includes(name) &&
    !provider.passed.some((each) => each.name === name && each.method === 'DELETE')
  provider.answer = ({ method, name }) => method === 'GET' && isArchived(name) && ARCHIVED
  if (restarts) {
    await home.peer.node.stop()
    home = new Home(await startPeer('home', {}, home.peer.dataDir), home)
  }
  await home.put({ late: 'new' })
  for (const task of ['run', 'prune', 'check --all', 'status']) await home.ok(`vault ${task}`)
  expect((await home.restore()).tree).toEqual({ ...BOTH, 'files/late': 'new' })
})
