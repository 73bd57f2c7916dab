import { expect, test } from 'vitest'
import { Scratch } from '../../src/vault/index.js'
import { collect } from '../support/files.js'
import { cleanUp, tempDir } from '../support/temp.js'

test('a table keeps its rows and their order when another one fills the memory', async () => {
  const scratch = await Scratch.open(tempDir())
  cleanUp(() => scratch.close())
  const table = scratch.table<{ size: bigint }>()
  for (const rank of 'cab') await table.push({ size: BigInt(table.size) }, rank)
  const sorted = [{ size: 1n }, { size: 2n }, { size: 0n }]
  expect(await collect(table.values())).toEqual(sorted)
  const askedForEarlier = table.values()
  await scratch.table().push(Buffer.alloc(2 ** 21))
  expect(await collect(askedForEarlier)).toEqual(sorted)
})
