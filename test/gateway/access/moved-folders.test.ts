// @module-tag slow
/** Permissions and links belong to folders, not to their names. A whole node in this process. */
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Init, Namesakes, SetUserRequest } from '../../../src/api-protocol/index.js'
import { ApiClient } from '../../../src/client/index.js'
import { type CliOptions, cli } from '../../cli/support.js'
import { collect } from '../../support/files.js'
import { type LocalPeer, startPeer } from '../../support/nodes.js'
import { S3Client } from '../../support/s3-client.js'
import { cleanUp, eventually } from '../../support/temp.js'
import { Drive } from '../../sync/computer.js'

const PASSWORD = 'the password of everybody'
const DENIED = { code: 'PERMISSION_DENIED' }
const MISSING = { code: 'NOT_FOUND' }

let peer: LocalPeer
let owner: ApiClient
let count = 0
beforeAll(async () => {
  peer = await startPeer('moves')
  owner = peer.client
})

/** Returns a new top-level path. */
const unique = () => `/top${++count}`
const mkdir = (path: string, client = owner) => client.namespace.mkdir({ path, parents: true })
const move = (from: string, to: string, client = owner) =>
  client.namespace.move({ from, to, exactly: true })
const remove = (path: string, client = owner) =>
  client.namespace.removePath({ path, recursive: true })
const seal = async () => (await owner.history.seal({})).block!.height

const run = (args: string[], options?: CliOptions) =>
  cli([...args, '--data-dir', peer.dataDir], options)

async function put(path: string, text = path): Promise<void> {
  await mkdir(path.replace(/\/[^/]*$/, '') || '/')
  await owner.put({ text }, path)
}

function clientWith(token: string): ApiClient {
  const client = new ApiClient({ ...peer.node.api, token })
  cleanUp(() => client.close())
  return client
}

/** Creates a user, and a device with the same folders. */
async function person(paths: string[], readOnly: string[] = [], more: Init<SetUserRequest> = {}) {
  const name = `user${++count}`
  const folders = { paths: [...paths, ...readOnly], readOnly: { paths: readOnly } }
  await owner.access.setUser({ name, isNew: true, ...folders, ...more })
  const pair = async () => (await owner.devices.addAppDevice({ user: name })).secret
  const token = await pair()
  const listed = async () => (await owner.access.listUsers({})).users.find((u) => u.name === name)!
  return { name, token, client: clientWith(token), pair, listed }
}

function send(token: string, method: string, path: string, headers = {}) {
  const authorization = `Basic ${btoa(token.includes(':') ? token : `any:${token}`)}`
  return fetch(`${peer.node.api.url}/dav${path}`, {
    method,
    headers: { authorization, ...headers },
    ...(method === 'PUT' && { body: 'x' }),
  })
}

/** Tries to read and to overwrite a file. */
async function accessTo(token: string, path: string): Promise<string> {
  if (!(await send(token, 'HEAD', path)).ok) return 'none'
  return (await send(token, 'PUT', path)).ok ? 'write' : 'read'
}

async function link(path: string, client = owner) {
  const { secret, token } = await client.access.createToken({ share: 'view', paths: [path] })
  return {
    /** Returns the text of a shared file, or the HTTP status. */
    async read(name = '') {
      const response = await fetch(`${peer.node.api.url}/v1/shared/${secret}/${name}`)
      return response.ok ? await response.text() : response.status
    },
    listed: async () =>
      (await owner.access.listTokens({})).tokens.find(({ id }) => id === token!.id),
  }
}

const trashOf = async (client: ApiClient) =>
  (await collect(client.versions.listTrash({ all: true }))).flatMap(({ versions }) => versions)

describe('a rename', () => {
  const renames: Record<string, (from: string, to: string) => Promise<unknown>> = {
    'the API': move,
    WebDAV: (from, to) =>
      send(peer.node.api.token, 'MOVE', from, { destination: `${peer.node.api.url}/dav${to}` }),
    'a mount': (from, to) => owner.edit.renamePath({ from, to }),
    async 'a resolved conflict'(from, to) {
      const { version } = (await owner.namespace.statPath({ path: from })).entry!
      await owner.namespace.settleConflict({ path: to, kept: { path: from, version } })
    },
    async 'the trash'(path, to) {
      await remove(path)
      await owner.versions.restore({ path, to })
    },
  }

  test.each(Object.keys(renames))('through %s takes permissions and links along', async (how) => {
    const family = unique()
    const [photos, pictures] = [`${family}/photos`, `${family}/pictures`]
    await put(`${photos}/2020/a`, 'old')
    const kid = await person([family], [photos], { password: PASSWORD })
    const gran = await person([], [`${photos}/2020`])
    const { secret: program } = await owner.access.createToken({ paths: [photos] })
    const s3 = new S3Client(await owner.s3.createKey({ path: photos, readOnly: true }))
    expect((await s3.send('GET', `${photos}/2020/a`)).status).toBe(200)
    const [folder, file] = [await link(photos), await link(`${photos}/2020/a`)]

    await renames[how]!(photos, pictures)
    await put(`${photos}/2020/a`, 'later')
    expect([await folder.read('2020/a'), await file.read()]).toEqual(['old', 'old'])
    expect(await folder.listed()).toMatchObject({ paths: [pictures], isBroken: false })
    const holders = [`${kid.name}:${PASSWORD}`, kid.token, gran.token, program]
    const accessIn = async (folder: string) => [
      ...(await Promise.all(holders.map((token) => accessTo(token, `${folder}/2020/a`)))),
      (await s3.send('GET', `${folder}/2020/a`)).status,
    ]
    expect(await accessIn(pictures)).toEqual(['read', 'read', 'read', 'write', 200])
    expect(await accessIn(photos)).toEqual(['write', 'write', 'none', 'none', 403])
  })

  test('is undone together with the permissions', async () => {
    const [from, to] = [unique(), unique()]
    const { listed } = await person([from])
    const { version } = await move(from, to)
    await collect(owner.versions.undo({ change: version }))
    expect((await listed()).paths).toEqual([from])
  })

  test('of a bucket takes its keys along', async () => {
    const admin = new S3Client(await owner.s3.createKey({ path: '/' }))
    const s3 = new S3Client(await owner.s3.createKey({ path: '/logs/app' }))
    for (const path of ['/logs', '/logs/app/a']) await admin.send('PUT', path)
    await move('s3://logs', 's3://archive')
    for (const path of ['/logs', '/logs/app/a']) await admin.send('PUT', path)
    expect((await s3.send('GET', '/archive/app/a')).status).toBe(200)
    expect((await s3.send('GET', '/logs/app/a')).status).toBe(403)
  })

  test("of the caller's own folder gets its response", async () => {
    const [a, b] = [unique(), unique()]
    const { client, listed } = await person([a, `${b}/in`, b])
    await move(`${b}/in`, `${a}/in`, client)
    expect((await listed()).paths).toEqual([a, `${a}/in`, b])
  })

  test('is refused if the permissions would no longer fit into their record', async () => {
    const top = unique()
    const paths = Array.from({ length: 60 }, (_, at) => `${top}/${`${at}`.padEnd(250, 'x')}`)
    const { listed } = await person(paths)
    await expect(move(top, `/${'y'.repeat(200)}`)).rejects.toThrow("can't follow this folder")
    expect((await listed()).paths).toEqual(paths)
  })

  test("isn't blocked by tokens whose paths become too long", async () => {
    const top = unique()
    const paths = Array.from({ length: 60 }, (_, at) => `${top}/${`${at}`.padEnd(250, 'x')}`)
    const { token } = await owner.access.createToken({ paths })
    await move(top, `/${'z'.repeat(200)}`)
    await remove(`/${'z'.repeat(200)}`)
    const { tokens } = await owner.access.listTokens({})
    expect(tokens.find(({ id }) => id === token!.id)).toMatchObject({ paths: [] })
  })

  test("doesn't interrupt an upload to another of the user's folders", async () => {
    const [a, b] = [unique(), unique()]
    const { client } = await person([a, b])
    async function* pieces() {
      yield Buffer.alloc(8_000_000)
      await move(b, unique())
      yield Buffer.alloc(8_000_000)
    }
    await client.put(pieces(), `${a}/video`)
  })

  test('that is refused keeps the folder that WebDAV would have replaced', async () => {
    const [from, to] = [unique(), unique()]
    for (const folder of [from, to]) await put(`${folder}/a`)
    await owner.namespace.setQuota({ path: from, limitBytes: 1_000_000 })
    const { token } = await person([to])
    const destination = `${peer.node.api.url}/dav${to}`
    for (const [method, depth] of [
      ['COPY', 'any'],
      ['MOVE', 'infinity'],
    ] as const) {
      expect((await send(peer.node.api.token, method, from, { destination, depth })).ok).toBe(false)
      expect(await (await send(token, 'GET', `${to}/a`)).text()).toBe(`${to}/a`)
    }
  })

  test("ends a link or a token that has left its creator's folders", async () => {
    const [own, other] = [unique(), unique()]
    await put(`${own}/in/a`)
    const program = clientWith((await owner.access.createToken({ paths: [own] })).secret)
    const creators = [program, (await person([own])).client]
    const links = await Promise.all(creators.map((client) => link(`${own}/in`, client)))
    const { secret } = await program.access.createToken({ paths: [`${own}/in`] })
    await move(`${own}/in`, other)
    expect(await accessTo(secret, `${other}/a`)).toBe('none')
    for (const each of links) {
      expect(await each.read('a')).toBe(401)
      await eventually('the link is revoked', async () => (await each.listed()) === undefined)
    }
    const listed = JSON.stringify(await program.access.listTokens({}))
    expect([listed.includes(`"${own}/in"`), listed.includes(other)]).toEqual([true, false])
  })
})

describe('a restore', () => {
  const text = async (path: string) => {
    const response = await send(peer.node.api.token, 'GET', path)
    return response.ok ? await response.text() : undefined
  }
  const s3 = async () => new S3Client(await owner.s3.createKey({ path: '/' }))
  const shares: Record<string, (path: string) => Promise<unknown>> = {
    'a link': link,
    'an upload link': (path) => owner.access.createToken({ share: 'drop', paths: [path] }),
    'a link to a file': (path) => link(`${path}/public`),
    'a user': (path) => person([], [path]),
    'a token': (path) => owner.access.createToken({ paths: [path], readOnly: true }),
    'an S3 key': (path) => owner.s3.createKey({ path, readOnly: true }),
    async 'a public policy'(path) {
      await owner.durability.applyPolicy({ path, policy: 'public' })
    },
    async 'a bucket policy'(path) {
      const Resource = `arn:aws:s3:::${path.slice(1)}/*`
      const Statement = [{ Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource }]
      const body = JSON.stringify({ Version: '2012-10-17', Statement })
      const bucket = `/${path.split('/')[1]}`
      const response = await (await s3()).send('PUT', `${bucket}?policy`, { body })
      expect(response.status).toBe(204)
    },
  }

  /** Deletes `photos/secret`, renames or deletes `photos`, and gives its name to a new folder. */
  async function namesake(fate: 'renamed' | 'deleted') {
    const top = unique()
    const [photos, secret] = [`${top}/a/photos`, `${top}/a/photos/secret`]
    await put(secret, 'secret')
    const height = await seal()
    const { change } = await remove(secret)
    await (fate === 'renamed' ? move(photos, `${top}/private`) : remove(photos))
    await put(`${photos}/public`)
    const safe = fate === 'renamed' ? `${top}/private` : `${photos} (restored)`
    return { top, photos, secret, height, change, safe }
  }

  test.each(Object.keys(shares))('avoids a namesake with %s', async (kind) => {
    for (const fate of ['renamed', 'deleted'] as const) {
      const { top, photos, secret, height, safe } = await namesake(fate)
      await shares[kind]!(photos)
      for (const path of [top, photos, secret]) {
        const { detours } = await owner.history.restoreHistory({ height, path })
        expect(detours).toMatchObject([{ path: photos, to: safe }])
        expect([await text(secret), await text(`${safe}/secret`)]).toEqual([undefined, 'secret'])
        await remove(`${safe}/secret`)
      }
      if (fate === 'renamed') continue
      const { path, detour } = await owner.versions.restore({ path: secret })
      expect([path, detour?.path]).toEqual([`${safe}/secret`, photos])
    }
  })

  test.each(['renamed', 'deleted'] as const)('uses a private namesake: %s', async (fate) => {
    const { top, secret, height } = await namesake(fate)
    await person(['/'])
    const restored = await owner.history.restoreHistory({ height, path: top, namesakes: 'ask' })
    expect([restored.detours, await text(secret)]).toEqual([[], 'secret'])
  })

  test('changes nothing when it asks, and uses the namesake once that is confirmed', async () => {
    const { top, photos, secret, height, safe } = await namesake('deleted')
    const guest = await link(photos)
    const restores = [
      (namesakes: Namesakes) => owner.versions.restore({ path: secret, namesakes }),
      (namesakes: Namesakes) => owner.history.restoreHistory({ height, path: top, namesakes }),
    ]
    for (const restore of restores) {
      expect(JSON.stringify(await restore('ask'))).toContain(safe)
      expect([await guest.read('secret'), await text(`${safe}/secret`)]).toEqual([404, undefined])
      await restore('use')
      expect(await guest.read('secret')).toBe('secret')
      await remove(secret)
    }
  })

  test.each([false, true])('by undo follows the same rule, confirmed: %s', async (intoShared) => {
    const { photos, change, safe } = await namesake('deleted')
    await link(photos)
    const [{ entries }] = (await collect(owner.versions.undo({ change, intoShared }))) as [never]
    expect(entries).toMatchObject([{ path: `${intoShared ? photos : safe}/secret`, error: '' }])
  })

  const restores: Record<string, (top: string, height: number, sinceMs: number) => unknown> = {
    'of its folder': (top, height) => owner.history.restoreHistory({ height, path: top }),
    'of its path': (top, height) => owner.history.restoreHistory({ height, path: `${top}/n.txt` }),
    'from the trash': (top) => owner.versions.restore({ path: `${top}/n.txt` }),
    'by undo': (path, _, sinceMs) => collect(owner.versions.undo({ sinceMs, path })),
    'by undoing a move': (path, _, sinceMs) => collect(owner.versions.undo({ sinceMs, path })),
  }
  test.each(Object.keys(restores))("%s keeps a file away from another file's link", async (how) => {
    const top = unique()
    await put(`${top}/n.txt`, 'secret')
    const height = await seal()
    await put(`${top}/marker`)
    await remove(`${top}/marker`)
    const sinceMs = (await trashOf(owner))[0]!.endedAtMs
    await (how.endsWith('move') ? move(`${top}/n.txt`, `${top}/kept.txt`) : remove(`${top}/n.txt`))
    await put(`${top}/n.txt`, 'harmless')
    const guest = await link(`${top}/n.txt`)
    await restores[how]!(top, height, sinceMs)
    expect(await guest.read()).not.toBe('secret')
    expect(await text(`${top}/n (restored).txt`)).toBe('secret')
  })

  test('by undo keeps a file away from a link that the same undo has moved back', async () => {
    const top = unique()
    for (const name of ['a/n.txt', 'other', 'marker']) await put(`${top}/${name}`, 'secret')
    await remove(`${top}/marker`)
    const sinceMs = (await trashOf(owner))[0]!.endedAtMs
    await move(`${top}/a/n.txt`, `${top}/a/kept.txt`)
    await put(`${top}/a/n.txt`, 'harmless')
    const guest = await link(`${top}/a/n.txt`)
    await remove(`${top}/a/n.txt`)
    for (const [from, to] of ['ab', 'bc']) await move(`${top}/${from}`, `${top}/${to}`)
    // The undo looks up the readers for this file, before it moves the folder.
    await move(`${top}/other`, `${top}/renamed`)
    await collect(owner.versions.undo({ sinceMs, path: top }))
    expect(await guest.read()).not.toBe('secret')
    expect(await text(`${top}/a/n (restored).txt`)).toBe('secret')
  })

  test('of a file keeps the link that it had, and those to its later versions', async () => {
    const top = unique()
    await put(`${top}/edited`, 'old')
    await put(`${top}/deleted`, 'old')
    const early = await link(`${top}/deleted`)
    const height = await seal()
    await put(`${top}/edited`, 'new')
    const late = await link(`${top}/edited`)
    await remove(`${top}/deleted`)
    await put(`${top}/deleted`, 'saved by an editor')
    await owner.history.restoreHistory({ height, path: top })
    expect([await early.read(), await late.read()]).toEqual(['old', 'old'])
  })

  test('of a deleted folder goes beside the one that has taken its name', async () => {
    const top = unique()
    await put(`${top}/tax/secret`)
    await remove(`${top}/tax`)
    await mkdir(`${top}/tax`)
    const guest = await link(`${top}/tax`)
    const { path } = await owner.versions.restore({ path: `${top}/tax` })
    expect(path).toBe(`${top}/tax (restored)`)
    expect(await guest.read('secret')).toBe(404)
    expect(await text(`${path}/secret`)).toBeDefined()
  })

  test('by undo avoids a namesake that keeps the original folder from coming back', async () => {
    const [top, shared] = [unique(), unique()]
    await put(`${top}/a/secret`)
    await mkdir(shared)
    const { client } = await person([top])
    await remove(`${top}/a/secret`)
    const sinceMs = (await trashOf(owner))[0]!.endedAtMs
    await remove(`${top}/a`)
    // The user can't undo this move, because the folder comes from outside.
    await move(shared, `${top}/a`)
    const guest = await link(`${top}/a`)
    await collect(client.versions.undo({ sinceMs }))
    expect(await guest.read('secret')).toBe(404)
    expect(await text(`${top}/a (restored)/secret`)).toBeDefined()
  })

  test('by undo avoids a namesake that the same undo has moved back', async () => {
    const [top, shared] = [unique(), unique()]
    for (const name of ['a', 'other']) await put(`${top}/${name}/in/secret`)
    await mkdir(shared)
    await link(shared)
    const { client } = await person([top])
    await remove(`${top}/a/in/secret`)
    const sinceMs = (await trashOf(owner))[0]!.endedAtMs
    await remove(`${top}/a`)
    await move(shared, `${top}/a`)
    await move(`${top}/a`, `${top}/b`)
    // The undo looks up the readers for this file, before it moves the shared folder.
    await remove(`${top}/other/in/secret`)
    await remove(`${top}/other`)
    await mkdir(shared)
    await move(shared, `${top}/other`)
    await collect(client.versions.undo({ sinceMs }))
    expect(await text(`${top}/a/in/secret`)).toBeUndefined()
    expect(await text(`${top}/a (restored)/in/secret`)).toBeDefined()
  })

  test('avoids a namesake of somebody whose earlier access has ended', async () => {
    const [own, other] = [unique(), unique()]
    await put(`${own}/secret`)
    const { name } = await person([own, other])
    const height = await seal()
    await owner.access.setUser({ name, paths: [other] })
    await remove(own)
    await owner.access.setUser({ name, paths: [own] })
    const { detours } = await owner.history.restoreHistory({ height, path: own })
    expect(detours).toMatchObject([{ path: own, to: `${own} (restored)` }])
  })

  test('avoids a namesake whose token had the same path in another parent', async () => {
    const [own, shared] = [unique(), unique()]
    await owner.access.createToken({ paths: [`${shared}/in`] })
    await put(`${own}/in/secret`)
    for (const path of [`${own}/in/secret`, `${own}/in`]) await remove(path)
    await move(`${shared}/in`, `${own}/in`)
    await remove(shared)
    await move(own, shared)
    const { path } = await owner.versions.restore({ path: `${own}/in/secret` })
    expect(path).toBe(`${shared}/in (restored)/secret`)
  })

  test("doesn't publish the files of a deleted private folder inside a public one", async () => {
    const site = unique()
    const [open, secret] = [`${site}/images/logo`, `${site}/drafts/in/secret`]
    await mkdir(`${site}/drafts`)
    await owner.durability.applyPolicy({ path: `${site}/drafts`, policy: '1-copies' })
    await owner.durability.applyPolicy({ path: site, policy: 'public' })
    for (const path of [open, secret]) await put(path)
    const height = await seal()
    for (const path of [secret, `${site}/drafts`, `${site}/images`]) await remove(path)
    const { detours } = await owner.history.restoreHistory({ height, path: site })
    expect(detours).toMatchObject([{ path: `${site}/drafts`, to: '' }])
    await mkdir(`${site}/drafts/in`)
    await expect(owner.versions.restore({ path: secret })).rejects.toThrow('other people can read')
    expect([await text(open), await text(secret)]).toEqual([open, undefined])
  })

  test('returns the files of swapped folders to their own', async () => {
    const top = unique()
    for (const name of ['a', 'b']) await put(`${top}/${name}/file`, name)
    await link(`${top}/a`)
    const height = await seal()
    for (const name of ['a', 'b']) await remove(`${top}/${name}/file`)
    for (const [from, to] of ['ax', 'ba', 'xb']) await move(`${top}/${from}`, `${top}/${to}`)
    await owner.history.restoreHistory({ height, path: top })
    expect([await text(`${top}/a/file`), await text(`${top}/b/file`)]).toEqual(['b', 'a'])
  })

  test('avoids a shared namesake further up, and an empty folder that a rename replaced', async () => {
    const [top, shared] = [unique(), unique()]
    await put(`${top}/in/secret`)
    await mkdir(`${shared}/in`)
    await link(shared)
    await remove(`${top}/in/secret`)
    await mkdir(`${top}/other`)
    await move(`${top}/other`, `${top}/in`)
    await remove(top)
    await move(shared, top)
    const { path } = await owner.versions.restore({ path: `${top}/in/secret` })
    expect(path).toBe(`${top} (restored)/in/secret`)
  })

  test('of a bucket avoids a later bucket of its name', async () => {
    const [bucket, client] = [unique(), await s3()]
    await client.send('PUT', bucket)
    await client.send('PUT', `${bucket}/in/secret`, { body: 'x' })
    const height = await seal()
    await client.send('DELETE', `${bucket}/in/secret`)
    await client.send('DELETE', bucket)
    await client.send('PUT', bucket)
    await shares['a bucket policy']!(`${bucket}/in`)
    await owner.history.restoreHistory({ height, path: `s3:/${bucket}` })
    const status = async (name: string) => (await client.send('GET', `${name}/in/secret`)).status
    expect([await status(bucket), await status(`${bucket}-restored`)]).toEqual([404, 200])
  })

  test('keeps the earlier version of a file out of the shared folder that it was moved to', async () => {
    const [own, shared] = [unique(), unique()]
    for (const content of ['secret', 'redacted']) await put(`${own}/doc`, content)
    await mkdir(shared)
    await move(`${own}/doc`, `${shared}/doc`)
    const guest = await link(shared)
    expect((await owner.versions.restore({ path: `${shared}/doc` })).path).toBe(`${own}/doc`)
    expect(await guest.read('doc')).toBe('redacted')
  })

  test('uses a destination that was named, but not the shared folders below it', async () => {
    const [own, target] = [unique(), unique()]
    for (const path of [`${own}/a`, `${own}/in/secret`, `${target}/in/public`]) await put(path)
    const [outer, inner] = [await link(target), await link(`${target}/in`)]
    await owner.history.restoreHistory({ height: await seal(), path: own, target })
    expect([await outer.read('a'), await inner.read('secret')]).toEqual([`${own}/a`, 404])
  })

  test('can be repeated into a shared folder that it has brought back', async () => {
    const own = unique()
    for (const name of ['a', 'b']) await put(`${own}/${name}`)
    const { token } = await person([own])
    const height = await seal()
    await remove(own)
    for (const name of ['a', 'b']) {
      await owner.history.restoreHistory({ height, path: `${own}/${name}` })
      expect(await accessTo(token, `${own}/${name}`)).toBe('write')
    }
  })

  test("doesn't use or reveal an original that is out of the caller's reach", async () => {
    const [own, hidden] = [unique(), unique()]
    await put(`${own}/in/secret`)
    const { client } = await person([own])
    const height = await seal()
    await move(`${own}/in`, hidden)
    await mkdir(`${own}/in`)
    await link(`${own}/in`)
    const { detours } = await client.history.restoreHistory({ height, path: own })
    expect(detours).toMatchObject([{ path: `${own}/in`, to: `${own}/in (restored)` }])
  })

  test('is refused if the caller has no other place for it', async () => {
    const own = unique()
    await put(`${own}/secret`)
    const { client } = await person([own])
    for (const path of [`${own}/secret`, own]) await remove(path, client)
    await mkdir(own, client)
    await link(own, client)
    const restore = (namesakes: Namesakes) =>
      client.versions.restore({ path: `${own}/secret`, namesakes })
    await expect(restore('avoid')).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
    expect((await restore('use')).path).toBe(`${own}/secret`)
  })

  test('says on the command line where it went, and --into-shared confirms', async () => {
    const { top, photos, secret, height, safe } = await namesake('deleted')
    const guest = await link(photos)
    for (const command of [
      ['history', 'restore', `${height}`, top],
      ['restore', secret],
    ]) {
      const { stderr } = await run(command)
      expect(stderr).toContain(`${safe} was used instead`)
      expect(await guest.read('secret')).toBe(404)
    }
    await run(['history', 'restore', `${height}`, top, '--into-shared'])
    expect(await guest.read('secret')).toBe('secret')
  })

  test.each(['y', '', 'q'])('asks on a terminal, and follows the answer "%s"', async (answer) => {
    const { photos, secret, safe } = await namesake('deleted')
    await link(photos)
    await run(['restore', secret], { stdinTty: true, stdin: [Buffer.from(`${answer}\n`)] })
    const found = [await text(secret), await text(`${safe}/secret`)]
    expect(found.map(Boolean)).toEqual([answer === 'y', answer === ''])
  })
})

describe('a link to a read-only folder', () => {
  test('needs the permission of an admin, and stays when that is taken back', async () => {
    const family = unique()
    await put(`${family}/photos/a`)
    await mkdir(`${family}/own`)
    const { name, client } = await person([family], [`${family}/photos`])
    for (const path of [family, `${family}/photos`, `${family}/photos/a`])
      await expect(link(path, client)).rejects.toMatchObject(DENIED)
    await link(`${family}/own`, client)
    const drop = await client.access.createToken({ share: 'drop', paths: [family] })
    const turned = client.access.setLink({ id: drop.token!.id, share: 'view' })
    await expect(turned).rejects.toMatchObject(DENIED)

    await run(['user', 'set', name, '--allow-links'])
    await owner.access.setUser({ name, displayName: 'Kid' })
    const guest = await link(`${family}/photos`, client)
    await run(['user', 'set', name, '--no-allow-links'])
    await expect(link(`${family}/photos`, client)).rejects.toMatchObject(DENIED)
    expect(await guest.read('a')).toBe(`${family}/photos/a`)

    const { id } = (await guest.listed())!
    await client.access.setLink({ id, ttlMs: 3600_000, password: PASSWORD })
    for (const change of [{ ttlMs: 0 }, { ttlMs: 7200_000 }, { password: '' }])
      await expect(client.access.setLink({ id, ...change })).rejects.toMatchObject(DENIED)
    await client.access.removeToken({ id })
  })
})

describe('a deleted folder', () => {
  test.each(['created', 'moved', 'copied'])('passes nothing to a folder %s there', async (how) => {
    const [own, secret] = [unique(), unique()]
    await put(`${own}/in/a`)
    await put(`${secret}/in/a`)
    const { token, listed } = await person([`${own}/in`])
    await remove(own)
    if (how === 'created') await put(`${own}/in/a`)
    else if (how === 'moved') await move(secret, own)
    else await owner.namespace.copy({ from: secret, to: own })
    expect(await accessTo(token, `${own}/in/a`)).toBe('none')
    expect(await listed()).toMatchObject({ paths: [], suspended: [{ path: `${own}/in` }] })

    const back = unique()
    await owner.versions.restore({ path: own, to: back })
    expect(await accessTo(token, `${back}/in/a`)).toBe('write')
    expect(await accessTo(token, `${own}/in/a`)).toBe('none')
  })

  test('includes an empty one that a rename replaces', async () => {
    const [own, secret] = [unique(), unique()]
    await put(`${secret}/a`)
    const { token } = await person([own])
    await move(secret, own)
    expect(await accessTo(token, `${own}/a`)).toBe('none')
  })

  test('can be restored or recreated by its user, or restored from the history', async () => {
    const own = unique()
    await put(`${own}/a`)
    const { token, client } = await person([own])
    const height = await seal()
    await remove(own, client)
    await client.versions.restore({ path: own })
    await remove(own)
    await owner.history.restoreHistory({ height, path: `${own}/a` })
    expect(await accessTo(token, `${own}/a`)).toBe('write')
    await remove(own)
    await mkdir(own, client)
    await put(`${own}/b`)
    expect(await accessTo(token, `${own}/b`)).toBe('write')
  })

  test.each(['kept', 'deleted', 'deleted with its parent'])(
    'that was read-only stays so when the history restores its earlier name: %s',
    async (fate) => {
      const family = unique()
      await put(`${family}/photos/a`)
      const { token } = await person([family], [`${family}/photos`])
      // With this many entries, a folder and its parent are restored by different commands.
      const others = fate === 'deleted with its parent' ? 1100 : 0
      await Promise.all(Array.from({ length: others }, (_, at) => mkdir(`${family}/a${at}`)))
      const height = await seal()
      await move(`${family}/photos`, `${family}/pictures`)
      if (fate !== 'kept') await remove(`${family}${fate === 'deleted' ? '/pictures' : ''}`)
      await owner.history.restoreHistory({ height, path: family })
      expect(await accessTo(token, `${family}/photos/a`)).toBe('read')
    },
  )

  test('is not affected by a copy of the whole drive from the history', async () => {
    const { client } = await startPeer('whole')
    await client.namespace.mkdir({ path: '/a' })
    const { height } = (await client.history.seal({})).block!
    await client.history.restoreHistory({ height, path: '/', target: '/old' })
    await expect(client.namespace.mkdir({ path: '/old/a/b' })).resolves.toBeDefined()
  })

  test('that was read-only never becomes writable', async () => {
    const family = unique()
    await put(`${family}/photos/a`)
    const { token } = await person([family], [`${family}/photos`])
    await remove(`${family}/photos`)
    await put(`${family}/photos/a`)
    await owner.versions.restore({ path: `${family}/photos`, to: `${family}/old` })
    for (const name of ['photos', 'old'])
      expect(await accessTo(token, `${family}/${name}/a`)).toBe('read')
  })

  test('leaves no read-only grant behind that could give access elsewhere', async () => {
    const [family, other, secret] = [unique(), unique(), unique()]
    for (const path of [`${family}/photos/a`, `${other}/photos/a`, `${secret}/a`]) await put(path)
    const { name, token, listed } = await person([family], [`${family}/photos`])
    await remove(`${family}/photos`)
    await move(secret, `${family}/photos`)
    await move(`${family}/photos`, secret)
    expect((await listed()).paths).toEqual([family])

    await owner.access.setUser({ name, changes: [{ path: `${family}/photos`, access: 'read' }] })
    await owner.versions.restore({ path: `${family}/photos`, to: `${family}/old` })
    expect(await accessTo(token, `${family}/old/a`)).toBe('read')

    await remove(family)
    await move(other, family)
    expect((await listed()).paths).toEqual([`${family}/old`])
    expect(await accessTo(token, `${family}/photos/a`)).toBe('none')
  })

  test.each(['history', 'trash'])('passes nothing to another folder from the %s', async (from) => {
    const [own, secret] = [unique(), unique()]
    await put(`${secret}/a`)
    const { token } = await person([own])
    const height = await seal()
    for (const path of [own, secret]) await remove(path)
    if (from === 'trash') await owner.versions.restore({ path: secret, to: `${own}/in` })
    else await owner.history.restoreHistory({ height, path: secret, target: own })
    expect(await accessTo(token, `${own}${from === 'trash' ? '/in' : ''}/a`)).toBe('none')
  })

  test("is granted again to the user's devices, and stays revoked once it is removed", async () => {
    const [own, lost] = [unique(), unique()]
    await put(`${lost}/a`)
    const { name, token } = await person([own, lost])
    for (const path of [own, lost]) {
      await remove(path)
      await put(`${path}/a`)
    }
    const changes = [
      { path: own, access: 'write' as const },
      { path: lost, access: 'inherit' as const },
    ]
    await owner.access.setUser({ name, changes })
    await owner.versions.restore({ path: lost, to: `${lost}-back` })
    expect(await accessTo(token, `${own}/a`)).toBe('write')
    expect(await accessTo(token, `${lost}-back/a`)).toBe('none')
  })

  test("does not include a user's folder whose last S3 key is deleted", async () => {
    const top = unique()
    await mkdir(top)
    const s3 = new S3Client(await owner.s3.createKey({ path: top }))
    await s3.send('PUT', `${top}/in/a`)
    const { listed } = await person([`${top}/in`])
    await s3.send('DELETE', `${top}/in/a`)
    expect((await listed()).missingPaths).toEqual([])
  })

  test('does not include a prefix that comes and goes with its S3 keys', async () => {
    const top = unique()
    await mkdir(top)
    const writer = new S3Client(await owner.s3.createKey({ path: top }))
    const reader = new S3Client(await owner.s3.createKey({ path: `${top}/in`, readOnly: true }))
    for (const method of ['PUT', 'DELETE', 'PUT']) await writer.send(method, `${top}/in/a`)
    expect((await reader.send('GET', `${top}/in/a`)).status).toBe(200)
  })
})

describe('the past', () => {
  test('of a folder stays with it, and that of its new name stays hidden', async () => {
    const [from, to] = [unique(), unique()]
    for (const folder of [from, to]) {
      for (const text of ['first', 'second']) await put(`${folder}/a`, `${folder} ${text}`)
      await put(`${folder}/gone-${folder.slice(1)}`)
      await remove(`${folder}/gone-${folder.slice(1)}`)
    }
    const user = await person([from], [], { showPast: [from] })
    const before = await seal()
    const hidden = await remove(to)
    await move(from, to)
    const after = await seal()
    // A narrower permission covers no more of the past than the one around it.
    const changes = [{ path: `${to}/gone-${to.slice(1)}`, access: 'read' as const }]
    await owner.access.setUser({ name: user.name, changes })
    const secrets = (await trashOf(owner)).filter(({ path }) => path.startsWith(to))

    // The second device was paired after the rename.
    for (const client of [user.client, clientWith(await user.pair())]) {
      const own = await trashOf(client)
      expect(own.map(({ path }) => path)).toEqual([`${to}/gone-${from.slice(1)}`, `${to}/a`])
      expect((await client.versions.listVersions({ path: `${to}/a` })).versions).toHaveLength(1)
      for (const { number, path } of secrets) {
        if (own.some((each) => each.number === number)) continue
        const restoring = client.versions.restore({ path, number, to: `${to}/taken` })
        await expect(restoring).rejects.toMatchObject(MISSING)
      }
      const then = { path: `${to}/a`, at: before }
      for (const reading of [
        () => client.namespace.statPath(then),
        () => client.downloadPath(then.path, { at: before }),
        () => collect(client.namespace.listPath({ path: to, at: before })),
        () => collect(client.namespace.listPath({ path: '/', at: before })),
        () => client.history.restoreHistory({ height: before, path: to, target: `${to}/taken` }),
        () => collect(client.versions.undo({ change: hidden.change })),
      ])
        await expect(reading()).rejects.toMatchObject(MISSING)
      const diff = await collect(client.history.diffBlocks({ before, after }))
      expect(diff.flatMap(({ changes }) => changes)).toMatchObject([{ kind: 'added', path: to }])
      await client.namespace.statPath({ ...then, at: after })
    }
    await user.client.versions.restore({ path: `${to}/a` })
    expect(await (await send(user.token, 'GET', `${to}/a`)).text()).toBe(`${from} first`)
  })

  test("includes a user's own changes from before a rename, which they can undo", async () => {
    const [from, other, to] = [unique(), unique(), unique()]
    const { client, token } = await person([from, other])
    await client.put({ text: 'mistake' }, `${from}/a`)
    await move(from, to)
    await collect(client.versions.undo({}))
    expect(await accessTo(token, `${to}/a`)).toBe('none')
  })

  test('of a read-only folder can be copied, but not changed', async () => {
    const family = unique()
    const [photos, pictures] = [`${family}/photos`, `${family}/pictures`]
    for (const text of ['first', 'second']) await put(`${photos}/a`, text)
    for (const name of ['b', 'c']) await put(`${photos}/2020/${name}`, name)
    for (const path of [`${photos}/2020/b`, `${photos}/2020`]) await remove(path)
    const { client, token } = await person([family], [photos], { showPast: [photos] })
    await move(photos, pictures)
    const trash = await trashOf(owner)

    await expect(client.versions.restore({ path: `${pictures}/a` })).rejects.toMatchObject(DENIED)
    await client.versions.restore({ path: `${pictures}/a`, to: `${family}/a` })
    await client.versions.restore({ path: `${pictures}/2020`, to: `${family}/2020` })
    await client.versions.restore({ path: `${photos}/2020/b`, to: `${family}/b` })
    const read = async (name: string) => (await send(token, 'GET', `${family}/${name}`)).text()
    expect([await read('a'), await read('b'), await read('2020/c')]).toEqual(['first', 'b', 'c'])
    expect(await trashOf(owner)).toEqual(trash)

    const restored = await owner.versions.restore({ path: `${photos}/2020/b` })
    expect(restored.path).toBe(`${pictures}/2020/b`)
  })
})

test('a user can download several of their folders in one archive, and no others', async () => {
  const [a, b, other] = [unique(), unique(), unique()]
  await mkdir(other)
  const { token } = await person([a], [b])
  const statusOf = async (...paths: string[]) => {
    const query = paths.map((path) => `&only=${path.slice(1)}`).join('')
    const headers = { authorization: `Bearer ${token}` }
    return (await fetch(`${peer.node.api.url}/v1/files/?zip${query}`, { headers })).status
  }
  expect(await statusOf(a, b)).toBe(200)
  for (const paths of [[], ['/'], [a, other]]) expect(await statusOf(...paths)).toBe(403)
  expect(await statusOf(`${a}/..${other}`)).toBe(400)
})

describe('a link to a file', () => {
  /** Moves the wall clock, by less than the node would take for a clock that is wrong. */
  function wait(ms: number): void {
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + ms, shouldAdvanceTime: true })
    onTestFinished(() => void vi.useRealTimers())
  }

  test('survives each way in which editors save', async () => {
    const path = `${unique()}/scan`
    await put(path)
    const shared = await link(path)
    await put(`${path}.new`, 'renamed over it')
    await move(`${path}.new`, path)
    expect(await shared.read()).toBe('renamed over it')
    await move(path, `${path}~`)
    expect(await shared.read()).toBe(401)
    await put(path, 'after a backup')
    expect(await shared.read()).toBe('after a backup')
    await remove(path)
    await put(path, 'after a deletion')
    expect(await shared.read()).toBe('after a deletion')
  })

  // The cluster's time doesn't go back after the first test, so the second one skips more.
  test.each([
    ['deleted', 15_000],
    ['renamed', 30_000],
  ])('ends when the file is %s for longer', async (how, skippedMs) => {
    const path = `${unique()}/scan`
    await put(path)
    const shared = await link(path)
    const { secret } = await owner.access.createToken({ paths: [path] })
    await (how === 'deleted' ? remove(path) : move(path, `${path}-2`))
    expect(await shared.listed()).toMatchObject({ paths: [path], isBroken: true })
    wait(skippedMs)
    await put(path, 'bank statement')
    expect([await shared.read(), await accessTo(secret, path)]).toEqual([401, 'none'])
    expect(await shared.listed()).toMatchObject({ paths: [path], isBroken: true })
  })

  test('never serves a folder that takes its name', async () => {
    const path = `${unique()}/scan`
    await put(path)
    const shared = await link(path)
    await remove(path)
    await put(`${path}/a`)
    expect(await shared.read('a')).toBe(401)
  })
})

describe('a paired device keeps its files', () => {
  async function laptop(settings = {}) {
    const drive = new Drive(peer)
    await drive.put({ 'photos/a': 'a', 'notes/b': 'b' })
    const { token } = await person([drive.path], [`${drive.path}/photos`])
    const computer = await drive.computer('laptop', settings)
    await computer.connect(peer, token)
    await computer.sync()
    return { drive, computer, before: computer.tree() }
  }

  test('when its folder is renamed, and continues at the new path', async () => {
    const { drive, computer, before } = await laptop()
    const remote = unique()
    await move(drive.path, remote)
    await put(`${drive.path}/other`)
    expect((await computer.sync()).halt).toEqual({ cause: 'folder-missing' })
    await computer.set({ remote })
    expect(await computer.sync()).toMatchObject({ halt: undefined, changes: 0 })
    expect(computer.tree()).toEqual(before)
  })

  test('when a folder inside it is renamed', async () => {
    const { drive, computer } = await laptop()
    await move(`${drive.path}/photos`, `${drive.path}/pictures`)
    expect(await computer.sync()).toMatchObject({ halt: undefined, problems: [] })
    expect(computer.tree()).toMatchObject({ 'pictures/a': 'a' })
  })

  test('when the only folder that it has selected is renamed', async () => {
    const { drive, computer, before } = await laptop({ only: ['photos'] })
    await move(`${drive.path}/photos`, `${drive.path}/pictures`)
    const problems = [{ path: 'photos', reason: expect.stringContaining('it is now pictures') }]
    expect(await computer.sync()).toMatchObject({ halt: undefined, problems })
    expect(computer.tree()).toEqual(before)
    await computer.set({ only: ['pictures'] })
    expect(await computer.sync()).toMatchObject({ problems: [] })
    expect(Object.keys(computer.tree()).filter((path) => path.endsWith('/a'))).toEqual([
      'pictures/a',
    ])
  })
})
