/** The number of nodes that may fail, and the sentence about it in `status`. */
import { expect, test } from 'vitest'
import { type FilesHealth, filesHealth } from '../../src/healing/copies/health.js'
import type { CopyMember } from '../../src/healing/copies/members.js'
import {
  type ExtentGroup,
  type GroupHolder,
  type Holder,
  mostHoldersMissing,
} from '../../src/metadata/index.js'
import { member } from './copies-support.js'

const MINUTE_MS = 60_000
const GB = 1e9

/**
 * Members: `a` answers and votes, `a*` is away and waited for, `a!` is away for too long, `(a)` doesn't vote, `a=` is
 * full. Capital letters are part-time nodes. Extents of 1 GB: `ab?` is confirmed on a and pending on b.
 * `2abc` has slices on a, b and c, two of which are needed. `a!` has a policy with one copy.
 */
function healthOf(members: string, extents: string[], rateBytesPerSecond = 0): FilesHealth {
  const all = new Map<string, CopyMember>()
  for (const word of members.split(' ')) {
    const peerId = word.replace(/\W/g, '')
    const answers = !/[*!]/.test(word)
    const facts = {
      answers,
      keeps: !word.includes('!'),
      takes: answers,
      votes: !word.includes('('),
      kind: /[A-Z]/.test(word) ? ('part-time' as const) : ('full-time' as const),
      graceLeftMs: word.includes('*') ? 10 * MINUTE_MS : 0,
      ...(word.includes('=') && { freeBytes: 0 }),
      ...(word.includes('~') && { freeBytes: 1e6 }),
    }
    all.set(peerId, member(peerId, facts))
  }
  const groups = extents.map((text): ExtentGroup => {
    const needed = Number(/^\d/.exec(text)?.[0] ?? 0)
    const holders = [...text.matchAll(/([a-z])(\??)/gi)].map(([, peerId, mark]): GroupHolder => {
      const state = mark === '?' ? 'pending' : 'confirmed'
      return { peerId: peerId!, state, isComplete: true }
    })
    return {
      holders,
      policies: [text.endsWith('!') ? '1-copies' : 'default'],
      needed,
      extents: 1,
      sizeBytes: GB,
    }
  })
  return filesHealth({ groups, members: all, rateBytesPerSecond })
}

const MISSING_NODE = 'Some copies are missing: start the missing node again, or add a node'

test.each([
  [['a'], '0: Only this node has its files'],
  [['a', 'a'], '0: Only this node has its files'],
  [['a b', 'ab'], '1: Any 1 node may fail, but then files can only be read'],
  [['a b c', 'abc'], '2: Any 1 node may fail. If 2 fail, files can only be read'],
  [['a b (c)', 'abc'], '2: Any 2 nodes may fail, but then files can only be read'],
  [['a b c', 'abc', 'abc?'], '1: Any 1 node may fail (2 again in less than a minute)'],
  [
    ['a b c', 'abc', 'ab?c?'],
    '0: No node may fail (2 again in about 2 min): some files have no copy to spare',
  ],
  [['a b c d e', 'abc', 'ade'], '2: Any 2 nodes may fail'],
  [
    ['a b c*', 'abc'],
    `1: 1 of 3 nodes is offline. If another one fails, files can only be read. ${MISSING_NODE}`,
  ],
  [['a b* c*', 'abc'], '0: 2 of 3 nodes are offline. Files can only be read: too few nodes answer'],
  [['a b c*', 'c'], "-1: Some files can't be read: 1 of 3 nodes is offline"],
  [['a b (P*)', 'P'], "-1: Some files can't be read: 1 of 3 nodes is offline"],
  [['a* (P)', 'aP'], '0: 1 of 2 nodes is offline. Files can only be read: too few nodes answer'],
  [['a (P)', 'aP'], '0: The drive runs on one machine'],
  [['a b c d e f', '4abcdef'], '2: Any 2 nodes may fail'],
  [['a b c d e f', '4abcdef?', 'abc'], '1: Any 1 node may fail (2 again in less than a minute)'],
  [
    ['a b c d e* f*', '4abcdef'],
    '0: 2 of 6 nodes are offline. No node may fail (1 again in about 10 min): some files have no copy to spare',
  ],
  [
    ['a b c d e* f*', '4abcdab'],
    `1: 2 of 6 nodes are offline. If another one fails, files can only be read. ${MISSING_NODE}`,
  ],
  [
    ['a b c d*', '3abcd'],
    `0: 1 of 4 nodes is offline. No node may fail: some files have no copy to spare. ${MISSING_NODE}`,
  ],
  [['a b c d* e* f*', '4abcdef'], "-1: Some files can't be read: 3 of 6 nodes are offline"],
  [['a b c d', '2abc'], '1: Any 1 node may fail'],
  // Copies on part-time nodes don't count, but files can be read from them.
  [['a b (P)', 'abP'], '1: Any 1 node may fail, but then files can only be read'],
  [['a b c (P*)', 'abcP'], '2: Any 1 node may fail. If 2 fail, files can only be read'],
  [
    ['a b* c (P)', 'bP'],
    `0: 1 of 4 nodes is offline. No node may fail (1 again in about 11 min): some files have no copy to spare`,
  ],
  // `repair ls` lists nothing here, because the file has what its policy demands.
  [['a b c', 'a!'], '0: No node may fail: some files have a policy with one copy'],
  // A removed node is no member.
  [['a b', 'c'], '-1: Some files are lost: no member has them'],
  [['a b c*', '2cde'], '-1: Some files are lost: no member has them. 1 of 3 nodes is offline'],
  // Disks don't help if nodes are missing.
  [
    ['a b', '2abc'],
    '0: No node may fail: some files have no copy to spare. 2+1 needs a third node: add 1 node, or choose another policy',
  ],
  [
    ['a b c d', '4abcdab'],
    '1: Any 1 node may fail. 4+2 needs 6 nodes, not 4: add 2 nodes, or choose another policy',
  ],
  // The copies of d are made again on e when it has been away for 10 more minutes.
  [
    ['a b c d* e', 'abd'],
    '1: 1 of 5 nodes is offline. Any 1 node may fail (2 again in about 11 min)',
  ],
  [
    ['a b c d! e', 'abd'],
    '1: 1 of 5 nodes is offline. Any 1 node may fail (2 again in less than a minute)',
  ],
  [['a b c= d= e=', 'ab'], '1: Any 1 node may fail. There is no room for more copies: add a disk'],
  // 1 MB is free on d, and 1 GB must be copied.
  [['a= b= c= d~', 'ab'], '1: Any 1 node may fail. There is no room for more copies: add a disk'],
  [
    ['a= b= c= d= e=', 'abc'],
    '2: Any 2 nodes may fail. There is no room to replace a lost node: add a disk',
  ],
])('health: %s', ([members, ...extents], expected) => {
  const { failuresTolerated, summary } = healthOf(members!, extents)
  expect(`${failuresTolerated}: ${summary}`).toBe(expected)
})

test('health: says how much is left, and for how long', () => {
  expect(healthOf('a b c d', ['abc', 'ab?', 'd'], 100e6)).toMatchObject({
    failuresTolerated: 0,
    failuresToleratedAfterRepair: 2,
    extents: 3,
    underReplicated: 2,
    leftBytes: 4 * GB,
    secondsLeft: 40,
  })
  expect(healthOf('a b c', ['abc'])).toMatchObject({ leftBytes: 0, secondsLeft: undefined })
})

test('health: copies that nobody can send are not promised', () => {
  expect(healthOf('a b c d*', ['abc', 'd'])).toMatchObject({
    failuresTolerated: -1,
    failuresToleratedAfterRepair: -1,
  })
})

const extentOn = (peerIds: string[], more: Partial<ExtentGroup> = {}, isComplete = true) => ({
  holders: peerIds.map((peerId): GroupHolder => ({ peerId, state: 'confirmed', isComplete })),
  policies: ['default'],
  needed: 0,
  extents: 1,
  sizeBytes: GB,
  ...more,
})
const healthWith = (group: ExtentGroup, c: Partial<CopyMember> = {}) => {
  const all = [member('a'), member('b'), member('c', c)]
  const members = new Map(all.map((each) => [each.peerId, each]))
  return filesHealth({ groups: [group], members, rateBytesPerSecond: 0 })
}

test('health: a node whose disk hangs counts neither as a copy nor as a spare voter', () => {
  expect(healthWith(extentOn(['a', 'b', 'c']), { answers: false, absence: 'disk' })).toMatchObject({
    failuresTolerated: 1,
    summary:
      '1 of 3 nodes has a disk that does not answer. If another one fails, changes may stop. Some copies are missing: check that disk',
  })
})

test('health: files are readable if each holder lacks another one', () => {
  const toleratedWith = (...lacked: number[]) => {
    const holders = lacked.map((file, at): Holder => {
      return { peerId: 'abc'[at]!, state: 'confirmed', missing: [Uint8Array.of(file)] }
    })
    return healthWith(extentOn(['a', 'b', 'c'], mostHoldersMissing(holders), false))
      .failuresTolerated
  }
  expect([toleratedWith(1, 2, 3), toleratedWith(1, 1, 2), toleratedWith(1, 1, 1)]).toEqual([
    0, 0, -1,
  ])
})

test('health: lost files that are only in the trash are reported apart', () => {
  const past = ['past:default', 'base:past:2+1']
  expect(healthWith(extentOn(['gone'], { policies: past }))).toMatchObject({
    failuresTolerated: 2,
    isPastUnreadable: true,
  })
  const mixed = healthWith(extentOn(['gone'], { policies: ['default', ...past] }))
  expect(mixed).toMatchObject({ failuresTolerated: -1, unreadable: 'lost' })
})
