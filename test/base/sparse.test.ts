import fc from 'fast-check'
import { expect, test } from 'vitest'
import { writeSparse } from '../../src/base/index.js'

const RUN = fc.record({ length: fc.integer({ min: 0, max: 20_000 }), byte: fc.constantFrom(0, 7) })

test('sparse files: all bytes arrive despite short writes, and no block of zeros is written', async () => {
  const property = fc.asyncProperty(
    fc.array(fc.array(RUN, { maxLength: 3 }), { maxLength: 4 }),
    fc.integer({ min: 0, max: 9000 }),
    async (runs, offset) => {
      const pieces = runs.map((each) =>
        Buffer.concat(each.map(({ length, byte }) => Buffer.alloc(length, byte))),
      )
      const wanted = Buffer.concat([Buffer.alloc(offset), ...pieces])
      const disk = Buffer.alloc(wanted.length)
      const touched = new Set<number>()
      const writev = async (buffers: Uint8Array[], position: number) => {
        const bytesWritten = Buffer.concat(buffers).copy(disk, position, 0, 3000)
        for (const at of [position, position + bytesWritten - 1]) touched.add(Math.floor(at / 4096))
        return { bytesWritten }
      }
      await writeSparse({ writev } as never, pieces, offset)
      expect(disk.equals(wanted)).toBe(true)
      for (const block of touched) {
        expect(wanted.subarray(block * 4096, (block + 1) * 4096).includes(7)).toBe(true)
      }
    },
  )
  await fc.assert(property)
})
