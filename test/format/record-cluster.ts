/**
 * Makes the fixture of a release: three members, a device with its folder, and a vault. Only
 * `npm run record-format` calls it.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { syncBuiltinESMExports } from 'node:module'
import type { AddressInfo } from 'node:net'
import os from 'node:os'
import { join } from 'node:path'
import { expect, vi } from 'vitest'
import { DAY_MS } from '../../src/base/index.js'
import { cli } from '../cli/support.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { type S3Access, S3Client } from '../support/s3-client.js'
import { cleanUp, eventually } from '../support/temp.js'
import { localTree, type Tree, writeTree } from '../support/trees.js'
import { Home } from '../vault/home.js'

/** The vault, the further disk and the synced folder are known by their absolute paths. */
export const RECORDED_AT = '/tmp/dps-node-fixture'

/** The file `facts.json`: what the owner of the cluster knows. */
export interface ClusterFacts {
  /** All of /files. */
  tree: Tree
  words: string
  password: string
  token: string
  link: string
  s3Key: Omit<S3Access, 'endpoint'>
  /** The path and query of requests to S3, each with a part of its answer. */
  s3Answers: Record<string, string>
  published: string
  /** Commands, each with a part of its output. Absent before 0.4. */
  outputs?: Record<string, string>
}

/** The fixture is opened for years, and nothing in it may expire. */
const CENTURY = '36500d'

/** Returns `count` distinct chunks, which compress to almost nothing in an archive. */
const chunks = (count: number, first: number) =>
  Buffer.concat(Array.from({ length: count }, (_, at) => Buffer.alloc(2 ** 18, first + at)))

export async function onDevice(root: string, command: string): Promise<string> {
  const env = { DPS_PATH: join(root, 'device'), DPS_NETWORK_MDNS: 'false' }
  const { code, stdout, stderr } = await cli(command.split(' '), { env })
  expect(code, `${command}: ${stdout}${stderr}`).toBe(0)
  return stdout
}

export async function recordCluster(to: string): Promise<void> {
  hideThisMachine()
  mkdirSync(RECORDED_AT)
  cleanUp(() => rmSync(RECORDED_AT, { recursive: true }))
  const peers: LocalPeer[] = []
  for (const name of ['a', 'b', 'c']) {
    const dataDir = join(RECORDED_AT, name)
    await cli(['init', '--data-dir', dataDir])
    peers.push(await startPeer(name, {}, dataDir))
  }
  const place = { location: join(RECORDED_AT, 'vault'), env: {} }
  const home = new Home(peers[0]!, { place })
  const { cluster } = home.peer.client
  const { token } = await cluster.invite({ uses: 2 })
  for (const { client } of peers.slice(1)) await client.cluster.join({ token })
  await eventually('three voters', async () => {
    const all = await Promise.all(peers.map(({ client }) => client.cluster.clusterStatus({})))
    return all.every(({ role }) => role === 'voter')
  })
  await home.ok(`trash keep ${CENTURY}`)
  await home.ok(`history retention set --all ${CENTURY}`)
  await home.ok('history key create')
  mkdirSync(join(RECORDED_AT, 'disk'))
  await new Home(peers[1]!).ok(`disk add ${join(RECORDED_AT, 'disk')} --capacity 1G`)

  const facts = {
    ...(await addFiles(home)),
    ...(await addPeople(home)),
    ...(await addBuckets(home)),
    outputs: { ...(await addGrants(home)), ...(await addName(home)) },
  }
  await addDevice(home)
  await home.add('--overflow')
  await home.ok('policy set cold --replicas 1 --cold-after 1s --vault v')
  await home.ok('policy apply /files/cold cold')
  await home.coldFiles(2)
  await home.ok('vault run')
  const { url, token: owners } = home.peer.node.api
  await eventually('all copies are made', async () => {
    const headers = { authorization: `Bearer ${owners}` }
    const summary = await (await fetch(`${url}/admin/summary`, { headers })).text()
    return JSON.parse(summary).under_replicated === 0
  })
  for (const peer of peers) await new Home(peer).ok('gc --all')
  await Promise.all(peers.map(({ node }) => node.stop()))

  const all: ClusterFacts = { ...facts, words: home.words }
  writeTree(RECORDED_AT, { 'facts.json': JSON.stringify(all, undefined, 2) })
  // The ballast only reserves space. With a stamp, the unpacked members would count as restored
  // from a backup.
  const excluded = ['ballast', 'stamp', 'LOG', 'LOG.old'].map((name) => `--exclude=${name}`)
  const owner = ['--owner=0', '--group=0', '--numeric-owner']
  execFileSync('tar', ['-czf', to, ...excluded, ...owner, '-C', RECORDED_AT, '.'])
}

function hideThisMachine(): void {
  const { lo } = os.networkInterfaces()
  const spies = [
    vi.spyOn(os, 'hostname').mockReturnValue('fixture'),
    vi.spyOn(os, 'networkInterfaces').mockReturnValue({ lo }),
  ]
  syncBuiltinESMExports()
  cleanUp(() => {
    for (const spy of spies) spy.mockRestore()
    syncBuiltinESMExports()
  })
}

async function addFiles(home: Home): Promise<Pick<ClusterFacts, 'tree' | 'published'>> {
  const source = join(RECORDED_AT, 'source')
  await home.ok('mkdir -p /files/coded')
  await home.ok('policy apply /files/coded 2+1 --yes')
  writeTree(source, {
    'coded/large': chunks(20, 0),
    'cold/large': chunks(3, 100),
    'cold/small': 'only in the vault',
    'letters/ä.txt': 'first',
    'letters/removed': 'removed',
    'letters/link': '-> ä.txt',
    'letters/empty': '',
    'letters/folder/': '',
    'synced/kept': 'kept',
    'synced/edited': 'before',
    'synced/folder/deleted': 'deleted',
  })
  await home.ok(`put -r ${source}/ /files`)
  // These files arrive together, so they are erasure coded as one bundle.
  writeTree(source, { 'coded/photos/1': chunks(3, 70), 'coded/photos/2': chunks(3, 80) })
  await home.ok(`put -r ${source}/coded/photos /files/coded/photos`)
  writeTree(source, { 'letters/ä.txt': 'second' })
  await home.ok(`put ${source}/letters/ä.txt /files/letters/ä.txt`)
  await home.ok('history seal')
  await home.ok('rm /files/letters/removed')
  rmSync(join(source, 'letters/removed'))
  const tree = localTree(source)
  writeTree(source, { published: 'published', purged: 'purged' })
  const published = (await home.ok(`publish -Q ${source}/published`)).trim()
  await home.ok(`put ${source}/purged /purged`)
  await home.ok('purge /purged --force')
  await home.ok('pin add /files/letters')
  await home.ok('quota set /files 5GB')
  rmSync(source, { recursive: true })
  return { tree, published }
}

async function addPeople(home: Home): Promise<Pick<ClusterFacts, 'password' | 'token' | 'link'>> {
  const { access, namespace, monitor } = home.peer.client
  const [password, paths] = ['the password of the fixture', ['/files/letters']]
  await access.setUser({ name: 'mira', isNew: true, paths, password })
  const { secret: token } = await access.createToken({ label: 'script', paths })
  const { secret: link } = await access.createToken({
    share: 'view',
    paths,
    ttlMs: 36_500 * DAY_MS,
  })
  await namespace.setStars({ paths })
  const server = createServer((_, response) => response.end()).listen(0, '127.0.0.1')
  await once(server, 'listening')
  cleanUp(() => server.close().closeAllConnections())
  const { port } = server.address() as AddressInfo
  await monitor.setAlertChannel({ webhook: `http://127.0.0.1:${port}/alerts` })
  return { password, token, link }
}

/** Adds a permission that has moved with its folder, and one whose folder was replaced. */
async function addGrants(home: Home): Promise<Record<string, string>> {
  const commands = [
    'user add kid --display-name Zoë --path /family --read-path /family/photos --read-path /trip',
    'mv /family/photos /family/pictures',
    'mv /trip /journey',
    'rm -r /journey',
    'mkdir /journey',
    'user set kid --allow-links',
  ]
  for (const command of commands) await home.ok(command)
  const outputs = {
    'user ls': '/family/pictures',
    'user ls --json': '"displayName":"Zoë","suspendedPaths":["/journey"]',
  }
  for (const [command, part] of Object.entries(outputs))
    expect(await home.ok(command)).toContain(part)
  return outputs
}

/** Adds a publication with a name that has moved once. */
async function addName(home: Home): Promise<Record<string, string>> {
  const site = join(RECORDED_AT, 'site')
  for (const text of ['first', 'second']) {
    writeTree(site, { 'index.html': text })
    await home.ok(`publish -r ${site} --as blog`)
  }
  rmSync(site, { recursive: true })
  expect(await home.ok('pin ls')).toContain('blog')
  return { 'pin ls': 'blog' }
}

async function addBuckets({ peer }: Home): Promise<Pick<ClusterFacts, 's3Key' | 's3Answers'>> {
  const { id, secret, endpoint } = await peer.client.s3.createKey({ path: '/' })
  const client = new S3Client({ id, secret, endpoint })
  const send = async (method: string, target: string, body: string | Buffer = '', headers = {}) => {
    const answer = await client.send(method, target, { body, headers })
    expect(answer.status, `${target}: ${answer.text}`).toBe(200)
    return answer
  }
  await send('PUT', '/ledger', '', { 'x-amz-bucket-object-lock-enabled': 'true' })
  const rule = '<ID>old</ID><Filter><Prefix>tmp/</Prefix></Filter><Status>Enabled</Status>'
  const lifecycle = `<Rule>${rule}<Expiration><Days>30</Days></Expiration></Rule>`
  await send(
    'PUT',
    '/ledger?lifecycle',
    `<LifecycleConfiguration>${lifecycle}</LifecycleConfiguration>`,
  )
  const locked = await send('PUT', '/ledger/a', 'locked', {
    'x-amz-object-lock-mode': 'COMPLIANCE',
    'x-amz-object-lock-retain-until-date': '2200-01-01T00:00:00Z',
  })
  const version = `versionId=${locked.headers.get('x-amz-version-id')}`
  await send('PUT', '/ledger/a', 'newest', { 'x-amz-tagging': 'colour=red' })

  const [, upload] = /<UploadId>(.*?)</.exec((await send('POST', '/ledger/parts?uploads')).text)!
  let parts = ''
  for (const [at, body] of [chunks(20, 40), 'the last part'].entries()) {
    const { headers } = await send(
      'PUT',
      `/ledger/parts?partNumber=${at + 1}&uploadId=${upload}`,
      body,
    )
    parts += `<Part><PartNumber>${at + 1}</PartNumber><ETag>${headers.get('etag')}</ETag></Part>`
  }
  const list = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`
  await send('POST', `/ledger/parts?uploadId=${upload}`, list)
  const s3Answers = {
    '/ledger?versioning': 'Enabled',
    '/ledger?object-lock': 'Enabled',
    '/ledger?lifecycle': '<Days>30</Days>',
    '/ledger/a': 'newest',
    '/ledger/a?tagging': '<Value>red</Value>',
    [`/ledger/a?${version}`]: 'locked',
    [`/ledger/a?retention&${version}`]: 'COMPLIANCE',
    '/ledger/parts': 'the last part',
  }
  return { s3Key: { id, secret }, s3Answers }
}

async function addDevice({ peer }: Home): Promise<void> {
  const { code } = await peer.client.devices.inviteDevice({ name: 'laptop', paths: ['/'] })
  const folder = join(RECORDED_AT, 'folder')
  mkdirSync(folder)
  for (const command of [`device join ${code}`, `sync add ${folder} /files/synced`, 'sync run'])
    await onDevice(RECORDED_AT, command)
}
