// @module-tag full
import fs, { mkdirSync, rmSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { xattr } from '../../src/filesystem/index.js'
import { silentLog } from '../../src/observability/index.js'
import { DataDir } from '../../src/store/index.js'
import { canMountPool, mergerfsPool } from '../support/pool.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { OWNER, openDisks } from './disks-support.js'

describe.skipIf(!canMountPool())('the guard of a pool', () => {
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

  test('does not accept the loss of a disk that drops out after the start', async () => {
    const pool = mergerfsPool({ extra: 'cache.files=auto-full' })
    for (const disk of pool.disks) mkdirSync(join(disk.path, 'dps'))
    const warn = vi.fn()
    const log = Object.assign(Object.create(silentLog), { warn })
    const disks = await openDisks(tempDir(), undefined, { acceptsLoss: true, checkMs: 20 }, log)
    await disks.add(join(pool.path, 'dps'), OWNER)
    disks.watch(async () => {})
    pool.disks[1].unmount()
    const warnings = () => JSON.stringify(warn.mock.calls)
    await eventually('another attempt to open it', () => warnings().includes('a part of'))
    expect(warnings()).not.toContain('accepted')
  })
})
