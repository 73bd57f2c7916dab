// @module-tag slow
/**
 * What belongs to a person: stars, and earlier versions with their authors. A whole node in this
 * process.
 */
import { beforeAll, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { setStars } from '../../src/metadata/users/index.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { sessionOf } from '../support/sessions.js'
import { cleanUp } from '../support/temp.js'

let peer: LocalPeer
let owner: ApiClient
beforeAll(async () => {
  peer = await startPeer('people')
  owner = peer.client
})

const send = (path: string, token: string, init: RequestInit = {}) =>
  fetch(`${peer.node.api.url}/v1/files${path}`, {
    ...init,
    headers: { authorization: `Bearer ${token}` },
  })
const put = async (path: string, body: string, token = peer.node.api.token) =>
  (await send(path, token, { method: 'PUT', body })).text()
const move = (from: string, to: string) => owner.namespace.move({ from, to })
const star = (client: ApiClient, ...paths: string[]) => client.namespace.setStars({ paths })
const starsOf = async (client: ApiClient) =>
  (await collect(client.namespace.listStars({}))).flatMap(({ entries }) =>
    entries.map(({ path }) => path),
  )
const versionsOf = async (path: string) => (await owner.versions.listVersions({ path })).versions

function clientWith(token: string) {
  const client = new ApiClient({ ...peer.node.api, token })
  cleanUp(() => client.close())
  return client
}

/** A user with the folder of the same name. */
async function person(name: string) {
  await owner.namespace.mkdir({ path: `/${name}/in`, parents: true })
  const password = 'a rather long password'
  await owner.access.setUser({ name, isNew: true, paths: [`/${name}`], password })
  const post = (path: string, body: object, session = {}) =>
    fetch(peer.node.api.url + path, {
      method: 'POST',
      body: JSON.stringify(body),
      headers: { 'content-type': 'application/json', origin: peer.node.api.url, ...session },
    })
  const session = sessionOf(await post('/v1/session', { user: name, password }))
  const tokenFor = async (path: string): Promise<string> => {
    const answer = await post(
      '/dps.api.v1.AccessService/CreateToken',
      { label: 'phone', role: 'ROLE_WRITER', paths: [path] },
      session,
    )
    return ((await answer.json()) as { secret: string }).secret
  }
  const secret = await tokenFor(`/${name}`)
  return { secret, tokenFor, client: clientWith(secret) }
}

test('stars follow moves, saves and the trash, and never reveal an out-of-scope path', async () => {
  const { client } = await person('ann')
  await put('/ann/in/a', 'one')
  await star(client, '/ann/in/a', '/ann/in')
  await put('/ann/in/a', 'two')
  await move('/ann/in/a', '/ann/in/b')
  await move('/ann/in', '/secret')
  expect(await starsOf(client)).toEqual([])
  await move('/secret', '/ann/to')
  expect(await starsOf(client)).toEqual(['/ann/to/b', '/ann/to'])
  await owner.namespace.removePath({ path: '/ann/to/b' })
  expect(await starsOf(client)).toEqual(['/ann/to'])
  await owner.versions.restore({ path: '/ann/to/b' })
  await client.namespace.setStars({ paths: ['/ann/to'], remove: true })
  expect(await starsOf(client)).toEqual(['/ann/to/b'])

  await star(client, '/ann/to/b')
  await put('/ann/to/b.tmp', 'as editors save')
  await move('/ann/to/b.tmp', '/ann/to/b')
  expect(await starsOf(client)).toEqual(['/ann/to/b'])
  await client.namespace.setStars({ paths: ['/ann/to/b'], remove: true })
  expect(await starsOf(client)).toEqual([])
})

test('stars are private, and are deleted with their user', async () => {
  const { client, tokenFor } = await person('bob')
  await star(client, '/bob')
  await star(owner, '/bob/in')
  const program = clientWith((await owner.access.createToken({ role: 'admin' })).secret)
  const narrow = clientWith(await tokenFor('/bob/in'))
  expect(await Promise.all([client, owner, program, narrow].map(starsOf))).toEqual([
    ['/bob'],
    ['/bob/in'],
    [],
    [],
  ])
  expect(JSON.stringify(await owner.access.listAudit({}))).not.toMatch(/stars/i)
  await expect(star(program, '/bob')).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  await expect(star(client, '/other')).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
  await owner.access.removeUser({ name: 'bob' })
  expect(await starsOf((await person('bob')).client)).toEqual([])
})

test('a user can have 1000 stars, and stars on removed entries are evicted for new ones', async () => {
  const { client } = await person('cat')
  const { entry } = await owner.namespace.statPath({ path: '/cat' })
  const paths = Array.from({ length: 1000 }, (_, n) => `/cat/${`${n}`.padStart(99, 'x')}`)
  await owner.sync.applyChanges({
    changes: paths.map((path) => ({
      kind: 'symlink',
      target: 'a',
      path,
      parentId: entry!.id,
      version: 0,
    })),
  })
  await star(client, ...paths)
  await expect(star(client, '/cat/in')).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  await owner.namespace.removePath({ path: paths[0]! })
  await star(client, '/cat/in')
  expect(await starsOf(client)).toEqual([...paths.slice(1), '/cat/in'])
})

test('the encoding of the star command is stable', () => {
  const added = [{ id: 1, isDirectory: true, directoryId: 2, name: 'a' }]
  expect(Buffer.from(setStars.encode({ added, removed: [3] })).toString('hex')).toBe(
    '0a09 0801 1001 1802 220161 1003'.replaceAll(' ', ''),
  )
})

test('a restricted user can read only the past versions that ended in their own folders', async () => {
  const { secret } = await person('dan')
  for (const text of ['private', 'handed over']) await put('/letter', text)
  await move('/letter', '/dan/letter')
  await put('/dan/letter', 'newest')
  const [own, foreign] = (await versionsOf('/dan/letter')).map(({ number }) => `?past=${number}`)
  expect(await (await send(`/dan/letter${own}`, secret)).text()).toBe('handed over')
  expect(await (await send(`/dan/letter${foreign}`, peer.node.api.token)).text()).toBe('private')
  const refused = {
    [`/dan/letter${foreign}`]: 404,
    [`/dan/other${own}`]: 404,
    [`/letter${foreign}`]: 403,
    [`/dan/letter${own}&at=1`]: 400,
  }
  for (const [path, status] of Object.entries(refused))
    expect((await send(path, secret)).status, path).toBe(status)
})

test('versions record who created and ended them, even after an undo', async () => {
  const { secret, client } = await person('eve')
  const link = await owner.access.createToken({ share: 'drop', paths: ['/eve'] })
  await (
    await fetch(`${peer.node.api.url}/v1/shared/${link.secret}/a`, { method: 'PUT', body: 'guest' })
  ).text()
  const { handle } = await client.edit.openWrite({ client: 'mount', path: '/eve/a' })
  await client.edit.writeFile({ handle, ranges: [{ data: Buffer.from('mount') }] })
  await client.edit.closeFile({ handle })
  await put(
    '/eve/a',
    'program',
    (await owner.access.createToken({ label: 'backup', paths: ['/'] })).secret,
  )
  await put('/eve/a', 'eve', secret)
  await owner.access.removeUser({ name: 'eve' })
  expect(await versionsOf('/eve/a')).toMatchObject([
    { putActor: 'token backup', endedActor: 'eve (token phone)' },
    { putActor: 'eve (token phone)', endedActor: 'token backup' },
    { putActor: `guest (link ${link.token!.id})` },
  ])
  const [last] = await versionsOf('/eve/a')
  await collect(owner.versions.undo({ change: last!.change }))
  expect(await owner.namespace.statPath({ path: '/eve/a' })).toMatchObject({
    putActor: 'token backup',
  })
})
