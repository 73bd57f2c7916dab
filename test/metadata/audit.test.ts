/** The audit log in the replicated state: what commands record, and what can displace it. */
import { expect, test } from 'vitest'
import { AUDIT_RECORDS } from '../../src/metadata/audit/index.js'
import {
  GUARDED_ENTRIES_MAX,
  GUARDED_MS,
  ROUTINE_ENTRIES_MAX,
} from '../../src/metadata/audit/journal.js'
import { type Command, encodeCommand, handlerOf } from '../../src/metadata/commands/table.js'
import { apply } from '../../src/metadata/state-machine/apply.js'
import {
  decodeEntry,
  decodeOutcome,
  decodeProposal,
  encodeEntry,
  encodeProposal,
} from '../../src/metadata/state-machine/codec.js'
import {
  NO_ACTOR,
  PREFIX,
  type Proposer,
  type StateValue,
} from '../../src/metadata/state-machine/index.js'
import { readUser } from '../../src/metadata/users/index.js'
import { TIME_MS } from './machine-support.js'

const NO_SESSION = { session: 0, seq: 0, lowest: 0 }

function by(account: string, peerId = 'a'): Proposer {
  return { ...NO_ACTOR, who: account, account, peerId }
}

function emptyState() {
  const rows = new Map<string, StateValue>()
  const state = { get: (key: string) => rows.get(key) }
  let index = 0
  const execute = (command: Command, proposer: Proposer | undefined, timeMs = TIME_MS) => {
    const proposal = { ...encodeCommand(command), ...NO_SESSION, proposer }
    const logged = { index: ++index, term: 1, voters: ['a:1'], timeMs, proposal }
    const { writes, result } = apply(state, logged, handlerOf)
    for (const [key, { value }] of writes) {
      if (value === undefined) rows.delete(key)
      else rows.set(key, value)
    }
    const outcome = decodeOutcome(result)
    return outcome.status === 'refused' ? outcome.code : outcome.status
  }
  const entries = () =>
    [...rows]
      .filter(([key]) => key.startsWith(PREFIX.audit))
      .map(([, value]) => value.record(AUDIT_RECORDS))
      .sort((a, b) => a.index - b.index)
  return { state, execute, entries }
}

function token(id: string, role: 'writer' | 'admin' = 'writer'): Command {
  const secretHash = new Uint8Array(32)
  return {
    type: 'createToken',
    id,
    secretHash,
    user: '',
    label: '',
    role,
    paths: ['/'],
    ttlMs: 0,
    parent: '',
  }
}

test('a command gets an entry even without a proposer, unless it is rejected or changes nothing', () => {
  const { execute, entries } = emptyState()
  const add: Command = { type: 'setUser', name: 'friend', isNew: true, role: 'admin' }
  expect(execute(add, undefined)).toBe('done')
  expect(execute(add, by('owner'))).toBe('ALREADY_EXISTS')
  expect(execute({ type: 'removeTokens', ids: ['unknown0'] }, by('owner'))).toBe('done')
  expect(entries()).toMatchObject([
    { action: 'addUser', subject: 'friend: admin', timeMs: TIME_MS },
  ])
})

test('routine changes evict only routine entries from the same account and node', () => {
  const { execute, entries } = emptyState()
  execute(token('ofnoor00'), by('noor'))
  execute(token('elsewhere'), by('mira', 'b'))
  execute(token('backdoor', 'admin'), by('mira'))
  execute(token('displaced'), by('mira'))
  for (let i = 0; i < ROUTINE_ENTRIES_MAX; i++) execute(token(`flooding${i}`), by('mira'))
  const ids = entries().map(({ subject }) => subject.split(':')[0])
  expect(ids).toHaveLength(3 + ROUTINE_ENTRIES_MAX)
  expect(ids.slice(0, 4)).toEqual(['ofnoor00', 'elsewhere', 'backdoor', 'flooding0'])
})

test('an admin is rejected before a flood evicts a recent entry, and other admins can continue', {
  tags: 'slow',
}, () => {
  const { state, execute, entries } = emptyState()
  execute({ type: 'setUser', name: 'friend', isNew: true, role: 'admin' }, by('thief'))
  const demote: Command = { type: 'setUser', name: 'friend', isNew: false, role: 'reader' }
  for (let i = 1; i < GUARDED_ENTRIES_MAX; i++) execute(demote, by('thief'))
  expect(execute({ ...demote, role: 'admin' }, by('thief'))).toBe('RESOURCE_EXHAUSTED')
  expect(readUser(state, 'friend')!.role).toBe('reader')
  expect(execute(demote, by('thief'), TIME_MS + GUARDED_MS)).toBe('done')
  expect(execute(demote, by('owner'))).toBe('done')
  expect(entries()).toHaveLength(GUARDED_ENTRIES_MAX + 1)
})

test('a proposal carries its proposer, whose names are limited in length', () => {
  const proposer = { peerId: 'p', who: 'w', account: 'a', from: 'f', callId: 'c' }
  const proposal = { ...NO_SESSION, tag: 141, version: 1, body: Uint8Array.of(7), proposer }
  expect(decodeEntry(encodeEntry(1, proposal)).proposal).toEqual(proposal)
  const long = encodeProposal({ ...proposal, proposer: { ...proposer, who: 'w'.repeat(257) } })
  expect(() => decodeProposal(long)).toThrow(expect.objectContaining({ code: 'INVALID_ARGUMENT' }))
})
