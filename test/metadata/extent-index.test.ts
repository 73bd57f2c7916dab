// @module-tag slow
/** The index counts extents by their holders, however the state changes. */
import { expect, test } from 'vitest'
import { extentKey, extentOfKey } from '../../src/metadata/contents/keys.js'
import {
  EXTENTS,
  type ExtentGroup,
  ExtentIndex,
  latestLedgerPage,
} from '../../src/metadata/index.js'
import { StateValue } from '../../src/metadata/state-machine/state-value.js'
import type { ExtentRecord } from '../../src/wire/state/types.js'
import { NamespaceState } from './namespace-support.js'
import { seeds } from './random.js'
import { RandomCommands } from './random-commands.js'

/** Counts the extents of the state, by the text of their holders and policies. */
function counted(state: NamespaceState): Map<string, [extents: number, sizeBytes: number]> {
  const found = new Map<string, [number, number]>()
  for (const key of state.keys('x/')) {
    if (extentOfKey(key) === undefined) continue
    const { holders, policies, sizeBytes } = EXTENTS.decode(state.rows.get(key)![1])
    const shown = holders.map((each) => `${each.peerId} ${each.state} ${each.missing.length === 0}`)
    const text = `${shown.sort()} ${policies.map(({ policy }) => policy)}`
    const [extents, bytes] = found.get(text) ?? [0, 0]
    found.set(text, [extents + 1, bytes + sizeBytes])
  }
  return found
}

function shownGroup({ holders, policies }: ExtentGroup): string {
  return `${holders.map((each) => `${each.peerId} ${each.state} ${each.isComplete}`)} ${policies}`
}

test('an extent that only grows stays in its group, and moves if its policies or holders change', () => {
  const index = new ExtentIndex()
  const holder = { peerId: 'a', state: 'confirmed', missing: [] } as const
  const policies = [{ policy: 'default', references: 1 }]
  let record: ExtentRecord = { contents: 1, sizeBytes: 1, version: 1, holders: [holder], policies }
  const change = (to: Partial<ExtentRecord>) => {
    record = { ...record, ...to }
    index.update([extentKey(7)], { get: () => StateValue.ofRecord(record, EXTENTS) })
    return index.groups().map((group) => `${shownGroup(group)} ${group.extents} ${group.sizeBytes}`)
  }
  change({})
  expect(change({ sizeBytes: 5 })).toEqual(['a confirmed true default 1 5'])
  expect(index.extentsLargerThan(4)).toEqual([7])
  expect(change({ policies: [] })).toEqual(['a confirmed true  1 5'])
  expect(change({ holders: [{ ...holder, state: 'pending' }] })).toEqual(['a pending true  1 5'])
})

test('the dead bytes of coded extents are counted from one percent, and survive a restart', () => {
  const state = new NamespaceState()
  const index = new ExtentIndex()
  const holders: ExtentRecord['holders'] = [
    { peerId: 'a', state: 'confirmed', missing: [], slice: 0 },
  ]
  const coding = { needed: 2, slices: [], sizeBytes: 1000, isStale: false }
  const shrink = (of: ExtentIndex, extent: number, sizeBytes: number) => {
    const record: ExtentRecord = {
      contents: 2,
      sizeBytes,
      version: 1,
      holders,
      policies: [],
      coding,
    }
    of.update([extentKey(extent)], { get: () => StateValue.ofRecord(record, EXTENTS) })
    return of.groups().reduce((sum, { deadBytes = 0 }) => sum + deadBytes, 0)
  }
  const sums = [shrink(index, 1, 995), shrink(index, 1, 900), shrink(index, 2, 800)]
  expect(sums).toEqual([0, 100, 300])
  const restored = ExtentIndex.fromBytes(index.toBytes(latestLedgerPage(state)), state)!
  expect([shrink(restored, 2, 600), shrink(restored, 1, 1000)]).toEqual([500, 400])
})

test.each(seeds(20))(
  'any sequence of commands, counted while it is being read (%i)',
  async (seed) => {
    const state = new NamespaceState()
    let index: ExtentIndex | undefined
    const commands = new RandomCommands(state, seed, (command) => {
      state.run(command)
      index?.update(state.written, state)
    })
    for (let step = 0; step < 30; step++) await commands.step()
    index = new ExtentIndex()
    let isLoaded = false
    const loading = index.load(state).then(() => {
      isLoaded = true
    })
    for (let step = 0; step < 60 || !isLoaded; step++) await commands.step()
    await loading
    // As after a restart, it hears nothing of the next commands.
    const saved = index.toBytes(latestLedgerPage(state))
    const followed = index
    for (let step = 0; step < 20; step++) await commands.step()
    index = ExtentIndex.fromBytes(saved, state)!
    expect(new Set(index.groups())).toEqual(new Set(followed.groups()))
    const groups = index.groups()
    expect(
      new Map(groups.map((each) => [shownGroup(each), [each.extents, each.sizeBytes]])),
    ).toEqual(counted(state))
    const extents = state.keys('x/').flatMap((key) => extentOfKey(key) ?? [])
    expect(index.extentsIn(new Set(groups), Number.POSITIVE_INFINITY)).toEqual(extents)
    expect(index.extentsIn(new Set(groups), 2)).toEqual(extents.slice(0, 2))
    const [first] = groups
    if (first === undefined) return
    expect(index.extentsIn(new Set([first]), 1000)).toHaveLength(first.extents)
  },
)
