// @module-tag full
/**
 * What tokens may do with other tokens, and what people do with their own account, on whole nodes.
 */
import { generateKeyPairSync } from 'node:crypto'
import { expect, test } from 'vitest'
import { ApiClient } from '../../../src/client/index.js'
import { cli } from '../../cli/support.js'
import { type LocalPeer, startPeer, startPeers } from '../../support/nodes.js'
import { sessionOf } from '../../support/sessions.js'
import { cleanUp, eventually } from '../../support/temp.js'

const PASSWORD = 'the planted password'
const FIREFOX = 'Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0'

/** Logs mira in. */
async function browserAt({ node, client }: LocalPeer, password = PASSWORD) {
  await client.access.listUsers({})
  const { url } = node.api
  const body = JSON.stringify({ user: 'mira', password })
  const login = await fetch(`${url}/v1/session`, {
    method: 'POST',
    body,
    headers: { 'user-agent': FIREFOX },
  })
  const session = sessionOf(login)
  const headers = { ...session, origin: url, 'content-type': 'application/json' }
  const call = async (method: string, message = {}) => {
    const init = { method: 'POST', headers, body: JSON.stringify(message) }
    return JSON.parse(await (await fetch(`${url}/dps.api.v1.AccessService/${method}`, init)).text())
  }
  /** Resolves when the stream is open. `ended` resolves when the node closes it. */
  const follow = async () => {
    const answer = await fetch(`${url}/dps.api.v1.NamespaceService/FollowChanges`, {
      method: 'POST',
      headers: { ...headers, 'content-type': 'application/connect+json' },
      body: Buffer.concat([Buffer.of(0, 0, 0, 0, 2), Buffer.from('{}')]),
    })
    return { ended: answer.text() }
  }
  const isIn = async () => (await call('WhoAmI')).user === 'mira'
  const logOut = () => fetch(`${url}/v1/session`, { method: 'DELETE', headers })
  return { call, follow, isIn, logOut, cookie: session.cookie }
}

function clientOf({ node }: LocalPeer, token: string): ApiClient {
  const client = new ApiClient({ url: node.api.url, token })
  cleanUp(() => client.close())
  return client
}

async function addMira({ client }: LocalPeer): Promise<void> {
  await client.namespace.mkdir({ path: '/a/b', parents: true })
  await client.access.setUser({ name: 'mira', isNew: true, password: PASSWORD, paths: ['/a'] })
}

test('a read-only token changes nothing, and a limited token can access only what it created', async () => {
  const peer = await startPeer('a')
  await addMira(peer)
  const mira = await browserAt(peer)
  const link = (await mira.call('CreateToken', { share: 'SHARE_KIND_VIEW', paths: ['/a/b'] })).token
    .id
  const tokenWith = async (rights: object) => {
    const { secret, token } = await mira.call('CreateToken', rights)
    return { id: token.id as string, client: clientOf(peer, secret) }
  }
  const idsOf = async ({ access }: ApiClient) =>
    (await access.listTokens({})).tokens.map(({ id }) => id).sort()

  const reader = await tokenWith({ readOnly: true })
  const { access, edit } = reader.client
  for (const call of [
    () => access.createToken({ share: 'view', paths: ['/a'] }),
    () => access.createToken({ readOnly: true }),
    () => access.setLink({ id: link, password: '' }),
    () => access.removeToken({ id: link }),
    () => access.removeToken({ id: reader.id }),
    () => edit.lockFile({}),
  ]) {
    await expect(call(), `${call}`).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
  }
  expect(await idsOf(reader.client)).toEqual([reader.id])

  for (const rights of [{ paths: ['/a/b'] }, { ttlMs: 3_600_000 }]) {
    const { id, client } = await tokenWith(rights)
    const child = (await client.access.createToken({ share: 'view', paths: ['/a/b'] })).token!.id
    expect(await idsOf(client)).toEqual([id, child].sort())
    await expect(client.access.setLink({ id: link, password: '' })).rejects.toMatchObject({
      code: 'NOT_FOUND',
    })
    await expect(client.access.removeToken({ id: link })).rejects.toMatchObject({
      code: 'NOT_FOUND',
    })
    await client.access.removeToken({ id: child })
  }

  const full = (await tokenWith({})).client
  expect(await idsOf(full)).not.toContain(link)
  for (const call of [
    () => full.access.showAccount({}),
    () => full.access.changePassword({ oldPassword: PASSWORD, newPassword: 'another password' }),
    () => full.access.addPasskey({}),
    () => full.access.removePasskey({}),
    () => full.access.endLogin({}),
  ]) {
    await expect(call(), `${call}`).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
  }
})

test('logins and passwords are revoked on every node, and their running calls are aborted', async () => {
  const [first, second] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  await addMira(first)
  const [here, stolen, other] = [
    await browserAt(first),
    await browserAt(second),
    await browserAt(second),
  ]
  const { logins } = await here.call('ShowAccount')
  expect(logins).toMatchObject([
    { name: 'Firefox on Linux', nodeName: 'n1', from: '127.0.0.1' },
    { nodeName: 'n1' },
    { nodeName: 'n0', isCurrent: true },
  ])
  const { ended } = await stolen.follow()
  await here.call('EndLogin', { id: logins[1].id })
  expect(await ended).toContain('unauthenticated')
  expect([await stolen.isIn(), await other.isIn()]).toEqual([false, true])

  const publicKey = generateKeyPairSync('ed25519')
    .publicKey.export({ type: 'spki', format: 'der' })
    .toString('base64')
  for (const id of ['AAAA', 'BBBB']) await here.call('AddPasskey', { id, publicKey })
  await here.call('RemovePasskey', { id: 'AAAA' })
  expect((await here.call('ShowAccount')).passkeys).toEqual([
    { id: 'BBBB', name: 'Firefox on Linux', createdAtMs: expect.stringMatching(/^\d{13}$/) },
  ])

  const { secret } = await other.call('CreateToken')
  const change = { oldPassword: PASSWORD, newPassword: 'a planted new one', endTokens: true }
  expect(await here.call('ChangePassword', change)).toEqual({ endedTokens: 1 })
  await eventually('the other login has ended', async () => !(await other.isIn()))
  await expect(clientOf(first, secret).access.whoAmI({})).rejects.toMatchObject({
    code: 'UNAUTHENTICATED',
  })
  expect(await here.call('CreateToken')).toHaveProperty('secret')
  expect(await (await browserAt(first)).isIn()).toBe(false)
  const last = await browserAt(second, change.newPassword)
  expect((await last.logOut()).status).toBe(204)
  const account = await here.call('ShowAccount')
  expect(account.logins).toHaveLength(1)
  const shown = JSON.stringify([account, await first.client.access.listAudit({})])
  for (const hidden of ['planted', here.cookie.split('=')[1]]) expect(shown).not.toContain(hidden)
})

test('guesses of the old password count as failed logins', async () => {
  const peer = await startPeer('a')
  await addMira(peer)
  const { call } = await browserAt(peer)
  const change = async (oldPassword: string) =>
    (await call('ChangePassword', { oldPassword, newPassword: 'another password' })).code
  const codes = await Promise.all(Array.from({ length: 12 }, () => change('a wrong guess')))
  expect(new Set(codes)).toEqual(new Set(['permission_denied', 'resource_exhausted']))
})

test('a reset with --keep-tokens leaves them until --end-tokens, and a new user inherits nothing from a former user of the same name', async () => {
  const peer = await startPeer('a')
  await addMira(peer)
  const { secret } = await (await browserAt(peer)).call('CreateToken')
  const { access } = clientOf(peer, secret)
  const run = (argv: string) => cli(['--data-dir', peer.dataDir, ...argv.split(' ')])
  const changed = await run('user set mira --new-password --keep-tokens')
  expect(await access.whoAmI({})).toMatchObject({ user: 'mira' })
  expect((await run('user set mira --end-tokens')).stdout).toContain('revoked 1 credential')
  await expect(access.whoAmI({})).rejects.toMatchObject({ code: 'UNAUTHENTICATED' })

  const old = await browserAt(peer, /password: (.*)/.exec(changed.stdout)![1])
  expect(await old.call('CreateToken')).toHaveProperty('secret')
  await peer.client.access.removeUser({ name: 'mira' })
  await addMira(peer)
  expect(await old.isIn()).toBe(false)
  expect(await (await browserAt(peer)).call('ListTokens')).toEqual({ tokens: [] })
})
