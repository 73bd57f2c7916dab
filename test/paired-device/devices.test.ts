// @module-tag slow
/** Devices and whole nodes in this process. `integration/devices.test.ts` has the commands. */
import { once } from 'node:events'
import { expect, test, vi } from 'vitest'
import { DEVICE_API_PROTOCOL } from '../../src/api-protocol/index.js'
import { PLAIN_FORM } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { decodeDeviceCode, tokenFrom } from '../../src/metadata/index.js'
import { Dialer, StreamSocket } from '../../src/network/index.js'
import { readDeviceFile } from '../../src/paired-device/file.js'
import {
  DeviceDaemon,
  DeviceLink,
  type DevicePartInit,
  joinCluster,
} from '../../src/paired-device/index.js'
import { findNode } from '../../src/paired-device/search.js'
import { DataDir } from '../../src/store/index.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { sessionOf } from '../support/sessions.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

type Invitation = Parameters<ApiClient['devices']['inviteDevice']>[0]

const join = (code: string, dataDir = tempDir()) =>
  joinCluster(dataDir, code, { defaultName: 'host' }).then(({ id }) => ({ id, dataDir }))

async function pair(inviter: ApiClient, invitation: Invitation = {}) {
  const device = await join((await inviter.devices.inviteDevice(invitation)).code)
  const link = DeviceLink.open(device.dataDir)
  const client = link.client()
  cleanUp(() => link.close())
  return { ...device, client }
}

/** Adds a user with a device. */
async function userWithDevice({ client }: LocalPeer, name: string, paths: string[]) {
  await client.access.setUser({ name, isNew: true, paths })
  return await pair(client, { user: name, name: `of-${name}` })
}

/** A client with a token that `maker` has created. */
async function programOf(
  { node, client }: LocalPeer,
  maker: ApiClient,
  role: 'reader' | 'writer' | 'admin' = 'writer',
) {
  const { secret } = await maker.access.createToken({ role, paths: maker === client ? ['/'] : [] })
  const program = new ApiClient({ url: node.api.url, token: secret })
  cleanUp(() => program.close())
  return program
}

async function dialer() {
  const made = await Dialer.create()
  cleanUp(() => made.close())
  return made
}

/** Sends a request of HTTP, and returns all that arrives until the connection ends. */
async function answerTo(socket: StreamSocket, path: string): Promise<string> {
  let text = ''
  socket.on('data', (bytes) => (text += bytes))
  socket.write(`GET ${path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n`)
  await new Promise((resolve) => socket.once('close', resolve))
  return text
}

const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'OK',
    ({ code }) => code,
  )

test('a code works for only one device, and never as a token', async () => {
  const { client, node } = await startPeer('a')
  const { code } = await client.devices.inviteDevice({})
  const { invitationId, secret } = decodeDeviceCode(code)
  const thief = new ApiClient({ url: node.api.url, token: tokenFrom(invitationId, secret).text })
  cleanUp(() => thief.close())
  expect(await codeOf(thief.access.whoAmI({}))).toBe('UNAUTHENTICATED')
  const results = await Promise.all([codeOf(join(code)), codeOf(join(code))])
  expect(results.sort()).toEqual(['NOT_FOUND', 'OK'])
  expect(await codeOf(join(code))).toBe('NOT_FOUND')
  expect(await codeOf(thief.access.whoAmI({}))).toBe('UNAUTHENTICATED')
  expect((await client.devices.listDevices({})).devices).toMatchObject([
    { name: 'host', state: 'offline', expiresAtMs: 0 },
  ])

  const short = await client.devices.inviteDevice({ ttlMs: 1 })
  await eventually('its end', async () => (await client.devices.listDevices({})).devices.length < 2)
  expect(await codeOf(join(short.code))).toBe('NOT_FOUND')
  expect(await codeOf(client.devices.inviteDevice({ name: 'a/b' }))).toBe('INVALID_ARGUMENT')
  expect(await codeOf(join(code.slice(0, -1)))).toBe('INVALID_ARGUMENT')
})

test("a device has at most its user's permissions, is not an admin, and is revoked with the user", async () => {
  const peer = await startPeer('a')
  const { client } = peer
  await client.namespace.mkdir({ path: '/mira' })
  const [owners, reader] = [await pair(client), await pair(client, { readOnly: true })]
  const miras = await userWithDevice(peer, 'mira', ['/mira'])
  const mkdir = (by: { client: ApiClient }, path: string) =>
    codeOf(by.client.namespace.mkdir({ path }))
  expect(await mkdir(miras, '/mira/a')).toBe('OK')
  expect(await mkdir(miras, '/b')).toBe('PERMISSION_DENIED')
  expect(await mkdir(reader, '/b')).toBe('PERMISSION_DENIED')
  expect(await codeOf(owners.client.access.listUsers({}))).toBe('PERMISSION_DENIED')
  expect(await codeOf(reader.client.devices.reportDevice({}))).toBe('OK')
  expect(await codeOf((await programOf(peer, client)).devices.reportDevice({}))).toBe(
    'PERMISSION_DENIED',
  )

  const invite = (by: ApiClient, what: Invitation) => codeOf(by.devices.inviteDevice(what))
  await client.access.setUser({ name: 'tom', isNew: true, paths: ['/mira'] })
  expect(await invite(miras.client, { user: 'tom' })).toBe('PERMISSION_DENIED')
  expect(await invite(miras.client, { paths: ['/b'] })).toBe('PERMISSION_DENIED')
  expect(await invite(client, { user: 'mira', paths: ['/b'] })).toBe('INVALID_ARGUMENT')
  expect(await invite(client, { user: 'nobody-here' })).toBe('NOT_FOUND')
  expect((await miras.client.devices.listDevices({})).devices).toMatchObject([{ id: miras.id }])
  expect(await codeOf(miras.client.access.removeToken({ id: owners.id }))).toBe('NOT_FOUND')

  await client.access.removeUser({ name: 'mira' })
  await expect(miras.client.access.whoAmI({})).rejects.toThrow('this device was removed')
})

test('a device manages only what it created, which is revoked with it', async () => {
  const peer = await startPeer('a')
  const tablet = await userWithDevice(peer, 'mira', ['/'])
  const stolen = await pair(peer.client, { user: 'mira' })
  const linkOf = async ({ client }: typeof tablet) =>
    (await client.access.createToken({ share: 'view', paths: ['/'] })).token!.id
  const [hers, own] = [await linkOf(tablet), await linkOf(stolen)]
  const { access, devices } = stolen.client
  expect(await codeOf(access.setLink({ id: own, ttlMs: 0 }))).toBe('OK')
  expect(await codeOf(access.setLink({ id: hers, ttlMs: 0 }))).toBe('NOT_FOUND')
  expect(await codeOf(access.removeToken({ id: tablet.id }))).toBe('NOT_FOUND')
  expect(await codeOf(access.addPasskey({}))).toBe('PERMISSION_DENIED')
  await devices.addAppDevice({})
  await devices.inviteDevice({})
  await peer.client.access.removeToken({ id: stolen.id })
  const { tokens } = await peer.client.access.listTokens({})
  expect(tokens.map(({ id }) => id).sort()).toEqual([tablet.id, hers].sort())
})

test('a device created with an expiring token expires with it', async () => {
  const { client, node } = await startPeer('a')
  const { secret, token } = await client.access.createToken({ ttlMs: 86_400_000 })
  const program = new ApiClient({ url: node.api.url, token: secret })
  cleanUp(() => program.close())
  await pair(program)
  const { expiresAtMs } = token!
  expect((await client.devices.listDevices({})).devices).toMatchObject([{ expiresAtMs }])
})

test('only a device can reach the API over libp2p, never as a local caller, and within a limit', async () => {
  const { client, node } = await startPeer('a')
  const { nodes, token, clusterId } = readDeviceFile((await pair(client)).dataDir)
  const { signal } = new AbortController()
  const line = await (await dialer()).dial(node.peerId, nodes[0]!.addrs, signal)
  expect(await answerTo(new StreamSocket(line.openStream(DEVICE_API_PROTOCOL)), '/live')).toBe('')
  const { invitationId, secret } = decodeDeviceCode((await client.devices.inviteDevice({})).code)
  const open = async (token: string) => {
    const session = await findNode(await dialer(), nodes, { token, clusterId }, signal)
    cleanUp(() => session.close())
    return () => new StreamSocket(session.openApi())
  }
  const invited = await open(tokenFrom(invitationId, secret).text)
  expect(await answerTo(invited(), '/live')).toBe('')
  for (const other of [node.api.token, (await client.access.createToken({})).secret]) {
    expect(await codeOf(open(other))).toBe('UNAUTHENTICATED')
  }

  const [first, second] = [await open(token), await open(token)]
  expect(await answerTo(first(), '/live')).toContain('200 OK')
  expect((await fetch(`${node.api.url}/metrics`)).status).toBe(200)
  expect(await answerTo(first(), '/metrics')).toContain('401 Unauthorized')
  for (let count = 0; count < 128; count++) {
    const socket = first()
    socket.write('GET /live HTTP/1.1\r\nhost: localhost\r\n\r\n')
    await once(socket, 'data')
  }
  expect(await answerTo(second(), '/live')).toBe('')
})

test('each member shows what a device reports', async () => {
  const [a, b] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const dataDir = tempDir()
  await (await DataDir.open(dataDir, { create: true })).close()
  await join((await a.client.devices.inviteDevice({})).code, dataDir)
  const parts = vi.fn((_: DevicePartInit) => [])
  const device = await DeviceDaemon.start({
    dataDir,
    log: { level: 'silent' },
    addrs: [],
    web: { port: 0, webDir: undefined, commandForm: PLAIN_FORM },
    parts,
  })
  cleanUp(() => device.stop())
  const listed = async (state: string) => {
    const [found] = (await b.client.devices.listDevices({})).devices
    return found?.state === state && found
  }
  await eventually('online', () => listed('online'))

  const { report } = parts.mock.calls[0]![0]
  const pair = {
    state: 'synced',
    files: 3,
    pending: 0,
    conflicts: 1,
    problems: 0,
    message: '',
  } as const
  const many = Array.from({ length: 100 }, (_, at) => ({ ...pair, path: `/${at}`.repeat(100) }))
  report([{ ...pair, path: '/a', state: 'asking', message: 'x'.repeat(50_000) }, ...many])
  const { pairs, lastContactMs } = await eventually('the report', () => listed('asking'))
  expect(pairs[0]).toMatchObject({ path: '/a', files: 3, conflicts: 1, message: 'x'.repeat(200) })
  expect(lastContactMs).toBeGreaterThan(0)

  await device.stop()
  expect(await eventually('offline', () => listed('offline'))).toMatchObject({ pairs })
})

const HALTED = { path: '/mira', state: 'asking', message: 'secret text' } as const

async function syncProblems(client: ApiClient): Promise<string[]> {
  const { problems } = (await client.node.status({})).health!
  return problems.filter(({ serviceId }) => serviceId === 'sync').map(({ message }) => message)
}

test('device and node problems are shown only to admins, and persist across a restart', async () => {
  const peer = await startPeer('a')
  const { client, node } = peer
  const miras = await userWithDevice(peer, 'mira', ['/mira'])
  await miras.client.devices.reportDevice({ pairs: [{ ...HALTED, conflicts: 1 }] })
  await client.devices.reportDevice({ pairs: [{ path: '/', state: 'incomplete', problems: 2 }] })
  const expected = [
    'Sync on of-mira (mira) is waiting for your decision',
    "Some files on a can't be synced",
    'There are sync conflicts on of-mira (mira)',
  ]
  await expect.poll(() => syncProblems(client)).toEqual(expected)
  const get = (path: string, token: string) =>
    fetch(node.api.url + path, { headers: { authorization: `Bearer ${token}` } })
  expect(await (await get('/metrics', node.api.token)).text()).toContain(
    'dps_devices_needing_attention{reason="asking"} 1',
  )
  const { secret } = await client.access.createToken({ role: 'reader', paths: ['/'] })
  for (const path of ['/health', '/admin/summary']) {
    expect(await (await get(path, node.api.token)).text()).toContain('of-mira')
    expect(await (await get(path, secret)).text()).not.toContain('of-mira')
  }
  for (const path of ['/ready', '/health']) expect((await get(path, secret)).status).toBe(200)
  const reader = await programOf(peer, client, 'reader')
  expect(await syncProblems(reader)).toEqual([])
  for await (const { cluster } of reader.monitor.watchCluster({})) {
    expect(cluster!.alerts).toEqual([])
    break
  }

  await node.stop()
  const { client: again } = await startPeer('a', {}, peer.dataDir)
  await expect.poll(() => syncProblems(again)).toEqual(expected)
  const [listed] = (await again.devices.listDevices({})).devices
  expect(listed).toMatchObject({ state: 'offline', pairs: [HALTED] })
  expect(listed!.lastContactMs).toBeGreaterThan(0)
  await again.access.removeToken({ id: miras.id })
  await again.devices.reportDevice({})
  await expect.poll(() => syncProblems(again)).toEqual([])
})

test('only a user with write access can answer, and only for the changes that were shown', async () => {
  const peer = await startPeer('a')
  const { client, node } = peer
  const { client: laptop } = await userWithDevice(peer, 'mira', ['/mira'])
  const { client: toms } = await userWithDevice(peer, 'tom', ['/mira/a', '/tom'])
  const places = ['/mira/a', '/mira/b'].map((path) => ({ path, isFolder: true, removed: 30 }))
  const question = {
    pair: 'p',
    path: '/mira',
    changesId: 'c',
    places,
    fingerprints: 'f',
    encrypted: 7,
  }
  const listed = async (by: ApiClient) => (await by.devices.listQuestions({})).questions
  const ask = async () => {
    await laptop.devices.askQuestion(question)
    return (await eventually('the question', async () => (await listed(client))[0])).id
  }
  expect(await codeOf(toms.devices.askQuestion(question))).toBe('PERMISSION_DENIED')
  expect(await codeOf(laptop.devices.askQuestion({ ...question, path: '/mira/a' }))).toBe(
    'INVALID_ARGUMENT',
  )
  await laptop.devices.reportDevice({ pairs: [HALTED] })
  const [outdated, id] = [await ask(), await ask()]
  expect(await listed(toms)).toEqual([])
  expect(await listed(client)).toMatchObject([{ encrypted: 7 }])

  const answer = (by: ApiClient, id: string) =>
    codeOf(by.devices.answerQuestion({ id, choice: 'apply' }))
  expect(await answer(laptop, id)).toBe('PERMISSION_DENIED')
  expect(await answer(await programOf(peer, laptop), id)).toBe('NOT_FOUND')
  expect(await answer(await programOf(peer, client, 'admin'), id)).toBe('PERMISSION_DENIED')
  expect(await answer(client, outdated)).toBe('NOT_FOUND')
  const password = 'a long password of mira'
  await client.access.setUser({ name: 'mira', password, keepTokens: true })
  const post = (path: string, body: object, session = {}) => {
    const headers = { 'content-type': 'application/json', origin: node.api.url, ...session }
    return fetch(node.api.url + path, { method: 'POST', headers, body: JSON.stringify(body) })
  }
  const session = sessionOf(await post('/v1/session', { user: 'mira', password }))
  const asMira = async (rights: { role: 'reader' | 'writer'; paths: string[] }) => {
    await client.access.setUser({ name: 'mira', ...rights })
    const body = { id, choice: 'SYNC_CHOICE_APPLY' }
    return (await post('/dps.api.v1.DeviceService/AnswerQuestion', body, session)).status
  }
  expect(await asMira({ role: 'reader', paths: ['/mira'] })).toBe(403)
  expect(await asMira({ role: 'writer', paths: ['/mira/a/x', '/mira/b'] })).toBe(403)
  expect(await asMira({ role: 'writer', paths: ['/mira'] })).toBe(200)
  expect(await answer(client, id)).toBe('NOT_FOUND')

  const answers = async (by: ApiClient, path: string) => {
    const found = []
    for await (const one of by.devices.readAnswers({ path })) found.push(one)
    return found
  }
  expect(await answers(toms, '/')).toMatchObject([
    { choice: 'apply', places: [places[0]], fingerprints: 'f' },
  ])
  expect(await answers(toms, '/tom')).toEqual([])
  const { entries } = await client.access.listAudit({})
  expect(entries).toContainEqual(
    expect.objectContaining({
      who: 'mira',
      method: 'answerQuestion',
      subject: 'apply: 60 files removed',
    }),
  )

  await ask()
  await laptop.devices.reportDevice({ pairs: [{ ...HALTED, state: 'synced' }] })
  await expect.poll(() => listed(client)).toEqual([])
  expect(await answers(laptop, '/mira')).toHaveLength(1)
})
