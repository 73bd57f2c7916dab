/**
 * The pure planners. Each `describe` is a row of the vault's part of docs/internals/deletion.md.
 */
import { describe, expect, test } from 'vitest'
import { DAY_MS } from '../../src/base/index.js'
import type {
  Inventory,
  OrphanedFiles,
  PackFact,
  PackUsage,
  PruneFacts,
  SnapshotFact,
  UnreadableObject,
} from '../../src/vault/plan/facts.js'
import { type PruneRules, planMerge, planPrune } from '../../src/vault/plan/prune.js'
import { planQueue, type QueuedObject, type QueueFacts } from '../../src/vault/plan/queue.js'
import { planRelease, type ReleaseFacts } from '../../src/vault/plan/release.js'

const NOW_MS = 1000 * DAY_MS
const MIB = 2 ** 20
const TABLE = {
  kind: 'data',
  number: 1,
  blobs: 10,
  sizeBytes: 16 * MIB,
  payloadBytes: 16 * MIB,
} as const
const NO_ORPHANS: OrphanedFiles = {
  count: 0,
  paths: [],
  nameless: 0,
  digest: '',
  hidesFiles: false,
}
const HOLDS = { files: 0, hasPurged: false, isKnown: true }

function snapshot(name: string, ageDays: number, traits: Partial<SnapshotFact> = {}): SnapshotFact {
  const usual = { isComplete: true, isOwn: true, isBranchEnd: false, isCurrent: false }
  return { name, id: name, timeMs: NOW_MS - ageDays * DAY_MS, ...usual, ...traits }
}

/** @param neededBlobs of ten */
function pack(neededBlobs: number, traits: Partial<PackFact> = {}): PackFact {
  const usual = { isReliable: true, isDoubtful: false, isHeld: false, isOfUnfinishedBackup: false }
  const neededBytes = neededBlobs * 1.6 * MIB
  return { name: 'pack', table: TABLE, neededBlobs, neededBytes, ...usual, ...traits }
}

const NEWEST = snapshot('newest', 20, { isCurrent: true, isBranchEnd: true })
const OLD = snapshot('old', 30)
const BRANCH = snapshot('branch', 25, { isOwn: false, isBranchEnd: true })
const unreadable = (kind: UnreadableObject['kind'], condition: UnreadableObject['condition']) => ({
  unreadable: [{ name: 'object', kind, condition }],
})

type Given = Partial<Inventory & PackUsage & PruneRules & Pick<PruneFacts, 'orphans'>>

/**
 * Plans for a vault whose snapshots are kept for ten days, and returns one line for each step and
 * loss.
 */
function planned({ snapshots = [NEWEST], catalogs = [], ...given }: Given): string[] {
  const roots = new Set([...snapshots, ...catalogs].map(({ name }) => name))
  const usage = {
    roots,
    isExhaustive: true,
    lostPaths: [],
    brokenSnapshots: [],
    holds: HOLDS,
    packs: [],
  }
  const facts: PruneFacts = {
    nowMs: NOW_MS,
    retention: { allMs: 10 * DAY_MS, hourlyMs: 0, dailyMs: 0, weeklyMs: 0, monthlyMs: 0 },
    unreadable: [],
    corruption: 'none',
    isPurging: false,
    orphans: NO_ORPHANS,
    ...given,
    snapshots,
    catalogs,
    usage: { ...usage, ...given },
  }
  const plan = planPrune(facts, { isAsked: false, ...given })
  if ('loss' in plan) return [`refused for ${plan.loss.kind}, unless: ${plan.option}`]
  return [
    ...plan.drops.map(({ name, reason }) => `drop ${name}: ${reason}`),
    ...plan.deletions.map(({ name, reason }) => `delete ${name}: ${reason}`),
    ...plan.repacks.map(({ name, reason }) => `repack ${name}: ${reason}`),
    ...plan.losses.map(({ kind }) => `confirm ${kind}`),
    ...(plan.sparedPacks > 0 ? ['spare'] : []),
  ]
}

type Row = [what: string, given: Given, expected: string[]]
const check = (_: string, given: Given, expected: string[]) =>
  expect(planned(given)).toEqual(expected)

describe('the local copies of a cold file', () => {
  test.each<[ReleaseFacts['vaultCopy'], boolean, boolean, string | undefined]>([
    ['read-back', true, false, 'unused'],
    ['read-back', true, true, 'disks-full'],
    ['listed', true, true, undefined],
    ['listed', false, false, 'no-holders'],
    ['incomplete', true, true, undefined],
    ['incomplete', false, false, undefined],
  ])('plan of a release: %s, holders %s, full %s', (vaultCopy, hasHolders, isForRoom, reason) => {
    const fileId = new Uint8Array(36)
    expect(planRelease({ fileId, vaultCopy, hasHolders, isForRoom })?.reason).toBe(reason)
  })
})

describe('prune: snapshots and packs', () => {
  const snapshots = [OLD, NEWEST]
  const smallPacks = (length: number) =>
    Array.from({ length }, () => pack(10, { table: { ...TABLE, sizeBytes: MIB } }))
  test.each<Row>([
    ['an expired snapshot goes', { snapshots }, ['drop old: expired']],
    ['a snapshot ages from the next one', { snapshots: [OLD, { ...NEWEST, timeMs: NOW_MS }] }, []],
    ['the current complete one stays', { snapshots: [{ ...OLD, isCurrent: true }, NEWEST] }, []],
    ['so does the last complete one', { snapshots: [OLD, { ...NEWEST, isComplete: false }] }, []],
    ['the end of a branch never expires', { snapshots: [BRANCH, NEWEST] }, []],
    ['unrepaired damage keeps all snapshots', { snapshots, corruption: 'unrepaired' }, []],
    ['so does a lost file', { snapshots, lostPaths: ['/a'] }, []],
    ['so does a broken snapshot', { snapshots, brokenSnapshots: ['newest'] }, []],
    [
      'but not a loss that is known',
      { snapshots, lostPaths: ['/a'], corruption: 'known-losses' },
      ['drop old: expired'],
    ],
    [
      'an obsolete catalog goes',
      { catalogs: [{ name: 'c', isObsolete: true }] },
      ['drop c: obsolete'],
    ],
    ['a foreign catalog stays', { catalogs: [{ name: 'c', isObsolete: false }] }, []],
    ['an unused pack goes', { packs: [pack(0)] }, ['delete pack: unused']],
    [
      'also one without a table',
      { packs: [pack(0, { table: undefined })] },
      ['delete pack: unused'],
    ],
    ['a mostly needed pack stays', { packs: [pack(5)] }, []],
    ['unless --all is given', { packs: [pack(9)], all: true }, ['repack pack: partly-unused']],
    ['a full one stays even then', { packs: [pack(10)], all: true }, []],
    ['a mostly unused one is repacked', { packs: [pack(4)] }, ['repack pack: wasteful']],
    [
      'so is an unreliable one',
      { packs: [pack(10, { isReliable: false })] },
      ['repack pack: unreliable'],
    ],
    ['a hundred small packs stay', { packs: smallPacks(100) }, []],
    ['more are merged', { packs: smallPacks(101) }, Array(101).fill('repack pack: small')],
    [
      'a pack that may have a missing blob stays',
      { packs: [pack(0, { isDoubtful: true })] },
      ['spare'],
    ],
    [
      'so does one that another cluster holds',
      { packs: [pack(1, { isHeld: true })], all: true },
      [],
    ],
    [
      'so does one of an unfinished backup',
      { packs: [pack(0, { isOfUnfinishedBackup: true })] },
      [],
    ],
    [
      'unless the user asks',
      { packs: [pack(0, { isOfUnfinishedBackup: true })], isAsked: true },
      ['delete pack: unused'],
    ],
    ['a rolled-back store stops it', { rollback: 'old' }, ['refused for rollback, unless: force']],
    [
      'so does a lost list of files',
      { isExhaustive: false },
      ['refused for file-lists, unless: force'],
    ],
    [
      'so does a corrupt snapshot',
      unreadable('snapshot', 'corrupt'),
      ['refused for object, unless: force'],
    ],
  ])('plan of a prune: %s', check)

  test('plan of a prune: a retained root must have been surveyed', () => {
    expect(() => planned({ roots: new Set() })).toThrow('V2: newest stays, but was not surveyed')
  })

  test('plan of a merge: waits for 192 tree packs of similar size', () => {
    const packs = (length: number, payloadBytes: number) =>
      Array.from({ length }, () => ({
        name: 'p',
        table: { ...TABLE, sizeBytes: 1024, payloadBytes },
      }))
    expect(planMerge([...packs(191, 0), ...packs(191, 1)])).toEqual([])
    expect(planMerge([...packs(192, 0), ...packs(191, 1)])).toHaveLength(192)
  })
})

describe('retired objects past their grace period', () => {
  const waited = (name: string, kind: QueuedObject['kind']) => ({
    name,
    kind,
    hasWaited: true,
    isStored: true,
  })
  const [a, b] = [waited('a', 'pack'), waited('b', 'pack')]
  const deletes = (...steps: [string[], boolean][]) => ({
    action: 'delete',
    steps: steps.map(([names, needsProof]) => ({ names, needsProof })),
  })
  test.each<[string, Partial<QueueFacts>, object]>([
    ['an empty queue', { batch: [], review: 'unknown' }, { action: 'wait', reason: 'empty' }],
    ['a queue in doubt is surveyed', { review: 'unknown' }, { action: 'survey' }],
    ['a loss reinstates it', { review: 'own-loss', isLocked: true }, { action: 'reinstate' }],
    ['so does the loss of a held file', { review: 'held-loss' }, { action: 'reinstate' }],
    ['a lock stops it', { isLocked: true }, { action: 'wait', reason: 'locked' }],
    [
      'a brief listing is not enough',
      { hasListedAllPacks: false },
      { action: 'wait', reason: 'packs-not-listed' },
    ],
    [
      'except for catalogs',
      { batch: [waited('c', 'catalog')], hasListedAllPacks: false },
      deletes([['c'], false]),
    ],
    [
      'and for packs that were just retired',
      { batch: [{ ...a, hasWaited: false }], hasListedAllPacks: false },
      deletes([['a'], false]),
    ],
    [
      'replacements are read again',
      { batch: [waited('s', 'snapshot'), a, b] },
      deletes([['a'], true], [['b'], true], [['s'], false]),
    ],
    [
      'but not for a pack that is gone',
      { batch: [{ ...a, isStored: false }] },
      deletes([['a'], false]),
    ],
  ])('plan of the queue: %s', (_, given, expected) => {
    const usual = { batch: [a], review: 'whole', hasListedAllPacks: true, isLocked: false } as const
    expect(planQueue({ ...usual, ...given })).toEqual(expected)
  })
})

describe('vault prune --force', () => {
  test.each<Row>([
    ['an intact vault needs no confirmation', { snapshots: [OLD, NEWEST] }, ['drop old: expired']],
    ['a rollback', { rollback: 'old' }, ['confirm rollback']],
    [
      'a corrupt snapshot',
      unreadable('snapshot', 'corrupt'),
      ['drop object: corrupt', 'confirm object'],
    ],
    [
      'a lost list',
      { isExhaustive: false, packs: [pack(0)] },
      ['delete pack: unused', 'confirm file-lists', 'confirm unclaimed-packs'],
    ],
    [
      'a doubtful pack',
      { packs: [pack(0, { isDoubtful: true })] },
      ['delete pack: corrupt', 'confirm pack'],
    ],
    [
      'an expired snapshot that may have a lost file',
      { snapshots: [OLD, NEWEST], lostPaths: ['/a'] },
      ['drop old: unreplaced', 'confirm unreplaced-snapshot', 'confirm file'],
    ],
    [
      'the newest snapshot stays, even if it is broken',
      { brokenSnapshots: ['newest'] },
      ['confirm broken-snapshot'],
    ],
    [
      'never an intact object',
      unreadable('snapshot', 'unknown-format'),
      ['refused for object, unless: undefined'],
    ],
    [
      'nor that of another cluster',
      unreadable('snapshot', 'foreign-key'),
      ['refused for object, unless: abandoned'],
    ],
    ['nor a catalog', unreadable('catalog', 'corrupt'), ['refused for object, unless: abandoned']],
    [
      'nor a hold list',
      { holds: { ...HOLDS, isKnown: false } },
      ['refused for hold-list, unless: abandoned'],
    ],
    ['nor a branch', { snapshots: [BRANCH, NEWEST] }, []],
  ])('plan with --force: %s', (what, given, expected) =>
    check(what, { ...given, force: true }, expected),
  )
})

describe('vault prune --abandoned', () => {
  const young = snapshot('young', 2, { isOwn: false })
  const catalogs = [{ name: 'c', isObsolete: false }]
  test.each<Row>([
    [
      'the end of a branch',
      { snapshots: [BRANCH, NEWEST] },
      ['drop branch: unreplaced', 'confirm unreplaced-snapshot'],
    ],
    [
      'its snapshots of any age',
      { snapshots: [young, { ...NEWEST, timeMs: NOW_MS }] },
      ['drop young: abandoned', 'confirm abandoned-snapshots'],
    ],
    [
      'but not the last complete one',
      { snapshots: [BRANCH, { ...NEWEST, isComplete: false }] },
      [],
    ],
    ['nor while there is damage', { snapshots: [BRANCH, NEWEST], corruption: 'unrepaired' }, []],
    [
      'foreign holds',
      { catalogs, holds: { ...HOLDS, files: 2 } },
      ['drop c: abandoned', 'confirm holds'],
    ],
    [
      'files that only it has are listed',
      { orphans: { ...NO_ORPHANS, count: 1 } },
      ['confirm orphans'],
    ],
    ['also those without a name', { orphans: { ...NO_ORPHANS, nameless: 1 } }, ['confirm orphans']],
    [
      'a foreign key',
      unreadable('catalog', 'foreign-key'),
      ['drop object: foreign-key', 'confirm object'],
    ],
    [
      'never damage of its own',
      unreadable('snapshot', 'corrupt'),
      ['refused for object, unless: force'],
    ],
  ])('plan with --abandoned: %s', (what, given, expected) =>
    check(what, { ...given, abandoned: true }, expected),
  )
})

describe('purged files', () => {
  test.each<Row>([
    ['every unneeded blob goes', { packs: [pack(9)] }, ['repack pack: partly-unused']],
    [
      'also from a held pack',
      { packs: [pack(9, { isHeld: true })] },
      ['repack pack: partly-unused'],
    ],
    [
      'also from an unfinished backup',
      { packs: [pack(0, { isOfUnfinishedBackup: true })] },
      ['delete pack: unused'],
    ],
    ['but not from a doubtful pack', { packs: [pack(9, { isDoubtful: true })] }, ['spare']],
  ])('plan after a purge: %s', (what, given, expected) =>
    check(what, { ...given, isPurging: true }, expected),
  )
})
