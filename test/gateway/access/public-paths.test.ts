// @module-tag slow
/** Only admins make paths public, and `status` names them. On a single node. */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../../src/client/index.js'
import { cli } from '../../cli/support.js'
import { randomBytes } from '../../support/data.js'
import { collect } from '../../support/files.js'
import { startPeer } from '../../support/nodes.js'
import { sendAsIs } from '../../support/s3-client.js'
import { cleanUp, eventually, tempDir } from '../../support/temp.js'

const DENIED = { code: 'PERMISSION_DENIED' }

function holderOf(url: string, token: string) {
  const client = new ApiClient({ url, token })
  cleanUp(() => client.close())
  const send = async (method: string, target: string, body: string | Buffer = target) =>
    (await sendAsIs(url + target, method, { authorization: `Bearer ${token}` }, body)).text
  return {
    client,
    send,
    put: (path: string, body?: string | Buffer) => send('PUT', `/v1/files${path}`, body),
    apply: (path: string, policy: string) => client.durability.applyPolicy({ path, policy }),
    policyAt: async (path: string) => (await client.namespace.statPath({ path })).policy,
    publicPaths: async () => (await client.node.status({})).publicPaths!,
  }
}

/** The device may write everywhere. */
async function drive() {
  const { node, client, dataDir } = await startPeer('a')
  const owner = holderOf(node.api.url, node.api.token)
  const deviceFor = async (path: string) =>
    holderOf(node.api.url, (await client.devices.addAppDevice({ paths: [path] })).secret)
  for (const path of ['/docs', '/web/site/drafts']) {
    await client.namespace.mkdir({ path, parents: true })
  }
  await owner.apply('/web/site', 'public')
  await owner.put('/web/site/index')
  await owner.put('/flyer?policy=public')
  return { owner, device: await deviceFor('/'), deviceFor, dataDir, url: node.api.url }
}

test('a device cannot apply a public policy to a path, but can write to paths that have one', async () => {
  const { owner, device } = await drive()
  await owner.client.durability.setPolicy({ name: 'open', needed: 1, shards: 1, announce: true })
  await owner.apply('/web/site/drafts', '1-copies')
  await owner.put('/web/site/secret?policy=1-copies')
  for (const [path, policy] of [
    ['/docs', 'public'],
    ['/docs', 'open'],
    ['/web/site/index', 'public'],
    ['/web/site/drafts', 'default'],
    ['/web/site/secret', 'default'],
  ] as const) {
    await expect(device.apply(path, policy), `${path} ${policy}`).rejects.toMatchObject(DENIED)
  }
  expect(await device.put('/docs/a?policy=public')).toContain('only an admin')

  await device.put('/web/site/news?policy=public')
  await device.client.edit.saveFiles({ saved: [{ path: '/flyer', data: Buffer.from('new') }] })
  expect(await owner.policyAt('/web/site/news')).toBe('public')
  await owner.apply('/web/site', 'default')
  expect((await owner.publicPaths()).paths).toEqual(['/flyer'])
})

test('an upload that replaces a private file in a public folder does not publish it', async () => {
  const { owner, device } = await drive()
  const path = '/web/site/secret'
  await owner.put(`${path}?policy=1-copies`)
  for (const [at, upload] of [
    (text: string) => owner.put(path, text),
    (text: string) => device.put(`${path}?policy=default`, text),
    (text: string) => device.send('PUT', `/dav${path}`, text),
    (text: string) => owner.client.put({ text }, path),
  ].entries()) {
    await upload(`text ${at}`)
    expect(await owner.send('GET', `/v1/files${path}`, '')).toBe(`text ${at}`)
    expect(await owner.policyAt(path), `upload ${at}`).toBe('1-copies')
  }
  // Elsewhere, a public file doesn't pass its policy on to the upload that replaces it.
  await owner.put('/flyer', 'new')
  expect(await owner.policyAt('/flyer')).toBe('default')
})

test('a move, copy or restore over a private file in a public folder does not publish it', async () => {
  const { owner, device, dataDir } = await drive()
  const path = '/web/site/secret'
  const run = (...args: string[]) => cli([...args, '--data-dir', dataDir])
  await owner.put(path, 'inherited')
  await owner.put(`${path}?policy=1-copies`, 'private')
  const [, version] = /restore \S+ (\d+)/.exec((await run('versions', path)).stderr)!
  for (const [text, replace] of Object.entries({
    moved: () => device.client.namespace.move({ from: '/docs/new', to: path }),
    copied: () => run('cp', '/docs/new', path),
    inherited: () => run('restore', path, version!),
  })) {
    await owner.put('/docs/new', text)
    await replace()
    expect(await owner.send('GET', `/v1/files${path}`, '')).toBe(text)
    expect(await owner.policyAt(path), text).toBe('1-copies')
  }
  await owner.client.namespace.move({ from: '/docs/new', to: '/web/site/index' })
  expect(await owner.policyAt('/web/site/index')).toBe('public')
})

test('an import of a history writes into a shared folder only if that is confirmed', async () => {
  const { owner, dataDir } = await drive()
  const run = (...args: string[]) => cli([...args, '--data-dir', dataDir])
  const file = join(tempDir(), 'history')
  await owner.put('/docs/secret')
  await run('history', 'seal')
  await run('history', 'export', file)
  await owner.apply('/web/site', 'default')
  await run('mv', '/docs', '/private')
  await run('mkdir', '/docs')
  await run('share', '/docs')
  const refused = await run('history', 'import', file)
  expect(refused.stderr).toMatch(/nothing was imported: other people can read \/docs/)
  expect((await run('ls', '/docs')).stdout).toBe('')
  expect((await run('history', 'import', file, '--to', '/docs')).code).toBe(0)
  await run('history', 'import', file, '--into-shared')
  expect((await run('ls', '/docs')).stdout).toContain('secret')
})

test('a device cannot reduce the number of copies of a folder or file', async () => {
  const { owner, device } = await drive()
  await owner.put('/docs/letter')
  for (const path of ['/docs', '/docs/letter'])
    await expect(device.apply(path, '1-copies'), path).rejects.toMatchObject(DENIED)
  const sameBytes = '/v1/files/docs/letter'
  expect(await device.put('/docs/letter?policy=1-copies', sameBytes)).toContain(
    'reduce the number of copies',
  )
})

test('a public policy follows moves and copies by an admin, but not by a device', async () => {
  const { owner, device } = await drive()
  await owner.client.namespace.move({ from: '/web', to: '/www' })
  await owner.client.namespace.copy({ from: '/flyer', to: '/old' })
  expect((await owner.publicPaths()).paths).toEqual(['/www/site', '/flyer', '/old'])
  await owner.apply('/docs', 'public')
  const { namespace, versions } = device.client
  for (const path of ['/old', '/docs']) await namespace.removePath({ path, recursive: true })
  await eventually('the trash is private', async () => !(await owner.publicPaths()).hasRemoved)

  await namespace.move({ from: '/www', to: '/taxes' })
  await namespace.copy({ from: '/flyer', to: '/copied' })
  await namespace.move({ from: '/flyer', to: '/moved' })
  for (const path of ['/old', '/docs']) await versions.restore({ path })
  for (const path of ['/taxes/site', '/copied', '/moved', '/old', '/docs']) {
    expect(await owner.policyAt(path), path).toBe('default')
  }
  expect(await owner.publicPaths()).toMatchObject({ paths: [], hasRemoved: false })
  await eventually(
    'the files follow',
    async () => (await owner.policyAt('/taxes/site/index')) === 'default',
  )
})

test('a folder that is removed from a public one stays private until it is published again', async () => {
  const { owner } = await drive()
  const { namespace, content, versions } = owner.client
  const path = '/web/site/drafts'
  await owner.put(`${path}/oops`)
  const { cid } = (await namespace.statPath({ path: `${path}/oops` })).entry!
  const isPrivate = () =>
    content.offerToIpfs({ cid }).then(
      () => false,
      ({ message }) => /is not public/.test(message),
    )
  expect(await isPrivate()).toBe(false)
  await namespace.removePath({ path, recursive: true })
  await eventually('it is private', isPrivate)
  await versions.restore({ path })
  expect(await owner.policyAt(path)).toBe('3-copies')
  expect(await isPrivate()).toBe(true)
  await owner.apply(path, 'public')
  await eventually('it is public', async () => !(await isPrivate()))
})

test.for(['restore', 'undo', 'history restore'])(
  '%s publishes nothing in a folder that has become public',
  async (command) => {
    const { owner, dataDir } = await drive()
    const run = async (...args: string[]) => {
      const result = await cli([...args, '--data-dir', dataDir])
      expect(result.code, result.stderr).toBe(0)
      return result
    }
    const paths = ['/docs/file', '/docs/sub/file', '/docs/edited', '/web/site/index']
    await run('mkdir', '/docs/sub')
    for (const path of paths) await owner.put(path, `old ${path}`)
    await run('history', 'seal')
    const sealedAt = new Date().toISOString()
    const removed = ['/docs/file', '/docs/sub', '/web/site/index']
    await owner.put('/docs/edited', 'new')
    for (const path of removed) await run('rm', '-r', path)
    await owner.apply('/docs', 'public')
    if (command === 'undo') await run('undo', '--since', sealedAt)
    else if (command === 'restore') {
      for (const path of removed) await run('restore', path)
      const { stderr } = await run('versions', '/docs/edited')
      await run('restore', '/docs/edited', /restore \S+ (\d+)/.exec(stderr)![1]!)
    } else for (const path of ['/docs', '/web']) await run('history', 'restore', sealedAt, path)
    for (const path of paths) {
      expect(await owner.send('GET', `/v1/files${path}`, '')).toBe(`old ${path}`)
      await expect.poll(() => owner.policyAt(path), { message: path }).toBe('3-copies')
    }
  },
)

test('a public version that is restored over a public file stays public', async () => {
  const { owner, dataDir } = await drive()
  const path = '/web/site/index'
  await owner.put(path, 'new')
  expect((await cli(['undo', '--data-dir', dataDir])).code).toBe(0)
  expect(await owner.send('GET', `/v1/files${path}`, '')).toBe(`/v1/files${path}`)
  expect(await owner.policyAt(path)).toBe('public')
})

test('neither a device nor its tokens can leave a rule that endangers files saved later', async () => {
  const { owner, device, url } = await drive()
  const { secret } = await device.client.access.createToken({})
  for (const { client, apply, put } of [device, holderOf(url, secret)]) {
    const rule = { path: '/docs', ttlMs: 60_000 }
    await expect(client.namespace.setExpiry(rule)).rejects.toMatchObject(DENIED)
    await expect(apply('/docs', '1-copies')).rejects.toMatchObject(DENIED)
    await expect(client.namespace.mkdir({ ...rule, path: '/new' })).rejects.toMatchObject(DENIED)
    const from = '/.s3-uploads/parts'
    await client.namespace.mkdir({ ...rule, path: from, parents: true })
    await expect(client.namespace.move({ from, to: '/new' })).rejects.toMatchObject(DENIED)
    await owner.client.namespace.setExpiry(rule)
    await client.namespace.setExpiry({ ...rule, ttlMs: 0 })
    expect(await put('/docs/brief?ttlMs=60000')).toContain('summary')
  }
})

test('a device cannot publish content, even by fetching the chunks of a private file', async () => {
  const { owner, device } = await drive()
  await owner.put('/docs/large', randomBytes(3_000_000, 1))
  const { content, namespace, node } = device.client
  const { cid } = (await namespace.statPath({ path: '/docs/large' })).entry!
  await expect(collect(content.pinAdd({ cid }))).rejects.toMatchObject(DENIED)
  await expect(node.provide({ cid })).rejects.toMatchObject(DENIED)
  expect(await device.send('POST', '/v1/content')).toContain('this device is not an admin')
  const [page] = await collect(content.listChunks({ cid }))
  const chunk = { cid: page!.chunks[0]!.cid }
  await collect(content.fetch(chunk))
  await expect(owner.client.content.offerToIpfs(chunk)).rejects.toThrow('is not public')
})

test('status lists the public paths that are relevant to the caller', async () => {
  const { owner, deviceFor, dataDir } = await drive()
  const status = async () => (await cli(['--data-dir', dataDir, 'status'])).stdout
  expect((await status()).match(/(?<=^Public +)\S+(?=:)/gm)).toEqual(['/web/site', '/flyer'])
  const copy = (at: number) => owner.client.namespace.copy({ from: '/flyer', to: `/flyer${at}` })
  await Promise.all(Array.from({ length: 99 }, (_, at) => copy(at)))
  expect(await status()).toContain('only the first 100 paths are listed')
  const limited = await deviceFor('/web/site/drafts')
  expect(await limited.publicPaths()).toMatchObject({ paths: ['/web/site'], hasMore: false })
})
