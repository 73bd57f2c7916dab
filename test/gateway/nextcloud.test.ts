// @module-tag slow
/** Nextcloud's protocol at whole nodes. `test/interop/nextcloud.test.ts` has a real client. */
import { hash } from 'node:crypto'
import { beforeAll, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { APP_LOGIN_MS, AppLogins } from '../../src/gateway/access/app-logins.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeers } from '../support/nodes.js'
import { cleanUp } from '../support/temp.js'

const FILES = '/remote.php/dav/files/owner'
const UPLOADS = '/remote.php/dav/uploads/owner'
const USER = '/ocs/v2.php/cloud/user?format=json'
const NAMESPACES =
  'xmlns="DAV:" xmlns:oc="http://owncloud.org/ns" xmlns:nc="http://nextcloud.org/ns"'
const PUBLIC_URL = 'https://drive.example.org'

let peers: LocalPeer[]
let owner: ApiClient
beforeAll(async () => {
  peers = await startPeers(2, {
    'api.public_url': PUBLIC_URL,
    'api.trusted_proxies': ['127.0.0.1'],
  })
  owner = peers[0]!.client
})

function appWith(secret: string, node = 0) {
  const send = async (method: string, path: string, headers: object = {}, body?: string) => {
    const answer = await fetch(peers[node]!.node.api.url + path, {
      method,
      headers: { ...(secret && { authorization: `Basic ${btoa(`x:${secret}`)}` }), ...headers },
      ...(body !== undefined && { body }),
    })
    return { status: answer.status, headers: answer.headers, text: await answer.text() }
  }
  const status = async (...args: Parameters<typeof send>) => (await send(...args)).status
  /** The values of one property, of a folder and its entries. */
  const values = async (path: string, name: string) => {
    const body = `<propfind ${NAMESPACES}><prop><${name}/></prop></propfind>`
    const { text } = await send('PROPFIND', path, { depth: '1' }, body)
    return [...text.matchAll(/>([^<>\n]+)<\/(?!d:href|d:status)/g)].map(([, value]) => value!)
  }
  /** @returns the address for the MOVE */
  const sendChunks = async (name: string, chunks: Record<string, string>) => {
    expect(await status('MKCOL', `${UPLOADS}/${name}`)).toBe(201)
    for (const [chunk, text] of Object.entries(chunks)) {
      expect(await status('PUT', `${UPLOADS}/${name}/${chunk}`, {}, text)).toBe(201)
    }
    return `${UPLOADS}/${name}/.file`
  }
  return { secret, send, status, values, sendChunks }
}

async function appFor(path: string, wanted = {}) {
  await owner.namespace.mkdir({ path, parents: true })
  return appWith((await owner.devices.addAppDevice({ paths: [path], ...wanted })).secret)
}

test('an app behind a proxy gets one token after a user grants access, and logs out', async () => {
  const nobody = appWith('')
  // Only then does the desktop client choose this way to log in.
  expect(
    await nobody.status('GET', '/', { 'user-agent': 'Mozilla/5.0 (Linux) mirall/3.7.3' }),
  ).toBe(200)
  const proxied = { 'x-forwarded-for': '192.0.2.7', 'user-agent': 'Pixel (Android)' }
  const { poll, login } = JSON.parse(
    (await nobody.send('POST', '/index.php/login/v2', proxied)).text,
  )
  const [origin, ticket] = login.split('/#app-login=')
  expect([origin, poll.endpoint]).toEqual([PUBLIC_URL, `${PUBLIC_URL}/index.php/login/v2/poll`])
  const ask = (token = poll.token) =>
    nobody.send('POST', '/index.php/login/v2/poll', proxied, `token=${token}`)
  expect(await ask()).toMatchObject({ status: 404, text: '' })
  expect(await owner.devices.showAppLogin({ ticket })).toMatchObject({
    app: 'Pixel (Android)',
    address: '192.0.2.7',
    isSameAddress: false,
  })

  const limited = new ApiClient({ ...peers[0]!.node.api, token: (await appFor('/login')).secret })
  cleanUp(() => limited.close())
  await expect(limited.devices.addAppDevice({ ticket, paths: ['/'] })).rejects.toThrow(
    "can't grant",
  )
  const granted = await owner.devices.addAppDevice({ ticket, name: 'pixel', readOnly: true })
  expect(granted.secret).toBe('')
  await expect(limited.devices.addAppDevice({ ticket })).rejects.toThrow('already used')
  const { id } = JSON.parse(`${Buffer.from(ticket.split('.')[0], 'base64url')}`)
  for (const seen of [ticket, id]) expect((await ask(seen)).status).toBe(404)
  const answers = (await Promise.all([ask(), ask()])).sort((a, b) => a.status - b.status)
  expect(answers.map(({ status }) => status)).toEqual([200, 404])
  const { appPassword, ...rest } = JSON.parse(answers[0]!.text)
  expect(rest).toEqual({ server: PUBLIC_URL, loginName: 'owner' })

  const app = appWith(appPassword)
  const listed = async () =>
    (await owner.devices.listDevices({})).devices.find(({ name }) => name === 'pixel')
  expect(await app.status('GET', USER)).toBe(200)
  expect(await listed()).toMatchObject({ state: 'online', readOnly: true, expiresAtMs: 0 })
  const logout = ['DELETE', '/ocs/v2.php/core/apppassword'] as const
  expect(await app.status(...logout)).toBe(200)
  expect([await app.status('GET', USER), await listed()]).toEqual([401, undefined])
  expect(await appWith((await owner.access.createToken({})).secret).status(...logout)).toBe(403)
})

test('a ticket expires and cannot be tampered with', () => {
  let nowMs = 0
  const logins = new AppLogins({ monotonicMs: () => nowMs })
  const [a, b] = ['a', 'b'].map((app) => logins.begin({ app, address: '::1' }).ticket)
  expect(logins.find(a!)).toEqual({ app: 'a', address: '::1' })
  expect(logins.find(`${a!.split('.')[0]}.${b!.split('.')[1]}`)).toBeUndefined()
  nowMs = APP_LOGIN_MS
  expect(logins.find(a!)).toBeUndefined()
})

test('the requests of the Android app: it checks the server, and resumes an upload on another node', async () => {
  const app = await appFor('/phone')
  await owner.namespace.setQuota({ path: '/phone', limitBytes: 1000 })
  const json = async (path: string) => JSON.parse((await app.send('GET', path)).text)
  expect(await json('/status.php')).toMatchObject({ installed: true, version: '32.0.0.0' })
  expect(await appWith('').status('GET', '/index.php/204')).toBe(204)
  expect(await appWith('').status('HEAD', '/remote.php/dav')).toBe(401)
  expect(await app.status('HEAD', '/remote.php/dav')).toBe(200)
  // Its parser fails without any of these fields.
  expect((await json('/ocs/v2.php/cloud/capabilities?format=json')).ocs).toMatchObject({
    meta: { status: 'ok', message: 'OK' },
    data: {
      version: { major: 32, minor: 0, micro: 0, string: '32.0.0', edition: '' },
      capabilities: {
        core: { pollinterval: 60 },
        files: { bigfilechunking: true },
        files_sharing: { resharing: false },
      },
    },
  })
  // 401 would log it out.
  expect(await app.status('GET', '/index.php/avatar/owner/64')).toBe(404)
  expect(await app.status('POST', '/ocs/v2.php/apps/notifications/api/v2/push')).toBe(405)

  const folder = `${FILES}/phone/Camera/`
  expect(await app.status('HEAD', folder)).toBe(404)
  expect((await app.send('MKCOL', folder)).headers.get('oc-fileid')).toMatch(/^\d{8}dps$/)
  expect(await app.status('HEAD', folder)).toBe(200)
  // A rename doesn't replace a folder that another app has made meanwhile.
  const other = folder.replace('Camera', 'Other')
  await app.send('MKCOL', other)
  expect(await app.status('MOVE', other, { destination: folder })).toBe(412)
  const upload = `${UPLOADS}/${hash('md5', 'video')}`
  const to = { destination: `${folder}a.mp4` }
  expect(await app.status('MKCOL', upload, to)).toBe(201)
  expect(await app.status('PUT', `${upload}/000001`, to, 'first ')).toBe(201)
  expect(await app.values(folder, 'displayname')).toEqual(['Camera'])

  await peers[1]!.client.namespace.statPath({ path: '/' })
  const later = appWith(app.secret, 1)
  expect(await later.status('MKCOL', upload, to)).toBe(405)
  expect(await later.values(upload, 'getcontentlength')).toEqual(['6'])
  expect(await later.status('PUT', `${upload}/000002`, to, 'last')).toBe(201)
  const joined = await later.send('MOVE', `${upload}/.file`, {
    ...to,
    overwrite: 'T',
    'x-oc-mtime': '1000000000',
  })
  const { text, headers } = await app.send('GET', to.destination)
  expect([text, Date.parse(headers.get('last-modified')!)]).toEqual(['first last', 1e12])
  expect(joined.headers.get('etag')).toBe(headers.get('etag'))
  expect(await app.values(to.destination, 'oc:id')).toEqual([joined.headers.get('oc-fileid')])
  expect(await app.values(folder, 'oc:size')).toEqual(['10', '10'])
  expect(await app.values(folder, 'nc:has-preview')).toEqual(['false', 'true'])
  expect((await json(USER)).ocs.data.quota).toMatchObject({ used: 10, free: 990, total: 1000 })
  expect(await app.status('PROPFIND', upload)).toBe(404)
  const trash = await collect(owner.versions.listTrash({}))
  expect(trash.flatMap(({ versions }) => versions)).toEqual([])
})

test('corrupt, incomplete and stale uploads replace nothing', async () => {
  const app = await appFor('/checks')
  const destination = `${FILES}/checks/a`
  const sum = (text: string, type = 'SHA256') => ({ 'oc-checksum': `${type}:${hash(type, text)}` })
  const etag = (await app.send('PUT', destination, sum('old', 'MD5'), 'old')).headers.get('etag')
  for (const headers of [sum('other'), { 'oc-checksum': 'CRC:00' }, { 'oc-chunked': '1' }]) {
    expect(await app.status('PUT', destination, headers, 'new')).toBe(400)
  }
  expect(await app.status('PUT', destination, { 'if-match': '"other"' }, 'new')).toBe(412)
  const both = { 1: 'a', 2: 'b' }
  const cases = [
    [both, sum('ba'), 400],
    [both, { 'oc-total-length': '3' }, 400],
    [{ 1: 'a', 3: 'c' }, {}, 400],
    [{ 2: 'b' }, {}, 400],
    [{}, {}, 400],
    [both, { if: `<${destination}> (["other"])` }, 412],
    [both, { overwrite: 'F' }, 412],
    [both, { destination: `${FILES}/checks/missing/a` }, 409],
    [both, { destination: `${FILES}/outside` }, 403],
  ] as const
  for (const [at, [chunks, headers, status]] of cases.entries()) {
    const file = await app.sendChunks(`${at}`, chunks)
    expect(await app.status('MOVE', file, { destination, ...headers }), `case ${at}`).toBe(status)
  }
  expect((await app.send('GET', destination)).text).toBe('old')
  expect(await app.status('PROPFIND', `${UPLOADS}/0`)).toBe(404)

  // Of two uploads that expect the same file, one wins.
  const chunks = { 0: '123456789', 9: 'a', 10: 'b', 99: 'stray' }
  const files = [await app.sendChunks('x', chunks), await app.sendChunks('y', chunks)]
  for (const name of 'xy') expect(await app.status('DELETE', `${UPLOADS}/${name}/99`)).toBe(204)
  const headers = { destination, if: `<${destination}> ([${etag}])`, ...sum('123456789ab') }
  const statuses = await Promise.all(files.map((file) => app.status('MOVE', file, headers)))
  expect(statuses.sort()).toEqual([204, 412])
  expect(await app.values(destination, 'oc:checksums')).toEqual([headers['oc-checksum']])
  expect((await app.send('GET', destination)).headers.get('oc-checksum')).toBe(
    headers['oc-checksum'],
  )
})

test('chunks are private and hidden, expire, and count towards the quota even without a destination', async () => {
  const [app, other] = [await appFor('/small'), await appFor('/')]
  await owner.namespace.setQuota({ path: '/small', limitBytes: 1000 })
  expect(await app.status('MKCOL', `${UPLOADS}/large`, { 'oc-total-length': '1001' })).toBe(507)
  const file = await app.sendChunks('a', { 1: 'x'.repeat(600) })
  for (const [at, path] of ['/small/a', '/small', '/small/', '/outside'].entries()) {
    await app.send('MKCOL', `${UPLOADS}/${at}`, { destination: FILES + path })
    expect(await app.status('PUT', `${UPLOADS}/${at}/1`, {}, 'y'.repeat(600)), path).toBe(507)
  }
  expect(await other.status('MOVE', file, { destination: `${FILES}/stolen` })).toBe(404)
  for (const method of ['PROPFIND', 'DELETE'])
    expect(await other.status(method, `${UPLOADS}/a`)).toBe(404)
  expect(await app.status('PUT', `${UPLOADS}/a/about`, {}, 'x')).toBe(400)
  expect(await other.values(FILES, 'displayname')).not.toContain('.s3-uploads')
  expect(await other.status('MKCOL', `${FILES}/.s3-uploads/mine`)).toBe(403)
  const [page] = await collect(owner.namespace.listPath({ path: '/.s3-uploads' }))
  expect(page!.entries.filter(({ expiresAtMs }) => !expiresAtMs)).toEqual([])
  await app.send('PUT', `${FILES}/small/full`, {}, 'z'.repeat(600))
  expect(await app.status('MOVE', file, { destination: `${FILES}/small/a` })).toBe(507)
  expect(await owner.namespace.cancelUploads({ path: '/small' })).toMatchObject({ uploads: 5 })
  expect(await app.status('PUT', `${UPLOADS}/a/2`, {}, 'x')).toBe(404)
})

test("folder permissions, sizes and tags reflect the user's permissions", async () => {
  await owner.access.setUser({ name: 'ann', isNew: true, role: 'writer', paths: ['/team/ann'] })
  const [app, all] = [await appFor('/team/ann', { user: 'ann' }), await appFor('/')]
  const own = `${FILES}/team/ann`
  await app.send('PUT', `${own}/a`, {}, 'a')
  await all.send('PUT', `${FILES}/team/secret.jpg`, {}, 'secret')
  expect(await app.values(`${FILES}/team`, 'oc:size')).toEqual(['0', '1'])
  expect(await app.values(FILES, 'oc:permissions')).toEqual(['G', 'G'])
  expect(await app.values(own, 'oc:permissions')).toEqual(['GCK', 'GDNVW'])
  const steering = `<propertyupdate ${NAMESPACES}><set><prop><oc:downloadURL>x</oc:downloadURL></prop></set></propertyupdate>`
  expect(await all.status('PROPPATCH', '/dav/team/ann/a', {}, steering)).toBe(207)
  expect(await app.values(own, 'oc:downloadURL')).toEqual([])

  const [id] = await all.values(`${FILES}/team/secret.jpg`, 'oc:fileid')
  const preview = `/index.php/core/preview?fileId=${id}`
  expect((await all.send('GET', preview)).text).toContain('secret.jpg has no preview')
  expect((await app.send('GET', preview)).text).toContain('file not found')
  expect(await app.status('GET', '/index.php/core/preview.png?file=/team/secret.jpg')).toBe(403)
  expect(await app.status('COPY', `${own}/a`, { destination: `${FILES}/team/b` })).toBe(403)

  const [before] = await app.values(own, 'getetag')
  await owner.access.setUser({ name: 'ann', role: 'reader' })
  expect(await app.values(own, 'getetag')).not.toContain(before)
  expect(await app.values(own, 'oc:permissions')).toEqual(['G', 'G'])
  expect(await app.status('PUT', `${own}/b`, {}, 'b')).toBe(403)
  expect(await app.status('MKCOL', `${UPLOADS}/a`)).toBe(403)
})

test("a file gets its folder's number of copies, even if its chunks were stored for another folder", async () => {
  await owner.namespace.mkdir({ path: '/safe' })
  const app = await appFor('/scratch', { paths: ['/scratch', '/safe'] })
  await owner.durability.setPolicy({ name: 'single', needed: 1, shards: 1 })
  await owner.durability.applyPolicy({ path: '/scratch', policy: 'single' })
  const file = await app.sendChunks('a', { 1: 'a'.repeat(3e6), 2: 'b'.repeat(3e6) })
  expect(await app.status('MOVE', file, { destination: `${FILES}/safe/a` })).toBe(201)
  const holders = async () => (await owner.namespace.statPath({ path: '/safe/a' })).holders
  await expect.poll(holders).toHaveLength(2)
})
