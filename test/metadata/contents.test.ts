/** The ledger of contents: policies of files with equal bytes. */
import { describe, expect, test } from 'vitest'
import { contentOf, PlacementChanges, statEntry } from '../../src/metadata/index.js'
import { ATTRIBUTES, fileId, NamespaceState, place } from './namespace-support.js'

const HOLDER = '12D3KooWholder'

function put(state: NamespaceState, path: string, policy: string): void {
  const { transactionId } = state.run({ type: 'openTransaction', holder: HOLDER, ttlMs: 1000 })
  const content = { kind: 'file' as const, fileId: fileId('same'), sizeBytes: 4, policy }
  const items = [{ place: place(path), content, attributes: ATTRIBUTES }]
  state.run({ type: 'put', transactionId, items, closes: true })
}

const remove = (state: NamespaceState, path: string) =>
  state.run({ type: 'remove', place: place(path), recursive: false })
const policyAt = (state: NamespaceState, path: string) => statEntry(state, place(path)).policy
const policies = (state: NamespaceState) =>
  contentOf(state, fileId('same'))?.policies.map(
    ({ policy, references }) => `${policy} ${references}`,
  )

describe('contents: policies of identical content', () => {
  test('each name keeps its own policy, regardless of later puts', () => {
    const state = new NamespaceState()
    put(state, '/secret', 'default')
    put(state, '/open', 'public')
    put(state, '/also', 'public')
    expect(policyAt(state, '/secret')).toBe('default')
    expect(policyAt(state, '/open')).toBe('public')
    expect(policies(state)).toEqual(['default 1', 'public 2'])
    state.run({ type: 'rename', from: place('/open'), to: place('/moved'), into: false })
    expect(policyAt(state, '/moved')).toBe('public')
    put(state, '/also', 'default')
    expect(policies(state)).toEqual(['default 2', 'public 1'])
    for (const path of ['/secret', '/also', '/moved']) remove(state, path)
    expect(policies(state)).toBeUndefined()
  })

  test('holders are notified only when the policies change', () => {
    const state = new NamespaceState()
    put(state, '/a', 'public')
    const isTold = () => {
      const changes = new PlacementChanges(HOLDER)
      changes.add(state.written, state)
      return !changes.isEmpty
    }
    put(state, '/secret', 'default')
    put(state, '/secret2', 'default')
    remove(state, '/secret2')
    expect(isTold()).toBe(false)
    remove(state, '/secret')
    expect(isTold()).toBe(true)
  })
})
