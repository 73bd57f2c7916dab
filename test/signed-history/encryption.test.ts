import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { HistoryKey, HistoryKeys } from '../../src/signed-history/index.js'
import { tempDir } from '../support/temp.js'

test('keys that are added concurrently are all stored', async () => {
  const path = join(tempDir(), 'keys')
  const keys = new HistoryKeys(path)
  const added = [1, 2, 3].map((seed) => new HistoryKey(new Uint8Array(32).fill(seed)))
  const write = async (to: string, text: string) => {
    await setImmediate()
    await writeFile(to, text)
  }
  await Promise.all(added.map((key) => keys.add(key, write)))
  const stored = new HistoryKeys(path)
  expect(added.filter(({ id }) => stored.find(id) === undefined)).toEqual([])
})
