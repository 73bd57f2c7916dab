/** What can be read from a pack that is corrupt or truncated. */
import { expect, test } from 'vitest'
import { sha256 } from '../../src/content/index.js'
import { HistoryKey } from '../../src/signed-history/index.js'
import { PART_BYTES, SEALED_PART_BYTES, sealObject } from '../../src/vault/format/envelope.js'
import { encodeFrame, encodePack, positionsIn } from '../../src/vault/format/pack.js'
import { PackReader, unlessCorrupt } from '../../src/vault/repository/pack-reader.js'
import { randomBytes } from '../support/data.js'

const KEY = new HistoryKey(Buffer.alloc(32, 7))
const blobOf = (bytes: Uint8Array) => ({ digest: sha256(bytes), bytes })
const offsetInObject = (plain: number) =>
  plain + Math.floor(plain / PART_BYTES) * (SEALED_PART_BYTES - PART_BYTES)

/**
 * Makes a pack whose frames are compressed in turn. `spans` are the bytes of the object that each
 * blob needs.
 */
async function packOf(frameCount: number, blobBytes: number, hasHead = true) {
  const frames = []
  for (let at = 0; at < frameCount; at++) {
    const pair = [1, 2].map((seed) => randomBytes(blobBytes, 10 * at + seed))
    const blobs = pair.map((bytes) => (at % 2 ? Buffer.from(bytes.toString('hex')) : bytes))
    frames.push(await encodeFrame(blobs.map(blobOf)))
  }
  const { plain, table } = encodePack('data', frames, { headKey: hasHead ? KEY : undefined })
  const { object } = await sealObject('packs', KEY, plain, { hasHeader: hasHead })
  const spans = [...positionsIn(table)].map(([digest, position]) => {
    const { frameOffset, frameStoredBytes, framePlainBytes, offset, sizeBytes } = position
    const start = framePlainBytes > 0 ? frameOffset : frameOffset + offset
    const length = framePlainBytes > 0 ? frameStoredBytes : sizeBytes
    return { digest, first: offsetInObject(start), last: offsetInObject(start + length - 1) }
  })
  return { name: object.name, bytes: Buffer.concat(object.pieces), spans, frames }
}

/** Reads a pack as a machine without an index does. Returns undefined if its table is lost. */
async function readAll(name: string, stored: Buffer) {
  let requests = 0
  const reader = new PackReader({
    store: {
      async read(_, start, end) {
        requests++
        expect(start < end && end <= stored.length, `the range ${start}-${end}`).toBe(true)
        return Buffer.from(stored.subarray(start, end))
      },
    },
    keyOf: async (id) => (id === KEY.id ? KEY : undefined),
    versionsOf: () => [{ name, sizeBytes: stored.length, storedAtMs: 0 }],
  })
  try {
    const found = await reader.table(name, {}).catch(unlessCorrupt)
    if (found === undefined) return undefined
    const tableRequests = requests
    const readable: boolean[] = []
    for (const [digest, position] of positionsIn(found.table)) {
      const args = [found.envelope, position, digest, {}] as const
      const bytes =
        (await reader.blob(...args).catch(unlessCorrupt)) ??
        (await reader.salvageBlob(...args).catch(unlessCorrupt))
      if (bytes !== undefined) expect(Buffer.compare(sha256(bytes), digest)).toBe(0)
      readable.push(bytes !== undefined)
    }
    return { readable, tableRequests, isSalvaged: found.isSalvaged }
  } finally {
    reader.close()
  }
}

function flipped(bytes: Buffer, ...offsets: number[]): Buffer {
  const copy = Buffer.from(bytes)
  for (const offset of offsets) copy[offset < 0 ? copy.length + offset : offset]! ^= 0xff
  return copy
}

const SHAPES = [
  ['one part', 4, 500],
  ['several parts', 4, 24_000],
] as const

test.each(SHAPES)(
  'a truncated pack of %s yields every blob before the truncation point',
  async (_, ...shape) => {
    const { name, bytes, spans } = await packOf(...shape)
    const atParts = [1, 2].flatMap((parts) =>
      [-16, -1, 0, 40].map((by) => parts * SEALED_PART_BYTES + by),
    )
    const atEnd = [1, 40, 41, 56, 100, 1000].map((by) => bytes.length - by)
    const atBlobs = spans.flatMap(({ last }) => [last, last + 1])
    for (const size of [...atParts, ...atEnd, ...atBlobs].filter((each) => each < bytes.length)) {
      expect(await readAll(name, bytes.subarray(0, size)), `cut to ${size}`).toMatchObject({
        readable: spans.map(({ last }) => last < size),
        isSalvaged: true,
      })
    }
    for (const size of [0, 1, 44, 100])
      expect(await readAll(name, bytes.subarray(0, size))).toBeUndefined()
  },
)

test.each(SHAPES)(
  'corruption at either end of a pack of %s loses only the affected blobs',
  async (_, ...shape) => {
    const { name, bytes, spans } = await packOf(...shape)
    // The mark, key id, salt, number of parts, table length, tags and table, and their like at the
    // end.
    const front = [0, 5, 20, 43, 44, 47, 60, 100]
    const back = [-1, -35, -40, -41, -57, -60, -100, -410]
    const readable = spans.map(() => true)
    for (const at of [...front, ...back])
      expect(await readAll(name, flipped(bytes, at)), `byte ${at}`).toMatchObject({ readable })
    for (const pair of [
      [20, -100],
      [100, -1],
    ])
      expect(await readAll(name, flipped(bytes, ...pair))).toMatchObject({
        readable,
        isSalvaged: true,
      })
    const zeroed = Buffer.from(bytes).fill(0, 0, spans[0]!.first + 100)
    expect(await readAll(name, zeroed)).toMatchObject({ readable: spans.map((_, at) => at > 0) })
    expect(await readAll(name, flipped(bytes, 100, -100))).toBeUndefined()
  },
)

test('an intact pack needs one request for its table, with or without a head, and reveals no digest', async () => {
  for (const hasHead of [true, false]) {
    const { name, bytes, spans } = await packOf(4, 24_000, hasHead)
    const readable = spans.map(() => true)
    expect(await readAll(name, bytes)).toEqual({ readable, tableRequests: 1, isSalvaged: false })
    for (const { digest } of spans) expect(bytes.includes(Buffer.from(digest))).toBe(false)
  }
})

test('a pack without a head survives corruption at its start, but its unverified table is not used', async () => {
  const { name, bytes, spans } = await packOf(4, 24_000, false)
  expect((await readAll(name, flipped(bytes, 0)))?.readable).toEqual(spans.map((_, at) => at > 0))
  expect(await readAll(name, flipped(bytes, -100))).toBeUndefined()
})

test('a table is salvaged only if the vault key authenticates it', async () => {
  const { frames } = await packOf(4, 24_000)
  const { plain } = encodePack('data', frames, { headKey: new HistoryKey(Buffer.alloc(32, 8)) })
  const { object } = await sealObject('packs', KEY, plain, { hasHeader: true })
  expect(await readAll(object.name, flipped(Buffer.concat(object.pieces), -100))).toBeUndefined()
})
