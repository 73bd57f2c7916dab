// @module-tag slow
/**
 * The requests of Nextcloud's phone apps, with answers read as the apps read them. Nobody has run
 * the apps: this follows the sources of NextcloudKit (July 2026), the iOS app and the Android
 * library (August 2026). Also what other clients rely on.
 */
import { hash } from 'node:crypto'
import { beforeAll, describe, expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { treeOf } from '../../src/gateway/webdav/property-operations.js'
import { parseXmlTree, type XmlTag } from '../../src/parsing/index.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeers } from '../support/nodes.js'

const DAV = '/remote.php/dav'
const HOME = `${DAV}/files/ann`
const NAMESPACES =
  'xmlns:d="DAV:" xmlns:oc="http://owncloud.org/ns" xmlns:nc="http://nextcloud.org/ns"'
const prop = (names: string) => `<d:prop>${names.replace(/\S+/g, '<$&/>')}</d:prop>`
const LISTED = prop(
  'nc:system-tags d:getlastmodified d:getetag d:getcontenttype d:resourcetype d:getcontentlength d:quota-used-bytes ' +
    'oc:id oc:fileid oc:size oc:permissions oc:favorite oc:owner-id oc:owner-display-name nc:has-preview ' +
    'nc:is-encrypted nc:creation_time nc:metadata-files-live-photo',
)
const documentOf = (root: string, content: string) => `<${root} ${NAMESPACES}>${content}</${root}>`
const setting = (xml: string) =>
  documentOf('d:propertyupdate', `<d:set><d:prop>${xml}</d:prop></d:set>`)

let peer: LocalPeer
let secret: string
beforeAll(async () => {
  peer = (await startPeers(1))[0]!
  const paths = ['/ann', '/family']
  for (const path of [...paths, '/bob']) await peer.client.namespace.mkdir({ path })
  await peer.client.access.setUser({ name: 'ann', isNew: true, role: 'writer', paths })
  ;({ secret } = await peer.client.devices.addAppDevice({ user: 'ann' }))
})

async function send(method: string, path: string, headers: object = {}, body?: string) {
  const answer = await fetch(peer.node.api.url + path, {
    method,
    headers: { authorization: `Basic ${btoa(`ann:${secret}`)}`, ...headers },
    ...(body !== undefined && { body }),
  })
  return { status: answer.status, headers: answer.headers, text: await answer.text() }
}

const asOwner = () => ({ authorization: `Bearer ${peer.node.api.token}` })
const upload = (path: string, headers: object = {}, text = path) =>
  send('PUT', HOME + encodeURI(path), { 'x-nc-webdav-auto-mkcol': '1', ...headers }, text)

/** The elements at a path of literal names, with their prefixes. */
function at(tag: XmlTag | undefined, ...names: string[]): XmlTag[] {
  const children = (each: XmlTag) => each.children.filter((child) => typeof child !== 'string')
  return names.reduce(
    (tags, name) => tags.flatMap(children).filter((child) => child.name === name),
    tag ? [tag] : [],
  )
}

const textAt = (tag: XmlTag | undefined, ...names: string[]) =>
  at(tag, ...names)[0]?.children.join('')

async function responsesIn({ status, text }: { status: number; text: string }) {
  const root = await parseXmlTree(text)
  expect([status, root.name], text).toEqual([207, 'd:multistatus'])
  return at(root, 'd:response')
}

/** The iOS app compares prefixes, and reads only the first `propstat`, whatever its status is. */
async function filesOnIos(answer: { status: number; text: string }) {
  return (await responsesIn(answer)).map((response) => {
    const [first] = at(response, 'd:propstat')
    const value = (name: string) => textAt(first, 'd:prop', name)
    return {
      href: decodeURIComponent(textAt(response, 'd:href')!),
      isFolder: at(first, 'd:prop', 'd:resourcetype', 'd:collection').length > 0,
      date: value('d:getlastmodified'),
      etag: value('d:getetag'),
      ocId: value('oc:id'),
      fileId: value('oc:fileid'),
      size: value('oc:size'),
      permissions: value('oc:permissions'),
      favorite: value('oc:favorite'),
      livePhoto: value('nc:metadata-files-live-photo'),
    }
  })
}

/**
 * The Android app cuts its own address off each `href`, and crashes if one of these properties is
 * there but empty.
 */
async function filesOnAndroid(answer: { status: number; text: string }) {
  return (await responsesIn(answer)).map((response) => {
    const found = at(response, 'd:propstat').find((each) => / 200 /.test(textAt(each, 'd:status')!))
    const value = (name: string) => textAt(found, 'd:prop', name)
    for (const name of [
      'd:getcontentlength',
      'd:quota-used-bytes',
      'oc:fileid',
      'oc:size',
      'nc:creation_time',
    ])
      expect(value(name) ?? '0', name).toMatch(/^\d+$/)
    for (const name of [
      'd:getetag',
      'oc:id',
      'oc:favorite',
      'oc:owner-id',
      'oc:owner-display-name',
      'nc:is-encrypted',
    ])
      expect(value(name), name).not.toBe('')
    return {
      path: decodeURIComponent(textAt(response, 'd:href')!.split(HOME)[1]!),
      type: value('d:getcontenttype'),
      modifiedS: Date.parse(value('d:getlastmodified')!) / 1000,
      owner: value('oc:owner-id'),
    }
  })
}

const list = (path: string, headers: object = { depth: '1' }, wanted = LISTED) =>
  send('PROPFIND', HOME + encodeURI(path), headers, documentOf('d:propfind', wanted))

const is = (name: string, operator: string, literal: string | number) =>
  `<d:${operator}>${prop(name)}<d:literal>${literal}</d:literal></d:${operator}>`
const MEDIA = `<d:or>${is('d:getcontenttype', 'like', 'image/%')}${is('d:getcontenttype', 'like', 'video/%')}</d:or>`
const descending = (name: string) => `<d:order>${prop(name)}<d:descending/></d:order>`

function search(where: string, { folder = '', order = '', limit = 0, select = LISTED } = {}) {
  const query = `<d:select>${select}</d:select>
    <d:from><d:scope><d:href>/files/ann${folder}</d:href><d:depth>infinity</d:depth></d:scope></d:from>
    <!-- The iOS app sends comments. -->
    <d:where>${where}</d:where><d:orderby>${order}</d:orderby>
    ${limit ? `<d:limit><d:nresults>${limit}</d:nresults></d:limit>` : ''}`
  return send(
    'SEARCH',
    DAV,
    {},
    documentOf('d:searchrequest', `<d:basicsearch>${query}</d:basicsearch>`),
  )
}

const namesIn = async (answer: Promise<{ status: number; text: string }>) =>
  (await filesOnIos(await answer)).map(({ href }) => href.replace(/.*\/(?=.)/, ''))

describe('the iOS app', () => {
  test('logs in: it polls with a query string, and requests JSON only with a header', async () => {
    const { poll, login } = JSON.parse((await send('POST', '/index.php/login/v2')).text)
    const ask = () => send('POST', `${new URL(poll.endpoint).pathname}?token=${poll.token}`)
    expect((await ask()).status).toBe(404)
    await peer.client.devices.addAppDevice({ ticket: login.split('=')[1], user: 'ann' })
    const { loginName, appPassword } = JSON.parse((await ask()).text)
    const authorization = `Basic ${btoa(`${loginName}:${appPassword}`)}`
    const ocs = async (path: string) =>
      JSON.parse((await send('GET', path, { authorization, accept: 'application/json' })).text).ocs
    for (const path of ['user', 'users/ann']) {
      expect(await ocs(`/ocs/v2.php/cloud/${path}`)).toMatchObject({
        meta: { statuscode: 200 },
        data: { id: 'ann', 'display-name': 'ann' },
      })
    }
    // Its decoder drops all capabilities if one has another type.
    expect((await ocs('/ocs/v1.php/cloud/capabilities')).data).toMatchObject({
      version: { string: '32.0.0', major: 32, minor: 0, micro: 0 },
      capabilities: { files: { undelete: false }, files_sharing: { api_enabled: false } },
    })
    for (const path of ['cloud/users/bob', 'apps/external/api/v1'])
      expect((await ocs(`/ocs/v2.php/${path}`)).meta.statuscode).toBe(998)
  })

  test('uploads a live photo into folders that it has not created, and lists it', async () => {
    const path = '/ann/Photos/2026/07/Über uns #1'
    const address = (ending: string) => HOME + encodeURI(path + ending).replace('#', '%23')
    const headers = { 'x-oc-mtime': '1000000000.25', overwrite: 'true' }
    expect((await send('PUT', address('.heic'), headers, 'photo')).status).toBe(409)
    const photo = await send(
      'PUT',
      address('.heic'),
      { ...headers, 'x-nc-webdav-auto-mkcol': '1' },
      'photo',
    )
    expect((await upload('/bob/new/a.jpg')).status).toBe(403)

    const chunks = `${DAV}/uploads/ann/5C1F-77`
    const to = { destination: peer.node.api.url + address('.mov'), 'oc-total-length': '6' }
    expect((await send('PROPFIND', chunks, { ...to, depth: '0' })).status).toBe(404)
    await send('MKCOL', chunks, to)
    for (const chunk of [1, 2]) await send('PUT', `${chunks}/${chunk}`, to, 'abc')
    const video = await send('MOVE', `${chunks}/.file`, { ...to, ...headers, overwrite: 'T' })
    await send(
      'PROPPATCH',
      address('.heic'),
      {},
      setting('<nc:metadata-files-live-photo>7</nc:metadata-files-live-photo>'),
    )

    const expected = ({ headers }: typeof photo, ending: string) => ({
      href: HOME + path + ending,
      isFolder: false,
      date: 'Sun, 09 Sep 2001 01:46:40 GMT',
      ocId: headers.get('oc-fileid'),
      etag: headers.get('oc-etag'),
      permissions: headers.get('x-nc-permissions'),
    })
    expect(await filesOnIos(await list('/ann/Photos/2026/07'))).toMatchObject([
      { isFolder: true, size: '11', etag: expect.stringMatching(/^"\w+"$/) },
      { ...expected(photo, '.heic'), size: '5', livePhoto: '7' },
      { ...expected(video, '.mov'), size: '6' },
    ])
    // It knows the top folder by this exact address.
    expect((await filesOnIos(await list('')))[0]).toMatchObject({
      href: `${HOME}/`,
      isFolder: true,
    })
  })

  test('shows the message of an error', async () => {
    const error = await parseXmlTree((await list('/ann/nothing')).text)
    expect([error.name, textAt(error, 's:exception'), textAt(error, 's:message')]).toEqual([
      'd:error',
      'Sabre\\DAV\\Exception\\NotFound',
      '/ann/nothing does not exist',
    ])
  })

  test("sets and lists favourites, which are the user's stars", async () => {
    await upload('/ann/liked/a')
    const like = (value: number) =>
      send('PROPPATCH', `${HOME}/ann/liked/a`, {}, setting(`<oc:favorite>${value}</oc:favorite>`))
    const rules = '<oc:filter-rules><oc:favorite>1</oc:favorite></oc:filter-rules>'
    const report = () => send('REPORT', HOME, {}, documentOf('oc:filter-files', LISTED + rules))
    await like(1)
    expect(await filesOnIos(await report())).toMatchObject([
      { href: `${HOME}/ann/liked/a`, favorite: '1' },
    ])
    expect(await namesIn(search(is('oc:favorite', 'eq', 'yes')))).toEqual(['a'])
    expect(await filesOnIos(await list('/ann/liked/a', asOwner()))).toMatchObject([
      { favorite: '0' },
    ])
    await like(0)
    expect(await namesIn(report())).toEqual([])
  })
})

describe('the media page', () => {
  const NOON = Date.parse('2020-05-01T12:00:00Z') / 1000
  beforeAll(async () => {
    const files = {
      'a.jpg': 1,
      'deep/b.MP4': 2,
      'c.png': 3,
      'd.png': 3,
      'e.txt': 4,
      '100%_x.heic': 5,
    }
    for (const [name, laterS] of Object.entries(files))
      await upload(`/family/my trip/${name}`, { 'x-oc-mtime': NOON + laterS })
    await upload('/bob/secret.jpg', { ...asOwner(), 'x-oc-mtime': NOON + 4 })
  })

  test('of the iOS app gets a date range, newest first, and then each file by id', async () => {
    const range =
      is('d:getlastmodified', 'lte', '2020-05-01T14:00:04+02:00') +
      is('d:getlastmodified', 'gte', '2020-05-01T12:00:02Z')
    const where = `<d:and>${MEDIA}<d:and>${range}</d:and></d:and>`
    const order = descending('d:getlastmodified') + descending('d:displayname')
    for (const folder of ['', '/family/my trip'])
      expect(await namesIn(search(where, { folder, order }))).toEqual(['d.png', 'c.png', 'b.MP4'])
    for (const [path, headers, found] of [
      ['/family/my trip/a.jpg', {}, ['a.jpg']],
      ['/family/my trip/deep', {}, ['deep/']],
      ['/bob/secret.jpg', asOwner(), []],
    ] as const) {
      const [file] = await filesOnIos(await list(path, { ...headers, depth: '0' }))
      expect(await namesIn(search(is('oc:fileid', 'eq', file!.fileId!)))).toEqual(found)
    }
  })

  test('of the Android app detects that SEARCH is allowed, and pages back in time', async () => {
    const { status, headers } = await send('OPTIONS', DAV)
    expect([status, headers.get('allow')?.split(', ')]).toEqual([
      200,
      expect.arrayContaining(['SEARCH']),
    ])
    const page = async (beforeS: number) => {
      const range = is('d:getlastmodified', 'lt', beforeS) + is('d:getlastmodified', 'gt', 0)
      const options = { folder: '/family', order: descending('d:getlastmodified'), limit: 3 }
      return filesOnAndroid(await search(`<d:and>${range}${MEDIA}</d:and>`, options))
    }
    const first = await page(NOON + 100)
    expect(first.map(({ modifiedS }) => modifiedS - NOON)).toEqual([5, 3, 3])
    expect(await page(first.at(-1)!.modifiedS)).toMatchObject([
      { path: '/family/my trip/deep/b.MP4', type: 'video/mp4' },
      { path: '/family/my trip/a.jpg', type: 'image/jpeg' },
    ])
  })

  test('the Android app lists a folder, and searches names', async () => {
    const files = await filesOnAndroid(await list('/family/my trip'))
    expect([files[0], files.at(-1)]).toMatchObject([
      { path: '/family/my trip/', owner: 'ann' },
      { path: '/family/my trip/e.txt', type: 'text/plain', modifiedS: NOON + 4 },
    ])
    const named = (pattern: string) => namesIn(search(is('d:displayname', 'like', pattern)))
    expect(await named('%B.mp_')).toEqual(['b.MP4'])
    expect(await named('%\\%\\_%')).toEqual(['100%_x.heic'])
    expect(await named('%secret%')).toEqual([])
    const folders = `<d:and><d:is-collection/>${is('d:displayname', 'like', 'd%')}</d:and>`
    expect(await namesIn(search(folders))).toEqual(['deep/'])
  })

  test('a search that is too large, unknown or outside the folders is rejected', async () => {
    const refused = [
      search(`<d:or>${'<d:is-collection/>'.repeat(100)}</d:or>`),
      search(is('d:displayname', 'like', 'a'.repeat(1025))),
      search(is('oc:colour', 'eq', 'red')),
      search(is('d:getlastmodified', 'lt', 'yesterday')),
      search(MEDIA, { folder: '/family/../bob' }),
      search(MEDIA, { folder: '/bob' }),
    ]
    expect((await Promise.all(refused)).map(({ status }) => status)).toEqual([
      400, 400, 400, 400, 400, 403,
    ])
  })
})

describe('other clients', () => {
  const sha1Of = async (path: string, headers = {}) =>
    (await list(path, headers, prop('oc:checksums'))).text.match(/(?<=SHA1:)\w+/g) ?? []
  const RCLONE = { 'user-agent': 'rclone/v1.76.1' }

  test('rclone gets the SHA-1 of files uploaded by other means, and never a stale one', async () => {
    const put = (name: string, text: string) =>
      send('PUT', `/v1/files/ann/sums/${name}`, asOwner(), text)
    await upload('/ann/sums/a', {}, 'one')
    await put('b', 'one')
    expect(await sha1Of('/ann/sums')).toEqual([hash('sha1', 'one')])
    await put('a', 'two')
    expect(await sha1Of('/ann/sums')).toEqual([])
    const before = await filesOnIos(await list('/ann/sums'))
    const sums = [hash('sha1', 'two'), hash('sha1', 'one')]
    expect(await sha1Of('/ann/sums', RCLONE)).toEqual(sums)
    // They are kept, and sync clients see no change.
    expect(await sha1Of('/ann/sums')).toEqual(sums)
    expect(await filesOnIos(await list('/ann/sums'))).toEqual(before)

    // The node hashes one level. So this file is like one that was written during the listing.
    await upload('/ann/sums/sub/c')
    await put('sub/c', 'new')
    const deep = await list('/ann/sums', { ...RCLONE, depth: '2' }, prop('oc:checksums'))
    expect([deep.status, deep.text]).toEqual([503, expect.stringContaining('sub/c has no SHA-1')])

    await put('a', 'six')
    for (const type of ['sha1', 'md5']) {
      const { status, headers } = await send('PATCH', `${HOME}/ann/sums/a`, {
        'x-recalculate-hash': type,
      })
      expect([status, headers.get('oc-checksum')]).toEqual([
        204,
        `${type.toUpperCase()}:${hash(type, 'six')}`,
      ])
    }
    const claim =
      '<d:lastmodified>5</d:lastmodified><oc:checksums><oc:checksum>SHA1:00</oc:checksum></oc:checksums>'
    await send('PROPPATCH', `${HOME}/ann/sums/a`, {}, setting(claim))
    expect(await filesOnAndroid(await list('/ann/sums/a'))).toMatchObject([{ modifiedS: 5 }])
    expect(await sha1Of('/ann/sums/a')).toEqual([hash('sha1', 'six')])
  })

  test('the desktop client never sees a timestamp of 0, which would make it skip the file', async () => {
    await upload('/ann/old')
    await send('PROPPATCH', `${HOME}/ann/old`, {}, setting('<d:lastmodified>0</d:lastmodified>'))
    expect(await filesOnAndroid(await list('/ann/old'))).toMatchObject([{ modifiedS: 1 }])
  })

  test('a listing supports any depth, and defaults to 1', async () => {
    await upload('/ann/tree/a/b/c')
    const names = (headers: object) => namesIn(list('/ann/tree', headers))
    expect(await names({})).toEqual(['tree/', 'a/'])
    expect(await names({ depth: '2' })).toEqual(['tree/', 'a/', 'b/'])
    expect(await names({ depth: 'infinity' })).toEqual(['tree/', 'a/', 'b/', 'c'])
    expect((await list('', { depth: 'infinity' })).text).not.toContain('bob')
    expect((await send('PROPFIND', `${HOME}/ann`, { depth: '0' })).text).toMatch(
      /quota-used-bytes>\d/,
    )
  })

  test('a folder is not reported missing when a subfolder disappears during the listing', async () => {
    async function* list(path: string) {
      if (path !== '/top') throw new DpsError('NOT_FOUND', path)
      yield [{ path: '/top/gone', kind: 'directory' }]
    }
    const tree = (path: string) =>
      collect(treeOf({ namespace: { list }, call: {} } as never, { path } as never, 2))
    await expect(tree('/top')).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    await expect(tree('/top/gone')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test.for(['/remote.php/webdav', HOME])(
    'at %s, OPTIONS checks the login, and a bare token releases a lock',
    async (root) => {
      expect((await send('OPTIONS', root, { authorization: '' })).status).toBe(401)
      expect((await send('OPTIONS', root)).headers.get('dav')).toMatch(/^1, 2, 3/)
      const file = `${root}/ann/locked`
      const wanted = '<d:lockscope><d:exclusive/></d:lockscope><d:locktype><d:write/></d:locktype>'
      const lock = await send('LOCK', file, {}, documentOf('d:lockinfo', wanted))
      expect(lock.text).toContain(`<d:lockroot><d:href>${file}<`)
      expect((await send('PUT', file, {}, 'a')).status).toBe(423)
      await send('UNLOCK', file, { 'lock-token': lock.headers.get('lock-token')!.slice(1, -1) })
      expect((await send('PUT', file, {}, 'a')).status).toBe(204)
    },
  )

  test('OCS responds in XML by default, including errors', async () => {
    const ocs = async (path: string, headers = {}) => {
      const { status, text } = await send('GET', `/ocs/v1.php/${path}`, headers)
      const root = await parseXmlTree(text)
      return { root, codes: [status, textAt(root, 'meta', 'statuscode')] }
    }
    const { root, codes } = await ocs('cloud/capabilities')
    const [found] = at(root, 'data', 'capabilities')
    expect(codes).toEqual([200, '100'])
    expect(textAt(found, 'checksums', 'supportedTypes', 'element')).toBe('SHA256')
    expect(['bigfilechunking', 'undelete'].map((name) => textAt(found, 'files', name))).toEqual([
      '1',
      '',
    ])
    expect((await ocs('cloud/user', { authorization: '' })).codes).toEqual([401, '997'])
    expect((await ocs('cloud/groups')).codes).toEqual([200, '998'])
  })
})
