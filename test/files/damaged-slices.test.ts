/** A slice that is damaged on the disk of its only holder is calculated again from the others. */
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  digestOf,
  encodeSlices,
  fileChunks,
  kindOf,
  parseCid,
} from '../../src/content/index.js'
import { readExtent } from '../../src/durability/slices/extent-files.js'
import { missingOf } from '../../src/files/missing.js'
import { contentOf, extentOf, isNumbered } from '../../src/metadata/index.js'
import { MemoryChunkStore } from '../../src/store/index.js'
import { randomBytes } from '../support/data.js'
import { eventually } from '../support/temp.js'
import { collected, NamespaceWorld, SELF } from './namespace-support.js'
import { collect } from './support.js'

const MIB = 1024 * 1024
const HOLDERS = [SELF, 'b', 'c']

async function* file() {
  yield randomBytes(8 * MIB, 1)
}

/** All manifests and chunks of a slice. */
async function blocksOf(slice: CID, store: MemoryChunkStore): Promise<CID[]> {
  const blocks: CID[] = []
  const load = async (cid: CID) => {
    blocks.push(cid)
    return (await store.get(digestOf(cid)))!.bytes
  }
  for await (const { digest } of fileChunks(slice, load))
    blocks.push(cidOf('chunk', digest.slice()))
  return blocks
}

/** A cluster of three nodes that has one file with the policy 2+1. This node has the first slice. */
async function sliced() {
  const it = await NamespaceWorld.create()
  const { authority, store } = it
  const node = await it.start()
  const events = await collect(node.namespace.putStream(file(), '/a', { policy: '2+1' }))
  const added = events.find((event) => event.type === 'added')
  const root = parseCid(added?.type === 'added' ? added.cid : '')
  const content = contentOf(authority.state, root.bytes)
  const extent = content !== undefined && isNumbered(content) ? content.firstExtent : -1
  const record = () => extentOf(authority.state, extent)!

  const files = await readExtent(authority.state, extent, record(), store, {})
  const slices = await encodeSlices({
    ...files,
    ...{ extent, code: { data: 2, parity: 1 } },
    load: ({ digest }) => files.load(digest, {}),
    emit: async (block) => void (await store.put([block])),
  })
  for (const { cid } of slices.slice(1)) {
    const member = new MemoryChunkStore()
    for (const block of await blocksOf(cid, store)) {
      const { bytes } = (await store.get(digestOf(block)))!
      await member.put([{ digest: digestOf(block), kind: kindOf(block), bytes }])
    }
    it.connect(member)
  }
  const placed = slices.map(({ cid, sizeBytes }, i) => {
    return { fileId: cid.bytes, sizeBytes, peerId: HOLDERS[i]! }
  })
  const { version } = record()
  await authority.execute({ type: 'sliceExtent', extent, version, needed: 2, slices: placed })
  for (const peerId of HOLDERS.slice(1)) {
    const extents = [{ extent, version: record().version }]
    await authority.execute({ type: 'confirmExtents', peerId, extents })
  }
  const isConfirmed = () => {
    const { holders } = record()
    return holders.length === 3 && holders.every(({ state }) => state === 'confirmed')
  }
  await eventually('the whole copy is released', isConfirmed)
  await node.placementSync.settled()
  expect(await collected(node)).toBeGreaterThan(0)
  await node.stop()
  return { it, slice: cidOfBytes(placed[0]!.fileId), extent, record, isConfirmed }
}

test('each damaged block of a slice is replaced, whether or not another node has it', async () => {
  const { it, slice, isConfirmed } = await sliced()
  const { store } = it
  const isHere = async (digest: Digest) => (await store.has([digest]))[0]
  const blocks = await blocksOf(slice, store)
  expect(blocks.length).toBeGreaterThan(5)
  for (const [i, block] of blocks.entries()) {
    await store.quarantine(digestOf(block), 'a bit flipped')
    const node = await it.start()
    await eventually(`block ${i} is here again`, () => isHere(digestOf(block)))
    await eventually('the slice is confirmed', async () => {
      return isConfirmed() && (await node.references.isComplete())
    })
    await node.stop()
  }
  expect(await collect(store.damaged())).toEqual([])
})

test.each([
  { who: 'a node that is no holder', isHolder: false },
  { who: 'a holder that has not noticed its loss', isHolder: true },
])('a slice is calculated although $who has its manifest', async ({ isHolder }) => {
  const { it, slice, extent, record } = await sliced()
  const { store, authority } = it
  const remains = new MemoryChunkStore()
  const { bytes } = (await store.get(digestOf(slice)))!
  await remains.put([{ digest: digestOf(slice), kind: kindOf(slice), bytes }])
  it.connect(remains)
  const placeOn = (first: string) => {
    const extents = [{ extent, version: record().version, holders: [first, ...HOLDERS.slice(1)] }]
    return authority.execute({ type: 'placeExtents', extents })
  }
  // The slice moves to another node and returns. This node has none of it by then.
  const former = isHolder ? 'm2' : 'd'
  await placeOn(former)
  const extents = [{ extent, version: record().version }]
  await authority.execute({ type: 'confirmExtents', peerId: former, extents })
  const before = await it.start()
  await before.placementSync.settled()
  expect(await collected(before)).toBeGreaterThan(0)
  await before.stop()
  await placeOn(SELF)

  const requested: CID[] = []
  it.onRequest = (cid) => void requested.push(cid)
  await it.start()
  await eventually('the slice is confirmed', () => {
    return record().holders.every(({ state }) => state === 'confirmed')
  })
  expect(await missingOf(slice, store)).toBeUndefined()
  // A request for a chunk that no node has ends only with a timeout.
  const nowhere = []
  for (const cid of requested) {
    const has = await Promise.all(it.members.map((member) => member.has([digestOf(cid)])))
    if (!has.flat().includes(true)) nowhere.push(cid)
  }
  expect(nowhere.length > 0).toBe(isHolder)
})
