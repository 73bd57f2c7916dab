import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { PairFiles, type SyncPair } from '../../src/sync/index.js'
import { tempDir } from '../support/temp.js'

const PAIR = { id: '0123456789abcdef', local: '/here', remote: '/there' } as SyncPair

test('the settings copy preserves a pair, unless release 0.2.0 has removed the pair', async () => {
  const files = new PairFiles(tempDir())
  await files.write(PAIR)
  rmSync(join(files.folder, `${PAIR.id}.json`))
  expect([files.ids(), files.read(PAIR.id)]).toEqual([[PAIR.id], PAIR])
  rmSync(files.stateFolder(PAIR.id), { recursive: true })
  expect([files.ids(), files.read(PAIR.id)]).toEqual([[], undefined])
})

test.each(['{"id":"a","qort":4000}', '{"id":"a","port":94000}', '\0'])(
  'a corrupt port file yields no daemon: %j',
  async (text) => {
    const files = new PairFiles(tempDir())
    await files.write(PAIR)
    writeFileSync(join(files.folder, 'port'), text)
    expect(files.readDaemon()).toBeUndefined()
  },
)
