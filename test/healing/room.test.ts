/** The queue in front of a full disk, with a simulated disk and simulated time. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { DiskFullError, systemTime } from '../../src/base/index.js'
import { type OverflowOutlook, WaitingPuts } from '../../src/healing/space/waiting-puts.js'
import { silentLog } from '../../src/observability/index.js'
import type { ChunkPutOptions, Lease, NewChunk } from '../../src/store/index.js'
import { MIB } from '../support/data.js'

const MOVING = { name: 'cloud', canMove: true }

async function fullDisk(outlook?: OverflowOutlook) {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const disk = { freeMib: 0, garbageMib: 0, reserveMib: 0, isCompactable: false, collections: 0 }
  const room = new WaitingPuts({
    clock: { monotonicMs: () => performance.now() },
    timers: systemTime.timers,
    log: silentLog,
    changes: () => disk.garbageMib,
    canStore: () => true,
    overflow: async () => outlook,
    compact: () => disk.isCompactable,
    collect: async () => {
      const { garbageMib } = disk
      Object.assign(disk, { freeMib: disk.freeMib + garbageMib, garbageMib: 0 })
      disk.collections++
      return garbageMib * MIB
    },
  })
  await room.start()
  /** The name of each put that has ended, with the reason of its failure. */
  const ended: string[] = []
  const put = (name: string, mib: number, options: ChunkPutOptions = {}) => {
    const store = async (mayUseReserve = false) => {
      if (mib > disk.freeMib + (mayUseReserve && options.reserveShare ? disk.reserveMib : 0))
        throw new DiskFullError('full')
      disk.freeMib -= mib
    }
    room.admit(store, [{ bytes: { length: mib * MIB } } as NewChunk], options).then(
      () => ended.push(name),
      (error) => ended.push(`${name} ${error.reason ?? error.message}`),
    )
  }
  const after = async (ms: number) => {
    await vi.advanceTimersByTimeAsync(ms)
    return ended.splice(0)
  }
  return { disk, put, after }
}

test('without overflow, a put reclaims space from garbage, or else fails immediately', async () => {
  const { disk, put, after } = await fullDisk()
  disk.garbageMib = 3
  put('a', 2)
  put('b', 2)
  put('c', 1)
  expect(await after(300)).toEqual(['a', 'b DISK_FULL', 'c'])
  const { collections } = disk
  await after(60_000)
  expect(disk.collections).toBe(collections)
})

test('puts wait in order, small ones skip the queue, and a cancelled one leaves it', async () => {
  const { disk, put, after } = await fullDisk(MOVING)
  const cancel = new AbortController()
  disk.freeMib = 1.5
  put('cancelled', 4, { signal: cancel.signal })
  put('large', 4)
  await after(100)
  put('medium', 1)
  put('small', 0.1)
  put('repair', 2, { isBackground: true })
  put('peer', 2, { waitMs: 500 })
  expect(await after(700)).toEqual(['small', 'repair DISK_FULL', 'peer MAKING_ROOM'])
  cancel.abort(new Error('by its client'))
  expect(await after(0)).toEqual(['cancelled by its client'])
  disk.garbageMib = 4
  expect(await after(200)).toEqual(['large', 'medium'])
})

test.each([
  { outlook: { ...MOVING, canMove: false }, waitsMs: 2500, reason: 'DISK_FULL' },
  { outlook: { ...MOVING, failure: 'no answer' }, waitsMs: 29_000, reason: 'OVERFLOW_AWAY' },
  { outlook: MOVING, waitsMs: 599_000, reason: 'OVERFLOW_AWAY' },
])('a put fails with $reason after $waitsMs ms', async ({ outlook, waitsMs, reason }) => {
  const { put, after } = await fullDisk(outlook)
  put('a', 1)
  expect(await after(waitsMs)).toEqual([])
  expect(await after(2000)).toEqual([`a ${reason}`])
  put('b', 1)
  expect(await after(300)).toEqual([`b ${reason}`])
})

test('space that is rarely freed is distributed evenly', async () => {
  const { disk, put, after } = await fullDisk(MOVING)
  for (let i = 0; i < 100; i++) put('a', 1)
  await after(50_000)
  disk.garbageMib = 40
  for (let i = 0; i < 4; i++) expect((await after(10_000)).length).toBeCloseTo(10, -0.5)
})

test('a put waits for compaction, which uses the reserve after one collection', async () => {
  const { disk, put, after } = await fullDisk()
  Object.assign(disk, { reserveMib: 4, isCompactable: true })
  const rewrite = { isBackground: true, reserveShare: 0.25, lease: {} as Lease }
  put('slice 1', 2, rewrite)
  expect([await after(2_000), disk.collections]).toEqual([['slice 1'], 1])
  put('slice 2', 2, rewrite)
  expect([await after(2_000), disk.collections]).toEqual([['slice 2'], 1])
  put('photo', 1)
  put('slice 3', 2, rewrite)
  expect(await after(30_000)).toEqual(['slice 3 DISK_FULL'])
  disk.garbageMib = 5
  expect(await after(300)).toEqual(['photo'])
})

test('a put gives up on a compaction that frees nothing for a minute', async () => {
  const { disk, put, after } = await fullDisk()
  disk.isCompactable = true
  put('photo', 1)
  expect(await after(59_000)).toEqual([])
  expect(await after(2_000)).toEqual(['photo DISK_FULL'])
})
