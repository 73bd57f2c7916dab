/** Whatever the facts are, the plan of `recover` never drops a source that has something. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { wordPlan } from '../../src/cli/recover/wording.js'
import type { OtherMember } from '../../src/metadata/index.js'
import {
  HERE,
  planRecovery,
  type RecoveryChoices,
  type RecoveryFacts,
  type SourceFacts,
} from '../../src/recovery/index.js'

const DISKS = ['a', 'b', 'c']
const LOCATIONS = ['/a', '/b', '/x', '/y']
const REPLICA = { isLeader: false, hasFailed: false, isLogCorrupt: false }

const rarely = fc.constantFrom(false, false, false, true)
const position = fc.record({ term: fc.constant(1), index: fc.nat(2) })
const lineage = fc.constantFrom(['c1'], ['c1'], ['c1', 'c2'], ['other'])
const filesOf = (count: number) => ({ count, pastCount: 0, sizeBytes: count * 100, examples: [] })
const files = fc.constantFrom(0, 0, 1, 5).map(filesOf)
const newerThan = fc.record(Object.fromEntries([HERE, ...LOCATIONS].map((key) => [key, files])))
const response = fc.oneof(
  fc.constantFrom<OtherMember['response']>(
    { kind: 'silent' },
    { kind: 'diverged' },
    { kind: 'stranger' },
    { kind: 'successor', hasLeader: true },
  ),
  {
    weight: 3,
    arbitrary: position.map((last) => ({ kind: 'replica' as const, last, ...REPLICA })),
  },
)
const members = fc.uniqueArray(
  fc
    .record({ peerId: fc.constantFrom(...DISKS, 'pi'), isVoter: fc.boolean(), response })
    .map((each): OtherMember => {
      const machine = each.peerId === 'pi' ? 'pi' : 'nas'
      return { ...each, title: each.peerId, machine, isSpare: machine === 'pi' && !each.isVoter }
    }),
  { selector: ({ peerId }) => peerId },
)

const source = fc
  .record({
    location: fc.constantFrom(...LOCATIONS),
    kind: fc.constantFrom<SourceFacts['kind']>('protected-disk', 'data-directory', 'disk', 'vault'),
    peerId: fc.constantFrom(...DISKS),
    history: fc.record({ lineage, last: position, changedAtMs: fc.constant(1), newerThan }),
    ...{ members, supplies: files, isDamaged: rarely, isReadOnly: rarely },
  })
  .map(({ isDamaged, location, kind, history, supplies, ...disk }): SourceFacts => {
    const common = { location, kind, supplies }
    if (kind === 'vault') return { ...common, history, downloadBytes: 200 }
    if (kind === 'disk') return { ...common, diskId: disk.peerId }
    if (isDamaged) return { ...common, failure: 'its list of files is damaged' }
    return { ...common, history, ...(kind === 'protected-disk' && { ...disk, machine: 'nas' }) }
  })

const facts = fc
  .record({
    own: fc.option(
      fc.record({
        standing: fc.constantFrom(
          'member',
          'member',
          'member',
          'removed',
          'superseded',
          'diverged',
        ),
        ...{ last: position, others: members, newerThan, isEmpty: rarely },
      }),
      { nil: undefined },
    ),
    sources: fc
      .uniqueArray(source, { selector: ({ location }) => location })
      .filter((all) => all.filter(({ kind }) => kind === 'vault').length <= 1),
    listed: fc.subarray(DISKS),
    missing: fc.subarray(DISKS),
    freeBytes: fc.constantFrom(undefined, 1e6, 1e6, 50),
    isRunning: fc.boolean(),
  })
  .map(({ own, sources, listed, missing, ...rest }): RecoveryFacts => {
    const disks = listed.map((peerId) => {
      const failure = missing.includes(peerId) ? 'it is missing' : undefined
      return { path: `/${peerId}`, peerId, failure, hasDrive: failure === undefined }
    })
    // Only a drive's unused sources are checked for its unreadable files.
    const isChecked = ({ location }: SourceFacts) =>
      own?.isEmpty === false && disks.every((disk) => disk.path !== location || disk.failure)
    const checked = sources.map(({ supplies, ...each }) =>
      isChecked(each) ? { ...each, supplies: supplies! } : each,
    ) as SourceFacts[]
    // No two sources supply the same file.
    const restorable = checked.reduce((sum, { supplies }) => sum + (supplies?.count ?? 0), 0)
    return {
      ...{ ...rest, dataDir: '/data', disks, sources: checked, kept: [], problems: [] },
      absentDisks: missing.map((id) => ({ id, path: `/added-${id}` })),
      unreadable: { all: filesOf(restorable), restorable: filesOf(restorable) },
      own: own && {
        ...{ ...own, ...REPLICA, peerId: 'nas', lineage: ['c1'], isVoter: true, uncommitted: 0 },
        state: { changedAtMs: 1, unreadable: { count: 0, paths: [] }, hasColdFiles: false },
      },
    }
  })

const choices: fc.Arbitrary<RecoveryChoices> = fc.record({
  continueFrom: fc.constantFrom(undefined, undefined, HERE, 'elsewhere', ...LOCATIONS),
  ...{ isRestored: rarely, isRehearsal: rarely, allowsPartial: rarely, discards: rarely },
})

test('each source that has a missing or newer file is used, kept or reported', () => {
  const property = fc.property(facts, choices, (facts, choices) => {
    const plan = planRecovery(facts, choices)
    const { found } = wordPlan(plan, facts)
    const hasDrive = facts.own?.isEmpty === false
    const base = plan.base && 'source' in plan.base ? plan.base.source : undefined
    for (const { location, history, supplies } of facts.sources) {
      // A disk that is or becomes a member serves its data, and keeps its newer files.
      const isMember =
        facts.disks.some(({ path, failure }) => path === location && !failure) ||
        plan.steps.some((step) => 'folders' in step && step.folders.includes(location))
      const isReadBy = (type: string) =>
        plan.steps.some(
          (s) => s.type === type && 'locations' in s && s.locations.includes(location),
        )
      const isReported = (pattern: string) =>
        found.some((line) => new RegExp(`${location} .*${pattern}`).test(line))
      const needsPerson = plan.isBlocked || plan.options.length > 0
      if (isMember || base?.location === location) continue

      if (supplies?.count) {
        expect(isReported(`can bring back ${supplies.count} file`), location).toBe(true)
        expect(needsPerson || isReadBy('restore-files'), location).toBe(true)
      }
      const newer = history?.newerThan[hasDrive ? HERE : (base?.location ?? HERE)]
      if (!newer?.count) continue
      if (hasDrive || base) expect(isReported('that the drive is missing'), location).toBe(true)
      // `--discard` imports nothing, and the source is never modified.
      const isLeft = needsPerson || choices.discards
      expect(isLeft ? isReported('as of') : isReadBy('import'), location).toBe(true)
    }
  })
  fc.assert(property, { numRuns: 5_000 })
})

test('a source is only offered as the history to continue from if another is missing its files', () => {
  const property = fc.property(facts, (facts) => {
    const { options } = planRecovery(facts)
    for (const { base, others } of options) {
      if (base.type !== 'source') continue
      const keys = others.map((each) => (each.type === 'source' ? each.source.location : HERE))
      const newer = keys.map((key) => base.source.history!.newerThan[key]!.count)
      // Random facts may contradict each other, in which case all sources are offered.
      const isCyclic = options.length > 2 && options.every((each) => each.base.type === 'source')
      expect(isCyclic || newer.some((count) => count > 0)).toBe(true)
    }
  })
  fc.assert(property, { numRuns: 5_000 })
})
