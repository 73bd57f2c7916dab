import { expect, test } from 'vitest'
import { ChangeJournal, changedSince } from '../../src/metadata/replica/change-journal.js'
import { bytesOfKey } from '../../src/metadata/state-machine/keys.js'
import { bootMark } from '../../src/metadata/state-machine/mark.js'
import { StoredSnapshot } from '../../src/metadata/state-machine/snapshot.js'
import { checkedValue } from '../../src/metadata/state-machine/values.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { BOOT } from './machine-support.js'

async function journalOf(bytesMax?: number) {
  const store = await new MemoryStateStore().open(0)
  const journal = new ChangeJournal(bytesMax)
  const own = { gte: Uint8Array.of(0xff), lt: Uint8Array.of(0xff, 0xff) }
  return {
    store,
    journal,
    write: (from: number, through: number, ...keys: string[]) =>
      store.write(journal.writesFor({ store, keys, from, through })),
    async changed(since: number, index: number) {
      const mark = { ...bootMark(BOOT), index }
      const snapshot = new StoredSnapshot(mark, store.snapshot(), checkedValue)
      return (await changedSince(snapshot, since))?.sorted()
    },
    rows: async () => (await store.cursor(own).next(1000)).length,
  }
}

test('change journal: keeps the sealed keys after an index until their state is stored', async () => {
  const { journal, write, changed, rows } = await journalOf()
  const long = `e/${'\xe4'.repeat(300)}`
  await write(0, 2, 'e/a', 's/session')
  await write(2, 3, 's/session')
  await write(3, 5, long, 'd/b')
  expect(await changed(0, 5)).toEqual(['d/b', 'e/a', long])
  expect(await changed(2, 5)).toEqual(['d/b', long])
  journal.noteStored(3)
  await write(5, 6)
  expect(await changed(3, 6)).toEqual(['d/b', long])
  expect(await changed(1, 6)).toBeUndefined()
  expect(await rows()).toBe(2)
})

test('change journal: detects a missing row, or changes that were applied without it', async () => {
  const { store, write, changed } = await journalOf()
  await write(0, 2, 'e/a')
  expect(await changed(0, 4)).toBeUndefined()
  await write(4, 5, 'e/b')
  expect(await changed(2, 5)).toBeUndefined()
  expect(await changed(4, 5)).toEqual(['e/b'])
  await store.write([{ key: bytesOfKey('\xffk\0\0\0\0\0\0\0\x01'), value: undefined }])
  expect(await changed(4, 5)).toBeUndefined()
})

test('change journal: drops its oldest rows if there are no seals', async () => {
  const { write, changed, rows } = await journalOf(500)
  for (let index = 0; index < 100; index++) await write(index, index + 1, `e/${index}`)
  expect(await rows()).toBeLessThan(15)
  expect(await changed(50, 100)).toBeUndefined()
  expect(await changed(98, 100)).toEqual(['e/98', 'e/99'])
})
