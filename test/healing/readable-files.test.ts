/** A survey decides whether the ordinary repair can restore an extent, or its files must be rescued. */
import { expect, test, vi } from 'vitest'
import { buildSegment, cidOfBytes, digestKey, sha256 } from '../../src/content/index.js'
import {
  ReadableFiles,
  type ReadableFilesComponents,
} from '../../src/healing/copies/readable-files.js'
import { contentOf, extentOf } from '../../src/metadata/index.js'
import { SlicedExtent } from '../../src/read/index.js'
import { ATTRIBUTES, NamespaceState, place, slicesAt } from '../metadata/namespace-support.js'
import { MIB } from '../support/data.js'
import { cleanUp } from '../support/temp.js'
import { member } from './copies-support.js'

/** Stores a file with 2+1 on `a`, `b` and `c`. All its chunks stay available, as if from caches. */
async function cachedFile(chunks: number) {
  const { cid, sizeBytes, blocks } = await buildSegment(
    Array.from({ length: chunks }, (_, at) => ({ digest: sha256(Buffer.of(at)), sizeBytes: MIB })),
  )
  const state = new NamespaceState()
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'a', ttlMs: 1000 })
  const written = slicesAt('abc', 2)
  const content = { kind: 'file' as const, fileId: cid.bytes, sizeBytes, policy: '2+1', written }
  const items = [{ place: place('/file'), content, attributes: ATTRIBUTES }]
  state.run({ type: 'put', transactionId, items, closes: true })
  const extent = contentOf(state, cid.bytes)!.extent!

  const open = vi.spyOn(SlicedExtent, 'open').mockResolvedValue({
    lostChunks: async () => new Set(),
    get: async (digest: Uint8Array) =>
      blocks.find((block) => digestKey(block.digest) === digestKey(digest))!.bytes,
    close: () => {},
  } as unknown as SlicedExtent)
  cleanUp(() => open.mockRestore())

  return {
    moveSlicesTo(holders: string) {
      const { version } = extentOf(state, extent)!
      state.run({ type: 'placeExtents', extents: [{ extent, version, holders: [...holders] }] })
    },
    async surveyWith(responding: string) {
      const members = new Map([...responding].map((peerId) => [peerId, member(peerId)]))
      const input = { view: state, members, lost: [] }
      const survey = await new ReadableFiles({} as ReadableFilesComponents, input).survey(extent)
      const isReadable = [...survey.readable.values()].some((id) => cidOfBytes(id).equals(cid))
      return { isReadable, isRepairable: survey.isRepairable }
    },
  }
}

test.for([2, 20])('a file of %i MiB with one slice left is rescued from caches', async (chunks) => {
  const file = await cachedFile(chunks)
  expect(await file.surveyWith('ab')).toEqual({ isReadable: true, isRepairable: true })
  expect(await file.surveyWith('a')).toEqual({ isReadable: true, isRepairable: false })
})

test('two holders of the same slice are not enough for the ordinary repair', async () => {
  const file = await cachedFile(2)
  file.moveSlicesTo('dbc')
  expect(await file.surveyWith('ad')).toEqual({ isReadable: true, isRepairable: false })
  expect(await file.surveyWith('db')).toEqual({ isReadable: true, isRepairable: true })
})
