/** Patched files in the ledger: they keep their parts, and pass their policies on to them. */
import { expect, test } from 'vitest'
import { isOnlyCopy } from '../../src/metadata/cluster/only-copies.js'
import { newNode, nodeKey } from '../../src/metadata/cluster/records.js'
import { encodeNode } from '../../src/metadata/cluster/records-codec.js'
import {
  codeWanted,
  contentOf,
  copiesCount,
  copiesWanted,
  holdersOf,
  namespaceTotals,
  type PutFile,
  partsOf,
} from '../../src/metadata/index.js'
import { bytesOfKey } from '../../src/metadata/machine/keys.js'
import { ATTRIBUTES, checkLedger, fileId, NamespaceState, place } from './namespace-support.js'

const [BASE, PATCH, CHANGED] = ['base', 'patch', 'changed'].map(fileId) as [
  Uint8Array,
  Uint8Array,
  Uint8Array,
]
const PARTS = { base: { fileId: BASE, sizeBytes: 100 }, patch: { fileId: PATCH, sizeBytes: 7 } }

/** Puts a file on one node. @returns the code of the refusal, or OK */
function put(state: NamespaceState, path: string, holder: string, file: Partial<PutFile>): string {
  const { uploadId } = state.run({ type: 'openUpload', holder, ttlMs: 1000 })
  const content: PutFile = { kind: 'file', fileId: CHANGED, sizeBytes: 100, policy: '4+2', ...file }
  const items = [{ place: place(path), content, attributes: ATTRIBUTES }]
  const [result] = state.run({ type: 'putPatched', uploadId, items, closes: true, copies: 3 }).items
  checkLedger(state)
  return 'code' in result! ? result.code : 'OK'
}

/** `/file` was on `a`, and was replaced by a version whose patch is on `b`. There are no past versions. */
function patched(): NamespaceState {
  const state = new NamespaceState()
  put(state, '/file', 'a', { fileId: BASE })
  expect(put(state, '/file', 'b', { parts: PARTS })).toBe('OK')
  return state
}

function remove(state: NamespaceState, path: string): void {
  state.run({ type: 'remove', place: place(path), recursive: false })
  checkLedger(state)
}

const policiesOf = (state: NamespaceState, id: Uint8Array) =>
  contentOf(state, id)?.policies.map(({ policy }) => policy)

test('patches: the parts stay as long as the patched file', () => {
  const state = patched()
  expect(policiesOf(state, BASE)).toEqual(['base:4+2'])
  expect(holdersOf(state, CHANGED)).toEqual(['a', 'b'])
  expect(copiesCount(state, CHANGED)).toBe(1)
  for (const lost of ['a', 'b']) {
    expect(copiesCount(state, CHANGED, (peerId) => peerId !== lost)).toBe(0)
    expect(isOnlyCopy(state, lost, CHANGED)).toBe(true)
  }
  remove(state, '/file')
  expect([...state.keys('c/'), ...state.keys('P/')]).toEqual([])
  expect(namespaceTotals(state)).toMatchObject({ contents: 0, sizeBytes: 0 })
})

test('patches: the parts follow the policies of all paths', () => {
  const state = patched()
  put(state, '/copy', 'c', { isKnown: true, policy: '5-copies' })
  expect(policiesOf(state, BASE)).toEqual(['base:4+2', 'base:5-copies'])
  remove(state, '/file')
  expect(policiesOf(state, BASE)).toEqual(['base:5-copies'])
  expect(policiesOf(state, PATCH)).toEqual(['patch:5-copies'])
})

test('patches: a patch has whole copies, and survives as many failures as its file', () => {
  const policies = ['2+1', '4+2', '10+4', '2-copies'].map((name) => [`patch:${name}`])
  expect(policies.map((each) => copiesWanted(each))).toEqual([3, 3, 5, 2])
  expect(policies.flatMap((each) => codeWanted(each) ?? [])).toEqual([])
})

test('patches: a node that has no bytes never becomes a holder', () => {
  const state = patched()
  put(state, '/base', 'c', { fileId: BASE, isKnown: true })
  put(state, '/again', 'c', { fileId: BASE, parts: { ...PARTS, base: PARTS.patch } })
  expect(holdersOf(state, BASE)).toEqual(['a'])
})

test('patches: a put fails if the content that it relies on is gone, or is patched itself', () => {
  const state = patched()
  const [other, gone] = [fileId('other'), { fileId: fileId('gone'), sizeBytes: 100 }]
  const ofPatched = { ...PARTS, base: { fileId: CHANGED, sizeBytes: 100 } }
  expect(put(state, '/x', 'c', { fileId: other, isKnown: true })).toBe('ABORTED')
  expect(put(state, '/x', 'c', { fileId: other, parts: { ...PARTS, base: gone } })).toBe('ABORTED')
  expect(put(state, '/x', 'c', { fileId: other, parts: ofPatched })).toBe('ABORTED')
})

test('patches: no file is merged after the upload with its chunks has ended', () => {
  const state = patched()
  const holders = [{ peerId: 'c', state: 'confirmed' as const }]
  const merge = { type: 'mergePatch' as const, fileId: CHANGED, holders, uploadId: 1 }
  expect(state.refusal(merge)).toBe('FAILED_PRECONDITION')
})

test('patches: a put of all bytes replaces the parts only if one of them is lost', () => {
  const state = patched()
  put(state, '/again', 'c', {})
  expect(holdersOf(state, CHANGED)).toEqual(['a', 'b'])
  const node = newNode({ peerId: 'b', incarnation: 1, name: '', zone: '', addrs: [] }, 0)
  state.rows.set(nodeKey('b'), [
    bytesOfKey(nodeKey('b')),
    encodeNode({ ...node, state: 'offline' }),
  ])
  put(state, '/known', 'c', { isKnown: true })
  expect(holdersOf(state, CHANGED)).toEqual(['a', 'b'])
  put(state, '/again', 'c', {})
  expect(holdersOf(state, CHANGED)).toEqual(['c'])
  expect(namespaceTotals(state)).toMatchObject({ contents: 1, sizeBytes: 100 })
})

test('patches: a merged file has holders of its own, and releases its parts', () => {
  const state = patched()
  for (const peerId of ['c', 'd']) {
    state.run({ type: 'mergePatch', fileId: CHANGED, holders: [{ peerId, state: 'confirmed' }] })
    checkLedger(state)
  }
  expect(holdersOf(state, CHANGED)).toEqual(['c'])
  expect([partsOf(state, CHANGED), contentOf(state, BASE)]).toEqual([undefined, undefined])
  expect(namespaceTotals(state)).toMatchObject({ contents: 1, sizeBytes: 100 })
})
