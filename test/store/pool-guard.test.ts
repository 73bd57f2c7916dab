import { mkdirSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { xattr } from '../../src/filesystem/index.js'
import { DataDir } from '../../src/store/index.js'
import { canMountPool, mergerfsPool } from '../support/pool.js'

vi.mock('node:fs', async (original) => {
  const fs = await original<typeof import('node:fs')>()
  return { ...fs, statfsSync: vi.fn(fs.statfsSync) }
})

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
    vi.mocked(statfsSync).mockClear()
    expect(await dir.pool!.problem()).toBeUndefined()
    disks[1].unmount()
    expect(await dir.pool!.problem()).toMatchObject({ code: 'UNAVAILABLE' })
    await dir.close()
    expect(statfsSync).not.toHaveBeenCalled()
    expect(getAttributeSync).not.toHaveBeenCalled()
  })
})
