/** Which files a node keeps although they are no longer placed on it. */
import { expect, test } from 'vitest'
import { systemTime } from '../../src/base/index.js'
import { cidOfBytes, digestOf } from '../../src/content/index.js'
import { CachedContents } from '../../src/healing/space/cached-contents.js'
import { LastCopies } from '../../src/healing/space/last-copies.js'
import { contentOf, extentOf, type FileId, REPORTED_LOST_MAX } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { fileId, NamespaceState, putText } from '../metadata/namespace-support.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'

const FILE = fileId('file')

/** A file on the nodes `me` and `b`, as `me` sees it. */
function cluster() {
  const state = new NamespaceState()
  putText(state, '/file', 'file')
  const extent = contentOf(state, FILE)!.extent!
  const current = () => ({ extent, version: extentOf(state, extent)!.version })
  const placeOn = (...holders: string[]) =>
    state.run({ type: 'placeExtents', extents: [{ ...current(), holders }] })
  const confirm = (peerId: string) =>
    state.run({ type: 'confirmExtents', peerId, extents: [current()] })
  const withdraw = () => state.run({ type: 'unconfirmExtents', peerId: 'me', extents: [extent] })
  const reported: FileId[] = []
  const components = {
    metadata: { read: async () => state },
    members: () => new Map(['me', 'b', 'c'].map((peerId) => [peerId, { answers: true }])),
    lostBy: (peerId: string) => (peerId === 'b' ? reported : []),
    cache: new CachedContents({ store: new MemoryChunkStore() } as never),
    log: silentLog,
    ...systemTime,
  }
  const lastCopies = new LastCopies(components as never, { peerId: 'me' })
  const keeps = async ({ isFull = false, file = FILE } = {}) => {
    const isLast = await (await lastCopies.find({ isFull }))?.chunks()
    return isLast?.({ digest: digestOf(cidOfBytes(file)) } as never) ?? false
  }
  placeOn('me', 'b')
  confirm('b')
  return { placeOn, confirm, withdraw, reported, keeps }
}

test.for(['leaving', 'pending'])(
  'a holder that was dropped for one lost file keeps the others until they have been fetched: %s',
  async (state) => {
    const { placeOn, confirm, withdraw, keeps } = cluster()
    if (state === 'pending') withdraw()
    placeOn('b', 'c')
    if (state === 'leaving') withdraw()
    expect([await keeps(), await keeps({ isFull: true })]).toEqual([true, false])
    confirm('c')
    expect(await keeps()).toBe(false)
  },
)

test('a file that its last holder has lost is kept even on a full disk, unless it was removed', async () => {
  const { placeOn, confirm, reported, keeps } = cluster()
  placeOn('b')
  confirm('b')
  expect(await keeps()).toBe(false)
  const removed = fileId('removed')
  reported.push(removed)
  expect(await keeps()).toBe(false)
  // A full report may leave losses out.
  while (reported.length < REPORTED_LOST_MAX) reported.push(removed)
  expect([await keeps(), await keeps({ isFull: true })]).toEqual([true, false])
  reported.push(FILE)
  expect([await keeps({ isFull: true }), await keeps({ file: removed })]).toEqual([true, false])
})
