// @module-tag slow
/** Every protocol stores a small file through the intake, with one command and no write of its own. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { CALL_BYTES, CallMemory } from '../../src/gateway/limits/budget.js'
import { MetadataClient } from '../../src/metadata/index.js'
import { SMALL_BYTES, Writes } from '../../src/write/index.js'
import { randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { tempDir } from '../support/temp.js'

test.for([1000, SMALL_BYTES])(
  'every entrance uses the intake for a file of %d bytes',
  async (size) => {
    const { client, node } = await startPeer('a')
    await client.namespace.mkdir({ path: '/inbox' })
    const { entry } = await client.namespace.statPath({ path: '/inbox' })
    const s3 = new S3Client({
      ...(await client.s3.createKey({ path: '/inbox' })),
      endpoint: node.api.url,
    })
    const send = (method: string, path: string, body?: Buffer, headers = {}) =>
      fetch(new URL(path, node.api.url), {
        method,
        headers: { authorization: `Bearer ${node.api.token}`, ...headers },
        ...(body && { body }),
      })
    const entrances: Record<string, (path: string, body: Buffer) => Promise<unknown>> = {
      http: (path, body) => send('PUT', `/v1/files${path}`, body),
      webdav: (path, body) => send('PUT', `/dav${path}`, body),
      nextcloud: (path, body) => send('PUT', `/remote.php/dav/files/owner${path}`, body),
      s3: (path, body) => s3.send('PUT', path, { body }),
      upload: (path, body) => client.put(body, path),
      sync: (path, data) =>
        client.sync.applyChanges({ changes: [{ kind: 'file', path, data, parentId: entry!.id }] }),
      local(path, body) {
        const source = { path: join(tempDir(), 'file') }
        writeFileSync(source.path, body)
        return collect(client.namespace.putPath({ source, path }))
      },
      async mount(path, data) {
        const open = { path, client: 'test', create: true, mode: 0o644 }
        const { handle } = await client.edit.openWrite(open)
        await client.edit.writeFile({ handle, ranges: [{ data }] })
        await client.edit.closeFile({ handle })
      },
      // An upload whose bytes follow in another request needs a part folder.
      tus: (path, body) =>
        send('POST', '/v1/uploads', body, {
          'content-type': 'application/offset+octet-stream',
          'upload-length': `${body.length}`,
          'upload-metadata': `path ${btoa(path)}`,
        }),
    }
    const putSmall = vi.spyOn(Writes.prototype, 'putSmall')
    const begin = vi.spyOn(Writes.prototype, 'begin')
    const execute = vi.spyOn(MetadataClient.prototype, 'execute')
    const reserve = vi.spyOn(CallMemory.prototype, 'reserveRequest')
    onTestFinished(() => void vi.restoreAllMocks())
    const isPutOfFile = ([command]: (typeof execute.mock.calls)[number]) =>
      command.type === 'put' && command.items.some(({ content }) => content.kind === 'file')

    for (const [at, [name, put]] of Object.entries(entrances).entries()) {
      vi.clearAllMocks()
      const body = randomBytes(size, at + 1)
      await put(`/inbox/${name}`, body)
      // Admission control must know what a request holds in memory. Open files have their own budget.
      const charged = Math.max(CALL_BYTES, ...reserve.mock.calls.map(([bytes]) => bytes))
      if (name !== 'local' && name !== 'mount') expect(charged, name).toBeGreaterThanOrEqual(size)
      const stored = Buffer.concat(
        await collect((await client.downloadPath(`/inbox/${name}`)).body),
      )
      expect(stored.equals(body), name).toBe(true)
      const calls = [putSmall.mock.calls, begin.mock.calls, execute.mock.calls.filter(isPutOfFile)]
      expect(
        calls.map(({ length }) => length),
        name,
      ).toEqual([1, 0, 1])
    }
  },
)

test('a WebDAV upload asks the voters once, and parallel transfers create their folder once', async () => {
  const { node } = await startPeer('a')
  const headers = { authorization: `Bearer ${node.api.token}` }
  const send = async (method: string, path: string) =>
    (await fetch(`${node.api.url}/dav${path}`, { method, headers })).status
  const { execute } = MetadataClient.prototype
  const read = vi.spyOn(MetadataClient.prototype, 'read')
  // Background work passes neither of these options.
  const reads = () =>
    read.mock.calls.filter(([how]) => how && !how.stale && ('onStale' in how || 'requestId' in how))
  let puts = 0
  let racers = 0
  vi.spyOn(MetadataClient.prototype, 'execute').mockImplementation(async function (
    this: MetadataClient,
    ...call
  ) {
    if (call[0].type === 'put') puts++
    await expect.poll(() => reads().length).toBeGreaterThanOrEqual(racers)
    return execute.apply(this, call)
  })
  onTestFinished(() => void vi.restoreAllMocks())

  expect([await send('MKCOL', '/a'), await send('PUT', '/a/file')]).toEqual([201, 201])
  expect([reads().length, puts]).toEqual([2, 2])
  racers = 2 + 4
  const statuses = await Promise.all([1, 2, 3, 4].map(() => send('MKCOL', '/b')))
  expect([statuses.sort(), puts]).toEqual([[201, 405, 405, 405], 3])
})
