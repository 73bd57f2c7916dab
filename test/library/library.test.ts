/** The package's public API, against a peer in this process. */

import { once } from 'node:events'
import {
  cpSync,
  createReadStream,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { createServer as createHttpServer } from 'node:http'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { pathToFileURL } from 'node:url'
import { beforeAll, expect, test, vi } from 'vitest'
import { FORMAT } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { outcomeOf } from '../../src/client/transfers.js'
import {
  connect,
  type DriveChange,
  type EmbeddedPeer,
  startPeer,
  type TransferProgress,
  type UploadSource,
} from '../../src/index.js'
import { joinCluster } from '../../src/paired-device/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { bounded, cleanUp, tempDir } from '../support/temp.js'

const settings = { 'network.listen': ['/ip4/127.0.0.1/tcp/0'], 'network.mdns': false }
const TEXT = 'grüße'
const BYTES = Buffer.from(TEXT)
const LARGE = Buffer.from(randomBytes(3 * MIB + 1, 1))
let dataDir: string
let peer: EmbeddedPeer

beforeAll(async () => {
  dataDir = mkdtempSync(join(tmpdir(), 'dps-library-'))
  peer = await startPeer({ dataDir, settings })
  return async () => {
    await peer.close()
    rmSync(dataDir, { recursive: true })
  }
})

function localFile(bytes: Uint8Array = BYTES): string {
  const path = join(tempDir(), 'local.txt')
  writeFileSync(path, bytes, { mode: 0o600 })
  return path
}

const refused = (call: PromiseLike<unknown>, code: string) =>
  expect(call).rejects.toMatchObject({ name: 'DpsError', code })

test.each<[string, () => UploadSource]>([
  ['a Buffer', () => BYTES],
  ['a view of a part', () => new DataView(Uint8Array.from([0, ...BYTES, 0]).buffer, 1, 7)],
  ['an ArrayBuffer', () => Uint8Array.from(BYTES).buffer],
  ['a Blob', () => new Blob([TEXT])],
  ['a text', () => ({ text: TEXT })],
  ['a stream of Node.js', () => createReadStream(localFile())],
  ['a stream that flows', () => Readable.from([BYTES]).on('data', () => {})],
  ['a stream of strings', () => Readable.from(['grü', 'ße'])],
  ['a web stream', () => new Blob([TEXT]).stream()],
  ['a list of pieces', () => [BYTES.subarray(0, 3), BYTES.subarray(3)]],
  [
    'a generator that reuses its buffer',
    function* () {
      const buffer = new Uint8Array(1)
      for (const byte of BYTES) yield buffer.fill(byte)
    },
  ],
  ['a path', () => ({ path: localFile() })],
  ['a file URL', () => ({ path: pathToFileURL(localFile()) })],
])('library: put and publish store %s when they are awaited', async (what, source) => {
  const stored = await peer.put(source(), `/${what}`)
  const { entry } = await peer.namespace.statPath({ path: `/${what}` })
  expect(stored).toMatchObject({ cid: entry!.cid, version: entry!.version, sizeBytes: 7 })
  expect(await peer.read(`/${what}`)).toEqual(BYTES)
  const { cid } = await peer.publish(source())
  expect(cid).toBe(stored.cid)
  expect(await peer.read(cid)).toEqual(BYTES)
})

test('library: an invalid source is rejected, and the existing file is kept', async () => {
  await peer.put(BYTES, '/kept')
  const [used, usedWeb] = [Readable.from([BYTES]), new Blob([TEXT]).stream()]
  const usedIterator = [BYTES].values()
  await Promise.all([used, usedWeb, usedIterator].map((source) => peer.publish(source)))
  const cut = new Readable({
    read: () => void cut.destroy(Object.assign(new Error('aborted'), { code: 'ECONNRESET' })),
  })
  await expect(peer.put(cut, '/kept')).rejects.toMatchObject({ message: 'aborted' })
  const begun = new Readable({ read: () => {} }).on('data', () => {})
  begun.push(BYTES)
  await new Promise((resolve) => begun.once('data', resolve))
  begun.pause().push(BYTES)
  begun.push(null)
  // @ts-expect-error It could be a text or a path.
  await refused(peer.put('photo.jpg', '/kept'), 'INVALID_ARGUMENT')
  for (const wrong of [undefined, 5, {}, [1], used, usedWeb, usedIterator, cut, begun])
    await refused(peer.put(wrong as never, '/kept'), 'INVALID_ARGUMENT')
  const missing = join(tempDir(), 'missing')
  await refused(peer.put({ path: missing }, '/kept'), 'NOT_FOUND')
  await refused(peer.put(createReadStream(missing), '/kept'), 'NOT_FOUND')
  await refused(peer.put({ text: '' }, '/kept', { version: 0 }), 'ALREADY_EXISTS')
  const signal = AbortSignal.abort('enough')
  await expect(peer.put({ text: '' }, '/kept', { signal })).rejects.toBe('enough')
  await expect(peer.read('/kept', { signal })).rejects.toBe('enough')
  expect(await peer.read('/kept')).toEqual(BYTES)
})

test('library: a local file keeps its name and time, and a folder its entries', async () => {
  const folder = join(tempDir(), 'album')
  mkdirSync(join(folder, 'inner'), { recursive: true })
  writeFileSync(join(folder, 'inner', 'a b'), BYTES)
  const link = join(tempDir(), 'link')
  symlinkSync(folder, link, 'junction')
  expect(await peer.put({ path: link }, '/album')).toMatchObject({ path: '/album', files: 1 })
  expect(await peer.read('/album/inner/a b')).toEqual(BYTES)
  expect(await peer.put({ path: link }, '/')).toMatchObject({ path: '/link', files: 1 })
  const { cid } = await peer.publish({ path: folder })
  expect(await peer.read(`${cid}/inner/a b`)).toEqual(BYTES)
  await refused(peer.read('/album'), 'FAILED_PRECONDITION')

  const file = localFile()
  const { path } = await peer.put({ path: file }, '/album/')
  const { entry } = await peer.namespace.statPath({ path })
  const { mtimeNs } = statSync(file, { bigint: true })
  expect(entry).toMatchObject({ path: '/album/local.txt', mtimeNs })
  if (process.platform !== 'win32') expect(entry!.mode).toBe(0o600)
})

test('library: storing a folder fails if a file changed while it was being read', async () => {
  const outcome = (code: string) => {
    const events = [
      { event: { case: 'notice', value: { code, message: 'a', path: 'a' } } },
      { event: { case: 'summary', value: { sizeBytes: 1, failed: 0 } } },
    ]
    return outcomeOf(Readable.from(events), {}, undefined)
  }
  await outcome('SKIPPED')
  await refused(outcome('CHANGED'), 'FAILED_PRECONDITION')
})

test('library: transfers report their progress up to the last byte', async () => {
  const target = join(tempDir(), 'saved')
  for (const transfer of [
    (options: object) => peer.put(LARGE, '/large', options),
    (options: object) => peer.publish({ path: localFile(LARGE) }, options),
    (options: object) => peer.read('/large', options),
    (options: object) => peer.save('/large', target, options),
  ]) {
    const seen: TransferProgress[] = []
    await transfer({ onProgress: (progress: TransferProgress) => seen.push(progress) })
    expect(seen.at(-1)).toEqual({ doneBytes: LARGE.length, totalBytes: LARGE.length })
    expect(seen.filter(({ totalBytes }) => totalBytes !== LARGE.length)).toEqual([])
  }
  expect(readFileSync(target).equals(LARGE)).toBe(true)
  const range = await peer.readStream('/large', { offset: MIB, length: 3 })
  expect(Buffer.concat(await range.toArray())).toEqual(LARGE.subarray(MIB, MIB + 3))
  expect(await peer.read('/large', { length: 0 })).toHaveLength(0)
  await refused(peer.read('/missing', { length: 0 }), 'NOT_FOUND')
  for (const wrong of [{ offset: -1 }, { offset: 0.5 }, { length: Number.NaN }])
    await refused(peer.read('/large', wrong), 'INVALID_ARGUMENT')
})

test('library: save replaces a file only with force, and only with a complete file', async () => {
  await peer.put(LARGE, '/new')
  const target = localFile()
  await refused(peer.save('/new', target), 'ALREADY_EXISTS')
  await refused(peer.save('/missing', target, { force: true }), 'NOT_FOUND')
  const controller = new AbortController()
  const options = {
    force: true,
    signal: controller.signal,
    onProgress: () => controller.abort('enough'),
  }
  await expect(peer.save('/new', target, options)).rejects.toBe('enough')
  expect(readFileSync(target)).toEqual(BYTES)
  await peer.save('/new', target, { force: true })
  expect(readFileSync(target).equals(LARGE)).toBe(true)
  if (process.platform !== 'win32') expect(statSync(target).mode & 0o777).toBe(0o600)
  expect(readdirSync(join(target, '..'))).toEqual(['local.txt'])
})

test('library: awaiting a streaming method runs it, or reports that it never ends', async () => {
  const { cid } = await peer.publish({ text: 'to be pinned' }, { noPin: true })
  const isPinned = async () => JSON.stringify(await peer.content.pinList({})).includes(cid)
  expect(await isPinned()).toBe(false)
  await peer.content.pinAdd({ cid })
  expect(await isPinned()).toBe(true)
  await peer.putParts(Readable.from([BYTES]), '/parts', { draft: '', sizeBytes: BYTES.length })
  expect(await peer.read('/parts')).toEqual(BYTES)
  await refused(peer.namespace.listPath({ path: '/missing' }), 'NOT_FOUND')
  const { namespace, monitor, access } = peer
  for (const call of [namespace.followChanges({}), monitor.watchCluster({}), access.webLogin({})])
    await refused(call, 'INVALID_ARGUMENT')
})

test('library: every method of every service can be awaited', () => {
  const services = Object.values(peer).filter((value) => typeof value === 'object')
  const methods = services.flatMap((service) => Object.entries<CallableFunction>(service))
  expect(methods.length).toBeGreaterThan(100)
  for (const [name, method] of methods) {
    const call = method({}, { signal: AbortSignal.abort() })
    expect(call.then, name).toBeTypeOf('function')
    call.catch(() => {})
  }
})

async function first(changes: AsyncIterable<DriveChange>): Promise<DriveChange> {
  for await (const change of changes) return change
  throw new Error('the changes ended')
}

test('library: changes start at the await, and resume from a position', async () => {
  const changes = await peer.changes()
  await peer.put(BYTES, '/followed')
  const added = await first(changes)
  expect(added).toMatchObject({ kind: 'added', path: '/followed' })
  await peer.namespace.removePath({ path: '/followed' })
  expect(await first(peer.changes({ since: changes.since }))).toMatchObject({ kind: 'added' })
  expect(await first(peer.changes({ since: added.position }))).toMatchObject({ kind: 'removed' })
  expect(await first(peer.changes({ since: 'other:1' }))).toMatchObject({ kind: 'reset' })
  const wrong = peer.changes({ since: 'yesterday' })
  // Meanwhile nobody handles its error.
  await peer.node.id({})
  await refused(first(wrong), 'INVALID_ARGUMENT')
})

test('library: changes resume after a restart, but start with a reset after a restore', {
  tags: 'slow',
}, async () => {
  const [original, backup] = [tempDir(), tempDir()]
  const start = async (dataDir: string, ...folders: string[]) => {
    const peer = await startPeer({ dataDir, settings })
    cleanUp(() => peer.close())
    for (const name of folders) await peer.namespace.mkdir({ path: `/${name}` })
    return peer
  }
  const closeAtPosition = async (peer: EmbeddedPeer) => {
    const { since } = await peer.changes()
    await peer.close()
    return { since }
  }
  await (await start(original, 'kept')).close()
  // The epoch of this position begins after the last change of a file.
  const idle = await start(original)
  await idle.versions.setUndoWindow({ windowMs: 1000 })
  const before = await closeAtPosition(idle)
  cpSync(original, backup, { recursive: true })

  const restarted = await start(original, 'lost')
  expect(await first(restarted.changes(before))).toMatchObject({ kind: 'added', path: '/lost' })
  const lost = await closeAtPosition(restarted)

  // These changes use the index of the lost position again.
  await start(backup, ...'abcdefghijklmnop')
  for (const onStale of [undefined, () => {}]) {
    const client = await connect({ dataDir: backup, onStale })
    cleanUp(() => client.close())
    expect(await first(client.changes(lost))).toMatchObject({ kind: 'reset' })
    expect(await first(client.changes(before))).toMatchObject({ kind: 'added', path: '/a' })
  }
})

test('library: connect finds a node by its data directory, its address or the environment', async () => {
  cleanUp(() => void vi.unstubAllEnvs())
  const { url } = peer
  await peer.namespace.mkdir({ path: '/own' })
  const { secret: token } = await peer.access.createToken({ paths: ['/own'] })
  vi.stubEnv('DPS_NODE', url)
  vi.stubEnv('DPS_TOKEN', token)
  for (const options of [{ dataDir }, { url, token }, {}]) {
    const client = await connect(options)
    expect((await client.node.id({})).peerId).toBe(peer.peerId)
    await client.close()
  }
  await expect(connect({ dataDir: tempDir() })).rejects.toMatchObject({
    reason: 'NODE_NOT_RUNNING',
  })
  await refused(connect({ url, token: 'wrong' }), 'UNAUTHENTICATED')
  await refused(connect({ url: 'nas:4180', token }), 'INVALID_ARGUMENT')
  await refused(connect({ dataDir, token }), 'INVALID_ARGUMENT')
  vi.stubEnv('DPS_NODE', '')
  vi.stubEnv('DPS_PATH', dataDir)
  await refused(connect(), 'INVALID_ARGUMENT')
})

test('library: connect times out on an unresponsive node, and leaves no connection open', async () => {
  const server = createServer((socket) => socket.on('error', () => {}).resume())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  await refused(connect({ url, token: 'any', timeoutMs: 100 }), 'DEADLINE_EXCEEDED')
  await bounded('the client closes its connection', once(server.close(), 'close'))
})

test.each([
  { headStatus: 200, expected: ['HEAD'] },
  { headStatus: 405, expected: ['HEAD', 'GET'] },
])(
  'library: an empty read does not download the file from a proxy that ignores ranges and answers HEAD with $headStatus',
  async ({ headStatus, expected }) => {
    const ended: unknown[] = []
    const proxy = createHttpServer(({ method }, response) => {
      response.on('close', () => ended.push(method))
      response.writeHead(method === 'HEAD' ? headStatus : 200, { 'content-length': MIB })
      if (method === 'HEAD') response.end()
      else response.write('only the client can end this answer')
    })
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    cleanUp(() => void proxy.close())
    const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`
    const client = new ApiClient({ url, token: 'any' })
    cleanUp(() => client.close())
    expect(await client.read('/large', { length: 0 })).toHaveLength(0)
    await expect.poll(() => ended).toEqual(expected)
  },
)

test("library: a stream ended by close doesn't blame the node", async () => {
  const client = await connect({ dataDir })
  const openAndOpening = [await client.changes(), client.changes()]
  const ended = openAndOpening.map((changes) =>
    expect(first(changes)).rejects.toThrow('the client was closed'),
  )
  await client.close()
  await Promise.all(ended)
})

test('library: on a device, connect uses its cluster', async () => {
  const device = tempDir()
  writeFileSync(join(device, 'config.toml'), '[network]\nmdns = false\n')
  await joinCluster(device, (await peer.devices.inviteDevice({})).code, { defaultName: 'laptop' })
  const client = await connect({ dataDir: device })
  cleanUp(() => client.close())
  await client.put(BYTES, '/from-laptop')
  expect(await peer.read('/from-laptop')).toEqual(BYTES)
  await client.close()
  await expect(client.node.id({})).rejects.toThrow()
  await refused(startPeer({ dataDir: device, settings }), 'FAILED_PRECONDITION')
  writeFileSync(join(device, 'version.json'), JSON.stringify({ dataFormat: FORMAT, level: 999 }))
  await refused(connect({ dataDir: device }), 'FAILED_PRECONDITION')
})

test('library: startPeer rejects invalid settings and a data directory that is in use', async () => {
  for (const wrong of [{ 'network.mdsn': false }, { 'network.listen': 4101 }]) {
    const options = { dataDir: tempDir(), settings: { ...settings, ...wrong } }
    await refused(startPeer(options), 'INVALID_ARGUMENT')
  }
  await refused(startPeer({ dataDir, settings }), 'FAILED_PRECONDITION')
})

test("library: publish skips a folder's hidden and ignored entries", async () => {
  const path = await tempDir()
  const files = { page: 'page', '.env': 'KEY=1', 'id.key': 'key', '.dpsignore': '*.key' }
  for (const [name, text] of Object.entries(files)) writeFileSync(join(path, name), text)
  expect(await peer.publish({ path })).toMatchObject({
    files: 1,
    excluded: { ignored: 1, hidden: 2 },
  })
  expect(await peer.publish({ path }, { hidden: true })).toMatchObject({ files: 3 })
})
