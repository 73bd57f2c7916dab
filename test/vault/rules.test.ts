/** The pure rules: fencing, cooling, the schedule, expiry and alerts. */

import type { CID } from 'multiformats/cid'
import { expect, test, vi } from 'vitest'
import { DAY_MS, HOUR_MS, raceSignal } from '../../src/base/index.js'
import { encodeCommand, handlerOf } from '../../src/metadata/commands/table.js'
import {
  type Command,
  coldParts,
  coldRuleOf,
  coldTotalsOf,
  contentOf,
  EXTENT_BYTES,
  emptyVaultState,
  extentOf,
  type FileId,
  holdersOf,
  retiredObjects,
  type Segment,
  type VaultState,
  vaultNamed,
} from '../../src/metadata/index.js'
import { DEFAULT_RETENTION } from '../../src/metadata/seals/index.js'
import { StateTransaction } from '../../src/metadata/state-machine/state-transaction.js'
import type { ContentSession } from '../../src/read/index.js'
import { VaultReads } from '../../src/vault/member/reads.js'
import { dueAtMs } from '../../src/vault/member/schedule.js'
import { vaultAlerts } from '../../src/vault/member/status.js'
import { expiredSnapshots } from '../../src/vault/plan/prune.js'
import { type OffloadStep, OverflowSteps } from '../../src/vault/tasks/overflow.js'
import { dateUnlisted, findTieringWork } from '../../src/vault/tasks/tiering.js'
import {
  ATTRIBUTES,
  addSegmentsOf,
  checkLedger,
  copiesAt,
  fileId,
  NamespaceState,
  place,
  putText,
  slicesAt,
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

function withVault(given: Partial<VaultState> = {}, { isOverflow = false } = {}) {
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
    isOverflow,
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

test("only a vault's exclusions follow their folders, unless the settings can't express the result", () => {
  const { state, vault } = withVault()
  const long = Array.from({ length: 70 }, () => 'x'.repeat(250)).join('/')
  for (const path of ['/a/skip', '/b', `/${long}`])
    state.run({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: true })
  const settings = {
    ...vault.settings,
    paths: ['/a', '/b', '/gone/in'],
    excludedPaths: ['/a/skip'],
  }
  state.run({ type: 'putVault', id: 'id', formerId: 'id', name: 'v', writer: 'a', settings })
  const after = (from: string, to: string, commandVersion = 2) => {
    const command = {
      type: 'rename',
      from: place(from),
      to: place(to),
      into: false,
      by: 'a',
    } as const
    const view = new StateTransaction(state)
    const context = { view, index: 99, term: 1, voters: [], timeMs: state.timeMs, commandVersion }
    handlerOf(encodeCommand(command)).apply(context, command)
    return vaultNamed(view, 'v')
  }
  // The new fencing token aborts a running backup.
  const moved = { paths: settings.paths, excludedPaths: ['/a/skip', '/c/skip'] }
  expect(after('/a', '/c')).toMatchObject({ settings: moved, turn: 99 })
  expect(after('/a/skip', '/b/own').settings.excludedPaths).toEqual(['/b/own'])
  expect(after('/a', '/c', 1), 'old logs replay as before').toEqual(vaultNamed(state, 'v'))
  expect(() => after('/a/skip', '/gone')).toThrow('both back up and exclude')
  expect(() => after('/a/skip', `/${long}/b`)).toThrow('too long')
})

test('a replaced writer cannot retire or offload anything', () => {
  const { state, vault } = withVault()
  const { id, turn } = vault
  state.run({ type: 'noteVault', id, turn, retired: ['early'], isDeleted: false })
  state.run({ type: 'claimVault', id, turn, writer: 'b' })
  expect(() =>
    state.run({ type: 'noteVault', id, turn, retired: ['late'], isDeleted: false }),
  ).toThrow('its writer changed')
  expect(() => state.run({ type: 'coolContents', id, turn, fileIds: [] })).toThrow(
    'its writer changed',
  )
  expect(() => state.run({ type: 'claimVault', id, turn, writer: 'a' })).toThrow(
    'its writer changed',
  )
  expect(retiredObjects(state, id)).toEqual([['early']])
})

/**
 * A write of two extents under a cold policy, which has committed its segments but not yet its
 * file.
 */
function runningWrite() {
  const { state, vault } = withVault()
  const policy = { needed: 1, shards: 1, announce: false, cold: { vault: 'v', afterMs: DAY_MS } }
  state.run({ type: 'setPolicy', name: 'default', policy })
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
  const file = { sizeBytes: 2 * EXTENT_BYTES, policy: 'default' }
  const write = (name: string) =>
    addSegmentsOf(state, { ...file, name }, { transactionId, written: copiesAt(['me']) })
  const inTurn = { id: vault.id, turn: vault.turn }
  const cool = (fileIds: FileId[], guard: { checkedIndex?: number } = {}) => {
    state.run({ type: 'noteUse', fileIds })
    state.timeMs += DAY_MS
    state.run({ type: 'coolContents', ...inTurn, ...guard, fileIds })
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

test('a file stays if a segment that was cold at its read-back has been stored again', () => {
  const { state, segments, write, cool, lose, put } = runningWrite()
  put('large', segments)
  const { fileId: last } = segments.at(-1)!
  cool([last])
  const checkedIndex = state.appliedIndex
  lose(last)
  write('first')
  expect(holdersOf(state, last)).toEqual(['me'])
  cool([fileId('large')], { checkedIndex })
  expect(holdersOf(state, last)).toEqual(['me'])
  cool([fileId('large')], { checkedIndex: state.appliedIndex })
  expect(contentOf(state, fileId('large'))?.vault).toBe('v')
})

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

test('a put is not acknowledged while its file would refer to data that a vault has lost', () => {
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

test('each block is read from its current location, even if its segment is offloaded during the read', async () => {
  const { state, segments, cool, put } = runningWrite()
  put('large', segments)
  const [, first, second] = segments.map((each) => each.fileId) as [FileId, FileId, FileId]
  cool([first])
  const asked: string[] = []
  const answer = async (source: string) => new Uint8Array(asked.push(source))
  let fromPeers: ContentSession['fetch'] = () => answer('peers')
  const components = {
    metadata: { read: async () => state },
    client: { read: () => answer('vault') },
    isConnected: () => true,
    peerId: 'reader',
  }
  const cid = { bytes: fileId('large'), multihash: {} } as CID
  const session = new VaultReads(components as never).session(cid, () => ({
    fetch: (...request) => fromPeers(...request),
    segmentWith: async ({ offset }) => (offset === 0 ? first : second),
    peers: () => [],
    close() {},
  }))
  for (const offset of [0, EXTENT_BYTES, 0]) await session.fetch({ cid, offset })
  expect(asked.splice(0)).toEqual(['vault', 'peers', 'vault'])

  // The holders have freed the block, and the peers never answer.
  fromPeers = (_ref, _into, options) => {
    cool([second])
    return raceSignal(new Promise(() => {}), options?.signal)
  }
  await session.fetch({ cid, offset: EXTENT_BYTES })
  expect(asked).toEqual(['vault'])
})

test('an object read in the meantime keeps its holders, and a cold one that is put again gets holders', () => {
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

test('the writer reads only objects that are due, and a policy change needs no scan', async () => {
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

function pressureOn(peerId: string, bytes: number, { isFull = false } = {}) {
  return () => new Map([[peerId, { excessBytes: bytes, stepBytes: bytes, isHigh: true, isFull }]])
}

function idsIn(step: OffloadStep | undefined): FileId[] | undefined {
  return step?.files.map((file) => file.fileId)
}

test('the overflow takes all but public and local files, including those waiting for another vault', () => {
  const { state } = withVault({}, { isOverflow: true })
  const plain = { needed: 1, shards: 1, announce: false }
  state.run({ type: 'setPolicy', name: 'here', policy: { ...plain, keepLocal: true } })
  const cold = { vault: 'usb', afterMs: DAY_MS }
  state.run({ type: 'setPolicy', name: 'old', policy: { ...plain, cold } })
  const vaultOf = (names: string, asked?: string) => {
    const policies = names.split(' ').map((policy) => ({ policy, references: 1 }))
    return coldRuleOf(state, { sizeBytes: 1, policies, extent: 1 }, asked)?.vault
  }
  for (const names of ['default', '4+2', 'past:here', 'segment:past:public', 'default old'])
    expect(vaultOf(names), names).toBe('v')
  for (const names of ['public', 'default here', 'segment:here', 'pin:default', 'index:default'])
    expect(vaultOf(names), names).toBeUndefined()
  expect([vaultOf('old'), vaultOf('old', 'v')]).toEqual(['usb', 'v'])
  const policy = { ...plain, cold, keepLocal: true }
  expect(() => state.run({ type: 'setPolicy', name: 'both', policy })).toThrow('kept local')
})

test('nothing is read without disk pressure, and under pressure only what a step needs', async () => {
  const { state } = withVault({}, { isOverflow: true })
  for (let at = 100; at < 400; at++) putText(state, `/${at}`, `${at}`)
  const reads = vi.spyOn(state, 'get')
  const contentReads = () => reads.mock.calls.filter(([key]) => key.startsWith('c/')).length
  expect(await new OverflowSteps('v', () => new Map()).next(state, {})).toBeUndefined()
  expect(reads).not.toHaveBeenCalled()
  const steps = new OverflowSteps('v', pressureOn('me', 6))
  expect(idsIn(await steps.next(state, {}))).toEqual([fileId('100'), fileId('101')])
  expect(contentReads()).toBeLessThan(10)
  // The running step brings all that is needed.
  expect(await steps.next(state, {})).toBeUndefined()
  expect(await new OverflowSteps('v', pressureOn('other', 6)).next(state, {})).toBeUndefined()
})

test('small amounts of data are batched, unless the node is full', async () => {
  const { state } = withVault({}, { isOverflow: true })
  putText(state, '/a', 'a')
  const next = (isFull: boolean) =>
    new OverflowSteps('v', pressureOn('me', 1000, { isFull })).next(state, {})
  expect([idsIn(await next(false)), idsIn(await next(true))]).toEqual([undefined, [fileId('a')]])
})

test('the small files of an erasure coded extent move together', async () => {
  const { state } = withVault({}, { isOverflow: true })
  for (const text of ['a', 'b', 'c']) putText(state, `/${text}`, text)
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
  const extent = contentOf(state, fileId('a'))!.extent!
  const { version } = extentOf(state, extent)!
  const written = slicesAt(['me', 'x', 'y'], 2)
  state.run({ type: 'rewriteExtent', transactionId, extent, version, written })
  const step = await new OverflowSteps('v', pressureOn('x', 0.5)).next(state, {})
  expect(step?.files).toHaveLength(3)
})

test("a file's segments are offloaded one by one, and the file only once they are all cold", async () => {
  const { state, vault } = withVault({}, { isOverflow: true })
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
  const file = { name: 'large', sizeBytes: 2 * EXTENT_BYTES, policy: 'default' }
  const segments = addSegmentsOf(state, file, { transactionId, written: copiesAt(['me']) })
  const content = { ...file, kind: 'file' as const, fileId: fileId('large'), written: { segments } }
  const items = [{ place: place('/large'), content, attributes: ATTRIBUTES }]
  state.run({ type: 'put', transactionId, items, closes: true })
  const pressure = pressureOn('me', EXTENT_BYTES, { isFull: true })
  const steps = new OverflowSteps('v', pressure)
  const first = (await steps.next(state, {}))!
  steps.end(first, [])
  // The first segment has failed to move, so the file can't follow the second.
  const second = (await steps.next(state, {}))!
  steps.end(second, [])
  expect(await steps.next(state, {})).toBeUndefined()
  const fileIds = [...idsIn(first)!, ...idsIn(second)!]
  expect(new Set(fileIds)).toEqual(new Set(segments.slice(1).map((each) => each.fileId)))
  state.run({ type: 'coolContents', id: vault.id, turn: vault.turn, fileIds, isForRoom: true })
  expect(idsIn(await new OverflowSteps('v', pressure).next(state, {}))).toEqual([fileId('large')])
})

test('the search for objects that predate the overflow resumes where it left off', async () => {
  const { state, vault } = withVault()
  const texts = ['a', 'b', 'c', 'd'].sort((a, b) => Buffer.compare(fileId(a), fileId(b)))
  for (const text of texts) putText(state, `/${text}`, text)
  const settings = { ...vault.settings, isOverflow: true }
  state.run({ type: 'putVault', id: 'id', formerId: 'id', name: 'v', writer: 'a', settings })
  const progress = { datedPolicies: ['*'], datedUntil: fileId(texts[1]!) }
  const turn = {
    vault: { ...vault, settings, state: { ...vault.state, ...progress } },
    member: {
      metadata: { execute: async (command: Command) => state.run(command) },
      clock: { now: () => state.timeMs },
    },
    view: async () => state,
    commit: vi.fn(),
  }
  await dateUnlisted(turn as never)
  const isListed = (text: string) => contentOf(state, fileId(text))!.usedAtMs !== undefined
  expect(texts.map(isListed)).toEqual([false, false, true, true])
  expect(turn.commit.mock.calls).toMatchObject([[{ datedPolicies: ['*'], datedUntil: undefined }]])
})

test('a restore is tested after a day, then every 30 days, and immediately after a wrong date', () => {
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

test("a snapshot's age counts from its successor, so the last one before an idle period is kept", () => {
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

test('an old backup of an idle cluster raises no alert, but a missing backup or an overdue check does', () => {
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
