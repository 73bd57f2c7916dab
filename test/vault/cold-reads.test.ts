// @module-tag full
/** What reads of cold files cost in requests and bytes, and what needs none. */
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { MINUTE_MS } from '../../src/base/index.js'
import { ReadTimes } from '../../src/vault/index.js'
import { KIB, MIB, randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { jpegTakenAt } from '../support/photos.js'
import { ensureBuilt, ROOT } from '../support/processes.js'
import { S3Client } from '../support/s3-client.js'
import { eventually, tempDir } from '../support/temp.js'
import { Home } from './home.js'
import { Traffic } from './traffic.js'

function send({ node }: LocalPeer, path: string, method = 'GET', headers = {}) {
  const { url, token } = node.api
  const authorization = /^\/v1/.test(path) ? `Bearer ${token}` : `Basic ${btoa(`x:${token}`)}`
  return fetch(url + path, { method, headers: { authorization, ...headers } })
}

function listAsRclone({ node: { api } }: LocalPeer, path: string, headers = {}) {
  return fetch(`${api.url}/remote.php/webdav${path}`, {
    method: 'PROPFIND',
    headers: { authorization: `Bearer ${api.token}`, 'user-agent': 'rclone/', ...headers },
    body: '<propfind xmlns="DAV:"><prop><checksums xmlns="http://owncloud.org/ns"/></prop></propfind>',
  })
}

/** Makes a composed file, which has no hash yet. */
async function change({ client: { edit } }: LocalPeer, path: string): Promise<void> {
  const { handle } = await edit.openWrite({ path })
  await edit.writeFile({ handle, ranges: [{ offset: 10, data: Buffer.alloc(3) }] })
  await edit.closeFile({ handle })
}

/** Afterwards neither the disk nor the memory has bytes of cold files. */
async function dropCaches(home: Home): Promise<void> {
  for (const command of ['gc --all', 'vault run', 'vault run']) await home.ok(command)
}

test('browsing cold files fetches nothing, and does not count as using them', async () => {
  ensureBuilt()
  const peer = await startPeer('home', {}, tempDir(), { webDir: join(ROOT, 'dist/web') })
  const home = new Home(peer)
  const [seen, unseen] = ['2020:01:02 03:04:05', '2021:01:02 03:04:05'].map(jpegTakenAt)
  const video = randomBytes(2 * MIB, 1)
  await home.put({
    'seen.jpg': seen!,
    unseen: unseen!,
    video,
    changed: randomBytes(2 * MIB, 2),
  })
  await home.put({ changed: randomBytes(2 * MIB, 3) }, '/warm')
  for (const folder of ['files', 'warm']) await change(peer, `/${folder}/changed`)
  await home.ok(`sync add ${tempDir()} /files`)
  await home.ok('sync run')
  expect((await send(peer, '/v1/thumbnails/files/seen.jpg')).status).toBe(200)
  await home.add()
  await home.ok('policy set cold --replicas 1 --cold-after 1s --vault v')
  await home.ok('policy apply /files cold --yes')
  const entryOf = (path: string) => peer.client.namespace.statPath({ path })
  for (const name of ['seen.jpg', 'unseen', 'video', 'changed'])
    await eventually(`${name} is cold`, async () => (await entryOf(`/files/${name}`)).vault)
  await dropCaches(home)
  // Under this name, its capture time would have been indexed before it became cold.
  await home.ok('mv /files/unseen /files/unseen.jpg')

  const s3 = new S3Client(await peer.client.s3.createKey({}))
  const http = (status: number, path: string, method?: string, headers?: object) => async () =>
    expect((await send(peer, path, method, headers)).status).toBe(status)
  const object =
    (status: number, path: string, method: string, headers = {}) =>
    async () =>
      expect((await s3.send(method, path, { headers })).status).toBe(status)
  const unchanged = { 'if-none-match': '*' }
  const commands = [
    'ls -l /files',
    'find video',
    'du /',
    'status',
    'verify',
    'verify --quick',
    'repair ls',
    'sync run',
  ]
  const looks: Record<string, () => Promise<unknown>> = {
    ...Object.fromEntries(commands.map((command) => [command, () => home.ok(command)])),
    stat: async () => expect(await home.ok('stat /files/changed')).toMatch(/SHA-256 +unknown/),
    HEAD: http(200, '/v1/files/files/video', 'HEAD'),
    'conditional GET': http(304, '/v1/files/files/video', 'GET', unchanged),
    'WebDAV HEAD': http(200, '/dav/files/video', 'HEAD'),
    'WebDAV conditional GET': http(304, '/dav/files/video', 'GET', unchanged),
    PROPFIND: http(207, '/dav/files', 'PROPFIND', { depth: '1' }),
    'Nextcloud PROPFIND': http(207, '/remote.php/webdav/files', 'PROPFIND', { depth: '1' }),
    async 'listing of rclone'() {
      const answer = await listAsRclone(peer, '/files')
      expect([answer.status, await answer.text()]).toEqual([
        409,
        expect.stringMatching(/files\/changed has no SHA-1.*--header X-Recalculate-Hash:SHA1/s),
      ])
    },
    'S3 listing': object(200, '/files?list-type=2', 'GET'),
    'S3 HEAD': object(200, '/files/changed', 'HEAD'),
    'S3 conditional GET': object(304, '/files/video', 'GET', unchanged),
    thumbnail: http(200, '/v1/thumbnails/files/seen.jpg'),
    'Nextcloud thumbnail': http(200, '/index.php/core/preview?file=/files/seen.jpg'),
    async 'capture times'() {
      const answer = await send(
        peer,
        '/v1/capture-times?path=/files/seen.jpg&path=/files/unseen.jpg',
      )
      const { times } = (await answer.json()) as { times: object }
      expect(Object.values(times)).toEqual(['2020-01-02T03:04:05'])
    },
    'capture times of a folder': http(200, '/v1/capture-times?folder=/files'),
    camera: http(200, '/v1/capture-times?camera&path=/files/unseen.jpg'),
    async 'timeline for a limited token'() {
      const { url, token } = peer.node.api
      const created = await fetch(`${url}/dps.api.v1.AccessService/CreateToken`, {
        method: 'POST',
        headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
        body: JSON.stringify({ role: 'ROLE_READER', paths: ['/files'] }),
      })
      const { secret } = (await created.json()) as { secret: string }
      await http(200, '/v1/timeline?folder=/', 'GET', { authorization: `Bearer ${secret}` })()
    },
    async hashing() {
      const { now } = Date
      const later = vi.spyOn(Date, 'now').mockImplementation(() => now() + 11 * MINUTE_MS)
      onTestFinished(() => later.mockRestore())
      // Wakes the hasher. It takes the cold file first.
      await home.put({ other: randomBytes(2 * MIB, 4) }, '/other')
      await change(peer, '/other/other')
      uses.mockClear()
      await eventually(
        'the warm file has a hash',
        async () => !!(await entryOf('/warm/changed')).entry!.sha256,
      )
    },
  }
  const traffic = new Traffic()
  const uses = vi.spyOn(ReadTimes.prototype, 'note')
  onTestFinished(() => uses.mockRestore())
  const costs: Record<string, object> = {}
  for (const [name, look] of Object.entries(looks)) {
    traffic.reset()
    uses.mockClear()
    await look()
    const cost = { requests: traffic.reads.length, uses: uses.mock.calls.length }
    if (cost.requests + cost.uses > 0) costs[name] = cost
  }
  expect(costs).toEqual({})

  const changed = await send(peer, '/v1/files/files/video', 'GET', { 'if-none-match': '"other"' })
  expect(video.equals(Buffer.from(await changed.arrayBuffer()))).toBe(true)
  expect([traffic.readBytes > video.length, uses.mock.calls.length]).toEqual([true, 1])

  // Without a SHA-1, `rclone move --checksum` would compare sizes, and delete an edit.
  const sha1 = `SHA1:${createHash('sha1').update(video).digest('hex')}`
  const asking = { 'x-recalculate-hash': 'SHA1' }
  expect(await (await listAsRclone(peer, '/files', asking)).text()).toContain(sha1)
  await dropCaches(home)
  traffic.reset()
  expect(await (await listAsRclone(peer, '/files')).text()).toContain(sha1)
  expect(traffic.reads).toEqual([])
})

test('reads of a cold file prefetch in parallel, and fetch little unneeded data', async () => {
  const [writer, other] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const video = randomBytes(24 * MIB, 1)
  const home = new Home(writer)
  await home.put({ video })
  await home.add()
  await home.cool(1)
  const range = async (peer: LocalPeer, offset: number, length: number) => {
    const { body } = await peer.client.downloadPath('/files/video', { offset, length })
    expect(Buffer.concat(await collect(body)).equals(video.subarray(offset, offset + length))).toBe(
      true,
    )
  }
  const inRanges = (peer: LocalPeer) =>
    Promise.all([0, 1, 2, 3, 4, 5].map((n) => range(peer, 4 * n * MIB, 4 * MIB)))
  const likeMount = async ({ client: { edit } }: LocalPeer) => {
    const { handle } = await edit.openRead({ path: '/files/video' })
    for (let offset = 0; offset < video.length; offset += 128 * KIB)
      await edit.readFile({ handle, offset, length: 128 * KIB })
    await edit.closeFile({ handle })
  }
  const reads: [name: string, bytes: number, read: (peer: LocalPeer) => Promise<unknown>][] = [
    ['4 KiB', 4 * KIB, (peer) => range(peer, 9 * MIB, 4 * KIB)],
    ['a range', 5 * MIB, (peer) => range(peer, 3 * MIB, 5 * MIB)],
    ['all', video.length, (peer) => range(peer, 0, video.length)],
    ['parallel ranges', video.length, inRanges],
    ['small reads', video.length, likeMount],
  ]
  const traffic = new Traffic()
  for (const peer of [writer, other]) {
    for (const [name, bytes, read] of reads) {
      await new Home(peer).ok('gc --all')
      await dropCaches(home)
      traffic.reset()
      traffic.delayMs = 30
      await read(peer)
      traffic.delayMs = 0
      const what = `${name} through the ${peer === writer ? 'writer' : 'other member'}`
      expect(traffic.readBytes, what).toBeGreaterThan(bytes)
      expect(traffic.readBytes, what).toBeLessThan(1.02 * bytes + 640 * KIB)
      if (bytes < video.length) continue
      expect(traffic.mostAtOnce, what).toBeGreaterThanOrEqual(4)
      expect(traffic.reads.length, what).toBeLessThan(bytes / (256 * KIB))
    }
  }
})
