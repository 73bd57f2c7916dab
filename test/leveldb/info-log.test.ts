import { statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { HOUR_MS } from '../../src/base/index.js'
import { fileBytes, levelDb, openLevel } from '../../src/leveldb/index.js'
import { INFO_LOG_BYTES_MAX } from '../../src/leveldb/info-log.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const SIZES = { writeBufferSize: 2 ** 20, maxFileSize: 2 ** 20, cacheSize: 0 }

test.runIf(process.platform === 'linux')(
  "space used by LevelDB's LOG is reclaimed while the database is open",
  async () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
    cleanUp(() => void vi.useRealTimers())
    const path = tempDir()
    const log = join(path, 'LOG')
    const db = await openLevel(() => levelDb(path, SIZES), path)
    cleanUp(() => db.close())
    // LevelDB writes the keys of a compaction to the file, up to 30,000 characters.
    const key = new Uint8Array(8000)
    const compact = () => db.compactRange(key, key)
    while (statSync(log).size < INFO_LOG_BYTES_MAX) await compact()
    vi.advanceTimersByTime(HOUR_MS)
    await eventually('it is emptied', () => statSync(log).size === 0)
    await compact()
    expect(statSync(log).size, 'LevelDB writes behind a hole').toBeGreaterThan(INFO_LOG_BYTES_MAX)
    expect(await fileBytes(path)).toBeLessThan(INFO_LOG_BYTES_MAX / 10)
    await db.close()
    expect(vi.getTimerCount()).toBe(0)
  },
)
