/** Which session a block of a patched file is requested from, while the state of the file changes. */
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import {
  buildPatch,
  type ComposeStore,
  cidOf,
  composeFile,
  digestOf,
  sha256,
  writeParts,
} from '../../src/content/index.js'
import { composeStoreOf } from '../../src/files/compose-store.js'
import type { ContentSession } from '../../src/files/network.js'
import { PatchedSession } from '../../src/files/patches/patched-session.js'
import type { PutFile } from '../../src/metadata/index.js'
import { MemoryChunkStore } from '../../src/store/index.js'
import { ATTRIBUTES, NamespaceState, place } from '../metadata/namespace-support.js'
import { CHUNK_BYTES, randomBytes } from '../support/data.js'

/** A file of two chunks, of which the second one was replaced. */
async function patched() {
  const store = new MemoryChunkStore()
  const hashes = { digest: async (bytes: Uint8Array) => sha256(bytes) }
  const blocks: ComposeStore = composeStoreOf({ store, hashes } as never, {} as never)
  const [kept, old, added] = [1, 2, 3].map((seed) => randomBytes(CHUNK_BYTES, seed))
  const base = await composeFile([{ bytes: kept! }, { bytes: old! }], blocks)
  const file = await composeFile(writeParts(base, CHUNK_BYTES, added!), blocks)
  const patch = (await buildPatch({ ...file, base: base.cid }, blocks, { bytesMax: 1e9 }))!
  const sized = ({ cid, sizeBytes }: typeof patch) => ({ fileId: cid.bytes, sizeBytes })

  const state = new NamespaceState()
  const put = (content: Pick<PutFile, 'fileId' | 'sizeBytes' | 'parts'>) => {
    const { uploadId } = state.run({ type: 'openUpload', holder: 'a', ttlMs: 1000 })
    const stored = { kind: 'file' as const, policy: '4+2', ...content }
    const items = [{ place: place('/file'), content: stored, attributes: ATTRIBUTES }]
    state.run({ type: 'putPatched', uploadId, items, closes: true })
  }
  put(sized(base))
  put({ ...sized(file), parts: { base: sized(base), patch: sized(patch) } })

  const named = (name: string): ContentSession => {
    return { fetch: async () => Buffer.from(name), peers: () => [], close: () => {} }
  }
  const openPart = (cid: CID) => named(cid.equals(base.cid) ? 'base' : 'patch')
  const components = { authority: { read: async () => state }, store, openPart }
  const session = new PatchedSession(components, file.cid, named('file'))
  const sources = async () => {
    const cids = [kept!, added!].map((bytes) => cidOf('chunk', sha256(bytes)))
    return Promise.all(cids.map(async (cid) => String(await session.fetch({ cid }))))
  }
  return { state, session, file, sources }
}

test('patched session: blocks come from the base and the patch, also after the file was removed', async () => {
  const { state, session, file, sources } = await patched()
  expect(sha256(await session.fetch({ cid: file.cid }))).toEqual(digestOf(file.cid))
  expect(await sources()).toEqual(['base', 'patch'])
  state.run({ type: 'remove', place: place('/file'), recursive: false })
  expect(await sources()).toEqual(['base', 'patch'])
})

test('patched session: after a merge, blocks come from the holders of the file', async () => {
  const { state, file, sources } = await patched()
  await sources()
  const holders = [{ peerId: 'b', state: 'confirmed' as const }]
  state.run({ type: 'mergePatch', fileId: file.cid.bytes, holders })
  expect(await sources()).toEqual(['file', 'file'])
})
