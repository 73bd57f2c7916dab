/** Extents and their holders: which files share one, who holds it, and how that changes. */

import { describe, expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { placementKey } from '../../src/metadata/contents/keys.js'
import {
  contentOf,
  type ExtentRecord,
  extentOf,
  holdersOf,
  type PlacedHolder,
  statEntry,
} from '../../src/metadata/index.js'
import type { PutFile } from '../../src/metadata/namespace/types.js'
import type { PutItem } from '../../src/wire/state/types.js'
import {
  ATTRIBUTES,
  addSegmentsOf,
  checkLedger,
  copiesAt,
  fileId,
  NamespaceState,
  place,
  slicesAt,
} from './namespace-support.js'
import { metadataBytes } from './state-size.js'

const MIB = 2 ** 20
const [A, B, C] = ['12D3KooWa', '12D3KooWb', '12D3KooWc'] as const

interface PutInit {
  putter?: string
  placements?: PlacedHolder[][]
  copies?: number
}

function file(text: string, more: Partial<PutFile> = {}): PutFile {
  const sizeBytes = text.length
  return { kind: 'file', fileId: fileId(text), sizeBytes, policy: 'default', ...more }
}

/** Puts files at the paths of their positions. @returns the codes of the items */
function put(state: NamespaceState, files: readonly PutFile[], init: PutInit = {}): string[] {
  const { putter = A, ...more } = init
  const { transactionId } = state.run({ type: 'openTransaction', holder: putter, ttlMs: 1000 })
  const items = files.map((content, i): PutItem => {
    return { place: place(`/${state.appliedIndex}-${i}`), content, attributes: ATTRIBUTES }
  })
  const result = state.run({ type: 'put', transactionId, items, closes: true, ...more })
  checkLedger(state)
  return result.items.map((each) => ('code' in each ? each.code : 'OK'))
}

function extentAt(state: NamespaceState, text: string): number {
  return contentOf(state, fileId(text))?.extent ?? expect.fail(`${text} has no extent`)
}

function recordOf(state: NamespaceState, text: string): ExtentRecord {
  return extentOf(state, extentAt(state, text))!
}

/** The holders of an extent as `a+ b? c-`: confirmed, pending, leaving. */
function shown(state: NamespaceState, text: string): string {
  const marks = { confirmed: '+', pending: '?', leaving: '-' }
  return recordOf(state, text)
    .holders.map(({ peerId, state }) => peerId.at(-1) + marks[state])
    .join(' ')
}

const extents = (state: NamespaceState) => state.keys('x/').filter((key) => key !== 'x/next')
const on = (...peerIds: string[]): PlacedHolder[] =>
  peerIds.map((each) => ({
    peerId: each.slice(0, 9),
    state: each.endsWith('?') ? 'pending' : 'confirmed',
  }))

function placeOn(state: NamespaceState, text: string, holders: readonly string[]): number {
  const { version } = recordOf(state, text)
  const extents = [{ extent: extentAt(state, text), version, holders }]
  return state.run({ type: 'placeExtents', extents }).placed
}

function confirm(state: NamespaceState, text: string, peerId: string, version?: number): number {
  const extent = {
    extent: extentAt(state, text),
    version: version ?? recordOf(state, text).version,
  }
  return state.run({ type: 'confirmExtents', peerId, extents: [extent] }).confirmed
}

describe('extents: which files share one', () => {
  test('1,025 small files in one put create two extents', () => {
    const state = new NamespaceState()
    const files = Array.from({ length: 1025 }, (_, i) => file(`file ${i}`))
    put(state, files.slice(0, 1000))
    put(state, files.slice(1000))
    expect(extents(state)).toHaveLength(2)
    expect(recordOf(state, 'file 0').contents).toBe(1024)
    expect(recordOf(state, 'file 1024').contents).toBe(1)
  })

  test('the files in an extent total at most 64 MiB, and share one policy', () => {
    const state = new NamespaceState()
    put(state, [file('a', { sizeBytes: 40 * MIB }), file('b', { sizeBytes: 30 * MIB }), file('c')])
    expect(extentAt(state, 'a')).not.toBe(extentAt(state, 'b'))
    expect(extentAt(state, 'c')).toBe(extentAt(state, 'b'))
    put(state, [file('d', { policy: 'public' }), file('e', { sizeBytes: 20 * MIB })])
    expect(extents(state)).toHaveLength(3)
    expect(extentAt(state, 'e')).toBe(extentAt(state, 'b'))
  })

  test('large files in a removed folder are deleted over several commands, to keep each one short', {
    tags: 'slow',
  }, () => {
    const state = new NamespaceState()
    const { transactionId } = state.run({ type: 'openTransaction', holder: A, ttlMs: 1000 })
    const items = ['a', 'b', 'c'].map((name): PutItem => {
      const large = { name, sizeBytes: 70 * 1024 * MIB, policy: 'default' }
      const segments = addSegmentsOf(state, large, { transactionId, written: copiesAt([A]) })
      const content = file(name, { sizeBytes: large.sizeBytes, written: { segments } })
      return { place: place(`/folder/${name}`), content, attributes: ATTRIBUTES, parents: true }
    })
    state.run({ type: 'put', transactionId, items, closes: true })
    const { directoryId = 0 } = statEntry(state, place('/folder'))
    state.run({ type: 'remove', place: place('/folder'), recursive: true })
    const prune = { type: 'prune' as const, directoryId, names: ['a', 'b', 'c'] }
    expect(state.run(prune).left).toBe(1)
    checkLedger(state)
    expect(state.run(prune).left).toBe(0)
    expect(extents(state)).toEqual([])
  })

  test('the state takes at most 400 bytes for a small file, and 16 MiB for 1 TiB of 1 GiB files', () => {
    expect(metadataBytes(1000, 4096) / 1000).toBeLessThan(400)
    expect((metadataBytes(8, 1024 * MIB) / 8) * 1024).toBeLessThan(16 * MIB)
  })
})

describe('extents: policies', () => {
  test('a second name with a weaker policy weakens nothing, wherever it is', () => {
    const state = new NamespaceState()
    put(state, [file('secret'), file('other')])
    put(state, [file('secret', { policy: 'public' })])
    const policies = (text: string) => recordOf(state, text).policies.map(({ policy }) => policy)
    expect(policies('secret')).toEqual(['default', 'public'])
    // When the stricter name goes, its policy goes too.
    state.run({ type: 'remove', place: place('/1-0'), recursive: false })
    state.run({ type: 'remove', place: place('/1-1'), recursive: false })
    checkLedger(state)
    expect(policies('secret')).toEqual(['public'])
  })
})

describe('extents: identical content put by another node', () => {
  test('with enough copies the content stays where it is', () => {
    const state = new NamespaceState()
    put(state, [file('a'), file('b')])
    put(state, [file('a')], { putter: B })
    expect(shown(state, 'a')).toBe('a+')
    expect(extentAt(state, 'a')).toBe(extentAt(state, 'b'))
  })

  test('with too few copies, the node holds only what it put', () => {
    const state = new NamespaceState()
    put(state, [file('a'), file('b'), file('large', { sizeBytes: 100 * MIB })])
    put(state, [file('a'), file('large', { sizeBytes: 100 * MIB })], { putter: B, copies: 2 })
    expect([shown(state, 'a'), shown(state, 'b')]).toEqual(['a+ b+', 'a+'])
    expect(shown(state, 'large')).toBe('a+ b+')
    put(state, [file('a')], { putter: C, copies: 2 })
    expect(shown(state, 'a')).toBe('a+ b+')
  })

  test('a node becomes a holder of what it reports, while there are too few copies', () => {
    const state = new NamespaceState()
    const sizeBytes = 100 * MIB
    put(state, [file('a'), file('b'), file('large', { sizeBytes })])
    put(state, [file('c', { policy: '1-copies' })])
    const fileIds = ['a', 'c', 'large', 'unknown'].map(fileId)
    expect(state.run({ type: 'claimContents', peerId: B, fileIds })).toEqual({ looked: 4 })
    checkLedger(state)
    expect(['a', 'b', 'c', 'large'].map((text) => shown(state, text))).toEqual([
      'a+ b+',
      'a+',
      'a+',
      'a+ b+',
    ])
  })

  test('copies on offline nodes do not count, so putting a lost file again recovers it', () => {
    const state = new NamespaceState()
    const node = { name: '', zone: '', addrs: [] }
    const cluster = { type: 'foundCluster', clusterId: 'c', mode: 'cluster_only' } as const
    state.run({ ...cluster, peerId: A, incarnation: 1, ...node })
    put(state, [file('a')])
    state.run({ type: 'observeNode', peerId: A, incarnation: 1, state: 'offline' })
    put(state, [file('a')], { putter: B })
    expect(shown(state, 'a')).toBe('a+ b+')
  })
})

describe('extents: holders specified by a put', () => {
  test('holders that have the data are confirmed, and the others must fetch it', () => {
    const state = new NamespaceState()
    const placements = [on(A, `${B}?`), on(C, A)]
    expect(put(state, [file('a'), file('b', { written: 1 })], { placements })).toEqual(['OK', 'OK'])
    expect([shown(state, 'a'), shown(state, 'b')]).toEqual(['a+ b?', 'c+ a+'])
    expect(holdersOf(state, fileId('a'))).toEqual([A])
  })

  test('a file does not join an extent in which its only copy would not count', () => {
    const state = new NamespaceState()
    put(state, [file('a')], { placements: [on(B, `${C}?`)] })
    put(state, [file('b')], { placements: [on(`${B}?`, C)] })
    expect(holdersOf(state, fileId('b'))).toEqual([C])
  })

  test('a slice gets no path, because it is removed with its extent', () => {
    const state = new NamespaceState()
    put(state, [file('coded', { written: slicesAt([A, B, C], 2, { sizeBytes: 7 }) })])
    expect(put(state, [file('slice 0', { written: 'nothing' })])).toEqual(['INVALID_ARGUMENT'])
  })

  test('a confirmed holder that is missing a newly added file is tracked until it confirms again', () => {
    const state = new NamespaceState()
    put(state, [file('a')], { placements: [on(A, B)] })
    put(state, [file('b')], { placements: [on(A, `${B}?`)] })
    expect(extentAt(state, 'b')).toBe(extentAt(state, 'a'))
    expect(recordOf(state, 'b').holders[1]!.missing).toEqual([fileId('b')])
    expect([holdersOf(state, fileId('a')), holdersOf(state, fileId('b'))]).toEqual([[A, B], [A]])
    expect(confirm(state, 'b', B)).toBe(1)
    expect(holdersOf(state, fileId('b'))).toEqual([A, B])
  })

  test.each([
    ['no holder', [[]], undefined],
    ['the same holder twice', [on(A, A)], undefined],
    ['nobody who has the bytes', [on(`${A}?`)], undefined],
    ['a placement that is not there', [on(A)], 1],
    ['a file whose own holders lack its bytes', [on(A)], { holders: on(`${A}?`) }],
  ])('%s is rejected', (_what, placements, written) => {
    const state = new NamespaceState()
    const content = file('a', written === undefined ? {} : { written })
    const refused = () => {
      const [code] = put(state, [content], { placements })
      if (code !== 'OK') throw Object.assign(new TypeError(), { code })
    }
    expect(refused).toThrow(expect.objectContaining({ code: 'INVALID_ARGUMENT' }))
    expect(state.keys('c/')).toEqual([])
  })

  test('a copy on a node that is not a cluster member does not count', () => {
    const state = new NamespaceState()
    const cluster = { type: 'foundCluster', clusterId: 'c', mode: 'cluster_only' } as const
    state.run({ ...cluster, peerId: A, incarnation: 1, name: '', zone: '', addrs: [] })
    const refused = expect.objectContaining({ code: 'FAILED_PRECONDITION' })
    expect(() => put(state, [file('a')], { placements: [on(`${A}?`, B)] })).toThrow(refused)
    expect(put(state, [file('a')], { placements: [on(A, B)] })).toEqual(['OK'])
    expect(() => placeOn(state, 'a', [A, B])).toThrow(refused)
  })
})

describe('extents: moving them', () => {
  test('new holders get the data first, then the old ones leave in the same command', () => {
    const state = new NamespaceState()
    put(state, [file('a'), file('b')])
    expect(placeOn(state, 'a', [B, C])).toBe(1)
    expect(shown(state, 'a')).toBe('b? c? a-')
    expect(holdersOf(state, fileId('a'))).toEqual([A])
    // Both looked at the same version.
    const { version } = recordOf(state, 'a')
    expect(confirm(state, 'a', B, version)).toBe(1)
    expect(shown(state, 'a')).toBe('b+ c? a-')
    expect(confirm(state, 'a', C, version)).toBe(1)
    expect(shown(state, 'b')).toBe('b+ c+')
    checkLedger(state)
  })

  test('a holder is told to confirm again when the last file that another holder was missing is removed', () => {
    const state = new NamespaceState()
    put(state, [file('a')], { placements: [on(A, B, C)] })
    put(state, [file('b')], { placements: [on(A, `${B}?`, C)] })
    placeOn(state, 'a', [A, B])
    state.run({ type: 'remove', place: place('/3-0'), recursive: false })
    expect(shown(state, 'a')).toBe('a+ b+ c-')
    expect(state.written).toContain(placementKey(A, extentAt(state, 'a')))
  })

  test('a plan or confirmation based on a stale view of the extent is rejected', () => {
    const state = new NamespaceState()
    put(state, [file('a')], { placements: [on(A, `${B}?`)] })
    const { version } = recordOf(state, 'a')
    put(state, [file('b')], { placements: [on(A, `${B}?`)] })
    expect(extentAt(state, 'b')).toBe(extentAt(state, 'a'))
    // B has not heard of the second file.
    expect(confirm(state, 'a', B, version)).toBe(0)
    const old = [{ extent: extentAt(state, 'a'), version, holders: [C] }]
    expect(state.run({ type: 'placeExtents', extents: old }).placed).toBe(0)
    expect(shown(state, 'a')).toBe('a+ b?')
  })

  test('a holder that leaves and returns still has the data; a pending one that leaves had none', () => {
    const state = new NamespaceState()
    put(state, [file('a')])
    placeOn(state, 'a', [B])
    placeOn(state, 'a', [A])
    expect(shown(state, 'a')).toBe('a+')
    checkLedger(state)
  })

  test('a holder that has lost data becomes pending again, unless it was the last to have it', () => {
    const state = new NamespaceState()
    put(state, [file('a')], { placements: [on(A, B)] })
    const lose = (peerId: string) => {
      const extents = [extentAt(state, 'a')]
      return state.run({ type: 'unconfirmExtents', peerId, extents }).changed
    }
    expect(lose(C)).toBe(0)
    expect(lose(B)).toBe(1)
    expect(shown(state, 'a')).toBe('a+ b?')
    expect(lose(A)).toBe(0)
    expect(confirm(state, 'a', B)).toBe(1)
    expect(lose(A)).toBe(1)
    expect(shown(state, 'a')).toBe('a? b+')
    checkLedger(state)
  })

  test('a leaving holder that has lost its data no longer counts, unless it was the last to have it', () => {
    const state = new NamespaceState()
    put(state, [file('a')], { placements: [on(A, B)] })
    placeOn(state, 'a', [B, C])
    expect(shown(state, 'a')).toBe('b+ c? a-')
    const lose = (peerId: string) => {
      const extents = [extentAt(state, 'a')]
      return state.run({ type: 'unconfirmExtents', peerId, extents }).changed
    }
    expect(lose(A)).toBe(1)
    expect(shown(state, 'a')).toBe('b+ c?')
    placeOn(state, 'a', [C])
    expect(shown(state, 'a')).toBe('c? b-')
    expect(lose(B)).toBe(0)
    checkLedger(state)
  })

  test('small files do not join an extent that is moving', () => {
    const state = new NamespaceState()
    put(state, [file('a')])
    placeOn(state, 'a', [B])
    put(state, [file('b')])
    expect(extentAt(state, 'b')).not.toBe(extentAt(state, 'a'))
  })
})

test('the first hash recorded for an object wins, and is deleted with the object', () => {
  const state = new NamespaceState()
  put(state, [file('one'), file('two')])
  const hash = (text: string, byte: number) =>
    state.run({
      type: 'setContentHash',
      fileId: fileId(text),
      sha256: new Uint8Array(32).fill(byte),
    }).isSet
  expect([hash('one', 1), hash('one', 2), hash('three', 3)]).toEqual([true, false, false])
  expect(contentOf(state, fileId('one'))).toMatchObject({ sha256: new Uint8Array(32).fill(1) })
  expect(contentOf(state, fileId('two'))).not.toHaveProperty('sha256')
  // Another path of the content keeps its hash.
  put(state, [file('one', { policy: 'public' })])
  expect(contentOf(state, fileId('one'))).toHaveProperty('sha256')
  checkLedger(state)
})

test('holders leaving under a one-copy plan stay if a policy requires more before they are released', () => {
  const state = new NamespaceState()
  put(state, [file('one', { policy: '1-copies' })], { placements: [on(A, B, C)] })
  placeOn(state, 'one', [A])
  expect(shown(state, 'one')).toBe('a+ b- c-')
  put(state, [file('one')])
  confirm(state, 'one', A)
  expect(shown(state, 'one')).toBe('a+ b+ c+')
})

test('a replica that cannot read its state stops instead of rejecting a file that the others accept', () => {
  const state = new NamespaceState()
  const get = state.get.bind(state)
  vi.spyOn(state, 'get').mockImplementation((key) => {
    if (key.startsWith('c/')) throw new DpsError('UNAVAILABLE', 'the state is closed')
    return get(key)
  })
  expect(() => put(state, [file('one')])).toThrow('the command would stop every replica')
})
