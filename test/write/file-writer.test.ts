// @module-tag full
/** How a write divides files into extents, codes them, and shares the segments of other files. */
import { setTimeout } from 'node:timers/promises'
import type { CID } from 'multiformats/cid'
import { describe, expect, type MockInstance, test, vi } from 'vitest'
import { DpsError, raceSignal } from '../../src/base/index.js'
import { openFile, openSubtree } from '../../src/content/composed-tree.js'
import { cidOf, cidOfBytes, sha256 } from '../../src/content/index.js'
import { Buckets, type ObjectDetails } from '../../src/drive/index.js'
import {
  contentOf,
  copiesCount,
  extentWith,
  segmentsOf,
  statEntry,
} from '../../src/metadata/index.js'
import { namesOfPath } from '../../src/metadata/namespace/paths.js'
import { CHUNK_BYTES, randomBytes } from '../support/data.js'
import { collect, pieces } from '../support/files.js'
import { bytesAt, edit, NamespaceWorld, putBytes, SELF, writeAt } from '../support/namespace.js'
import { placedBlocks } from '../support/placed-blocks.js'
import { eventually } from '../support/temp.js'

const MIB = 1024 * 1024

/** This node and so many others. */
async function cluster(others: number) {
  const it = await NamespaceWorld.create()
  it.addHolders(others)
  const { onStore: store, metadata } = it
  const sent = { bytes: 0 }
  it.onStore = (peerId, lease, chunks) => {
    for (const { bytes } of chunks) sent.bytes += bytes.length
    return store(peerId, lease, chunks)
  }
  const { state } = metadata
  const segments = (cid: CID) => segmentsOf(state, cid.bytes)?.slice(1) ?? []
  return { it, state, sent, segments, node: await it.start() }
}

describe('write: large streams', () => {
  test.each([
    { policy: '2-copies', space: 2 },
    { policy: '2+1', space: 1.5 },
  ])('$policy: each full extent is a segment with its own holders', async ({ policy, space }) => {
    const { it, state, node, segments } = await cluster(2)
    const bytes = randomBytes(70 * MIB, 1)
    const cid = await putBytes(node, '/a', bytes, { policy })
    expect(segments(cid)).toMatchObject(
      [64, 6].map((mib) => ({ sizeBytes: mib * MIB, usedPercent: 100 })),
    )
    const isCoded = segmentsOf(state, cid.bytes)!.map(
      ({ fileId }) => 'coding' in extentWith(state, fileId)!,
    )
    expect(isCoded).toEqual([false, space < 2, space < 2])
    const placed = await placedBlocks(it)
    expect(placed.sizeBytes / bytes.length).toBeCloseTo(space, 1)
    await placed.expectFile(cid, bytes, [SELF])
    if (space < 2) expect((await it.store.stats()).bytes).toBeLessThan(0.51 * bytes.length)
    expect((await bytesAt(node, '/a')).equals(bytes)).toBe(true)
  })

  test('a segment is committed while the stream continues, and released if the stream fails', async () => {
    const { state, node } = await cluster(0)
    async function* failing() {
      yield* pieces(randomBytes(80 * MIB, 1), MIB)
      await eventually('the cluster keeps a segment', () => state.keys('c/').length === 1)
      throw new DpsError('CANCELLED', 'the client is gone')
    }
    await expect(collect(node.namespace.putStream(failing(), '/a'))).rejects.toMatchObject({
      code: 'CANCELLED',
    })
    await eventually('the upload is closed', () => state.keys('u/').length === 0)
    expect(state.keys('c/')).toEqual([])
  })
})

describe('write: streaming erasure coding', () => {
  // Too large for the intake.
  const bytes = randomBytes(18 * MIB + 5, 1)

  test('a file of less than 1 MiB gets full copies, and so does a large one while there are too few nodes', async () => {
    const { it, state, node } = await cluster(2)
    for (const [policy, file] of [
      ['2+1', bytes.subarray(0, 1e6)],
      ['4+2', bytes],
    ] as const) {
      const cid = await putBytes(node, `/${policy}`, file, { policy })
      expect(extentWith(state, cid.bytes)).not.toHaveProperty('coding')
      await (await placedBlocks(it)).expectFile(cid, file, [SELF, 'm0'])
    }
  })

  test.each(['fails', 'is silent', 'loses what it has not synced'])(
    'a holder that %s is marked pending',
    async (what) => {
      const { it, state, node } = await cluster(5)
      const { onStore } = it
      const fail = () => Promise.reject(new DpsError('UNAVAILABLE', 'it has crashed'))
      it.onStore = (peerId, lease, chunks, options) => {
        if (peerId === 'm1' && what === 'fails') return fail()
        if (peerId === 'm1' && what === 'is silent')
          return raceSignal(new Promise<never>(() => {}), options?.signal)
        return onStore(peerId, lease, chunks)
      }
      it.onSync = async (peerId) => (peerId === 'm1' ? fail() : undefined)
      const cid = await putBytes(node, '/a', bytes, { policy: '4+2' })
      const { holders, coding } = extentWith(state, cid.bytes)!
      expect(coding?.slices).toHaveLength(6)
      expect(holders.filter(({ state }) => state === 'pending')).toMatchObject([{ peerId: 'm1' }])
      expect(copiesCount(state, cid.bytes)).toBe(2)
      await (await placedBlocks(it)).expectFile(cid, bytes, [SELF])
    },
  )

  test('the put waits for a holder whose disk is briefly busy', async () => {
    const { it, state, node } = await cluster(5)
    it.onSync = async (peerId, _, options) => {
      if (peerId === 'm1') await setTimeout(1500, undefined, options)
    }
    const cid = await putBytes(node, '/a', bytes, { policy: '4+2' })
    expect(copiesCount(state, cid.bytes)).toBe(3)
  })

  test.each([
    { full: ['m0', 'm1', 'm2'], policy: '4+2', code: 'RESOURCE_EXHAUSTED' },
    { full: ['m0'], policy: 'safe', code: 'UNAVAILABLE' },
  ])('$policy: nothing is committed if $full are full', async ({ full, policy, code }) => {
    const { it, state, node } = await cluster(5)
    state.run({
      type: 'setPolicy',
      name: 'safe',
      policy: { needed: 4, shards: 6, minCopies: 3, announce: false },
    })
    it.onStore = async (peerId) => {
      if (full.includes(peerId)) throw new DpsError('RESOURCE_EXHAUSTED', 'the disk is full')
    }
    const message = expect.stringContaining('the disk is full')
    await expect(putBytes(node, '/a', bytes, { policy })).rejects.toMatchObject({ code, message })
    expect(state.keys('c/')).toEqual([])
  })
})

describe('write: photos', () => {
  const photo = randomBytes(3e6, 1)

  /** A witness with three disks. */
  async function server() {
    const found = await cluster(3)
    found.it.self = { ...found.it.self, isCounted: false, isWitness: true }
    return found
  }

  test('a photo is sent once, as slices', async () => {
    const { it, state, sent, node } = await server()
    const cid = await putBytes(node, '/a', photo, { policy: '2+1' })
    expect(extentWith(state, cid.bytes)!.coding?.slices).toHaveLength(3)
    expect(sent.bytes / photo.length).toBeLessThan(1.6)
    await (await placedBlocks(it)).expectFile(cid, photo, ['m0'])
  })

  test('the full copy that replaces the slices is durable before it is committed', async () => {
    const { it, node } = await cluster(2)
    it.onSync = () =>
      setTimeout(100).then(() => Promise.reject(new DpsError('UNAVAILABLE', 'gone')))
    const [put, barrier] = [vi.spyOn(it.store, 'put'), vi.spyOn(it.store, 'barrier')]
    await putBytes(node, '/a', photo, { policy: '2+1' })
    const lastCall = ({ mock }: MockInstance) => mock.invocationCallOrder.at(-1)!
    expect(lastCall(barrier)).toBeGreaterThan(lastCall(put))
  })

  test.each([20_000, 3e6, 70 * MIB])('a witness stores none of %d bytes', async (sizeBytes) => {
    const { it, node } = await server()
    for (const [seed, policy] of ['2+1', '2-copies'].entries()) {
      const bytes = randomBytes(sizeBytes, seed + 1)
      const cid = await putBytes(node, `/${policy}`, bytes, { policy })
      await (await placedBlocks(it)).expectFile(cid, bytes, ['m0'])
    }
    expect((await it.store.stats()).bytes).toBe(0)
  })

  test.for([
    ...['is offline', 'fails', 'is silent', 'hangs in a sync', 'loses what it has not synced'].map(
      (what) => [what, 3e6] as const,
    ),
    ...['fails', 'is silent'].map((what) => [what, 20_000] as const),
  ])('if a disk %s, a file of %d bytes gets two full copies', async ([what, sizeBytes]) => {
    const { it, state, node } = await server()
    const { onStore } = it
    const fail = () => Promise.reject(new DpsError('UNAVAILABLE', 'it has crashed'))
    let broken: string | undefined
    if (what === 'is offline') it.others[1] = { ...it.others[1]!, isOnline: false }
    else {
      it.onStore = (peerId, lease, chunks, options) => {
        broken ??= peerId
        if (peerId === broken && what === 'fails') return fail()
        if (peerId === broken && what === 'is silent')
          return raceSignal(new Promise<never>(() => {}), options?.signal)
        return onStore(peerId, lease, chunks)
      }
      it.onSync = async (peerId, _, options) => {
        if (peerId !== broken) return
        await (what === 'hangs in a sync'
          ? raceSignal(new Promise(() => {}), options?.signal)
          : fail())
      }
    }
    const bytes = photo.subarray(0, sizeBytes)
    const cid = await putBytes(node, '/a', bytes, { policy: '2+1' })
    const { holders, coding } = extentWith(state, cid.bytes)!
    expect([coding, copiesCount(state, cid.bytes)]).toEqual([undefined, 2])
    await (await placedBlocks(it)).expectFile(cid, bytes, [holders[0]!.peerId])
  })
})

describe('write: files composed from other files', () => {
  test.each(['3-copies', '2+1'])(
    '%s: an in-place change sends only its chunk, and a copy sends nothing',
    async (policy) => {
      const { it, node, sent, segments } = await cluster(2)
      const bytes = randomBytes(8 * MIB, 1)
      const base = await putBytes(node, '/a', bytes, { policy })
      sent.bytes = 0
      const cid = await writeAt(node, '/a', bytes.fill(7, MIB, MIB + 9).subarray(MIB, MIB + 9), MIB)
      expect(sent.bytes).toBeLessThan(2 * CHUNK_BYTES + 20_000)
      expect(segments(cid)).toEqual([
        { fileId: base.bytes, sizeBytes: 8 * MIB, usedPercent: 96 },
        { fileId: expect.anything(), sizeBytes: CHUNK_BYTES, usedPercent: 100 },
      ])
      await (await placedBlocks(it)).expectFile(cid, bytes, [SELF])
      await node.namespace.past.empty({ all: true })
      await (await placedBlocks(it)).expectFile(cid, bytes, ['m0'])

      sent.bytes = 0
      const { handle } = await node.editing.open('/a', {
        client: 'test',
        owner: 'me',
        canWrite: false,
      })
      await putBytes(node, '/copy', new Uint8Array(0), { policy })
      const copy = await edit(node, '/copy', (file) =>
        file.copyFrom(handle.named.file, 0, 0, bytes.length),
      )
      await node.editing.close(handle)
      expect(sent.bytes).toBeLessThan(20_000)
      await (await placedBlocks(it)).expectFile(copy, bytes)
    },
  )

  test('the new chunks of a change are erasure coded immediately if they fill a stripe', async () => {
    const { it, state, node, sent, segments } = await cluster(5)
    const bytes = randomBytes(6 * MIB, 1)
    await putBytes(node, '/a', bytes, { policy: '4+2' })
    const changed = randomBytes(4 * CHUNK_BYTES, 2)
    bytes.set(changed, MIB)
    sent.bytes = 0
    const cid = await writeAt(node, '/a', changed, MIB)
    expect(extentWith(state, segments(cid)[1]!.fileId)?.coding?.slices).toHaveLength(6)
    expect(sent.bytes).toBeLessThan(1.5 * changed.length)
    await (await placedBlocks(it)).expectFile(cid, bytes, [SELF, 'm0'])
  })

  test('tiny segments from many changes are merged by a later change', async () => {
    const { it, node, segments } = await cluster(2)
    const bytes = randomBytes(12 * MIB, 1)
    let cid = await putBytes(node, '/a', bytes)
    const counts: number[] = []
    for (let change = 0; change < 20; change++) {
      const at = change * CHUNK_BYTES
      cid = await writeAt(node, '/a', bytes.fill(7, at, at + 9).subarray(at, at + 9), at)
      counts.push(segments(cid).length)
    }
    expect(counts.slice(15)).toEqual([17, 18, 2, 3, 4])
    await node.namespace.past.empty({ all: true })
    await (await placedBlocks(it)).expectFile(cid, bytes, [SELF])
  })

  test('a multi-terabyte sparse file takes only a few chunks', async () => {
    const { it, node } = await cluster(2)
    const chunk = randomBytes(CHUNK_BYTES, 1)
    await putBytes(node, '/a', Uint8Array.of(1))
    await edit(node, '/a', (file) => file.resize(2 ** 42))
    const offset = 2 ** 41
    const cid = await writeAt(node, '/a', chunk, offset)
    await node.namespace.past.empty({ all: true })
    const placed = await placedBlocks(it)
    expect(placed.sizeOf('m0')).toBeLessThan(16 * MIB)
    const { handle } = await node.editing.open('/a', {
      client: 'test',
      owner: 'me',
      canWrite: false,
    })
    const read = await handle.named.file.read(offset - 5, CHUNK_BYTES + 10)
    await node.editing.close(handle)
    expect(Buffer.concat([Buffer.alloc(5), chunk, Buffer.alloc(5)]).equals(read)).toBe(true)
    const session = placed.open(cid, [SELF])
    const load = (block: CID, where?: { offset?: number | undefined }) =>
      session.fetch({ cid: block, offset: where?.offset })
    for (const at of [0, 2 ** 40, offset, 2 ** 42 - 1]) {
      let subtrees = await openFile(cid, load)
      const next = () => subtrees.findLast((each) => (each.offset ?? 0) <= at)!
      while (next().level >= 0) subtrees = await openSubtree(next(), load)
      expect(sha256(await load(cidOf('chunk', next().digest), next()))).toEqual(next().digest)
    }
  })

  test('an S3 object shares its parts, which inherit its policy', async () => {
    const { it, state, node, sent, segments } = await cluster(2)
    const buckets = new Buckets({ ...node, metadata: it.metadata as never, peerId: SELF })
    await buckets.create('backups')
    const none = new Map<string, string>()
    const details: ObjectDetails = {
      etag: '00'.repeat(16),
      headers: none,
      metadata: none,
      tags: none,
    }
    await it.metadata.execute({
      type: 'applyPolicy',
      place: { directoryId: 0, names: namesOfPath('s3://backups') },
      policy: '2+1',
    })
    const place = { bucket: 'backups', key: 'a' }
    const { multipart } = buckets
    const upload = (await multipart.find(await multipart.create({ ...place, details }), place))!
    const parts = [randomBytes(5 * MIB + 1, 1), randomBytes(6 * MIB, 2), randomBytes(9, 3)]
    for (const [at, part] of parts.entries()) {
      await multipart.putPart(upload, at + 1, pieces(part, MIB), { details: () => details })
    }
    sent.bytes = 0
    await buckets.complete(upload, await multipart.parts(upload, {}))
    expect(sent.bytes).toBeLessThan(20_000)
    const cid = cidOfBytes(
      statEntry(state, { directoryId: 0, names: namesOfPath('s3://backups/a') }).fileId!,
    )
    expect(segments(cid).map(({ sizeBytes }) => sizeBytes)).toEqual(
      parts.map(({ length }) => length),
    )
    const { fileId } = segments(cid)[0]!
    expect(contentOf(state, fileId)!.policies).toContainEqual({
      policy: 'segment:2+1',
      references: 1,
    })
    expect(extentWith(state, fileId)).toHaveProperty('coding')
    await (await placedBlocks(it)).expectFile(cid, Buffer.concat(parts), [SELF])
  })
})
