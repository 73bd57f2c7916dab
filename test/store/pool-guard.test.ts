// @module-tag full
import fs, { cpSync, existsSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { basename, join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { xattr } from '../../src/fs-layout/index.js'
import { silentLog } from '../../src/observability/index.js'
import { DataDir } from '../../src/store/index.js'
import { canMountPool, mergerfsPool } from '../support/pool.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { OWNER, openDisks } from './disks-support.js'

describe.skipIf(!canMountPool())('the pool guard', () => {
  /** Opens a data directory that is on both disks of a pool. */
  async function openOnPool() {
    const { path, disks } = mergerfsPool({ extra: 'cache.files=auto-full' })
    for (const disk of disks) mkdirSync(join(disk.path, 'dps'))
    const root = join(path, 'dps')
    return { root, disks, dir: await DataDir.open(root, { create: true }) }
  }

  test('checks a folder in use without blocking calls', async () => {
    const { disks, dir } = await openOnPool()
    const getAttributeSync = vi.spyOn(xattr(), 'getAttributeSync')
    const statfsSync = vi.spyOn(fs, 'statfsSync')
    syncBuiltinESMExports()
    cleanUp(() => {
      vi.restoreAllMocks()
      syncBuiltinESMExports()
    })
    expect(await dir.pool!.problem()).toBeUndefined()
    disks[1].unmount()
    expect(await dir.pool!.problem()).toMatchObject({ code: 'UNAVAILABLE' })
    await dir.close()
    expect(statfsSync).not.toHaveBeenCalled()
    expect(getAttributeSync).not.toHaveBeenCalled()
  })

  test('tells a device to delete the record, which lets it start', async () => {
    const { root, disks, dir } = await openOnPool()
    await dir.close()
    disks[1].unmount()
    const open = () => DataDir.open(root, { create: false, isDevice: true })
    const record = join(root, 'dps-pool')
    await expect(open()).rejects.toMatchObject({
      hint: expect.stringContaining(`delete the folder ${record}`),
    })
    rmSync(record, { recursive: true })
    await (await open()).close()
  })

  test('gives a branch a new witness after a restore or rebalance has moved the old one', async () => {
    const { root, disks, dir } = await openOnPool()
    await dir.close()
    const [kept, emptied] = disks.map(({ path }) => join(path, 'dps', 'dps-pool'))
    cpSync(emptied!, kept!, { recursive: true })
    rmSync(emptied!, { recursive: true })
    const open = () => DataDir.open(root, { create: false })
    await (await open()).close()
    // Only a witness shows this loss, because the branch has no other file.
    renameSync(join(disks[1].path, 'dps'), join(disks[1].path, 'lost'))
    await expect(open()).rejects.toThrow('a disk in its pool')
  })

  test('opens a copy on a local disk after a crash during removal of its record', async () => {
    const { root, dir } = await openOnPool()
    await dir.close()
    const copy = join(tempDir(), 'dps')
    cpSync(root, copy, { recursive: true })
    const { rm } = fs.promises
    // A recursive removal deletes the files in any order.
    const crash = vi.spyOn(fs.promises, 'rm').mockImplementation(async (path, options) => {
      if (basename(String(path)) !== 'dps-pool') return await rm(path, options)
      await rm(join(String(path), readdirSync(path).find((name) => name.endsWith('.witness'))!))
    })
    const restore = () => {
      crash.mockRestore()
      syncBuiltinESMExports()
    }
    syncBuiltinESMExports()
    cleanUp(restore)
    const open = () => DataDir.open(copy, { create: false })
    await (await open()).close()
    expect(existsSync(join(copy, 'dps-pool'))).toBe(true)
    restore()
    await (await open()).close()
    expect(existsSync(join(copy, 'dps-pool'))).toBe(false)
  })

  test('does not accept the loss of a disk that drops out after startup', async () => {
    const pool = mergerfsPool({ extra: 'cache.files=auto-full' })
    for (const disk of pool.disks) mkdirSync(join(disk.path, 'dps'))
    const warn = vi.fn()
    const log = Object.assign(Object.create(silentLog), { warn })
    const disks = await openDisks(tempDir(), undefined, { acceptsLoss: true, checkMs: 20 }, log)
    await disks.add(join(pool.path, 'dps'), OWNER)
    disks.watch(async () => {})
    pool.disks[1].unmount()
    const warnings = () => JSON.stringify(warn.mock.calls)
    await eventually('another attempt to open it', () => warnings().includes('part of'))
    expect(warnings()).not.toContain('accepted')
  })
})
