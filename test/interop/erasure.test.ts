// @module-tag full
/** Intel's ISA-L calculates the same parity shards as our code. */
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes, randomInt } from 'node:crypto'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import {
  DATA_SHARDS_MAX,
  encodeParity,
  PARITY_SHARDS_MAX,
  rebuildShards,
} from '../../src/content/index.js'
import { tempDir } from '../support/temp.js'

const SOURCE = fileURLToPath(new URL('./erasure/isal.c', import.meta.url))
const isal = join(tempDir(), 'isal')
const isBuilt = spawnSync('cc', ['-O2', '-o', isal, SOURCE, '-lisal']).status === 0

const range = (length: number) => Array.from({ length }, (_, i) => i)
const POLICIES = range(DATA_SHARDS_MAX + 1)
  .slice(2)
  .flatMap((data) => range(PARITY_SHARDS_MAX).map((i) => ({ data, parity: i + 1 })))

/** Random data, with their parity shards from ISA-L. */
function stripesOf(policies: typeof POLICIES) {
  const stripes = policies.map(({ data, parity }) => {
    const length = randomInt(1, 20_000)
    const header = Buffer.from([data, parity, 0, 0, 0, 0])
    header.writeUInt32LE(length, 2)
    const shards = range(data).map(() => randomBytes(length))
    return { data, parity, length, header, shards }
  })
  const input = Buffer.concat(stripes.flatMap(({ header, shards }) => [header, ...shards]))
  const output = execFileSync(isal, ['encode'], { input, maxBuffer: 2 ** 30 })
  let at = 0
  for (const { parity, length, shards } of stripes) {
    for (let i = 0; i < parity; i++, at += length) shards.push(output.subarray(at, at + length))
  }
  expect(at).toBe(output.length)
  return stripes
}

test.skipIf(!isBuilt)(
  'any lost shards from 2+1 to 16+4 are rebuilt identically to ISA-L',
  async () => {
    for (const { data, parity, length, shards } of stripesOf(POLICIES)) {
      const name = `${data}+${parity}`
      const own = range(parity).map(() => new Uint8Array(length))
      await encodeParity(shards.slice(0, data), own)
      expect([name, own.map((bytes, i) => shards[data + i]!.equals(bytes))]).toEqual([
        name,
        own.map(() => true),
      ])
      const numbers = range(data + parity)
      for (let round = 0; round < 10; round++) {
        const shuffled = numbers
          .map((number) => [randomInt(2 ** 40), number] as const)
          .sort(([a], [b]) => a - b)
          .map(([, number]) => number)
        const lost = shuffled.slice(0, parity)
        const from = shuffled.slice(parity).map((number) => ({ number, bytes: shards[number]! }))
        const to = lost.map((number) => ({ number, bytes: new Uint8Array(length) }))
        await rebuildShards(data, from, to)
        const wrong = to.filter(({ number, bytes }) => !shards[number]!.equals(bytes))
        expect([name, lost, wrong.map(({ number }) => number)]).toEqual([name, lost, []])
      }
    }
  },
)
