/** Which records are trusted when they are in a state that no correct run leaves behind. */
import { describe, expect, test } from 'vitest'
import type { Entry } from '../../src/raft/index.js'
import type { Promises } from '../../src/raft/log/promises-file.js'
import { type Found, type FoundPack, trustedOf } from '../../src/raft/log/recovery.js'
import { BOOT, commands, metaAt } from '../support/log-store-suite.js'

function pack(prevTerm: number, entries: Entry[], commit = 0): FoundPack {
  return { first: entries[0]!.index, bytes: 100, pack: { prevTerm, commit, entries } }
}

const bad = (first: number): FoundPack => ({ first, bytes: 100, pack: undefined })

const HARD = { term: 9, vote: 'a:1', commit: 0, corrupt: false }
const NO_SNAPSHOT = {
  meta: { index: 0, term: 0, configuration: BOOT },
  generation: 0,
  first: 1,
}
const PROMISES: Promises = { term: 9, vote: 'a:1', kept: { index: 0, term: 0 }, generation: 0 }

function judge(found: Partial<Found>) {
  const trusted = trustedOf(
    {
      packs: [],
      hardState: HARD,
      snapshot: NO_SNAPSHOT,
      promises: PROMISES,
      corruptions: [],
      ...found,
    },
    BOOT,
  )!
  const { corrupt, commit, term, vote } = trusted.hardState
  return {
    indexes: trusted.entries.map(({ index }) => index),
    corrupt,
    commit,
    term,
    vote,
    losses: trusted.losses,
    snapshot: trusted.snapshot,
  }
}

const span = (from: number, to: number) => commands(from, to, 1).map(({ index }) => index)
const from5 = { meta: metaAt(5, 1), generation: 2, first: 3 }

describe('log recovery: the chain', () => {
  test.each<[string, FoundPack[], number[], boolean]>([
    ['whole', [pack(0, commands(1, 3, 1)), pack(1, commands(4, 6, 2))], span(1, 6), false],
    [
      'a missing record',
      [pack(0, commands(1, 3, 1)), pack(1, commands(5, 6, 1))],
      span(1, 3),
      true,
    ],
    ['a missing first one', [pack(1, commands(4, 6, 1))], [], true],
    ['a damaged last one', [pack(0, commands(1, 3, 1)), bad(4)], span(1, 3), true],
    ['a damaged only one', [bad(1)], [], true],
    [
      'an older one in place of what replaced it',
      [pack(0, commands(1, 3, 1)), pack(2, commands(4, 6, 2))],
      span(1, 3),
      true,
    ],
    [
      'two for the same entries',
      [pack(0, commands(1, 3, 1)), pack(1, commands(3, 6, 1))],
      span(1, 3),
      true,
    ],
  ])('log recovery: %s', (_name, packs, indexes, corrupt) => {
    expect(judge({ packs })).toMatchObject({ indexes, corrupt })
  })

  test.each<[string, FoundPack[], number[], boolean]>([
    ['below it', [bad(3), pack(1, commands(5, 8, 1))], span(5, 8), false],
    ['a gap below it', [pack(1, commands(3, 3, 1)), pack(1, commands(5, 8, 1))], span(5, 8), false],
    [
      'right below it',
      [pack(1, commands(3, 4, 1)), bad(5), pack(1, commands(6, 8, 1))],
      span(6, 8),
      false,
    ],
    [
      'right behind it',
      [pack(1, commands(3, 5, 1)), bad(6), pack(1, commands(8, 9, 1))],
      span(3, 5),
      true,
    ],
    ['from below it to an unknown end', [pack(1, commands(3, 3, 1)), bad(4)], [], true],
    ['another term at it', [pack(1, commands(3, 4, 1)), pack(1, commands(5, 8, 2))], [], true],
    ['another term before what follows', [pack(2, commands(6, 8, 2))], [], true],
    [
      'records that were given up',
      [pack(7, commands(1, 2, 7)), pack(1, commands(3, 6, 1))],
      span(3, 6),
      false,
    ],
    ['nothing behind it', [], [], false],
  ])('log recovery: with a snapshot at 5, corruption %s', (_name, packs, indexes, corrupt) => {
    expect(judge({ packs, snapshot: from5 })).toMatchObject({ indexes, corrupt })
  })
})

describe('log recovery: the witnesses', () => {
  const packs = [pack(0, commands(1, 6, 1), 4)]

  test('log recovery: no files mean a new log', () => {
    const nothing: Found = {
      packs: [],
      hardState: 'missing',
      snapshot: 'missing',
      promises: undefined,
      corruptions: [],
    }
    expect(trustedOf(nothing, BOOT)).toBeUndefined()
    expect(() => trustedOf({ ...nothing, corruptions: ['a file'] }, BOOT)).toThrow('vote')
    expect(judge({ ...nothing, promises: PROMISES })).toMatchObject({
      indexes: [],
      corrupt: true,
      term: 9,
      vote: 'a:1',
    })
  })

  test('log recovery: uses the later term and its vote', () => {
    const older = { ...HARD, term: 8, vote: 'b:1' }
    expect(judge({ packs, hardState: older })).toMatchObject({
      term: 9,
      vote: 'a:1',
      corrupt: true,
    })
    const newer = { ...HARD, term: 10, vote: 'c:1' }
    expect(judge({ packs, hardState: newer })).toMatchObject({
      term: 10,
      vote: 'c:1',
      corrupt: false,
    })
    const unvoted = { ...HARD, vote: undefined }
    expect(judge({ packs, hardState: unvoted })).toMatchObject({ vote: 'a:1', corrupt: true })
    const promises = { ...PROMISES, vote: undefined }
    expect(judge({ packs, promises })).toMatchObject({ vote: 'a:1', corrupt: false })
    expect(judge({ packs, hardState: 'damaged' })).toMatchObject({ vote: 'a:1', corrupt: true })
    expect(judge({ packs, promises: undefined })).toMatchObject({ vote: 'a:1', corrupt: false })
  })

  test('log recovery: without a record of the vote, or with two different ones, the vote is lost', () => {
    const lost = { code: 'DATA_LOSS', hint: expect.stringContaining('add it again') }
    const cases: Partial<Found>[] = [
      { hardState: 'damaged', promises: undefined },
      { hardState: 'missing', promises: undefined },
      { hardState: { ...HARD, vote: 'b:1' } },
      // An entry of a term in which this replica must have made a promise.
      { packs: [pack(0, commands(1, 2, 10))] },
    ]
    for (const found of cases) {
      expect(() => judge({ packs, ...found })).toThrow(expect.objectContaining(lost))
    }
  })

  test('log recovery: a missing entry that was durable or committed is data loss', () => {
    const kept = (index: number, term: number) => ({ ...PROMISES, kept: { index, term } })
    expect(judge({ packs, promises: kept(6, 1) }).corrupt).toBe(false)
    expect(judge({ packs, promises: kept(7, 1) }).corrupt).toBe(true)
    expect(judge({ packs, promises: kept(6, 2) }).corrupt).toBe(true)
    expect(judge({ packs: [], snapshot: from5, promises: kept(5, 1) }).corrupt).toBe(false)
    const beyond = judge({ packs, hardState: { ...HARD, commit: 9 } })
    expect(beyond).toMatchObject({ corrupt: true, commit: 6 })
    expect(judge({ packs }).commit).toBe(4)
    expect(judge({ snapshot: from5 }).commit).toBe(5)
  })

  test('log recovery: keeps the corruption marker, and the generation of a lost snapshot', () => {
    expect(judge({ packs, hardState: { ...HARD, corrupt: true } })).toMatchObject({
      corrupt: true,
      losses: [],
    })
    const promises = { ...PROMISES, generation: 7 }
    const found = judge({ packs, snapshot: 'damaged', promises })
    expect(found).toMatchObject({ corrupt: true, indexes: span(1, 6) })
    expect(found.snapshot).toMatchObject({ generation: 7, meta: { index: 0, configuration: BOOT } })
    expect(judge({ packs, promises }).corrupt).toBe(true)
  })
})
