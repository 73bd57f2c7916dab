/** A file's writer must not outrun its commits, or it would fill a disk with what can't move away. */
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { sha256 } from '../../src/content/index.js'
import type { NewChunk } from '../../src/store/index.js'
import type { ExtentWriter } from '../../src/write/extent-writer.js'
import { FileWriter, type FileWriterComponents } from '../../src/write/file-writer.js'
import { KIB } from '../support/data.js'

/** Returns a writer whose extents hold one chunk each, and whose holders never confirm one. */
function stalledWriter() {
  const sent: number[] = []
  const failures: ((error: Error) => void)[] = []
  const beginExtent = () => {
    const extent = {
      chunks: [] as { digest: Uint8Array; sizeBytes: number }[],
      sizeBytes: 0,
      async add(blocks: readonly NewChunk[]) {
        for (const { digest, bytes } of blocks) {
          extent.chunks.push({ digest, sizeBytes: bytes.length })
          extent.sizeBytes += bytes.length
          sent.push(bytes[0]!)
        }
      },
      addLastOfSegment: () => new Promise((_, reject) => failures.push(reject)),
    }
    return extent as unknown as ExtentWriter
  }
  const components = { wanted: { isWhole: false }, extentBytes: () => KIB, beginExtent }
  return { writer: new FileWriter(components as unknown as FileWriterComponents), sent, failures }
}

test('overlapping calls send at most two uncommitted extents', async () => {
  const { writer, sent, failures } = stalledWriter()
  const adding = [1, 2, 3].map((number) => {
    const bytes = Buffer.alloc(KIB, number)
    return writer.add([{ kind: 'chunk', digest: sha256(bytes), bytes }])
  })
  while (failures.length < 2) await setImmediate()
  expect(sent).toEqual([1, 2])

  failures[0]!(new Error('the holder is gone'))
  await expect(adding[2]).rejects.toThrow('the holder is gone')
})
