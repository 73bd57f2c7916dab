import { mkdirSync, writeFileSync } from 'node:fs'
import { request as httpRequest } from 'node:http'
import { join } from 'node:path'
import { brotliCompressSync, gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { tempDir } from '../support/temp.js'
import { startApi, TOKEN } from './fakes.js'

const PAGE = '<!doctype html><title>drive</title>'
const SCRIPT = 'console.log("drive")'

async function startWithApp() {
  const outside = tempDir()
  const webDir = join(outside, 'web')
  mkdirSync(join(webDir, 'assets'), { recursive: true })
  writeFileSync(join(outside, 'secret.txt'), 'private bytes')
  writeFileSync(join(webDir, '.hidden.txt'), 'private bytes')
  writeFileSync(join(webDir, 'index.html'), PAGE)
  writeFileSync(join(webDir, 'sw.js'), SCRIPT)
  writeFileSync(join(webDir, 'assets', 'app-1a2b.js'), SCRIPT)
  writeFileSync(join(webDir, 'assets', 'app-1a2b.js.br'), brotliCompressSync(SCRIPT))
  writeFileSync(join(webDir, 'assets', 'app-1a2b.js.gz'), gzipSync(SCRIPT))
  return await startApi({}, { webDir })
}

/** `fetch` would decode the answer and normalise the path. */
function get(url: string, path: string, headers: Record<string, string> = {}, method = 'GET') {
  return new Promise<{ status: number; headers: Record<string, unknown>; bytes: Buffer }>(
    (resolve, reject) => {
      const asked = httpRequest(url, { path, method, headers, agent: false }, async (response) => {
        const pieces: Buffer[] = []
        for await (const piece of response) pieces.push(piece)
        const { statusCode: status = 0, headers } = response
        resolve({ status, headers, bytes: Buffer.concat(pieces) })
      })
      asked.on('error', reject)
      asked.end()
    },
  )
}

const html = { accept: 'text/html,*/*' }

test('the web app: is served at every page URL, without a token', async () => {
  const { url } = await startWithApp()
  for (const path of ['/', '/photos/summer', '/index.html', '/notes.md']) {
    const page = await get(url, path, html)
    expect(page.bytes.toString(), path).toBe(PAGE)
    expect(page.headers['content-type']).toBe('text/html; charset=utf-8')
    expect(page.headers['content-security-policy']).toMatch(/default-src 'none'; script-src 'self'/)
    expect(page.headers['cache-control']).toBe('no-cache')
    const { status } = await get(url, path, { ...html, 'if-none-match': `${page.headers.etag}` })
    expect(status).toBe(304)
  }
})

test('the web app: files with a hash in their name are cached forever, and sent compressed', async () => {
  const { url } = await startWithApp()
  const path = '/assets/app-1a2b.js'
  const plain = await get(url, path)
  expect(plain.bytes.toString()).toBe(SCRIPT)
  expect(plain.headers).toMatchObject({
    'content-type': 'text/javascript; charset=utf-8',
    'cache-control': 'public, max-age=31536000, immutable',
    vary: 'accept-encoding',
  })
  for (const [accepted, encoding] of [
    ['gzip, deflate, br', 'br'],
    ['gzip', 'gzip'],
  ] as const) {
    const { headers, bytes } = await get(url, path, { 'accept-encoding': accepted })
    expect(headers['content-encoding']).toBe(encoding)
    expect(bytes.length).not.toBe(SCRIPT.length)
  }
  const head = await get(url, path, {}, 'HEAD')
  expect(head.headers['content-length']).toBe(`${SCRIPT.length}`)
  expect((await get(url, '/sw.js')).headers['cache-control']).toBe('no-cache')
})

test.each([
  '/../secret.txt',
  '/assets/../../secret.txt',
  '/%2e%2e/secret.txt',
  '/..%2fsecret.txt',
  '/.hidden.txt',
  '/assets/.../x.txt',
  '//etc/passwd.txt',
  '/assets/app-1a2b.js%00.txt',
])('the web app: %s is not one of its files', async (path) => {
  const { url } = await startWithApp()
  const answer = await get(url, path)
  expect(answer.status).toBe(404)
  expect(answer.bytes.toString()).not.toContain('private bytes')
})

test('the web app: programs get an error for an unknown path', async () => {
  const { url } = await startWithApp()
  expect((await get(url, '/v1/nothing', html)).status).toBe(401)
  expect((await get(url, '/dps.api.v1.NodeService/Nothing', html)).status).toBe(401)
  expect((await get(url, '/photos')).status).toBe(401)
  expect((await get(url, '/photos', html, 'POST')).status).toBe(401)
})

test('the web app: falls back to a plain page if its files are missing', async () => {
  const { url } = await startApi({}, { webDir: tempDir() })
  const { status, bytes } = await get(url, '/', html)
  expect(status).toBe(200)
  expect(bytes.toString()).toContain('This node is running')
})

test('the web app: is told how commands are invoked, but no paths are revealed to strangers', async () => {
  const commandForm = {
    program: 'node /home/ann/dps-node.cjs',
    nodeFlag: ' --data-dir /home/ann/d',
  }
  const { url } = await startApi({}, { commandForm })
  const formFor = async (headers: Record<string, string>) =>
    JSON.parse((await get(url, '/v1/command-form', headers)).bytes.toString())
  expect(await formFor({ authorization: `Bearer ${TOKEN}` })).toEqual(commandForm)
  expect(await formFor({})).toEqual({ program: 'dps-node', nodeFlag: ' --data-dir DIR' })
  expect((await get(url, '/', html)).bytes.toString()).toContain('>dps-node status --data-dir DIR<')
})
