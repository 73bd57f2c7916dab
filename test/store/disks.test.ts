// @module-tag slow
import { mkdir, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { digestHex } from '../../src/content/index.js'
import { DataDir, type Disks, relistDisks } from '../../src/store/index.js'
import { all, chunkStoreSuite, each, randomChunk } from '../support/chunk-store-suite.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { OWNER, openDisks } from './disks-support.js'
import { damageOnDisk, openStore } from './level-support.js'

/** A node with its own disk and additional disks. */
async function several(
  count: number,
  runBytes?: number,
): Promise<{ disks: Disks; root: string; folders: string[] }> {
  const root = tempDir()
  const disks = await openDisks(root, runBytes)
  const folders = Array.from({ length: count - 1 }, () => tempDir())
  for (const folder of folders) await disks.add(folder, OWNER)
  return { disks, root, folders: [join(root, 'disk'), ...folders] }
}

chunkStoreSuite('two disks', async () => {
  const { root, folders, disks } = await several(2, 2 ** 26)
  let open = disks
  const store = new Proxy({} as Disks['chunks'], {
    get: (_, name) => {
      const value = Reflect.get(open.chunks, name, open.chunks)
      return typeof value === 'function' ? value.bind(open.chunks) : value
    },
  })
  const damage = async (digest: Uint8Array) => {
    const [info] = await store.info([digest])
    await open.stop()
    const tries = await Promise.allSettled(
      folders.map((folder) => damageOnDisk(folder, digest, info!.sequence)),
    )
    expect(tries.filter(({ status }) => status === 'fulfilled')).toHaveLength(1)
    open = await openDisks(root)
  }
  return { store, damage, close: () => open.stop() }
})

test('disks: chunks are spread by free space, and each one is on one disk', async () => {
  const { disks } = await several(3)
  const chunks = Array.from({ length: 80 }, () => randomChunk(10_000))
  for (const chunk of chunks) await disks.chunks.put([chunk])
  await disks.chunks.barrier()
  expect((await disks.chunks.stats()).chunks).toBe(80)
  expect(await all(disks.chunks.list())).toHaveLength(80)
  await eventually('several disks are used', async () => {
    return (await disks.list()).filter(({ usedBytes }) => usedBytes > 50_000).length > 1
  })
})

test('disks: a disk is known by its identity, in the folder of another one or in a new one', async () => {
  const { disks, folders, root } = await several(4, 1)
  const [, a, b, c] = folders as [string, string, string, string]
  const chunks = Array.from({ length: 60 }, () => randomChunk(10_000))
  for (const chunk of chunks) await disks.chunks.put([chunk])
  await disks.stop()
  const away = join(tempDir(), 'away')
  for (const [from, to] of [
    [a, away],
    [b, a],
    [c, b],
  ] as const)
    await rename(from, to)
  const again = await openDisks(root)
  const states = async () => (await again.list()).slice(1).map(({ path, state }) => [path, state])
  expect(await states()).toEqual([
    [c, 'missing'],
    [a, 'ok'],
    [b, 'ok'],
  ])
  expect(await again.reattach(away)).toMatchObject({ path: away, state: 'ok' })
  expect(await again.chunks.has(chunks.map(({ digest }) => digest))).not.toContain(false)
})

test('disks: one that is absent during a restore is taken back when it returns', async () => {
  const { disks, folders, root } = await several(2, 1)
  const chunks = Array.from({ length: 40 }, () => randomChunk(10_000))
  for (const chunk of chunks) await disks.chunks.put([chunk])
  await disks.stop()
  const away = join(tempDir(), 'away')
  await rename(folders[1]!, away)
  await relistDisks(DataDir.pathsOf(root), [])
  const again = await openDisks(root)
  expect(await again.list()).toHaveLength(1)
  await again.reattach(away, { adopts: true })
  expect(await again.chunks.has(chunks.map(({ digest }) => digest))).not.toContain(false)
})

test('disks: a wiped disk is reported once, nothing is written to its folder, and the node continues', async () => {
  const { disks, folders, root } = await several(2)
  const [, folder] = folders as [string, string]
  const chunks = Array.from({ length: 40 }, () => randomChunk(10_000))
  for (const chunk of chunks) await disks.chunks.put([chunk])
  await disks.chunks.barrier()
  let reports = 0
  disks.watch(async () => void reports++)

  const aside = tempDir()
  for (const name of await readdir(folder)) await rename(join(folder, name), join(aside, name))
  await eventually('the loss is reported', () => reports === 1)
  expect(await disks.list()).toMatchObject([{ state: 'ok' }, { state: 'missing' }])
  expect(disks.facts()).toMatchObject([{ code: 'disk-missing' }])

  const lost = (await disks.chunks.has(chunks.map(({ digest }) => digest))).indexOf(false)
  expect(lost, 'chunks were on both disks').toBeGreaterThanOrEqual(0)
  await disks.chunks.put([chunks[lost]!])
  await disks.chunks.barrier()
  expect(await disks.chunks.get(chunks[lost]!.digest)).toBeDefined()
  expect(await readdir(folder)).toEqual([])

  await disks.stop()
  const again = await openDisks(root)
  expect(await again.list()).toMatchObject([{ state: 'ok' }, { state: 'missing' }])
  again.watch(async () => void reports++)
  for (const name of await readdir(aside)) await rename(join(aside, name), join(folder, name))
  await eventually('the disk is back', async () => (await again.list())[1]!.state === 'ok')
  expect(await again.chunks.has(chunks.map(({ digest }) => digest))).not.toContain(false)
  expect(reports).toBe(1)
})

test('disks: a disk that has just disappeared blocks neither puts nor disk listing', async () => {
  const { disks, folders } = await several(2)
  await rm(folders[1]!, { recursive: true })
  expect(await disks.list()).toMatchObject([{ state: 'ok' }, { state: 'failing' }])
  const chunks = Array.from({ length: 20 }, () => randomChunk(10_000))
  for (const chunk of chunks) await disks.chunks.put([chunk])
  await disks.chunks.barrier()
  for (const { digest } of chunks) expect(await disks.chunks.get(digest)).toBeDefined()
  expect((await disks.chunks.stats()).capacityBytes).toBeGreaterThan(0)
})

test("disks: a data directory's wiped disk is recreated", async () => {
  const { disks, folders } = await several(1)
  let reports = 0
  disks.watch(async () => void reports++)
  const chunk = randomChunk()
  await disks.chunks.put([chunk])
  await rm(folders[0]!, { recursive: true })
  await eventually('the loss is reported', () => reports === 1)
  expect(await disks.chunks.has([chunk.digest])).toEqual([false])
  await disks.chunks.put([chunk])
  await disks.chunks.barrier()
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
})

test('disks: retire moves everything, and leaves an empty folder', async () => {
  const { disks, folders, root } = await several(2)
  const chunks = Array.from({ length: 40 }, () => randomChunk(10_000))
  for (const chunk of chunks) await disks.chunks.put([chunk])
  const lease = chunks.slice(0, 3).map(({ digest }) => digest)
  await disks.chunks.collect(each(lease), { isGarbage: () => true })
  for (const folder of folders) {
    const events = await all(disks.retire(folder))
    expect(events.at(-1)).toMatchObject({ path: folder, isEmpty: true })
    expect(await readdir(folder)).toEqual([])
    const [left] = folders.filter((each) => each !== folder)
    const found = (await all(disks.chunks.list())).map(({ digest }) => digestHex(digest))
    expect(found).toEqual(
      chunks
        .slice(3)
        .map(({ digest }) => digestHex(digest))
        .sort(),
    )
    expect(await disks.list()).toMatchObject([{ path: left }])
    await expect(all(disks.retire(left!))).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    await disks.add(folder, OWNER)
  }
  await disks.stop()
  const again = await openDisks(root)
  expect((await again.chunks.stats()).chunks).toBe(37)
})

test('disks: an interrupted retire needs free space only for the remainder', async () => {
  const { disks, folders } = await several(1)
  await disks.chunks.put(Array.from({ length: 12 }, () => randomChunk(2 ** 20)))
  await expect(all(disks.retire(folders[0]!))).rejects.toThrow('this node has no other disk')
  await disks.add(tempDir(), { ...OWNER, capacityBytes: 16 * 2 ** 20 })
  for await (const _ of disks.retire(folders[0]!)) break
  await disks.chunks.barrier()
  await eventually(
    'the copies count',
    async () => (await disks.list())[1]!.leftBytes < 12 * 2 ** 20,
  )
  expect(await disks.spaceShortfallBytes(folders[0]!)).toBe(0)
  await all(disks.retire(folders[0]!))
  expect((await disks.chunks.stats()).chunks).toBe(12)
})

test('disks: a node stopped while retiring a disk uses that disk again', async () => {
  const { disks, folders, root } = await several(2)
  await disks.retire(folders[1]!).next()
  expect(await disks.list()).toMatchObject([{ state: 'ok' }, { state: 'retiring' }])
  await disks.stop()
  expect(await (await openDisks(root)).list()).toMatchObject([{ state: 'ok' }, { state: 'ok' }])
})

test('disks: the loss of a missing disk is reported when it is retired', async () => {
  const { disks, folders, root } = await several(2)
  await disks.stop()
  for (const name of ['disk.json', 'disk.json.copy']) await rm(join(folders[1]!, name))
  const again = await openDisks(root)
  let reports = 0
  again.watch(async () => void reports++)
  expect(again.areLossesReported).toBe(false)
  expect(await all(again.retire(folders[1]!))).toMatchObject([{ isEmpty: true }])
  expect(again.areLossesReported).toBe(true)
  expect(reports).toBe(1)
  expect(await again.list()).toHaveLength(1)
})

/**
 * Puts so many MiB without a barrier, takes the folder of the chunks away, and puts more until the
 * store fails.
 */
async function storeThatFailed(sizeMib: number) {
  const path = tempDir()
  const store = await openStore(path)
  cleanUp(() => store.stop())
  const chunks = Array.from({ length: sizeMib }, () => randomChunk(2 ** 20))
  await store.put(chunks)
  // LevelDB notices it when it begins the next file.
  await rename(join(path, 'chunks'), join(tempDir(), 'aside'))
  const fill = async () => {
    for (;;) {
      const chunk = randomChunk(2 ** 20)
      await store.put([chunk])
      chunks.push(chunk)
    }
  }
  await expect(fill()).rejects.toThrow()
  return { store, chunks }
}

test.each([1, 100])(
  'disks: a disk that lost acknowledged chunks is unhealthy until they are stored again (%i MiB)',
  async (sizeMib) => {
    const { store, chunks } = await storeThatFailed(sizeMib)
    await eventually('the loss is known', () => /were lost/.test(store.problem()?.message ?? ''))
    await expect(store.barrier()).rejects.toThrow('were lost')
    for (const chunk of chunks) await store.put([chunk])
    await store.barrier()
    expect(store.problem()).toBeUndefined()
    for (const { digest, bytes } of chunks) {
      expect(Buffer.compare((await store.get(digest))!.bytes, bytes)).toBe(0)
    }
  },
)

test('disks: no chunk goes to a disk that could not be listed', async () => {
  const { disks, root } = await several(1)
  await mkdir(DataDir.pathsOf(root).disks)
  await expect(disks.add(tempDir(), OWNER)).rejects.toThrow()
  expect(await disks.list()).toHaveLength(1)
  for (let i = 0; i < 20; i++) await disks.chunks.put([randomChunk(10_000)])
  await disks.stop()
  await rm(DataDir.pathsOf(root).disks, { recursive: true })
  expect((await (await openDisks(root)).chunks.stats()).chunks).toBe(20)
})

test("disks: only an empty folder or one of the node's own disks can be added", async () => {
  const { disks, folders } = await several(2)
  const other = tempDir()
  await expect(disks.add(folders[1]!, OWNER)).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })
  await expect(disks.add(join(other, 'none'), OWNER)).rejects.toMatchObject({ code: 'NOT_FOUND' })
  await mkdir(join(other, 'photos'))
  await expect(disks.add(other, OWNER)).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  await expect(disks.add(tempDir(), { peerId: 'p1' })).rejects.toThrow('on the same disk')
  const { disks: stranger } = await several(1)
  await expect(stranger.add(folders[1]!, { ...OWNER, peerId: 'p2' })).rejects.toThrow(
    'disk that belongs to another node',
  )
})
