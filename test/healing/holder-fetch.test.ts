// @module-tag slow
/** A node that must hold a file, and lacks all or a part of it, gets it from other members. */
import type { CID } from 'multiformats/cid'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { DpsError, systemTime } from '../../src/base/index.js'
import { digestOf, kindOf, parseCid } from '../../src/content/index.js'
import { Verifier } from '../../src/healing/index.js'
import { contentOf, extentOf, type PutItem } from '../../src/metadata/index.js'
import { ATTRIBUTES } from '../metadata/namespace-support.js'
import { randomBytes } from '../support/data.js'
import { collect, pieces } from '../support/files.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { collected, NamespaceWorld, type Process, type SoloMetadata } from '../support/namespace.js'
import { listedBy } from '../support/problems.js'
import { eventually } from '../support/temp.js'

const MIB = 1024 * 1024

async function* bytesOf(text: string, count = 1): AsyncGenerator<Uint8Array> {
  yield Buffer.from(text)
  yield randomBytes(count * MIB, count)
}

/** Puts a file of `count` MiB. Returns its CID. */
async function put({ namespace }: Process, at: string, count = 1, options = {}): Promise<string> {
  const events = await collect(namespace.putStream(bytesOf(at, count), at, options))
  const added = events.find((event) => event.type === 'added')
  return added?.type === 'added' ? added.cid : ''
}

async function isComplete({ references }: Process): Promise<boolean> {
  return (await references.incomplete.list({ limit: 1 })).length === 0
}

function extentOfFile({ state }: SoloMetadata, { bytes }: CID) {
  const number = contentOf(state, bytes)?.extent ?? -1
  return { number, ...extentOf(state, number)! }
}

/** A cluster whose state places files here, while only another member has their chunks. */
async function wiped(put: (process: Process) => Promise<unknown>) {
  const it = await NamespaceWorld.create()
  const before = await it.start()
  await put(before)
  await before.stop()
  const other = it.store
  it.store = new MemoryChunkStore()
  return { it, other }
}

describe('holders fetch their missing data', () => {
  test('healing stops fetching while it is paused for user traffic', async () => {
    const { it, other } = await wiped((process) => put(process, '/large', 40))
    it.members.push(other)
    let resume = () => {}
    const pause = new Promise<void>((resolve) => {
      resume = resolve
    })
    let resting = 0
    it.onRest = async () => {
      if ((await it.store.stats()).bytes < MIB) return
      resting++
      await pause
    }
    const node = await it.start()
    await eventually('all running pieces wait', () => resting === 6)
    expect((await it.store.stats()).bytes).toBeLessThan(25 * MIB)
    resume()
    await eventually('it has all', () => isComplete(node))
  })

  test.each([
    [100, 4096],
    [40, 100_000],
  ])(
    'the data of %i files of %i bytes is requested in one round trip',
    async (count, sizeBytes) => {
      const { it, other } = await wiped(async ({ namespace }) => {
        const putOne = (_: unknown, i: number) =>
          collect(namespace.putStream(pieces(randomBytes(sizeBytes, i + 1), MIB), `/f${i}`, {}))
        await Promise.all(Array.from({ length: count }, putOne))
      })
      it.members.push(other)
      let respond = () => {}
      const roundTrip = new Promise<void>((resolve) => {
        respond = resolve
      })
      const get = other.get.bind(other)
      let requestedBytes = 0
      other.get = async (digest) => {
        const block = await get(digest)
        if (block?.kind !== 'chunk') return block
        requestedBytes += block.bytes.length
        await roundTrip
        return block
      }
      const node = await it.start()
      // Registered after the node, so that it runs first and a failure doesn't block the node's stop.
      onTestFinished(respond)
      await eventually('all are requested', () => requestedBytes === count * sizeBytes)
      respond()
      await eventually('it has all', () => isComplete(node))
    },
  )

  test('an emptied disk gets everything back from members, and never asks strangers for private files', async () => {
    const { it, other } = await wiped(async (process) => {
      for (let i = 0; i < 20; i++) await put(process, `/f${i}`)
      await put(process, '/large', 9)
    })
    it.members.push(other)
    const node = await it.start()
    await eventually('it has all', async () => {
      const { chunks } = await it.store.stats()
      return chunks === (await other.stats()).chunks && (await isComplete(node))
    })
    expect(it.sessions).toHaveLength(21)
    expect(it.sessions.every((membersOnly) => membersOnly === true)).toBe(true)
    expect(await collected(node)).toBe(0)
  })

  test('a file that no member has is reported with its path, and fetched when a member that has it returns', async () => {
    const { it, other } = await wiped((process) => put(process, '/lost'))
    const node = await it.start()
    const [problem] = await eventually('it is reported', async () => {
      const problems = listedBy(node.holderFetch)
      return problems.length > 0 && problems
    })
    expect(problem?.message).toBe('/lost is incomplete on this node: no connected member has it')
    expect(it.sessions).toEqual([])
    it.connect(other)
    await eventually('it is complete', () => isComplete(node))
    expect(listedBy(node.holderFetch)).toEqual([])
  })

  test('a lost file is fetched immediately when it is put again on another node', async () => {
    const { it, other } = await wiped((process) => put(process, '/lost'))
    const node = await it.start()
    await eventually('it is reported', () => listedBy(node.holderFetch).length > 0)
    // No retry becomes due by itself.
    const clock = vi.spyOn(systemTime.clock, 'monotonicMs').mockReturnValue(0)
    onTestFinished(() => clock.mockRestore())
    it.members.push(other)
    // Like a put elsewhere, a copy adds a reference and stores nothing here.
    await node.namespace.copy('/lost', '/again', {})
    await eventually('it is complete', () => isComplete(node))
  })

  test('a file with one lost chunk is no longer lost once that chunk is recovered', async () => {
    const { it, other } = await wiped((process) => put(process, '/large', 3))
    const blocks = await Promise.all(
      (await collect(other.list())).map(async ({ digest }) => ({
        digest,
        ...(await other.get(digest))!,
      })),
    )
    const lost = blocks.find(({ kind }) => kind === 'chunk')!
    await it.store.put(blocks.filter((block) => block !== lost))
    const node = await it.start()
    await node.references.incomplete.addAll(node.references.placed())
    const lostFiles = async () => (await node.holderFetch.lostContents()).current.length
    await eventually('it is lost', async () => (await lostFiles()) === 1)
    await it.store.put([lost])
    expect(await lostFiles()).toBe(0)
  })

  test('a file that no member has is completed from a pin store', async () => {
    const { it, other: pinStore } = await wiped((process) => put(process, '/large', 3))
    // Like `JoinedChunkStore.copies`, it reads the chunks of pins, but doesn't count them.
    const get = it.store.get.bind(it.store)
    it.store.get = async (digest) => (await get(digest)) ?? pinStore.get(digest)
    for (const { digest, kind } of await collect(pinStore.list()))
      if (kind === 'manifest') await it.store.put([{ digest, ...(await pinStore.get(digest))! }])
    const node = await it.start()
    await node.references.incomplete.addAll(node.references.placed())
    await eventually('it has all', async () => {
      const { chunks } = await it.store.stats()
      return chunks === (await pinStore.stats()).chunks && (await isComplete(node))
    })
  })

  test('a node that is stopped during a fetch resumes with the rest', async () => {
    const { it, other } = await wiped((process) => put(process, '/large', 20))
    it.members.push(other)
    let requests = 0
    it.onRequest = () => {
      if (++requests > 30) throw new DpsError('UNAVAILABLE', 'the cable is cut')
    }
    const first = await it.start()
    await eventually('a part has arrived', () => listedBy(first.holderFetch).length > 0)
    const [problem] = listedBy(first.holderFetch)
    expect(problem?.message).toMatch(/^\/large is .* has \d+ of its chunks \(\d+\.\d MB\)$/)
    // Chunks that have arrived stay, although only the placement protects them.
    expect(await collected(first)).toBe(0)
    await first.stop()
    const { chunks } = await it.store.stats()
    expect(chunks).toBeGreaterThan(1)

    const before = requests
    it.onRequest = () => void requests++
    const second = await it.start()
    await eventually('it is complete', () => isComplete(second))
    expect(requests - before).toBe((await other.stats()).chunks - chunks)
  })

  test('a corrupt chunk is replaced', async () => {
    const it = await NamespaceWorld.create()
    const first = await it.start()
    const cid = parseCid(await put(first, '/a'))
    const copy = await it.store.get(digestOf(cid))
    await first.stop()
    const other = new MemoryChunkStore()
    await other.put([{ digest: digestOf(cid), kind: kindOf(cid), bytes: copy!.bytes }])
    await it.store.quarantine(digestOf(cid), 'a bit flipped')
    it.members.push(other)
    await it.start()
    await eventually('it is here again', async () => (await it.store.has([digestOf(cid)]))[0])
    expect(await collect(it.store.corruptChunks())).toEqual([])
  })

  test('corrupt chunks are requested in one round trip', async () => {
    const it = await NamespaceWorld.create()
    const first = await it.start()
    const other = new MemoryChunkStore()
    const digests = []
    for (const name of 'abcdef') digests.push(digestOf(parseCid(await put(first, `/${name}`))))
    await first.stop()
    for (const digest of digests) {
      await other.put([{ digest, ...(await it.store.get(digest))! }])
      await it.store.quarantine(digest, 'a bit flipped')
    }
    it.members.push(other)
    const get = other.get.bind(other)
    const getting = vi.spyOn(other, 'get')
    const allAsked = eventually('all are requested', () => getting.mock.calls.length >= 6)
    getting.mockImplementation((digest) => allAsked.then(() => get(digest)))
    await it.start()
    await allAsked
    await eventually('none is left', async () => !(await collect(it.store.corruptChunks())).length)
  })

  test('the files on a disk that fails while the node is running are fetched immediately', async () => {
    const it = await NamespaceWorld.create()
    const node = await it.start()
    const cid = parseCid(await put(node, '/a'))
    const other = new MemoryChunkStore()
    const lost: Uint8Array[] = []
    for await (const { digest } of it.store.list()) {
      const { kind, bytes } = (await it.store.get(digest))!
      await other.put([{ digest, kind, bytes }])
      lost.push(digest)
    }
    async function* all() {
      yield* lost
    }
    await it.store.collect(all(), { isGarbage: () => true })
    expect(await it.store.has([digestOf(cid)])).toEqual([false])
    it.members.push(other)
    await node.references.incomplete.addAll(node.references.placed())
    await node.placementSync.settled()
    await eventually('it is complete', () => isComplete(node))
    expect(await it.store.has([digestOf(cid)])).toEqual([true])
  })

  test('a public file is announced only when it is complete', async () => {
    const { it, other } = await wiped((process) => put(process, '/p', 1, { policy: 'public' }))
    // The database of references is new too, so this node doesn't know that it ever had the file.
    const fresh = await NamespaceWorld.create(it.metadata)
    const node = await fresh.start()
    await eventually('it is missed', () => listedBy(node.holderFetch).length > 0)
    expect(node.announced).toEqual([])
    fresh.connect(other)
    await eventually('it is announced', () => node.announced.length > 0)
    expect(await isComplete(node)).toBe(true)
  })

  /** A node that the state names as a holder of a file, and that can't fetch it. */
  async function pending() {
    const source = await NamespaceWorld.create()
    const cid = parseCid(await put(await source.start(), '/a'))
    const it = await NamespaceWorld.create()
    const node = await it.start()
    const { metadata } = it
    const { transactionId } = await metadata.execute({
      type: 'openTransaction',
      holder: 'other',
      ttlMs: 1e6,
    })
    const content = { kind: 'file' as const, fileId: cid.bytes, sizeBytes: MIB + 2 }
    const item = { place: { directoryId: 0, names: ['a'] }, attributes: ATTRIBUTES }
    const items = [{ ...item, content: { ...content, policy: 'default' } }]
    const both = ['me', 'other'].map((peerId) => ({ peerId, state: 'confirmed' as const }))
    await metadata.execute({ type: 'put', transactionId, items, closes: true, placements: [both] })
    const states = () => extentOfFile(metadata, cid).holders.map(({ state }) => state)
    await eventually('it is pending', () => states().join() === 'pending,confirmed')
    return { source, it, node, cid, isConfirmed: () => states().join() === 'confirmed,confirmed' }
  }

  test('a holder that lost its disk is pending in the state until it has the file again', async () => {
    const { source, it, isConfirmed } = await pending()
    it.connect(source.store)
    await eventually('it is confirmed', isConfirmed)
  })

  test('verify counts what a pending holder is fetching, and reports what the last holder has lost', async () => {
    const verify = async (it: NamespaceWorld, { references, holderFetch }: Process) => {
      const isPending = holderFetch.isPending.bind(holderFetch)
      return (await collect(new Verifier({ store: it.store, references, isPending }).verify())).at(
        -1,
      )
    }
    const { source, it, node, cid, isConfirmed } = await pending()
    // The only source goes away after it has sent the manifest.
    const half = new MemoryChunkStore()
    await half.put([{ digest: digestOf(cid), ...(await source.store.get(digestOf(cid)))! }])
    it.connect(half)
    await eventually('it is kept', async () => (await node.references.keptAmong([cid])).length > 0)
    expect(await verify(it, node)).toMatchObject({ damaged: 0, pending: expect.any(Number) })
    it.connect(source.store)
    await eventually('it is confirmed', isConfirmed)
    expect(await verify(it, node)).not.toHaveProperty('pending')

    const { it: alone } = await wiped((process) => put(process, '/lost'))
    const last = await alone.start()
    await eventually('it is reported', () => listedBy(last.holderFetch).length > 0)
    expect(await verify(alone, last)).toMatchObject({ damaged: 1 })
  })

  test('a pending holder confirms a file that was completed by its own put', async () => {
    const { source, it, node, cid, isConfirmed } = await pending()
    await eventually('it is reported', () => listedBy(node.holderFetch).length > 0)
    const lease = await node.references.openLease({ ttlMs: 1e6, purpose: 'put' })
    for await (const { digest } of source.store.list()) {
      await it.store.put([{ digest, ...(await source.store.get(digest))! }], { lease })
    }
    await node.placementSync.place([cid], lease, it.metadata.state.appliedIndex)
    await eventually('it is confirmed', isConfirmed)
  })

  test('a new holder confirms an extent once it has all its files, which releases the previous holder', async () => {
    const source = await NamespaceWorld.create()
    const putter = await source.start()
    const files = [await put(putter, '/a'), await put(putter, '/b')].map(parseCid)
    const it = await NamespaceWorld.create()
    const node = await it.start()
    const { metadata } = it
    const { transactionId } = await metadata.execute({
      type: 'openTransaction',
      holder: 'other',
      ttlMs: 1e6,
    })
    const items = files.map((cid, i): PutItem => {
      const place = { directoryId: 0, names: [`f${i}`] }
      const content = { kind: 'file' as const, fileId: cid.bytes, sizeBytes: MIB + 2 }
      return { place, content: { ...content, policy: 'default' }, attributes: ATTRIBUTES }
    })
    await metadata.execute({ type: 'put', transactionId, items, closes: true })
    const extent = () => extentOfFile(metadata, files[0]!)
    const holders = () => extent().holders.map(({ peerId, state }) => `${peerId} ${state}`)
    expect(holders()).toEqual(['other confirmed'])

    // At first, a member has only one of the two files.
    const [half, rest] = [new MemoryChunkStore(), new MemoryChunkStore()]
    const chunks = await collect(source.store.list())
    const root = await source.store.get(digestOf(files[1]!))
    for (const { digest, kind } of chunks) {
      const { bytes } = (await source.store.get(digest))!
      const isLate = Buffer.compare(bytes, root!.bytes) === 0
      await (isLate ? rest : half).put([{ digest, kind, bytes }])
    }
    it.connect(half)
    const { number, version } = extent()
    const placed = [{ extent: number, version, holders: ['me'] }]
    await metadata.execute({ type: 'placeExtents', extents: placed })
    await eventually('one file is missing', () => listedBy(node.holderFetch).length === 1)
    expect(holders()).toEqual(['me pending', 'other leaving'])
    it.connect(rest)
    await eventually('it is confirmed', () => holders().join() === 'me confirmed')
  })

  test.each([[['me']], [['me', 'second']]])(
    'a remaining holder reads its copy before others are released: %j',
    async (staying) => {
      const [it, other] = [await NamespaceWorld.create(), await NamespaceWorld.create()]
      const node = await it.start()
      const file = parseCid(await put(node, '/a'))
      await put(await other.start(), '/a')
      const { metadata } = it
      const extent = () => extentOfFile(metadata, file)
      const holders = () => extent().holders.map(({ peerId, state }) => `${peerId} ${state}`)
      const current = () => ({ extent: extent().number, version: extent().version })
      const placeOn = (...holders: string[]) =>
        metadata.execute({ type: 'placeExtents', extents: [{ ...current(), holders }] })
      const confirmed = staying.map((peerId) => `${peerId} confirmed`)
      await placeOn(...staying, 'other')
      for (const peerId of [...staying, 'other'])
        await metadata.execute({ type: 'confirmExtents', peerId, extents: [current()] })
      const { digest } = (await collect(it.store.list())).find(({ kind }) => kind === 'chunk')!
      it.store.damage(digest)

      await placeOn(...staying)
      await eventually(
        'it is found',
        async () => (await collect(it.store.corruptChunks())).length === 1,
      )
      expect(holders()).toEqual([...confirmed, 'other leaving'])
      await node.stop()
      it.members.push(other.store)
      await it.start()
      await eventually('the other is released', () => holders().join() === confirmed.join())
      expect(await it.store.get(digest)).toBeDefined()
    },
  )
})
