/** Users and tokens in the replicated state. */
import { expect, test } from 'vitest'
import {
  type Command,
  decodeResult,
  encodeCommand,
  handlerOf,
} from '../../src/metadata/commands/table.js'
import { apply } from '../../src/metadata/state-machine/apply.js'
import { decodeOutcome } from '../../src/metadata/state-machine/codec.js'
import type { StateValue } from '../../src/metadata/state-machine/state-value.js'
import { readToken, readTotals, readUser, rightsOfUser } from '../../src/metadata/users/records.js'
import { pastAccess } from '../../src/metadata/users/rights.js'
import { unneededTokens } from '../../src/metadata/workers/token-sweeper.js'
import { TIME_MS } from './machine-support.js'

/** A state without disk, to which single commands are applied. */
function emptyState() {
  const rows = new Map<string, StateValue>()
  const state = { get: (key: string) => rows.get(key) }
  let index = 0
  const execute = (command: Command, version?: number) => {
    const encoded = { ...encodeCommand(command), ...(version && { version }) }
    const proposal = { ...encoded, session: 0, seq: 0, lowest: 0 }
    index++
    const applied = apply(
      state,
      { index, term: 1, voters: ['a:1'], timeMs: TIME_MS, proposal },
      handlerOf,
    )
    for (const [key, { value }] of applied.writes) {
      if (value === undefined) rows.delete(key)
      else rows.set(key, value)
    }
    const outcome = decodeOutcome(applied.result)
    if (outcome.status === 'refused') return outcome.code
    return outcome.status === 'done' ? decodeResult(command.type, outcome.result) : outcome.status
  }
  return { state, execute, rows }
}

const password = {
  salt: new Uint8Array(16).fill(1),
  hash: new Uint8Array(32).fill(2),
  log2N: 15,
  r: 8,
  p: 1,
}
const secretHash = new Uint8Array(32).fill(3)

test('a user is created once, and updates keep unspecified fields', () => {
  const { state, execute } = emptyState()
  const add = { type: 'setUser', name: 'mira', isNew: true, paths: ['/photos'], password } as const
  expect(execute(add)).toEqual({})
  expect(execute(add)).toBe('ALREADY_EXISTS')
  expect(execute({ type: 'setUser', name: 'noor', isNew: false })).toBe('NOT_FOUND')
  expect(execute({ type: 'setUser', name: 'mira', isNew: false, role: 'reader' })).toEqual({})
  expect(readUser(state, 'mira')).toMatchObject({
    name: 'mira',
    role: 'reader',
    paths: ['/photos'],
    createdAtMs: TIME_MS,
    id: 1,
    passwordIndex: 1,
    password: { log2N: 15 },
  })
  execute({ type: 'setUser', name: 'mira', isNew: false, password })
  expect(readUser(state, 'mira')!.passwordIndex).toBeGreaterThan(1)
  expect(readTotals(state).users).toBe(1)
})

test('an admin can’t be restricted to a folder', () => {
  const { execute } = emptyState()
  const user = { type: 'setUser', name: 'mira', isNew: true, role: 'admin' } as const
  expect(execute({ ...user, paths: ['/photos'] })).toBe('INVALID_ARGUMENT')
  expect(execute(user)).toEqual({})
})

test.each([
  ['name', { name: 'Mira' }],
  ['reserved name', { name: 'owner' }],
  ['name of callers without a key', { name: 'anonymous' }],
  ['name that begins those of tokens', { name: 'token' }],
  ['relative path', { paths: ['photos'] }],
  ['path that is not normal', { paths: ['/photos/../secret'] }],
  ['cheap hash', { password: { ...password, log2N: 3 } }],
])('a %s is rejected', (_, wrong) => {
  const { execute } = emptyState()
  const command = { type: 'setUser', name: 'mira', isNew: true, ...wrong } as const
  expect(execute(command)).toBe('INVALID_ARGUMENT')
})

test("a removed user's token doesn’t carry over to a new user with the same name", () => {
  const { state, execute } = emptyState()
  const add = { type: 'setUser', name: 'mira', isNew: true } as const
  execute(add)
  const token = { id: 'abcdefgh', secretHash, user: 'mira', label: '', paths: ['/'], parent: '' }
  const create = { type: 'createToken', role: 'reader', ttlMs: 1000, ...token } as const
  expect(execute(create)).toEqual({ createdAtMs: TIME_MS, expiresAtMs: TIME_MS + 1000 })
  expect(execute({ ...create, id: 'childabc', parent: 'unknown1' })).toBe('NOT_FOUND')
  execute({ type: 'removeUser', name: 'mira' })
  execute(add)
  expect(readToken(state, 'abcdefgh')!.userId).not.toBe(readUser(state, 'mira')!.id)
  expect(execute({ type: 'removeTokens', ids: ['abcdefgh', 'unknown'] })).toEqual({})
  expect(readTotals(state)).toMatchObject({ users: 1, tokens: 0 })
})

test('expired tokens are removed, unless a later one needs them', () => {
  const token = (id: string, expiresAtMs: number, parent = '') => {
    const rights = { user: '', userId: 0, role: 'reader' as const, paths: ['/'] }
    return { id, parent, expiresAtMs, secretHash, label: '', createdAtMs: 0, ...rights }
  }
  const tokens = [
    token('forever', 0),
    token('old', 10),
    token('recent', 100),
    token('grandparent', 10),
    token('parent', 10, 'grandparent'),
    // Somebody has extended this link.
    token('child', 0, 'parent'),
    token('old-child', 10, 'parent'),
  ]
  expect(unneededTokens(tokens, 100)).toEqual(['old', 'old-child'])
})

const KID = {
  type: 'setUser',
  name: 'kid',
  isNew: true,
  paths: ['/kid', '/photos'],
  readOnlyPaths: ['/photos'],
} as const

/** Checks whether the user `kid` may read what was at a path just before the given command. */
function couldRead({ state }: ReturnType<typeof emptyState>, path: string, index: number) {
  const kid = { kind: 'user', id: 'kid', version: readUser(state, 'kid')!.id } as const
  return pastAccess(state, { ...kid, needs: 'read', skipsPathCheck: false })(path, index)
}

test('a permission from before feature level 4 shows the whole past until an admin hides it', () => {
  const drive = emptyState()
  const change = { type: 'setUser', name: 'kid', isNew: false } as const
  const seen = () => ['/kid', '/photos', '/more'].filter((path) => couldRead(drive, path, 1))
  drive.execute(KID, 3)
  drive.execute({ ...change, changes: [{ path: '/more', access: 'write' }] })
  expect(seen()).toEqual(['/kid', '/photos'])
  drive.execute({ ...change, hidePast: ['/kid'] })
  // A node that doesn't know yet that the level has risen must not undo that.
  drive.execute({ ...change, role: 'reader' }, 3)
  expect(seen()).toEqual(['/photos'])
  drive.execute({ ...change, paths: ['/'], readOnlyPaths: [] })
  expect(seen()).toEqual(['/photos'])
})

test('a rebuild from the history, which has no grants, keeps the past hidden', () => {
  const drive = emptyState()
  drive.execute(KID)
  for (const key of drive.rows.keys()) if (key.startsWith('h/')) drive.rows.delete(key)
  const seen = () => [1, 2].map((index) => couldRead(drive, '/kid', index))
  expect(seen()).toEqual([false, true])
  drive.execute({ type: 'bindGrants', holders: ['U/kid'] })
  expect(seen()).toEqual([false, true])
})

test('a folder stays read-only until a command says otherwise', () => {
  const { state, execute } = emptyState()
  const change = { type: 'setUser', name: 'kid', isNew: false } as const
  const rightsAfter = (command: Command) => {
    expect(execute(command)).toEqual({})
    return rightsOfUser(readUser(state, 'kid')!)
  }
  execute(KID)
  for (const fields of [{ password }, { role: 'reader' }, { role: 'writer' }] as const)
    expect(rightsAfter({ ...change, ...fields }).readOnlyPaths).toEqual(['/photos'])
  expect(rightsAfter({ ...change, paths: ['/photos', '/more'] })).toEqual({
    role: 'writer',
    paths: ['/photos', '/more'],
    readOnlyPaths: ['/photos'],
  })
  for (const [paths, expected] of [
    [['/'], { paths: ['/', '/photos'], readOnlyPaths: ['/photos'] }],
    [
      ['/more', '/photos/2024'],
      { paths: ['/more', '/photos/2024'], readOnlyPaths: ['/photos/2024'] },
    ],
  ] as const)
    expect(rightsAfter({ ...change, paths })).toMatchObject(expected)
  // The record would be too large for a sealed state.
  const long = ['a', 'b', 'c'].map((name) => `/${name.repeat(4000)}`)
  expect(execute({ ...change, paths: long, readOnlyPaths: long })).toBe('INVALID_ARGUMENT')
  expect(execute({ ...change, readOnlyPaths: ['/unknown'] })).toBe('INVALID_ARGUMENT')
  expect(execute({ ...change, role: 'admin', paths: ['/', '/photos'] })).toBe('INVALID_ARGUMENT')
  expect(rightsAfter({ ...change, readOnlyPaths: [] }).readOnlyPaths).toEqual([])
  expect(readUser(state, 'kid')!.role).toBe('writer')
})
