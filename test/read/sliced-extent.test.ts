/**
 * Reading an erasure coded extent when some of its holders are offline or too busy to respond.
 */
import { randomBytes } from 'node:crypto'
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import {
  buildSegment,
  cidOf,
  cidOfBytes,
  digestKey,
  digestOf,
  encodeSegmentMap,
  SegmentRanges,
  type StripedChunk,
  sha256,
} from '../../src/content/index.js'
import { ExtentSession, type ExtentSessionComponents } from '../../src/read/extent-session.js'
import type { BlockRef } from '../../src/read/network.js'
import { OpenExtents } from '../../src/read/open-extents.js'
import { SlicedExtent, sharedChunks } from '../../src/read/sliced-extent.js'
import { encodeSlices } from '../content/slices-support.js'
import {
  ATTRIBUTES,
  copiesAt,
  fileId,
  NamespaceState,
  place,
} from '../metadata/namespace-support.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'

const MIB = 1024 * 1024

class Holders {
  /** The blocks of each holder, by digest. */
  readonly blocks: Map<string, Uint8Array>[] = []
  readonly chunks: StripedChunk[] = []
  readonly slices: Uint8Array[] = []
  readonly away = new Set<number>()
  /** Number of requests that each holder answers too late. */
  readonly late: number[] = []
  fetches = 0
  /** Number of calls of `membersWith`. Each of them waits for a silent member. */
  queries = 0

  static async of(chunks: number, chunkBytes = 20_000): Promise<Holders> {
    const it = new Holders()
    const all = Array.from({ length: chunks }, () => new Uint8Array(randomBytes(chunkBytes)))
    it.chunks.push(...all.map((bytes) => ({ digest: sha256(bytes), sizeBytes: bytes.length })))
    const code = { data: 4, parity: 2 }
    const { slices, blocks } = await encodeSlices({
      id: 1,
      code,
      chunks: all,
      manifests: [new Uint8Array(9)],
    })
    for (const own of blocks)
      it.blocks.push(new Map(own.map(({ digest, bytes }) => [digestKey(digest), bytes])))
    it.slices.push(...slices.map(({ cid }) => cid.bytes))
    return it
  }

  /** The holders that answer and have the block. */
  #with(cid: CID): number[] {
    const key = digestKey(digestOf(cid))
    return this.blocks.flatMap((own, i) => (own.has(key) && !this.away.has(i) ? [i] : []))
  }

  get network() {
    return {
      membersWith: async (cids: readonly CID[]) => {
        this.queries++
        const late = this.blocks.map((_, i) => (this.late[i] ?? 0) > 0)
        for (const i of this.blocks.keys()) if (late[i]) this.late[i]!--
        return cids.map((cid) => this.#with(cid).flatMap((i) => (late[i] ? [] : [`${i}`])))
      },
      openSession: () => ({
        fetch: async ({ cid, holders, onlyHolders }: BlockRef, into?: Uint8Array) => {
          this.fetches++
          const from = this.#with(cid).find((i) => !onlyHolders || holders!.includes(`${i}`))
          if (from === undefined) throw new DpsError('NOT_FOUND', 'nobody has it')
          const bytes = this.blocks[from]!.get(digestKey(digestOf(cid)))!
          into?.set(bytes)
          return into ?? bytes
        },
        peers: () => [],
        close: () => {},
      }),
    }
  }

  /** Removes a block from one holder, which still has the rest of its slice. */
  lose(holder: number, digest: Uint8Array): void {
    expect(this.blocks[holder]!.delete(digestKey(digest))).toBe(true)
  }

  open(recent = sharedChunks()): Promise<SlicedExtent | undefined> {
    const { network } = this
    const coding = { needed: 4, slices: this.slices }
    return SlicedExtent.open({ store: new MemoryChunkStore(), network }, coding, recent, {})
  }

  async expectAll(extent: SlicedExtent | undefined): Promise<void> {
    for (const { digest } of this.chunks) {
      expect(digestKey(sha256(await extent!.get(digest, {})))).toBe(digestKey(digest))
    }
  }
}

test('sliced extents: everything is readable with two holders down, and no chunk is fetched twice', async () => {
  const holders = await Holders.of(24)
  holders.away.add(0).add(4)
  const extent = await holders.open()
  holders.fetches = 0
  await holders.expectAll(extent)
  expect(holders.fetches).toBe(24)
})

test.each([[[]], [[1]], [[0, 4]]])(
  'sliced extents: chunks are read into buffers without the holders %j, and none is fetched twice',
  async (away: number[]) => {
    const holders = await Holders.of(24)
    for (const i of away) holders.away.add(i)
    const extent = await holders.open()
    holders.fetches = 0
    for (const { digest, sizeBytes } of holders.chunks) {
      const into = new Uint8Array(sizeBytes)
      await extent!.read(digest, into, {})
      expect(digestKey(sha256(into))).toBe(digestKey(digest))
    }
    expect(holders.fetches).toBe(24)
  },
)

test.each([[[]], [[0]], [[0, 4]]])(
  'sliced extents: the members are queried only once without the holders %j',
  async (away: number[]) => {
    const holders = await Holders.of(24)
    for (const i of away) holders.away.add(i)
    await holders.expectAll(await holders.open())
    expect(holders.queries).toBe(1)
  },
)

test('sliced extents: chunks that are missing from a slice are found with one more query', async () => {
  const holders = await Holders.of(24)
  for (const at of [0, 4, 8]) holders.lose(at / 4, holders.chunks[at]!.digest)
  await holders.expectAll(await holders.open())
  expect(holders.queries).toBe(2)
})

test('sliced extents: the chunks of slices without a manifest are used if they are needed', async () => {
  const holders = await Holders.of(8)
  for (const i of [0, 1, 2]) holders.lose(i, digestOf(cidOfBytes(holders.slices[i]!)))
  const extent = await holders.open()
  await holders.expectAll(extent)
  expect(await extent!.lostChunks()).toEqual(new Set())
})

test('sliced extents: the header is readable even if every slice has lost a part of it', async () => {
  const holders = await Holders.of(8)
  const { encoded, map } = (await holders.open())!
  for (const i of holders.blocks.keys()) holders.lose(i, (i % 2 ? encoded : map.manifests).digest)
  await holders.expectAll(await holders.open())
})

test('sliced extents: chunks count as lost even if their slices seem to be there', async () => {
  const holders = await Holders.of(4)
  const lost = holders.chunks.slice(0, 3).map(({ digest }) => digest)
  for (const [i, digest] of lost.entries()) holders.lose(i, digest)
  expect(await (await holders.open())!.lostChunks()).toEqual(new Set(lost.map(digestKey)))
})

test('sliced extents: holders that disappear while the file is read', async () => {
  const holders = await Holders.of(24)
  const extent = await holders.open()
  holders.away.add(1).add(2)
  await holders.expectAll(extent)
})

test('sliced extents: nothing is reported as lost because a busy holder responds too late', async () => {
  const holders = await Holders.of(8)
  holders.away.add(0).add(1)
  holders.late[3] = 2
  await holders.expectAll(await holders.open())
})

test('sliced extents: with three holders of 4+2 left, a chunk that none of them has is lost', async () => {
  const holders = await Holders.of(4)
  for (const i of [0, 1, 2]) holders.away.add(i)
  const extent = await holders.open()
  await expect(extent!.get(holders.chunks[0]!.digest, {})).rejects.toThrow('4 are needed')
  expect(digestKey(sha256(await extent!.get(holders.chunks[3]!.digest, {})))).toBe(
    digestKey(holders.chunks[3]!.digest),
  )
})

test('sliced extents: all extents of a file share a 16 MiB chunk cache', async () => {
  const recent = sharedChunks()
  for (const [chunks, chunkBytes] of [
    [40, 20_000],
    [12, MIB],
    [12, MIB],
  ] as const) {
    const holders = await Holders.of(chunks, chunkBytes)
    await holders.expectAll(await holders.open(recent))
  }
  const kept = await Promise.all(recent.values())
  expect(kept.reduce((sum, bytes) => sum + bytes!.length, 0)).toBe(16 * MIB)
})

const SEGMENT_BYTES = 64 * MIB

/**
 * A state with one file, which has a segment for each of these extents if there are several. Its
 * index is on this disk.
 */
async function slicedFile(extents: readonly Holders[]) {
  const [state, store, root] = [new NamespaceState(), new MemoryChunkStore(), fileId('file')]
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'a', ttlMs: 1000 })
  const ranges = new SegmentRanges<number>()
  const added = extents.map(({ slices }, at) => {
    ranges.push(at + 1, SEGMENT_BYTES)
    const coding = { needed: 4, slices: slices.map((fileId) => ({ fileId, sizeBytes: 20_000 })) }
    const written = { ...copiesAt('abcdef'), coding }
    return { fileId: fileId(`segment ${at}`), sizeBytes: SEGMENT_BYTES, isIndex: false, written }
  })
  const bytes = encodeSegmentMap({ ranges, usedBytes: extents.map(() => SEGMENT_BYTES) }, [])
  const { cid, sizeBytes, blocks } = await buildSegment([
    { digest: sha256(bytes), sizeBytes: bytes.length },
  ])
  await store.put([{ digest: sha256(bytes), kind: 'chunk', bytes }, ...blocks])
  const all = [{ fileId: cid.bytes, sizeBytes, isIndex: true, written: copiesAt('a') }, ...added]
  const isSegmented = extents.length > 1
  if (isSegmented)
    state.run({ type: 'addSegments', transactionId, policy: '4+2', copies: 3, segments: all })
  const written = isSegmented
    ? { segments: all.map((each) => ({ ...each, usedPercent: 100 })) }
    : added[0]!.written
  const content = {
    kind: 'file' as const,
    fileId: root,
    sizeBytes: ranges.sizeBytes,
    policy: '4+2',
    written,
  }
  const items = [{ place: place('/photo.jpg'), content, attributes: ATTRIBUTES }]
  state.run({ type: 'put', transactionId, items, closes: true })
  const open = (network: Holders['network'] & ExtentSessionComponents['network']) => {
    const sources = { network, store, openExtents: new OpenExtents({ network, store }) }
    const components = {
      ...sources,
      metadata: { read: async () => state },
      isConnected: () => true,
    }
    return new ExtentSession(components, cidOfBytes(root), network.openSession())
  }
  return { state, open }
}

test('sliced extents: the small files of an extent open it once', async () => {
  const holders = await Holders.of(8)
  const extents = new OpenExtents({ network: holders.network, store: new MemoryChunkStore() })
  const read = async (chunk: number) => {
    const { opened, close } = extents.open(holders)
    await (await opened)!.get(holders.chunks[chunk]!.digest, {})
    close()
  }
  await read(0)
  holders.fetches = 0
  for (let chunk = 1; chunk < 8; chunk++) await read(chunk)
  expect(holders.fetches).toBe(7)
})

test('sliced extents: an extent stays open for its reader while others replace it', async () => {
  const holders = await Holders.of(8)
  const others = await Promise.all(Array.from({ length: 5 }, () => Holders.of(4)))
  const extents = new OpenExtents({ network: holders.network, store: new MemoryChunkStore() })
  const { opened, close } = extents.open(holders)
  for (const other of others) extents.open(other).close()
  await holders.expectAll(await opened)
  close()
  expect(await extents.open(holders).opened).not.toBe(await opened)
})

test('sliced extents: an extent that could not be read is retried immediately', async () => {
  const holders = await Holders.of(8)
  const extents = new OpenExtents({ network: holders.network, store: new MemoryChunkStore() })
  for (const i of holders.blocks.keys()) holders.away.add(i)
  expect(await extents.open(holders).opened).toBeUndefined()
  holders.away.clear()
  await holders.expectAll(await extents.open(holders).opened)
})

test.each([1, 2, 3])('sliced extents: the end of a large file has %i chunks', async (chunks) => {
  const holders = await Holders.of(chunks)
  holders.away.add(0).add(1)
  const extent = await holders.open()
  expect(extent?.map.chunks).toHaveLength(chunks)
  await holders.expectAll(extent)
})

test('sliced extents: a range is readable even if an earlier extent has no holders', async () => {
  const [lost, holders] = [await Holders.of(4), await Holders.of(4)]
  const file = await slicedFile([lost, holders])
  const asked = new Set<string>()
  const network = {
    ...holders.network,
    membersWith: (cids: readonly CID[]) => {
      for (const cid of cids) asked.add(digestKey(digestOf(cid)))
      return holders.network.membersWith(cids)
    },
  }
  const open = () => file.open(network)
  const ref = { cid: cidOf('chunk', holders.chunks[0]!.digest) }
  const lostSlice = digestKey(digestOf(cidOfBytes(lost.slices[0]!)))

  const bytes = await open().fetch({ ...ref, offset: 64 * MIB })
  expect(digestKey(sha256(bytes))).toBe(digestKey(digestOf(ref.cid)))
  expect(asked).not.toContain(lostSlice)

  // Manifests are searched without an offset.
  expect(await open().fetch(ref)).toEqual(bytes)
  expect(asked).toContain(lostSlice)

  const lostRef = { cid: cidOf('chunk', lost.chunks[0]!.digest), offset: 0 }
  await expect(open().fetch(lostRef)).rejects.toMatchObject({ code: 'DATA_LOSS' })
})

test('sliced extents: the error for a lost file lists the offline nodes, but no path', async () => {
  const holders = await Holders.of(4)
  const { open } = await slicedFile([holders])
  const { network } = holders
  const session = open(network)
  const ref = { cid: cidOf('chunk', holders.chunks[0]!.digest) }
  expect(digestKey(sha256(await session.fetch(ref)))).toBe(digestKey(digestOf(ref.cid)))
  for (const i of [0, 1, 2]) holders.away.add(i)
  const later = open(network)
  await expect(later.fetch(ref)).rejects.toMatchObject({
    code: 'DATA_LOSS',
    message: expect.stringMatching(
      /^the file can't be read: too many nodes that store parts of it are offline: a, b, c \(stripe \d+ has only 3 chunks left, but 4 are needed\)$/,
    ),
  })

  const error = new DpsError('DATA_LOSS', 'the file is lost', { hint: 'put it again' })
  const alone = open({ ...network, whyUnreadable: async () => ({ away: [], error }) })
  await expect(alone.fetch(ref), 'no member is offline').rejects.toMatchObject({
    message: 'the file is lost',
    hint: 'put it again',
  })
})

test('extent session: a reader can finish a segmented file that was removed during the read', async () => {
  const [first, holders] = [await Holders.of(4), await Holders.of(4)]
  const { state, open } = await slicedFile([first, holders])
  const session = open(holders.network)
  for (const { digest } of holders.chunks) {
    const bytes = await session.fetch({ cid: cidOf('chunk', digest), offset: SEGMENT_BYTES })
    expect(digestKey(sha256(bytes))).toBe(digestKey(digest))
    // Only a session that still knows the slices can calculate the chunks of these holders.
    holders.away.add(1).add(2)
    state.refusal({ type: 'remove', place: place('/photo.jpg'), recursive: false })
    expect(state.keys('c/')).toEqual([])
  }
})
