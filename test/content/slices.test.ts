import { createHash } from 'node:crypto'
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import {
  AUTO_CHUNKING,
  buildSlice,
  decodeStripeMap,
  digestKey,
  digestOf,
  type ErasureCode,
  encodeStripeMap,
  FileTreeBuilder,
  fileChunks,
  formatCid,
  manifestsIn,
  RECORD_HEADER_BYTES,
  rebuildChunk,
  type StripedChunk,
  sha256,
  sliceChunks,
  treeBlocks,
} from '../../src/content/index.js'
import { encodeSlices } from './slices-support.js'

/** Bytes that are the same in each run. */
function bytesOf(name: string, length: number): Uint8Array {
  const key = createHash('sha256').update(name).digest()
  return Uint8Array.from({ length }, (_, i) => key[i % 32]! ^ (i >> 5))
}

class Blocks {
  readonly all = new Map<string, Uint8Array>()

  add(bytes: Uint8Array): StripedChunk {
    const digest = sha256(bytes)
    this.all.set(digestKey(digest), bytes)
    return { digest, sizeBytes: bytes.length }
  }

  /** Adds the blocks of the slices. */
  async encode(code: ErasureCode, refs: readonly StripedChunk[], manifests: readonly Uint8Array[]) {
    const chunks = refs.map(({ digest }) => this.all.get(digestKey(digest))!)
    const { slices, blocks } = await encodeSlices({ id: 7, code, chunks, manifests })
    for (const { bytes } of blocks.flat()) this.add(bytes)
    return { slices, sent: blocks }
  }

  get = async ({ digest }: Pick<StripedChunk, 'digest'>) => this.all.get(digestKey(digest))
}

async function chunksOf(cid: CID, blocks: Blocks): Promise<StripedChunk[]> {
  const load = async (block: CID) => (await blocks.get({ digest: digestOf(block) }))!
  const found: StripedChunk[] = []
  for await (const { digest, sizeBytes } of fileChunks(cid, load)) {
    found.push({ digest: digest.slice(), sizeBytes })
  }
  return found
}

/** Chunks of different lengths, so that zeros have to be added. */
async function extent(code: ErasureCode, count: number) {
  const blocks = new Blocks()
  const chunks = Array.from({ length: count }, (_, i) =>
    blocks.add(bytesOf(`chunk ${i}`, 20_000 + 3000 * (i % 4))),
  )
  const manifests = [bytesOf('one', 40), bytesOf('two', 0)]
  const { slices, sent } = await blocks.encode(code, chunks, manifests)
  const contents: StripedChunk[][] = []
  for (const [slice, { cid }] of slices.entries()) {
    contents.push(await chunksOf(cid, blocks))
    // A holder is sent the blocks of its slice, and no others.
    const keys = new Set<string>()
    const load = async (block: CID) => (await blocks.get({ digest: digestOf(block) }))!
    for await (const { digest } of treeBlocks(cid, load)) keys.add(digestKey(digest))
    expect(new Set(sent[slice]!.map(({ digest }) => digestKey(digest)))).toEqual(keys)
  }
  return { blocks, chunks, manifests, slices, contents }
}

test('stripes: an extent always produces the same slices, on every node and in every version', async () => {
  const { slices, contents } = await extent({ data: 4, parity: 2 }, 9)
  expect(slices.map(({ cid }) => formatCid(cid))).toMatchInlineSnapshot(`
    [
      "zaXvQQ6uwMR5agZzSQSHHUD5ytHxbY22TJYUn5DvdVuPs9zJ5",
      "zaXvQSMU9aKrT81HFh1vbrgHaKtRNhg1f2moiv3qBB8SA4y9D",
      "zaXvQWaC9kXDNPW2wstTm7Y3EuavgcJMnQ9mGXAPnphx7v8E9",
      "zaXvQVqgjqREtYBBTmakfh6T6zmKpkRTaXK8sTYjExJ9RghVc",
      "zaXvQUhMXSdnnWUTiwrjiFU3vZsWUcHFJWL1ZZt6b9BhfYNVA",
      "zaXvQMcR3ZNYB6C7jEPhaKE9NUfVskTqucrX3674j6Mm8zPYV",
    ]
  `)
  expect(contents.map((chunks) => chunks.length - 3)).toEqual([2, 2, 3, 3, 3, 2])
})

test.each([
  [{ data: 4, parity: 2 }, 24],
  [{ data: 4, parity: 2 }, 9],
  [{ data: 3, parity: 2 }, 1],
  [{ data: 2, parity: 1 }, 5],
  [{ data: 10, parity: 4 }, 23],
])('stripes: %o, %i chunks: every chunk survives the loss of any slices', async (code, count) => {
  const { blocks, chunks, slices, contents, manifests } = await extent(code, count)
  const total = code.data + code.parity
  for (let first = 0; first < total; first++) {
    const left = new Map<string, Uint8Array>()
    for (let i = code.parity; i < total; i++) {
      for (const { digest } of contents[(first + i) % total]!) {
        left.set(digestKey(digest), blocks.all.get(digestKey(digest))!)
      }
    }
    // Any slice that is left has the map and the manifests.
    const [, encoded, packed] = contents[(first + code.parity) % total]!
    const map = decodeStripeMap(left.get(digestKey(encoded!.digest))!)
    const found = await manifestsIn(map, left.get(digestKey(packed!.digest))!)
    expect([...found.values()]).toEqual(manifests)
    const load = async ({ digest }: StripedChunk) => left.get(digestKey(digest))
    for (const { digest } of chunks) {
      const bytes =
        (await load({ digest, sizeBytes: 0 })) ?? (await rebuildChunk(map, digest, load))
      expect(Buffer.compare(bytes!, blocks.all.get(digestKey(digest))!)).toBe(0)
    }
    // A lost slice is found again from the others.
    const { cid } = await buildSlice(map, encoded!, { id: 7, slice: first }, () => {})
    expect(formatCid(cid)).toBe(formatCid(slices[first]!.cid))
    for (const { digest } of sliceChunks(map, encoded!, first)) {
      const bytes =
        (await load({ digest, sizeBytes: 0 })) ?? (await rebuildChunk(map, digest, load))
      expect(digestKey(sha256(bytes!))).toBe(digestKey(digest))
    }
  }
})

test('stripes: a slice whose shards are all short is zero-padded', async () => {
  const blocks = new Blocks()
  const chunks = [100_000, 5].map((length) => blocks.add(bytesOf('chunk', length)))
  const { slices } = await blocks.encode({ data: 2, parity: 1 }, chunks, [bytesOf('one', 40)])
  const contents = await Promise.all(slices.map(({ cid }) => chunksOf(cid, blocks)))
  expect(contents.map(({ length }) => length)).toEqual([4, 5, 4])
  expect(slices[1]!.sizeBytes).toBe(4096)
})

test('stripes: extents with identical bytes have different slices', async () => {
  const zeros = new Uint8Array(9000)
  const same = {
    code: { data: 2, parity: 1 },
    chunks: [zeros, zeros],
    manifests: [bytesOf('one', 40)],
  }
  const encode = async (id: number) => (await encodeSlices({ id, ...same })).slices
  const all = [...(await encode(1)), ...(await encode(2))].map(({ cid }) => formatCid(cid))
  expect(new Set(all).size).toBe(6)
})

test('stripes: with too few slices left, the error says how many are needed', async () => {
  const { blocks, chunks, contents } = await extent({ data: 4, parity: 2 }, 8)
  const map = decodeStripeMap(blocks.all.get(digestKey(contents[0]![1]!.digest))!)
  const left = new Set(
    contents.slice(3).flatMap((refs) => refs.map((ref) => digestKey(ref.digest))),
  )
  const load = async (ref: StripedChunk) =>
    left.has(digestKey(ref.digest)) ? blocks.get(ref) : undefined
  const lost = chunks.find(({ digest }) => !left.has(digestKey(digest)))!
  await expect(rebuildChunk(map, lost.digest, load)).rejects.toThrow(
    /^stripe \d+ has only 3 chunks left, but 4 are needed$/,
  )
  expect(await rebuildChunk(map, sha256(new Uint8Array(1)), load)).toBeUndefined()
})

test('stripes: only the canonical encoding is accepted as a map', async () => {
  const { blocks, contents } = await extent({ data: 4, parity: 2 }, 9)
  const bytes = blocks.all.get(digestKey(contents[0]![1]!.digest))!
  expect(encodeStripeMap(decodeStripeMap(bytes))).toEqual(bytes)
  const changed = (at: number, value: number) =>
    Uint8Array.from(bytes, (b, i) => (i === at ? value : b))
  const bad = [
    new Uint8Array(0),
    bytes.subarray(1),
    bytes.subarray(0, -1),
    changed(0, 3),
    changed(1, 1),
    changed(2, 5),
    changed(3, 255),
    changed(6, 0),
    changed(6, 8),
  ]
  for (const each of bad) expect(() => decodeStripeMap(each)).toThrow('a stripe map is malformed')
  const map = decodeStripeMap(bytes)
  await expect(manifestsIn(map, Uint8Array.of(0, 0, 0, 9, 1))).rejects.toThrow('malformed')
})

test('stripes: 1,024 files of 4 KiB at 10+4 take at most 1.8 times their bytes', async () => {
  const blocks = new Blocks()
  const chunks = Array.from({ length: 1024 }, (_, i) => blocks.add(bytesOf(`file ${i}`, 4096)))
  const manifests: Uint8Array[] = []
  for (const { digest } of chunks) {
    const builder = new FileTreeBuilder(AUTO_CHUNKING, ({ bytes }) => void manifests.push(bytes))
    await builder.add(digest, 4096)
    await builder.finish(digest)
  }
  const { slices } = await blocks.encode({ data: 10, parity: 4 }, chunks, manifests)
  let sizeBytes = 0
  for (const { cid } of slices) {
    const load = async (block: CID) => (await blocks.get({ digest: digestOf(block) }))!
    const own = new Set<string>()
    // Each node stores all blocks of its slice.
    for await (const { digest } of treeBlocks(cid, load)) own.add(digestKey(digest))
    for (const key of own) sizeBytes += blocks.all.get(key)!.length + RECORD_HEADER_BYTES
  }
  expect(sizeBytes / (1024 * 4096)).toBeLessThan(1.8)
  const [, encoded, packed] = await chunksOf(slices[3]!.cid, blocks)
  const map = decodeStripeMap((await blocks.get(encoded!))!)
  const found = await manifestsIn(map, (await blocks.get(packed!))!)
  for (const bytes of manifests) expect(found.has(digestKey(sha256(bytes)))).toBe(true)
})
