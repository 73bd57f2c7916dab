/** Erasure coded extents: the holders of the slices, and the release of the whole copies. */

import { expect, test, vi } from 'vitest'
import { DpsError, systemTime } from '../../src/base/index.js'
import { cidOfBytes } from '../../src/content/index.js'
import { Confirmations } from '../../src/healing/holder/confirmations.js'
import { LastCopies } from '../../src/healing/space/last-copies.js'
import { isOnlyCopy } from '../../src/metadata/cluster/only-copies.js'
import { extentContentKey } from '../../src/metadata/contents/keys.js'
import {
  contentOf,
  type ExtentRecord,
  endOfPage,
  extentOf,
  holdersOf,
  isPlacedOn,
  isSameFile,
  latestLedgerPage,
  ledgerKeysSince,
  PlacementChanges,
  sliceSourcesOf,
  type WrittenExtent,
} from '../../src/metadata/index.js'
import { NODE_RECORDS } from '../../src/metadata/members/index.js'
import { newNode, nodeKey } from '../../src/metadata/members/records.js'
import { StateValue } from '../../src/metadata/state-machine/state-value.js'
import { silentLog } from '../../src/observability/index.js'
import { eventually } from '../support/temp.js'
import {
  ATTRIBUTES,
  checkLedger,
  copiesAt,
  fileId,
  NamespaceState,
  place,
  putText,
  slicesAt,
} from './namespace-support.js'

const PEERS = ['a', 'b', 'c', 'd']
const FILE = fileId('file')

/** A file that was on `a`, and was rewritten into four slices, of which three are needed. */
class Sliced {
  readonly state = new NamespaceState()

  constructor() {
    this.put('/file')
    this.slice(PEERS)
  }

  put(path: string, holder = 'a'): void {
    this.state.run({ type: 'openTransaction', holder, ttlMs: 1000 })
    const content = { kind: 'file' as const, fileId: FILE, sizeBytes: 9, policy: '3+1' }
    const items = [{ place: place(path), content, attributes: ATTRIBUTES }]
    this.state.run({ type: 'put', transactionId: this.state.appliedIndex, items, closes: true })
    checkLedger(this.state)
  }

  get extent(): number {
    return contentOf(this.state, FILE)?.extent ?? expect.fail('no extent')
  }

  get record(): ExtentRecord {
    return extentOf(this.state, this.extent)!
  }

  slice(peerIds: readonly string[], name = 'slice', version = this.record.version): boolean {
    return this.rewrite(slicesAt(peerIds, 3, { name }), version)
  }

  rewrite(written: WrittenExtent, version = this.record.version): boolean {
    const { state, extent } = this
    const { transactionId } = state.run({ type: 'openTransaction', holder: 'a', ttlMs: 1000 })
    const { isChanged } = state.run({
      type: 'rewriteExtent',
      transactionId,
      extent,
      version,
      written,
    })
    checkLedger(state)
    return isChanged
  }

  lose(peerId: string): void {
    this.state.run({ type: 'unconfirmExtents', peerId, extents: [this.extent] })
  }

  confirm(...peerIds: string[]): void {
    const extents = [{ extent: this.extent, version: this.record.version }]
    for (const peerId of peerIds) this.state.run({ type: 'confirmExtents', peerId, extents })
    checkLedger(this.state)
  }

  place(holders: readonly string[]): void {
    const extents = [{ extent: this.extent, version: this.record.version, holders }]
    this.state.run({ type: 'placeExtents', extents })
    checkLedger(this.state)
  }

  /** `0a+` has confirmed slice 0, `1b?` must get slice 1, and `2c-` is leaving slice 2. */
  get shown(): string {
    const marks = { confirmed: '+', pending: '?', leaving: '-' }
    return this.record.holders
      .map(({ peerId, state, slice = '' }) => `${slice}${peerId}${marks[state]}`)
      .join(' ')
  }
}

test('slices: replace the full copy in one step', () => {
  const sliced = new Sliced()
  expect(sliced.shown).toBe('0a+ 1b+ 2c+ 3d+')
  expect(isPlacedOn(sliced.state, 'a', FILE)).toBe(false)
  expect(PEERS.map((peer) => isPlacedOn(sliced.state, peer, fileId('slice 1')))).toEqual([
    false,
    true,
    false,
    false,
  ])
  expect(holdersOf(sliced.state, FILE)).toEqual(PEERS)
})

test('slices: a node that catches up finds its new slice, even if it already knows all files in the extent', () => {
  const sliced = new Sliced()
  const { state, extent } = sliced
  const position = endOfPage(latestLedgerPage(state))
  sliced.place(['a', 'b', 'c', 'e'])
  const changes = new PlacementChanges('e')
  changes.add([...ledgerKeysSince(state, position)!, extentContentKey(extent, FILE)], state)
  expect(isPlacedOn(state, 'e', fileId('slice 3'))).toBe(true)
  expect(changes.take().extents).toEqual([extent])
})

test('slices: a node confirms its slice once it has it, even without the file', async () => {
  const sliced = new Sliced()
  sliced.lose('a')
  const { state } = sliced
  const lacking = [FILE, fileId('slice 0')]
  const confirmations = new Confirmations(
    {
      metadata: {
        read: async () => state,
        execute: async (command) => state.run(command),
      },
      store: undefined as never,
      references: {
        areComplete: async (cids) =>
          cids.map(({ bytes }) => !lacking.some((each) => isSameFile(each, bytes))),
      },
    },
    'a',
  )
  await confirmations.send({})
  expect(sliced.shown).toBe('0a? 1b+ 2c+ 3d+')
  lacking.pop()
  confirmations.requeueIncomplete()
  await confirmations.send({})
  expect(sliced.shown).toBe('0a+ 1b+ 2c+ 3d+')
})

test.each([
  ['arrives', false],
  ['is removed', true],
])(
  'confirmations: a new holder rechecks an extent only when its last file %s',
  async (_, isRemoved) => {
    const state = new NamespaceState()
    const names = Array.from({ length: 20 }, (_, n) => `file ${n}`)
    names.sort((a, b) => Buffer.compare(fileId(a), fileId(b)))
    for (const name of names) putText(state, `/${name}`, name)
    const extent = contentOf(state, fileId(names[0]!))!.extent!
    const record = () => extentOf(state, extent)!
    const extents = [{ extent, version: record().version, holders: ['me', 'new'] }]
    state.run({ type: 'placeExtents', extents })
    const lacking = names.map(fileId)
    let checks = 0
    const confirmations = new Confirmations(
      {
        metadata: { read: async () => state, execute: async (command) => state.run(command) },
        store: undefined as never,
        references: {
          async areComplete(cids) {
            checks++
            return cids.map(({ bytes }) => !lacking.some((each) => isSameFile(each, bytes)))
          },
        },
      },
      'new',
    )
    await confirmations.send({})
    while (lacking.length > 0) {
      if (isRemoved && lacking.length === 2) {
        lacking.pop()
        state.run({ type: 'remove', place: place(`/${names.at(-1)}`), recursive: false })
      }
      confirmations.add(state, [cidOfBytes(lacking.shift()!)])
      await confirmations.send({})
    }
    expect(record().holders.map(({ state }) => state)).toEqual(['confirmed', 'confirmed'])
    expect(checks).toBe(2)
  },
)

test('confirmations: a corrupt row counts as a missing file, and is rechecked', async () => {
  const state = new NamespaceState()
  putText(state, '/file', 'file')
  const extent = contentOf(state, fileId('file'))!.extent!
  const record = () => extentOf(state, extent)!
  const extents = [{ extent, version: record().version, holders: ['me', 'new'] }]
  state.run({ type: 'placeExtents', extents })
  const areComplete = vi.fn(async () => [true])
  areComplete.mockRejectedValueOnce(new DpsError('DATA_LOSS', 'a row differs from its copy'))
  const confirmations = new Confirmations(
    {
      metadata: { read: async () => state, execute: async (command) => state.run(command) },
      store: undefined as never,
      references: { areComplete },
    },
    'new',
  )
  await confirmations.send({})
  expect(record().holders.at(-1)!.state).not.toBe('confirmed')
  confirmations.requeueIncomplete()
  await confirmations.send({})
  expect(record().holders.at(-1)!.state).toBe('confirmed')
})

test('slices: a node with a released copy leaves them alone, even if their holders joined while it was partitioned', async () => {
  const sliced = new Sliced()
  let members = ['a']
  let reads = 0
  const lastCopies = new LastCopies(
    {
      metadata: {
        read: async () => {
          members = PEERS
          reads++
          return sliced.state
        },
        execute: async (command) => sliced.state.run(command),
        onApplied: () => () => {},
      },
      members: () => new Map(members.map((peerId) => [peerId, {} as never])),
      lostBy: () => [],
      cache: undefined as never,
      isComplete: async () => true,
      protecting: (work) => work(),
      clock: systemTime.clock,
      timers: { after: (_ms, run) => systemTime.timers.after(1, run) },
      log: silentLog,
    },
    { peerId: 'a' },
  )
  await lastCopies.start()
  await eventually('the first look has ended', () => reads > 1)
  await lastCopies.stop()
  expect(sliced.shown).toBe('0a+ 1b+ 2c+ 3d+')
})

test('slices: a slice comes from the holder that has it', () => {
  const sliced = new Sliced()
  const sources = () => sliceSourcesOf(sliced.state, fileId('slice 1'))
  expect(sources()).toEqual(['b'])
  sliced.place(['a', 'e', 'c', 'd'])
  expect(sources()).toEqual(['b'])
  sliced.state.run({ type: 'unconfirmExtents', peerId: 'b', extents: [sliced.extent] })
  expect(sources()).toEqual([])
})

test('slices: losing a node loses a file only if too few slices are left', () => {
  const sliced = new Sliced()
  expect(isOnlyCopy(sliced.state, 'a', FILE)).toBe(false)
  sliced.state.run({ type: 'unconfirmExtents', peerId: 'b', extents: [sliced.extent] })
  expect(sliced.shown).toBe('0a+ 1b? 2c+ 3d+')
  expect(isOnlyCopy(sliced.state, 'a', FILE)).toBe(true)
})

test('slices: another node replaces a holder, which leaves once the slice has arrived', () => {
  const sliced = new Sliced()
  sliced.place(['a', 'e', 'c', 'd'])
  expect(sliced.shown).toBe('0a+ 1e? 2c+ 3d+ 1b-')
  expect(isPlacedOn(sliced.state, 'e', fileId('slice 1'))).toBe(true)
  sliced.place(['a', 'e'])
  sliced.confirm('e')
  expect(sliced.shown).toBe('0a+ 1e+ 2c+ 3d+')
})

test('slices: a rewrite swaps them for other slices or full copies, unless the extent has changed', () => {
  const sliced = new Sliced()
  expect(sliced.slice([...'dcba'], 'other', sliced.record.version - 1)).toBe(false)
  expect(sliced.shown).toBe('0a+ 1b+ 2c+ 3d+')
  expect(contentOf(sliced.state, fileId('other 0'))).toBeUndefined()
  expect(sliced.slice([...'dcba'], 'other')).toBe(true)
  expect(sliced.shown).toBe('0d+ 1c+ 2b+ 3a+')
  expect(contentOf(sliced.state, fileId('slice 0'))).toBeUndefined()
  expect(sliced.rewrite(copiesAt('bz'))).toBe(true)
  expect(sliced.shown).toBe('b+ z+')
  expect(sliced.state.keys('c/')).toHaveLength(1)
})

test('slices: a rewrite is rejected if too few were stored, or if its transaction is closed', () => {
  const sliced = new Sliced()
  const { holders, coding } = slicesAt(PEERS, 3, { name: 'other' })
  const two = holders.map((each, i) => (i < 2 ? each : { ...each, state: 'pending' as const }))
  const invalid = expect.objectContaining({ code: 'INVALID_ARGUMENT' })
  expect(() => sliced.rewrite({ holders: two, coding })).toThrow(invalid)
  expect(() => sliced.rewrite({ holders: holders.slice(1), coding })).toThrow(invalid)
  const { extent, record } = sliced
  const late = { transactionId: 1, extent, version: record.version, written: { holders, coding } }
  expect(sliced.state.refusal({ type: 'rewriteExtent', ...late })).toBe('FAILED_PRECONDITION')
  expect(sliced.record).toEqual(record)
})

test('slices: are removed with the file, and a lost file can be put again', () => {
  const sliced = new Sliced()
  sliced.put('/again', 'z')
  expect(sliced.shown).toBe('0a+ 1b+ 2c+ 3d+')
  sliced.state.run({ type: 'unconfirmExtents', peerId: 'b', extents: [sliced.extent] })
  sliced.state.run({ type: 'unconfirmExtents', peerId: 'c', extents: [sliced.extent] })
  sliced.put('/third', 'z')
  expect(sliced.shown).toBe('z+')
  expect(contentOf(sliced.state, fileId('slice 0'))).toBeUndefined()
  sliced.slice(PEERS)
  for (const path of ['/file', '/again', '/third']) {
    sliced.state.run({ type: 'remove', place: place(path), recursive: false })
  }
  expect(['c/', 'x/', 'f/', 'a/'].flatMap((prefix) => sliced.state.keys(prefix))).toEqual([
    'x/next',
  ])
})

test.each(['removed', 'offline'] as const)(
  'slices: a slice on a node that is %s does not save a file',
  (state) => {
    const sliced = new Sliced()
    expect(isOnlyCopy(sliced.state, 'a', FILE)).toBe(false)
    const away = {
      ...newNode({ peerId: 'd', incarnation: 1, name: '', zone: '', addrs: [] }, 1),
      state,
    }
    const view = {
      get: (key: string) =>
        key === nodeKey('d')
          ? StateValue.ofBytes(NODE_RECORDS.encode(away))
          : sliced.state.get(key),
    }
    expect(isOnlyCopy(view, 'a', FILE)).toBe(true)
  },
)

test('slices: a former member keeps its slice while another slice moves, but gets no new one', () => {
  const sliced = new Sliced()
  const cluster = { type: 'foundCluster', clusterId: 'c', mode: 'cluster_only' } as const
  sliced.state.run({ ...cluster, peerId: 'e', incarnation: 1, name: '', zone: '', addrs: [] })
  const refused = expect.objectContaining({ code: 'FAILED_PRECONDITION' })
  expect(() => sliced.place(['a', 'b', 'e', 'f'])).toThrow(refused)
  expect(() => sliced.place(['a', 'b', 'e', 'c'])).toThrow(refused)
  sliced.place(['a', 'b', 'e', 'd'])
  expect(sliced.shown).toBe('0a+ 1b+ 2e? 3d+ 2c-')
})

test("slices: a claim takes nothing from an object's holders, and requires enough slices", () => {
  const sliced = new Sliced()
  const claim = (written: WrittenExtent) =>
    sliced.state.run({ type: 'claimSlices', fileId: FILE, written })
  const former = slicesAt('dcba', 3, { name: 'former' })
  claim(former)
  expect(sliced.shown).toBe('0a+ 1b+ 2c+ 3d+')
  for (const peerId of 'ab') sliced.lose(peerId)
  const pending = { peerId: 'd', state: 'pending' as const }
  const holders = [...former.holders.slice(0, 2), pending, pending]
  expect(() => claim({ ...former, holders })).toThrow('too few slices')
})
