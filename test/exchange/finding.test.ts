/** Looking up a block by its discovery key, which any peer can ask for. */
import { LRUCache } from 'lru-cache'
import { expect, test, vi } from 'vitest'
import { discoveryKey } from '../../src/content/index.js'
import { FileBlocks } from '../../src/ephemeral-peer/file-blocks.js'
import { Offers } from '../../src/exchange/offers.js'
import { openMeta } from '../../src/store/index.js'
import { bytesTable } from '../../src/store/references/meta.js'
import { ReferenceCounts } from '../../src/store/references/reference-counts.js'
import { cleanUp, tempDir } from '../support/temp.js'

/** Digests that share their prefix. */
const alike = Array.from({ length: 100 }, (_, i) => new Uint8Array(32).fill(0xf0).fill(i, 31))
const hexOf = (digest: Uint8Array | undefined) => digest && Buffer.from(digest).toString('hex')

function watchScans() {
  const keys = vi.spyOn(LRUCache.prototype, 'keys')
  cleanUp(() => keys.mockRestore())
  return keys
}

test("a temporary peer finds its blocks without a scan, until they're evicted", async () => {
  const scans = watchScans()
  const blocks = new FileBlocks(25_000)
  for (const digest of [...alike, alike[99]!]) blocks.keep(digest, new Uint8Array(10_000))
  const found = await Promise.all(alike.slice(97).map((it) => blocks.find(discoveryKey(it))))
  expect(found.map(hexOf)).toEqual([undefined, alike[98], alike[99]].map(hexOf))
  expect(scans).not.toHaveBeenCalled()
})

test('an offered block is found without a scan, until its offer is closed', () => {
  const scans = watchScans()
  const offers = new Offers()
  const offer = offers.open()
  for (const digest of alike) offer.add(digest, new Uint8Array(1))
  offer.release(alike)
  expect(alike.map((it) => hexOf(offers.find(discoveryKey(it))))).toEqual(alike.map(hexOf))
  offer.close()
  expect(offers.find(discoveryKey(alike[0]!))).toBeUndefined()
  expect(scans).not.toHaveBeenCalled()
})

test('a stored block is found however many others share its prefix', async () => {
  const meta = await openMeta(tempDir())
  cleanUp(() => meta.close())
  const table = bytesTable(meta, 'counts')
  for (const digest of alike) await table.put(digest, new Uint8Array(9))
  const counts = new ReferenceCounts(meta, {} as never, { name: 'counts' } as never)
  expect(hexOf(await counts.find(discoveryKey(alike[99]!)))).toBe(hexOf(alike[99]))
})
