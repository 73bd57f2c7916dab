// @module-tag slow
/**
 * Rights are checked at the commit, against where the entry is then. A whole node in this process.
 */
import { Readable } from 'node:stream'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import type { Role, ShareKind, SyncChangeKind } from '../../../src/api-protocol/index.js'
import { ApiClient } from '../../../src/client/index.js'
import { Buckets } from '../../../src/drive/index.js'
import { newToken } from '../../../src/gateway/access/principals.js'
import {
  type Caller,
  type Command,
  MetadataClient,
  type Place,
  placeOf,
} from '../../../src/metadata/index.js'
import { type LocalPeer, startPeer } from '../../support/nodes.js'
import { S3Client, valuesOf } from '../../support/s3-client.js'
import { cleanUp } from '../../support/temp.js'

let peer: LocalPeer
let owner: ApiClient
/** Proposes commands as a node does that doesn't know yet what has changed. */
let metadata: MetadataClient
let users = 0
beforeAll(async () => {
  peer = await startPeer('rights')
  owner = peer.client
  const { mock } = vi.spyOn(MetadataClient.prototype, 'execute')
  await mkdir('/probe')
  metadata = mock.contexts[0] as MetadataClient
  vi.restoreAllMocks()
})
afterEach(() => void vi.restoreAllMocks())

const MOVED_AWAY = { code: 'PERMISSION_DENIED', message: expect.not.stringContaining('theirs') }
const VERSIONING = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'

async function all<T>(stream: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const each of stream) found.push(each)
  return found
}

const put = (client: ApiClient, path: string, text: string) => client.put({ text }, path)
const mkdir = (path: string) => owner.namespace.mkdir({ path, parents: true })
const move = (from: string, to: string) => owner.namespace.move({ from, to, exactly: true })
const names = async (path: string) =>
  (await all(owner.namespace.listPath({ path }))).flatMap((page) =>
    page.entries.map((each) => each.name),
  )

function send(token: string, method: string, path: string, init: RequestInit = {}) {
  const headers = { authorization: `Bearer ${token}`, ...init.headers }
  return fetch(`${peer.node.api.url}${path}`, { ...init, method, headers })
}
const read = async (path: string) =>
  (await send(peer.node.api.token, 'GET', `/v1/files${path}`)).text()

function callerWith(token: string): Caller {
  return { kind: 'token', id: token, version: 0, needs: 'write', skipsPathCheck: false }
}

/** A user who may write in `own`, which has the folder `in` with a file, and not in `theirs`. */
async function writer() {
  const name = `ann${++users}`
  const [own, theirs] = [`/own${users}`, `/theirs${users}`]
  await Promise.all([mkdir(`${own}/in`), mkdir(theirs)])
  await put(owner, `${own}/in/file`, 'first')
  await owner.access.setUser({ name, isNew: true, role: 'writer', paths: [own] })
  const { id, secretHash, text: secret } = newToken()
  const token = { id, secretHash, user: name, label: '', parent: '', paths: ['/'], ttlMs: 0 }
  await metadata.execute({ type: 'createToken', ...token, role: 'writer' })
  const client = new ApiClient({ ...peer.node.api, token: secret })
  cleanUp(() => client.close())
  const caller = callerWith(id)
  const moveOut = () => move(`${own}/in`, `${theirs}/in`)
  return { name, own, theirs, secret, client, caller, moveOut }
}

/**
 * Runs `meanwhile` after the node has checked the rights and planned a command, and before the
 * command is proposed.
 */
function beforeCommand(isIt: (command: Command) => boolean, meanwhile: () => Promise<unknown>) {
  const { execute } = MetadataClient.prototype
  let isDone = false
  vi.spyOn(MetadataClient.prototype, 'execute').mockImplementation(async function (
    this: MetadataClient,
    command,
    options,
  ) {
    if (!isDone && isIt(command)) {
      isDone = true
      await meanwhile()
    }
    return execute.call(this, command, options)
  })
}
const isA = (type: string) => (command: Command) => command.type === type
/** A put without items only closes a transaction, perhaps that of an earlier test. */
const isCommit = (command: Command) => command.type === 'put' && command.items.length > 0

test('the commit protects a read-only folder, even from a node that skipped its checks', async () => {
  const { name, own, caller } = await writer()
  const fixed = `${own}/in/fixed`
  await mkdir(fixed)
  await put(owner, `${fixed}/file`, 'first')
  await put(owner, `${fixed}/file`, 'second')
  const [past] = (await owner.versions.listVersions({ path: `${fixed}/file` })).versions
  await owner.access.setUser({ name, paths: [own, fixed], readOnly: { paths: [fixed] } })
  const [file, above, free] = [`${fixed}/file`, `${own}/in`, `${own}/free`].map(placeOf) as Place[]
  const by = (await owner.node.id({})).peerId
  const commands: Command[] = [
    { type: 'remove', place: file!, recursive: false },
    { type: 'remove', place: above!, recursive: true },
    { type: 'rename', from: file!, to: free!, into: false },
    { type: 'rename', from: above!, to: free!, into: false },
    { type: 'rename', from: placeOf(`${own}/in/file`), to: placeOf(fixed), into: true },
    { type: 'setExpiry', place: above!, ttlMs: 1 },
    { type: 'setAttributes', place: placeOf(fixed), mode: 0 },
    { type: 'dropVersions', versions: [past!.number], expiredOnly: false, keepsHistory: false, by },
  ]
  for (const command of commands) {
    await expect(metadata.execute(command, { caller }), command.type).rejects.toMatchObject({
      code: 'PERMISSION_DENIED',
      message: expect.stringContaining('read-only'),
    })
  }
  expect(await read(`${fixed}/file`)).toBe('second')
})

describe('a folder that is moved away', () => {
  test('receives nothing from an upload that started earlier, and the upload keeps its bytes', async () => {
    const { own, theirs, secret, moveOut } = await writer()
    const created = await send(secret, 'POST', '/v1/uploads', {
      headers: { 'upload-length': '4', 'upload-metadata': `path ${btoa(`${own}/in/file`)}` },
    })
    const location = created.headers.get('location')!
    await moveOut()
    const headers = { 'upload-offset': '0', 'content-type': 'application/offset+octet-stream' }
    const refused = await send(secret, 'PATCH', location, { headers, body: 'late' })
    expect(refused.status).toBe(403)
    expect(await refused.text()).not.toContain('theirs')
    expect(await read(`${theirs}/in/file`)).toBe('first')

    await move(`${theirs}/in`, `${own}/in`)
    expect((await send(secret, 'HEAD', location)).status).toBe(200)
    expect(await read(`${own}/in/file`)).toBe('late')
  })

  type Writer = Awaited<ReturnType<typeof writer>>
  async function sync({ client, own }: Writer, change: { kind: SyncChangeKind; to?: string }) {
    const stat = async (path: string) => (await client.namespace.statPath({ path })).entry!
    const [{ id }, { path, version }] = [await stat(`${own}/in`), await stat(`${own}/in/file`)]
    const changes = [{ ...change, path, version, parentId: id, toParentId: id }]
    throw (await client.sync.applyChanges({ changes })).outcomes[0]!.failure
  }
  test.each<[string, string, (ann: Writer) => Promise<unknown>]>([
    ['a put', 'put', ({ client, own }) => put(client, `${own}/in/file`, 'late')],
    [
      'a restore',
      'restore',
      ({ client, own }) => client.versions.restore({ path: `${own}/in/file` }),
    ],
    [
      'an undo',
      'restore',
      async ({ client, own }) => {
        const [page] = await all(client.versions.undo({ path: `${own}/in` }))
        if (page!.entries[0]!.error)
          throw { code: 'PERMISSION_DENIED', message: JSON.stringify(page!.entries) }
      },
    ],
    [
      'a saved file',
      'put',
      ({ client, own }) =>
        client.edit.saveFiles({
          client: 'c',
          saved: [{ path: `${own}/in/file`, data: Buffer.from('late') }],
        }),
    ],
    [
      'the attributes of an uploaded folder',
      'put',
      async ({ client, own }) => {
        const entries = [{ kind: 'directory' as const, path: `${own}/in`, restores: true }]
        throw (await client.sync.applyChanges({ put: { entries } })).put!.outcomes[0]!.failure
      },
    ],
    ['a synced file', 'put', (ann) => sync(ann, { kind: 'file' })],
    ['a synced removal', 'remove', (ann) => sync(ann, { kind: 'remove' })],
    ['a synced move', 'rename', (ann) => sync(ann, { kind: 'move', to: `${ann.own}/in/other` })],
  ])('receives nothing from %s that was about to commit', async (_, type, change) => {
    const ann = await writer()
    await put(ann.client, `${ann.own}/in/file`, 'second')
    beforeCommand(isA(type), ann.moveOut)
    await expect(change(ann)).rejects.toMatchObject(MOVED_AWAY)
    expect(await read(`${ann.theirs}/in/file`)).toBe('second')
    const opened = await owner.edit.openRead({ client: 'o', path: `${ann.theirs}/in/file` })
    expect(opened.file).toMatchObject({ isChanged: false, sizeBytes: 'second'.length })
  })

  test('exposes nothing to a copy in progress', async () => {
    const { own, client, moveOut } = await writer()
    beforeCommand(
      (command) => command.type === 'copy' && command.items[0]!.from.directoryId !== 0,
      moveOut,
    )
    const copying = client.namespace.copy({ from: `${own}/in`, to: `${own}/copy` })
    await expect(copying).rejects.toMatchObject(MOVED_AWAY)
    expect(await names(`${own}/copy`)).toEqual([])
  })

  test.each(['file', 'new'])('takes the open file %s with it', async (name) => {
    const { own, theirs, client, moveOut } = await writer()
    const { handle } = await client.edit.openWrite({
      client: 'c',
      path: `${own}/in/${name}`,
      create: true,
    })
    await moveOut()
    const path = `${theirs}/in/${name}`
    const shared = await owner.edit.openWrite({ client: 'o', path, create: true })
    const ranges = [{ offset: 0, data: Buffer.from('secret') }]
    await owner.edit.writeFile({ handle: shared.handle, ranges })
    const reading = () => client.edit.readFile({ handle, length: 6 })
    await expect(reading()).rejects.toMatchObject(MOVED_AWAY)
    await expect(client.edit.writeFile({ handle, ranges })).rejects.toMatchObject(MOVED_AWAY)
    await owner.edit.closeFile({ handle: shared.handle })
    expect(await read(path)).toBe('secret')

    await owner.edit.unlinkPath({ path })
    await expect(reading()).rejects.toMatchObject(MOVED_AWAY)
    expect(await client.edit.closeFile({ handle })).toMatchObject({
      path: '',
      cid: '',
      sizeBytes: 0,
    })
  })
})

test('a handle that has changed nothing cannot discard the changes of others', async () => {
  const { own, client } = await writer()
  const path = `${own}/in/file`
  const { handle } = await owner.edit.openWrite({ client: 'o', path })
  await owner.edit.writeFile({ handle, ranges: [{ offset: 0, data: Buffer.from('other') }] })
  const reader = await client.edit.openRead({ client: 'c', path })
  await client.edit.closeFile({ handle: reader.handle, discard: true })
  await owner.edit.closeFile({ handle })
  expect(await read(path)).toBe('other')
})

describe('a link', () => {
  const guest = async (secret: string, method: string, name: string, body?: string) =>
    (
      await fetch(`${peer.node.api.url}/v1/shared/${secret}/${name}`, {
        method,
        ...(body && { body }),
      })
    ).status

  test('applies to the folder that was shared, not to a later one with the same name', async () => {
    const { own, theirs, moveOut } = await writer()
    const link = (share: ShareKind, path: string) =>
      owner.access.createToken({ share, paths: [path] })
    const [view, drop, file] = [
      await link('view', `${own}/in`),
      await link('drop', `${own}/in`),
      await link('view', `${own}/in/file`),
    ]
    const statuses = async () => [
      await guest(view.secret, 'GET', 'file'),
      await guest(drop.secret, 'PUT', 'dropped', 'x'),
      await guest(file.secret, 'GET', ''),
    ]
    const broken = async () =>
      (await owner.access.listTokens({})).tokens.filter(({ isBroken }) => isBroken)
    await put(owner, `${own}/in/saved`, 'by an editor')
    await move(`${own}/in/saved`, `${own}/in/file`)
    expect(await statuses()).toEqual([200, 204, 200])

    await moveOut()
    await mkdir(`${own}/in`)
    await put(owner, `${own}/in/file`, 'private')
    expect(await statuses()).toEqual([200, 204, 200])
    expect(await names(`${own}/in`)).toEqual(['file'])

    await owner.namespace.removePath({ path: `${theirs}/in`, recursive: true })
    await move(`${own}/in`, `${theirs}/in`)
    expect(await statuses()).toEqual([401, 401, 401])
    expect(await broken()).toHaveLength(3)

    await owner.versions.restore({ path: `${theirs}/in`, to: `${own}/back` })
    expect(await statuses()).toEqual([200, 204, 200])
    expect(await broken()).toEqual([])
  })

  test('keeps a folder that was created implicitly by an S3 key', async () => {
    const { own } = await writer()
    const s3 = new S3Client(await owner.s3.createKey({ path: own }))
    const keys = [`${own}/a/b/c`, `${own}/unshared/c`]
    for (const key of keys) await s3.send('PUT', key, { body: 'x' })
    const { secret } = await owner.access.createToken({ share: 'drop', paths: [`${own}/a/b`] })
    for (const key of keys) await s3.send('DELETE', key)
    expect(await names(own)).toEqual(['a', 'in'])
    expect(await guest(secret, 'PUT', 'dropped', 'x')).toBe(204)

    await move(`${own}/a/b`, `${own}/a/moved`)
    await mkdir(`${own}/a/b`)
    expect(await guest(secret, 'PUT', 'later', 'x')).toBe(204)
    expect(await names(`${own}/a/b`)).toEqual([])
  })

  test('adds no file if its folder is replaced during the upload', async () => {
    const { own, theirs, moveOut } = await writer()
    const { secret } = await owner.access.createToken({ share: 'drop', paths: [`${own}/in`] })
    let replaced: Promise<unknown> | undefined
    beforeCommand(isCommit, () => {
      replaced = moveOut().then(() => mkdir(`${own}/in`))
      return replaced
    })
    // The link is still valid, so the guest is told to try again.
    expect(await guest(secret, 'PUT', 'late', 'x')).toBe(503)
    await replaced
    expect([await names(`${own}/in`), await names(`${theirs}/in`)]).toEqual([[], ['file']])
  })
})

test('removing an S3 key aborts its running calls, and their commits are rejected', async () => {
  const { own } = await writer()
  const key = await owner.s3.createKey({ path: own })
  let release = () => {}
  const held = new Promise<void>((resolve) => {
    release = resolve
  })
  beforeCommand(isCommit, () => owner.s3.removeKey({ id: key.id }).then(() => held))
  expect((await new S3Client(key).send('PUT', `${own}/held`, { body: 'x' })).status).toBe(403)
  release()
  const { calls, results } = vi.mocked(metadata.execute).mock
  const commit = results[calls.findIndex(([command]) => isCommit(command))]!.value
  await expect(commit).rejects.toMatchObject({ code: 'UNAUTHENTICATED' })
})

describe('a small object whose node has not consulted the quorum', () => {
  async function putWhile(bucket: string, meanwhile: (s3: S3Client) => Promise<unknown>) {
    const s3 = new S3Client(await owner.s3.createKey({ path: '/' }))
    await s3.send('PUT', bucket)
    beforeCommand(isCommit, () => meanwhile(s3))
    return { s3, answer: await s3.send('PUT', `${bucket}/key`, { body: 'x' }) }
  }

  test('is rejected if its bucket is deleted before the commit', async () => {
    const { answer } = await putWhile('/deleted', (s3) => s3.send('DELETE', '/deleted'))
    expect(valuesOf(answer, 'Code')).toEqual(['NoSuchBucket'])
  })

  test('gets the default retention that is set before the commit, and a version', async () => {
    const rule = '<DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention>'
    const body = `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>${rule}</Rule></ObjectLockConfiguration>`
    const { s3, answer } = await putWhile('/retained', async (s3) => {
      await s3.send('PUT', '/retained?versioning', { body: VERSIONING })
      await s3.send('PUT', '/retained?object-lock', { body })
    })
    const { headers } = await s3.send('HEAD', '/retained/key')
    expect(headers.get('x-amz-object-lock-mode')).toBe('GOVERNANCE')
    expect(answer.headers.get('x-amz-version-id')).toBe(headers.get('x-amz-version-id') ?? 'an id')
  })

  test('is stored without a linearizable read', async () => {
    const s3 = new S3Client(await owner.s3.createKey({ path: '/' }))
    await s3.send('PUT', '/quick')
    const { calls } = vi.spyOn(MetadataClient.prototype, 'read').mock
    const signals = vi.spyOn(Buckets.prototype, 'put').mock.calls
    expect((await s3.send('PUT', '/quick/key', { body: 'x' })).status).toBe(200)
    // Workers read too, with other signals.
    const own = calls.filter(([options]) => options?.signal === signals[0]![3].signal)
    expect(new Set(own.map(([options]) => options!.stale))).toEqual(new Set([true]))
  })
})

describe('history from before a move', () => {
  test('is hidden from the trash, versions and undo of users who gain the folder', async () => {
    const { own, theirs, client } = await writer()
    const sinceMs = Date.now()
    await mkdir(`${theirs}/job/sub`)
    await put(owner, `${theirs}/job/secret`, 'removed')
    await owner.namespace.removePath({ path: `${theirs}/job/secret` })
    await put(owner, `${theirs}/job/sub/secret-name`, 'internal')
    await put(owner, `${theirs}/job/sub/secret-name`, 'public')
    await move(`${theirs}/job/sub/secret-name`, `${theirs}/job/sub/offer`)
    await move(`${theirs}/job`, `${own}/job`)

    const offer = { path: `${own}/job/sub/offer` }
    expect((await owner.versions.listVersions(offer)).versions).toHaveLength(1)
    expect((await client.versions.listVersions(offer)).versions).toEqual([])
    const trash = await all(client.versions.listTrash({ all: true }))
    expect(trash.flatMap(({ versions }) => versions)).toEqual([])
    const restoring = client.versions.restore({ path: `${own}/job/secret`, to: `${own}/got` })
    await expect(restoring).rejects.toMatchObject({ code: 'NOT_FOUND' })
    const undo = (more = {}) => all(client.versions.undo({ path: `${own}/job`, ...more }))
    await expect(undo()).rejects.toMatchObject({ code: 'NOT_FOUND' })
    expect(await undo({ sinceMs })).toEqual([])

    await put(client, offer.path, 'changed')
    await undo()
    expect(await read(offer.path)).toBe('public')
  })

  test('is hidden in the blocks where they can read their own folders', async () => {
    const { own, theirs, client } = await writer()
    await mkdir(`${theirs}/job`)
    await put(owner, `${theirs}/job/secret`, 'removed')
    const sealed = (await owner.history.seal({})).block!
    await move(`${theirs}/job`, `${own}/job`)

    // `--at` and `history restore` begin with this call.
    const { block, note } = await client.history.showBlock({ block: `${sealed.height}` })
    expect(note).toBe('')
    expect(block).toEqual({ ...sealed, files: 0, folders: 0, links: 0, sizeBytes: 0 })
    const { height } = sealed
    const stat = (path: string) => client.namespace.statPath({ path, at: height })
    expect((await stat(`${own}/in/file`)).entry).toMatchObject({ kind: 'file' })
    const missing = { code: 'NOT_FOUND', message: `${own}/job does not exist` }
    await expect(stat(`${own}/job/secret`)).rejects.toMatchObject(missing)
    const restoring = client.history.restoreHistory({ height, path: `${own}/job` })
    await expect(restoring).rejects.toMatchObject(missing)
    await expect(stat(`${theirs}/job`)).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
  })

  test("is hidden from the S3 key for the bucket's new name", async () => {
    const root = new S3Client(await owner.s3.createKey({ path: '/' }))
    await root.send('PUT', '/private')
    await root.send('PUT', '/private?versioning', { body: VERSIONING })
    const first = await root.send('PUT', '/private/secret/key', { body: 'old' })
    await root.send('DELETE', '/private/secret/key')
    await move('s3://private', 's3://given')
    const limited = new S3Client(await owner.s3.createKey({ path: '/given', showPast: true }))
    const old = `/given/secret/key?versionId=${first.headers.get('x-amz-version-id')}`
    expect((await root.send('GET', old)).text).toBe('old')
    expect((await limited.send('GET', old)).status).toBe(404)
    for (const query of ['versions', 'delimiter=%2F&versions']) {
      expect((await root.send('GET', `/given?${query}`)).text).toContain('secret')
      expect((await limited.send('GET', `/given?${query}`)).text).not.toContain('secret')
    }
    expect(valuesOf(await limited.send('DELETE', '/given'), 'Code')).toEqual(['BucketNotEmpty'])
  })
})

describe('the state machine', () => {
  const attributes = { mode: 0o755, uid: 0, gid: 0, mtimeNs: 0n }
  const making = (path: string) => ({
    type: 'mkdir' as const,
    place: placeOf(path),
    attributes,
    parents: true,
  })

  test('rejects a caller that was limited, demoted or removed', async () => {
    const { name, own, theirs, caller } = await writer()
    const attempt = (path: string) =>
      metadata.execute(making(path), { caller }).then(
        () => 'done',
        ({ code }) => code,
      )
    expect(await attempt(`${own}/a`)).toBe('done')
    expect(await attempt(`${theirs}/a`)).toBe('PERMISSION_DENIED')
    await owner.access.setUser({ name, paths: [`${own}/in`] })
    expect(await attempt(`${own}/b`)).toBe('PERMISSION_DENIED')
    expect(await attempt(`${own}/in/b`)).toBe('done')
    await owner.access.setUser({ name, role: 'reader' })
    expect(await attempt(`${own}/in/c`)).toBe('PERMISSION_DENIED')
    await owner.access.removeUser({ name })
    expect(await attempt(`${own}/in/c`)).toBe('UNAUTHENTICATED')
    await owner.access.setUser({ name, isNew: true, role: 'writer' })
    expect(await attempt(`${own}/in/c`)).toBe('UNAUTHENTICATED')
    expect(await names(`${own}/in`)).toEqual(['b', 'file'])
  })

  test('rejects a removed token, and a login from before a password change', async () => {
    const { name, own, caller } = await writer()
    await owner.access.removeToken({ id: caller.id })
    const ended = { code: 'UNAUTHENTICATED' }
    await expect(metadata.execute(making(`${own}/a`), { caller })).rejects.toMatchObject(ended)

    const password = 'correct horse battery'
    await owner.access.setUser({ name, password })
    const executed = vi.spyOn(MetadataClient.prototype, 'execute').mock.calls
    const headers = { authorization: `Basic ${btoa(`${name}:${password}`)}` }
    expect((await send('', 'MKCOL', `/dav${own}/b`, { headers })).status).toBe(201)
    const login = { caller: executed.findLast(([command]) => isCommit(command))![1]!.caller }
    await metadata.execute(making(`${own}/c`), login)
    await owner.access.setUser({ name, password: `another ${password}` })
    await expect(metadata.execute(making(`${own}/d`), login)).rejects.toMatchObject(ended)
  })

  test('lets only admins reduce the number of copies of locked objects', async () => {
    const root = new S3Client(await owner.s3.createKey({ path: '/' }))
    await root.send('PUT', '/vault', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } })
    await root.send('PUT', '/vault/key', { body: 'locked' })
    const as = async (role: Role) => {
      const { token } = await owner.access.createToken({ role, paths: ['/'] })
      return { caller: callerWith(token!.id) }
    }
    const [writing, admin] = [await as('writer'), await as('admin')]
    const applying = (path: string, policy: string) => ({
      type: 'applyPolicy' as const,
      place: placeOf(path),
      policy,
    })
    for (const path of ['/', 's3://vault', 's3://vault/key']) {
      const refused = metadata.execute(applying(path, '1-copies'), writing)
      await expect(refused, path).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
    }
    await metadata.execute(applying('/probe', '1-copies'), writing)
    await metadata.execute(applying('s3://vault/key', '4+2'), writing)
    await metadata.execute(applying('s3://vault/key', '1-copies'), admin)
  })

  test('keeps in the history what was sealed while a writer emptied the trash', async () => {
    const { own } = await writer()
    const { token } = await owner.access.createToken({ paths: ['/'] })
    const { height } = (await owner.history.seal({})).block!
    const path = `${own}/in/file`
    await owner.namespace.removePath({ path })
    const versions = (await owner.versions.listVersions({ path })).versions.map(
      ({ number }) => number,
    )
    const caller = callerWith(token!.id)
    const drop = { type: 'dropVersions' as const, versions, expiredOnly: false }
    expect(await metadata.execute(drop, { caller })).toEqual({ dropped: 0 })
    expect(await read(`${path}?at=${height}`)).toBe('first')
  })
})

test('every protocol identifies its caller in the commands that change entries', async () => {
  const { own, secret, client } = await writer()
  const s3 = new S3Client(await owner.s3.createKey({ path: own }))
  const { height } = (await owner.history.seal({})).block!
  const { mock } = vi.spyOn(MetadataClient.prototype, 'execute')
  const path = `${own}/a`
  await put(client, path, 'a')
  await client.namespace.symlink({ path: `${own}/link`, target: 'a' })
  await client.namespace.setAttributes({ path, mode: 0o600 })
  await client.namespace.setExpiry({ path, ttlMs: 3_600_000 })
  await client.durability.applyPolicy({ path, policy: 'default' })
  await client.edit.setUserAttribute({ path, name: 'user.a', value: Uint8Array.of(1) })
  const { handle } = await client.edit.openWrite({ client: 'c', path })
  await client.edit.closeFile({ handle, mode: 0o644 })
  await client.edit.renamePath({ from: path, to: `${own}/b` })
  await client.edit.unlinkPath({ path: `${own}/b` })
  await client.history.restoreHistory({ height, path: `${own}/in`, target: `${own}/back` })
  const parentId = (await client.namespace.statPath({ path: own })).entry!.id
  const change = { kind: 'file', path: `${own}/synced`, parentId, version: 0 } as const
  const [synced] = (await client.uploadChange({ change }, Readable.from([Buffer.from('s')])))
    .outcomes
  const chmod = { ...change, kind: 'attributes', version: synced!.version, mode: 0o600 } as const
  await client.sync.applyChanges({ changes: [chmod, { ...change, path: `${own}/small` }] })
  const dav = (method: string, at: string, init: RequestInit = {}) =>
    send('', method, `/dav${own}/${at}`, {
      ...init,
      headers: { authorization: `Basic ${btoa(`x:${secret}`)}`, ...init.headers },
    })
  const to = (name: string) => ({ headers: { destination: `/dav${own}/${name}` } })
  const created = await s3.send('POST', `${own}/parts?uploads`)
  const upload = `uploadId=${valuesOf(created, 'UploadId')[0]}`
  const part = await s3.send('PUT', `${own}/parts?partNumber=1&${upload}`, { body: 'part' })
  const parts = `<Part><PartNumber>1</PartNumber><ETag>${part.headers.get('etag')}</ETag></Part>`
  const answers = [
    await s3.send('POST', `${own}/parts?${upload}`, {
      body: `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`,
    }),
    await s3.send('PUT', `${own}/deep/copy`, { headers: { 'x-amz-copy-source': `${own}/parts` } }),
    await s3.send('DELETE', `${own}/deep/copy`),
    await send(secret, 'PUT', `/v1/files${own}/c`, { body: 'c' }),
    await dav('PUT', 'd', { body: 'd' }),
    await dav('COPY', 'd', to('e')),
    await dav('MOVE', 'e', to('f')),
    await dav('DELETE', 'f'),
    await send(secret, 'MKCOL', '/remote.php/dav/uploads/x/1'),
    await send(secret, 'PUT', '/remote.php/dav/uploads/x/1/1', { body: 'g' }),
    await send(secret, 'MOVE', '/remote.php/dav/uploads/x/1/.file', {
      headers: { destination: `/remote.php/webdav${own}/g` },
    }),
  ]
  expect(answers.filter(({ status }) => status >= 300)).toEqual([])
  expect(await read(`${own}/parts`)).toBe('part')
  const actorOf = async (name: string) =>
    (await owner.namespace.statPath({ path: `${own}/${name}` })).putActor
  expect(await actorOf('parts')).toMatch(/^S3 key \w+$/)
  for (const name of ['back/file', 'synced', 'small', 'c', 'd'])
    expect(await actorOf(name), name).toMatch(/^ann\d+ \(token \w+\)$/)
  const changes = mock.calls.filter(([command]) =>
    ['place', 'from', 'items'].some((field) => field in command),
  )
  expect(changes.length).toBeGreaterThan(20)
  expect(
    changes.filter(([, options]) => options?.caller === undefined).map(([command]) => command),
  ).toEqual([])
})
