/** A slice that is damaged on the disk of its only holder is calculated again from the others. */
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  digestOf,
  fileChunks,
  kindOf,
} from '../../src/content/index.js'
import { contentOf, extentOf } from '../../src/metadata/index.js'
import { missingOf } from '../../src/read/missing.js'
import { randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { collected, NamespaceWorld, putBytes, SELF } from '../support/namespace.js'
import { eventually } from '../support/temp.js'

const MIB = 1024 * 1024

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

/**
 * A cluster of three nodes that has one file with the policy 2+1. This node has one of the slices.
 */
async function sliced() {
  const it = await NamespaceWorld.create()
  const { metadata } = it
  it.addHolders(2)
  const node = await it.start()
  const root = await putBytes(node, '/a', randomBytes(8 * MIB, 1), { policy: '2+1' })
  const extent = contentOf(metadata.state, root.bytes)!.extent!
  const record = () => extentOf(metadata.state, extent)!
  const { slice } = record().holders.find(({ peerId }) => peerId === SELF)!
  const isConfirmed = () => {
    const { holders } = record()
    return holders.length === 3 && holders.every(({ state }) => state === 'confirmed')
  }
  expect(isConfirmed()).toBe(true)
  await node.placementSync.settled()
  expect(await collected(node)).toBe(0)
  await node.stop()
  return {
    it,
    root,
    slice: cidOfBytes(record().coding!.slices[slice!]!),
    extent,
    record,
    isConfirmed,
  }
}

test('each corrupt block of a slice is replaced, whether or not another node has it', {
  tags: 'slow',
}, async () => {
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
  expect(await collect(store.corruptChunks())).toEqual([])
})

test.each([
  { who: 'a node that is no holder', isHolder: false },
  { who: 'a holder that has not noticed its loss', isHolder: true },
])('a slice is reconstructed even though $who has its manifest', async ({ isHolder }) => {
  const { it, slice, extent, record } = await sliced()
  const { store, metadata } = it
  const remains = new MemoryChunkStore()
  const { bytes } = (await store.get(digestOf(slice)))!
  await remains.put([{ digest: digestOf(slice), kind: kindOf(slice), bytes }])
  it.connect(remains)
  const peerIds = record().holders.map(({ peerId }) => peerId)
  const placeOn = (holder: string) => {
    const holders = peerIds.map((each) => (each === SELF ? holder : each))
    const extents = [{ extent, version: record().version, holders }]
    return metadata.execute({ type: 'placeExtents', extents })
  }
  // The slice moves to another node and returns. This node has none of it by then.
  const former = isHolder ? 'm2' : 'd'
  await placeOn(former)
  const extents = [{ extent, version: record().version }]
  await metadata.execute({ type: 'confirmExtents', peerId: former, extents })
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

test('corruption elsewhere on a disk does not cast doubt on a file that needs its slice', async () => {
  const { it, root } = await sliced()
  it.others[0]!.isOnline = false
  it.hasQuarantined = true
  const { writes } = await it.start()
  expect(await writes.isIntact(it.metadata.state, root)).toBe(true)
})
