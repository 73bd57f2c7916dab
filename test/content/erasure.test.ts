import { randomBytes } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { encodeParity, rebuildShards, type Shard } from '../../src/content/erasure/coder.js'
import { multiply } from '../../src/content/erasure/field.js'
import { type Kernel, plainKernel } from '../../src/content/erasure/kernel.js'
import { KERNEL, RELAXED_KERNEL } from '../../src/content/erasure/kernel-wasm.js'
import {
  conversionMatrix,
  DATA_SHARDS_MAX,
  PARITY_SHARDS_MAX,
  parityCoefficient,
} from '../../src/content/erasure/matrix.js'
import { wasmKernel } from '../../src/content/erasure/wasm-kernel.js'

const range = (length: number) => Array.from({ length }, (_, i) => i)

/** Each byte by itself, as the definition says. */
const slowKernel: Kernel = (rows, inputs, outputs) => {
  for (const [o, output] of outputs.entries()) {
    for (let n = 0; n < output.length; n++) {
      output[n] = inputs.reduce((sum, input, i) => sum ^ multiply(rows[o]![i]!, input[n] ?? 0), 0)
    }
  }
}

const KERNELS: [string, Kernel | undefined][] = [
  ['plain', plainKernel],
  ['WebAssembly', wasmKernel(KERNEL)],
  ['relaxed WebAssembly', wasmKernel(RELAXED_KERNEL)],
]

describe.each(KERNELS)('erasure: the %s kernel', (_name, kernel) => {
  test.skipIf(kernel === undefined).each([
    [1, 1],
    [2, 4],
    [3, 3],
    [16, 2],
    [16, 4],
  ])('calculates sums of products: %i inputs, %i outputs', (inputCount, outputCount) => {
    for (const length of [0, 1, 31, 33, 8191, 8193, 20_000]) {
      // Shorter, equal and longer than the outputs.
      const inputs = range(inputCount).map((i) => randomBytes(Math.max(0, length + 5 - 3 * i)))
      const rows = range(outputCount).map((i) =>
        i === 1 ? new Uint8Array(inputCount).fill(1) : Uint8Array.from(randomBytes(inputCount)),
      )
      const outputs = () => range(outputCount).map((i) => new Uint8Array(length >> i).fill(0xee))
      const [expected, actual] = [outputs(), outputs()]
      slowKernel(rows, inputs, expected)
      kernel!(rows, inputs, actual)
      expect(actual.map((bytes) => Buffer.compare(bytes, expected.shift()!))).toEqual(
        actual.map(() => 0),
      )
    }
  })
})

test('erasure: the first parity shard is the XOR of the data', async () => {
  const parity = [new Uint8Array(2), new Uint8Array(2)]
  await encodeParity([Uint8Array.of(1, 2), Uint8Array.of(4), Uint8Array.of(8, 16)], parity)
  expect(parity[0]).toEqual(Uint8Array.of(13, 18))
})

test('erasure: the coefficients never change, so stored parity stays usable', () => {
  const coefficients = range(PARITY_SHARDS_MAX).map((parity) =>
    Buffer.from(range(DATA_SHARDS_MAX).map((data) => parityCoefficient(parity, data))),
  )
  expect(coefficients.map((row) => row.toString('hex'))).toMatchInlineSnapshot(`
    [
      "01010101010101010101010101010101",
      "73d959c13fe1674ddf91815482a12b4a",
      "9cb1ace599cddc7dab1c3ca097555c1a",
      "e95c9774abd5433c9cfe7eac7fdc99fc",
    ]
  `)
})

/** All ways to choose `count` of `items`. */
function* choices(items: number[], count: number): Generator<number[]> {
  if (count === 0) yield []
  for (let i = 0; count > 0 && i <= items.length - count; i++) {
    for (const rest of choices(items.slice(i + 1), count - 1)) yield [items[i]!, ...rest]
  }
}

test('erasure: any 4 of 20 shards can be reconstructed from the others', () => {
  const data = range(DATA_SHARDS_MAX).map(() => randomBytes(1))
  const parity = range(PARITY_SHARDS_MAX).map(() => new Uint8Array(1))
  const rows = conversionMatrix(16, range(16), [16, 17, 18, 19])
  slowKernel(rows, data, parity)
  const all = [...data, ...parity]
  let wrong = 0
  for (const lost of choices(range(20), 4)) {
    const from = range(20).filter((shard) => !lost.includes(shard))
    const rebuilt = lost.map(() => new Uint8Array(1))
    slowKernel(
      conversionMatrix(16, from, lost),
      from.map((shard) => all[shard]!),
      rebuilt,
    )
    if (lost.some((shard, i) => rebuilt[i]![0] !== all[shard]![0])) wrong++
  }
  expect(wrong).toBe(0)
})

async function stripe(lengths: readonly number[], parityShards: number): Promise<Shard[]> {
  const data = lengths.map((length) => Uint8Array.from(randomBytes(length)))
  const parity = range(parityShards).map(() => new Uint8Array(Math.max(...lengths)))
  await encodeParity(data, parity)
  return [...data, ...parity].map((bytes, number) => ({ number, bytes }))
}

const emptied = (shards: readonly Shard[]) =>
  shards.map(({ number, bytes }) => ({ number, bytes: new Uint8Array(bytes.length).fill(1) }))

test('erasure: a large stripe with chunks of different lengths is rebuilt', async () => {
  const shards = await stripe([700_000, 1, 2_000_000, 0, 699_999], 3)
  const lost = [shards[2]!, shards[0]!, shards[6]!]
  const rebuilt = emptied(lost)
  await rebuildShards(
    5,
    shards.filter((shard) => !lost.includes(shard)),
    rebuilt,
  )
  expect(rebuilt.map(({ bytes }, i) => Buffer.compare(bytes, lost[i]!.bytes))).toEqual([0, 0, 0])
})

test('erasure: other work runs while a large stripe is encoded', async () => {
  let turns = 0
  const timer = setImmediate(function count() {
    turns++
    handle = setImmediate(count)
  })
  let handle = timer
  await stripe(new Array(4).fill(4 * 1024 * 1024), 1)
  clearImmediate(handle)
  expect(turns).toBeGreaterThanOrEqual(3)
})

test('erasure: an abort stops the work with its reason', async () => {
  const data = [new Uint8Array(8_000_000)]
  const controller = new AbortController()
  const encoding = encodeParity(data, [new Uint8Array(8_000_000)], controller)
  controller.abort(new Error('enough'))
  await expect(encoding).rejects.toThrow('enough')
})

test('erasure: invalid or insufficient shards are rejected', async () => {
  const shards = await stripe([3, 3, 3], 2)
  const lost = emptied(shards.slice(0, 1))
  const refused = (dataShards: number, from: Shard[], to: Shard[]) =>
    expect(rebuildShards(dataShards, from, to)).rejects
  await refused(3, shards.slice(3), lost).toThrow('only 2 shards are available, but 3 are needed')
  await refused(3, [shards[1]!, shards[1]!, shards[2]!], lost).toThrow(
    'only 2 shards are available',
  )
  await refused(17, shards, lost).toThrow('invalid shard count or shard number')
  await refused(3, shards, [{ number: 7, bytes: new Uint8Array(3) }]).toThrow(
    'invalid shard count or shard number',
  )
  await refused(3, shards, new Array(5).fill(lost[0]!)).toThrow(
    'invalid shard count or shard number',
  )
})
