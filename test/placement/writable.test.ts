import { expect, test } from 'vitest'
import { writableBytes } from '../../src/placement/index.js'

const GB = 1e9

test.for([
  ['three disks with space', [GB, GB, GB], 2 * GB],
  ['a missing disk, as full copies', [GB, GB], GB],
  ['a full disk, as full copies', [GB, GB, 1e6], GB],
  ['only one disk with space', [GB, 1e6, 0], 0],
  ['the rest of a nearly full disk, if it is needed', [GB, 3e6, 0], 3e6],
] as const)('writable space under 2+1: %s', ([, free, expected]) => {
  const disks = free.map((freeBytes, at) => {
    return { id: `${at}`, node: `${at}`, zone: '', freeBytes, capacityBytes: GB }
  })
  expect(writableBytes(disks, { needed: 2, shards: 3 }, { copies: 3, copiesMin: 2 })).toBe(expected)
})
