// @module-tag slow
/**
 * A property test: public access, links, tokens and devices that have ended never return, whatever
 * is restored, imported, granted or recovered afterwards. It runs on a whole node. `SEEDS=100` tries more sequences.
 */
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { toDpsError } from '../../../src/base/index.js'
import { ApiClient } from '../../../src/client/index.js'
import { newWords, recipientOfNew } from '../../../src/vault/format/words.js'
import { cli } from '../../cli/support.js'
import { generator } from '../../metadata/random.js'
import { collect } from '../../support/files.js'
import { type LocalPeer, startPeer } from '../../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../../support/temp.js'

const SEEDS = Array.from({ length: Number(process.env.SEEDS ?? 3) }, (_, at) => at + 1)
const STEPS = 10

let peer: LocalPeer
let owner: ApiClient
beforeAll(async () => {
  peer = await startPeer('ended')
  owner = peer.client
})

const run = (...args: string[]) => cli([...args, '--data-dir', peer.dataDir])
const remove = (path: string) => owner.namespace.removePath({ path, recursive: true })
const isPublic = (cid: string) =>
  owner.content.offerToIpfs({ cid }).then(
    () => true,
    ({ message }) => !/is not public/.test(message),
  )
const statusOf = async (link: string) =>
  (await fetch(`${peer.node.api.url}/v1/shared/${link}/a`)).status

/** Creates a user who may edit a folder with the file `a`, and returns the secret of their link. */
async function editorsLink(name: string, path: string): Promise<string> {
  await owner.namespace.mkdir({ path, parents: true })
  await owner.put({ text: path }, `${path}/a`)
  await owner.access.setUser({ name, isNew: true, paths: [path, `/home-${name}`] })
  const { secret: token } = await owner.devices.addAppDevice({ user: name })
  const client = new ApiClient({ ...peer.node.api, token })
  cleanUp(() => client.close())
  const { secret } = await client.access.createToken({ share: 'view', paths: [path] })
  expect(await statusOf(secret)).toBe(200)
  return secret
}

/** Creates a new user's device, token and link, and returns a function that tries all three. */
async function credentials(name: string, path: string) {
  await owner.access.setUser({ name, isNew: true, paths: [path] })
  const { secret, device } = await owner.devices.addAppDevice({ user: name })
  const client = new ApiClient({ ...peer.node.api, token: secret })
  cleanUp(() => client.close())
  const token = await client.access.createToken({ paths: [path] })
  const link = await client.access.createToken({ share: 'view', paths: [path] })
  const statuses = ({ node: { api } }: LocalPeer) => {
    const read = (secret: string) =>
      fetch(`${api.url}/v1/files${path}/a`, { headers: { authorization: `Bearer ${secret}` } })
    const all = [read(secret), read(token.secret), fetch(`${api.url}/v1/shared/${link.secret}/a`)]
    return Promise.all(all.map(async (response) => (await response).status))
  }
  expect(await statuses(peer)).toEqual([200, 200, 200])
  return { ids: [link.token!.id, token.token!.id, device!.id], statuses }
}

/** Backs the drive up, and returns a function that rebuilds that backup on a new node. */
async function backUp(name: string): Promise<() => Promise<LocalPeer>> {
  const [words, options] = [newWords(), { location: join(tempDir(), name) }]
  await owner.vaults.addVault({ name, options, recipient: await recipientOfNew(words) })
  await collect(owner.vaults.runVaultTask({ name, task: 'backup' }))
  await owner.vaults.removeVault({ name })
  return async () => {
    const rebuilt = await startPeer('rebuilt')
    await collect(rebuilt.client.vaults.rebuildFromVault({ options, words }))
    return rebuilt
  }
}

const grant = (name: string, path: string, access: 'read' | 'write' | 'inherit') =>
  owner.access.setUser({ name, changes: [{ path, access }] })

test("a removed editor's link stays ended when he returns as a viewer", async () => {
  const link = await editorsLink('ben', '/club')
  await grant('ben', '/club', 'inherit')
  await grant('ben', '/club', 'read')
  expect(await statusOf(link)).toBe(401)
})

test('a link returns with its restored folder only if its creator still has that folder', async () => {
  const [kept, lost] = [await editorsLink('ann', '/in/ann'), await editorsLink('bob', '/in/bob')]
  await remove('/in')
  await grant('bob', '/in/bob', 'inherit')
  await grant('bob', '/', 'read')
  await owner.versions.restore({ path: '/in' })
  expect([await statusOf(kept), await statusOf(lost)]).toEqual([200, 401])
})

test.each(SEEDS)('access that has ended never returns, with seed %i', async (seed) => {
  const below = generator(seed)
  const [name, top] = [`user${seed}`, `/top${seed}`]
  const site = `${top}/site`
  const link = await editorsLink(name, `${top}/shared`)
  for (const folder of [`${site}/in`, `${top}/docs`])
    await owner.namespace.mkdir({ path: folder, parents: true })
  const files = [`${site}/a`, `${site}/in/b`, `${top}/docs/own`, `${top}/flyer`]
  const cids: string[] = []
  for (const path of files) {
    await owner.put({ text: path }, path)
    cids.push((await owner.namespace.statPath({ path })).entry!.cid)
  }
  for (const path of [site, ...files.slice(2)])
    await owner.durability.applyPolicy({ path, policy: 'public' })
  const exposed = async () => (await Promise.all(cids.map(isPublic))).filter(Boolean).length
  await eventually('all files are public', async () => (await exposed()) === files.length)
  const byRemoval = await credentials(`removed${seed}`, `${top}/shared`)
  const byReset = await credentials(`reset${seed}`, `${top}/shared`)
  const working = async (node: LocalPeer) =>
    [...(await byRemoval.statuses(node)), ...(await byReset.statuses(node))].filter(
      (status) => status !== 401,
    )
  const rebuild = seed === 1 ? await backUp('vault') : undefined
  const { height } = (await owner.history.seal({})).block!
  const history = join(tempDir(), 'history')
  await run('history', 'export', history)

  for (const id of byRemoval.ids) await owner.access.removeToken({ id })
  await owner.access.setUser({ name: `reset${seed}`, newPassword: true })
  const removed = [site, `${top}/docs`, `${top}/flyer`]
  for (const path of seed % 2 === 0 ? [top] : removed) await remove(path)
  await grant(name, `${top}/shared`, 'inherit')
  await eventually('no file is public', async () => (await exposed()) === 0)

  const any = () => [top, ...removed][below(removed.length + 1)]!
  const steps: Record<string, () => Promise<unknown>> = {
    trash: () => owner.versions.restore({ path: any() }),
    snapshot: () => owner.history.restoreHistory({ height, path: any() }),
    undo: () => collect(owner.versions.undo({ path: top })),
    import: () => run('history', 'import', history, '--to', `/imported${seed}`),
    remove: () => remove(any()),
    grant: () => grant(name, `${top}/shared`, below(2) === 0 ? 'read' : 'write'),
    reset: () => owner.access.setUser({ name, newPassword: true }),
  }
  const kinds = Object.keys(steps)
  const log: string[] = []
  for (let step = 0; step < STEPS; step++) {
    // Each kind of step is taken at least once.
    const kind = kinds[step < kinds.length ? (step + seed) % kinds.length : below(kinds.length)]!
    log.push(kind)
    await steps[kind]!().catch((error) => {
      expect(toDpsError(error).code).toMatch(/NOT_FOUND|ALREADY_EXISTS|FAILED_PRECONDITION/)
    })
    const { paths } = (await owner.node.status({})).publicPaths!
    expect([paths, await exposed(), await statusOf(link)], log.join()).toEqual([[], 0, 401])
    expect(await working(peer), log.join()).toEqual([])
  }
  expect((await owner.namespace.statPath({ path: `/imported${seed}${site}/a` })).policy).toBe(
    'default',
  )
  if (rebuild === undefined) return
  const rebuilt = await rebuild()
  expect((await rebuilt.client.node.status({})).publicPaths!.paths).toEqual([])
  for (const path of files)
    expect((await rebuilt.client.namespace.statPath({ path })).policy, path).toBe('default')
  expect(await working(rebuilt)).toEqual([])
})
