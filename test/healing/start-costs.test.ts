// @module-tag full
/** A start reads what has changed, not what is stored. These tests count the rows that are read. */
import type { CID } from 'multiformats/cid'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DAY_MS, HOUR_MS, PacedWorker, systemTime } from '../../src/base/index.js'
import { cidOfBytes, parseCid } from '../../src/content/index.js'
import { PlacementCheck } from '../../src/healing/holder/placement-check.js'
import { ExtentOverview, HolderFetch, KeptFolders } from '../../src/healing/index.js'
import { noteChange } from '../../src/metadata/contents/changes.js'
import {
  type ChangeFeed,
  contentsPlacedOn,
  EXTENT_BYTES,
  ExtentIndex,
  endOfPage,
  extentOf,
  latestLedgerPage,
  ledgerKeysSince,
  pastSpace,
  pastVersions,
  publicPaths,
  type Row,
} from '../../src/metadata/index.js'
import { PAST_VERSIONS } from '../../src/metadata/namespace/codec.js'
import { pastVersionKey } from '../../src/metadata/namespace/keys.js'
import { epochWrites } from '../../src/metadata/state-machine/epochs.js'
import { bytesOfKey, RecordTransaction } from '../../src/metadata/state-machine/index.js'
import { StateTransaction } from '../../src/metadata/state-machine/state-transaction.js'
import { PASSED_AT_ONCE, VersionExpiry } from '../../src/metadata/workers/version-expiry.js'
import { silentLog } from '../../src/observability/index.js'
import { Fetcher } from '../../src/read/index.js'
import { Roots } from '../../src/store/references/roots.js'
import {
  ATTRIBUTES,
  fileId,
  NamespaceState,
  place,
  putText,
} from '../metadata/namespace-support.js'
import { collect } from '../support/files.js'
import { ManualTime } from '../support/manual-time.js'
import { NamespaceWorld, type Process, SELF, SoloMetadata } from '../support/namespace.js'
import { eventually } from '../support/temp.js'

/** Counts the rows of a state that are read from now on. */
function readsOf(state: NamespaceState): () => number {
  let rows = 0
  const [get, range] = [state.get.bind(state), state.range.bind(state)]
  state.get = (key) => {
    rows++
    return get(key)
  }
  state.range = async function* (keys) {
    for await (const page of range(keys)) {
      rows += page.length
      yield page
    }
  }
  return () => rows
}

function fill(
  state: NamespaceState,
  files: number,
  { sizeBytes = 1, name = 'file', folder = '', policy = '' } = {},
): void {
  for (let at = 0; at < files; at += 250) {
    const { transactionId } = state.run({ type: 'openTransaction', holder: SELF, ttlMs: 1000 })
    const items = Array.from({ length: Math.min(250, files - at) }, (_, i) => ({
      place: place(`${folder}/file ${at + i}`),
      parents: true,
      content: {
        kind: 'file' as const,
        fileId: fileId(`${name} ${at + i}`),
        sizeBytes,
        policy,
      },
      attributes: ATTRIBUTES,
    }))
    state.run({ type: 'put', transactionId, items, closes: true, by: SELF })
  }
}

function memoryTable() {
  const rows = new Map<string, Uint8Array>()
  return {
    rows,
    get: async (key: string) => rows.get(key),
    put: async (key: string, value: Uint8Array) => void rows.set(key, value),
    del: async (key: string) => void rows.delete(key),
    iterator: () => [...rows],
  }
}

/** Without the check, which would repair a small store and hide any other failure. */
function withoutCheck(): void {
  const next = vi.spyOn(PlacementCheck.prototype, 'next')
  next.mockResolvedValue({ fileIds: [], isEnd: true })
  onTestFinished(() => next.mockRestore())
}

/** The node has no chunks, so all that it must hold is incomplete. */
async function awaitedBy({ references, placementSync }: Process): Promise<string[]> {
  await placementSync.settled()
  return (await references.incomplete.list({ limit: 100_000 })).map(String).sort()
}

async function placedIn(state: NamespaceState): Promise<string[]> {
  const fileIds = (await collect(contentsPlacedOn(state, SELF))).flat()
  return fileIds.map((each) => `${cidOfBytes(each)}`).sort()
}

/** A node that only follows its placements. */
async function follower(world: NamespaceWorld): Promise<Process> {
  const fetching = vi.spyOn(HolderFetch.prototype, 'start').mockResolvedValue()
  const node = await world.start().finally(() => fetching.mockRestore())
  await node.placementSync.settled()
  return node
}

test('placements: startup reads the same amount at any size, and finds what changed in the meantime', async () => {
  const readsAt = async (files: number) => {
    const world = await NamespaceWorld.create()
    const { state } = world.metadata
    fill(state, files)
    const first = await follower(world)
    await first.references.place(
      (await collect(contentsPlacedOn(state, SELF))).flat().map(cidOfBytes),
      { isComplete: true },
    )
    await first.stop()
    putText(state, '/new', 'new')
    state.run({ type: 'remove', place: place('/file 0'), recursive: false })
    const [reads, lookUps] = [readsOf(state), vi.spyOn(Roots.prototype, 'placements')]
    const node = await follower(world)
    expect(await awaitedBy(node)).toEqual([`${cidOfBytes(fileId('new'))}`])
    expect(await node.references.countKeptRoots()).toBe(files - 1)
    const rows = reads() + lookUps.mock.calls.flat(2).length
    lookUps.mockRestore()
    return rows
  }
  expect(await readsAt(4_200)).toBeLessThan(1.2 * (await readsAt(1_050)))
})

test('placements: neither a restart nor a snapshot triggers a full comparison', async () => {
  withoutCheck()
  const world = await NamespaceWorld.create()
  const { state } = world.metadata
  let node = await follower(world)
  const reads = readsOf(state)
  fill(state, 300, { sizeBytes: EXTENT_BYTES })
  world.metadata.replaced()
  expect(await awaitedBy(node)).toHaveLength(300)
  for (let round = 0; round < 4; round++) {
    if (round % 2 === 0) await node.stop()
    putText(state, `/new ${round}`, `new ${round}`)
    state.run({ type: 'remove', place: place(`/file ${round}`), recursive: false })
    const before = reads()
    if (round % 2 === 0) node = await follower(world)
    else world.metadata.replaced()
    const awaited = await awaitedBy(node)
    expect(reads() - before).toBeLessThan(100)
    expect(awaited).toEqual(await placedIn(state))
  }
})

test.each([
  ['is restored from a backup', 0],
  ['has a different history of the same length', 1],
  ['has a different, longer history', 3],
])('placements: everything is compared if the state %s', async (_, others) => {
  withoutCheck()
  const world = await NamespaceWorld.create()
  const { state } = world.metadata
  putText(state, '/a', 'a')
  const backup = new NamespaceState()
  backup.install(state)
  state.run({ type: 'remove', place: place('/a'), recursive: false })
  putText(state, '/b', 'b')
  await (await follower(world)).stop()
  state.install(backup)
  for (let i = 0; i < 2 * others; i++) putText(state, `/c${i}`, `c${i}`)
  expect(await awaitedBy(await follower(world))).toEqual(await placedIn(state))
})

test('placements: an object that a put failed to place is not skipped by the saved position', async () => {
  withoutCheck()
  const world = await NamespaceWorld.create()
  const { metadata } = world
  const node = await follower(world)
  const cid = cidOfBytes(fileId('a'))
  // The process ends while the put is still at it.
  node.references.place = () => new Promise(() => {})
  putText(metadata.state, '/a', 'a')
  void node.placementSync.place([cid], {} as never, metadata.state.appliedIndex)
  metadata.applied(metadata.state.written)
  await node.placementSync.caughtUp()
  await node.stop()
  expect(await awaitedBy(await follower(world))).toEqual([`${cid}`])
})

test('placements: one wake-up of the check finds all rows that the node has lost', async () => {
  const world = await NamespaceWorld.create()
  const { state } = world.metadata
  fill(state, 600, { sizeBytes: EXTENT_BYTES })
  let node = await follower(world)
  const all = (await collect(contentsPlacedOn(state, SELF))).flat().map(cidOfBytes)
  await node.references.unplace(all)
  await node.references.place([cidOfBytes(fileId('stray'))])
  await node.stop()
  const starts = vi.spyOn(PacedWorker.prototype, 'start')
  node = await follower(world)
  const workers = starts.mock.contexts as PacedWorker[]
  const checker = workers.find(({ serviceId }) => serviceId === 'placement-check')!
  starts.mockRestore()
  checker.wake()
  await checker.settled()
  expect(await awaitedBy(node)).toHaveLength(600)
  expect(await collect(node.references.placed())).toEqual([])
})

test('placements: the check resumes after a restart, and finishes with its longest list', async () => {
  const state = new NamespaceState()
  fill(state, 300, { sizeBytes: EXTENT_BYTES })
  const strays = Array.from({ length: 600 }, (_, i) => cidOfBytes(fileId(`stray ${i}`)))
  const list = async ({ limit, after }: { limit: number; after?: unknown }) =>
    strays.slice(strays.findIndex((cid) => cid.equals(after)) + 1).slice(0, limit)
  const references = { placed: async function* () {}, incomplete: { list } }
  const components = { references, table: memoryTable() } as never
  const steps: [number, boolean][] = []
  for (let start = 0; start < 4; start++) {
    const { fileIds, isEnd } = await new PlacementCheck(components, SELF).next(state, {})
    steps.push([fileIds.length, isEnd])
  }
  expect(steps).toEqual([
    [256 + 256, false],
    [44 + 256, false],
    [88, true],
    [256 + 256, false],
  ])
})

test('changes: the state keeps a limited number, and reports when some are missing', () => {
  const state = new NamespaceState()
  const start = endOfPage(latestLedgerPage(state))
  putText(state, '/a', 'a')
  expect(ledgerKeysSince(state, start)).toHaveLength(3)
  const draft = new StateTransaction(state)
  const changing = new RecordTransaction(draft)
  for (let index = 0; index < 70_000; index++) noteChange(changing, { key: 'x', index, timeMs: 0 })
  changing.save()
  expect(draft.writes.size).toBe(2_049)
  expect(ledgerKeysSince(draft, start)).toBeUndefined()
  expect(ledgerKeysSince(draft, endOfPage(latestLedgerPage(draft)))).toEqual([])
})

test('extents: startup reads only the changed ones, unless the saved index does not match', async () => {
  const metadata = new SoloMetadata()
  const { state } = metadata
  const backup = new NamespaceState()
  fill(state, 500, { sizeBytes: EXTENT_BYTES })
  backup.install(state)
  putText(state, '/a', 'a')
  const table = memoryTable()
  const reads = readsOf(state)
  const readsOfStart = async () => {
    const before = reads()
    const overview = new ExtentOverview({ metadata, table, log: silentLog, ...systemTime })
    await overview.start()
    await eventually('the extents are known', () => overview.index !== undefined)
    await overview.stop()
    const rows = reads() - before
    const truth = new ExtentIndex()
    await truth.load(state)
    const shown = (index: typeof overview.index) =>
      new Set(index!.groups().map((group) => [group, index!.extentsIn(new Set([group]), Infinity)]))
    expect(shown(overview.index)).toEqual(shown(truth))
    return rows
  }
  expect(await readsOfStart()).toBeGreaterThan(500)
  state.run({ type: 'remove', place: place('/file 7'), recursive: false })
  const extents = [{ extent: 3, version: extentOf(state, 3)!.version, holders: ['other'] }]
  state.run({ type: 'placeExtents', extents })
  expect(await readsOfStart()).toBeLessThan(20)
  table.rows.get('extents-2')![1_000]! ^= 1
  expect(await readsOfStart()).toBeGreaterThan(500)
  state.install(backup)
  expect(await readsOfStart()).toBeGreaterThan(500)
})

test('extents: all are read once a day, even if the node never runs that long or its clock was ahead', async () => {
  const metadata = new SoloMetadata()
  fill(metadata.state, 300, { sizeBytes: EXTENT_BYTES })
  const [table, reads] = [memoryTable(), readsOf(metadata.state)]
  const readsAllAt = async (hours: number) => {
    const time = new ManualTime()
    const clock = { ...time.clock, now: () => 1e12 + hours * HOUR_MS + time.nowMs }
    const overview = new ExtentOverview({
      metadata,
      table,
      log: silentLog,
      clock,
      timers: time.timers,
    })
    const before = reads()
    await overview.start()
    await eventually('it waits', () => time.pending > 0)
    time.goTo(HOUR_MS)
    await eventually('it waits again', () => time.pending > 0)
    await overview.stop()
    return reads() - before >= 300
  }
  const found: boolean[] = []
  for (const hours of [0, 12, 25, 37, 9_000, 50, 60]) found.push(await readsAllAt(hours))
  expect(found).toEqual([true, false, true, false, true, true, false])
})

test('past versions: a truncated count is flagged, even among delete markers, and includes the totals', async () => {
  const state = new NamespaceState()
  state.run({ type: 'setUndoWindow', windowMs: 1_000 })
  for (const text of ['one', 'two', 'six', 'ten']) putText(state, '/a', text)
  const totals = { totalEntries: 3, totalBytes: 9, historyOnlyBytes: 0 }
  expect(await pastSpace(state, { versionsMax: 3 })).toMatchObject({
    replaced: 3,
    isPartial: false,
    ...totals,
  })
  const key = state.keys('v/')[0]!
  const version = PAST_VERSIONS.decode(state.rows.get(key)![1])
  const entry = { ...version.entry, kind: 'symlink', target: '' } as typeof version.entry
  state.follow([[key, [bytesOfKey(key), PAST_VERSIONS.encode({ ...version, entry })]]])
  expect(await pastSpace(state, { versionsMax: 2 })).toMatchObject({
    replaced: 1,
    isPartial: true,
    ...totals,
  })
})

test('past versions: a step skips some retained versions, and resumes there after a restart', async () => {
  const metadata = new SoloMetadata()
  const { state } = metadata
  state.run({ type: 'setUndoWindow', windowMs: 1_000 })
  for (const text of ['one', 'two']) putText(state, '/a', text)
  const [[, expired]] = state.keys('v/').map((each) => state.rows.get(each)!) as [Row]
  const kept = PAST_VERSIONS.encode({ ...PAST_VERSIONS.decode(expired), windowMs: 1e9 })
  const count = 2 * PASSED_AT_ONCE
  const rows = Array.from({ length: count }, (_, i) => pastVersionKey(i + 1))
  state.follow(
    [...rows, pastVersionKey(count + 1)].map((each, i) => [
      each,
      [bytesOfKey(each), i < count ? kept : expired],
    ]),
  )
  state.timeMs += 1e6
  const execute = vi.fn(async () => ({ dropped: 1 }))
  const components = {
    metadata: { read: async () => state, execute } as never,
    clock: { now: () => state.timeMs, monotonicMs: () => 0 },
    table: memoryTable(),
  }
  const options = { signal: new AbortController().signal }
  await new VersionExpiry(components).step(options)
  expect(execute).not.toHaveBeenCalled()
  const expiry = new VersionExpiry(components)
  await expiry.step(options)
  expect(execute).toHaveBeenCalledWith(expect.objectContaining({ versions: [count + 1] }), options)
  for (let step = 0; step < 2; step++) await expiry.step(options)
  const reads = readsOf(state)
  await expiry.step(options)
  expect(reads(), 'nothing has changed since the round began').toBe(0)
  state.timeMs += 1e9
  await expiry.step(options)
  expect(reads()).toBeGreaterThan(count)
})

test('kept folders: a new file in a large folder is fetched without scanning the others', async () => {
  const metadata = new SoloMetadata()
  fill(metadata.state, 2_100)
  const added = cidOfBytes(fileId('new'))
  let during: Promise<unknown> | undefined
  const openSession = vi.fn((_cid: unknown) => {
    during = folders.list()
    return { close: () => {} }
  })
  // The first look takes a minute.
  const now = performance.now.bind(performance)
  let laterMs = 0
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + laterMs)
  onTestFinished(() => clock.mockRestore())
  const folders: KeptFolders = new KeptFolders({
    metadata,
    feed: metadata.feed,
    references: {
      openLease: () => new Promise((resolve) => setImmediate(resolve, { release: async () => {} })),
      areKept: async (cids: unknown[]) => {
        laterMs = 60_000
        return cids.map((cid) => !added.equals(cid))
      },
      releaseKept: async () => {},
    },
    network: { openSession },
    table: memoryTable(),
    log: silentLog,
  } as never)
  onTestFinished(() => folders.stop())
  expect((await collect(folders.add('/'))).at(-1)).toMatchObject({ files: 2_100, isBusy: false })
  putText(metadata.state, '/new', 'new')
  const reads = readsOf(metadata.state)
  metadata.feed.add(metadata.state.changes)
  await eventually('it is fetched', () => openSession.mock.calls.length > 0)
  expect(openSession.mock.calls[0]![0]).toEqual(added)
  expect(reads()).toBeLessThan(50)
  expect(await during).toMatchObject([{ missingFiles: 1, isBusy: true }])
  await eventually('it has failed', async () => !(await folders.list())[0]!.isBusy)
  expect(await folders.list()).toMatchObject([{ missingFiles: 1 }])
})

/** A node that keeps /kept, which has many files, and whose fetches all succeed. */
async function keeper(path = '/kept') {
  const { state } = new SoloMetadata()
  /** A leader's first command begins an epoch. */
  const lead = (term: number) => {
    const writes = epochWrites(state, { index: state.appliedIndex + 1, term }, state.timeMs)!
    state.follow([...writes].map(([key, { value }]) => [key, [bytesOfKey(key), value!.bytes]]))
  }
  lead(1)
  fill(state, 2_100, { folder: '/kept/large' })
  for (const name of ['kept/small/a', 'kept/removed/b', 'outside/deep/c'])
    putText(state, `/${name}`, name.at(-1)!)
  const [table, kept] = [memoryTable(), new Set<string>()]
  const fetching = vi.spyOn(Fetcher.prototype, 'complete').mockResolvedValue(undefined as never)
  onTestFinished(() => fetching.mockRestore())
  const references = {
    openLease: async () => ({ release: async () => {} }),
    areKept: async (cids: CID[]) => cids.map((cid) => kept.has(`${cid}`)),
    keep: async ([cid]: CID[]) => void kept.add(`${cid}`),
    releaseKept: async ({ select }: { select(cids: CID[]): Promise<CID[]> }) => {
      for (const cid of await select([...kept].map(parseCid))) kept.delete(`${cid}`)
    },
  }
  const reads = readsOf(state)
  /** Runs a process until it has nothing to do for now. @returns the rows that it has read */
  const run = async (
    work?: (folders: KeptFolders, worker: PacedWorker, feed: ChangeFeed) => Promise<unknown>,
  ) => {
    const before = reads()
    const metadata = new SoloMetadata(state)
    const workers: PacedWorker[] = []
    const log = {
      child: () => log,
      debug: () => {},
      workers: { add: workers.push.bind(workers), delete: () => {} },
    }
    const network = { openSession: () => ({ close: () => {} }) }
    const store = { barrier: async () => {} }
    const components = { metadata, feed: metadata.feed, references, network, store, table, log }
    const folders = new KeptFolders(components as never)
    await folders.start()
    await workers[0]?.settled()
    await work?.(folders, workers[0]!, metadata.feed)
    await workers[0]!.settled()
    const listed = await folders.list()
    await folders.stop()
    return { rows: reads() - before, listed }
  }
  state.run({ type: 'setUndoWindow', windowMs: DAY_MS })
  state.run({ type: 'remove', place: place('/kept/removed'), recursive: true, by: SELF })
  await run((folders) => collect(folders.add(path)))
  const isKept = (text: string) => kept.has(`${cidOfBytes(fileId(text))}`)
  return { state, lead, run, isKept, table, fetching }
}

/** Lets the first look after a start be due. */
async function muchLater(_: unknown, worker: PacedWorker): Promise<void> {
  expect(worker.status().state).toBe('waiting')
  const later = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + HOUR_MS)
  worker.wake()
  await worker.settled().finally(() => later.mockRestore())
}

test('kept folders: startup fetches newly added files, and defers counting and releasing', async () => {
  const { state, run, isKept } = await keeper()
  const unchanged = await run()
  expect(unchanged.rows).toBeLessThan(20)
  expect(unchanged.listed).toMatchObject([{ files: 2_101, missingFiles: 0, isBusy: false }])
  const [version] = (await collect(pastVersions(state))).flat()
  state.run({ type: 'restore', items: [{ past: version!.number }], by: SELF })
  putText(state, '/kept/removed/e', 'e')
  putText(state, '/kept/small/a', 'new')
  putText(state, '/outside/d', 'd')
  state.run({ type: 'rename', from: place('/outside'), to: place('/kept/moved'), into: false })
  const changed = await run()
  expect(changed.rows).toBeLessThan(300)
  expect(changed.listed).toMatchObject([{ missingFiles: 0, isBusy: false }])
  expect(['a', 'new', 'b', 'c', 'd', 'e'].filter((text) => !isKept(text))).toEqual([])
  expect((await run(muchLater)).listed).toMatchObject([{ files: 2_105 }])
  expect(isKept('a')).toBe(false)
  expect((await run()).rows).toBeLessThan(20)
})

test('kept folders: new files in many folders are fetched in one round trip, each content once', async () => {
  const { state, run, fetching } = await keeper()
  for (let i = 0; i < 60; i++) putText(state, `/kept/new${i}/file`, `text ${i % 50}`)
  const perTrip: number[] = []
  let trip: Promise<number> | undefined
  fetching.mockImplementation(() => {
    trip ??= new Promise((resolve) => {
      perTrip.push(0)
      setImmediate(() => {
        trip = undefined
        resolve(0)
      })
    })
    perTrip.push(perTrip.pop()! + 1)
    return trip
  })
  expect((await run()).listed).toMatchObject([{ missingFiles: 0 }])
  expect(perTrip).toEqual([50])
})

test('kept folders: startup finds new files however the path was spelled', async () => {
  const { state, run, isKept } = await keeper('/kept/')
  putText(state, '/kept/new', 'new')
  await run()
  expect(isKept('new')).toBe(true)
})

test('kept folders: without a change, no scan is scheduled until the state is replaced', async () => {
  const { run } = await keeper()
  const { rows } = await run(async (_, worker, feed) => {
    await eventually('it is idle', () => worker.status().state === 'idle')
    feed.restart({ clusterId: 'repaired', index: 0 })
    await new Promise(setImmediate)
    worker.wake()
  })
  expect(rows).toBeGreaterThan(2_100)
})

test('kept folders: everything is rescanned if the history has diverged, or the saved scan is stale or corrupt', async () => {
  const { state, lead, run, table } = await keeper()
  const backup = new NamespaceState()
  backup.install(state)
  putText(state, '/kept/a', 'one')
  await run(muchLater)
  state.install(backup)
  lead(2)
  putText(state, '/kept/a', 'two')
  expect((await run()).rows).toBeGreaterThan(2_100)
  table.rows.get('/kept')![0]! ^= 1
  expect((await run()).rows).toBeGreaterThan(2_100)
  const later = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 31 * DAY_MS)
  onTestFinished(() => later.mockRestore())
  expect((await run(muchLater)).rows).toBeGreaterThan(2_100)
})

test('status: skips the public files of a folder that is removed or out of scope', async () => {
  const state = new NamespaceState()
  state.run({ type: 'setUndoWindow', windowMs: DAY_MS })
  fill(state, 1_000, { folder: '/many', policy: 'public' })
  fill(state, 1, { folder: '/few', policy: 'public' })
  const reads = readsOf(state)
  const paths = ['/few/file 0']
  expect(await publicPaths(state, { scope: ['/few'] })).toMatchObject({ paths })
  state.run({ type: 'remove', place: place('/many'), recursive: true, by: SELF })
  expect(await publicPaths(state)).toEqual({ paths, hasMore: false, hasRemoved: true })
  expect(reads()).toBeLessThan(400)
})

test('sizes of folders: a listing reads none of their entries', async () => {
  const world = await NamespaceWorld.create()
  const { state } = world.metadata
  const { namespace } = await follower(world)
  fill(state, 500, { folder: '/a/b', sizeBytes: 3 })
  const reads = readsOf(state)
  const [listed] = await collect(namespace.list('/', { folderSizes: true }))
  expect(listed).toMatchObject([{ path: '/a', sizeBytes: 1_500, sizeIsPartial: false }])
  expect(reads()).toBeLessThan(50)
})
