/** The `user.*` attributes of entries. */

import { expect, test } from 'vitest'
import { statEntry, withUserAttribute } from '../../src/metadata/index.js'
import { USER_ATTRIBUTES_MAX } from '../../src/metadata/namespace/limits.js'
import type { Attributes } from '../../src/wire/state/types.js'
import { ATTRIBUTES, fileId, NamespaceState, place } from './namespace-support.js'

const value = new Uint8Array([7])
const set = (path: string, name: string, options = {}) => ({
  type: 'setUserAttribute' as const,
  place: place(path),
  name,
  value,
  ...options,
})

function put(state: NamespaceState, path: string, text: string) {
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
  const content = { kind: 'file' as const, fileId: fileId(text), sizeBytes: 1, policy: 'default' }
  const items = [{ place: place(path), content, attributes: ATTRIBUTES }]
  state.run({ type: 'put', transactionId, items, closes: true, by: 'me' })
}

const userOf = (state: NamespaceState, path: string) => [
  ...(statEntry(state, place(path)).attributes.user ?? []),
]

test('user attributes: are preserved when a file is rewritten or renamed, or its mode changes', () => {
  const state = new NamespaceState()
  put(state, '/a', 'a')
  state.run(set('/a', 'user.x'))
  put(state, '/a', 'b')
  state.run({ type: 'setAttributes', place: place('/a'), mode: 0o600 })
  state.run({ type: 'rename', from: place('/a'), to: place('/b'), into: false, by: 'me' })
  expect(userOf(state, '/b')).toEqual([['user.x', value]])
  state.run({ ...set('/b', 'user.x'), value: undefined } as never)
  expect(userOf(state, '/b')).toEqual([])
})

test('user attributes: folders have them too, and keep their entries', () => {
  const state = new NamespaceState()
  state.run({ type: 'mkdir', place: place('/d'), attributes: ATTRIBUTES, parents: false })
  state.run(set('/d', 'user.x'))
  state.run(set('/', 'user.root'))
  put(state, '/d/a', 'a')
  expect(userOf(state, '/d')).toEqual([['user.x', value]])
  expect(userOf(state, '/')).toEqual([['user.root', value]])
  expect(statEntry(state, place('/d')).entries).toBe(1)
})

test('user attributes: names, sizes and conditions are checked', () => {
  const state = new NamespaceState()
  put(state, '/a', 'a')
  expect(state.refusal(set('/a', 'trusted.x'))).toBe('INVALID_ARGUMENT')
  expect(state.refusal(set('/b', 'user.x'))).toBe('NOT_FOUND')
  expect(state.refusal(set('/a', 'user.x', { exists: true }))).toBe('FAILED_PRECONDITION')
  state.run(set('/a', 'user.x', { exists: false }))
  expect(state.refusal(set('/a', 'user.x', { exists: false }))).toBe('ALREADY_EXISTS')
  const large = { value: new Uint8Array(4090) }
  expect(state.refusal(set('/a', 'user.y', large))).toBe('RESOURCE_EXHAUSTED')
})

test('user attributes: the number per entry is limited', () => {
  const add = (attributes: Attributes, at: number) =>
    withUserAttribute(attributes, { name: `user.${at}`, value: new Uint8Array(0) }, '/a')
  let attributes: Attributes = { mode: 0, uid: 0, gid: 0, mtimeNs: 0n }
  for (let at = 0; at < USER_ATTRIBUTES_MAX; at++) attributes = add(attributes, at)
  expect(() => add(attributes, USER_ATTRIBUTES_MAX)).toThrow('more than 256 attributes')
})
