import { expect, test } from 'vitest'
import { sha256 } from '../../src/content/index.js'
import type { Location } from '../../src/store/chunks/keys.js'
import { sharedLookups } from '../../src/store/lookups.js'

const digests = ['a', 'b', 'c'].map((text) => sha256(Buffer.from(text)))
const place = (sequence: number): Location => ({
  kind: 'chunk',
  sizeBytes: 1,
  dataCrc: 0,
  sequence,
})

test('lookups: all lookups in one tick share one read, and each gets its own result', async () => {
  const looks: number[] = []
  const lookUp = sharedLookups(async (asked) => {
    looks.push(asked.length)
    return asked.map((digest) => {
      const at = digests.indexOf(digest as (typeof digests)[0])
      return at === 1 ? undefined : place(at)
    })
  })
  const found = await Promise.all(digests.map((digest) => lookUp([digest]).then(([at]) => at)))
  expect(found.map((at) => at?.sequence)).toEqual([0, undefined, 2])
  expect((await lookUp([digests[2]!]).then(([at]) => at))?.sequence).toBe(2)
  expect(looks).toEqual([3, 1])
})

test('lookups: a failed read fails only its own calls', async () => {
  let fails = true
  const lookUp = sharedLookups(async (asked) => {
    if (fails) throw new Error('no disk')
    return asked.map(() => place(7))
  })
  const all = await Promise.allSettled(digests.map((digest) => lookUp([digest]).then(([at]) => at)))
  expect(all.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected'])
  fails = false
  expect((await lookUp([digests[0]!]).then(([at]) => at))?.sequence).toBe(7)
})
