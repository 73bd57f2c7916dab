/**
 * File systems with missing features or figures, as stand-ins. `integration/file-systems.test.ts`
 * mounts real ones.
 */
import fs, { mkdir, readdir, writeFile } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, type MockInstance, test, vi } from 'vitest'
import { levelError } from '../../src/leveldb/index.js'
import { loadIdentity } from '../../src/network/index.js'
import { DataDir, PROBE_FOLDER, probeFileSystem } from '../../src/store/index.js'
import { randomChunk } from '../support/chunk-store-suite.js'
import { listedBy } from '../support/problems.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { OWNER, openDisks } from './disks-support.js'

function untilTestEnds(spy: MockInstance): void {
  syncBuiltinESMExports()
  cleanUp(() => {
    spy.mockRestore()
    syncBuiltinESMExports()
  })
}

const failLevel = (detail: string) =>
  untilTestEnds(
    vi.spyOn(Level.prototype, 'put').mockRejectedValue(new Error(`IO error: ${detail}`)),
  )

const failCall = (name: 'link' | 'chmod', code: string) =>
  untilTestEnds(vi.spyOn(fs, name).mockRejectedValue(Object.assign(new Error(code), { code })))

test.each([
  ['/db/000005.ldb: No such device', 'mmap'],
  ['/db/000005.ldb: Invalid argument', 'mmap'],
  ['lock /db/LOCK: No locks available', 'file locks'],
  ['/db/000002.dbtmp: Operation not permitted', 'renaming'],
  ['/db: Invalid argument', 'fsync'],
])(
  'after "%s", no data directory is created, and the error mentions %s',
  async (detail, feature) => {
    const path = tempDir()
    failLevel(detail)
    await expect(DataDir.open(path, { create: true })).rejects.toMatchObject({
      code: 'FAILED_PRECONDITION',
      message: expect.stringContaining(feature),
      hint: expect.stringContaining('another file system'),
    })
    expect(await readdir(path)).toEqual([])
  },
)

test.each(['No space left on device', 'Read-only file system', 'Input/output error'])(
  'the probe does not mistake "%s" for a missing feature',
  async (text) => {
    failLevel(`/db/000005.ldb: ${text}`)
    expect(await probeFileSystem(tempDir())).toEqual({ exposure: undefined })
  },
)

test('an unprobed database also reports missing mmap support, and is not treated as corrupt', () => {
  expect(levelError(new Error('IO error: /db/000005.ldb: No such device'), '/db')).toMatchObject({
    code: 'UNAVAILABLE',
    hint: expect.stringContaining('cache.files'),
  })
})

test('leftovers from a crashed probe block neither init nor disk add, and are removed', async () => {
  const [root, disk] = [tempDir(), tempDir()]
  for (const folder of [root, disk]) {
    await mkdir(join(folder, PROBE_FOLDER, 'db'), { recursive: true })
    await writeFile(join(folder, PROBE_FOLDER, 'db', 'CURRENT'), 'torn')
  }
  await (await DataDir.open(root, { create: true })).close()
  await (await openDisks(root)).add(disk, OWNER)
  for (const folder of [root, disk]) expect(await readdir(folder)).not.toContain(PROBE_FOLDER)
})

test('a data directory and its key are created without hard links or chmod', async () => {
  failCall('link', 'EPERM')
  failCall('chmod', 'EPERM')
  const dir = await DataDir.open(tempDir(), { create: true })
  cleanUp(() => dir.close())
  const { peerId } = await loadIdentity(dir.paths.identity)
  expect(await loadIdentity(dir.paths.identity)).toMatchObject({ peerId })
})

test.skipIf(process.platform === 'win32')(
  'on a file system without permissions, an existing data directory opens but no new one is created',
  async () => {
    const [existing, fresh] = [tempDir(), tempDir()]
    await (await DataDir.open(existing, { create: true })).close()
    const { chmod } = fs
    untilTestEnds(vi.spyOn(fs, 'chmod').mockImplementation((path) => chmod(path, 0o777)))
    await expect(DataDir.open(fresh, { create: true })).rejects.toThrow('could read the keys')
    expect(await readdir(fresh)).toEqual([])
    const dir = await DataDir.open(existing, { create: true })
    cleanUp(() => dir.close())
    expect(dir.exposure).toBeDefined()
  },
)

test.skipIf(process.platform === 'win32')(
  "a data directory that can't be made private because another user owns it causes a warning",
  async () => {
    const root = tempDir()
    await fs.chmod(root, 0o777)
    failCall('chmod', 'EPERM')
    const dir = await DataDir.open(root, { create: true })
    cleanUp(() => dir.close())
    expect(dir.exposure?.hint).toContain('chown')
  },
)

test.skipIf(process.platform === 'win32')(
  'a key that stays readable is rejected unless its file system has no permissions, and is never reported as fixed',
  async () => {
    const path = join(tempDir(), 'identity.key')
    await loadIdentity(path)
    await fs.chmod(path, 0o644)
    failCall('chmod', 'EPERM')
    await expect(loadIdentity(path)).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
    expect(await loadIdentity(path, { mayStayOpen: true })).toMatchObject({
      wasOpenToOthers: false,
    })
  },
)

test('a disk of unknown size is reported, and stores files once a capacity is set', async () => {
  const statfs = async (_: unknown, options?: { bigint: boolean }) => {
    const number = options?.bigint ? BigInt : Number
    return { type: number(0), bsize: number(4096), blocks: number(0), bavail: number(0) }
  }
  untilTestEnds(vi.spyOn(fs, 'statfs').mockImplementation(statfs as never))
  const disks = await openDisks(tempDir())
  expect(listedBy(disks)).toMatchObject([{ hint: expect.stringContaining('store.capacity') }])
  expect(disks.unknownSize()).toBeDefined()
  await expect(disks.chunks.put([randomChunk(1000)])).rejects.toMatchObject({ reason: 'DISK_FULL' })

  const folder = tempDir()
  await disks.add(folder, { ...OWNER, capacityBytes: 10_000_000 })
  await disks.chunks.put([randomChunk(1000)])
  expect(await disks.list()).toMatchObject([
    { freeBytes: 0, leftBytes: 0, capacityBytes: 0 },
    { state: 'ok', capacityBytes: 10_000_000 },
  ])
  expect(listedBy(disks)).toHaveLength(1)
  expect(disks.unknownSize()).toBeUndefined()
})
