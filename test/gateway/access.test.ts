/** People and tokens: who they are, and when their rights end. */
import { expect, test } from 'vitest'
import { LoginLimits } from '../../src/gateway/access/login-limits.js'
import { hashPassword, newPassword, verifyPassword } from '../../src/gateway/access/passwords.js'
import { authorise, type Principal } from '../../src/gateway/access/principal.js'
import { checkMayGrant, newToken, Principals } from '../../src/gateway/access/principals.js'
import type { AccessToken, User } from '../../src/metadata/index.js'

const MIRA: User = {
  name: 'mira',
  id: 1,
  role: 'writer',
  paths: ['/photos', '/family/films'],
  passwordIndex: 1,
  passkeys: [],
  createdAtMs: 0,
}

/** Users and tokens that the test changes. */
function people() {
  const users = new Map([['mira', MIRA]])
  const tokens = new Map<string, AccessToken>()
  /** The links whose folders were removed. */
  const gone = new Set<string>()
  const listeners: (() => void)[] = []
  const ended: string[] = []
  let nowMs = 0
  const principals = new Principals({
    records: {
      user: (name) => users.get(name),
      token: (id) => tokens.get(id),
      isRevoked: ({ id }) => gone.has(id),
      onChange: (listener) => {
        listeners.push(listener)
        return () => {}
      },
    },
    clock: { now: () => nowMs },
  })
  principals.onEnded((all) => ended.push(...[...all].map(({ name }) => name)))
  const addToken = (rights: Partial<AccessToken>) => {
    const { id, secretHash, text } = newToken()
    const token = { id, secretHash, user: 'mira', userId: 1, label: '', role: 'admin' as const }
    tokens.set(id, {
      ...token,
      paths: ['/'],
      createdAtMs: 0,
      expiresAtMs: 0,
      parent: '',
      ...rights,
    })
    return text
  }
  const changed = () => {
    for (const listener of listeners) listener()
  }
  const wait = (ms: number) => {
    nowMs += ms
  }
  return { users, tokens, principals, ended, addToken, changed, wait, gone }
}

const may = (principal: Principal, verb: 'read' | 'write' | 'manage', ...paths: string[]) => {
  try {
    authorise(principal, { verb, paths })
    return true
  } catch (error) {
    expect(error).toMatchObject({ code: 'PERMISSION_DENIED' })
    return false
  }
}

test('a user can access only their own folders', () => {
  const { principals } = people()
  const mira = principals.ofUser('mira', 1)!
  expect(may(mira, 'write', '/photos', '/photos/a/b', '//photos//x/')).toBe(true)
  for (const path of ['/', '/photos2', '/family', '/family/films2', '/Photos']) {
    expect(may(mira, 'read', path), path).toBe(false)
  }
  expect(may(mira, 'read', '/photos', '/secret')).toBe(false)
  expect(may(mira, 'manage')).toBe(false)
  // The answer to a filtered call contains only the way to the own folders.
  expect(() => authorise(mira, { verb: 'read', paths: ['/family'], isScoped: true })).not.toThrow()
  expect(() => authorise(mira, { verb: 'read', paths: ['/x'], isScoped: true })).toThrow()
})

test('a token has at most the permissions of its user', () => {
  const { principals, addToken } = people()
  const all = principals.ofToken(addToken({}))!
  expect(may(all, 'write', '/photos')).toBe(true)
  expect(may(all, 'read', '/secret')).toBe(false)
  expect(may(all, 'manage', '/')).toBe(false)
  const narrow = principals.ofToken(addToken({ role: 'reader', paths: ['/photos/a', '/secret'] }))!
  expect(narrow.paths).toEqual(['/photos/a'])
  expect(may(narrow, 'read', '/photos/a/b')).toBe(true)
  expect(may(narrow, 'write', '/photos/a/b')).toBe(false)
  expect(() => checkMayGrant(narrow, { role: 'writer', paths: ['/photos/a'] })).toThrow()
  expect(() => checkMayGrant(narrow, { role: 'reader', paths: ['/photos'] })).toThrow()
})

test("an owner's token that is limited to one folder cannot manage anything, including other tokens", () => {
  const { principals, addToken } = people()
  const folder = principals.ofToken(addToken({ user: '', userId: 0, paths: ['/photos'] }))!
  expect(may(folder, 'write', '/photos/a')).toBe(true)
  expect(may(folder, 'write', '/secret')).toBe(false)
  expect(folder.verbs.has('manage')).toBe(false)
  const all = principals.ofToken(addToken({ user: '', userId: 0 }))!
  expect(may(all, 'manage', '/')).toBe(true)
})

test('tokens and links count against the share of the user who created them', () => {
  const { principals, addToken } = people()
  const mira = { name: 'user mira' }
  expect(principals.ofToken(addToken({}))!.party).toEqual(mira)
  const guests = principals.ofLink(addToken({ share: 'view' }), () => true)!
  expect(guests.party).toEqual({
    name: `guests of ${mira.name}`,
    member: guests.name,
    isVisitor: true,
  })
  const ofOwner = (parent: string) => principals.ofToken(addToken({ user: '', userId: 0, parent }))!
  const first = ofOwner('')
  expect(ofOwner(ofOwner(first.token!).token!).party).toEqual(first.party)
  expect(ofOwner('').party).not.toEqual(first.party)
})

test("guests can add files only while the link's owner can", () => {
  const { principals, users, addToken } = people()
  const text = addToken({ role: 'writer', paths: ['/photos'], share: 'drop' })
  const guests = principals.ofLink(text, () => true)!
  expect(guests.verbs.has('drop')).toBe(true)
  users.set('mira', { ...MIRA, role: 'reader' })
  expect(principals.ofLink(text, () => true)).toBeUndefined()
})

test('a token stops working when it expires, is removed, or its username is reassigned', () => {
  const { principals, users, tokens, addToken, wait, changed, ended } = people()
  const text = addToken({ expiresAtMs: 1000 })
  expect(principals.ofToken(text)).toMatchObject({ expiresAtMs: 1000 })
  expect(
    principals.ofToken(`${text.slice(0, -1)}${text.endsWith('A') ? 'B' : 'A'}`),
  ).toBeUndefined()
  wait(1000)
  expect(principals.ofToken(text)).toBeUndefined()
  const other = addToken({})
  expect(principals.ofToken(other)).toBeDefined()
  users.set('mira', { ...MIRA, id: 2 })
  expect(principals.ofToken(other)).toBeUndefined()
  changed()
  expect(ended.filter((name) => name.startsWith('mira (token'))).toHaveLength(2)
  users.set('mira', MIRA)
  tokens.clear()
  expect(principals.ofToken(other)).toBeUndefined()
})

test('a token is revoked with the token that created it', () => {
  const { principals, tokens, addToken, changed, ended } = people()
  const idOf = (text: string) => text.split('_')[1]!
  const parent = idOf(addToken({}))
  const child = addToken({ parent })
  const grandchild = addToken({ parent: idOf(child) })
  for (const text of [child, grandchild]) expect(principals.ofToken(text)).toBeDefined()
  tokens.delete(parent)
  changed()
  expect(ended).toHaveLength(2)
  for (const text of [child, grandchild]) expect(principals.ofToken(text)).toBeUndefined()
})

test('a long chain of tokens, each created by the previous one, works and can be revoked', () => {
  const { principals, tokens, addToken, changed, ended } = people()
  const idOf = (text: string) => text.split('_')[1]!
  const first = addToken({})
  let last = first
  for (let i = 0; i < 20_000; i++) last = addToken({ parent: idOf(last) })
  expect(principals.ofToken(last)).toBeDefined()
  tokens.delete(idOf(first))
  changed()
  expect(ended).toHaveLength(1)
})

test('a password change revokes sessions, and losing permissions aborts calls', () => {
  const { principals, users, changed, ended } = people()
  const before = principals.ofUser('mira', 1)
  changed()
  expect(ended).toEqual([])
  expect(principals.ofUser('mira', 1)).toBe(before)
  users.set('mira', { ...MIRA, passwordIndex: 7 })
  changed()
  expect(ended).toEqual(['mira'])
  expect(principals.ofUser('mira', 1)).toBeUndefined()
  expect(principals.ofUser('mira', 7)).toBeDefined()
  users.delete('mira')
  changed()
  expect(ended).toEqual(['mira', 'mira'])
})

test('only the correct password matches, in any Unicode normalization form', async () => {
  const hash = await hashPassword('Zoë’s garden')
  expect(await verifyPassword('Zoe\u0308’s garden', hash)).toBe(true)
  expect(await verifyPassword('zoë’s garden', hash)).toBe(false)
  expect(await verifyPassword('Zoë’s garden', undefined)).toBe(false)
  expect(() => hashPassword('short')).toThrow(/8 to 256/)
  expect(newPassword()).toMatch(/^([a-z]+-){4}[a-z]+$/)
  expect(newPassword()).not.toBe(newPassword())
})

test('1,000 failed logins don’t lock out a user, and each address can fail only a few times', () => {
  let nowMs = 0
  const limits = new LoginLimits({ monotonicMs: () => nowMs })
  limits.attempt('mira', '192.168.1.5').succeeded()
  let tried = 0
  for (let i = 0; i < 1000; i++) {
    try {
      limits.attempt('mira', `2001:db8:0:${i % 50}::${i.toString(16)}`)
      tried++
    } catch (error) {
      expect(error).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    }
  }
  expect(tried).toBe(10)
  limits.attempt('mira', '::ffff:192.168.1.5').succeeded()
  expect(() => limits.attempt('mira', '192.168.1.6')).toThrow()
  // Other people can still log in.
  limits.attempt('noor', '192.168.1.6').succeeded()
  nowMs += 60_000
  limits.attempt('mira', '192.168.1.6').succeeded()
})

test('links and tokens are not interchangeable, and neither works with surrounding text', () => {
  const { principals, addToken } = people()
  const [token, link] = [addToken({}), addToken({ share: 'view' })]
  expect(principals.ofToken(link)).toBeUndefined()
  expect(principals.ofLink(token, () => true)).toBeUndefined()
  for (const text of [`x${token}`, `${token}x`, ''])
    expect(principals.ofToken(text)).toBeUndefined()
  expect(principals.ofLink('', () => true)).toBeUndefined()
})

test('a guest gets nothing before entering the password, or after the folder is removed', () => {
  const { principals, addToken, changed, ended, gone } = people()
  const text = addToken({ share: 'view', paths: ['/photos'] })
  const rightsOf = (isOpen: boolean) => {
    const guest = principals.ofLink(text, () => isOpen)
    return guest && [...guest.verbs, ...guest.paths]
  }
  expect(rightsOf(false)).toEqual(['probe', 'guest'])
  expect(rightsOf(true)).toEqual(['probe', 'guest', 'view', '/photos'])
  changed()
  expect(ended).toEqual([])
  gone.add(text.split('_')[1]!)
  changed()
  expect([rightsOf(true), ended.length]).toEqual([undefined, 2])
})

test("a reader's links can be viewed, and their tokens cannot change anything", () => {
  const { principals, users, addToken } = people()
  expect(principals.ofToken(addToken({}))!.verbs.has('self')).toBe(true)
  users.set('mira', { ...MIRA, role: 'reader' })
  expect(principals.ofLink(addToken({ share: 'view' }), () => true)).toBeDefined()
  const reader = principals.ofToken(addToken({}))!
  expect([...reader.verbs]).toEqual(['probe', 'read'])
  expect(reader.expiresAtMs).toBeUndefined()
})

test('users can delegate only the permissions that they have', () => {
  const mira = people().principals.ofUser('mira', 1)!
  expect(() => checkMayGrant(mira, { role: 'writer', paths: ['/photos/a'] })).not.toThrow()
  expect(() => checkMayGrant(mira, { role: 'reader', paths: ['/photos', '/secret'] })).toThrow()
  expect(() => checkMayGrant(mira, { role: 'admin', paths: ['/photos/a'] })).toThrow()
})

test("a session's calls are aborted when it ends or its user loses permissions", () => {
  const { principals, users, addToken, changed, ended } = people()
  let isOpen = true
  const session = { id: 's', user: 'mira', isOpen: () => isOpen }
  const before = principals.ofSession(session)!
  expect([before.user, may(before, 'read', '/secret')]).toEqual(['mira', false])
  users.set('mira', { ...MIRA, passwordIndex: 7 })
  changed()
  expect(principals.ofSession(session)).toBe(before)
  expect([before.credential?.version, ended]).toEqual([7, []])
  users.set('mira', { ...MIRA, role: 'reader' })
  expect(may(principals.ofSession(session)!, 'write', '/photos')).toBe(false)
  expect(ended).toEqual(['mira'])
  isOpen = false
  changed()
  changed()
  expect(ended).toEqual(['mira', 'mira'])
  expect(principals.ofSession({ ...session, user: 'nobody' })).toBeUndefined()
  expect(principals.ofUser('nobody', 1)).toBeUndefined()

  principals.ofSession({ id: 'o', user: undefined, isOpen: () => true })
  principals.ofToken(addToken({}))
  principals.endLogins()
  expect(ended).toEqual(['mira', 'mira', 'browser'])
})

test('removing a user revokes their tokens and links, and removing a token revokes it', () => {
  const { principals, users, tokens, addToken, changed, ended } = people()
  const [token, link, removed] = [addToken({}), addToken({ share: 'view' }), addToken({})]
  const all = () => [
    principals.ofToken(removed),
    principals.ofToken(token),
    principals.ofLink(link, () => true),
  ]
  expect(all()).not.toContain(undefined)
  tokens.delete(removed.split('_')[1]!)
  users.clear()
  changed()
  expect([all(), ended.length]).toEqual([[undefined, undefined, undefined], 3])
})
