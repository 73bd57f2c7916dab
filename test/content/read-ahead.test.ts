import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import {
  AUTO_CHUNKING,
  DirectoryTreeBuilder,
  digestKey,
  digestOf,
  eachOnce,
  type LoadManifest,
  remoteTreeBlocks,
  treeBlocks,
  walkFolder,
} from '../../src/content/index.js'
import { Blocks, codeOfAsync, collect, fileOf } from './support.js'

/** Builds a folder of `count` different folders, each with a subfolder of `links` long symlinks. */
async function tree(count: number, links = 1) {
  const blocks = new Blocks()
  const root = new DirectoryTreeBuilder(blocks.emit)
  const leaves = []
  for (let i = 0; i < count; i++) {
    const leaf = new DirectoryTreeBuilder(blocks.emit)
    const target = `${i}`.padEnd(4000, 'x')
    for (let j = 0; j < links; j++)
      await leaf.add({ name: `${1000 + j}`, kind: 'symlink', target, sizeBytes: 0 })
    leaves.push(await leaf.finish())
    const middle = new DirectoryTreeBuilder(blocks.emit)
    for (const name of ['a', 'again']) await middle.add({ name, kind: 'directory', ...leaves[i]! })
    await root.add({ name: `${1000 + i}`, kind: 'directory', ...(await middle.finish()) })
  }
  return { blocks, leaves, cid: (await root.finish()).cid }
}

/** Loads each block once from a distant peer, which responds to all requests in a round trip. */
function distant(blocks: Blocks) {
  const stored = new Set<string>()
  let trip: Promise<void> | undefined
  const peer = { trips: 0, running: 0, stored }
  const load: LoadManifest = async (cid) => {
    if (!stored.has(`${cid}`)) {
      peer.running++
      trip ??= setImmediate().then(() => {
        peer.trips++
        trip = undefined
      })
      await trip
      peer.running--
      stored.add(`${cid}`)
    }
    return blocks.load(cid)
  }
  return { peer, load }
}

test('read-ahead: a walk yields the same entries, without a round trip for each directory', async () => {
  const { blocks, cid } = await tree(200)
  const { peer, load } = distant(blocks)
  const expected = await collect(walkFolder(cid, blocks.load))
  expect(expected).toHaveLength(200 * 4)
  expect(await collect(walkFolder(cid, load))).toEqual(expected)
  expect(peer.trips).toBeLessThan(40)
})

test('read-ahead: it stops while the walk is paused', async () => {
  const { blocks, cid } = await tree(100, 50)
  const { peer, load } = distant(blocks)
  const walk = walkFolder(cid, load)
  await walk.next()
  while (peer.running > 0) await setImmediate()
  expect(peer.stored.size).toBeLessThan(blocks.map.size - 20)
  await walk.return()
})

test('read-ahead: a missing directory fails the walk when it gets there, and no load is left', async () => {
  const { blocks, leaves, cid } = await tree(200)
  blocks.map.delete(digestKey(digestOf(leaves[5]!.cid)))
  const { peer, load } = distant(blocks)
  let last = ''
  const walk = async () => {
    for await (const { folder, entry } of walkFolder(cid, load)) last = folder + entry.name
  }
  await codeOfAsync(walk(), 'NOT_FOUND')
  expect([last, peer.running]).toEqual(['1004', 0])

  const early = distant(blocks)
  for await (const _ of walkFolder(cid, early.load)) break
  expect(early.peer.running).toBe(0)
})

test('read-ahead: the blocks of a tree come in the same order, and skipped ones are not loaded', async () => {
  const { blocks, leaves, cid } = await tree(200)
  const { peer, load } = distant(blocks)
  const isSkipped = (digest: Uint8Array) =>
    digestKey(digest) === digestKey(digestOf(leaves[7]!.cid))
  const isRepeated = eachOnce()
  const skip = (digest: Uint8Array) => isSkipped(digest) || isRepeated(digest)
  const expected = await collect(treeBlocks(cid, blocks.load, { skip }))
  expect(await collect(remoteTreeBlocks(cid, load, { isSkipped }))).toEqual(expected)
  expect(peer.trips).toBeLessThan(40)
  expect(peer.stored).not.toContain(`${leaves[7]!.cid}`)
})

test('read-ahead: a directory that occurs all over a tree is loaded ahead only once', async () => {
  const blocks = new Blocks()
  const shared = await new DirectoryTreeBuilder(blocks.emit).finish()
  let below = shared
  for (let depth = 0; depth < 20; depth++) {
    const folder = new DirectoryTreeBuilder(blocks.emit)
    for (const name of ['a', 'b']) await folder.add({ name, kind: 'directory', ...below })
    await folder.add({ name: 'c', kind: 'directory', ...shared })
    below = await folder.finish()
  }
  let loads = 0
  const load: LoadManifest = async (cid) => {
    loads++
    await setImmediate()
    return blocks.load(cid)
  }
  const root = new DirectoryTreeBuilder(blocks.emit)
  await root.add({ name: 'a', kind: 'directory', ...shared })
  await root.add({ name: 'b', kind: 'directory', ...below })
  await collect(remoteTreeBlocks((await root.finish()).cid, load))
  expect(loads).toBe(blocks.map.size)
})

test('read-ahead: the blocks of many files take no round trip for each', async () => {
  const blocks = new Blocks()
  const root = new DirectoryTreeBuilder(blocks.emit)
  for (let i = 0; i < 64; i++) {
    const { cid, sizeBytes } = await fileOf(Uint8Array.of(i), AUTO_CHUNKING, blocks)
    await root.add({ name: `${1000 + i}`, kind: 'file', cid, sizeBytes })
  }
  const { peer, load } = distant(blocks)
  expect(await collect(remoteTreeBlocks((await root.finish()).cid, load))).toHaveLength(1 + 2 * 64)
  expect(peer.trips).toBe(3)
})
