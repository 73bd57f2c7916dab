// @module-tag slow
/**
 * Small objects of S3: they are planned on a replica that may be behind, and share their
 * transactions.
 */
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { Buckets } from '../../src/drive/index.js'
import { pastVersions, placeOf, transactions } from '../../src/metadata/index.js'
import { NamespaceState } from '../metadata/namespace-support.js'
import { collect, pieces } from '../support/files.js'
import { bytesAt, collected, NamespaceWorld, SELF } from '../support/namespace.js'
import { eventually } from '../support/temp.js'

const none = new Map<string, string>()
const details = () => ({ etag: '', headers: none, metadata: none, tags: none })
const RETENTION = { mode: 'COMPLIANCE', days: 30 }

afterEach(() => void vi.useRealTimers())

/**
 * Also releases at the end of a test that has failed, because a node waits for its writes before it
 * stops.
 */
function hold() {
  let release = () => {}
  const held = new Promise<void>((resolve) => {
    release = resolve
  })
  onTestFinished(release)
  return { held, release }
}

async function start() {
  const world = await NamespaceWorld.create()
  world.addHolders(2)
  const node = await world.start()
  const { metadata } = world
  const buckets = new Buckets({ ...node, metadata: metadata as never, peerId: SELF })
  await buckets.create('logs')
  await node.namespace.mkdir('/folder/inner', { parents: true })
  await node.placementSync.settled()
  const put = (bucket: string, key: string, text = key) =>
    buckets.put(bucket, key, pieces(Buffer.from(text), 2 ** 14), { details })

  /** Makes changes that this node's replica gets only with its next linearizable read or commit. */
  const elsewhere = async (change: () => Promise<unknown>) => {
    const old = new NamespaceState()
    old.install(metadata.state)
    await change()
    const read = vi.spyOn(metadata, 'read').mockImplementation(async (options) => {
      if (options?.stale) return old
      read.mockRestore()
      return metadata.read(options)
    })
  }
  const open = () => collect(transactions(metadata.state))
  return { ...node, node, world, metadata, buckets, put, elsewhere, open }
}

test('a small object needs no quorum round trip before its commit', async () => {
  const { metadata, put } = await start()
  const { mock } = vi.spyOn(metadata, 'read')
  await put('logs', 'a')
  await put('folder', 'new/b')
  expect(mock.calls.filter(([options]) => !options?.stale && !options?.index)).toEqual([])
})

describe.each([
  ['a small object', 'text'],
  ['a large object', 'x'.repeat(100_000)],
])('on a lagging replica, %s', (_, text) => {
  test('is stored in a new bucket', async () => {
    const { node, buckets, put, elsewhere } = await start()
    await elsewhere(() => buckets.create('new'))
    await put('new', 'a', text)
    expect(String(await bytesAt(node, 's3://new/a'))).toBe(text)
  })

  test('does not recreate a bucket that was a folder', async () => {
    const { namespace, put, elsewhere } = await start()
    await elsewhere(() => namespace.remove('/folder', { recursive: true }))
    await expect(put('folder', 'a', text)).rejects.toMatchObject({ code: 'NOT_FOUND' })
    await expect(namespace.stat('/folder')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test('is stored in the bucket that now hides a folder', async () => {
    const { node, namespace, put, elsewhere } = await start()
    await elsewhere(() => namespace.mkdir('s3://folder'))
    await put('folder', 'a', text)
    expect(String(await bytesAt(node, 's3://folder/a'))).toBe(text)
  })

  test('gets the current default retention', async () => {
    const { buckets, put, elsewhere } = await start()
    await buckets.versions.setStatus('logs', 'Enabled')
    const lockOf = async (key: string) => (await buckets.object('logs', key))!.details.lock
    await elsewhere(() => buckets.locks.setForBucket('logs', RETENTION))
    await put('logs', 'locked', text)
    await elsewhere(() => buckets.locks.setForBucket('logs', {}))
    await put('logs', 'free', text)
    expect(await lockOf('locked')).toMatchObject({ mode: 'COMPLIANCE' })
    expect(await lockOf('free')).toBeUndefined()
    expect(await buckets.versions.of('logs', 'locked')).toHaveLength(1)
  })

  test("gets its folder's current number of copies", async () => {
    const { metadata, namespace, put, elsewhere } = await start()
    const give = (path: string, policy: string) =>
      metadata.execute({ type: 'applyPolicy', place: placeOf(path), policy })
    await give('/folder', '1-copies')
    await elsewhere(() => give('/folder/inner', '3-copies'))
    await put('folder', 'inner/new/a', text)
    expect((await namespace.stat('/folder/inner/new/a')).holders).toHaveLength(3)
  })

  test("gets its folder's number of copies if a file was in the way", async () => {
    const { metadata, namespace, put, elsewhere } = await start()
    const give = (path: string, policy: string) =>
      metadata.execute({ type: 'applyPolicy', place: placeOf(path), policy })
    await give('/', '1-copies')
    await give('/folder', '3-copies')
    await put('folder', 'name')
    await elsewhere(() => namespace.remove('/folder/name'))
    await put('folder', 'name/a', text)
    expect((await namespace.stat('/folder/name/a')).holders).toHaveLength(3)
  })

  test('is stored if its policy now requires fewer copies', async () => {
    const { metadata, put, elsewhere } = await start()
    const demand = (minCopies: number) => {
      const policy = { needed: 1, shards: 4, minCopies, announce: false }
      return metadata.execute({ type: 'setPolicy', name: 'default', policy })
    }
    await demand(4)
    await elsewhere(() => demand(3))
    await put('logs', 'a', text)
  })

  test('does not count copies of identical content that no longer exist', async () => {
    const { world, metadata, namespace, put, elsewhere } = await start()
    const policy = { needed: 1, shards: 3, minCopies: 3, announce: false }
    await metadata.execute({ type: 'setPolicy', name: 'default', policy })
    await put('folder', 'a', text)
    await elsewhere(() =>
      metadata.execute({ type: 'remove', place: placeOf('/folder/a'), recursive: false }),
    )
    world.onStore = () => Promise.reject(new DpsError('RESOURCE_EXHAUSTED', 'the disk is full'))
    await expect(put('folder', 'b', text)).rejects.toThrow('requires 3 copies')
    await expect(namespace.stat('/folder/b')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test('fails if its policy now requires more copies', async () => {
    const { metadata, buckets, put, elsewhere } = await start()
    const policy = { needed: 1, shards: 4, minCopies: 4, announce: false }
    await elsewhere(() => metadata.execute({ type: 'setPolicy', name: 'default', policy }))
    await expect(put('logs', 'a', text)).rejects.toThrow('requires 4 copies')
    expect(await buckets.object('logs', 'a')).toBeUndefined()
  })

  test('is checked against the current quota', async () => {
    const { metadata, put, elsewhere } = await start()
    const limit = (limitBytes: number) => () =>
      metadata.execute({ type: 'setQuota', place: placeOf('/folder'), limitBytes })
    await elsewhere(limit(1))
    await expect(put('folder', 'a', text)).rejects.toMatchObject({ reason: 'QUOTA_EXCEEDED' })
    await elsewhere(limit(1e9))
    await put('folder', 'a', text)
  })
})

test('a key below a file is checked against the quota before its bytes are stored', async () => {
  const { world, metadata, put } = await start()
  await put('folder', 'name')
  await metadata.execute({ type: 'setQuota', place: placeOf('/folder'), limitBytes: 10 })
  const { calls } = vi.spyOn(world, 'onStore').mock
  await expect(put('folder', 'name/a', 'x'.repeat(100))).rejects.toThrow(DpsError)
  expect(calls).toHaveLength(0)
})

test('a commit with an unknown outcome is not retried', async () => {
  const { metadata, put } = await start()
  const error = new DpsError('UNAVAILABLE', 'no answer')
  metadata.failure = ({ type }) => (type === 'put' ? { error, applied: true } : undefined)
  await expect(put('logs', 'a')).rejects.toBe(error)
  expect(metadata.commands.filter((each) => 'placements' in each)).toHaveLength(1)
})

describe('a series of small objects', () => {
  /** Puts so many objects that the next ones share a transaction. Its time stands still. */
  async function startSeries() {
    const it = await start()
    vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout'] })
    for (let n = 0; n < 10; n++) await it.put('logs', `first/${n}`)
    const leases = new Set<string>()
    const { onStore } = it.world
    it.world.onStore = (peerId, lease, ...rest) => {
      leases.add(lease)
      return onStore(peerId, lease, ...rest)
    }
    /** The open transactions that have committed something, unlike a spare one. */
    const open = async () => (await it.open()).filter(({ change }) => change !== undefined)
    return { ...it, open, leases }
  }

  test('shares a lease for three seconds, and each command is a separate change', async () => {
    const { metadata, put, leases } = await startSeries()
    const versions = [await put('logs', 'first/0', 'new'), await put('logs', 'first/1', 'new')]
    expect(leases.size).toBe(1)
    const replaced = (await collect(pastVersions(metadata.state))).flat()
    expect(replaced.map(({ change }) => change)).toEqual(versions)
    for (let n = 0; n < 90; n++) {
      vi.advanceTimersByTime(50)
      await put('logs', `later/${n}`)
    }
    expect(leases.size).toBe(2)
  })

  test('takes a new lease before the current one grows large', async () => {
    const { put, leases } = await startSeries()
    for (let n = 0; n < 70; n++) await put('logs', `${n}`, 'x'.repeat(2 ** 16))
    expect(leases.size).toBe(2)
  })

  test('closes its transaction when idle', async () => {
    const { placementSync, open } = await startSeries()
    expect(await open()).toHaveLength(1)
    vi.advanceTimersByTime(250)
    await placementSync.settled()
    expect(await open()).toEqual([])
  })

  test('continues if its transaction was closed', async () => {
    const { node, metadata, put, open } = await startSeries()
    const transactionIds = (await open()).map(({ transactionId }) => transactionId)
    await metadata.execute({ type: 'closeTransactions', transactionIds, expiredOnly: false })
    await put('logs', 'a')
    expect(String(await bytesAt(node, 's3://logs/a'))).toBe('a')
  })

  test('keeps its transaction and its chunks while a write uses them', async () => {
    const { node, world, writes, put, open } = await startSeries()
    const { onStore } = world
    const { held, release } = hold()
    const arrived = new Promise<void>((resolve) => {
      world.onStore = (...request) => {
        resolve()
        return held.then(() => onStore(...request))
      }
    })
    const putting = put('logs', 'held')
    await arrived
    writes.endSharedTransaction()
    await collected(node)
    expect(await open()).toHaveLength(1)
    release()
    await putting
    await collected(node)
    expect(await open()).toEqual([])
    expect(String(await bytesAt(node, 's3://logs/held'))).toBe('held')
  })
})

test('the holders store an object while the previous one is being committed', async () => {
  const { world, metadata, put } = await start()
  // After a slow commit, as on a hard disk or a busy machine, puts wait for each other instead.
  vi.useFakeTimers({ toFake: ['performance'] })
  await put('logs', 'first')
  await put('logs', 'second')
  const { execute } = metadata
  const { held, release } = hold()
  const isCommit = ([command]: Parameters<typeof execute>) => command.type === 'put'
  const { mock } = vi.spyOn(metadata, 'execute').mockImplementation(async (...request) => {
    if (isCommit(request)) await held
    return execute.apply(metadata, request)
  })
  const stored = vi.spyOn(world, 'onStore').mock.calls
  const puts = [put('logs', 'a')]
  await eventually('the first one is proposed', () => mock.calls.some(isCommit))
  puts.push(put('logs', 'b'))
  await eventually('both holders have both objects', () => stored.length === 4)
  release()
  await Promise.all(puts)
})
