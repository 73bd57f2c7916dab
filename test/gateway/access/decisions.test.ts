/** What each kind of principal may do, also while its node has no quorum. */
import { expect, test } from 'vitest'
import type { DpsError } from '../../../src/base/index.js'
import {
  type Action,
  ANONYMOUS_READER,
  ANONYMOUS_WRITER,
  authorise,
  BROWSER,
  callerOf,
  IPFS_READER,
  isAnonymous,
  NOBODY,
  OWNER,
  type Principal,
  principalOfKey,
  ROLE_VERBS,
  roleOf,
  STRANGER,
  type Verb,
} from '../../../src/gateway/access/principal.js'
import { StaleReads } from '../../../src/gateway/access/stale-reads.js'
import { outcomeOf } from './http-calls.js'

const VERBS = 'probe read write self local manage login guest view drop'.split(' ') as Verb[]
const credential = { kind: 'token', id: 'a', version: 0 } as const
const KEY = principalOfKey({ name: 'key', credential }, { role: 'writer', paths: ['/a'] })
const decide = (principal: Principal, action: Action) =>
  outcomeOf(() => authorise(principal, action))

test.each<[what: string, principal: Principal, verbs: string, refusal: string]>([
  ['the owner', OWNER, VERBS.join(' '), ''],
  ['a browser', BROWSER, 'probe read write self manage', 'PERMISSION_DENIED'],
  ['a key', KEY, 'probe read write', 'PERMISSION_DENIED'],
  ['an anonymous reader', ANONYMOUS_READER, 'probe', 'PERMISSION_DENIED'],
  ['nobody', NOBODY, 'probe', 'UNAUTHENTICATED'],
  ['a stranger', STRANGER, 'probe', 'UNAUTHENTICATED'],
  ['a program of IPFS', IPFS_READER, 'probe', 'UNAUTHENTICATED'],
])('the verbs of %s', (_, principal, verbs, refusal) => {
  expect(VERBS.map((verb) => decide(principal, { verb, paths: ['/a'] }))).toEqual(
    VERBS.map((verb) => (verbs.split(' ').includes(verb) ? 'allowed' : refusal)),
  )
})

test('a public bucket grants paths, but no verbs', () => {
  const outcomes = (['read', 'write'] as const).map((verb) =>
    decide(ANONYMOUS_READER, { verb, paths: ['/a'], isPublic: true }),
  )
  expect(outcomes).toEqual(['allowed', 'PERMISSION_DENIED'])
  expect([ANONYMOUS_READER, ANONYMOUS_WRITER, KEY].map(isAnonymous)).toEqual([true, true, false])
})

test('a commit checks the permission that its call required', () => {
  const verbs = ['read', 'self', 'view', 'write', 'drop', 'manage'] as const
  expect(verbs.map((verb) => callerOf(KEY, { verb, paths: [] }))).toEqual(
    ['read', 'read', 'read', 'write', 'write', 'manage'].map((needs) => ({
      ...credential,
      needs,
      skipsPathCheck: false,
    })),
  )
  expect(callerOf(OWNER, { verb: 'write', paths: [] })).toBeUndefined()
})

test('the verbs of a role map back to that role', () => {
  for (const [role, verbs] of Object.entries(ROLE_VERBS)) expect(roleOf({ verbs })).toBe(role)
})

test('without a quorum, first guests and then users must wait for it, but never the owner', async () => {
  const contact = { ageMs: 0, currentAtMs: 0, confirm: async () => contact.ageMs === 0 }
  const reads = new StaleReads(contact, { usersMs: 100, guestsMs: 10 })
  await reads.confirm()
  const overdueAt = (ageMs: number) => {
    contact.ageMs = ageMs
    const all = [OWNER, BROWSER, NOBODY, ANONYMOUS_READER, KEY]
    return all.filter((one) => reads.isOverdue(one)).map(({ name }) => name)
  }
  expect([9, 10, 99, 100].map(overdueAt)).toEqual([
    [],
    ['anonymous'],
    ['anonymous'],
    ['anonymous', 'key'],
  ])
  await expect(reads.confirm()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
})

test('a read-only key cannot write', () => {
  const { verbs } = principalOfKey({ name: 'key' }, { role: 'reader', paths: ['/a'] })
  expect([...verbs]).toEqual(['probe', 'read'])
  expect(KEY.verbs).toContain('write')
})

test('a caller who may not reference local files is told to upload them', () => {
  const reasonFor = (verb: Verb) => {
    try {
      return authorise(KEY, { verb, paths: [] })
    } catch (error) {
      return (error as DpsError).reason
    }
  }
  expect([reasonFor('local'), reasonFor('manage')]).toEqual(['NEEDS_UPLOAD', undefined])
})
