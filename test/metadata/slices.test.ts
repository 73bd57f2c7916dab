/** Erasure coded extents: the holders of the slices, and the release of the whole copies. */
import { expect, test } from 'vitest'
import { systemTime } from '../../src/base/index.js'
import { LastCopies } from '../../src/durability/last-copies.js'
import { Confirmations } from '../../src/files/confirmations.js'
import { isOnlyCopy } from '../../src/metadata/cluster/only-copies.js'
import { newNode, nodeKey } from '../../src/metadata/cluster/records.js'
import { encodeNode } from '../../src/metadata/cluster/records-codec.js'
import {
  contentOf,
  type ExtentRecord,
  extentOf,
  holdersOf,
  isNumbered,
  isPlacedOn,
  isSameFile,
  sliceSourcesOf,
} from '../../src/metadata/index.js'
import { StateValue } from '../../src/metadata/machine/state-value.js'
import { silentLog } from '../../src/observability/index.js'
import { eventually } from '../support/temp.js'
import { ATTRIBUTES, checkLedger, fileId, NamespaceState, place } from './namespace-support.js'

const PEERS = ['a', 'b', 'c', 'd']
const FILE = fileId('file')

/** A file on `a` and `z`, divided into four slices, of which three are needed. */
class Sliced {
  readonly state = new NamespaceState()

  constructor() {
    this.put('/file')
    this.slice(PEERS)
  }

  put(path: string, holder = 'a'): void {
    this.state.run({ type: 'openUpload', holder, ttlMs: 1000 })
    const content = { kind: 'file' as const, fileId: FILE, sizeBytes: 9, policy: '3+1' }
    const items = [{ place: place(path), content, attributes: ATTRIBUTES }]
    this.state.run({ type: 'put', uploadId: this.state.appliedIndex, items, closes: true })
    checkLedger(this.state)
  }

  get extent(): number {
    const content = contentOf(this.state, FILE)!
    return isNumbered(content) ? content.firstExtent : expect.fail('no extent')
  }

  get record(): ExtentRecord {
    return extentOf(this.state, this.extent)!
  }

  slice(peerIds: readonly string[], name = 'slice', version = this.record.version): boolean {
    const slices = peerIds.map((peerId, i) => {
      return { fileId: fileId(`${name} ${i}`), sizeBytes: 3, peerId }
    })
    const { extent } = this
    const { sliced } = this.state.run({ type: 'sliceExtent', extent, version, needed: 3, slices })
    checkLedger(this.state)
    return sliced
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

  /** `0a+` has confirmed slice 0, `1b?` must get slice 1, and `a-` is leaving whole files. */
  get shown(): string {
    const marks = { confirmed: '+', pending: '?', leaving: '-' }
    return this.record.holders
      .map(({ peerId, state, slice = '' }) => `${slice}${peerId}${marks[state]}`)
      .join(' ')
  }
}

test('slices: the whole copy goes when all slices are confirmed', () => {
  const sliced = new Sliced()
  expect(sliced.shown).toBe('0a? 1b? 2c? 3d? a-')
  sliced.confirm('b', 'c', 'a')
  expect(sliced.shown).toBe('0a+ 1b+ 2c+ 3d? a-')
  expect(isPlacedOn(sliced.state, 'a', FILE)).toBe(true)
  sliced.confirm('d')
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

test('slices: a node confirms its slice also if the whole copy that it leaves lacks a file', async () => {
  const sliced = new Sliced()
  const { state } = sliced
  const lacking = [FILE, fileId('slice 0')]
  const confirmations = new Confirmations(
    {
      authority: {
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
  expect(sliced.shown).toBe('0a? 1b? 2c? 3d? a-')
  lacking.pop()
  confirmations.checkAgain()
  await confirmations.send({})
  expect(sliced.shown).toBe('0a+ 1b? 2c? 3d? a-')
})

test('slices: a node with a released copy leaves them alone, also if their holders joined while it was cut off', async () => {
  const sliced = new Sliced()
  sliced.confirm(...PEERS)
  let members = ['a']
  let reads = 0
  const lastCopies = new LastCopies(
    {
      authority: {
        read: async () => {
          members = PEERS
          reads++
          return sliced.state
        },
        execute: async (command) => sliced.state.run(command),
      },
      members: () => new Map(members.map((peerId) => [peerId, {} as never])),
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

test('slices: a slice comes from the node with the whole copy at first, and later from its holder', () => {
  const sliced = new Sliced()
  const sources = () => sliceSourcesOf(sliced.state, fileId('slice 1'))
  expect(sources()).toEqual(['a'])
  sliced.confirm(...PEERS)
  sliced.place(['a', 'e', 'c', 'd'])
  expect(sources()).toEqual(['b'])
  sliced.state.run({ type: 'unconfirmExtents', peerId: 'b', extents: [sliced.extent] })
  expect(sources()).toEqual([])
})

test('slices: a file is only lost with a node if too few slices are left', () => {
  const sliced = new Sliced()
  sliced.confirm('b', 'c')
  expect(isOnlyCopy(sliced.state, 'a', FILE)).toBe(true)
  sliced.confirm('a', 'd')
  expect(isOnlyCopy(sliced.state, 'a', FILE)).toBe(false)
  sliced.state.run({ type: 'unconfirmExtents', peerId: 'b', extents: [sliced.extent] })
  expect(sliced.shown).toBe('0a+ 1b? 2c+ 3d+')
  expect(isOnlyCopy(sliced.state, 'a', FILE)).toBe(true)
})

test('slices: another node takes the place of a holder, which leaves when the slice is there', () => {
  const sliced = new Sliced()
  sliced.confirm(...PEERS)
  sliced.place(['a', 'e', 'c', 'd'])
  expect(sliced.shown).toBe('0a+ 1e? 2c+ 3d+ 1b-')
  expect(isPlacedOn(sliced.state, 'e', fileId('slice 1'))).toBe(true)
  sliced.place(['a', 'e'])
  sliced.confirm('e')
  expect(sliced.shown).toBe('0a+ 1e+ 2c+ 3d+')
})

test('slices: they can be calculated again only while there is a whole copy', () => {
  const sliced = new Sliced()
  expect(sliced.slice(PEERS, 'other', 1)).toBe(false)
  expect(sliced.slice(['d', 'c', 'b', 'a'], 'other')).toBe(true)
  expect(sliced.shown).toBe('0d? 1c? 2b? 3a? a-')
  expect(contentOf(sliced.state, fileId('slice 0'))).toBeUndefined()
  sliced.confirm(...PEERS)
  expect(sliced.slice(PEERS)).toBe(false)
})

test('slices: they go with the file, and a lost file can be put again', () => {
  const sliced = new Sliced()
  sliced.confirm(...PEERS)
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
  'slices: the slice of a node that is %s saves no file',
  (state) => {
    const sliced = new Sliced()
    sliced.confirm('a', 'b', 'c', 'd')
    expect(isOnlyCopy(sliced.state, 'a', FILE)).toBe(false)
    const away = {
      ...newNode({ peerId: 'd', incarnation: 1, name: '', zone: '', addrs: [] }, 1),
      state,
    }
    const view = {
      get: (key: string) =>
        key === nodeKey('d') ? StateValue.ofBytes(encodeNode(away)) : sliced.state.get(key),
    }
    expect(isOnlyCopy(view, 'a', FILE)).toBe(true)
  },
)
