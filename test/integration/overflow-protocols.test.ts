// @module-tag full
/**
 * Files that are larger than the disk arrive by every protocol, and cold files are changed without
 * fetching them.
 */
import { hash } from 'node:crypto'
import { copyFile, open, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { keptChunks } from '../../src/client/kept-chunks.js'
import { AUTO_CHUNKING, chunkSizeAt } from '../../src/content/index.js'
import { KIB, MIB, randomBytes } from '../support/data.js'
import { collect, pieces } from '../support/files.js'
import { mountNode, noMountReason } from '../support/mounts.js'
import { startPeer } from '../support/nodes.js'
import { runCli, spawnNode } from '../support/processes.js'
import { S3Client, valuesOf } from '../support/s3-client.js'
import { canMount, smallDisk } from '../support/small-disk.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { TestVault } from '../support/vault-commands.js'
import { Home } from '../vault/home.js'
import { Traffic } from '../vault/traffic.js'

const ROOM_BYTES = Number(process.env.DPS_TEST_ROOM_MIB ?? 16) * MIB
const FILE_BYTES = 3 * ROOM_BYTES
const PART_BYTES = 8 * MIB
const BUCKET = 's3://bucket/'

let home: Home
let client: ApiClient
let s3: S3Client
let mounted = ''

async function startHome(): Promise<void> {
  home = new Home(await startPeer('home', { 'store.capacity': ROOM_BYTES }))
  await home.add('--overflow')
  client = home.peer.client
  s3 = new S3Client(await client.s3.createKey({}))
  await object('PUT', '')
  if (noMountReason !== undefined) return
  const run = (args: readonly string[]) => runCli([...args, '--data-dir', home.peer.dataDir])
  mounted = await mountNode({ run, ok: run })
}

async function send(method: string, path: string, headers: object = {}, body?: Uint8Array) {
  const answer = await fetch(new URL(path, home.peer.node.api.url), {
    method,
    headers: { authorization: `Bearer ${home.peer.node.api.token}`, ...headers },
    ...(body && { body: body as never }),
  })
  expect(answer.status, await answer.text()).toBeLessThan(300)
  return answer.headers
}

async function object(...[method, key, options]: Parameters<S3Client['send']>) {
  const answer = await s3.send(method, `/bucket/${key}`, options)
  expect(answer.status, answer.code).toBe(200)
  return answer
}

/** @param part sends the part at this offset, and returns its entity tag */
async function multipart(key: string, part: (target: string, offset: number) => Promise<string>) {
  const [id] = valuesOf(await object('POST', `${key}?uploads`), 'UploadId')
  let parts = ''
  for (let offset = 0, number = 1; offset < FILE_BYTES; offset += PART_BYTES, number++) {
    const etag = await part(`${key}?partNumber=${number}&uploadId=${id}`, offset)
    parts += `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag></Part>`
  }
  const body = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`
  await object('POST', `${key}?uploadId=${id}`, { body })
  return BUCKET + key
}

async function localFile(bytes: Buffer): Promise<string> {
  const path = join(tempDir(), 'file')
  await writeFile(path, bytes)
  return path
}

async function expectFile(path: string, expected: Uint8Array, reader = client): Promise<void> {
  const bytes = path.startsWith(BUCKET)
    ? (await object('GET', path.slice(BUCKET.length))).bytes
    : Buffer.concat(await collect((await reader.downloadPath(path)).body))
  expect(bytes.equals(expected)).toBe(true)
}

/** Each one stores the bytes, and returns their path if that is not `/<name>`. */
const WAYS_IN: Record<string, (name: string, bytes: Buffer) => Promise<unknown>> = {
  put: async (name, bytes) => void (await home.ok(`put ${await localFile(bytes)} /${name}`)),
  async 'put-resumed'(name, bytes) {
    const [path, draft] = [`/${name}`, 'test']
    const options = { draft, sizeBytes: bytes.length }
    async function* cut() {
      yield* pieces(bytes.subarray(0, -4 * MIB), MIB)
      throw new Error('the line is cut')
    }
    await expect(collect(client.putParts(cut(), path, options))).rejects.toThrow('line is cut')
    const { token, indexes } = await keptChunks(client, { path, name: draft }, {})
    async function* parts() {
      for (let at = 0; at < bytes.length; ) {
        const chunk = bytes.subarray(at, at + chunkSizeAt(AUTO_CHUNKING, at))
        const kept = indexes.get(hash('sha256', chunk, 'base64'))
        yield kept === undefined ? chunk : { kept }
        at += chunk.length
      }
    }
    await collect(client.putParts(parts(), path, { ...options, kept: token }))
  },
  webdav: (name, bytes) => send('PUT', `/dav/${name}`, {}, bytes),
  async tus(name, bytes) {
    const headers = { 'upload-length': bytes.length, 'upload-metadata': `path ${btoa(`/${name}`)}` }
    const address = (await send('POST', '/v1/uploads', headers)).get('location')!
    const type = 'application/offset+octet-stream'
    await send('PATCH', address, { 'upload-offset': 0, 'content-type': type }, bytes)
  },
  async nextcloud(name, bytes) {
    const upload = `/remote.php/dav/uploads/owner/${name}`
    await send('MKCOL', upload)
    for (let at = 0; at < bytes.length; at += PART_BYTES)
      await send('PUT', `${upload}/${at}`, {}, bytes.subarray(at, at + PART_BYTES))
    const destination = `${home.peer.node.api.url}/remote.php/dav/files/owner/${name}`
    await send('MOVE', `${upload}/.file`, {
      destination,
      'oc-checksum': `SHA1:${hash('sha1', bytes)}`,
    })
  },
  s3: (name, bytes) =>
    multipart(name, async (target, at) => {
      const body = bytes.subarray(at, at + PART_BYTES)
      return (await object('PUT', target, { body })).headers.get('etag')!
    }),
  async sync(name, bytes) {
    const folder = dirname(await localFile(bytes))
    await home.ok(`sync add ${folder} /${name} --upload-only`)
    await home.ok('sync run')
    return `/${name}/file`
  },
  ...(noMountReason === undefined && {
    mount: (name, bytes) => writeFile(join(mounted, name), bytes),
  }),
}

describe('a cold file is not fetched', () => {
  const bytes = Buffer.from(randomBytes(FILE_BYTES, 0))
  const added = Buffer.alloc(4 * KIB, 'new')
  const changed = Buffer.from(bytes).fill(added, MIB + 5, MIB + 5 + added.length)
  const source = { 'x-amz-copy-source': '/bucket/cold' }
  const inPlace = async (name: string, offset: number) => {
    await home.ok(`cp /files/cold /${name}`)
    const file = await open(join(mounted, name), 'r+')
    await file.write(added, 0, added.length, offset)
    await file.close()
    return `/${name}`
  }
  /** Each one returns the path of the new file, and its bytes. */
  const CHANGES: Record<string, (name: string) => Promise<[string, Buffer]>> = {
    async CopyObject(name) {
      await object('PUT', name, { headers: source })
      return [BUCKET + name, bytes]
    },
    async UploadPartCopy(name) {
      const path = await multipart(name, async (target, at) => {
        const range = { 'x-amz-copy-source-range': `bytes=${at}-${at + PART_BYTES - 1}` }
        return valuesOf(
          await object('PUT', target, { headers: { ...source, ...range } }),
          'ETag',
        )[0]!
      })
      return [path, bytes]
    },
    async sync() {
      const local = await localFile(bytes)
      await home.ok('mkdir /pair')
      await home.ok('cp /files/cold /pair/file')
      await home.ok(`sync add ${dirname(local)} /pair`)
      await home.ok('sync run')
      const longer = Buffer.concat([changed, added])
      await writeFile(local, longer)
      await home.ok('sync run')
      return ['/pair/file', longer]
    },
    ...(noMountReason === undefined && {
      change: async (name) => [await inPlace(name, MIB + 5), changed],
      append: async (name) => [await inPlace(name, FILE_BYTES), Buffer.concat([bytes, added])],
      async copy_file_range(name) {
        await copyFile(join(mounted, 'files/cold'), join(mounted, name))
        return [`/${name}`, bytes]
      },
    }),
  }

  beforeAll(async () => {
    await startHome()
    await object('PUT', 'cold', { body: bytes })
    await home.ok('mkdir /files')
    await home.ok('mv s3://bucket/cold /files/cold')
    await home.cool(1)
    await home.ok('policy apply /files default')
    await home.ok('cp /files/cold s3://bucket/cold')
    await home.ok('gc')
  })

  test.each(Object.keys(CHANGES))('by %s', async (name) => {
    const traffic = new Traffic()
    const made = await CHANGES[name]!(name)
    expect(traffic.readBytes).toBeLessThan(4 * MIB)
    await expectFile(...made)
  })
})

test.each(Object.keys(WAYS_IN))('%s: a file streams through a smaller disk', async (name) => {
  // In a shared vault, one of these would also pay for merging the tree packs of all the others.
  await startHome()
  const bytes = Buffer.from(randomBytes(FILE_BYTES, 1))
  const traffic = new Traffic()
  const path = await WAYS_IN[name]!(name, bytes)
  // What has left the disk was read back once. Each of the tiny steps also reads some names.
  expect(traffic.readBytes).toBeGreaterThan(FILE_BYTES / 2)
  expect(traffic.readBytes).toBeLessThan(1.15 * FILE_BYTES + 4 * MIB)
  await expectFile(typeof path === 'string' ? path : `/${name}`, bytes)
})

test.skipIf(noMountReason !== undefined || !canMount())(
  'two files stream concurrently through the mount of a node with a very small real disk',
  async () => {
    const node = await spawnNode({ dataDir: join(smallDisk(256 * MIB)!, 'node') })
    await new TestVault().addTo(node, '--overflow')
    const folder = await mountNode(node)
    const all = [1, 2].map((seed) => ({
      path: join(folder, `${seed}`),
      bytes: randomBytes(140 * MIB, seed),
    }))
    await Promise.all(all.map(({ path, bytes }) => writeFile(path, bytes)))
    const reader = new ApiClient({ url: node.api, token: node.token })
    cleanUp(() => reader.close())
    for (const [at, { bytes }] of all.entries()) await expectFile(`/${at + 1}`, bytes, reader)
  },
)
