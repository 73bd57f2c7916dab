// @module-tag full
/** Uploads with tus clients of other projects. */
import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Upload } from 'tus-js-client'
import { expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'

const PART_BYTES = 100 * 1024 * 1024
const sha256 = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex')

test('tus-js-client resumes after the node is killed', async () => {
  const port = await freePort()
  const node = await spawnNode({ flags: ['--api', `127.0.0.1:${port}`] })
  const bytes = randomBytes(3 * PART_BYTES)
  let kills = 0
  let continuedAt = 0
  let killing: Promise<unknown> = Promise.resolve()
  const response = await new Promise<{ getHeader(name: string): string | undefined }>(
    (resolve, reject) => {
      const upload = new Upload(bytes as never, {
        endpoint: `http://127.0.0.1:${port}/v1/uploads`,
        // The answer to each part says that it is stored.
        chunkSize: PART_BYTES,
        retryDelays: Array(100).fill(100),
        metadata: { path: '/', filename: 'große datei.bin' },
        onBeforeRequest: async (request) => {
          await killing
          request.setHeader('authorization', `Bearer ${node.token}`)
        },
        onAfterResponse: (request, response) => {
          if (request.getMethod() === 'HEAD') {
            continuedAt = Number(response.getHeader('upload-offset'))
          }
        },
        onProgress: (sent) => {
          if (sent < 2.3 * PART_BYTES || kills > 0) return
          kills++
          killing = node.kill().then(() => node.restart())
        },
        onSuccess: ({ lastResponse }) => resolve(lastResponse),
        onError: reject,
      })
      upload.start()
    },
  )
  expect(kills).toBe(1)
  expect(continuedAt).toBeGreaterThanOrEqual(2 * PART_BYTES)
  expect(response.getHeader('content-location')).toBe('/v1/files/gro%C3%9Fe%20datei.bin')
  const { bytes: got } = await node.ok(['cat', '/große datei.bin'])
  expect(sha256(got)).toBe(sha256(bytes))
})

test('tus-js-client sends a file with its first request, and can ask about it later', async () => {
  const node = await spawnNode()
  const methods: string[] = []
  const send = (uploadUrl: string | null) =>
    new Promise<string | null>((resolve, reject) => {
      const upload = new Upload(Buffer.from('hello') as never, {
        endpoint: `${node.api}/v1/uploads`,
        uploadUrl,
        uploadDataDuringCreation: true,
        headers: { authorization: `Bearer ${node.token}` },
        metadata: { path: '/a.txt' },
        onBeforeRequest: (request) => void methods.push(request.getMethod()),
        onSuccess: () => resolve(upload.url),
        onError: reject,
      })
      upload.start()
    })
  await send(await send(null))
  expect(methods).toEqual(['POST', 'HEAD'])
  expect((await node.ok(['cat', '/a.txt'])).stdout).toBe('hello')
})

test('curl', async () => {
  const node = await spawnNode()
  const { api: url, token } = node
  const file = join(tempDir(), 'file')
  writeFileSync(file, 'hello world')
  const curl = (...parameters: string[]) => {
    const common = ['-sS', '-i', '--fail-with-body', '-H', `authorization: Bearer ${token}`]
    return execFileSync('curl', [...common, ...parameters], { encoding: 'utf8' })
  }
  const metadata = `path ${Buffer.from('/curl.txt').toString('base64')}`
  const created = curl(
    ...['-X', 'POST', '-H', 'Tus-Resumable: 1.0.0', '-H', 'Upload-Length: 11'],
    ...['-H', `Upload-Metadata: ${metadata}`, `${url}/v1/uploads`],
  )
  const upload = `${url}${/location: (\S+)/i.exec(created)![1]}`
  const type = 'content-type: application/offset+octet-stream'
  const patch = (offset: number, body: string, ...headers: string[]) =>
    curl(
      ...['-X', 'PATCH', '-H', type, '-H', `Upload-Offset: ${offset}`, ...headers],
      ...['--data-binary', body, upload],
    )
  expect(patch(0, 'hello')).toMatch(/^HTTP\/1.1 204 .*upload-offset: 5\r\n/is)
  expect(curl('-I', upload)).toMatch(/upload-offset: 5\r\n/i)
  expect(() => patch(3, 'x')).toThrow()
  const sha1 = createHash('sha1').update(' world').digest('base64')
  const checksum = ['-H', `Upload-Checksum: sha1 ${sha1}`]
  expect(() => patch(5, ' w0rld', ...checksum)).toThrow(/ 460/)
  expect(curl('-I', upload), 'damaged bytes are not kept').toMatch(/upload-offset: 5\r\n/i)
  const ended = patch(5, ' world', ...checksum)
  expect(ended).toMatch(/content-location: \/v1\/files\/curl.txt\r\n/i)
  expect((await node.ok(['cat', '/curl.txt'])).stdout).toBe('hello world')
  expect(curl('-X', 'DELETE', upload)).toMatch(/^HTTP\/1.1 204 /)
})
