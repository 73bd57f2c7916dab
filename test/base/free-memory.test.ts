/** Buffers that are freed without the garbage collector. */
import { expect, onTestFinished, test } from 'vitest'
import {
  divideMemory,
  doneWith,
  freeMemory,
  handOver,
  isDiskMemoryAmple,
  MEMORY_BYTES_MIN,
  memoryFor,
  setMemoryBudget,
} from '../../src/base/index.js'

const MIB = 1024 * 1024

test('freeMemory: a large buffer is empty afterwards, and may be freed again', () => {
  const bytes = Buffer.allocUnsafe(MIB)
  freeMemory(bytes.subarray(10))
  expect(bytes).toHaveLength(0)
  freeMemory(bytes)
})

test('freeMemory: small buffers and shared memory are left intact', () => {
  const all = [Buffer.from('in a pool'), new Uint8Array(new SharedArrayBuffer(MIB))]
  for (const bytes of all) freeMemory(bytes)
  expect(all.map(({ length }) => length)).toEqual([9, MIB])
})

test("memory budget: shares scale with it, and above 1.5 GiB only the API's shares do", () => {
  onTestFinished(() => setMemoryBudget(0))
  const MIB = 2 ** 20
  const sharesAt = (bytes: number) => {
    setMemoryBudget(bytes)
    return [memoryFor('calls') / MIB, memoryFor('chunkWrites') / MIB]
  }
  expect(sharesAt(MEMORY_BYTES_MIN)).toEqual([10, 4])
  expect(sharesAt(1024 * MIB)).toEqual([100, 20])
  expect(sharesAt(1536 * MIB)).toEqual([160, 32])
  expect(sharesAt(4096 * MIB)).toEqual([457, 32])
})

test.each([
  { totalMb: 2000, disks: 0, hostMb: 2000 },
  { totalMb: 2024, disks: 3, hostMb: 656, diskMb: 456 },
  { totalMb: 600, disks: 3, hostMb: 256, diskMb: 256 },
  { totalMb: 9000, disks: 2, hostMb: 5778, diskMb: 1610 },
])('memory budget: $disks disks share $totalMb MB with their host', (row) => {
  const { hostBytes, diskBytes } = divideMemory(row.totalMb * 1e6, row.disks)
  expect(Math.floor(hostBytes / 1e6)).toBe(row.hostMb)
  if (row.disks > 0) expect(Math.floor(diskBytes / 1e6)).toBe(row.diskMb)
})

test.each([
  { disks: 3, totalMib: 4 * 1536, isAmple: true },
  { disks: 8, totalMib: 9 * 1536, isAmple: true },
  { disks: 3, totalMib: 2048, isAmple: false },
])('memory budget: whether $disks disks with $totalMib MiB defer their collections', (row) => {
  // The first rows have the largest automatic budgets.
  const { diskBytes } = divideMemory(row.totalMib * MIB, row.disks)
  expect(isDiskMemoryAmple(diskBytes)).toBe(row.isAmple)
})

test('doneWith: the last piece frees a buffer that was handed over, and no other', () => {
  const [handed, kept, shared] = [0, 1, 2].map(() => new Uint8Array(65_536)) as [
    Uint8Array,
    Uint8Array,
    Uint8Array,
  ]
  handOver(handed)
  handOver(shared.subarray(1))
  doneWith(handed.subarray(0, 65_535))
  expect(handed.length).toBe(65_536)
  for (const bytes of [handed, kept, shared]) doneWith(bytes.subarray(65_535))
  expect([handed.length, kept.length, shared.length]).toEqual([0, 65_536, 65_536])
})
