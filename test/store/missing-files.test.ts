import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { LevelStateStore } from '../../src/metadata/state-machine/index.js'
import { DATA_DIRECTORY, missingFiles } from '../../src/store/data-dir/missing-files.js'
import { cleanUp, tempDir } from '../support/temp.js'

/** Creates a data directory with one database, whose MANIFEST names a log. */
async function dataDirectory() {
  const root = tempDir()
  writeFileSync(join(root, 'version.json'), '')
  const store = new LevelStateStore(join(root, 'raft'))
  await (await store.open(1)).close()
  const path = store.pathOf(1)
  const log = readdirSync(path).find((name) => name.endsWith('.log'))!
  return { store, path, log, missing: () => missingFiles(root, DATA_DIRECTORY, []) }
}

describe('the leftovers of a crash are not missing files', () => {
  test('a database that was being created', async () => {
    const { path, log, missing } = await dataDirectory()
    rmSync(join(path, 'CURRENT'))
    expect(await missing()).toEqual(['raft/state-1/CURRENT'])
    rmSync(join(path, log))
    expect(await missing()).toEqual([])
  })

  test('a file that a repair has moved to lost/', async () => {
    const { path, log, missing } = await dataDirectory()
    mkdirSync(join(path, 'lost'))
    renameSync(join(path, log), join(path, 'lost', log))
    expect(await missing()).toEqual([])
    rmSync(join(path, 'lost', log))
    expect(await missing()).toEqual([`raft/state-1/${log}`])
  })

  test('a partially deleted state, whose remainder is deleted at the next startup', async () => {
    const { store, path, missing } = await dataDirectory()
    const rm = vi.spyOn(fs, 'rm')
    syncBuiltinESMExports()
    cleanUp(() => {
      vi.restoreAllMocks()
      syncBuiltinESMExports()
    })
    rm.mockImplementationOnce(async (folder) => {
      rmSync(join(String(folder), 'CURRENT'))
      throw new Error('killed')
    })
    await expect(store.remove(1)).rejects.toThrow('killed')
    expect(await missing()).toEqual([])
    expect(existsSync(`${path}.deleted`)).toBe(true)
    await (await store.open(2)).close()
    expect(existsSync(`${path}.deleted`)).toBe(false)
  })
})
