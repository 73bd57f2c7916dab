import fc from 'fast-check'
import { expect, test } from 'vitest'
import { Reads } from '../../src/raft/core/reads.js'
import { settingsOf } from '../../src/raft/core/settings.js'
import { Tracker } from '../../src/raft/core/tracker.js'
import { changeConfiguration, configurationOf, Raft } from '../../src/raft/index.js'
import { Cluster } from './cluster.js'

const settings = settingsOf({
  id: 'a',
  electionTicks: 10,
  heartbeatTicks: 1,
  random: { next: () => 0 },
  start: Cluster.of(['a']).get('a').disk,
})

const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g']
const context = new Uint8Array()

test('tracker: finds the entries that a majority has', () => {
  fc.assert(
    fc.property(fc.array(fc.nat(9), { minLength: 1, maxLength: 7 }), (matches) => {
      const voters = names.slice(0, matches.length)
      const tracker = new Tracker(configurationOf(voters), settings)
      tracker.startTracking('a', 20)
      for (const [at, match] of matches.entries()) tracker.progress.get(voters[at]!)!.match = match
      const agreed = tracker.agreedMatch()
      const holding = (index: number) => matches.filter((match) => match >= index).length
      expect(holding(agreed)).toBeGreaterThan(matches.length / 2)
      expect(holding(agreed + 1)).toBeLessThanOrEqual(matches.length / 2)
    }),
  )
})

test('tracker: learners count neither for votes nor for commits', () => {
  const tracker = new Tracker(configurationOf(['a', 'b'], ['d', 'e']), settings)
  tracker.startTracking('a', 20)
  for (const id of ['a', 'd', 'e']) tracker.progress.get(id)!.match = 9
  expect(tracker.agreedMatch()).toBe(0)
  for (const id of ['a', 'd', 'e']) tracker.recordVote(id, 'compared')
  expect(tracker.voteResult()).toBe('pending')
  tracker.recordVote('b', 'compared')
  expect(tracker.voteResult()).toBe('won')
})

test("tracker: only a voter's first response counts, and a lost election ends early", () => {
  const tracker = new Tracker(configurationOf(['a', 'b', 'c', 'd']), settings)
  tracker.recordVote('a', 'compared')
  tracker.recordVote('b', 'refused')
  tracker.recordVote('b', 'compared')
  expect(tracker.voteResult()).toBe('pending')
  tracker.recordVote('c', 'refused')
  expect(tracker.voteResult()).toBe('lost')
})

const vote = fc.constantFrom('compared' as const, 'uncompared' as const, 'refused' as const)

test('tracker: a winner has a compared vote in every possible majority', () => {
  const some = fc.subarray(names, { minLength: 1 })
  const kind = fc.constantFrom('addVoter' as const, 'addLearner' as const, 'remove' as const)
  const who = fc.constantFrom(...names)
  let won = 0
  fc.assert(
    fc.property(some, kind, who, fc.array(vote, { minLength: 7 }), (voters, what, id, votes) => {
      const before = configurationOf(voters)
      fc.pre(what === 'addVoter' || voters.some((voter) => voter !== id))
      const after = changeConfiguration(before, { kind: what, id, context })
      const tracker = new Tracker(before, settings)
      for (const [at, name] of names.entries()) tracker.recordVote(name, votes[at] ?? 'refused')
      const gave = (name: string, ...kinds: string[]) => kinds.includes(votes[names.indexOf(name)]!)
      const granted = voters.filter((name) => gave(name, 'compared', 'uncompared'))
      const result = tracker.voteResult(after)
      expect(result).not.toBe('pending')
      if (result === 'won') {
        won++
        expect(granted.length).toBeGreaterThan(voters.length / 2)
        for (const { voters: deciding } of [before, after]) {
          // The voters that gave no compared vote are not a majority.
          const others = deciding.filter((name) => !gave(name, 'compared'))
          expect(others.length).toBeLessThanOrEqual(deciding.length / 2)
        }
      }
      // With undamaged logs a majority is enough, as in the Raft paper.
      const compared = voters.filter((name) => gave(name, 'compared'))
      if (compared.length > voters.length / 2) expect(result).toBe('won')
    }),
    { numRuns: 500 },
  )
  expect(won).toBeGreaterThan(50)
})

test('tracker: checks the active quorum once per period; new members count as active at first', () => {
  const tracker = new Tracker(configurationOf(['a', 'b', 'c']), settings)
  tracker.startTracking('a', 20)
  expect(tracker.quorumActive('a')).toBe(false)
  tracker.progress.get('b')!.recentActive = true
  expect(tracker.quorumActive('a')).toBe(true)
  expect(tracker.quorumActive('a')).toBe(false)
  tracker.change({ kind: 'addVoter', id: 'd', context }, true, 20)
  expect(tracker.progress.get('d')!.recentActive).toBe(true)
})

test('configuration: canonical, and changed by one member at a time', () => {
  const start = configurationOf(['c', 'a', 'a'], ['x', 'b'])
  expect(start).toEqual({ voters: ['a', 'c'], learners: ['b', 'x'] })
  expect(changeConfiguration(start, { kind: 'addVoter', id: 'b', context })).toEqual({
    voters: ['a', 'b', 'c'],
    learners: ['x'],
  })
  expect(changeConfiguration(start, { kind: 'addLearner', id: 'c', context })).toEqual({
    voters: ['a'],
    learners: ['b', 'c', 'x'],
  })
  expect(changeConfiguration(start, { kind: 'remove', id: 'z', context })).toBe(start)
  expect(() => configurationOf([])).toThrow('needs at least one voter')
  expect(() => configurationOf(['a'], ['a'])).toThrow('as both a voter and a learner')
  const one = configurationOf(['a'])
  expect(() => changeConfiguration(one, { kind: 'remove', id: 'a', context })).toThrow('last voter')
})

test('configuration: majorities before and after any change overlap', () => {
  const kind = fc.constantFrom('addVoter' as const, 'addLearner' as const, 'remove' as const)
  const who = fc.constantFrom(...names)
  fc.assert(
    fc.property(fc.subarray(names, { minLength: 2 }), kind, who, (voters, what, id) => {
      const before = configurationOf(voters)
      const after = changeConfiguration(before, { kind: what, id, context })
      const all = new Set([...before.voters, ...after.voters]).size
      const quorum = (size: number) => Math.floor(size / 2) + 1
      expect(quorum(before.voters.length) + quorum(after.voters.length)).toBeGreaterThan(all)
    }),
  )
})

test('reads: a round confirms earlier reads, but no later ones', () => {
  const reads = new Reads()
  reads.add('r1', 'a')
  reads.add('r2', 'b')
  expect(reads.confirm(9)).toEqual([])
  expect(reads.startRound(5)).toBe(1)
  reads.add('r3', 'a')
  expect(reads.confirm(1).map(({ context, index }) => [context, index])).toEqual([
    ['r1', 5],
    ['r2', 5],
  ])
  expect(reads.confirm(1)).toEqual([])
  expect(reads.startRound(7)).toBe(2)
  expect(reads.confirm(2)).toEqual([{ context: 'r3', from: 'a', index: 7, round: 2 }])
  expect(reads.hasWaiting).toBe(false)
})

test('settings: invalid values are rejected by name', () => {
  const start = Cluster.of(['a']).get('a').disk
  const make = (electionTicks: number, heartbeatTicks: number, appendBytesMax = 1) =>
    new Raft({
      id: 'a',
      start,
      random: { next: () => 0 },
      electionTicks,
      heartbeatTicks,
      appendBytesMax,
    })
  expect(() => make(1, 1)).toThrow('electionTicks must exceed')
  expect(() => make(10, 0)).toThrow('heartbeatTicks must be a positive')
  expect(() => make(10, 1, 0.5)).toThrow('appendBytesMax')
  make(10, 1)
})
