/** Our patch of LevelDB: `docs/upstream/classic-level+3.0.0.patch`. */
import { cpSync, existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { type LevelPutOptions, levelDb } from '../../src/leveldb/index.js'
import { withLevel } from '../store/level-support.js'
import { MIB, randomBytes } from '../support/data.js'
import { ROOT } from '../support/processes.js'
import { cleanUp, tempDir } from '../support/temp.js'

const IS_PATCHED = existsSync(join(ROOT, 'node_modules/classic-level/build/patch.sha256'))
const UNLOGGED: LevelPutOptions = { log: false }

// The memtable takes eight records. So the last record is in the memtable, or in a table that is still being written.
test.skipIf(!IS_PATCHED).for([3, 9, 20])(
  'leveldb: %i records without a log survive a crash after the next synced write (needs: npm run leveldb)',
  async (count) => {
    const path = tempDir()
    const db = levelDb(path, { writeBufferSize: 8 * MIB, maxFileSize: 8 * MIB, cacheSize: MIB })
    cleanUp(() => db.close())
    const value = randomBytes(MIB, 1)
    for (let i = 0; i < count; i++) await db.put(Uint8Array.of(i), value, UNLOGGED)
    const logs = readdirSync(path).filter((name) => name.endsWith('.log'))
    expect(
      logs.filter((name) => statSync(join(path, name), { throwIfNoEntry: false })?.size),
    ).toEqual([])

    await db.put(Uint8Array.of(count), Uint8Array.of(), { sync: true })
    // The files as a crash would leave them. LevelDB may still be deleting old logs, which are empty.
    const crashed = tempDir()
    const log = readdirSync(path)
      .filter((name) => name.endsWith('.log'))
      .sort()
      .at(-1)!
    cpSync(path, crashed, {
      recursive: true,
      filter: (name) => !name.endsWith('.log') || name.endsWith(log),
    })
    const keys = await withLevel(crashed, (copy) => copy.keys().all())
    expect(keys).toHaveLength(count + 1)
  },
)
