/** Which extents a node erasure codes, without a cluster. */
import { expect, onTestFinished, test } from 'vitest'
import type { Timers } from '../../src/base/index.js'
import { cidOf, digestOf, fileChunks, parseCid } from '../../src/content/index.js'
import { canBeSliced, readExtent } from '../../src/durability/slices/extent-files.js'
import { Slicer } from '../../src/durability/slices/slicer.js'
import {
  contentOf,
  ExtentIndex,
  extentOf,
  isNumbered,
  isSliced,
  type View,
} from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { NamespaceWorld, type Process, SELF } from '../files/namespace-support.js'
import { collect, pieces } from '../files/support.js'
import { randomBytes } from '../support/data.js'
import { member } from './copies-support.js'

const MIB = 1024 * 1024

/** Returns a function that lets a slicer look at the extents of this moment, at a certain time. */
async function slicerOf({ authority, store }: NamespaceWorld, references: Process['references']) {
  const index = new ExtentIndex()
  await index.load(authority.state)
  let ms = 0
  let wake = () => slicer.start()
  let onEnd = () => {}
  const timers: Pick<Timers, 'after'> = {
    after: (_, run) => {
      wake = async () => run()
      onEnd()
      return () => {}
    },
  }
  /** Resolves when the slicer has looked once, and waits for its next look. */
  const look = (atMs: number) => {
    ms = atMs
    return new Promise<void>((resolve) => {
      onEnd = resolve
      wake()
    })
  }
  const members = new Map([SELF, 'b', 'c', 'd'].map((peerId) => [peerId, member(peerId)]))
  const slicer = new Slicer(
    {
      ...{ authority: authority as never, store, references, timers, log: silentLog },
      overview: { index },
      members: () => members,
      clock: { monotonicMs: () => ms },
    },
    { peerId: SELF },
  )
  onTestFinished(() => slicer.stop())
  return look
}

test('slicer: an extent that is damaged here does not hold up the others', async () => {
  const it = await NamespaceWorld.create()
  const { authority, store } = it
  const { namespace, references } = await it.start()
  const put = async (path: string, policy: string, seed: number) => {
    const file = async function* () {
      yield randomBytes(4 * MIB, seed)
    }
    const events = await collect(namespace.putStream(file(), path, { policy }))
    const added = events.find((event) => event.type === 'added')
    const cid = parseCid(added?.type === 'added' ? added.cid : '')
    const content = contentOf(authority.state, cid.bytes)
    const extent = content !== undefined && isNumbered(content) ? content.firstExtent : -1
    return { cid, isCoded: () => extentOf(authority.state, extent)!.coding !== undefined }
  }
  const damaged = await put('/a', '2+1', 1)
  const other = await put('/b', '3+1', 2)
  const load = async (cid: typeof damaged.cid) => (await store.get(digestOf(cid)))!.bytes
  const { value: chunk } = await fileChunks(damaged.cid, load).next()
  const digest = chunk!.digest.slice()
  const bytes = await load(cidOf('chunk', digest))
  await store.quarantine(digest, 'a bit flipped')

  const look = await slicerOf(it, references)
  await look(0)
  await look(5_000)
  expect([damaged.isCoded(), other.isCoded()]).toEqual([false, true])

  await store.put([{ digest, kind: 'chunk', bytes }])
  await look(9_999)
  expect(damaged.isCoded()).toBe(false)
  await look(10_000)
  expect(damaged.isCoded()).toBe(true)
})

test('slicer: a file that was changed in place is coded after a minute, and its past versions are not', async () => {
  const it = await NamespaceWorld.create()
  const { namespace, references } = await it.start()
  // Such large files are alone in their extents.
  const file = pieces(randomBytes(33 * MIB, 1), MIB)
  await collect(namespace.putStream(file, '/disk', { policy: '2+1' }))
  const versions: Uint8Array[] = []
  for (const offset of [0, MIB]) {
    await namespace.editor.write('/disk', offset, Uint8Array.of(1, 2, 3))
    versions.push(parseCid(`${(await namespace.stat('/disk')).cid}`).bytes)
  }
  const areCoded = () => versions.map((fileId) => isSliced(it.authority.state, fileId))
  const look = await slicerOf(it, references)

  await look(0)
  await look(59_000)
  expect(areCoded()).toEqual([false, false])
  await look(60_000)
  await look(3_600_000)
  expect(areCoded()).toEqual([false, true])
})

test('slicer: a single chunk is only striped if it is the end of a large file', () => {
  const chunks = [{ digest: new Uint8Array(32), sizeBytes: MIB }]
  const files = { chunks, manifests: [new Uint8Array(9)], load: async () => new Uint8Array(MIB) }
  const code = { data: 4, parity: 2 }
  expect(canBeSliced({ ...files, isPart: false }, code)).toBe(false)
  expect(canBeSliced({ ...files, isPart: true }, code)).toBe(true)
})

test('slicer: an extent in which no chunk begins is striped with the last chunk of its file', async () => {
  const it = await NamespaceWorld.create()
  const { namespace } = await it.start()
  const file = async function* () {
    yield new Uint8Array(64 * MIB + 1)
  }
  await collect(namespace.putStream(file(), '/file', { chunkSizeBytes: 3 * MIB }))
  const view = it.authority.state as unknown as View
  const files = await readExtent(view, 2, extentOf(view, 2)!, it.store, {})
  expect(files).toMatchObject({ isPart: true, chunks: [{ sizeBytes: MIB + 1 }] })
})
