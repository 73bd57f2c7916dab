import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { checksums } from '../../src/store/chunks/checksums.js'
import { ChunkIndex } from '../../src/store/chunks/chunk-index.js'
import { randomChunk } from '../support/chunk-store-suite.js'
import { cleanUp, tempDir } from '../support/temp.js'

test('chunk index: a chunk can be found at all times while it leaves quarantine', async () => {
  const index = new ChunkIndex(tempDir(), {
    bufferBytes: 2 ** 20,
    verifiesAll: false,
    onCorruption() {},
  })
  await index.open()
  cleanUp(() => index.close())
  const { digest, kind, bytes } = randomChunk()
  const at = { kind, sizeBytes: bytes.length, ...checksums(bytes), sequence: 0 }
  await index.add([{ digest, at }])
  await index.quarantine(digest, at, 'a test')

  const adding = index.add([{ digest, at }])
  while (index.findQuarantined(digest) !== undefined) await setImmediate()
  expect(await index.find([digest])).toMatchObject([{ sequence: 0 }])
  await adding
})
