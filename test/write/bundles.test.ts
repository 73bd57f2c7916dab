// @module-tag slow
/** Small files that arrive together are erasure coded as they arrive, and share their extents. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError, PacedWorker } from '../../src/base/index.js'
import {
  contentOf,
  copiesCount,
  EXTENT_BYTES,
  extentWith,
  policyOf,
} from '../../src/metadata/index.js'
import { place } from '../metadata/namespace-support.js'
import { MIB, randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { NamespaceWorld, putBytes } from '../support/namespace.js'
import { placedBlocks } from '../support/placed-blocks.js'
import { tempDir } from '../support/temp.js'

const files = (count: number, sizeBytes: number) =>
  Array.from({ length: count }, (_, at) => randomBytes(sizeBytes, at + 1))

/** A witness with three disks. */
async function server() {
  const it = await NamespaceWorld.create()
  it.addHolders(3)
  it.self = { ...it.self, isCounted: false, isWitness: true }
  const node = await it.start()
  const { onStore } = it
  const sent = { bytes: 0 }
  it.onStore = (peerId, lease, chunks) => {
    for (const { bytes } of chunks) sent.bytes += bytes.length
    return onStore(peerId, lease, chunks)
  }
  const { state } = it.metadata
  const nameOf = (at: number, prefix = '') => `${prefix}${String(at).padStart(5, '0')}`

  /** Puts a folder, checks its files without the first holder of each, and returns their extents. */
  async function put(contents: readonly Buffer[], { prefix = '', rejected = -1 } = {}) {
    const path = join(tempDir(), 'a')
    mkdirSync(path)
    for (const [at, bytes] of contents.entries())
      writeFileSync(join(path, nameOf(at, prefix)), bytes)
    if (rejected !== -1) await node.namespace.mkdir(`/a/${nameOf(rejected)}`, { parents: true })
    const options = { recursive: true, policy: '2+1' }
    await collect(node.namespace.putPath({ path, dev: '', ino: '' }, '/', options))
    const placed = await placedBlocks(it)
    const extents = new Map<unknown, NonNullable<ReturnType<typeof extentWith>>>()
    for (const [at, bytes] of contents.entries()) {
      if (at === rejected) continue
      const cid = (await node.namespace.stat(`/a/${nameOf(at, prefix)}`)).cid!
      const record = extentWith(state, cid.bytes)!
      extents.set(contentOf(state, cid.bytes)!.extent, record)
      expect(copiesCount(state, cid.bytes)).toBeGreaterThanOrEqual(2)
      if (at % 50 < 3) await placed.expectFile(cid, bytes, [record.holders[0]!.peerId])
    }
    return [...extents.values()]
  }
  return { it, node, sent, put }
}

test.for([
  [400, 20_000],
  [20, 500_000],
  [12, 3e6],
] as const)('%d files of %d bytes are sent once, into few extents', async ([count, sizeBytes]) => {
  const { sent, put } = await server()
  const extents = await put(files(count, sizeBytes))
  // On a busy machine, the last files may be too few for a bundle.
  const coded = extents.filter(({ coding }) => coding?.isStale === false)
  const codedBytes = coded.reduce((sum, { coding }) => sum + coding!.sizeBytes, 0)
  expect(codedBytes).toBeGreaterThan(count * sizeBytes - MIB)
  expect(sent.bytes / (count * sizeBytes)).toBeLessThan(1.7)
  expect(extents.length).toBeLessThanOrEqual(count / 2)
})

test('a bundle is committed by one command, however long the names are', async () => {
  const { put } = await server()
  const extents = await put(files(1500, 12_000), { prefix: 'x'.repeat(240) })
  expect(extents.filter(({ coding }) => coding).length).toBeGreaterThan(1)
  expect(extents.filter(({ coding }) => coding?.isStale)).toEqual([])
})

test('empty, repeated and known files leave no dead weight in a bundle', async () => {
  const { node, put } = await server()
  const contents = files(80, 500_000)
  await putBytes(node, '/known', contents[5]!, { policy: '2+1' })
  const extents = await put([Buffer.alloc(0), contents[0]!, ...contents, ...contents.slice(0, 40)])
  expect(extents.filter(({ coding }) => coding?.isStale)).toEqual([])
})

test('the slices of a rejected file are rewritten', async () => {
  const { put } = await server()
  const extents = await put(files(8, 500_000), { rejected: 1 })
  expect(extents[0]).toMatchObject({ coding: { isStale: true } })
})

test('the holder of a slice does no work for each file in it', async () => {
  const it = await NamespaceWorld.create()
  it.addHolders(2)
  const node = await it.start()
  const unplace = vi.spyOn(node.references, 'unplace')
  const path = tempDir()
  for (const [at, bytes] of files(100, 20_000).entries()) writeFileSync(join(path, `${at}`), bytes)
  const options = { recursive: true, policy: '2+1' }
  await collect(node.namespace.putPath({ path, dev: '', ino: '' }, '/', options))
  await node.placementSync.settled()
  expect(unplace.mock.calls.flatMap(([cids]) => cids)).toEqual([])
})

test('a local folder fills its bundles, even if the disks are idle', async () => {
  const { put } = await server()
  const extents = await put(files(12, 3e6))
  expect(extents.map(({ contents }) => contents)).toEqual([6, 6])
})

/** A node that holds one of the three slices of each photo. */
async function holder() {
  const it = await NamespaceWorld.create()
  it.addHolders(2)
  return { metadata: it.metadata, node: await it.start() }
}

test('the holder of a slice does not close a transaction that the commit has closed', async () => {
  const { metadata, node } = await holder()
  await putBytes(node, '/photo', randomBytes(3e6, 1), { policy: '2+1' })
  await node.placementSync.settled()
  expect(metadata.commands.at(-1)).toMatchObject({ type: 'put', closes: true })
})

test('a holder records the bundles of a slow import together, but ends public access at once', async () => {
  const { node } = await holder()
  await putBytes(node, '/open', randomBytes(10, 99), { policy: 'public' })
  const place = vi.spyOn(node.references, 'place')
  const turns = async () => {
    for (let n = 0; n < 200; n++) await new Promise(setImmediate)
  }
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  for (let n = 0; n < 20; n++) {
    await putBytes(node, `/${n}`, randomBytes(3e6, n + 1), { policy: '2+1' })
    for (let ms = 0; ms < 1200; ms += 100) {
      vi.advanceTimersByTime(100)
      await turns()
    }
  }
  expect(place.mock.calls.length).toBeLessThan(15)

  const wakeWithin = vi.spyOn(PacedWorker.prototype, 'wakeWithin')
  onTestFinished(() => wakeWithin.mockRestore())
  await node.namespace.remove('/open')
  const at = wakeWithin.mock.contexts.findIndex(({ serviceId }) => serviceId === 'placement-sync')
  expect(wakeWithin.mock.calls[at]).toEqual([100])
})

test('a few tiny files get full copies', async () => {
  const { put } = await server()
  expect(await put(files(20, 20_000))).toEqual([
    expect.not.objectContaining({ coding: expect.anything() }),
  ])
})

test.each(['is offline', 'fails', 'fails to sync'])(
  'if a disk %s, every file gets two copies',
  async (what) => {
    const { it, put } = await server()
    const { onStore } = it
    const failOn = async (peerId: string) => {
      if (peerId === 'm1') throw new DpsError('UNAVAILABLE', 'it has crashed')
    }
    if (what === 'is offline') it.others[1] = { ...it.others[1]!, isOnline: false }
    else if (what === 'fails')
      it.onStore = (...call) => failOn(call[0]).then(() => onStore(...call))
    else it.onSync = failOn
    const extents = await put([...files(8, 3e6), ...files(50, 20_000)])
    expect(extents.filter(({ coding }) => coding)).toEqual([])
  },
)

test('sparse files do not make an extent larger than its limit', async () => {
  const { put } = await server()
  const sparse = files(3, 1e6).map((bytes) => Buffer.concat([bytes], 30e6))
  const extents = await put([...sparse, ...files(4, 3e6)])
  expect(Math.max(...extents.map(({ sizeBytes }) => sizeBytes))).toBeLessThanOrEqual(EXTENT_BYTES)
})

test('a subfolder with another policy shares no extent with its neighbours', async () => {
  const { it, node } = await server()
  const path = join(tempDir(), 'a')
  const names = ['1', '2', 'own/1', 'own/2']
  mkdirSync(join(path, 'own'), { recursive: true })
  for (const [at, bytes] of files(4, 3e6).entries()) writeFileSync(join(path, names[at]!), bytes)
  await node.namespace.mkdir('/a/own', { parents: true })
  await it.metadata.execute({ type: 'applyPolicy', place: place('/a'), policy: '2+1' })
  await it.metadata.execute({ type: 'applyPolicy', place: place('/a/own'), policy: '3-copies' })
  await collect(node.namespace.putPath({ path, dev: '', ino: '' }, '/', { recursive: true }))
  const isCoded = async (name: string) => {
    const { cid } = await node.namespace.stat(`/a/${name}`)
    return extentWith(it.metadata.state, cid!.bytes)!.coding !== undefined
  }
  expect(await Promise.all(names.map(isCoded))).toEqual([true, true, false, false])
})

test('under min-copies, a photo can be put again while a disk is offline', async () => {
  const { it, node } = await server()
  const policy = { ...policyOf(it.metadata.state, '2+1'), minCopies: 2 }
  await it.metadata.execute({ type: 'setPolicy', name: 'strict', policy })
  const [photo] = files(1, 3e6)
  const cid = await putBytes(node, '/a', photo!, { policy: 'strict' })
  it.others[1] = { ...it.others[1]!, isOnline: false }
  expect(await putBytes(node, '/b', photo!, { policy: 'strict' })).toEqual(cid)
})
