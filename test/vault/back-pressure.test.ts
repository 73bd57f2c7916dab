// @module-tag full
/** Writes that are larger than the disks, and how they fail when no space can be freed. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { SpaceMeter } from '../../src/healing/index.js'
import { FailedContents } from '../../src/vault/tasks/tiering.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer, startPeers } from '../support/nodes.js'
import { put } from '../support/space.js'
import { eventually } from '../support/temp.js'
import { driveTree } from '../support/trees.js'
import { Home } from './home.js'
import { Provider, s3Error } from './provider.js'

const SMALL = { 'store.capacity': 20 * MIB }

test('the node collects garbage before reporting that it is full', async () => {
  const home = new Home(await startPeer('home', SMALL))
  const { client } = home.peer
  await put(client, '/first', 14, 1)
  await expect(put(client, '/second', 14, 2)).rejects.toMatchObject({ reason: 'DISK_FULL' })
  const { url, token } = home.peer.node.api
  const request = { method: 'PUT', headers: { authorization: `Bearer ${token}` } }
  const body = randomBytes(7 * MIB, 3)
  expect((await fetch(`${url}/v1/files/third`, { ...request, body })).status).toBe(507)
  await home.ok('rm /first')
  await client.versions.emptyTrash({})
  await put(client, '/second', 14, 2)
})

test('a file streams through two smaller disks, and gets both copies', async () => {
  const [first, other] = await startPeers(2, SMALL)
  const home = new Home(first!)
  await home.add('--overflow')
  await home.ok('policy set both --replicas 2 --min-copies 2')
  await home.ok('mkdir /files')
  await home.ok('policy apply /files both')
  await put(home.peer.client, '/files/large', 44, 1)
  expect(await driveTree(other!.client, '/files')).toEqual({
    large: sha256(randomBytes(44 * MIB, 1)),
  })
})

test('a file that must stay on a disk that is too small fails permanently', async () => {
  const home = new Home(await startPeer('home', { 'store.capacity': 8 * MIB }))
  await home.add('--overflow')
  await home.ok('policy set here --replicas 1 --keep-local')
  await home.ok('mkdir /kept')
  await home.ok('policy apply /kept here')
  const failing = put(home.peer.client, '/kept/large', 10, 1)
  const message = expect.stringContaining("none of that can move to the vault 'v'")
  await expect(failing).rejects.toMatchObject({ reason: 'DISK_FULL', message })
})

test.for(['missing', 'all garbage'])(
  'the error says that nothing can move to the vault, even if the measurement is %s',
  async (state) => {
    const home = new Home(await startPeer('home', { 'store.capacity': 8 * MIB }))
    await home.add('--overflow')
    await home.ok('policy set default --replicas 1 --keep-local')
    const empty = { filesBytes: 0, versionsBytes: 0, historyBytes: 0, uploadsBytes: 0 }
    const use = { ...empty, cacheBytes: 0, metadataBytes: 0, ballastBytes: 64 * MIB }
    const measured = state === 'missing' ? undefined : { ...use, garbageBytes: 8 * MIB }
    vi.spyOn(SpaceMeter.prototype, 'current').mockResolvedValue(measured)
    vi.spyOn(SpaceMeter.prototype, 'latest').mockReturnValue(measured)
    onTestFinished(() => void vi.restoreAllMocks())
    await expect(put(home.peer.client, '/large', 10, 1)).rejects.toThrow(
      "none of that can move to the vault 'v'",
    )
  },
)

test('the cluster detects that the store went offline in the middle of a task, and that it is back', async () => {
  const provider = await Provider.start()
  const home = new Home(await startPeer('home', SMALL), provider)
  await home.add('--overflow')
  provider.answer = ({ method }) => method === 'PUT' && s3Error(503, 'SlowDown', 'overloaded')
  await put(home.peer.client, '/large', 14, 1)
  const status = async () => (await home.run('status')).stdout
  await eventually('it is known', async () => /files can't move.*overloaded/s.test(await status()))
  provider.behave()
  await eventually('it is over', async () => (await status()).includes('files move to v when'))
})

test('a failure clears as soon as the first files move, before their task finishes', async () => {
  const provider = await Provider.start()
  const home = new Home(await startPeer('home', SMALL), provider)
  await home.add('--overflow')
  provider.answer = ({ method }) => method === 'PUT' && s3Error(403, 'AccessDenied', 'no right')
  await put(home.peer.client, '/large', 14, 1)
  const status = async () => (await home.run('status')).stdout
  await eventually('it is known', async () => (await status()).includes("files can't move"))
  // The task never comes to its end.
  const last = vi.spyOn(FailedContents.prototype, 'report')
  onTestFinished(() => last.mockRestore())
  let end = () => {}
  last.mockReturnValue(
    new Promise((resolve) => {
      end = resolve
    }),
  )
  provider.behave()
  await home.ok('vault set v --limit 1GB')
  await eventually('it is over', async () =>
    /files move to v when.*stored only in this vault/s.test(await status()),
  ).finally(end)
})
