// @module-tag full
/** The background job that rewrites extents and files, tested with a manual clock. */

import type { CID } from 'multiformats/cid'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { sha256, treeBlocks } from '../../src/content/index.js'
import { untidyFileKey } from '../../src/metadata/contents/keys.js'
import {
  contentOf,
  type ExtentGroup,
  ExtentIndex,
  extentWith,
  holdersOf,
  purgeOf,
  ROOT_DIRECTORY,
  segmentsOf,
} from '../../src/metadata/index.js'
import { NODE_RECORDS } from '../../src/metadata/members/index.js'
import { newNode, nodeKey } from '../../src/metadata/members/records.js'
import { bytesOfKey, PREFIX } from '../../src/metadata/state-machine/index.js'
import { silentLog } from '../../src/observability/index.js'
import { loadedRuns } from '../../src/write/blocks.js'
import { copiesOfPut, deadBytesOn, type Rewriter, rewriter } from '../../src/write/index.js'
import { fileId, place } from '../metadata/namespace-support.js'
import { CHUNK_BYTES, randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { ManualTime } from '../support/manual-time.js'
import {
  edit,
  NamespaceWorld,
  putBytes,
  SELF,
  SoloMetadata,
  writeAt,
} from '../support/namespace.js'
import { placedBlocks } from '../support/placed-blocks.js'
import { eventually } from '../support/temp.js'

const MIB = 1024 * 1024
/** The size of a file that is too small to be coded alone. */
const SMALL_BYTES = 3 * CHUNK_BYTES
const MINUTE_MS = 60_000

/** Each node has a rewriter, but all of them use the writes of this node. */
async function cluster(others = 2) {
  const it = await NamespaceWorld.create()
  it.addHolders(others)
  const node = await it.start()
  const { metadata } = it
  const { state } = metadata
  const overview = { index: new ExtentIndex() }
  let ms = 0
  const workers: Rewriter[] = []
  const looks = [SELF, ...it.others.map(({ peerId }) => peerId)].map((peerId) => {
    let wake = () => worker.start()
    let onEnd = () => {}
    const after = (_: number, run: () => void) => {
      wake = async () => run()
      onEnd()
      return () => {}
    }
    const clock = { monotonicMs: () => ms }
    const components = {
      writes: node.writes,
      // Only the test wakes the rewriter.
      metadata: { read: metadata.read.bind(metadata), onApplied: () => () => {} },
      overview,
      clock,
      timers: { after },
      log: silentLog,
    }
    const worker = rewriter(components, { peerId })
    workers.push(worker)
    onTestFinished(() => worker.stop())
    return () =>
      new Promise<void>((resolve) => {
        onEnd = resolve
        wake()
      })
  })
  /** Each node looks once at each of these times. */
  const look = async (...times: number[]) => {
    for (ms of times) {
      for (const once of looks) {
        overview.index = new ExtentIndex()
        await overview.index.load(state)
        await once()
      }
    }
  }
  return {
    it,
    node,
    state,
    look,
    reclaimableBytes: () => workers[0]!.reclaimableBytes((peerId) => peerId === SELF),
    /** Compacts what this node stores, as `gc` does. */
    compact: () => collect(workers[0]!.compact((peerId) => peerId === SELF, {})),
    /** Makes the rewriters see this much free space on every node. */
    setFreeBytes: (freeBytes: number) => {
      const nodes = node.writes.nodes().map((each) => ({ ...each, freeBytes }))
      vi.spyOn(node.writes, 'nodes').mockReturnValue(nodes)
    },
    /** Looks until all work is done that has to wait for less than a minute. */
    settle: () => look(...[1, 2, 3, 4].map((step) => ms + step * 15_000)),
    codeOf: ({ bytes }: CID) => {
      const { coding } = extentWith(state, bytes)!
      return coding && `${coding.needed}+${coding.slices.length - coding.needed}`
    },
    apply: (path: string, policy: string) =>
      metadata.execute({ type: 'applyPolicy', place: place(path), policy }),
    rewrites: () => metadata.commands.filter(({ type }) => type.startsWith('rewrite')).length,
  }
}

describe('rewriter: extents', () => {
  test('small files are coded together once no new file has arrived for five seconds', async () => {
    const { it, node, look, settle, codeOf, rewrites } = await cluster()
    const files = [1, 2, 3].map((seed) => randomBytes(SMALL_BYTES + seed, seed))
    const cids: CID[] = []
    for (const [at, bytes] of files.entries()) {
      cids.push(await putBytes(node, `/${at}`, bytes, { policy: '2+1' }))
      await look(4_000 * at)
    }
    await look(12_999)
    expect(rewrites()).toBe(0)
    await look(13_000)
    expect(cids.map(codeOf)).toEqual(['2+1', '2+1', '2+1'])
    await settle()
    expect(rewrites()).toBe(1)
    const placed = await placedBlocks(it)
    expect(placed.sizeBytes).toBeLessThan(6 * SMALL_BYTES)
    for (const [at, cid] of cids.entries()) await placed.expectFile(cid, files[at]!, [SELF])
  })

  // The segments of a file beyond 64 GiB are this large.
  test('the slices of an extent of more than 64 MiB are not mistaken for files', async () => {
    const { it, node, state, settle, rewrites } = await cluster()
    const bytes = randomBytes(6 * MIB, 1)
    const source = await putBytes(node, '/source', bytes)
    const signal = new AbortController().signal
    const wanted = copiesOfPut(state, '2+1')
    const write = await node.writes.begin({ wanted, caller: undefined, signal })
    onTestFinished(() => write.close())
    const writer = write.beginExtent({ isCoded: true })
    const load = write.loader(source)
    const blocks = await collect(treeBlocks(source, load))
    for await (const run of loadedRuns(blocks.map((block) => ({ ...block, load }))))
      await writer.add(run)
    const { written } = await writer.end([source])
    const slices = written.coding!.slices.map((slice) => ({ ...slice, sizeBytes: 128 * MIB }))
    const large = { ...written, coding: { ...written.coding!, slices } }
    const segment = { fileId: fileId('segment'), sizeBytes: 256 * MIB, isIndex: false }
    const how = { transactionId: write.id, policy: '2+1', copies: 2 }
    await write.execute({ type: 'addSegments', ...how, segments: [{ ...segment, written: large }] })
    const begin = vi.spyOn(node.writes, 'begin')
    await settle()
    expect([begin.mock.calls.length, rewrites()]).toEqual([0, 0])
    expect(extentWith(it.metadata.state, segment.fileId)?.coding?.slices).toHaveLength(3)
  })

  test('a single chunk is not worth coding', async () => {
    const { node, settle, rewrites } = await cluster()
    await putBytes(node, '/a', randomBytes(1000, 1), { policy: '2+1' })
    await settle()
    expect(rewrites()).toBe(0)
  })

  test('a policy change is applied in both directions', async () => {
    const { it, node, settle, codeOf, apply } = await cluster(4)
    const bytes = randomBytes(6 * MIB, 1)
    const cid = await putBytes(node, '/a', bytes)
    for (const [policy, code, space] of [
      ['2+1', '2+1', 1.5],
      ['3+2', '3+2', 5 / 3],
      ['2-copies', undefined, 2],
    ] as const) {
      await apply('/a', policy)
      await settle()
      expect(codeOf(cid)).toBe(code)
      const placed = await placedBlocks(it)
      expect(placed.sizeBytes / bytes.length).toBeCloseTo(space, 1)
      await placed.expectFile(cid, bytes, [SELF])
    }
  })

  test.for([1, 2])(
    'slices become full copies if %d of their three nodes are drained',
    async (count) => {
      const { it, node, state, settle, codeOf } = await cluster()
      const bytes = randomBytes(6 * MIB, 1)
      const cid = await putBytes(node, '/a', bytes, { policy: '2+1' })
      await settle()
      expect(codeOf(cid)).toBe('2+1')
      for (const { peerId } of it.others.splice(0, count)) {
        const record = newNode({ peerId, incarnation: 1, name: '', zone: '', addrs: [] }, 0)
        const value = NODE_RECORDS.encode({ ...record, draining: true })
        state.rows.set(nodeKey(peerId), [bytesOfKey(nodeKey(peerId)), value])
      }
      await settle()
      expect(codeOf(cid)).toBeUndefined()
      expect(holdersOf(state, cid.bytes).sort()).toEqual(
        [SELF, ...it.others.map(({ peerId }) => peerId)].sort(),
      )
    },
  )

  test.each(['is offline', 'fails'])(
    'slices are not released in favour of a single copy because every other node %s',
    async (what) => {
      const { it, node, settle, look, codeOf, apply } = await cluster()
      const cid = await putBytes(node, '/a', randomBytes(6 * MIB, 1), { policy: '2+1' })
      await apply('/a', '3-copies')
      const { others, onStore } = it
      if (what === 'is offline') it.others = others.map((each) => ({ ...each, isOnline: false }))
      else it.onStore = () => Promise.reject(new DpsError('UNAVAILABLE', 'it has crashed'))
      await settle()
      expect(codeOf(cid)).toBe('2+1')
      Object.assign(it, { others, onStore })
      await look(60 * MINUTE_MS)
      expect(codeOf(cid)).toBeUndefined()
    },
  )

  test('an unreadable extent does not block the others, and is retried', async () => {
    const { it, node, look, codeOf } = await cluster(3)
    const bytes = randomBytes(SMALL_BYTES, 1)
    const cids = [
      await putBytes(node, '/a', bytes, { policy: '2+1' }),
      await putBytes(node, '/b', randomBytes(SMALL_BYTES, 2), { policy: '3+1' }),
    ]
    const chunk = bytes.subarray(0, CHUNK_BYTES)
    for (const disk of [it.store, ...it.members])
      await disk.quarantine(sha256(chunk), 'a bit flipped')
    await look(0, 5_000)
    expect(cids.map(codeOf)).toEqual([undefined, '3+1'])
    await it.store.put([{ digest: sha256(chunk), kind: 'chunk', bytes: chunk }])
    await look(9_999)
    expect(codeOf(cids[0]!)).toBeUndefined()
    await look(10_000)
    expect(codeOf(cids[0]!)).toBe('2+1')
  })

  test('purged data is erased from slices immediately, and removed data once it makes up the majority', async () => {
    const { it, node, state, settle } = await cluster()
    const files = [1, 2, 3, 4].map((seed) => randomBytes(SMALL_BYTES, seed))
    const cids: CID[] = []
    for (const [at, bytes] of files.entries())
      cids.push(await putBytes(node, `/${at}`, bytes, { policy: '2+1' }))
    await settle()
    const left = async () => {
      await node.namespace.past.empty({ all: true })
      await settle()
      const placed = await placedBlocks(it)
      await placed.expectFile(cids[3]!, files[3]!, [SELF])
      return files.map((bytes) => placed.hasChunk(bytes.subarray(0, CHUNK_BYTES)))
    }
    const [slice] = extentWith(state, cids[0]!.bytes)!.coding!.slices
    const entries = [{ directoryId: ROOT_DIRECTORY, name: '0' }]
    await it.metadata.execute({
      type: 'purge',
      fileId: cids[0]!.bytes,
      entries,
      versions: [],
      by: SELF,
    })
    expect(await left()).toEqual([false, true, true, true])
    // So its holders erase it at once.
    expect(purgeOf(state, slice!)).toBeDefined()
    await node.namespace.remove('/1')
    expect(await left()).toEqual([false, true, true, true])
    await node.namespace.remove('/2')
    expect(await left()).toEqual([false, false, false, true])
  })
})

describe('rewriter: compaction', () => {
  /** Stores ten files in one coded extent, and deletes the first one permanently. */
  async function withDeadBytes() {
    const all = await cluster()
    const { it, node, settle } = all
    const files = Array.from({ length: 10 }, (_, seed) => randomBytes(SMALL_BYTES, seed + 1))
    const cids: CID[] = []
    for (const [at, bytes] of files.entries())
      cids.push(await putBytes(node, `/${at}`, bytes, { policy: '2+1' }))
    await settle()
    await node.namespace.remove('/0')
    await settle()
    // The trash still has the file.
    expect(all.reclaimableBytes()).toBe(0)
    await node.namespace.past.empty({ all: true })
    await settle()
    expect([all.reclaimableBytes(), all.rewrites()]).toEqual([SMALL_BYTES / 2, 1])
    const expectCompacted = async () => {
      await settle()
      expect([all.reclaimableBytes(), all.rewrites()]).toEqual([0, 2])
      const placed = await placedBlocks(it)
      expect(placed.hasChunk(files[0]!.subarray(0, CHUNK_BYTES))).toBe(false)
      await placed.expectFile(cids[9]!, files[9]!, [SELF])
    }
    return { ...all, expectCompacted }
  }

  test('a tenth of an extent is left alone until gc asks for it', async () => {
    const { look, rewrites, compact, expectCompacted } = await withDeadBytes()
    await look(...[1, 24, 30 * 24].map((hours) => hours * 60 * MINUTE_MS))
    expect(rewrites()).toBe(1)
    await compact()
    await expectCompacted()
  })

  test('a lack of space reclaims it, even if no node has any left', async () => {
    const { setFreeBytes, expectCompacted } = await withDeadBytes()
    setFreeBytes(0)
    await expectCompacted()
  })

  test('nothing is compacted into full copies, which would take more space', async () => {
    const { node, compact, settle, rewrites } = await withDeadBytes()
    const nodes = node.writes.nodes().map((each, at) => ({ ...each, isCounted: at < 2 }))
    vi.spyOn(node.writes, 'nodes').mockReturnValue(nodes)
    await compact()
    await settle()
    expect(rewrites()).toBe(1)
  })

  test('the dead bytes of an extent with too few slices are not reclaimable', () => {
    const deadBytesWith = (...states: string[]) => {
      const holders = states.map((state, slice) => ({ peerId: `${slice}`, state, slice }))
      const group = { deadBytes: 100, needed: 2, holders } as unknown as ExtentGroup
      return deadBytesOn([group], (peerId) => peerId === '0')
    }
    expect(deadBytesWith('confirmed', 'confirmed', 'pending')).toBe(50)
    expect(deadBytesWith('confirmed', 'pending', 'pending')).toBe(0)
  })

  test.for(['gc', 'a lack of space'])(
    '%s reclaims a mostly unused segment without waiting',
    async (cause) => {
      const { node, state, look, compact, setFreeBytes, reclaimableBytes } = await cluster()
      const base = await putBytes(node, '/a', randomBytes(12 * MIB, 1))
      await edit(node, '/a', (file) => file.resize(5 * MIB))
      await node.namespace.past.empty({ all: true })
      await look(0)
      expect(reclaimableBytes() / MIB).toBeCloseTo(7, 0)
      if (cause === 'gc') await compact()
      else setFreeBytes(0)
      await look(MINUTE_MS)
      expect([contentOf(state, base.bytes), reclaimableBytes()]).toEqual([undefined, 0])
    },
  )

  test('only gc reclaims a segment of which a third is unused', async () => {
    const { node, state, look, compact } = await cluster()
    const base = await putBytes(node, '/a', randomBytes(12 * MIB, 1))
    await edit(node, '/a', (file) => file.resize(8 * MIB))
    await node.namespace.past.empty({ all: true })
    await look(0, 11 * MINUTE_MS)
    expect(contentOf(state, base.bytes)).toBeDefined()
    await compact()
    expect(contentOf(state, base.bytes)).toBeUndefined()
  })
})

describe('rewriter: files', () => {
  test('with many untidy files, a scan reads only the changed ones, until a purge or a long idle period', async () => {
    const time = new ManualTime()
    const metadata = new SoloMetadata()
    const keys = Array.from({ length: 5_000 }, (_, i) => untidyFileKey(fileId(`${i}`))).sort()
    let reads = 0
    const view = {
      appliedIndex: 1,
      get: (key: string) => {
        if (!key.startsWith(PREFIX.segments)) return undefined
        reads++
        return { record: () => [] }
      },
      range: async function* ({ gte, limit }: { gte: Uint8Array; limit?: number }) {
        const from = Buffer.from(gte).toString('latin1')
        const page = keys.filter((key) => key >= from).slice(0, limit)
        yield page.map((key) => [bytesOfKey(key)])
      },
    }
    metadata.state = view as never
    const components = {
      writes: { nodes: () => [] },
      metadata,
      overview: { index: new ExtentIndex() },
      clock: time.clock,
      timers: time.timers,
      log: silentLog,
    }
    const worker = rewriter(components as never, { peerId: SELF })
    onTestFinished(() => worker.stop())
    worker.start()
    const readsAfter = async (ms: number, ...written: string[]) => {
      reads = 0
      if (written.length > 0) view.appliedIndex++
      metadata.applied(written)
      // A round takes several scans.
      for (let [before, stepMs] = [-1, ms]; reads > before; stepMs = 15_001) {
        before = reads
        time.goTo(time.nowMs + stepMs)
        await eventually('it waits', () => time.pending > 0)
        expect(reads - before).toBeLessThanOrEqual(500)
        // It doesn't slow down as an idle worker does.
        if (reads - before === 500) expect(worker.status().nextInMs).toBeLessThanOrEqual(2_000)
      }
      return reads
    }
    expect(await readsAfter(0)).toBe(5_000)
    expect(await readsAfter(20_000, `${PREFIX.entries}a`)).toBe(0)
    expect(await readsAfter(20_000, keys[7]!)).toBe(1)
    expect(await readsAfter(10 * MINUTE_MS)).toBe(5_000)
    expect(await readsAfter(20_000, `${PREFIX.purges}a`)).toBe(5_000)
    expect(await readsAfter(10 * MINUTE_MS)).toBe(0)
  })

  test('a mostly unused segment is dropped after ten minutes, unless an earlier version needs it', async () => {
    const { it, node, state, look } = await cluster()
    const bytes = randomBytes(12 * MIB, 1)
    const base = await putBytes(node, '/a', bytes)
    const cid = await edit(node, '/a', (file) => file.resize(5 * MIB))
    await look(0, 10 * MINUTE_MS)
    expect(segmentsOf(state, cid.bytes)![1]).toMatchObject({ fileId: base.bytes, usedPercent: 41 })
    await node.namespace.past.empty({ all: true })
    await look(11 * MINUTE_MS, 20 * MINUTE_MS)
    expect(contentOf(state, base.bytes)).toBeDefined()
    await look(21 * MINUTE_MS)
    expect(contentOf(state, base.bytes)).toBeUndefined()
    const placed = await placedBlocks(it)
    expect(placed.sizeBytes / (5 * MIB)).toBeCloseTo(3, 1)
    await placed.expectFile(cid, bytes.subarray(0, 5 * MIB), [SELF])
  })

  test.each(['default', '2+1'])(
    '%s: purged data is erased from a segment shared with another file',
    async (policy) => {
      const { it, node, state, settle } = await cluster()
      const bytes = randomBytes(8 * MIB, 1)
      const secret = Buffer.from(bytes.subarray(0, CHUNK_BYTES))
      const base = await putBytes(node, '/secret', bytes, { policy })
      await it.metadata.execute({
        type: 'copy',
        items: [{ from: place('/secret'), to: place('/a') }],
      })
      const cid = await writeAt(node, '/a', bytes.fill(0, 0, 9).subarray(0, 9), 0)
      await node.namespace.past.empty({ all: true })
      const entries = [{ directoryId: ROOT_DIRECTORY, name: 'secret' }]
      await it.metadata.execute({
        type: 'purge',
        fileId: base.bytes,
        entries,
        versions: [],
        by: SELF,
      })
      expect((await placedBlocks(it)).hasChunk(secret)).toBe(true)
      await settle()
      expect(contentOf(state, base.bytes)).toBeUndefined()
      const placed = await placedBlocks(it)
      expect(placed.hasChunk(secret)).toBe(false)
      await placed.expectFile(cid, bytes, [SELF])
    },
  )

  test("a purged chunk is erased from its segment even if it was overwritten with another chunk's data", async () => {
    const { it, node, settle } = await cluster()
    const bytes = randomBytes(8 * MIB, 1).fill(0, 4 * MIB, 5 * MIB)
    const secret = Buffer.from(bytes.subarray(0, CHUNK_BYTES))
    const base = await putBytes(node, '/secret', bytes)
    await it.metadata.execute({
      type: 'copy',
      items: [{ from: place('/secret'), to: place('/a') }],
    })
    await writeAt(node, '/a', new Uint8Array(CHUNK_BYTES), 0)
    await node.namespace.past.empty({ all: true })
    const entries = [{ directoryId: ROOT_DIRECTORY, name: 'secret' }]
    await it.metadata.execute({
      type: 'purge',
      fileId: base.bytes,
      entries,
      versions: [],
      by: SELF,
    })
    await settle()
    expect((await placedBlocks(it)).hasChunk(secret)).toBe(false)
  })

  test("a purged file's small segment is erased from slices shared with other files", async () => {
    const { it, node, state, settle } = await cluster()
    await putBytes(node, '/a', randomBytes(8 * MIB, 1), { policy: '2+1' })
    const secret = randomBytes(CHUNK_BYTES, 2)
    const cid = await writeAt(node, '/a', secret, 0)
    const other = await putBytes(node, '/other', randomBytes(SMALL_BYTES, 3), { policy: '2+1' })
    await settle()
    expect(extentWith(state, other.bytes)).toMatchObject({ contents: 2, coding: { needed: 2 } })
    const entries = [{ directoryId: ROOT_DIRECTORY, name: 'a' }]
    await it.metadata.execute({
      type: 'purge',
      fileId: cid.bytes,
      entries,
      versions: [],
      by: SELF,
    })
    await settle()
    expect((await placedBlocks(it)).hasChunk(secret)).toBe(false)
  })

  test('changed segments produce a new index, which lets open files detect them', async () => {
    const { node, state, look } = await cluster()
    const base = await putBytes(node, '/a', randomBytes(8 * MIB, 1))
    const cid = await writeAt(node, '/a', randomBytes(6 * MIB, 2), 0)
    const before = segmentsOf(state, cid.bytes)!
    await node.namespace.past.empty({ all: true })
    await look(0, 10 * MINUTE_MS)
    expect(contentOf(state, base.bytes)).toBeUndefined()
    const after = segmentsOf(state, cid.bytes)!
    expect(after).toHaveLength(before.length)
    expect(after[0]!.fileId).not.toEqual(before[0]!.fileId)
  })

  test('a public file is not joined while it does not fit', async () => {
    const { it, node, state, look, apply } = await cluster()
    await putBytes(node, '/a', randomBytes(8 * MIB, 1), { policy: '2+1' })
    const cid = await writeAt(node, '/a', Buffer.from('changed'), 0)
    await apply('/a', 'public')
    // Otherwise the nodes would get whole copies of the segments first, and need no more room.
    it.metadata.failure = ({ type }) =>
      type === 'rewriteExtent'
        ? { error: new DpsError('ABORTED', 'not now'), applied: false }
        : undefined
    const nodes = node.writes.nodes().map((each) => ({ ...each, freeBytes: MIB }))
    const small = vi.spyOn(node.writes, 'nodes').mockReturnValue(nodes)
    await look(0)
    expect(segmentsOf(state, cid.bytes)).toBeDefined()
    small.mockRestore()
    await look(MINUTE_MS)
    expect(segmentsOf(state, cid.bytes)).toBeUndefined()
  })

  test('a file that becomes public is joined, and a large one that is no longer public is split', async () => {
    const { it, node, state, settle, apply, rewrites } = await cluster()
    const bytes = randomBytes(65 * MIB, 1)
    const cid = await putBytes(node, '/a', bytes, { policy: 'public' })
    const sizes = () =>
      segmentsOf(state, cid.bytes)
        ?.slice(1)
        .map(({ sizeBytes }) => sizeBytes / MIB)
    await settle()
    expect(sizes()).toBeUndefined()
    for (const [policy, expected] of [
      ['default', [64, 1]],
      ['public', undefined],
    ] as const) {
      await apply('/a', policy)
      await settle()
      expect(sizes()).toEqual(expected)
      await (await placedBlocks(it)).expectFile(cid, bytes, [SELF, 'm0'])
    }
    expect(rewrites()).toBe(2)
  })
})

test("a rewrite's lease is not named after a put, because `gc` prints it", async () => {
  const { it, node, settle } = await cluster()
  await putBytes(node, '/f', randomBytes(SMALL_BYTES, 1), { policy: '2+1' })
  const openLease = vi.spyOn(node.references, 'openLease')
  await settle()
  expect(it.metadata.commands.map(({ type }) => type)).toContain('rewriteExtent')
  const purposes = openLease.mock.calls.map(([{ purpose }]) => purpose)
  expect(purposes).toContain('rewrite in the background')
  expect(purposes).not.toContain('put')
})
