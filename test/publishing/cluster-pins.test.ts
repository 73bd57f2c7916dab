/**
 * Published files and folders that the cluster keeps on several nodes, although they have no path.
 */
import fs from 'node:fs/promises'
import path from 'node:path'
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { digestOf, parseCid } from '../../src/content/index.js'
import { contentOf, holdersOf, statEntry } from '../../src/metadata/index.js'
import { checkLedger, place } from '../metadata/namespace-support.js'
import { collect, tempFolder } from '../support/files.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { collected, NamespaceWorld, onlineNode, type Process, SELF } from '../support/namespace.js'

/** This node and two others, which store everything that they are sent. */
async function clusterOfThree() {
  const it = await NamespaceWorld.create()
  const stores = new Map(['n1', 'n2'].map((peerId) => [peerId, new MemoryChunkStore()]))
  it.others = [...stores.keys()].map(onlineNode)
  it.onStore = async (peerId, _lease, chunks) => void (await stores.get(peerId)!.put(chunks))
  return { it, stores, node: await it.start() }
}

/** Publishes a folder, or the file in it. */
async function publish({ files }: Process, what: 'file' | 'folder'): Promise<CID> {
  const folder = path.join(await tempFolder(), 'folder')
  await fs.mkdir(path.join(folder, 'sub'), { recursive: true })
  await fs.writeFile(path.join(folder, 'sub', 'file'), 'x'.repeat(1000))
  const source = what === 'folder' ? folder : path.join(folder, 'sub', 'file')
  const events = await collect(
    files.publishPaths([{ path: source, dev: '', ino: '' }], { recursive: true }),
  )
  const summary = events.at(-1)!
  return parseCid(summary.type === 'summary' ? summary.root : '')
}

const pinsOf = async ({ pins }: Process) =>
  (await collect(pins.list())).map(({ name, policy, kind }) => `${name} ${policy} ${kind}`)

test.each(['file', 'folder'] as const)(
  'pin add --policy: places a published %s on other nodes',
  async (what) => {
    const { it, node, stores } = await clusterOfThree()
    const cid = await publish(node, what)
    const events = await collect(node.pins.add(cid, { policy: '3-copies', name: 'mine' }))
    expect(events.at(-1)).toMatchObject({ type: 'summary', sizeBytes: 1000 })
    expect(holdersOf(it.metadata.state, cid.bytes).sort()).toEqual([SELF, 'n1', 'n2'])
    for (const store of stores.values()) {
      const here = []
      for await (const { digest } of it.store.list()) here.push(digest)
      expect(await store.has(here)).toEqual(here.map(() => true))
    }
    const kind = what === 'file' ? 'file' : 'directory'
    expect(await pinsOf(node)).toEqual([`mine 3-copies ${kind}`])
    // The pin of the cluster replaces that of this node, and no path shows it.
    expect(await collect(node.files.pins())).toEqual([])
    expect(statEntry(it.metadata.state, place('/')).entries).toBe(0)
    expect(await collected(node)).toBe(0)
    checkLedger(it.metadata.state)
  },
)

test('pin rm: removes the placement, so that the chunks can be freed', async () => {
  const { it, node } = await clusterOfThree()
  const cid = await publish(node, 'folder')
  await collect(node.pins.add(cid, { policy: '2-copies' }))
  expect(await node.pins.remove(cid)).toBe(true)
  expect(await node.pins.remove(cid)).toBe(false)
  expect(contentOf(it.metadata.state, cid.bytes)).toBeUndefined()
  await node.placementSync.settled()
  expect(await collected(node, { all: true })).toBeGreaterThan(0)
  expect(await it.store.has([digestOf(cid)])).toEqual([false])
  checkLedger(it.metadata.state)
})

test('pin add: another policy replaces the first one', async () => {
  const { it, node } = await clusterOfThree()
  const cid = await publish(node, 'file')
  for (const policy of ['2-copies', '3-copies', '3-copies']) {
    await collect(node.pins.add(cid, { policy }))
  }
  expect(contentOf(it.metadata.state, cid.bytes)?.policies).toEqual([
    { policy: 'pin:3-copies', references: 1 },
  ])
})

test('pin add: a weaker policy replaces the first one only if it is forced', async () => {
  const { node } = await clusterOfThree()
  const cid = await publish(node, 'file')
  await collect(node.pins.add(cid, { policy: '3-copies' }))
  const weaken = (force: boolean) => collect(node.pins.add(cid, { policy: '1-copies', force }))
  await expect(weaken(false)).rejects.toMatchObject({ reason: 'REDUCES_REDUNDANCY' })
  expect(await node.pins.policyOf(cid)).toBe('3-copies')
  await weaken(true)
  expect(await node.pins.policyOf(cid)).toBe('1-copies')
})

test('pin add: a pin is unchanged if the policy is unknown or cannot store a folder', async () => {
  const { node } = await clusterOfThree()
  const folder = await publish(node, 'folder')
  const unknown = collect(node.pins.add(folder, { policy: 'nope' }))
  await expect(unknown).rejects.toMatchObject({ code: 'NOT_FOUND' })
  const coded = collect(node.pins.add(folder, { policy: '4+2' }))
  await expect(coded).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  expect((await collect(node.files.pins())).map(({ cid }) => cid)).toEqual([folder])
  expect(await pinsOf(node)).toEqual([])
})

test('cluster pins are public, unless a path keeps the content private', async () => {
  const { it, node } = await clusterOfThree()
  const cid = await publish(node, 'file')
  await collect(node.pins.add(cid, { policy: 'default' }))
  expect(await node.references.isPublicRoot(cid)).toBe(true)
  await node.namespace.putContent(cid, '/private')
  await node.placementSync.settled()
  expect(await node.references.isPublicRoot(cid)).toBe(false)
  await node.namespace.remove('/private')
  await node.placementSync.settled()
  expect(await node.references.isPublicRoot(cid)).toBe(true)
  const content = contentOf(it.metadata.state, cid.bytes)!
  expect(content.extent).toBeDefined()
  checkLedger(it.metadata.state)
})

test('a holder fetches everything below a folder that it must store', async () => {
  const { it, node, stores } = await clusterOfThree()
  const cid = await publish(node, 'folder')
  await collect(node.pins.add(cid, { policy: '3-copies' }))
  await node.stop()
  // The disk was replaced. Another holder has everything.
  it.store = new MemoryChunkStore()
  it.connect(stores.get('n1')!)
  const again = await it.start()
  await expect
    .poll(async () => {
      const { copies } = await again.files.stat(cid)
      return copies.map(({ peerId }) => peerId)
    })
    .toContain(SELF)
  let chunks = 0
  for await (const _ of it.store.list()) chunks++
  expect(chunks).toBe(4)
})
