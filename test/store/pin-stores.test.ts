// @module-tag slow
import { mkdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { DpsError, systemRandom } from '../../src/base/index.js'
import { cidOf } from '../../src/content/index.js'
import { Verifier, type VerifierComponents } from '../../src/healing/checks/verifier.js'
import { WRITABLE_LEVEL } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { type CapacityInput, withPins } from '../../src/protected-disks/capacity.js'
import { markFolder } from '../../src/protected-disks/disk-folder.js'
import {
  type PinDisk,
  PinStores,
  type PinStoresComponents,
  spaceForDrive,
} from '../../src/protected-disks/pin-stores.js'
import { Salvage } from '../../src/recovery/salvage.js'
import type { ChunkCollectOptions } from '../../src/store/chunks/chunk-store.js'
import { DataDir, type DiskGroup, type Disks, relistDisks } from '../../src/store/index.js'
import { JoinedChunkStore, type JoinedDisk } from '../../src/store/multi-disk/joined-chunk-store.js'
import { all, randomChunk } from '../support/chunk-store-suite.js'
import { MIB } from '../support/data.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { OWNER, openDisks } from './disks-support.js'

/** A host with two pin stores. */
async function host(groups: DiskGroup[] = ['pins']) {
  const root = tempDir()
  const disks = await openDisks(root)
  const paths = [join(tempDir(), 'pins'), join(tempDir(), 'pins')] as const
  disks.chunks.groupsForPins = async () => groups
  for (const [i, path] of paths.entries())
    await disks.openPinStore(`member${i}`, path, { creates: true })
  return { root, disks, store: disks.chunks, paths }
}

async function pinSome({ chunks: store }: Disks) {
  const chunks = Array.from({ length: 40 }, () => randomChunk(10_000))
  for (const chunk of chunks) await store.pins.put([chunk])
  await store.pins.barrier()
  return chunks.map(({ digest }) => digest)
}

test("pin stores: their chunks can be read, but are not the node's copies", async () => {
  const { store, disks } = await host()
  const [chunk, manifest] = [randomChunk(), { ...randomChunk(), kind: 'manifest' as const }]
  const digests = [chunk.digest, manifest.digest]
  await store.pins.put([chunk, manifest])
  expect(await store.has(digests)).toEqual([true, true])
  expect(await store.copies.has(digests)).toEqual([false, true])
  expect(await store.copies.get(chunk.digest)).toBeDefined()
  expect(await store.put([chunk])).toEqual([{ stored: true }])
  expect(await store.copies.has(digests)).toEqual([true, true])
  expect(await disks.list()).toHaveLength(1)
})

test.each([
  { groups: ['pins'], fallsBack: false },
  { groups: ['pins', 'own'], fallsBack: true },
] as const)('pin stores: full ones fall back to $groups', async ({ groups, fallsBack }) => {
  const { store, disks } = await host([...groups])
  disks.spaceBeside = () => ({ keptBytes: 2 ** 50, capacityBytes: 0 })
  expect((await store.pins.stats()).leftBytes > 0).toBe(fallsBack)
  expect((await store.stats()).leftBytes).toBeGreaterThan(0)
  const put = store.pins.put([randomChunk()])
  if (fallsBack) await put
  else await expect(put).rejects.toThrow(/the disk holding \S+pins is full/)
})

test("pin stores: a pin's chunk repairs the node's corrupt copy, instead of hiding it", async () => {
  const { store, disks } = await host()
  const chunk = randomChunk()
  await store.pins.put([chunk])
  await store.put([chunk])
  await store.pins.barrier()
  await disks.checked()[0]!.store!.quarantine(chunk.digest, 'a bad sector')
  expect(await store.copies.has([chunk.digest])).toEqual([false])
  expect(await all(store.corruptChunks())).toEqual([])
  expect(await store.copies.has([chunk.digest])).toEqual([true])
})

test('pin stores: verify finds a placed chunk that only they have, and repairs it from there', async () => {
  const { store } = await host()
  const [placed, pinned] = [randomChunk(), randomChunk()]
  await store.pins.put([placed, pinned])
  const roots = [
    { cid: cidOf('chunk', placed.digest), reason: 'placed', name: '', isPublic: false },
    { cid: cidOf('chunk', pinned.digest), reason: 'pinned', name: '', isPublic: false },
  ]
  const references = {
    keptRoots: () => roots,
    keptAmong: async () => roots,
    settle: async () => {},
    areReferenced: async (digests: unknown[]) => digests.map(() => true),
  }
  const refetch = () => Promise.reject(new Error('no peer has it'))
  const verifier = new Verifier({
    store,
    copies: store.copies,
    references,
    refetch,
  } as unknown as VerifierComponents)
  const found = async (repair: boolean) =>
    (await all(verifier.verify({ repair }))).filter(({ type }) => type === 'damaged')
  expect(await found(false)).toMatchObject([{ repaired: false }])
  expect(await found(true)).toMatchObject([{ repaired: true }])
  expect(await store.copies.has([placed.digest, pinned.digest])).toEqual([true, false])
})

test("pin stores: their loss fails the pins that were being written, but not the drive's writes", async () => {
  const { store, disks } = await host()
  await store.pins.put([randomChunk()])
  for (const member of ['member0', 'member1']) await disks.forgetPinStore(member)
  await store.put([randomChunk()])
  await store.barrier()
  await expect(store.pins.barrier()).rejects.toThrow('none of the protected disks')
})

test('pin stores: a move deletes only what it has copied', async () => {
  const { store, disks } = await host()
  const chunks = [randomChunk(), randomChunk()]
  const digests = chunks.map(({ digest }) => digest)
  await store.put(chunks)
  await store.barrier()
  expect(await store.moveToPinStores(digests.slice(0, 1), {})).toBe(1000)
  disks.spaceBeside = () => ({ keptBytes: 2 ** 50, capacityBytes: 0 })
  await expect(store.moveToPinStores(digests, {})).rejects.toThrow(/is full/)
  expect(await store.copies.has(digests)).toEqual([false, true])
  expect(await store.has(digests)).toEqual([true, true])
})

test('pin stores: a retired one moves to the others, and not to the system disk', async () => {
  const { store, disks, paths } = await host()
  const digests = await pinSome(disks)
  await all(disks.retire(paths[0]))
  expect(await store.has(digests)).not.toContain(false)
  expect(await store.copies.has(digests)).not.toContain(true)
})

test.each(['do not fit', 'are unreadable'])(
  'pin stores: a retirement reports pins that %s, and keeps them',
  async (fault) => {
    const { store, disks } = await host()
    const digests = await pinSome(disks)
    const components = { disks, log: silentLog, protectedDisks: () => [] }
    const pins = new PinStores(components as unknown as PinStoresComponents, {
      peerId: OWNER.peerId,
      isOffline: false,
    })
    store.groupsForPins = async () => ['pins']
    const [holder] = await store.disksOf(digests)
    const index = disks.checked().findIndex((each) => each.store === holder) - 1
    if (fault === 'do not fit') disks.spaceBeside = () => ({ keptBytes: 2 ** 50, capacityBytes: 0 })
    else {
      const get = holder!.get.bind(holder)
      holder!.get = async (digest) =>
        Buffer.compare(digest, digests[0]!) ? get(digest) : undefined
    }
    await expect(all(pins.empty(`member${index}`, {}))).rejects.toMatchObject({
      reason: 'PINS_NOT_MOVED',
    })
    expect(await store.has(digests)).not.toContain(false)
  },
)

test('pin stores: the capacity after a retirement leaves out the moved pins', () => {
  const disks = [300, 100].map((freeBytes) => ({ path: '', totalBytes: 500, freeBytes }))
  const totalsWith = (bytes: number) =>
    withPins({ disks } as unknown as CapacityInput, bytes).disks.map(({ totalBytes }) => totalBytes)
  expect([totalsWith(0), totalsWith(200), totalsWith(9000)]).toEqual([
    [500, 500],
    [350, 450],
    [200, 400],
  ])
})

/** A host with a pin store whose calls never return, and which counts as hung from the first one. */
async function hostWithHungStore() {
  const disks = await openDisks(tempDir())
  const store = new JoinedChunkStore({ next: 1 }, systemRandom)
  store.add({ store: disks.checked()[0]!.store as JoinedDisk['store'], takesNew: true })
  const chunk = randomChunk()
  await store.put([chunk])
  await store.barrier()
  const hang = vi.fn((..._: unknown[]) => new Promise(() => {}))
  const listing = () => ({ [Symbol.asyncIterator]: () => ({ next: hang, return: hang }) })
  const calls = { collect: hang, reclaim: hang, recount: hang, quarantine: hang, has: hang }
  const listings = { list: listing, listStored: listing, corruptChunks: listing }
  const problem = () =>
    hang.mock.calls.length > 0 ? new DpsError('UNAVAILABLE', 'not responding') : undefined
  store.add({
    store: { ...calls, ...listings, problem } as unknown as JoinedDisk['store'],
    takesNew: true,
    ofPins: { hangAfterMs: 30, problem, probe: async () => {} },
  })
  return { store, digest: chunk.digest, hang }
}

test('pin stores: a hung one is skipped by garbage collection, and deletes nothing when it wakes', async () => {
  const { store, digest, hang } = await hostWithHungStore()
  const info = { digest, kind: 'chunk', sizeBytes: 1000, sequence: 1 } as const
  const onSkippedDisk = vi.fn()
  async function* candidates() {
    yield digest
  }
  const freed = await store.collect(candidates(), { isGarbage: () => true, onSkippedDisk })
  expect(freed.chunks).toBe(1)
  expect(onSkippedDisk).toHaveBeenCalled()
  expect((hang.mock.calls[0]![1] as ChunkCollectOptions).isGarbage(info)).toBe(false)
})

test.each<[string, (store: JoinedChunkStore, digest: Uint8Array) => Promise<unknown>]>([
  ['reclaim', (store) => store.reclaim()],
  ['recount', (store) => store.recount({ pace: async () => {} })],
  ['quarantine', (store, digest) => store.quarantine(digest, 'a bad sector')],
  ['list', (store) => all(store.list())],
  ['listStored', (store) => all(store.listStored({ from: 0, to: 2 ** 40 }))],
  ['corruptChunks', (store) => all(store.corruptChunks())],
])('pin stores: a hung one does not hold up %s', async (_, call) => {
  const { store, digest, hang } = await hostWithHungStore()
  await call(store, digest)
  expect(hang).toHaveBeenCalled()
})

test("pin stores: a missing one is not the node's problem, and is taken back elsewhere", async () => {
  const { root, disks: before, paths } = await host()
  const digests = await pinSome(before)
  const { version } = before
  await before.stop()
  const moved = join(tempDir(), 'pins')
  await rename(paths[0], moved)
  const disks = await openDisks(root)
  expect([disks.facts(), disks.areLossesReported, disks.areReadable]).toEqual([[], true, false])
  expect(disks.version).not.toBe(version)
  await disks.openPinStore('member0', moved, { creates: false })
  expect(await disks.chunks.has(digests)).not.toContain(false)
  expect(disks.version).toBe(version)
})

test('pin stores: a restore never takes one for an ordinary disk', async () => {
  const { root, disks: before, paths } = await host()
  const digests = await pinSome(before)
  await before.stop()
  for (const name of ['disks.json', 'disks.json.copy']) await rm(join(root, name))
  await relistDisks(DataDir.pathsOf(root), paths.slice(0, 1))
  const disks = await openDisks(root)
  expect(await disks.reattach(paths[1], { adopts: true })).toBeUndefined()
  await disks.openPinStore('member1', paths[1], { creates: false })
  expect(await disks.list()).toHaveLength(1)
  expect(await disks.chunks.has(digests)).not.toContain(false)
})

test('pin stores: a salvage asks for the missing disks of the drive, but not for them', async () => {
  const { root, disks } = await host()
  const added = tempDir()
  await disks.add(added, OWNER)
  await disks.stop()
  await mkdir(DataDir.pathsOf(root).raft)
  // Without metadata it fails, and lists its problems.
  const error = await Salvage.open({ directories: [root], scratch: tempDir() }).catch(String)
  expect(String(error).match(/(?<=also used the disk )[^;]+/g)).toEqual([added])
})

test('pin stores: one that was emptied while open stops answering for its chunks', async () => {
  const { store, disks, paths } = await host()
  const digests = await pinSome(disks)
  for (const [i, path] of paths.entries()) {
    await rm(path, { recursive: true })
    await disks.openPinStore(`member${i}`, path, { creates: true })
  }
  expect(await store.has(digests)).not.toContain(true)
  await pinSome(disks)
})

test('pin stores: an emptied one is replaced without waiting for the next pin', async () => {
  const [disks, folder] = [await openDisks(tempDir()), tempDir()]
  await markFolder(folder, OWNER.peerId)
  await disks.openPinStore('member', join(folder, 'pins'), { creates: true })
  const [before] = disks.pinStores()
  const components = {
    disks,
    log: silentLog,
    protectedDisks: () => [{ peerId: 'member', path: folder, state: 'ok', usedBytes: 0 }],
    // Every record of this state is the feature level 4.
    state: async () => ({ get: () => ({ record: () => 4 }) }),
    onMembersChange: () => () => {},
  }
  const { worker } = new PinStores(components as unknown as PinStoresComponents, {
    peerId: OWNER.peerId,
    isOffline: false,
  })
  const open = vi.spyOn(disks, 'openPinStore')
  worker.start()
  cleanUp(() => worker.stop())
  await eventually(
    'the first pass has ended',
    () => open.mock.settledResults[0]?.type === 'fulfilled',
  )
  await rm(before!.path, { recursive: true })
  disks.watch(async () => {})
  await eventually('the store is replaced', () =>
    disks.pinStores().some(({ id, isOpen }) => isOpen && id !== before!.id),
  )
})

test('pin stores: none is created while an older version can still open the node', async () => {
  const [disks, folder] = [await openDisks(tempDir()), tempDir()]
  await markFolder(folder, OWNER.peerId)
  let level = WRITABLE_LEVEL - 1
  const components = {
    disks,
    log: silentLog,
    protectedDisks: () => [{ peerId: 'member', path: folder, state: 'ok', usedBytes: 0 }],
    // Every record of this state is the feature level.
    state: async () => ({ get: () => ({ record: () => level }) }),
  }
  new PinStores(components as unknown as PinStoresComponents, {
    peerId: OWNER.peerId,
    isOffline: false,
  })
  await pinSome(disks)
  expect(disks.pinStores()).toEqual([])
  level = WRITABLE_LEVEL
  await pinSome(disks)
  expect(disks.pinStores()).toMatchObject([{ member: 'member' }])
})

test('pin stores: the drive keeps its headroom, and the space to repair the fullest other disk', () => {
  const disks = [100, 300, 600, 0].map((usedMib, i): PinDisk => {
    const space = { usedBytes: usedMib * MIB, totalBytes: 1000 * MIB, limitBytes: 0 }
    return { peerId: `${i}`, path: '', state: 'ok', ...space }
  })
  expect(spaceForDrive(disks, '0', 5000 * MIB)).toEqual({ keptBytes: 700 * MIB, capacityBytes: 0 })
  expect(spaceForDrive(disks.slice(0, 2), '0', 5000 * MIB).keptBytes).toBe(500 * MIB)
  const drained = { ...disks[2]!, state: 'drained' as const }
  expect(spaceForDrive([...disks.slice(0, 2), drained], '0', 5000 * MIB).keptBytes).toBe(500 * MIB)
  disks[0]!.limitBytes = 5000 * MIB
  expect(spaceForDrive(disks, '0', 5000 * MIB).capacityBytes).toBe(4200 * MIB)
})
