// @module-tag slow
/** Names are labels: what one person or device has done never passes to a namesake. */
import { expect, test, vi } from 'vitest'
import { ApiClient } from '../../../src/client/index.js'
import { OpenFiles } from '../../../src/drive/index.js'
import { collect } from '../../support/files.js'
import { startPeer } from '../../support/nodes.js'
import { sendAsIs } from '../../support/s3-client.js'
import { sessionOf } from '../../support/sessions.js'
import { cleanUp } from '../../support/temp.js'

const password = 'a long enough password'

async function drive() {
  const { client: owner, node } = await startPeer('a')
  const { url } = node.api
  const clientOf = ({ secret: token }: { secret: string }) => {
    const client = new ApiClient({ url, token })
    cleanUp(() => client.close())
    return client
  }
  const addUser = async (user: string) => {
    await owner.access.setUser({ name: user, isNew: true, password })
    const login = await sendAsIs(
      `${url}/v1/session`,
      'POST',
      {},
      JSON.stringify({ user, password }),
    )
    const session = { ...sessionOf(login), origin: url }
    const send = (method: string, target: string, headers = {}, body = '') =>
      sendAsIs(url + target, method, { ...session, ...headers }, body)
    const call = async (method: string, request = {}) => {
      const headers = { 'content-type': 'application/json' }
      const { text } = await send('POST', `/dps.api.v1.${method}`, headers, JSON.stringify(request))
      return JSON.parse(text)
    }
    const addLaptop = async () =>
      clientOf(await owner.devices.addAppDevice({ user, name: 'laptop' }))
    return { send, call, addLaptop, program: clientOf(await call('AccessService/CreateToken')) }
  }
  return { owner, addUser }
}

const save = ({ edit }: ApiClient, path: string) =>
  edit.saveFiles({ saved: [{ path, data: Buffer.from(path) }] })

async function undo({ versions }: ApiClient): Promise<string[]> {
  const pages = await collect(versions.undo({}))
  return pages.flatMap(({ entries }) => entries.map(({ path }) => path))
}

test('undo reverts only the change made by this device or user', async () => {
  const { owner, addUser } = await drive()
  const [ann, bob] = [await addUser('ann'), await addUser('bob')]
  const laptops = [await ann.addLaptop(), await ann.addLaptop(), await bob.addLaptop()]
  const all = [owner, ann.program, bob.program, ...laptops]
  for (const [at, client] of all.entries()) await save(client, `/${at}`)
  for (const [at, client] of all.entries()) expect(await undo(client)).toEqual([`/${at}`])
  await ann.send('PUT', '/v1/files/from-her-browser')
  expect(await undo(ann.program)).toEqual(['/from-her-browser'])
})

test('a new user inherits no changes, open files, locks or uploads from a removed user of the same name', async () => {
  const { owner, addUser } = await drive()
  const upload = '/remote.php/dav/uploads/mira/1'
  const first = await addUser('mira')
  await save(first.program, '/a')
  await save(await first.addLaptop(), '/b')
  const { handle } = (await first.call('EditService/OpenRead', { path: '/a' })).opened
  await first.send('MKCOL', upload, { destination: '/remote.php/dav/files/mira/c' })
  const foundBy = async ({ call, send }: typeof first) => [
    (await call('EditService/StatFile', { handle })).file?.path,
    (await send('PROPFIND', upload, { depth: '1' })).status,
  ]
  expect(await foundBy(first)).toEqual(['/a', 207])

  const lockBy = async ({ call }: typeof first) => {
    const { handle } = (await call('EditService/OpenWrite', { path: '/a' })).opened
    const lock = { handle, owner: 'editor', exclusive: true }
    return (await call('EditService/LockFile', { lock })).outcome
  }
  expect(await lockBy(first)).toMatchObject({ state: 'LOCK_STATE_HELD' })

  // Within seconds the node closes the files of a removed user. This test is about the time until
  // then.
  const closing = vi.spyOn(OpenFiles.prototype, 'close').mockResolvedValue()
  cleanUp(() => closing.mockRestore())
  await owner.access.removeUser({ name: 'mira' })
  const second = await addUser('mira')
  expect(await foundBy(second)).toEqual([undefined, 404])
  expect(await lockBy(second)).toMatchObject({
    state: 'LOCK_STATE_REFUSED',
    conflict: { owner: 'editor' },
  })
  await expect(undo(second.program)).rejects.toThrow('this user has no changes')
  await expect(undo(await second.addLaptop())).rejects.toThrow('this device has no changes')
})
