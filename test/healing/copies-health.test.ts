/** The number of nodes that may fail, and the sentence about it in `status`. */
import { expect, test } from 'vitest'
import { type FilesHealth, filesHealth, type HealthInput } from '../../src/healing/copies/health.js'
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
 * Members: `a` is an online voter, `a*` is briefly offline, `a!` is offline for too long, `(a)`
 * doesn't vote, `a=` is full, `a?` has corrupt chunks. Capital letters are part-time nodes. Extents of 1 GB: `ab?` is
 * confirmed on a and pending on b. `2abc` has slices on a, b and c, two of which are needed. `a!`
 * has a policy with one copy.
 */
function healthOf(
  members: string,
  extents: string[],
  rateBytesPerSecond = 0,
  input: Partial<HealthInput> = {},
): FilesHealth {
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
      ...(word.includes('?') && { isDoubtful: true as const }),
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
  return filesHealth({ groups, members: all, rateBytesPerSecond, ...input })
}

const MISSING_NODE = 'Some copies are missing: bring the offline machine back, or add another'

test.each([
  [['a'], '0: Your files are stored on this machine only'],
  [['a', 'a'], '0: Your files are stored on this machine only'],
  [['a b', 'ab'], '1: The drive can tolerate the loss of 1 machine, but it would become read-only'],
  [
    ['a b c', 'abc'],
    '2: The drive can tolerate the loss of 1 machine. If 2 fail, it will become read-only',
  ],
  [
    ['a b (c)', 'abc'],
    '2: The drive can tolerate the loss of 2 machines, but it would become read-only',
  ],
  [
    ['a b c', 'abc', 'abc?'],
    '1: The drive can tolerate the loss of 1 machine. Copying will finish in under a minute, and your files will then survive the loss of 2 machines',
  ],
  [
    ['a b c', 'abc', 'ab?c?'],
    '0: Some files have no redundancy. Copying will finish in about 2 min, and your files will then survive the loss of 2 machines',
  ],
  [['a b c d e', 'abc', 'ade'], '2: The drive can tolerate the loss of 2 machines'],
  [
    ['a b c*', 'abc'],
    `1: 1 of 3 machines is offline. If another machine fails, the drive will become read-only. ${MISSING_NODE}`,
  ],
  [
    ['a b* c*', 'abc'],
    '0: 2 of 3 machines are offline. The drive is read-only: too few machines are online',
  ],
  [['a b c*', 'c'], "-1: Some files can't be read: 1 of 3 machines is offline"],
  [['a b (P*)', 'P'], "-1: Some files can't be read: 1 of 3 machines is offline"],
  [
    ['a* (P)', 'aP'],
    '0: 1 of 2 machines is offline. The drive is read-only: too few machines are online',
  ],
  [['a (P)', 'aP'], '0: The drive runs on one machine'],
  [['a b c d e f', '4abcdef'], '2: The drive can tolerate the loss of 2 machines'],
  [
    ['a b c d e f', '4abcdef?', 'abc'],
    '1: The drive can tolerate the loss of 1 machine. Copying will finish in under a minute, and your files will then survive the loss of 2 machines',
  ],
  [
    ['a b c d e* f*', '4abcdef'],
    '0: 2 of 6 machines are offline. Some files have no redundancy. Copying will finish in about 10 min, and your files will then survive the loss of 1 machine',
  ],
  [
    ['a b c d e* f*', '4abcdab'],
    `1: 2 of 6 machines are offline. If another machine fails, the drive will become read-only. ${MISSING_NODE}`,
  ],
  [
    ['a b c d*', '3abcd'],
    `0: 1 of 4 machines is offline. Some files have no redundancy. ${MISSING_NODE}`,
  ],
  [['a b c d* e* f*', '4abcdef'], "-1: Some files can't be read: 3 of 6 machines are offline"],
  [['a b c d', '2abc'], '1: The drive can tolerate the loss of 1 machine'],
  // Copies on part-time nodes don't count, but files can be read from them.
  [
    ['a b (P)', 'abP'],
    '1: The drive can tolerate the loss of 1 machine, but it would become read-only',
  ],
  [
    ['a b c (P*)', 'abcP'],
    '2: The drive can tolerate the loss of 1 machine. If 2 fail, it will become read-only',
  ],
  [
    ['a b* c (P)', 'bP'],
    `0: 1 of 4 machines is offline. Some files have no redundancy. Copying will finish in about 11 min, and your files will then survive the loss of 1 machine`,
  ],
  // `repair ls` lists nothing here, because the file has what its policy demands.
  [['a b c', 'a!'], '0: Some files have no redundancy: their policy keeps only one copy'],
  // A removed node is no longer a member.
  [['a b', 'c'], '-1: Some files are lost: no machine has a complete copy'],
  [
    ['a b c*', '2cde'],
    '-1: Some files are lost: no machine has a complete copy. 1 of 3 machines is offline',
  ],
  // Disks don't help if nodes are missing.
  [
    ['a b', '2abc'],
    '0: Some files have no redundancy. The 2+1 policy needs a third machine: add 1 machine, or choose another policy',
  ],
  [
    ['a b c d', '4abcdab'],
    '1: The drive can tolerate the loss of 1 machine. The 4+2 policy needs 6 machines, not 4: add 2 machines, or choose another policy',
  ],
  // The copies of d are made again on e when it has been away for 10 more minutes.
  [
    ['a b c d* e', 'abd'],
    '1: 1 of 5 machines is offline. The drive can tolerate the loss of 1 machine. Copying will finish in about 11 min, and your files will then survive the loss of 2 machines',
  ],
  [
    ['a b c d! e', 'abd'],
    '1: 1 of 5 machines is offline. The drive can tolerate the loss of 1 machine. Copying will finish in under a minute, and your files will then survive the loss of 2 machines',
  ],
  [
    ['a b c= d= e=', 'ab'],
    '1: The drive can tolerate the loss of 1 machine. There is not enough free space for more copies: add a disk',
  ],
  // 1 MB is free on d, and 1 GB must be copied.
  [
    ['a= b= c= d~', 'ab'],
    '1: The drive can tolerate the loss of 1 machine. There is not enough free space for more copies: add a disk',
  ],
  [
    ['a= b= c= d= e=', 'abc'],
    '2: The drive can tolerate the loss of 2 machines. There is not enough free space to restore redundancy if a machine fails: add a disk',
  ],
])('health: %s', ([members, ...extents], expected) => {
  const { failuresTolerated, anonymousSummary } = healthOf(members!, extents)
  expect(`${failuresTolerated}: ${anonymousSummary}`).toBe(expected)
})

test.each([
  [['a b', 'ab?'], 'Copying to b. Your files will be on both machines in under a minute'],
  [['a b', 'a', 'b'], 'Copying to a and b. Your files will be on both machines in about 2 min'],
  [['a (P)', 'aP'], 'The drive runs on a'],
  [['a b c*', 'c'], "Some files can't be read: c is offline"],
  [['a b* c*', 'abc'], 'b and c are offline. The drive is read-only: too few machines are online'],
  [['a b c d* e* f*', '4abcdef'], "Some files can't be read: 3 of 6 machines are offline"],
])('health: the summary names up to two machines: %s', ([members, ...extents], expected) => {
  expect(healthOf(members!, extents).summary).toBe(expected)
})

test('health: reports how much is left, and how long it will take', () => {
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

test('health: does not promise copies that no node can send', () => {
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
      'c has a disk that is not responding. If another machine fails, the drive may become read-only. Some copies are missing: check that disk',
  })
})

test.each(['', 'a'])('health: a machine with the unclear name "%s" is counted', (name) => {
  const { summary } = healthWith(extentOn(['c']), { answers: false, name })
  expect(summary).toBe("Some files can't be read: 1 of 3 machines is offline")
})

test('health: the anonymous summary does not name the machines that a rebuild waits for', () => {
  const members = new Map([['a', member('a')]])
  const input = { groups: [extentOn([])], members, rateBytesPerSecond: 0 }
  expect(filesHealth({ ...input, rebuild: { tooFull: ['nas'] } })).toMatchObject({
    summary: expect.stringMatching(/needs more free space on nas$/),
    anonymousSummary: expect.stringMatching(/needs more free space on 1 machine$/),
  })
})

test('health: files are readable if each holder is missing a different one', () => {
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

test('health: lost files that are only in the trash are reported separately', () => {
  const past = ['past:default', 'base:past:2+1']
  expect(healthWith(extentOn(['gone'], { policies: past }))).toMatchObject({
    failuresTolerated: 2,
    isPastUnreadable: true,
  })
  const mixed = healthWith(extentOn(['gone'], { policies: ['default', ...past] }))
  expect(mixed).toMatchObject({ failuresTolerated: -1, unreadable: 'lost' })
})

test('lost files that were given up no longer count, although their extent has current files', () => {
  const holders = ['a', 'b'].map((peerId) => ({
    peerId,
    state: 'confirmed' as const,
    isComplete: false,
  }))
  const group = { holders, policies: ['default'], needed: 0, extents: 1, sizeBytes: GB }
  const input = { groups: [group], pastGroups: new Map([[group, 'missing' as const]]) }
  expect(healthOf('a b', [], 0, { groups: [group] }).unreadable).toBe('lost')
  expect(healthOf('a b', [], 0, input)).toMatchObject({
    failuresTolerated: 0,
    isPastUnreadable: true,
  })
  expect(healthOf('a b*', [], 0, input).failuresTolerated, 'b may have the only copy').toBe(-1)
})

test('copies beyond what the policy keeps are neither counted nor promised', () => {
  const coded = { policyOf: () => ({ needed: 2, shards: 3, announce: false }) }
  expect(healthOf('a b c d e', ['abc'], 0, coded).failuresTolerated).toBe(1)
  expect(healthOf('a b c d e', ['ab?c?'], 0, coded).failuresToleratedAfterRepair).toBe(1)
  expect(healthOf('a b c', ['abc!']).failuresTolerated).toBe(0)
  expect(healthOf('a b c d e', []).failuresTolerated, 'as for its first file').toBe(2)
})

test('a member with unreliable copies counts as a failure', () => {
  expect(healthOf('a b c?', ['abc']).failuresTolerated).toBe(1)
  expect(healthOf('a b c d?', ['abc']).failuresTolerated, 'it has no copy').toBe(2)
  expect(healthOf('a b? c?', ['2abc'])).toMatchObject({
    failuresToleratedAfterRepair: 0,
    failuresTolerated: 0,
    summary: 'Some files may have no redundancy: not all of their copies are reliable',
  })
})

test('a single machine is not missing the slices that it could not spread', () => {
  expect(healthOf('a', ['2aax']).underReplicated).toBe(0)
  expect(healthOf('a b', ['2aax']).underReplicated).toBe(1)
})
