/**
 * Each block of a changed file is found in the files that it was made of, or is known to be new.
 */
import fc from 'fast-check'
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { ComposedTreeBuilder } from '../../src/content/composed-tree.js'
import {
  buildSegment,
  type ComposeStore,
  composeFile,
  type Digest,
  digestKey,
  digestOf,
  encodeSegmentMap,
  FileDifference,
  type FilePart,
  fileChunks,
  kindOf,
  type LoadManifest,
  readSegmentIndex,
  SegmentRanges,
  sha256,
  treeBlocks,
} from '../../src/content/index.js'
import { resizeParts, writeParts } from '../support/file-parts.js'
import { Blocks, collect, digestNo, randomBytes } from './support.js'

const KIB = 1024
const CHUNK_BYTES = 256 * KIB

class Store extends Blocks implements ComposeStore {
  /** The blocks that were loaded, with the offsets at which they were expected. */
  loaded: { cid: CID; offset: number | undefined }[] = []

  /** The chunks of a base have only a digest. */
  override readonly load: LoadManifest = async (cid, { offset } = {}) => {
    this.loaded.push({ cid, offset })
    return this.map.get(digestKey(digestOf(cid))) ?? new Uint8Array(CHUNK_BYTES).fill(1)
  }

  async addChunk(bytes: Uint8Array): Promise<Digest> {
    const digest = sha256(bytes)
    this.map.set(digestKey(digest), bytes)
    return digest
  }

  async base(chunks: number): Promise<{ cid: CID; sizeBytes: number }> {
    const tree = new ComposedTreeBuilder(this.load, this.emit)
    for (let i = 0; i < chunks; i++) {
      await tree.add({ digest: digestNo(i), level: -1, sizeBytes: CHUNK_BYTES, chunks: 1 })
    }
    return tree.finish()
  }
}

type File = { cid: CID; sizeBytes: number }

/** A file with the ranges of its segments. A segment is the set of the keys of its chunks. */
type Stored = File & { ranges: SegmentRanges<Set<string>>; load: LoadManifest }

/**
 * Does what a write does: shares the segments that are kept, and puts the other chunks into new
 * ones.
 */
async function write(
  store: Store,
  file: File,
  sources: readonly Stored[],
  isKept = (_: Set<string>) => true,
) {
  const difference = await FileDifference.of(file.cid, store.load, sources)
  const ranges = new SegmentRanges<Set<string>>()
  const added = new Map<string, Set<string>>()
  let current = new Set<string>()
  for await (const span of difference.spans(isKept)) {
    if ('segment' in span) {
      expect(isKept(span.segment)).toBe(true)
      ranges.push(span.segment, span.sizeBytes)
    } else if ('digest' in span) {
      const key = digestKey(span.digest)
      if (span.offset !== ranges.sizeBytes || span.from?.has(key) === false)
        expect.fail('a wrong span')
      if (current.size === 256) current = new Set()
      if (!added.has(key)) added.set(key, current.add(key))
      ranges.push(added.get(key)!, span.sizeBytes)
    } else {
      for (const each of ranges.slice(span.repeats, span.sizeBytes))
        ranges.push(each.segment, each.sizeBytes)
    }
  }
  expect(ranges.sizeBytes).toBe(file.sizeBytes)
  return { ...file, ranges, load: store.load, added, difference }
}

const CHUNKS = 2_500
const place = fc.nat(CHUNKS * CHUNK_BYTES)
const edits = fc.array(
  fc.record({
    type: fc.constantFrom('write', 'write', 'resize', 'move', 'hole'),
    at: place,
    from: place,
    /** The segment at this offset is not kept. */
    dropped: fc.option(place, { freq: 2 }),
  }),
  { minLength: 1, maxLength: 4 },
)

test('segments: after any edits, each chunk is in the segment of its range, and each manifest is listed', {
  tags: 'slow',
}, async () => {
  const property = fc.asyncProperty(edits, async (list) => {
    const store = new Store()
    const base = await write(store, await store.base(CHUNKS), [])
    let file = base
    let hasRepeats = false
    for (const { type, at, from, dropped } of list) {
      const rest = { cid: base.cid, offset: from, length: base.sizeBytes - from }
      const parts: Record<typeof type, FilePart[]> = {
        write: writeParts(file, at, randomBytes(5000, at)),
        resize: resizeParts(file, at),
        move: [...resizeParts(file, at), rest],
        hole: [{ cid: file.cid }, { zeros: 4 * at }, rest],
      }
      const without = dropped === null ? undefined : file.ranges.at(dropped)
      file = await write(
        store,
        await composeFile(parts[type], store),
        [file, base],
        (each) => each !== without,
      )
      const { cid, ranges, difference, added } = file
      // Chunks are not looked for below manifests that both files have. So those that a file
      // repeats may count as new.
      hasRepeats ||= type === 'move' || type === 'hole'
      if (without === undefined && !hasRepeats) expect(added.size).toBeLessThan(10)
      for await (const { digest, offset, sizeBytes } of fileChunks(cid, store.load)) {
        const [range, ...more] = ranges.slice(offset, sizeBytes)
        if (more.length > 0 || !range!.segment.has(digestKey(digest)))
          expect.fail(`no chunk at ${offset}`)
      }
      const keysOf = (blocks: { digest: Digest }[]) => blocks.map(({ digest }) => digestKey(digest))
      const manifests = (await collect(treeBlocks(cid, store.load))).filter(
        ({ kind }) => kind === 'manifest',
      )
      expect(keysOf(await difference.manifests()).sort()).toEqual(
        [...new Set(keysOf(manifests))].sort(),
      )
    }
  })
  await fc.assert(property, { numRuns: 25 })
})

test('segments: a small change to a large file needs one chunk, and loads few manifests', async () => {
  const store = new Store()
  const base = await write(store, await store.base(50_000), [])
  const file = await composeFile(
    writeParts(base, 40_000 * CHUNK_BYTES + 5, randomBytes(4096, 1)),
    store,
  )
  store.loaded = []
  expect((await write(store, file, [base])).added.size).toBe(1)
  expect(store.loaded.length).toBeLessThan(20)
  expect(store.loaded.filter(({ cid }) => kindOf(cid) === 'chunk')).toEqual([])
})

test('segments: an index round-trips, even with many short manifests and the maximum file size', async () => {
  const store = new Store()
  const ranges = new SegmentRanges<number>()
  ranges.push(65_535, 2 ** 48)
  const map = encodeSegmentMap({ ranges, usedBytes: [258] }, [Buffer.from('abc')])
  const hash = 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad'
  expect(Buffer.from(map).toString('hex')).toBe(`010001${hash}000000000102ffffffffffffffff`)
  const listed = Array.from({ length: 5000 }, (_, i) => ({
    digest: digestNo(i),
    sizeBytes: 40 + i,
  }))
  const { cid, blocks } = await buildSegment([
    { digest: await store.addChunk(map), sizeBytes: map.length },
    ...listed,
  ])
  for (const { bytes } of blocks) await store.addChunk(bytes)
  const index = await readSegmentIndex(cid, store.load)
  expect([index.ranges.slice(), index.usedBytes]).toEqual([ranges.slice(), [258]])
  expect(listed.map(({ digest }) => index.manifests.get(digestKey(digest)))).toEqual(
    listed.map(({ sizeBytes }) => sizeBytes),
  )
  await expect(readSegmentIndex((await store.base(1)).cid, store.load)).rejects.toMatchObject({
    code: 'DATA_LOSS',
  })
})
