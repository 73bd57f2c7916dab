// @module-tag slow
/** A person sees the past only from the time since they have had access. A whole node in this process. */
import { beforeAll, describe, expect, test } from 'vitest'
import type { Init, SetUserRequest } from '../../../src/api-protocol/index.js'
import { ApiClient } from '../../../src/client/index.js'
import { cidOf as cidOfChunk, formatCid, sha256 } from '../../../src/content/index.js'
import { collect } from '../../support/files.js'
import { type LocalPeer, startPeer } from '../../support/nodes.js'
import { S3Client, valuesOf } from '../../support/s3-client.js'
import { cleanUp } from '../../support/temp.js'

const DENIED = { code: 'PERMISSION_DENIED' }
const MISSING = { code: 'NOT_FOUND' }

let peer: LocalPeer
let owner: ApiClient
let count = 0
beforeAll(async () => {
  peer = await startPeer('past')
  owner = peer.client
})

const unique = () => `/top${++count}`
const move = (from: string, to: string) => owner.namespace.move({ from, to, exactly: true })
const remove = (path: string) => owner.namespace.removePath({ path, recursive: true })
const seal = async () => (await owner.history.seal({})).block!.height
const cidOf = async (path: string) => (await owner.namespace.statPath({ path })).entry!.cid

async function put(path: string, text = path): Promise<void> {
  await owner.namespace.mkdir({ path: path.replace(/\/[^/]*$/, ''), parents: true })
  await owner.put({ text }, path)
}

/** Leaves a file in the trash, and in a snapshot whose height it returns. */
async function discard(path: string): Promise<number> {
  await put(path)
  const height = await seal()
  await remove(path)
  return height
}

function holderOf(token: string) {
  const client = new ApiClient({ ...peer.node.api, token })
  cleanUp(() => client.close())
  const get = async (url: string) => {
    const headers = { authorization: `Bearer ${token}` }
    const response = await fetch(peer.node.api.url + url, { headers })
    return response.ok ? await response.text() : response.status
  }
  /** Returns the sorted names of the visible versions and trash. */
  const trash = async () =>
    (await collect(client.versions.listTrash({ all: true })))
      .flatMap(({ versions }) => versions.map(({ path }) => path.split('/').at(-1)))
      .sort()
  return { client, get, trash }
}

/** Creates a user, and a device with the same folders. */
async function person(paths: string[], more: Init<SetUserRequest> = {}) {
  const name = `user${++count}`
  await owner.access.setUser({ name, isNew: true, paths, ...more })
  const pair = async () => holderOf((await owner.devices.addAppDevice({ user: name })).secret)
  const edit = async (change: Init<SetUserRequest>) =>
    (await owner.access.setUser({ name, ...change })).user!
  return { name, pair, edit, ...(await pair()) }
}

describe.each(['a folder', 'the whole drive'])('a new person with %s', (reach) => {
  /** Somebody who is limited to a folder can't use CIDs at all. */
  const refusal = reach === 'a folder' ? DENIED : MISSING

  /** Deletes one file, moves one away and redacts a third, and only then shares their folder. */
  async function tidyAndShare() {
    const trip = unique()
    for (const name of ['deleted', 'moved', 'plan', 'sub/inner']) await put(`${trip}/${name}`)
    const cids = await Promise.all(['plan', 'sub/inner'].map((name) => cidOf(`${trip}/${name}`)))
    const height = await seal()
    for (const name of ['deleted', 'sub']) await remove(`${trip}/${name}`)
    await move(`${trip}/moved`, `${trip}-private`)
    await put(`${trip}/plan`, `redacted ${trip}`)
    const [old] = (await owner.versions.listVersions({ path: `${trip}/plan` })).versions
    const user = await person([reach === 'a folder' ? trip : '/'])
    return { trip, height, cids, past: old!.number, ...user }
  }

  test('reads nothing from before, but everything from then on', async () => {
    const { trip, height, cids, past, client, get, trash } = await tidyAndShare()
    expect(await get(`/v1/files${trip}/plan`)).toBe(`redacted ${trip}`)
    for (const route of ['files', 'thumbnails']) {
      for (const name of ['deleted', 'moved', 'plan'])
        expect(await get(`/v1/${route}${trip}/${name}?at=${height}`)).toBe(404)
      expect(await get(`/v1/${route}${trip}/plan?past=${past}`)).toBe(404)
    }
    for (const cid of cids) {
      expect(await get(`/v1/content/${cid}`)).toBe(refusal === DENIED ? 403 : 404)
      await expect(client.content.readSmallFiles({ cids: [cid] })).rejects.toMatchObject(refusal)
      await expect(client.content.stat({ cid })).rejects.toMatchObject(refusal)
    }
    expect(await trash()).toEqual([])
    expect(await collect(client.history.listBlocks({}))).toEqual([])
    await expect(client.history.showBlock({ block: `${height}` })).rejects.toMatchObject(MISSING)
    const listing = client.namespace.listPath({ path: trip, at: height })
    await expect(collect(listing)).rejects.toMatchObject(MISSING)
    await expect(collect(client.history.exportHistory({}))).rejects.toMatchObject(DENIED)
    await expect(client.history.findInHistory({ path: `${trip}/plan` })).rejects.toThrow()
    if (reach === 'the whole drive')
      expect(await client.history.checkSealedContents({})).toMatchObject({ unreadStates: 0 })

    const after = await seal()
    await put(`${trip}/plan`, 'third')
    expect(await trash()).toEqual(['plan'])
    expect(await get(`/v1/files${trip}/plan?at=${after}`)).toBe(`redacted ${trip}`)
    const diff = await collect(client.history.diffBlocks({ before: height, after }))
    expect(JSON.stringify(diff)).not.toMatch(/deleted|moved|sub/)
  })

  test('brings nothing back', async () => {
    const { trip, height, cids, client, get } = await tidyAndShare()
    const { handle } = await client.edit.openWrite({ client: 'c', path: `${trip}/x`, create: true })
    const cid = cids[0]!
    for (const attempt of [
      () => client.versions.restore({ path: `${trip}/plan` }),
      () => client.versions.restore({ path: `${trip}/sub`, to: `${trip}/copy` }),
      () => client.history.restoreHistory({ height, path: trip }),
      () => client.edit.copyStored({ handle, path: `${trip}/plan`, cid, length: 3 }),
    ])
      await expect(attempt()).rejects.toMatchObject(MISSING)
    const naming = client.namespace.putContent({ cid, path: `${trip}/y` })
    await expect(naming).rejects.toMatchObject(refusal)
    await client.edit.closeFile({ handle, discard: true })
    const undone = await collect(client.versions.undo({ path: trip, sinceMs: 1 }))
    const paths = undone.flatMap(({ entries }) => entries.map(({ path }) => path))
    expect(paths.filter((path) => path !== `${trip}/x`)).toEqual([])
    expect(await get(`/v1/files${trip}/plan`)).toBe(`redacted ${trip}`)
  })

  test('gets a reset instead of earlier changes', async () => {
    const trip = unique()
    const firstPage = async (client: ApiClient, request = {}) => {
      for await (const page of client.namespace.followChanges(request)) return page
      throw new Error('the feed has ended')
    }
    const since = (await firstPage(owner)).position
    await discard(`${trip}/name`)
    const { client } = await person([reach === 'a folder' ? trip : '/'])
    const { position, ...page } = await firstPage(client, { since })
    expect(page).toEqual({ isReset: true, changes: [] })
    await put(`${trip}/new`)
    expect(await firstPage(client, { since: position })).toMatchObject({ isReset: false })
  })

  test('sees the past while an admin has opted in', async () => {
    const { trip, height, edit, get } = await tidyAndShare()
    const folders = [reach === 'a folder' ? trip : '/']
    const read = () => get(`/v1/files${trip}/deleted?at=${height}`)
    expect((await edit({ showPast: folders })).pastPaths).toEqual(folders)
    await edit({ role: 'reader' })
    expect(await read()).toBe(`${trip}/deleted`)
    expect((await edit({ hidePast: folders })).pastPaths).toEqual([])
    expect(await read()).toBe(404)
    await expect(edit({ showPast: [`${trip}/other`] })).rejects.toThrow('is not one of')
  })
})

test('somebody with the whole drive reads a CID while a file that they may see has it', async () => {
  const top = unique()
  await put(`${top}/gone`)
  const cid = await cidOf(`${top}/gone`)
  await remove(`${top}/gone`)
  const { get, client } = await person(['/'])
  expect(await get(`/v1/content/${cid}`)).toBe(404)
  expect((await client.cluster.onlyCopies({})).examples.join()).not.toMatch(/trash|earlier/)
  await owner.versions.restore({ path: `${top}/gone` })
  expect(await get(`/v1/content/${cid}`)).toBe(`${top}/gone`)
})

test('somebody with the whole drive reads no dropped data or chunks by CID, but what is published', async () => {
  const top = unique()
  for (const name of ['dropped', 'trashed']) await put(`${top}/${name}`)
  const dropped = await cidOf(`${top}/dropped`)
  const chunk = formatCid(cidOfChunk('chunk', sha256(Buffer.from(`${top}/trashed`))))
  for (const name of ['dropped', 'trashed']) await remove(`${top}/${name}`)
  await owner.versions.emptyTrash({ path: `${top}/dropped`, force: true })
  const { get } = await person(['/'])
  const unlimited = holderOf((await owner.access.createToken({ paths: ['/'] })).secret)
  for (const cid of [dropped, chunk]) {
    expect(await unlimited.get(`/v1/content/${cid}`)).toContain(top)
    expect(await get(`/v1/content/${cid}`)).toBe(404)
  }
  const { cid } = await owner.publish({ text: `published ${top}` })
  expect(await get(`/v1/content/${cid}`)).toBe(`published ${top}`)
})

test('admins see the whole past, and a token sees it on request, but only as far as its creator does', async () => {
  const top = unique()
  await discard(`${top}/old`)
  const user = await person([top])
  const tokenOf = async (client: ApiClient) =>
    holderOf((await client.access.createToken({ paths: [top], showPast: true })).secret)
  expect(await (await tokenOf(owner)).trash()).toEqual(['old'])
  expect(await (await tokenOf(user.client)).trash()).toEqual([])
  await user.edit({ role: 'admin' })
  expect(await user.trash()).toEqual(['old'])
  await user.edit({ role: 'writer' })
  expect(await user.trash()).toEqual([])
})

test('a token or device that is limited to a folder starts without its past, and so do its tokens', async () => {
  const [top, renamed] = [unique(), unique()]
  const { name: user } = await person([top])
  const height = await discard(`${top}/old`)
  const paths = [top]
  const holders = [
    await owner.access.createToken({ paths }),
    await owner.devices.addAppDevice({ paths }),
    await owner.devices.addAppDevice({ paths, user }),
  ].map(({ secret }) => holderOf(secret))
  for (const request of [{}, { paths, showPast: true }])
    holders.push(holderOf((await holders[0]!.client.access.createToken(request)).secret))
  const shown = holderOf((await owner.devices.addAppDevice({ paths, showPast: true })).secret)
  await discard(`${top}/new`)
  for (const { get } of holders) expect(await get(`/v1/files${top}/old?at=${height}`)).toBe(404)
  await move(top, renamed)
  for (const { trash } of holders) expect(await trash()).toEqual(['new'])
  expect(await shown.trash()).toEqual(['new', 'old'])
})

test('an S3 key that is limited to a bucket starts without its earlier versions', async () => {
  const admin = new S3Client(await owner.s3.createKey({ path: '/' }))
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
  await admin.send('PUT', '/limited')
  await admin.send('PUT', '/limited?versioning', { body })
  const save = async (body: string) =>
    (await admin.send('PUT', '/limited/plan', { body })).headers.get('x-amz-version-id')!
  const ids = [await save('secret'), await save('redacted')]
  const keyWith = async (showPast: boolean) =>
    new S3Client(await owner.s3.createKey({ path: '/limited', showPast }))
  const [plain, shown] = [await keyWith(false), await keyWith(true)]
  ids.push(await save('third'))
  const listed = valuesOf(await plain.send('GET', '/limited?versions'), 'VersionId')
  expect(listed).toEqual([ids[2], ids[1]])
  expect((await plain.send('GET', `/limited/plan?versionId=${ids[0]}`)).status).toBe(404)
  expect((await shown.send('GET', `/limited/plan?versionId=${ids[0]}`)).text).toBe('secret')
})

test('a folder keeps its start when it is renamed, narrowed, widened or made read-only', async () => {
  const [top, renamed] = [unique(), unique()]
  await discard(`${top}/in/before`)
  const { edit, pair } = await person([`${top}/in`])
  await discard(`${top}/outside`)
  await discard(`${top}/in/deep/during`)
  await move(top, renamed)
  const inner = `${renamed}/in`
  for (const change of [
    { changes: [{ path: inner, access: 'read' as const }] },
    { paths: [`${inner}/deep`], readOnly: { paths: [] } },
    { paths: [inner] },
    { paths: [renamed, inner] },
    { paths: [renamed] },
  ]) {
    await edit(change)
    expect(await (await pair()).trash(), JSON.stringify(change)).toEqual(['during'])
  }
})

test('access that is removed and granted again starts again, without the opt-in', async () => {
  const [top, other] = [unique(), unique()]
  await discard(`${top}/before`)
  const { edit, trash } = await person([top, other], { showPast: [top] })
  expect(await trash()).toEqual(['before'])
  await edit({ paths: [other] })
  await discard(`${top}/between`)
  await edit({ paths: [top, other] })
  await discard(`${top}/after`)
  expect(await trash()).toEqual(['after'])
})

test('an opt-in stays with a narrower folder, and does not spread to a wider one', async () => {
  const top = unique()
  for (const path of ['in/inside', 'outside']) await discard(`${top}/${path}`)
  const { edit, pair } = await person([top], { showPast: [top] })
  expect((await edit({ paths: [`${top}/in`] })).pastPaths).toEqual([`${top}/in`])
  await edit({ paths: [top, `${top}/in`] })
  expect(await (await pair()).trash()).toEqual(['inside'])
  expect((await edit({ paths: [top] })).pastPaths).toEqual([`${top}/in`])
  expect(await (await pair()).trash()).toEqual(['inside'])
  expect((await edit({ hidePast: [top] })).pastPaths).toEqual([])
  expect(await (await pair()).trash()).toEqual([])
})

test('an opt-in does not pass to a folder that was moved in from elsewhere', async () => {
  const [top, away] = [unique(), unique()]
  await discard(`${away}/sub/secret`)
  const { edit, pair } = await person([top, away], { showPast: [top] })
  await move(away, `${top}/in`)
  await edit({ paths: [`${top}/in`, `${top}/in/sub`] })
  expect(await (await pair()).trash()).toEqual([])
})

test('an opt-in does not show the snapshots of another folder that had the name', async () => {
  const top = unique()
  const height = await discard(`${top}/diary`)
  await move(top, unique())
  const { get, trash } = await person([top], { showPast: [top] })
  expect([await get(`/v1/files${top}/diary?at=${height}`), await trash()]).toEqual([404, []])
})

test('a folder that is moved out and back hides the time in between, even from undo', async () => {
  const [top, away] = [unique(), unique()]
  const { client, get, trash } = await person([top])
  await discard(`${top}/in/first`)
  await move(`${top}/in`, away)
  const height = await discard(`${away}/secret`)
  await put(`${away}/secret name`)
  const { version: change } = await move(`${away}/secret name`, `${away}/plain`)
  await move(away, `${top}/in`)
  expect(await trash()).toEqual(['first'])
  expect(await get(`/v1/files${top}/in/secret?at=${height}`)).toBe(404)
  await expect(collect(client.versions.undo({ change }))).rejects.toMatchObject(MISSING)
})

test('undo reveals no earlier names in a private folder that was restored into a shared one', async () => {
  const [top, away] = [unique(), unique()]
  const { client } = await person([top])
  await put(`${away}/secret name`)
  const { version: change } = await move(`${away}/secret name`, `${away}/plain`)
  await remove(away)
  await owner.versions.restore({ path: away, to: `${top}/in` })
  await expect(collect(client.versions.undo({ change }))).rejects.toMatchObject(MISSING)
  const { version: later } = await move(`${top}/in/plain`, `${top}/in/renamed`)
  await collect(client.versions.undo({ change: later }))
  expect(
    JSON.stringify(await collect(client.versions.undo({ path: `${top}/in`, sinceMs: 1 }))),
  ).not.toMatch(/secret/)
  expect(await cidOf(`${top}/in/plain`)).not.toBe('')
})

test("a person's S3 key neither lists, reads nor uncovers earlier versions", async () => {
  const admin = new S3Client(await owner.s3.createKey({ path: '/' }))
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
  await admin.send('PUT', '/kept')
  await admin.send('PUT', '/kept?versioning', { body })
  const ids: string[] = []
  for (const [key, body] of [
    ['gone', 'secret'],
    ['plan', 'secret'],
    ['plan', 'redacted'],
  ] as const)
    ids.push((await admin.send('PUT', `/kept/${key}`, { body })).headers.get('x-amz-version-id')!)
  await admin.send('DELETE', '/kept/gone')
  const { name: user } = await person(['/kept'])
  const s3 = new S3Client(await owner.s3.createKey({ user }))
  expect(valuesOf(await s3.send('GET', '/kept?versions'), 'VersionId')).toEqual([ids[2]])
  expect((await s3.send('GET', `/kept/plan?versionId=${ids[1]}`)).status).toBe(404)
  const headers = { 'x-amz-copy-source': `/kept/gone?versionId=${ids[0]}` }
  expect((await s3.send('PUT', '/kept/copy', { headers })).status).toBe(404)
  expect((await s3.send('DELETE', `/kept/plan?versionId=${ids[2]}`)).status).toBe(204)
  expect((await s3.send('GET', '/kept/plan')).status).toBe(404)
  const marker = (await s3.send('DELETE', '/kept/gone')).headers.get('x-amz-version-id')
  await s3.send('DELETE', `/kept/gone?versionId=${marker}`)
  expect((await s3.send('GET', '/kept/gone')).status).toBe(404)
  expect((await admin.send('GET', `/kept/plan?versionId=${ids[1]}`)).text).toBe('secret')
})

test('a hidden S3 version stays hidden when it takes over a later delete marker', async () => {
  const admin = new S3Client(await owner.s3.createKey({ path: '/' }))
  const send = async (...request: Parameters<S3Client['send']>) =>
    (await admin.send(...request)).headers.get('x-amz-version-id')!
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
  await send('PUT', '/marked')
  await send('PUT', '/marked?versioning', { body })
  const plan = await send('PUT', '/marked/plan', { body: 'secret' })
  const redacted = await send('PUT', '/marked/plan', { body: 'redacted' })
  const gone = await send('PUT', '/marked/gone', { body: 'secret' })
  const marker = await send('DELETE', '/marked/gone')
  const { name: user, trash } = await person(['/marked'])
  const s3 = new S3Client(await owner.s3.createKey({ user }))
  for (const key of ['plan', 'gone']) await send('DELETE', `/marked/${key}`)
  await send('DELETE', `/marked/plan?versionId=${redacted}`)
  await send('DELETE', `/marked/gone?versionId=${marker}`)
  for (const url of [`/marked/plan?versionId=${plan}`, `/marked/gone?versionId=${gone}`]) {
    expect((await admin.send('GET', url)).text).toBe('secret')
    expect.soft((await s3.send('GET', url)).status, url).toBe(404)
  }
  expect(await trash()).toEqual([])
})
