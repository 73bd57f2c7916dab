// @module-tag full
/** What a pair keeps in memory for each file, in bytes of the heap after a full collection. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { SyncItem } from '../../src/sync/plan/index.js'
import { ItemsById } from '../../src/sync/plan/items-by-id.js'
import { bundleScript } from '../support/child-script.js'
import { tempDir } from '../support/temp.js'

test('a file uses less than 400 bytes before and after upload and after a restart, and a scan adds little', async () => {
  const script = join(tempDir(), 'memory.mjs')
  await bundleScript(join(import.meta.dirname, 'memory-child.ts'), script)
  // The figures depend on what V8 has compiled by then. So neither other tests nor a thread of the
  // compiler may take part.
  const args = ['--expose-gc', '--single-threaded', script, tempDir()]
  const { stdout } = await promisify(execFile)(process.execPath, args)
  const { planned, uploaded, loaded, scanning, counts } = JSON.parse(stdout)
  expect(counts).toEqual([50_000, 50_000, 0, 50_000, 0])
  expect(planned).toBeLessThan(375)
  expect(uploaded).toBeLessThan(400)
  // It is 372, and each field of an item adds 8.
  expect(loaded).toBeLessThan(375)
  expect(scanning).toBeLessThan(130)
})

test('the id table behaves like a map', () => {
  const step = fc.tuple(fc.nat(39), fc.option(fc.nat(59), { freq: 3 }))
  const property = fc.property(fc.array(step, { size: 'large' }), (steps) => {
    const items = Array.from({ length: 40 }, (_, key) => new SyncItem(key, false))
    const [table, map] = [new ItemsById(), new Map<number, number>()]
    for (const [key, id] of steps) {
      const item = items[key]!
      table.delete(item)
      if (map.get(item.id) === key) map.delete(item.id)
      if (id === null) continue
      item.id = id
      table.add(item)
      map.set(id, key)
    }
    const ids = Array.from({ length: 61 }, (_, at) => at - 1)
    expect(ids.map((id) => table.get(id)?.key)).toEqual(ids.map((id) => map.get(id)))
  })
  fc.assert(property, { numRuns: 30 })
})
