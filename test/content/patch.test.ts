/** A changed file can be read from its base and its patch, and the patch has nothing more than is needed. */
import fc from 'fast-check'
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { ComposedTreeBuilder } from '../../src/content/composed-tree.js'
import {
  buildPatch,
  type ComposeStore,
  composeFile,
  type Digest,
  digestKey,
  digestOf,
  type FilePart,
  kindOf,
  type LoadManifest,
  readPatch,
  resizeParts,
  sha256,
  treeBlocks,
  writeParts,
} from '../../src/content/index.js'
import { Blocks, collect, digestNo, randomBytes } from './support.js'

const KIB = 1024
const CHUNK_BYTES = 256 * KIB
const ALL = { bytesMax: Number.POSITIVE_INFINITY }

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

  async keysBelow(cid: CID): Promise<Set<string>> {
    const blocks = await collect(treeBlocks(cid, this.load))
    return new Set(blocks.map(({ digest }) => digestKey(digest)))
  }
}

const CHUNKS = 2_500
const place = fc.nat(CHUNKS * CHUNK_BYTES)
const edits = fc.array(
  fc.record({ type: fc.constantFrom('write', 'write', 'resize', 'move'), at: place, from: place }),
  { minLength: 1, maxLength: 4 },
)

test('patch: after any edits, each block of the file is in its base or in its patch', async () => {
  const property = fc.asyncProperty(edits, async (list) => {
    const store = new Store()
    const base = await store.base(CHUNKS)
    let file = base
    for (const { type, at, from } of list) {
      const moved: FilePart[] = [
        ...resizeParts(file, at),
        { cid: base.cid, offset: from, length: base.sizeBytes - from },
      ]
      const written = writeParts(file, at, randomBytes(5000, at))
      const parts = type === 'move' ? moved : type === 'resize' ? resizeParts(file, at) : written
      file = await composeFile(parts, store)
    }
    const patch = await buildPatch({ cid: file.cid, base: base.cid }, store, ALL)
    const { manifests, chunks } = await readPatch(patch!.cid, store.load)
    const [inBase, inFile] = [await store.keysBelow(base.cid), await store.keysBelow(file.cid)]
    const inPatch = new Set([...manifests.keys(), ...chunks])
    expect([...inFile].filter((key) => !inBase.has(key) && !inPatch.has(key))).toEqual([])
    expect([...inPatch].filter((key) => !inFile.has(key))).toEqual([])
  })
  await fc.assert(property, { numRuns: 25 })
})

test('patch: a small change of a large file needs a chunk and a few manifests, which are loaded by offset', async () => {
  const store = new Store()
  const base = await store.base(50_000)
  const at = 40_000 * CHUNK_BYTES + 5
  const file = await composeFile(writeParts(base, at, randomBytes(4096, 1)), store)
  const patch = await buildPatch({ cid: file.cid, base: base.cid }, store, ALL)
  const below = store.loaded.filter(({ cid }) => !cid.equals(base.cid) && !cid.equals(file.cid))
  expect(below.length).toBeLessThan(20)
  expect(below.filter(({ offset = 0 }) => Math.abs(offset - at) > 2048 * CHUNK_BYTES)).toEqual([])
  expect(below.filter(({ cid }) => kindOf(cid) === 'chunk').length).toBeLessThanOrEqual(2)
  expect((await readPatch(patch!.cid, store.load)).chunks.size).toBe(1)
  expect(patch!.sizeBytes).toBeLessThan(CHUNK_BYTES + 100 * KIB)
})

test('patch: there is none if too much has changed', async () => {
  const store = new Store()
  const base = await store.base(10)
  const { cid } = await composeFile(writeParts(base, 0, randomBytes(3 * CHUNK_BYTES, 1)), store)
  const build = (bytesMax: number) => buildPatch({ cid, base: base.cid }, store, { bytesMax })
  expect(await build(3 * CHUNK_BYTES)).toBeDefined()
  expect(await build(3 * CHUNK_BYTES - 1)).toBeUndefined()
})
