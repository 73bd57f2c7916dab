// @module-tag full
/** The loopback listener of a device, which serves the web app and WebDAV, in real processes. */

import { execFile, spawnSync } from 'node:child_process'
import { createHmac, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { inviteDevice, pairDevice, type TestDevice } from '../support/devices.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort, TestCluster } from '../support/test-cluster.js'

const hasRclone = spawnSync('rclone', ['version']).status === 0

interface Client {
  origin: string
  headers: OutgoingHttpHeaders
}

/** Starts a request without normalizing its path or headers, as `fetch` would. */
function begin({ origin, headers }: Client, line: string, more: OutgoingHttpHeaders = {}) {
  const [method, path] = line.split(' ')
  return request(origin, { method, path, headers: { ...headers, ...more }, agent: false })
}

async function send(client: Client, line: string, more: OutgoingHttpHeaders = {}, body = '') {
  const sent = begin(client, line, { depth: '1', ...more })
  const [response] = (await once(sent.end(body), 'response')) as [IncomingMessage]
  return { status: response.statusCode, headers: response.headers, body: await text(response) }
}

const statusOf = async (...args: Parameters<typeof send>) => (await send(...args)).status

const call = (client: Client, method: string, message = {}, more: OutgoingHttpHeaders = {}) =>
  send(
    client,
    `POST /dps.api.v1.${method}`,
    { 'content-type': 'application/json', ...more },
    JSON.stringify(message),
  )

const basic = (password: string, user = 'dps') => ({
  authorization: `Basic ${btoa(`${user}:${password}`)}`,
})

async function connectDav(device: TestDevice, ...flags: string[]) {
  const { stdout, stderr } = await device.ok(['connect', 'finder', ...flags])
  const [, address = '', password = ''] = /Address +(\S+).*Password +(\S+)/s.exec(stdout)!
  const id = /token rm (\w+)/.exec(stderr)![1]!
  return { origin: new URL(address).origin, headers: basic(password), address, password, id }
}

async function newLink(device: TestDevice) {
  const { origin, hash } = new URL((await device.ok(['web', '--print'])).stdout.trim())
  const body = JSON.stringify({ code: hash.replace('#login=', '') })
  return { origin, use: () => send({ origin, headers: { origin } }, 'POST /v1/session', {}, body) }
}

async function logIn(device: TestDevice): Promise<Client> {
  const { origin, use } = await newLink(device)
  const { headers } = await use()
  const [cookie] = headers['set-cookie']![0]!.split(';')
  return { origin, headers: { origin, cookie, 'dps-page-key': headers['dps-page-key'] } }
}

async function driveWithFiles(): Promise<TestNode> {
  const node = await spawnNode({ listen: `/ip4/127.0.0.1/tcp/${await freePort()}` })
  await node.ok(['mkdir', '-p', '/docs/work', '/private'])
  for (const path of ['/docs/a', '/docs/work/b', '/private/secret'])
    await node.ok(['put', '-', path], { input: `content of ${path}` })
  return node
}

async function runningDevice(node: TestNode, name: string, ...invite: string[]) {
  const device = await pairDevice(node, { name, invite })
  await device.start()
  return device
}

test("a device's listener gives nothing without its own login, and never more than the device has", async () => {
  const node = await driveWithFiles()
  const added = await node.ok(['user', 'add', 'root', '--role', 'admin', '--json'])
  const admin = { user: 'root', password: JSON.parse(added.stdout).password }
  const laptop = await runningDevice(node, 'laptop', '--path', '/docs')
  const [browser, dav] = [await logIn(laptop), await connectDav(laptop)]
  const { origin } = dav
  expect(browser.origin).toBe(origin)
  const { token } = JSON.parse(readFileSync(join(laptop.dataDir, 'device.json'), 'utf8'))
  const { token: control } = JSON.parse(readFileSync(join(laptop.dataDir, 'api.json'), 'utf8'))

  const wrong = basic(dav.password.replace(/.{4}$/, 'AAAA'))
  const foreign = [node.token, token, control].flatMap((one) => [
    basic(one),
    { authorization: `Bearer ${one}` },
  ])
  for (const headers of [{}, wrong, basic(admin.password, admin.user), ...foreign]) {
    for (const line of [
      'GET /v1/files/docs/a',
      'GET /dav/docs/a',
      'PROPFIND /dav',
      'GET /v1/session',
    ])
      expect(await statusOf({ origin, headers }, line), line).toBe(401)
  }
  const stranger = { origin, headers: {} }
  expect(await statusOf(stranger, 'POST /v1/session', {}, JSON.stringify(admin))).toBe(401)
  for (const path of ['/metrics', '/health', '/status.php', '/assets/../../../package.json'])
    expect(await statusOf(stranger, `GET ${path}`), path).toBe(404)
  expect((await send(stranger, 'GET /v1/command-form')).body).not.toContain(laptop.dataDir)
  const link = await newLink(laptop)
  expect([(await link.use()).status, (await link.use()).status]).toEqual([204, 401])

  // Other web pages, with the credentials that the browser would attach.
  const { origin: _, ...session } = browser.headers
  const cookie = { origin, headers: session }
  expect(await statusOf(browser, 'GET /v1/files/docs/a', { 'dps-page-key': '' })).toBe(401)
  const hmac = createHmac('sha256', `${session['dps-page-key']}`)
  const signature = hmac.update('["/v1/files/docs/",["zip",""]]').digest('hex')
  const signed = `GET /v1/files/docs/?zip&page-signature=${signature}`
  expect(await statusOf(browser, signed, { 'dps-page-key': '' })).toBe(200)
  for (const [client, line] of [
    [cookie, 'GET /v1/files/docs/a'],
    [dav, 'GET /dav/docs/a'],
  ] as const) {
    expect((await send(client, line)).body).toBe('content of /docs/a')
    expect(await statusOf(client, line, { host: `evil.example:${new URL(origin).port}` })).toBe(403)
    expect(await statusOf(client, line, { origin: 'http://127.0.0.1:1' })).toBe(403)
  }
  expect(await statusOf(cookie, 'GET /v1/files/docs/a', { 'sec-fetch-site': 'same-site' })).toBe(
    401,
  )
  expect(await statusOf(cookie, 'DELETE /v1/files/docs/a')).toBe(401)

  // Each login is for its own protocol, and for this listener only.
  expect(await statusOf(dav, 'GET /v1/files/docs/a')).toBe(401)
  expect(await statusOf(browser, 'GET /dav/docs/a')).toBe(401)
  expect(await statusOf(browser, 'DELETE /ocs/v2.php/core/apppassword')).toBe(404)
  expect(await statusOf({ ...dav, origin: node.api }, 'GET /dav/docs/a')).toBe(401)

  expect(await statusOf(browser, 'GET /v1/files/private/secret')).toBe(403)
  expect(await statusOf(dav, 'GET /dav/private/secret')).toBe(403)
  expect((await send(dav, 'PROPFIND /dav/')).body).toMatch(/^(?!.*private).*\/dav\/docs\//s)
  for (const method of ['SetLan', 'ListUsers'])
    expect((await call(browser, `AccessService/${method}`)).status).toBe(403)
  const smuggled = `DELETE /v1/files/private/secret HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer ${node.token}\r\n\r\n`
  await send(browser, 'GET /v1/files/docs/a', { 'transfer-encoding': 'chunked' }, smuggled)
  expect((await node.ok(['ls', '/private'])).stdout).toContain('secret')

  const narrow = await connectDav(laptop, '--path', '/docs/work')
  expect(narrow.address).toBe(`${origin}/dav/docs/work/`)
  const moveTo = (path: string) =>
    statusOf(narrow, 'MOVE /dav/docs/work/b', { destination: `${origin}/dav${path}` })
  expect([await moveTo('/docs/b'), await moveTo('/docs/work/c')]).toEqual([403, 201])
  expect(await statusOf(await connectDav(laptop, '--read-only'), 'PUT /dav/docs/x')).toBe(403)
  expect((await laptop.run(['connect', 'finder', '--path', '/private'])).code).not.toBe(0)
  await node.ok(['token', 'rm', narrow.id])
  expect(await statusOf(narrow, 'PROPFIND /dav/docs/work/')).toBe(401)

  expect(await statusOf(browser, 'DELETE /v1/session')).toBe(204)
  expect(await statusOf(browser, 'GET /v1/files/docs/a')).toBe(401)
})

test('a read-only device has WebDAV passwords too, which can be limited and revoked', async () => {
  const node = await driveWithFiles()
  const laptop = await runningDevice(node, 'laptop', '--read-only')
  const [all, narrow] = [await connectDav(laptop), await connectDav(laptop, '--path', '/docs')]
  expect(await statusOf(all, 'GET /dav/private/secret')).toBe(200)
  expect(await statusOf(all, 'PUT /dav/new')).toBe(403)
  expect(await statusOf(await logIn(laptop), 'PUT /v1/files/new')).toBe(403)
  expect(await statusOf(narrow, 'PROPFIND /dav/docs/')).toBe(207)
  for (const path of [
    '',
    'private/secret',
    'docs/../private/secret',
    'docs/%2e%2e/private/secret',
    'docs/..%2Fprivate%2Fsecret',
  ])
    expect([400, 403], path).toContain(await statusOf(narrow, `PROPFIND /dav/${path}`))
  const listed = jsonLines((await laptop.ok(['token', 'ls', '--json'])).stdout)
  expect(listed.at(-1)).toMatchObject({ id: narrow.id, paths: ['/docs'], role: 'reader' })
  await laptop.ok(['token', 'rm', narrow.id])
  expect([
    await statusOf(narrow, 'GET /dav/docs/a'),
    await statusOf(all, 'GET /dav/docs/a'),
  ]).toEqual([401, 200])
  const limited = await connectDav(
    await runningDevice(node, 'tv', '--read-only', '--path', '/docs'),
  )
  expect(await statusOf(limited, 'GET /dav/docs/a')).toBe(200)
  expect(await statusOf(limited, 'GET /dav/private/secret')).toBe(403)
  await node.ok(['device', 'rm', 'laptop'])
  await eventually(
    'the password has ended',
    async () => (await statusOf(all, 'GET /dav/docs/a')) === 401,
  )
})

test('logins on a device outlast restarts and outages, and end with the device', async () => {
  const node = await driveWithFiles()
  const laptop = await pairDevice(node)
  for (const command of ['web', 'connect davfs2']) {
    const { stderr } = await laptop.run(command.split(' '))
    expect(stderr).toMatch(/not running on this device.*dps-node start --background/s)
  }
  await laptop.start()
  for (const command of ['web --lan', 'web --no-lan', 'connect aws', 'connect rclone'])
    expect(await laptop.run(command.split(' ')), command).toMatchObject({ code: 2, stdout: '' })
  const web = async () => JSON.parse((await laptop.ok(['status', '--json'])).stdout).web
  expect(await web()).toEqual({ url: null, error: null })
  const [browser, dav] = [await logIn(laptop), await connectDav(laptop)]
  const both = async () => [
    await statusOf(browser, 'GET /v1/session'),
    await statusOf(dav, 'PROPFIND /dav/'),
  ]

  await node.stop()
  expect(await both()).toEqual([503, 503])
  expect((await send(dav, 'PROPFIND /dav/')).body).toContain('the drive is unreachable')
  await laptop.kill()
  const squatter = createServer().listen(Number(new URL(dav.origin).port), '127.0.0.1')
  cleanUp(() => void squatter.close())
  await laptop.start()
  expect((await web()).error.message).toContain('another program is using it')
  squatter.close()
  await eventually('the port is back', async () => (await web()).url === dav.origin, {
    everyMs: 500,
  })
  expect(await both()).toEqual([503, 503])
  await node.start()
  expect(await both()).toEqual([204, 207])

  const unused = await newLink(laptop)
  await node.ok(['device', 'rm', 'laptop'])
  await eventually('both have ended', async () => `${await both()}` === '401,401')
  expect((await unused.use()).status).toBe(401)
  expect((await laptop.run(['web'])).stderr).toContain('this device was removed')

  await laptop.ok(['device', 'leave'])
  expect(existsSync(join(laptop.dataDir, 'device-logins'))).toBe(false)
  await laptop.ok(['device', 'join', await inviteDevice(node)])
  await laptop.start(['--api', `0.0.0.0:${new URL(dav.origin).port}`])
  expect((await newLink(laptop)).origin).toBe(dav.origin)
  expect(await both()).toEqual([401, 401])
})

test('an interrupted transfer through a device never looks complete', async () => {
  const node = await driveWithFiles()
  const laptop = await runningDevice(node, 'laptop', '--path', '/docs')
  const dav = await connectDav(laptop)
  const big = randomBytes(48 * 1024 * 1024)
  const waiting = { expect: '100-continue' }
  const upload = begin(dav, 'PUT /dav/docs/a', waiting).on('error', () => {})
  await once(upload, 'continue')
  await new Promise((resolve) => upload.write(big, resolve))
  upload.destroy()
  const refused = begin(dav, 'PUT /dav/private/big').on('error', () => {})
  expect((await once(refused.end(big), 'response'))[0].statusCode).toBe(403)
  expect((await once(begin(dav, 'PUT /dav/docs/big').end(big), 'response'))[0].statusCode).toBe(201)
  expect((await send(dav, 'GET /dav/docs/a')).body.slice(0, 100)).toBe('content of /docs/a')

  const download = begin(dav, 'GET /dav/docs/big').on('error', () => {})
  const [response] = await once(download.end(), 'response')
  await node.ok(['device', 'rm', 'laptop'])
  await expect(text(response)).rejects.toThrow('aborted')
})

test.skipIf(!hasRclone)(
  'rclone keeps its saved address and password when the device fails over',
  async () => {
    const cluster = await TestCluster.start(3)
    const first = cluster.nodes[0]!
    const laptop = await runningDevice(first, 'laptop')
    const { address, password } = await connectDav(laptop)
    const run = promisify(execFile)
    const pass = (await run('rclone', ['obscure', password])).stdout.trim()
    const flags = [
      '--config',
      '',
      '--webdav-url',
      address,
      '--webdav-user',
      'dps',
      `--webdav-pass=${pass}`,
    ]
    const rclone = (...args: string[]) => run('rclone', [...args, ...flags])
    const [from, to] = [tempDir(), tempDir()]
    for (let at = 0; at < 40; at++)
      writeFileSync(join(from, `fíle ${at}`), randomBytes(at * 10_000))
    await rclone('copy', from, ':webdav:in', '--transfers', '8')
    await first.kill()
    await rclone('move', ':webdav:in', ':webdav:moved')
    await rclone('copy', ':webdav:moved', to)
    for (const name of readdirSync(from))
      expect(readFileSync(join(to, name)).equals(readFileSync(join(from, name))), name).toBe(true)
  },
)
