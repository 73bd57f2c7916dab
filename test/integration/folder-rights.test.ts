// @module-tag full
/**
 * The rights matrix: a person with a writable and a read-only folder, in each nesting, over every
 * protocol. The owner compares the drive before and after each attempt, so a refusal counts only if
 * nothing has changed.
 */
import * as fs from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { pairDevice, TestDevice } from '../support/devices.js'
import { collect } from '../support/files.js'
import { mountNode, noMountReason } from '../support/mounts.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { type S3Answer, S3Client, sendAsIs, valuesOf } from '../support/s3-client.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { driveTree, localTree, type Tree, writeTree } from '../support/trees.js'

interface Nesting {
  user: string
  /** The flags of `user add`. */
  flags: string[]
  /** Everything in the test happens below this folder. */
  top: string
  writable: string
  readOnly: string
  /** A writable folder that contains the read-only one. */
  above?: string
}

const NESTINGS: Record<string, Nesting> = {
  'a writable folder in a read-only one': {
    user: 'ann',
    flags: ['--read-path', '/family', '--path', '/family/ann'],
    top: '/family',
    writable: '/family/ann',
    readOnly: '/family/photos',
  },
  'a read-only folder in a writable one': {
    user: 'bob',
    flags: ['--path', '/bob', '--read-path', '/bob/school/grades'],
    top: '/bob',
    writable: '/bob/notes',
    readOnly: '/bob/school/grades',
    above: '/bob/school',
  },
  'a read-only folder in the whole drive': {
    user: 'cat',
    flags: ['--path', '/', '--read-path', '/all/archive/2020'],
    top: '/all',
    writable: '/all/notes',
    readOnly: '/all/archive/2020',
    above: '/all/archive',
  },
}

/** The operations of one protocol. Each rejects if the node refuses it. */
interface Protocol {
  read(path: string): Promise<string>
  write(path: string, text: string): Promise<unknown>
  mkdir(path: string): Promise<unknown>
  remove(path: string): Promise<unknown>
  copy(from: string, to: string): Promise<unknown>
  /** Missing in S3. */
  move?(from: string, to: string): Promise<unknown>
  removeTree?(path: string): Promise<unknown>
}

interface Person {
  token: string
  client: ApiClient
  device: TestDevice
  s3: S3Client
}

const PASSWORD = 'the password of everybody'
const LOCK =
  '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
const DENIED = /PERMISSION_DENIED|EACCES|403/

let node: TestNode
let owner: ApiClient
beforeAll(async () => {
  node = await spawnNode()
  owner = clientWith((await apiFile()).token)
})

async function apiFile(): Promise<{ token: string }> {
  return JSON.parse(await fs.readFile(join(node.dataDir, 'api.json'), 'utf8'))
}

function clientWith(token: string): ApiClient {
  const client = new ApiClient({ url: node.api, token })
  cleanUp(() => client.close())
  return client
}

async function addPerson({ user, flags }: Pick<Nesting, 'user' | 'flags'>): Promise<Person> {
  await node.ok(['user', 'add', user, ...flags, '--password-stdin'], { input: PASSWORD })
  const { secret: token } = await owner.devices.addAppDevice({ user })
  const key = JSON.parse((await node.ok(['s3', 'key', 'create', '--user', user, '--json'])).stdout)
  return {
    token,
    client: clientWith(token),
    device: await pairDevice(node, { name: user, invite: ['--user', user] }),
    s3: new S3Client({ ...key, id: key.accessKeyId, secret: key.secretAccessKey }),
  }
}

async function putAsOwner(path: string, text: string): Promise<void> {
  await owner.namespace.mkdir({ path: dirname(path), parents: true })
  await owner.put({ text }, path)
}

function succeeded(answer: S3Answer): S3Answer {
  if (answer.status < 300) return answer
  throw Object.assign(new Error(answer.text), { code: `${answer.status}` })
}

/** Returns `OK`, or the code of the error. */
function outcomeOf(attempt: Promise<unknown>): Promise<string> {
  return attempt.then(
    () => 'OK',
    (error) => error.code,
  )
}

/** Begins a resumable upload of one byte, and returns its address. */
async function beginUpload(token: string, path: string): Promise<string> {
  const headers = {
    authorization: `Bearer ${token}`,
    'upload-length': '1',
    'upload-metadata': `path ${btoa(path)}`,
  }
  const answer = succeeded(await sendAsIs(`${node.api}/v1/uploads`, 'POST', headers))
  return answer.headers.get('location')!
}

function overApi({ client, token }: Person): Protocol {
  const { namespace } = client
  const headers = { authorization: `Bearer ${token}` }
  return {
    read: async (path) =>
      succeeded(await sendAsIs(`${node.api}/v1/files${path}`, 'GET', headers)).text,
    write: (path, text) => client.put({ text }, path),
    mkdir: (path) => namespace.mkdir({ path }),
    remove: (path) => namespace.removePath({ path }),
    copy: (from, to) => namespace.copy({ from, to }),
    move: (from, to) => namespace.move({ from, to }),
    removeTree: (path) => namespace.removePath({ path, recursive: true }),
  }
}

function davSender(root: string, login: string) {
  const authorization = `Basic ${Buffer.from(login).toString('base64')}`
  return async (method: string, path: string, headers = {}, body = '') =>
    succeeded(await sendAsIs(node.api + root + path, method, { authorization, ...headers }, body))
}

function overDav(root: string, login: string): Protocol {
  const send = davSender(root, login)
  return {
    read: async (path) => (await send('GET', path)).text,
    write: (path, text) => send('PUT', path, {}, text),
    mkdir: (path) => send('MKCOL', path),
    remove: (path) => send('DELETE', path),
    copy: (from, to) => send('COPY', from, { destination: root + to }),
    move: (from, to) => send('MOVE', from, { destination: root + to }),
    removeTree: (path) => send('DELETE', path),
  }
}

function overS3({ s3 }: Person): Protocol {
  const send = async (...request: Parameters<S3Client['send']>) =>
    succeeded(await s3.send(...request))
  return {
    read: async (path) => (await send('GET', path)).text,
    write: (path, body) => send('PUT', path, { body }),
    mkdir: (path) => send('PUT', `${path}/`),
    remove: (path) => send('DELETE', path),
    copy: (from, to) => send('PUT', to, { headers: { 'x-amz-copy-source': from } }),
  }
}

/**
 * A mount has the rights of its node's owner, so people use WebDAV instead. To test the calls that
 * a mount makes, this one gets a data directory with the person's token. It would fetch files by
 * CID, which a person with only some folders can't, so reading and copying use open files directly.
 */
async function overMount({ token, client: { edit } }: Person): Promise<Protocol> {
  const dataDir = tempDir()
  await fs.writeFile(join(dataDir, 'api.json'), JSON.stringify({ ...(await apiFile()), token }))
  const root = await mountNode(new TestDevice(dataDir))
  return {
    async read(path) {
      const { handle } = await edit.openRead({ client: 'c', path })
      return Buffer.from((await edit.readFile({ handle, length: 100 })).data).toString()
    },
    write: (path, text) => fs.writeFile(root + path, text),
    mkdir: (path) => fs.mkdir(root + path),
    remove: (path) => fs.unlink(root + path),
    async copy(from, to) {
      const source = await edit.openRead({ client: 'c', path: from })
      const { handle } = await edit.openWrite({ client: 'c', path: to, create: true })
      await edit.copyRange({ fromHandle: source.handle, handle, length: source.file!.sizeBytes })
      await edit.closeFile({ handle })
    },
    move: (from, to) => fs.rename(root + from, root + to),
  }
}

describe.each(Object.entries(NESTINGS))('%s', (_, nesting) => {
  const { user, top, writable, readOnly, above } = nesting
  let person: Person
  beforeAll(async () => {
    person = await addPerson(nesting)
  })
  const tree = () => driveTree(owner, top)
  const nameOf = (path: string) => path.slice(top.length + 1)

  /** Gives both folders the same files, and nothing else. */
  async function reset(): Promise<void> {
    for (const folder of [writable, readOnly]) {
      // The folder itself stays, because a new one would not inherit its permissions.
      await owner.namespace.mkdir({ path: folder, parents: true })
      for (const name of Object.keys(await driveTree(owner, folder))) {
        const path = `${folder}/${name}`
        await owner.namespace.removePath({ path, recursive: true }).catch(() => {})
      }
      for (const name of ['a', 'b', 'c']) await putAsOwner(`${folder}/${name}`, `${folder} ${name}`)
    }
  }

  async function expectRefused(what: string, attempt: () => Promise<unknown>): Promise<void> {
    const before = await tree()
    expect(await outcomeOf(attempt()), what).toMatch(DENIED)
    expect(await tree(), what).toEqual(before)
  }

  const protocols: Record<string, () => Protocol | Promise<Protocol>> = {
    'the API': () => overApi(person),
    S3: () => overS3(person),
    WebDAV: () => overDav('/dav', `${user}:${PASSWORD}`),
    Nextcloud: () => overDav(`/remote.php/dav/files/${user}`, `${user}:${person.token}`),
    'the mount': () => overMount(person),
  }

  test.for(Object.keys(protocols))('over %s', async (name, { skip }) => {
    skip(name === 'the mount' && noMountReason !== undefined, noMountReason)
    await reset()
    const { read, write, mkdir, remove, copy, move, removeTree } = await protocols[name]!()
    expect(await read(`${readOnly}/a`)).toBe(`${readOnly} a`)

    await expectRefused('create', () => write(`${readOnly}/new`, 'x'))
    await expectRefused('replace', () => write(`${readOnly}/a`, 'x'))
    await expectRefused('mkdir', () => mkdir(`${readOnly}/folder`))
    await expectRefused('remove', () => remove(`${readOnly}/a`))
    await expectRefused('copy in', () => copy(`${writable}/a`, `${readOnly}/new`))
    await expectRefused('copy over', () => copy(`${writable}/a`, `${readOnly}/b`))
    if (move) {
      await expectRefused('move in', () => move(`${writable}/a`, `${readOnly}/new`))
      await expectRefused('move out', () => move(`${readOnly}/a`, `${writable}/new`))
      await expectRefused('move out, over', () => move(`${readOnly}/a`, `${writable}/b`))
      await expectRefused('rename', () => move(`${readOnly}/a`, `${readOnly}/new`))
      await expectRefused('move the folder', () => move(readOnly, `${writable}/new`))
      if (above) await expectRefused('move its parent', () => move(above, `${writable}/new`))
    }
    if (removeTree) {
      await expectRefused('remove the folder', () => removeTree(readOnly))
      if (!above) await expectRefused('remove the own folder', () => removeTree(writable))
      await expectRefused('remove its parent', () => removeTree(above ?? top))
    }

    const expected = await tree()
    await write(`${writable}/new`, 'new')
    await write(`${writable}/a`, 'changed')
    await copy(`${readOnly}/a`, `${writable}/copy`)
    await remove(`${writable}/b`)
    await move?.(`${writable}/c`, `${above ?? writable}/moved-by-${name.slice(-3)}`)
    const own = nameOf(writable)
    Object.assign(expected, {
      [`${own}/new`]: 'new',
      [`${own}/a`]: 'changed',
      [`${own}/copy`]: `${readOnly} a`,
      ...(move && { [`${nameOf(above ?? writable)}/moved-by-${name.slice(-3)}`]: `${writable} c` }),
    })
    delete expected[`${own}/b`]
    if (move) delete expected[`${own}/c`]
    await expect.poll(tree).toEqual(expected)
  })

  test('over sync, which keeps rejected changes locally and reports them', async () => {
    await reset()
    const { device } = person
    const local = join(tempDir(), 'synced')
    const at = (path: string) => join(local, nameOf(path))
    await device.ok(['sync', 'add', local, top])
    cleanUp(async () => void (await device.run(['sync', 'rm', local])))
    await device.ok(['sync', 'run'])
    const before = await tree()
    expect(localTree(local)).toEqual(before)

    const [own, fixed] = [nameOf(writable), nameOf(readOnly)]
    writeTree(local, { [`${own}/new`]: 'new', [`${fixed}/new`]: 'mine', [`${fixed}/a`]: 'edited' })
    await fs.rename(at(`${readOnly}/b`), at(`${writable}/taken`))
    await fs.rename(at(`${writable}/c`), at(`${readOnly}/given`))
    await fs.rm(at(`${readOnly}/c`))
    const { stdout, stderr } = await device.run(['sync', 'run'])
    expect(stdout + stderr).toContain('read-only')
    const inFolder = (files: Tree, folder: string) =>
      Object.fromEntries(Object.entries(files).filter(([name]) => name.startsWith(`${folder}/`)))
    const after = await tree()
    expect(inFolder(after, fixed)).toEqual(inFolder(before, fixed))
    expect(after).toMatchObject({ [`${own}/new`]: 'new', [`${own}/taken`]: `${readOnly} b` })
    // The drive has refused the file's new place, so it must not lose the old one.
    expect(after[`${own}/c`]).toBe(`${writable} c`)
    expect(localTree(local)).toMatchObject({
      [`${fixed}/new`]: 'mine',
      [`${fixed}/a`]: 'edited',
      [`${fixed}/given`]: `${writable} c`,
      // What the drive has refused to move or remove has come back.
      [`${fixed}/b`]: `${readOnly} b`,
      [`${fixed}/c`]: `${readOnly} c`,
      [`${own}/c`]: `${writable} c`,
    })

    await fs.rm(at(readOnly), { recursive: true })
    await device.ok(['sync', 'run'])
    await fs.rename(at(above ?? readOnly), at(`${writable}/moved`))
    await device.ok(['sync', 'run'])
    expect(inFolder(await tree(), fixed)).toEqual(inFolder(before, fixed))
    expect(Object.values(inFolder(await tree(), `${own}/moved`))).toContain(`${readOnly} a`)
    expect(localTree(local)).toEqual(await tree())
  })

  test('no other method changes the read-only folder, even through a parent folder', async () => {
    await reset()
    await owner.namespace.setQuota({ path: top, limitBytes: 2 ** 30 })
    await owner.durability.setPolicy({ name: 'single', needed: 1, shards: 1 })
    const { height } = (await owner.history.seal({})).block!
    await putAsOwner(`${readOnly}/a`, 'newer')
    await owner.namespace.removePath({ path: `${readOnly}/b` })
    const { access, durability, edit, history, namespace, versions } = person.client
    const file = `${readOnly}/a`
    const parent = above ?? top
    const dav = davSender('/dav', `${user}:${person.token}`)
    const uploadId = (await beginUpload((await apiFile()).token, file)).split('/').at(-1)
    const lifecycle =
      '<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>'
    const attempts: Record<string, () => Promise<unknown>> = {
      chmod: () => namespace.setAttributes({ path: file, mode: 0o600 }),
      symlink: () => namespace.symlink({ path: `${readOnly}/link`, target: 'a' }),
      'open for writing': () => edit.openWrite({ client: 'c', path: file }),
      'restore a version': () => versions.restore({ path: file }),
      'restore from the trash': () => versions.restore({ path: `${readOnly}/b` }),
      'restore a state': () => history.restoreHistory({ height, path: readOnly }),
      'upload link': () => access.createToken({ share: 'drop', paths: [readOnly] }),
      'resumable upload': () => beginUpload(person.token, file),
      'part of an upload': () => person.client.put({ text: 'x' }, `/.s3-uploads/${uploadId}/0`),
      'ignore file of the parent': () => person.client.put({ text: '*' }, `${parent}/.dpsignore`),
      unpin: () => person.client.content.releaseFolder({ path: readOnly }),
      'policy of the parent': () => durability.applyPolicy({ path: parent, policy: 'single' }),
      'deep lock of the parent': () => dav('LOCK', parent, { depth: 'infinity' }, LOCK),
      'replace the parent': () => dav('COPY', `${writable}/a`, { destination: `/dav${parent}` }),
      'lifecycle of the bucket': async () =>
        succeeded(await person.s3.send('PUT', `${top}?lifecycle`, { body: lifecycle })),
      'lifecycle as an attribute': () =>
        edit.setUserAttribute({ path: top, name: 'user.s3-settings', value: Buffer.from('x') }),
      'public object': async () => {
        const headers = { 'x-amz-acl': 'public-read' }
        succeeded(await person.s3.send('PUT', `${writable}/public`, { headers }))
      },
    }
    for (const [what, attempt] of Object.entries(attempts)) await expectRefused(what, attempt)

    const trashed = () => owner.versions.listVersions({ path: `${readOnly}/b` })
    const original = await trashed()
    await versions.restore({ path: `${readOnly}/b`, to: `${writable}/x` })
    expect((await tree())[`${nameOf(writable)}/x`]).toBe(`${readOnly} b`)
    expect(await trashed()).toEqual(original)

    if (!above) {
      const { secret } = await access.createToken({ paths: [writable] })
      const removal = () =>
        clientWith(secret).namespace.removePath({ path: writable, recursive: true })
      await expectRefused('a token for the own folder removes it', removal)
    }

    const before = await tree()
    await collect(versions.undo({ path: above ?? writable, agoMs: 60_000 })).catch(() => {})
    expect((await tree())[nameOf(file)]).toBe(before[nameOf(file)])
    await versions.emptyTrash({ path: above ?? writable, all: true })
    expect((await owner.versions.listVersions({ path: `${readOnly}/b` })).versions).not.toEqual([])
    expect((await owner.versions.listVersions({ path: file })).versions).not.toEqual([])

    await owner.namespace.mkdir({ path: writable, parents: true })
    await history.restoreHistory({ height, path: `${readOnly}/b`, target: `${writable}/old` })
    expect((await tree())[`${nameOf(writable)}/old`]).toBe(`${readOnly} b`)
  })

  test('multipart uploads work in the writable folder', async () => {
    await reset()
    const headers = {
      authorization: `Bearer ${person.token}`,
      'content-type': 'application/offset+octet-stream',
      'upload-offset': '0',
    }
    const address = await beginUpload(person.token, `${writable}/tus`)
    succeeded(await sendAsIs(node.api + address, 'PATCH', headers, 't'))

    // As rclone does before each upload.
    expect(valuesOf(await person.s3.send('PUT', top), 'Code')).toEqual(['BucketAlreadyOwnedByYou'])
    const [id] = valuesOf(await person.s3.send('POST', `${writable}/s3?uploads`), 'UploadId')
    const target = `${writable}/s3?uploadId=${id}`
    const part = succeeded(await person.s3.send('PUT', `${target}&partNumber=1`, { body: 's' }))
    const body = `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${part.headers.get('etag')}</ETag></Part></CompleteMultipartUpload>`
    succeeded(await person.s3.send('POST', target, { body }))

    const chunks = davSender(`/remote.php/dav/uploads/${user}`, `${user}:${person.token}`)
    const destination = `/remote.php/dav/files/${user}${writable}/chunks`
    await chunks('MKCOL', '/up', { destination })
    await chunks('PUT', '/up/1', { destination }, 'c')
    await chunks('MOVE', '/up/.file', { destination })
    expect(await driveTree(owner, writable)).toMatchObject({ tus: 't', s3: 's', chunks: 'c' })
  })

  test('the user can’t release a lock that covers the read-only folder', async () => {
    await reset()
    const asOwner = davSender('/dav', `x:${(await apiFile()).token}`)
    const token = (await asOwner('LOCK', top, {}, LOCK)).headers.get('lock-token')!
    const unlock = davSender('/dav', `x:${person.token}`)('UNLOCK', writable, {
      'lock-token': token,
    })
    expect(await outcomeOf(unlock)).toBe('403')
    await asOwner('UNLOCK', top, { 'lock-token': token })
  })

  test('Nextcloud apps receive their permissions', async () => {
    await reset()
    const send = davSender(`/remote.php/dav/files/${user}`, `${user}:${person.token}`)
    const body =
      '<propfind xmlns="DAV:"><prop><permissions xmlns="http://owncloud.org/ns"/></prop></propfind>'
    const permissionsOf = async (path: string) =>
      /permissions[^>]*>(\w+)</.exec((await send('PROPFIND', path, { depth: '0' }, body)).text)![1]
    expect(await permissionsOf(`${writable}/a`)).toBe('GDNVW')
    expect(await permissionsOf(`${readOnly}/a`)).toBe('G')
    expect(await permissionsOf(readOnly)).toBe('G')
    if (above) expect(await permissionsOf(above)).toBe('GCK')
  })
})

test("tokens, links, devices and S3 keys inherit their user's permissions", async () => {
  const flags = ['--path', '/dan', '--path', '/shared']
  const person = await addPerson({ user: 'dan', flags })
  const { access } = person.client
  const child = clientWith((await access.createToken({ paths: ['/shared'] })).secret)
  const link = (await access.createToken({ share: 'drop', paths: ['/shared'] })).secret
  const { handle } = await person.client.edit.openWrite({
    client: 'c',
    path: '/shared/open',
    create: true,
  })
  let count = 0
  const outcomes = () =>
    Promise.all(
      [
        clientWith(person.token).put({ text: 'x' }, `/shared/${count++}`),
        child.put({ text: 'x' }, `/shared/${count++}`),
        overS3(person).write(`/shared/${count++}`, 'x'),
        sendAsIs(`${node.api}/v1/shared/${link}/${count++}`, 'PUT', {}, 'x').then(succeeded),
        clientWith(person.token).edit.resizeFile({ handle, sizeBytes: count }),
      ].map(async (attempt) => (await outcomeOf(attempt)) === 'OK'),
    )
  expect(await outcomes()).toEqual([true, true, true, true, true])

  await node.ok(['user', 'set', 'dan', '--read-path', '/shared'])
  expect(await outcomes()).toEqual([false, false, false, false, false])
  expect((await node.ok(['device', 'ls'])).stdout).toContain('/dan, /shared (read-only)')
  const links = async () => (await owner.access.listTokens({})).tokens.filter(({ share }) => share)
  await expect.poll(links).toEqual([])
  const refused = await person.device.run(['sync', 'add', join(tempDir(), 'shared'), '/shared'])
  expect(refused.stderr).toContain('--download-only')

  // A client may omit the read-only folders.
  await owner.access.setUser({ name: 'dan', paths: ['/dan', '/shared', '/more'] })
  expect(await outcomes()).toEqual([false, false, false, false, false])

  // A lock ends when a folder below it becomes read-only.
  await davSender('/dav', `x:${person.token}`)('LOCK', '/dan', {}, LOCK)
  await node.ok(['user', 'set', 'dan', '--read-path', '/dan/kept'])
  const asOwner = overDav('/dav', `x:${(await apiFile()).token}`)
  await expect
    .poll(() => outcomeOf(asOwner.write('/dan/kept/x', 'x')), { timeout: 30_000 })
    .toBe('OK')

  await node.ok(['user', 'rm', 'dan'])
  await node.ok(['user', 'add', 'dan', '--path', '/dan'])
  expect(await outcomeOf(overS3(person).write('/dan/x', 'x'))).toBe('403')
})
