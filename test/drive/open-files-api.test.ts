// @module-tag full
/** Files that are read and changed in place over the API of three nodes. */
import { expect, test } from 'vitest'
import { CHUNK_BYTES, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { eventually } from '../support/temp.js'

const MIB = 1024 * 1024

async function textAt({ client }: LocalPeer, path: string): Promise<string> {
  const { body } = await client.downloadPath(path)
  const pieces = []
  for await (const piece of body) pieces.push(piece)
  return Buffer.concat(pieces).toString()
}

const OWN = { client: 'test' }

test('open files: nodes take turns holding a lock, and a small edit to a large file is cheap', async () => {
  const peers = await startPeers(3)
  const [a, b] = peers as [LocalPeer, LocalPeer]
  const opened = await a.client.edit.openWrite({ ...OWN, path: '/n', create: true, wait: true })
  await a.client.edit.closeFile({ handle: opened.handle })
  const count = async ({ client }: LocalPeer, owner: string) => {
    const { handle } = await client.edit.openWrite({ ...OWN, path: '/n' })
    const lock = { handle, owner, exclusive: true }
    for (let i = 0; i < 5; i++) {
      expect(await client.edit.lockFile({ ...lock, wait: true })).toMatchObject({ state: 'held' })
      const { data } = await client.edit.readFile({ handle, offset: 0, length: 100 })
      const next = Buffer.from(`${Number(Buffer.from(data).toString()) + 1}`)
      await client.edit.writeFile({ handle, ranges: [{ offset: 0, data: next }] })
      await client.edit.unlockFile(lock)
    }
    await client.edit.closeFile({ handle })
  }
  await Promise.all(peers.map((peer, i) => count(peer, `p${i}`)))
  expect(await textAt(b, '/n')).toBe('15')

  const { handle } = await a.client.edit.openWrite({ ...OWN, path: '/large', create: true })
  const bytes = randomBytes(4 * MIB, 1)
  for (let i = 0; i < 3; i++) {
    const data = bytes.map((byte) => byte ^ i)
    await a.client.edit.writeFile({ handle, ranges: [{ offset: i * 4 * MIB, data }] })
  }
  await a.client.edit.syncFile({ handle })
  const before = await a.client.node.status({})
  const changed = { offset: 7 * MIB, data: Buffer.from('changed') }
  await a.client.edit.writeFile({ handle, ranges: [changed] })
  await a.client.edit.closeFile({ handle })
  const after = await a.client.node.status({})
  expect(after.content!.bytes - before.content!.bytes).toBeLessThan(MIB)
  const read = await b.client.downloadPath('/large', { offset: changed.offset, length: 7 })
  for await (const piece of read.body) expect(Buffer.from(piece).toString()).toBe('changed')

  const files = ['/one', '/no/folder', '/two'].map((path) => ({ path, data: Buffer.from(path) }))
  const saving = a.client.edit.saveFiles({ ...OWN, saved: files })
  await expect(saving).rejects.toMatchObject({ code: 'NOT_FOUND' })
  for (const path of ['/one', '/two']) expect(await textAt(b, path)).toBe(path)
  const again = { path: '/one', data: Buffer.alloc(0), mode: 0o600, mtimeNs: 5n }
  const saved = await a.client.edit.saveFiles({ ...OWN, saved: [again] })
  expect(saved.files).toMatchObject([{ isChanged: false, sizeBytes: 0, mode: 0o600, mtimeNs: 5n }])
})

async function storedBytes({ client }: LocalPeer): Promise<number> {
  return (await client.node.status({})).content!.bytes
}

test('open files: a node edits a large file that it does not hold, without fetching it', async () => {
  const peers = await startPeers(3)
  const [first] = peers as [LocalPeer]
  const expected = Buffer.from(randomBytes(12 * MIB, 2))
  await first.client.durability.setPolicy({ name: 'two', needed: 1, shards: 2 })
  const source = (async function* () {
    yield Buffer.from(expected)
  })()
  await first.client.put(source, '/large', { policy: 'two' })
  const holdersOf = async (path: string) =>
    (await first.client.namespace.statPath({ path })).holders.toSorted()
  const holders = await eventually('two nodes have the file', async () => {
    const found = await holdersOf('/large')
    return found.length === 2 && found
  })
  const ids = await Promise.all(peers.map(async ({ client }) => (await client.node.id({})).peerId))
  const other = peers[ids.findIndex((id) => !holders.includes(id))]!
  const { edit } = other.client
  const { handle } = await edit.openWrite({ ...OWN, path: '/large' })
  const change = async (offset: number) => {
    const data = randomBytes(4096, offset)
    expected.set(data, offset)
    await edit.writeFile({ handle, ranges: [{ offset, data }] })
  }
  const isExpected = async ({ client }: LocalPeer) => {
    const pieces = []
    for await (const piece of (await client.downloadPath('/large')).body) pieces.push(piece)
    return Buffer.concat(pieces).equals(expected)
  }

  await change(7 * MIB + 5)
  await edit.syncFile({ handle })
  // It has stored the new chunk, but not the one that it has replaced.
  expect(await storedBytes(other)).toBeLessThan(1.5 * CHUNK_BYTES)
  await change(MIB)
  // A copy stores the changed file. Its content is now unknown to the cluster, and no node has a
  // complete copy.
  await edit.copyRange({ fromHandle: handle, fromOffset: 0, handle, offset: 3 * MIB, length: 100 })
  expected.copy(expected, 3 * MIB, 0, 100)
  const { data } = await edit.readFile({ handle, offset: 10 * MIB, length: 100 })
  expect(expected.subarray(10 * MIB, 10 * MIB + 100).equals(data)).toBe(true)
  await edit.syncFile({ handle })
  expect(await storedBytes(other)).toBeLessThan(3 * MIB)
  // It has only the segments with the changes.
  expect(await holdersOf('/large')).toEqual(ids.toSorted())

  // Without one of the holders, the unchanged segments are still shared. Healing copies them.
  const gone = peers.find((peer) => peer !== first && peer !== other)!
  await gone.node.stop()
  await change(5 * MIB)
  await edit.closeFile({ handle })
  expect(await isExpected(first)).toBe(true)
})

test("open files: the write shared by closed files doesn't keep garbage from being collected", async () => {
  const peer = await startPeer('only')
  const { edit, versions } = peer.client
  const { handle } = await edit.openWrite({ ...OWN, path: '/a', create: true })
  await edit.closeFile({ handle, ranges: [{ offset: 0, data: randomBytes(1000, 1) }] })
  await edit.unlinkPath({ path: '/a' })
  await versions.emptyTrash({ force: true })
  for await (const _ of peer.client.content.collect({}));
  expect(await storedBytes(peer)).toBe(0)
})
