/** The pure rules: fencing, cooling, the schedule, expiry and alerts. */
import { expect, test, vi } from 'vitest'
import { DAY_MS, HOUR_MS } from '../../src/base/index.js'
import {
  type Command,
  coldParts,
  coldTotalsOf,
  contentOf,
  EXTENT_BYTES,
  emptyVaultState,
  type FileId,
  holdersOf,
  retiredObjects,
  type Segment,
  type VaultState,
  vaultNamed,
} from '../../src/metadata/index.js'
import { DEFAULT_RETENTION } from '../../src/metadata/seals/index.js'
import { dueAtMs } from '../../src/vault/member/schedule.js'
import { vaultAlerts } from '../../src/vault/member/status.js'
import { expiredSnapshots } from '../../src/vault/tasks/prune-plan.js'
import { findTieringWork } from '../../src/vault/tasks/tiering.js'
import {
  ATTRIBUTES,
  addSegmentsOf,
  checkLedger,
  copiesAt,
  fileId,
  NamespaceState,
  place,
  putText,
} from '../metadata/namespace-support.js'

const NOW_MS = Date.UTC(2027, 5, 1, 12, 30)
const MARK = {
  name: 's',
  sequence: 1,
  height: 1,
  timeMs: NOW_MS - 90 * DAY_MS,
  paths: ['/'],
  missing: 0,
}

function withVault(given: Partial<VaultState> = {}) {
  const state = new NamespaceState()
  const settings = {
    location: 's3://b',
    endpoint: '',
    region: '',
    ca: '',
    login: new Uint8Array(0),
    recipient: '',
    paths: ['/'],
    limitBytesPerSecond: 0,
    lockMs: 0,
    isReadOnly: false,
  }
  state.run({
    type: 'putVault',
    id: 'id',
    name: 'v',
    formerId: '',
    writer: 'a',
    settings,
    state: { ...emptyVaultState(), ...given },
  })
  return { state, vault: vaultNamed(state, 'v') }
}

test('a writer that was replaced can retire nothing and make nothing cold', () => {
  const { state, vault } = withVault()
  const { id, turn } = vault
  state.run({ type: 'noteVault', id, turn, retired: ['early'], isDeleted: false })
  state.run({ type: 'claimVault', id, turn, writer: 'b' })
  expect(() =>
    state.run({ type: 'noteVault', id, turn, retired: ['late'], isDeleted: false }),
  ).toThrow('another writer')
  expect(() => state.run({ type: 'coolContents', id, turn, fileIds: [] })).toThrow('another writer')
  expect(() => state.run({ type: 'claimVault', id, turn, writer: 'a' })).toThrow('another writer')
  expect(retiredObjects(state, id)).toEqual([['early']])
})

/** A write of two extents under a cold policy, which has committed its segments but not yet its file. */
function runningWrite() {
  const { state, vault } = withVault()
  const policy = { needed: 1, shards: 1, announce: false, cold: { vault: 'v', afterMs: DAY_MS } }
  state.run({ type: 'setPolicy', name: 'default', policy })
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
  const file = { sizeBytes: 2 * EXTENT_BYTES, policy: 'default' }
  const write = (name: string) =>
    addSegmentsOf(state, { ...file, name }, { transactionId, written: copiesAt(['me']) })
  const inTurn = { id: vault.id, turn: vault.turn }
  const cool = (fileIds: FileId[]) => {
    state.run({ type: 'noteUse', fileIds })
    state.timeMs += DAY_MS
    state.run({ type: 'coolContents', ...inTurn, fileIds })
    checkLedger(state)
  }
  const lose = (id: FileId) =>
    state.run({ type: 'noteColdFault', ...inTurn, fileIds: [id], fault: 'lost' })
  /** @returns the code of the refusal, or OK */
  const put = (name: string, segments: Segment[]) => {
    const content = { kind: 'file' as const, ...file, fileId: fileId(name), written: { segments } }
    const items = [{ place: place(`/${name}`), content, attributes: ATTRIBUTES }]
    const [result] = state.run({ type: 'put', transactionId, items, closes: false }).items
    checkLedger(state)
    return 'code' in result! ? result.code : 'OK'
  }
  const close = () => state.run({ type: 'put', transactionId, items: [], closes: true })
  return { state, segments: write('first'), write, cool, lose, put, close }
}

test('the segments of a running write become cold without its index, count as no files, and end in one cold file', () => {
  const { state, segments, cool, put, close } = runningWrite()
  cool(segments.map((each) => each.fileId))
  const sizeBytes = 2 * EXTENT_BYTES
  expect(coldTotalsOf(state, 'v')).toMatchObject({ files: 0, segments: 2, sizeBytes })
  expect(() => state.run({ type: 'removeVault', name: 'v' })).toThrow('parts of files')
  expect(put('large', segments)).toBe('OK')
  close()
  expect(coldParts(state, fileId('large'))).toHaveLength(2)
  cool([fileId('large')])
  expect(coldTotalsOf(state, 'v')).toMatchObject({ files: 1, sizeBytes })
  expect(coldTotalsOf(state, 'v').segments ?? 0).toBe(0)
})

test('no put is acknowledged while its file would refer to bytes that a vault has lost', () => {
  const { segments, write, cool, lose, put } = runningWrite()
  expect(put('old', segments)).toBe('OK')
  cool([fileId('old')])
  const old = { fileId: fileId('old'), sizeBytes: 2 * EXTENT_BYTES, usedPercent: 99 }
  expect(put('new', [write('new')[0]!, old])).toBe('OK')
  lose(old.fileId)
  expect(put('newer', [write('newer')[0]!, old])).toBe('UNAVAILABLE')
  expect(put('old', segments)).toBe('FAILED_PRECONDITION')
  expect(put('new', write('new again'))).toBe('OK')
})

test('a content that was read meanwhile keeps its holders, and a cold one that is put again gets some', () => {
  const { state, vault } = withVault()
  const policy = { needed: 1, shards: 1, announce: false, cold: { vault: 'v', afterMs: DAY_MS } }
  state.run({ type: 'setPolicy', name: 'default', policy })
  for (const text of ['read', 'unread']) putText(state, `/${text}`, text)
  const fileIds = [fileId('read'), fileId('unread')]
  state.run({ type: 'noteUse', fileIds })
  state.timeMs += DAY_MS
  state.run({ type: 'noteUse', fileIds: [fileId('read')] })
  state.run({ type: 'coolContents', id: vault.id, turn: vault.turn, fileIds })
  expect(fileIds.map((each) => holdersOf(state, each))).toEqual([['me'], []])
  expect(coldTotalsOf(state, 'v')).toEqual({
    files: 1,
    sizeBytes: 6,
    faulty: 0,
    lost: 0,
    unknown: 0,
  })
  expect(() => state.run({ type: 'removeVault', name: 'v' })).toThrow('only copies')
  putText(state, '/again', 'unread')
  expect(holdersOf(state, fileId('unread'))).toEqual(['me'])
  state.run({ type: 'removeVault', name: 'v' })
})

test('the writer reads only the contents that are due, and a policy that changes needs no scan', async () => {
  const { state, vault } = withVault({ datedPolicies: ['default'] })
  const plain = { needed: 1, shards: 1, announce: false }
  const setPolicy = (cold?: { vault: string; afterMs: number }) =>
    state.run({ type: 'setPolicy', name: 'default', policy: { ...plain, ...(cold && { cold }) } })
  const member = {
    metadata: { read: async () => state, execute: async (command: Command) => state.run(command) },
    clock: { now: () => state.timeMs, monotonicMs: () => 0 },
  }
  const work = () => findTieringWork(member as never, vault, {})
  state.timeMs = NOW_MS
  setPolicy({ vault: 'v', afterMs: 10 * DAY_MS })
  for (const text of ['old', 'older']) putText(state, `/${text}`, text)
  const writtenMs = contentOf(state, fileId('old'))!.usedAtMs!
  expect(writtenMs).toBeGreaterThan(NOW_MS)
  const first = await work()
  expect(first).toMatchObject({ cool: 0, nextMs: writtenMs + 12 * DAY_MS })
  state.timeMs += 13 * DAY_MS
  for (let at = 0; at < 100; at++) putText(state, `/${at}`, `new ${at}`)
  await work()
  state.timeMs++
  const reads = vi.spyOn(state, 'get')
  expect(await work()).toMatchObject({ cool: 2, recall: 0 })
  expect(reads.mock.calls.filter(([key]) => key.startsWith('c/')).length).toBeLessThan(10)

  state.run({ type: 'coolContents', id: vault.id, turn: vault.turn, fileIds: [fileId('old')] })
  expect(await work()).toMatchObject({ cool: 1, recall: 0 })
  setPolicy()
  expect(await work()).toMatchObject({ recall: 1 })
  expect(state.keys('R/')).toHaveLength(102)
})

test('a restore is tried after a day, then every 30 days, and at once after a wrong date', () => {
  const facts = {
    nowMs: NOW_MS,
    height: 1,
    purges: '',
    isDoubted: false,
    mustCool: false,
    mustRecall: false,
  }
  const dueAfter = (checkedAtMs: number) =>
    dueAtMs('check', withVault({ newest: MARK, addedAtMs: NOW_MS, checkedAtMs }).vault, facts)
  expect([0, NOW_MS, NOW_MS + 400 * DAY_MS].map(dueAfter)).toEqual([
    NOW_MS + DAY_MS,
    NOW_MS + 30 * DAY_MS,
    0,
  ])
})

test('a snapshot ages from the next one, so the last one before a quiet time stays', () => {
  const expired = (...agesMs: number[]) =>
    expiredSnapshots(
      agesMs.map((ms) => NOW_MS - ms),
      NOW_MS,
      DEFAULT_RETENTION,
    )
  expect(expired(91 * DAY_MS, 90 * DAY_MS, DAY_MS)).toEqual([0])
  expect(expired(3 * DAY_MS + HOUR_MS, 3 * DAY_MS, 2 * HOUR_MS, HOUR_MS)).toEqual([0])
  expect(expired(400 * DAY_MS)).toEqual([])
})

test('an old copy of an idle cluster is no alert, but a missing one and an old check are', () => {
  const idsOf = (given: Partial<VaultState>) => {
    const { state, vault } = withVault({ addedAtMs: MARK.timeMs, checkedAtMs: NOW_MS, ...given })
    return vaultAlerts(state, vault, NOW_MS).map(({ id }) => id)
  }
  expect(idsOf({ complete: MARK })).toEqual([])
  expect(idsOf({})).toEqual(['vault/v/behind'])
  expect(idsOf({ complete: MARK, checkedAtMs: NOW_MS - 40 * DAY_MS })).toEqual([
    'vault/v/unchecked',
  ])
})
