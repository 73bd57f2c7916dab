/** Segmented files in the ledger: they keep their segments, and pass their policies on to them. */

import { expect, test } from 'vitest'
import { isOnlyCopy } from '../../src/metadata/cluster/only-copies.js'
import {
  codeWanted,
  contentOf,
  copiesCount,
  copiesWanted,
  holdersOf,
  importNamespace,
  namespaceTotals,
  type PutFile,
  type Segment,
  segmentsOf,
  type WrittenContent,
} from '../../src/metadata/index.js'
import { NODE_RECORDS } from '../../src/metadata/members/index.js'
import { newNode, nodeKey } from '../../src/metadata/members/records.js'
import { bytesOfKey } from '../../src/metadata/state-machine/keys.js'
import {
  ATTRIBUTES,
  addSegmentsOf,
  checkLedger,
  copiesAt,
  fileId,
  NamespaceState,
  place,
} from './namespace-support.js'

const [BASE, INDEX, ADDED, CHANGED] = ['base', 'index', 'added', 'changed'].map(fileId) as [
  Uint8Array,
  Uint8Array,
  Uint8Array,
  Uint8Array,
]
const SEGMENTS: Segment[] = [
  { fileId: INDEX, sizeBytes: 2, usedPercent: 100 },
  { fileId: BASE, sizeBytes: 100, usedPercent: 93 },
  { fileId: ADDED, sizeBytes: 7, usedPercent: 100 },
]

function open(state: NamespaceState, holder: string): number {
  return state.run({ type: 'openTransaction', holder, ttlMs: 1000 }).transactionId
}

/** Adds the index and the segment with the new chunks. */
function addSegments(
  state: NamespaceState,
  holder: string,
  transactionId = open(state, holder),
): number {
  const segments = [0, 2].map((at) => ({
    ...SEGMENTS[at]!,
    isIndex: at === 0,
    written: copiesAt([holder]),
  }))
  state.run({ type: 'addSegments', transactionId, policy: '4+2', copies: 1, segments })
  checkLedger(state)
  return transactionId
}

/** Puts a file on one node. @returns the code of the refusal, or OK */
function put(
  state: NamespaceState,
  path: string,
  holder: string,
  file: Partial<PutFile>,
  transactionId = open(state, holder),
): string {
  const content: PutFile = { kind: 'file', fileId: CHANGED, sizeBytes: 100, policy: '4+2', ...file }
  const items = [{ place: place(path), content, attributes: ATTRIBUTES }]
  const [result] = state.run({ type: 'put', transactionId, items, closes: true, copies: 3 }).items
  checkLedger(state)
  return 'code' in result! ? result.code : 'OK'
}

/**
 * `/file` was on `a`, and was replaced by a version whose new segments are on `b`. There are no
 * past versions.
 */
function segmented(changer = 'b'): NamespaceState {
  const state = new NamespaceState()
  put(state, '/file', 'a', { fileId: BASE })
  const written = { segments: SEGMENTS }
  expect(put(state, '/file', changer, { written }, addSegments(state, changer))).toBe('OK')
  return state
}

function rewrite(
  state: NamespaceState,
  id: Uint8Array,
  written: WrittenContent,
  policies = ['4+2'],
): boolean {
  const transactionId = open(state, 'c')
  const { isChanged } = state.run({
    type: 'rewriteContent',
    transactionId,
    fileId: id,
    policies,
    written,
  })
  checkLedger(state)
  return isChanged
}

function remove(state: NamespaceState, path: string): void {
  state.run({ type: 'remove', place: place(path), recursive: false })
  checkLedger(state)
}

const policiesOf = (state: NamespaceState, id: Uint8Array) =>
  contentOf(state, id)?.policies.map(({ policy }) => policy)

test('segments: are kept as long as their file', () => {
  const state = segmented()
  expect(policiesOf(state, BASE)).toEqual(['segment:4+2'])
  expect(holdersOf(state, CHANGED)).toEqual(['b', 'a'])
  expect(copiesCount(state, CHANGED)).toBe(1)
  for (const lost of ['a', 'b']) {
    expect(copiesCount(state, CHANGED, (peerId) => peerId !== lost)).toBe(0)
    expect(isOnlyCopy(state, lost, CHANGED)).toBe(true)
  }
  remove(state, '/file')
  expect([...state.keys('c/'), ...state.keys('P/')]).toEqual([])
  expect(namespaceTotals(state)).toMatchObject({ contents: 0, sizeBytes: 0 })
})

test('segments: follow the policies of all paths', () => {
  const state = segmented()
  put(state, '/copy', 'c', { written: 'nothing', policy: '5-copies' })
  expect(policiesOf(state, BASE)).toEqual(['segment:4+2', 'segment:5-copies'])
  remove(state, '/file')
  expect(policiesOf(state, BASE)).toEqual(['segment:5-copies'])
  expect(policiesOf(state, INDEX)).toEqual(['index:5-copies'])
})

test('segments: an index has full copies, and survives as many failures as its file', () => {
  const policies = ['2+1', '4+2', '10+4', '2-copies'].map((name) => [`index:${name}`])
  expect(policies.map((each) => copiesWanted(each))).toEqual([3, 3, 5, 2])
  expect(policies.flatMap((each) => codeWanted(each) ?? [])).toEqual([])
})

test('segments: a node that has no data never becomes a holder', () => {
  const state = segmented()
  put(state, '/base', 'c', { fileId: BASE, written: 'nothing' })
  put(state, '/again', 'c', { fileId: BASE, written: { segments: [SEGMENTS[0]!, SEGMENTS[2]!] } })
  expect(holdersOf(state, BASE)).toEqual(['a'])
})

test('segments: a put fails if an object it depends on is gone, or is itself segmented', () => {
  const state = segmented()
  const other = fileId('other')
  expect(put(state, '/x', 'c', { fileId: other, written: 'nothing' })).toBe('UNAVAILABLE')
  for (const id of [fileId('gone'), CHANGED]) {
    const segments = [...SEGMENTS, { fileId: id, sizeBytes: 100, usedPercent: 100 }]
    expect(put(state, '/x', 'c', { fileId: other, written: { segments } })).toBe('UNAVAILABLE')
  }
})

test('segments: a rewrite that depends on a missing one is rejected, without stopping any replica', () => {
  const state = segmented()
  const segments = [...SEGMENTS, { fileId: fileId('gone'), sizeBytes: 100, usedPercent: 100 }]
  const rewrite = { transactionId: open(state, 'c'), fileId: CHANGED, policies: ['4+2'] }
  expect(() => state.run({ type: 'rewriteContent', ...rewrite, written: { segments } })).toThrow(
    expect.objectContaining({ reason: 'CONTENT_GONE' }),
  )
})

test('segments: a shared segment outlives one of its files', () => {
  const state = segmented()
  put(state, '/other', 'c', {
    fileId: fileId('other'),
    written: { segments: SEGMENTS.slice(0, 2) },
  })
  expect(contentOf(state, BASE)?.policies).toEqual([{ policy: 'segment:4+2', references: 2 }])
  remove(state, '/file')
  expect([BASE, ADDED].map((id) => holdersOf(state, id))).toEqual([['a'], []])
  remove(state, '/other')
  expect(state.keys('c/')).toEqual([])
})

test('segments: a transaction keeps them until it is closed, and adds none afterwards', () => {
  const state = new NamespaceState()
  const [first, second] = [addSegments(state, 'a'), addSegments(state, 'a')]
  // A command may be repeated if its answer was lost.
  addSegments(state, 'a', second)
  const close = (id: number) =>
    state.run({ type: 'closeTransactions', transactionIds: [id], expiredOnly: false })
  close(first)
  expect(policiesOf(state, ADDED)).toEqual(['segment:4+2'])
  close(second)
  expect(state.keys('c/')).toEqual([])
  expect(() => addSegments(state, 'a', first)).toThrow(
    expect.objectContaining({ code: 'FAILED_PRECONDITION' }),
  )
  expect(namespaceTotals(state)).toMatchObject({ contents: 0, sizeBytes: 0 })
})

test.each([128, 129, 300])(
  'segments: a list of %i is read in full, and a shorter one replaces all of it',
  (count) => {
    const state = new NamespaceState()
    const transactionId = open(state, 'a')
    const file = { name: 'large', sizeBytes: (count - 1) * 2 ** 26, policy: '4+2' }
    const segments = addSegmentsOf(state, file, { transactionId, written: copiesAt('a') })
    expect(
      put(state, '/file', 'a', { sizeBytes: file.sizeBytes, written: { segments } }, transactionId),
    ).toBe('OK')
    expect(segmentsOf(state, CHANGED)).toEqual(segments)
    rewrite(state, CHANGED, { segments: segments.slice(0, 2) })
    expect(segmentsOf(state, CHANGED)).toEqual(segments.slice(0, 2))
  },
)

test('segments: those of a rejected put are released with its transaction', () => {
  const state = new NamespaceState()
  expect(put(state, '/x', 'a', { written: { segments: SEGMENTS } }, addSegments(state, 'a'))).toBe(
    'UNAVAILABLE',
  )
  expect(state.keys('c/')).toEqual([])
})

test('segments: a put of the whole file replaces them only if one of them is lost', () => {
  const state = segmented()
  put(state, '/again', 'c', {})
  expect(holdersOf(state, CHANGED)).toEqual(['b', 'a'])
  const node = newNode({ peerId: 'b', incarnation: 1, name: '', zone: '', addrs: [] }, 0)
  state.rows.set(nodeKey('b'), [
    bytesOfKey(nodeKey('b')),
    NODE_RECORDS.encode({ ...node, state: 'offline' }),
  ])
  put(state, '/known', 'c', { written: 'nothing' })
  expect(holdersOf(state, CHANGED)).toEqual(['b', 'a'])
  put(state, '/again', 'c', {})
  expect(holdersOf(state, CHANGED)).toEqual(['c'])
  expect(namespaceTotals(state)).toMatchObject({ contents: 1, sizeBytes: 100 })
})

test('segments: a put of the same content with higher redundancy replaces them', () => {
  const state = segmented()
  put(state, '/again', 'c', { written: copiesAt(['c', 'd', 'e']) })
  expect(holdersOf(state, CHANGED)).toEqual(['c', 'd', 'e'])
})

test('segments: a rewritten file releases those it no longer references', () => {
  const state = segmented()
  expect(rewrite(state, CHANGED, { segments: SEGMENTS.slice(0, 2) })).toBe(true)
  expect([BASE, ADDED].map((id) => holdersOf(state, id))).toEqual([['a'], []])
  expect(rewrite(state, CHANGED, copiesAt('c'))).toBe(true)
  expect(holdersOf(state, CHANGED)).toEqual(['c'])
  expect([segmentsOf(state, CHANGED), contentOf(state, BASE)]).toEqual([undefined, undefined])
  expect(namespaceTotals(state)).toMatchObject({ contents: 1, sizeBytes: 100 })
})

test('segments: a file is not rewritten if it is gone, has other policies, is a segment, or its transaction is closed', () => {
  const state = segmented()
  expect(rewrite(state, fileId('gone'), copiesAt('c'))).toBe(false)
  expect(rewrite(state, CHANGED, copiesAt('c'), ['1-copies'])).toBe(false)
  expect(rewrite(state, BASE, { segments: [SEGMENTS[0]!, SEGMENTS[2]!] })).toBe(false)
  const late = { transactionId: 1, fileId: CHANGED, policies: ['4+2'], written: copiesAt('c') }
  expect(state.refusal({ type: 'rewriteContent', ...late })).toBe('FAILED_PRECONDITION')
  expect(holdersOf(state, CHANGED)).toEqual(['b', 'a'])
})

test('segments: a joining node imports a file only if it has all of them', async () => {
  const state = new NamespaceState()
  const into = {
    read: async () => state,
    execute: async (command: never) => state.run(command),
  } as never
  await expect(importNamespace(segmented(), into, '/', 'a')).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
  })
  for (let time = 0; time < 2; time++) {
    expect(await importNamespace(segmented('a'), into, '/', 'a')).toEqual({ files: 1 })
    checkLedger(state)
    expect([segmentsOf(state, CHANGED), holdersOf(state, CHANGED)]).toEqual([SEGMENTS, ['a']])
  }
  remove(state, '/file')
  expect(state.keys('c/')).toEqual([])
})
