// @module-tag full
import { expect, test } from 'vitest'
import { delay } from '../../src/base/index.js'
import { cidOf, formatCid, sha256 } from '../../src/content/index.js'
import { SESSION_LINGER_MS } from '../../src/read/swarm.js'
import { CHUNK_BYTES, MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { eventually } from '../support/temp.js'

const SIZE_BYTES = 16 * MIB
const SLOW = { timeoutMs: 90_000, everyMs: 200 }

async function drain(events: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of events);
}

async function bytesOf({ body }: { body: AsyncIterable<Uint8Array> }): Promise<Buffer> {
  const pieces = []
  for await (const piece of body) pieces.push(piece)
  return Buffer.concat(pieces)
}

/** A cluster with the file `/image` at 2+1, and the bytes that it must have. */
class Coded {
  expected = Buffer.from(randomBytes(SIZE_BYTES, 1))

  private constructor(readonly peers: [LocalPeer, LocalPeer, LocalPeer, LocalPeer]) {}

  /** @param others further files, with their sizes. Those of less than 1 MiB share one extent */
  static async start(others: Record<string, number> = {}): Promise<Coded> {
    const it = new Coded((await startPeers(4)) as Coded['peers'])
    const { client } = it.peers[0]
    await client.durability.applyPolicy({ path: '/', policy: '2+1' })
    const files = Object.entries({ '/image': SIZE_BYTES, ...others })
    for (const [i, [path, sizeBytes]] of files.entries()) {
      await client.put(randomBytes(sizeBytes, 1 + i), path)
    }
    await it.untilCoded(files.reduce((sum, [, sizeBytes]) => sum + sizeBytes / MIB, 0))
    return it
  }

  /** Waits until the nodes have nothing but the slices of so many MiB. */
  async untilCoded(mib: number): Promise<void> {
    const codedBytes = 1.55 * mib * MIB
    const isCoded = async () => {
      if ((await this.placedBytes()) > codedBytes) return false
      await this.collect()
      return (await this.storedBytes()) < codedBytes
    }
    await eventually(`the nodes have only the slices of ${mib} MiB`, isCoded, SLOW)
  }

  async isStored(cid: string): Promise<boolean> {
    const isOn = async ({ client }: LocalPeer) => {
      for await (const { event } of client.content.verify({ cid })) {
        if (event.case === 'summary') return event.value.damaged === 0
      }
      return false
    }
    return (await Promise.all(this.peers.map(isOn))).includes(true)
  }

  stat(path = '/image') {
    return this.peers[0].client.namespace.statPath({ path })
  }

  async placedBytes(): Promise<number> {
    const { nodes } = await this.peers[0].client.durability.listNodes({})
    return nodes.reduce((sum, { placedBytes }) => sum + placedBytes, 0)
  }

  async storedBytes(): Promise<number> {
    const all = await Promise.all(this.peers.map(({ client }) => client.node.status({})))
    return all.reduce((sum, { content }) => sum + content!.bytes, 0)
  }

  /** Frees all chunks that nothing keeps, so that no cache hides a fault. */
  async collect(peers: readonly LocalPeer[] = this.peers): Promise<void> {
    for (const { client } of peers) await drain(client.content.collect({}))
  }

  async open({ client: { edit } }: LocalPeer) {
    const { handle } = await edit.openWrite({ client: 'test', path: '/image' })
    return {
      handle,
      write: async (offset: number, length = 4096) => {
        const data = randomBytes(length, offset + length)
        const more = Buffer.alloc(Math.max(0, offset + length - this.expected.length))
        this.expected = Buffer.concat([this.expected, more])
        this.expected.set(data, offset)
        await edit.writeFile({ handle, ranges: [{ offset, data }] })
      },
      sync: () => edit.syncFile({ handle }),
      close: () => edit.closeFile({ handle }),
      expectAt: async (offset: number) => {
        const { data } = await edit.readFile({ handle, offset, length: 8192 })
        expect(this.expected.subarray(offset, offset + 8192).equals(data)).toBe(true)
      },
    }
  }

  async change(peer: LocalPeer, offset: number): Promise<void> {
    const file = await this.open(peer)
    await file.write(offset)
    await file.close()
  }

  async expectWhole({ client }: LocalPeer, path = '/image'): Promise<void> {
    expect((await bytesOf(await client.downloadPath(path))).equals(this.expected)).toBe(true)
  }
}

test('changed files: small changes stay small on every node, and the file survives losing any one node', async () => {
  const it = await Coded.start()
  const [first, , , last] = it.peers
  const { holders } = await it.stat()
  const before = await it.storedBytes()
  for (const [i, peer] of it.peers.entries()) await it.change(peer, 4 * i * MIB + 5)
  await it.change(last, SIZE_BYTES + 100)
  // A copy of the file needs no bytes at all.
  const { edit } = last.client
  const { handle: fromHandle } = await edit.openRead({ client: 'test', path: '/image' })
  const { handle } = await edit.openWrite({ client: 'test', path: '/copy', create: true })
  await edit.copyRange({ fromHandle, fromOffset: 0, handle, offset: 0, length: it.expected.length })
  await edit.closeFile({ handle })
  await edit.closeFile({ handle: fromHandle })
  // Five chunks of 256 KiB, at most on all nodes, and those that they have replaced.
  expect((await it.storedBytes()) - before).toBeLessThan(7 * MIB)

  await eventually('all segments have their copies', async () => {
    return (await first.client.durability.repairStatus({})).underReplicated === 0
  })
  await it.collect()
  const lost = it.peers.findLast(({ node }) => holders.includes(node.peerId))!
  await lost.node.stop()
  await eventually('a leader', () => it.stat(), SLOW)
  const [image, copy] = [await it.stat(), await it.stat('/copy')]
  expect(copy.entry!.cid).toBe(image.entry!.cid)

  // An open file stays readable even after its version has been freed. Some of its chunks must
  // be calculated.
  await first.client.versions.setUndoWindow({ windowMs: 0 })
  await first.client.namespace.removePath({ path: '/copy' })
  const file = await it.open(first)
  await file.write(MIB)
  await file.sync()
  // Until then, reads would use the session of the commit, which knows the freed version.
  await delay(SESSION_LINGER_MS + 100)
  await it.collect([first])
  await expect(first.client.history.purge({ cid: image.entry!.cid })).rejects.toMatchObject({
    code: 'NOT_FOUND',
  })
  for (let chunk = 20; chunk < 26; chunk++) await file.expectAt(chunk * CHUNK_BYTES)
  await file.close()
  await it.expectWhole(first)
})

test('changed files: a public one is joined, so that strangers can read it', async () => {
  const it = await Coded.start()
  const [first, , third] = it.peers
  await first.client.versions.setUndoWindow({ windowMs: 0 })
  await it.change(first, 15 * MIB)
  await first.client.durability.applyPolicy({ path: '/image', policy: 'public' })
  const { cid } = (await it.stat()).entry!
  const stranger = await startPeer('stranger', { 'network.bootstrap': first.node.addrs() })
  const read = async () => bytesOf(await stranger.client.download(cid, { timeoutMs: 2_000 }))
  expect((await eventually('a stranger gets the file', read, SLOW)).equals(it.expected)).toBe(true)
  await it.collect()
  await it.expectWhole(third)
})

test('changed files: a large change is erasure coded too, and the earlier version can be purged', async () => {
  const it = await Coded.start()
  const [first, second, , last] = it.peers
  const { cid } = (await it.stat()).entry!
  await it.change(first, MIB)
  const replaced = formatCid(
    cidOf('chunk', sha256(randomBytes(SIZE_BYTES, 1).subarray(MIB, MIB + CHUNK_BYTES))),
  )
  expect(await it.isStored(replaced)).toBe(true)
  await first.client.history.purge({ cid })
  await eventually('no node has the purged bytes', async () => !(await it.isStored(replaced)), SLOW)
  await it.expectWhole(second)

  const file = await it.open(last)
  for (let i = 0; i < 3; i++) await file.write(3 * i * MIB, 3 * MIB)
  await file.close()
  expect(await it.placedBytes()).toBeLessThan(3 * SIZE_BYTES)
  await it.collect()
  await it.expectWhole(second)

  await first.client.history.purge({ path: '/image' })
  // The leases of the last commit end a moment later.
  await eventually('no node has a chunk', async () => {
    await it.collect()
    return (await it.storedBytes()) === 0
  })
})

test('coded files: data of purged and removed files is erased from slices shared with other files', async () => {
  const it = await Coded.start({ '/secret': MIB / 2, '/large': MIB - 4096, '/small': MIB / 2 })
  const { client } = it.peers[0]
  await client.versions.setUndoWindow({ windowMs: 0 })
  const secret = formatCid(cidOf('chunk', sha256(randomBytes(MIB / 2, 2).subarray(0, CHUNK_BYTES))))
  expect(await it.isStored(secret)).toBe(true)
  await client.history.purge({ path: '/secret' })
  await eventually('no node has the purged bytes', async () => !(await it.isStored(secret)), SLOW)

  await it.untilCoded(17.5)
  await client.namespace.removePath({ path: '/large' })
  await it.untilCoded(16.5)
  await it.expectWhole(it.peers[3])
})
