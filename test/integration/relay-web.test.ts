// @module-tag full
/** Browsers reach a drive through a relay, with a certificate that the drive gets from Pebble. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { connect as connectHttp2 } from 'node:http2'
import { type RequestOptions, request } from 'node:https'
import { type AddressInfo, connect, createServer } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { connect as connectTls, type TLSSocket } from 'node:tls'
import { describe, expect, test } from 'vitest'
import { CALLS_PREFACE } from '../../src/api-protocol/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { invite, startMachine } from '../support/household.js'
import { hasPebble, startPebble } from '../support/pebble.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { recover, untilOnSpare } from '../support/recovery.js'
import { spawnRelay } from '../support/relays.js'
import { bounded, cleanUp, eventually } from '../support/temp.js'
import { runTemporary } from '../support/temporary-peers.js'
import { freePort, TestCluster } from '../support/test-cluster.js'
import { browserOn, hasBrowser, hasCertutil, openPage, putFiles, trusting } from '../web/browser.js'

const NAME = 'drive.example.org'

/** Starts a relay whose port for browsers stands in for 443, and an authority that validates there. */
async function internet(lifetimeS?: number) {
  const port = await freePort()
  const [relay, pebble] = await Promise.all([
    spawnRelay({ env: { DPS_NETWORK_RELAY_WEB_LISTEN: `127.0.0.1:${port}` } }),
    startPebble(port, lifetimeS),
  ])
  const flags = ['--acme', pebble.url, '--yes']
  const open = async (path: string, options: RequestOptions & { body?: string } = {}) => {
    const target = { host: '127.0.0.1', port, servername: NAME, ca: pebble.root, agent: false }
    const headers = { host: NAME, ...options.headers }
    const sent = request({ ...target, path, ...options, headers }).end(options.body)
    return ((await once(sent, 'response')) as [IncomingMessage])[0]
  }
  return {
    ...{ relay, pebble, port, flags, open },
    async get(...args: Parameters<typeof open>) {
      const response = await open(...args)
      const { serialNumber } = (response.socket as TLSSocket).getPeerCertificate()
      return { status: response.statusCode, bytes: await buffer(response), serialNumber }
    },
    async attach(home: TestNode, ...more: string[]) {
      const { code } = await relay.invite('anna', '--web', NAME)
      return home.ok(['relay', 'add', code, '--web', NAME, ...flags, ...more])
    },
  }
}

/** Shares a path, and returns the link, and the path at which its files are downloaded. */
async function share(node: TestNode, path: string, ...flags: string[]) {
  const link = /^https?:\S+/m.exec((await node.ok(['share', path, ...flags])).stdout)![0]
  return { link, files: `/v1/shared/${link.split('#share=')[1]}` }
}

/** Forwards a new port to `target`, and records all bytes in both directions. */
async function capture(target: number) {
  const pieces: Buffer[] = []
  let connections = 0
  const server = createServer((caller) => {
    connections++
    const callee = connect(target, '127.0.0.1')
    for (const [from, to] of [
      [caller, callee],
      [callee, caller],
    ] as const) {
      from.on('data', (piece) => pieces.push(piece)).on('error', () => to.destroy())
      from.pipe(to)
    }
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  cleanUp(() => void server.close())
  return {
    port: (server.address() as AddressInfo).port,
    bytes: () => Buffer.concat(pieces),
    connections: () => connections,
  }
}

const problemsOf = async (node: TestNode) =>
  JSON.stringify(JSON.parse((await node.run(['status', '--json'])).stdout).health)

describe.skipIf(!hasPebble)('with Pebble', () => {
  test.skipIf(!hasBrowser || !hasCertutil)(
    'Chromium downloads from a share link without a warning, and the relay sees no name or content',
    async () => {
      const { relay, pebble, port, flags } = await internet()
      const home = await spawnNode({ env: pebble.env })
      const content = 'Dear Grandma, all is well. '.repeat(40_000)
      await home.ok(['mkdir', '/holiday'])
      await putFiles(home, { '/holiday/postcard.txt': content })
      const [outside, inside] = [
        await capture(port),
        await capture(Number(relay.listen.split('/')[4])),
      ]
      const { code } = await relay.invite('--web', NAME, '--address', `127.0.0.1:${inside.port}`)
      await home.ok(['relay', 'add', code, '--web', NAME, ...flags])
      const { link } = await share(home, '/holiday/postcard.txt')
      expect(link).toMatch(`https://${NAME}/#share=`)

      const dns = `--host-resolver-rules=MAP ${NAME} 127.0.0.1:${outside.port}, MAP * ~NOTFOUND`
      const browser = await browserOn(trusting(pebble.rootFile), [dns])
      // Unlike `openPage`, this fails at a warning.
      const page = await browser.newPage()
      await page.goto(link)
      const [download] = await Promise.all([
        page.waitForEvent('download'),
        page.getByText('Download', { exact: true }).first().click(),
      ])
      expect(readFileSync(await download.path(), 'utf8')).toBe(content)
      // With six connections each, five browsers on one network would reach the relay's limit.
      expect(outside.connections()).toBeLessThan(4)
      const bare = await openPage(`https://${NAME}/`, { browser })
      await bare.page.getByText('This address only opens share links.').waitFor()

      expect(outside.bytes().includes(NAME)).toBe(true)
      for (const bytes of [outside.bytes(), inside.bytes()]) {
        expect(bytes.length).toBeGreaterThan(content.length)
        for (const secret of ['postcard', 'holiday', 'Grandma', link.split('=')[1]!])
          expect(bytes.includes(secret), secret).toBe(false)
      }
    },
  )

  test('only links are served until an admin allows the login, and no caller is local', async () => {
    const { relay, pebble, flags, get, open, port } = await internet()
    const home = await spawnNode({ env: pebble.env })
    await home.ok(['mkdir', '/photos'])
    await putFiles(home, { '/photos/a.txt': 'shared', '/diary.txt': 'private' })
    const { files } = await share(home, '/photos')
    const { code } = await relay.invite('--web', NAME)
    const refused = await home.run(['relay', 'add', code, '--web', NAME, '--acme', pebble.url])
    expect(refused.stderr).toMatch(
      / {2}\/photos \(share link \w+\)\n.*must trust the relay's operator.*\n.*terms/,
    )
    expect(pebble.orders()).toBe(0)
    await home.ok(['relay', 'add', code, '--web', NAME, ...flags])
    expect((await home.ok(['status'])).stdout).toMatch(
      /Web +https:\S+ +share links only, through \S+ certificate/,
    )

    expect(`${(await get(`${files}/a.txt`)).bytes}`).toBe('shared')
    const owner = { headers: { authorization: `Bearer ${home.token}` } }
    const closed = [
      '/v1/files/diary.txt',
      '/dav/diary.txt',
      '/v1/session',
      '/health',
      '/metrics',
      '/bucket/key',
    ]
    for (const path of closed) expect((await get(path, owner)).status, path).toBe(403)
    const session = connectHttp2(`https://127.0.0.1:${port}`, { servername: NAME, ca: pebble.root })
    cleanUp(() => session.destroy())
    session.on('error', () => {})
    const stream = session.request({ ':path': closed[0], ':authority': NAME, ...owner.headers })
    expect((await bounded('a response', once(stream.resume(), 'response')))[0][':status']).toBe(403)
    // Our own client doesn't use HTTP for small calls.
    const calls = connectTls({ host: '127.0.0.1', port, servername: NAME, ca: pebble.root })
    await once(calls, 'secureConnect')
    calls.on('error', () => {}).write(CALLS_PREFACE)
    // An accepted connection would stay open until its timeout of 10 s.
    await once(calls.resume(), 'close', { signal: AbortSignal.timeout(8_000) })

    await home.ok(['relay', 'web', NAME, '--login', ...flags])
    expect(`${(await get('/dav/diary.txt', owner)).bytes}`).toBe('private')
    expect((await get('/dav/diary.txt')).status).toBe(401)
    const forged = { 'x-forwarded-for': '192.168.1.5', 'content-type': 'application/json' }
    const body = JSON.stringify({ user: 'nobody', password: 'wrong' })
    await get('/v1/session', {
      method: 'POST',
      headers: { ...forged, origin: `https://${NAME}` },
      body,
    })
    await eventually('the audit log has the caller', async () =>
      (await home.ok(['audit'])).stdout.includes('relayed 127.0.0.1'),
    )
    expect((await get('/metrics')).status).toBe(401)

    // A connection that may log in doesn't outlive that permission.
    await putFiles(home, { '/large': randomBytes(64 * MIB, 1) })
    const reading = await open('/dav/large', owner)
    await home.ok(['relay', 'web', NAME, ...flags])
    await expect(buffer(reading)).rejects.toThrow()
    expect((await get('/dav/diary.txt', owner)).status).toBe(403)

    await home.ok(['relay', 'web', 'off'])
    await expect(get(`${files}/a.txt`)).rejects.toThrow()
    expect((await share(home, '/photos')).link).not.toContain(NAME)
    expect(pebble.orders()).toBe(1)
  })

  test('a household gets only the name that the operator has allowed it', async () => {
    const { relay, pebble, flags, get, attach } = await internet()
    const [anna, ben] = await Promise.all([
      spawnNode({ env: pebble.env }),
      spawnNode({ env: pebble.env }),
    ])
    await attach(anna)
    expect((await relay.run('invite', 'ben', '--web', NAME)).stderr).toContain('belongs to anna')
    const added = await ben.run([
      'relay',
      'add',
      (await relay.invite('ben')).code,
      '--web',
      NAME,
      ...flags,
    ])
    expect(added.code).toBe(3)
    expect(added.stderr).toContain(`relay allow HOUSEHOLD ${NAME}`)
    expect(jsonLines((await ben.ok(['relay', 'ls', '--json'])).stdout)).toMatchObject([
      { kind: 'relay' },
    ])
    await expect(get('/', { servername: 'ben.example.org' })).rejects.toThrow()

    await relay.run('allow', 'ben', 'https://Ben.Example.org/')
    await ben.ok(['relay', 'web', 'ben.example.org', ...flags])
    await putFiles(ben, { '/b.txt': 'of ben' })
    const { files } = await share(ben, '/b.txt')
    expect(`${(await get(files, { servername: 'ben.example.org' })).bytes}`).toBe('of ben')
    expect((await get(files)).status).toBe(401)

    await relay.run('allow', 'anna', 'off')
    await eventually('it is a problem', async () =>
      (await problemsOf(anna)).includes('web-name-refused'),
    )
    await expect(get('/')).rejects.toThrow()
    await relay.run('allow', 'anna', NAME)
    await eventually('it works again', () => anna.ok(['relay', 'ls']))

    // Adding a relay later must not make the links public again.
    const { name } = jsonLines((await anna.ok(['relay', 'ls', '--json'])).stdout)[0]!
    expect((await anna.ok(['relay', 'rm', `${name}`])).stderr).toContain('no longer work')
    await anna.ok(['relay', 'add', (await relay.invite('anna2')).code, '--yes'])
    expect((await anna.ok(['status'])).stdout).not.toContain(NAME)
  })

  test('the certificate is renewed, and a renewal that fails is a problem', async () => {
    const { pebble, get, attach } = await internet(18)
    const home = await spawnNode({ env: pebble.env })
    await attach(home)
    const first = (await get('/icon.svg')).serialNumber
    await eventually('it is renewed', async () => (await get('/icon.svg')).serialNumber !== first)
    expect(pebble.orders()).toBe(2)

    await pebble.stop()
    const failing =
      /can't renew the certificate from [^"]*ECONNREFUSED.*the node retries.*web-certificate-failing/
    await eventually('it is a problem', async () => failing.test(await problemsOf(home)))
  })

  test("a name that doesn't lead to the relay gets the authority's explanation, and one order", async () => {
    const { relay } = await internet()
    const pebble = await startPebble(await freePort())
    const home = await spawnNode({ env: pebble.env })
    const { code } = await relay.invite('--web', NAME)
    const added = await home.run([
      'relay',
      'add',
      code,
      '--web',
      NAME,
      '--acme',
      pebble.url,
      '--yes',
    ])
    expect(added.code).toBe(3)
    expect(added.stderr).toMatch(
      /can't get a certificate from .*Failed to connect.*\n.*points to the relay/,
    )
    expect((await home.run(['relay', 'ls'])).stdout).toContain('not working')
    expect((await home.ok(['share', '/'])).stderr).toContain("the link doesn't work at the moment")
    expect(pebble.orders()).toBe(1)
  })

  test('links of every member use the address, and another one serves it during a restart', async () => {
    const { pebble, get, attach } = await internet()
    const { nodes } = await TestCluster.start(3, () => ({ env: pebble.env }))
    const [first, second] = nodes as [TestNode, TestNode]
    await putFiles(first, { '/a.txt': 'still here' })
    await attach(first)
    const { link, files } = await share(second, '/a.txt')
    expect(link).toContain(NAME)
    expect((await second.ok(['status'])).stdout).toContain('share links only, assigned to')
    const before = await get(files)
    expect(pebble.orders()).toBe(1)

    await first.kill()
    const after = await eventually('another member serves', () => get(files), {
      timeoutMs: 120_000,
    })
    expect(`${after.bytes}`).toBe('still here')
    await first.start()
    await eventually(
      'the first serves again',
      async () => (await get(files)).serialNumber === before.serialNumber,
    )
    expect(pebble.orders()).toBe(2)
  }, 240_000)

  test('after a spare has taken over, the old server gives the name up', async () => {
    const { relay, pebble, get, attach } = await internet()
    const server = await startMachine('server', { env: pebble.env })
    const spare = await startMachine('desktop', { env: pebble.env })
    await spare.ok(['cluster', 'join', await invite(server)])
    await attach(server)
    await untilOnSpare(server)
    await spare.stop()
    await server.stop()
    // Otherwise the relay may get the new secret at once, and never accept the old server.
    process.kill(relay.pid, 'SIGSTOP')
    await recover(spare).finally(() => process.kill(relay.pid, 'SIGCONT'))

    // It doesn't know yet that it was replaced, and gets the name first.
    await server.start()
    await eventually('the old server serves', () => get('/icon.svg'))
    await spare.start()
    await spare.ok(['put', '-', '/new.txt'], { input: 'on the spare' })
    const { files } = await share(spare, '/new.txt')
    const isServed = async () => `${(await get(files)).bytes}` === 'on the spare'
    await eventually('the spare serves', isServed, { timeoutMs: 120_000 })
  })

  test("a limited user's links use the address, but only an admin sees or changes it", async () => {
    const { pebble, flags, attach } = await internet()
    const home = await spawnNode({ env: pebble.env })
    await attach(home)
    await home.ok(['mkdir', '/kid'])
    const created = await home.ok(['token', 'create', '--path', '/kid', '--json'])
    const env = { DPS_NODE: home.api, DPS_TOKEN: JSON.parse(created.stdout).token }
    const asKid = (...words: string[]) => runTemporary(words, { env })
    expect((await asKid('share', '/kid')).stdout).toContain(`https://${NAME}/#share=`)
    expect(JSON.parse((await asKid('status', '--json')).stdout)).not.toHaveProperty('web')
    for (const words of [['off'], [NAME, '--login', ...flags]])
      expect((await asKid('relay', 'web', ...words)).stderr).toContain('not an admin')
  })

  test('browsers that stop reading lose nothing, and hold up nobody', async () => {
    const { pebble, get, open, attach } = await internet()
    const home = await spawnNode({ env: pebble.env })
    // The smaller files fit into the buffers, so the drive closes their connections early.
    const all = [7, 9, 24].map((mib) => Buffer.from(randomBytes(mib * MIB, mib)))
    await home.ok(['mkdir', '/all'])
    await putFiles(home, Object.fromEntries(all.map((bytes, at) => [`/all/${at}`, bytes])))
    await attach(home)
    const { files } = await share(home, '/all')
    const paused = await Promise.all(all.map((_, at) => open(`${files}/${at}`)))
    // They share the household's bandwidth, so after this all buffers are full.
    expect((await get(`${files}/2`)).bytes.equals(all[2]!)).toBe(true)
    for (const [at, response] of paused.entries())
      expect((await buffer(response)).equals(all[at]!)).toBe(true)
  })
})

test("a relay that can't open its port says so, and the address is not set", async () => {
  const taken = await capture(1)
  const [relay, home] = await Promise.all([
    spawnRelay({ env: { DPS_NETWORK_RELAY_WEB_LISTEN: `127.0.0.1:${taken.port}` } }),
    spawnNode(),
  ])
  const web = ['relay', 'web', NAME, '--acme', 'https://127.0.0.1:1/dir', '--yes']
  expect((await home.run(web)).stderr).toContain('has no relay')
  await home.ok(['relay', 'add', (await relay.invite('--web', NAME)).code, '--yes'])
  expect((await home.run(web)).stderr).toContain("can't open its port for browsers")
  expect(relay.stderr).toContain('network.relay_web_listen')
  expect((await home.ok(['status'])).stdout).not.toContain(NAME)
  expect((await home.run(['relay', 'web', `${NAME}:8443`])).stderr).toContain('without a port')
})
