/** What would happen if nodes or a disk failed. */
import { expect, test } from 'vitest'
import { type FailureOutcome, whatIf } from '../../src/healing/copies/what-if.js'
import type { ExtentGroup, GroupHolder } from '../../src/metadata/index.js'
import { member } from './copies-support.js'

const GB = 1e9
const MINUTE_MS = 60_000

/** Extents of 1 GB: `ab?` is confirmed on a and pending on b. Each node has room for 1 TB. */
function simulate(members: string, extents: string[], failed: string, disk?: string) {
  const groups = extents.map((text): ExtentGroup => {
    const holders = [...text.matchAll(/([a-z])(\??)/g)].map(([, peerId, mark]): GroupHolder => {
      const state = mark === '?' ? 'pending' : 'confirmed'
      return { peerId: peerId!, state, isComplete: true }
    })
    return { holders, policies: ['default'], needed: 0, extents: 1, sizeBytes: GB }
  })
  return whatIf({
    groups,
    members: new Map([...members].map((peerId) => [peerId, member(peerId)])),
    policyOf: () => ({ needed: 1, shards: 3, announce: false }),
    leader: 'a',
    rateBytesPerSecond: 100e6,
    graceMs: 15 * MINUTE_MS,
    failed: new Set(failed),
    ...(disk && { disk: { peerId: disk, usedBytes: GB / 2, leftBytes: 0.5e12 } }),
  })
}

const cases: [string, FailureOutcome, Partial<FailureOutcome>][] = [
  [
    'one of three: all copies are still on two nodes',
    simulate('abc', ['abc'], 'a'),
    {
      unreadableBytes: 0,
      votersLeft: 2,
      votersNeeded: 2,
      electsLeader: true,
      failuresTolerated: 1,
    },
  ],
  [
    'one of four: the fourth gets the copies after the time for which a node is waited for',
    simulate('abcd', ['abc', 'abd'], 'b'),
    {
      unreadableBytes: 0,
      electsLeader: false,
      failuresTolerated: 1,
      failuresToleratedAfterRepair: 2,
      copyBytes: 2 * GB,
      receivers: ['c', 'd'],
      seconds: 15 * 60 + 20,
    },
  ],
  [
    'two of three: files can only be read, and nothing is repaired',
    simulate('abc', ['abc'], 'ab'),
    {
      summary: 'No files would be lost, but the drive would become read-only',
      votersLeft: 1,
      failuresTolerated: 0,
      copyBytes: 0,
      seconds: undefined,
      usableBytesThen: 0,
    },
  ],
  [
    'the only holders of something',
    simulate('abcde', ['ab', 'cde'], 'ab'),
    {
      summary: 'Some files would be unreadable until the failed hardware is back online',
      unreadableBytes: GB,
      votersLeft: 3,
      failuresTolerated: -1,
    },
  ],
  [
    'a disk: its node keeps running, and only the bytes of the disk are copied',
    simulate('abcd', ['abc'], '', 'b'),
    {
      failed: [],
      votersLeft: 4,
      failuresTolerated: 1,
      failuresToleratedAfterRepair: 2,
      copyBytes: GB / 2,
    },
  ],
]

test.each(cases)('what if: %s', (_, outcome, expected) => {
  expect(outcome).toMatchObject(expected)
})

test('what if: less free space is left', () => {
  const { usableBytes, usableBytesThen } = simulate('abcdef', ['abc'], 'a')
  expect(usableBytes / 1e12).toBeCloseTo(2)
  expect(usableBytesThen / 1e12).toBeCloseTo(5 / 3)
})
