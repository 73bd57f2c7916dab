/** The proof on which `put --move` deletes originals. */
import { expect, test, vi } from 'vitest'
import { cidOf, sha256 } from '../../src/content/index.js'
import { type AskHolder, isStoredIntact, proveCopies } from '../../src/healing/checks/read-back.js'
import * as metadata from '../../src/metadata/index.js'
import { newChunk } from '../support/chunk-store-suite.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp } from '../support/temp.js'

const cidOfText = (text: string) => cidOf('chunk', sha256(Buffer.from(text)))

/**
 * Each holder is written as `MACHINE:DRIVE,DRIVE`, followed by an optional fault. With `needed`,
 * the holders have the slices of an erasure code.
 */
async function isProven(holders: string[], { needed = 0, allowsOneDisk = false, vault = '' } = {}) {
  const record = {
    holders: holders.map((holder, at) => ({
      peerId: String(at),
      state: holder.endsWith('pending') ? 'pending' : 'confirmed',
      missing: [],
      slice: needed > 0 ? at : undefined,
    })),
    ...(needed > 0 && {
      coding: { needed, slices: holders.map((_, at) => cidOfText(`${at}`).bytes) },
    }),
  }
  const spies = [
    vi.spyOn(metadata, 'extentWith').mockReturnValue(record as never),
    vi.spyOn(metadata, 'storedAs').mockImplementation((_, fileId) => [fileId]),
  ]
  cleanUp(() => {
    for (const spy of spies) spy.mockRestore()
  })
  const ask: AskHolder = async (peerId, cids) => {
    const [place = '', fault] = holders[Number(peerId)]!.split(' ')
    const [machine = '', drives = ''] = place.split(':')
    if (fault === 'silent') return undefined
    const held = cidOfText(needed > 0 ? peerId : 'file')
    const areIntact = cids.map((cid) => fault !== 'corrupt' && cid.equals(held))
    return { areIntact, location: { machine, drives: drives.split(',').filter(Boolean) } }
  }
  const [machine = '', drive] = vault.split(':')
  const otherCopy = vault ? { machine, drives: drive ? [drive] : [] } : undefined
  return (await proveCopies({} as never, [cidOfText('file')], { ask, allowsOneDisk, otherCopy }))[0]
}

test.for<[string[], boolean, Parameters<typeof isProven>[1]?]>([
  [['a:sda', 'b:sda'], true],
  [['a:sda', 'a:sdb'], true],
  [['a:', 'b:'], true],
  [['a:sda,sdb', 'a:sdb,sdc', 'a:sdc'], true],
  [[], false],
  [['a:sda'], false],
  [['a:sda,sdb'], false],
  [['a:sda', 'a:sda'], false],
  [['a:sda,sdb', 'a:sdb'], false],
  [['a:sda', 'a:'], false],
  [['a:', 'a:'], false],
  [['a:sda', 'b:sda corrupt'], false],
  [['a:sda', 'b:sda silent'], false],
  [['a:sda', 'b:sda pending'], false],
  [['a:sda', 'a:sdb', 'a:sdc'], true, { needed: 2 }],
  [['a:sda', 'a:sda', 'a:sdc'], false, { needed: 2 }],
  [['a:sda', 'a:sdb', 'a:sdc corrupt'], false, { needed: 2 }],
  [['a:sda'], true, { vault: 'a:sdb' }],
  [['a:'], true, { vault: 'bucket:' }],
  [['a:sdb'], false, { vault: 'a:sdb' }],
  [['a:'], false, { vault: 'a:sdb' }],
  [['a:sda corrupt'], false, { vault: 'a:sdb' }],
  [[], false, { vault: 'bucket:' }],
  [['a:sda'], true, { allowsOneDisk: true }],
  [['a:sda corrupt'], false, { allowsOneDisk: true }],
  [[], false, { allowsOneDisk: true }],
  [['a:sda', 'a:sda', 'a:sda silent'], true, { needed: 2, allowsOneDisk: true }],
])(
  'a file is proven only if it survives the loss of any drive: %j, %s',
  async ([holders, expected, options]) => {
    expect(await isProven(holders, options)).toBe(expected)
  },
)

test('a copy counts only if its bytes match their hashes', async () => {
  const store = new MemoryChunkStore()
  const chunk = newChunk(Buffer.from('file'))
  expect(await isStoredIntact(store, cidOfText('file'), {})).toBe(false)
  await store.put([chunk])
  expect(await isStoredIntact(store, cidOfText('file'), {})).toBe(true)
  const get = async () => ({ ...(await store.get(chunk.digest))!, bytes: Buffer.from('fill') })
  expect(
    await isStoredIntact({ get, quarantine: async () => {} } as never, cidOfText('file'), {}),
  ).toBe(false)
})
