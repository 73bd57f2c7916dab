import { createHash } from 'node:crypto'
import { beforeEach, describe, expect, test } from 'vitest'
import { decodeResult } from '../../src/metadata/commands/table.js'
import {
  type Command,
  listNodes,
  type MetadataMachine,
  readCluster,
  readNode,
} from '../../src/metadata/index.js'
import { listInvitations } from '../../src/metadata/members/records.js'
import { decodeOutcome } from '../../src/metadata/state-machine/codec.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { entryOf, machineOn, TIME_MS } from './machine-support.js'

const HASH = new Uint8Array(createHash('sha256').update('secret').digest())
const OTHER = new Uint8Array(createHash('sha256').update('other').digest())

const FOUND: Command = {
  type: 'foundCluster',
  clusterId: 'c1',
  mode: 'hybrid',
  peerId: 'p1',
  incarnation: 1,
  name: 'one',
  zone: 'z1',
  addrs: ['/ip4/10.0.0.1/tcp/4101'],
}
const INVITE: Command = {
  type: 'createInvitation',
  id: 'i1',
  secretHash: HASH,
  ttlMs: 60_000,
  usesMax: 1,
  createdBy: 'p1',
}

const admit = (peerId: string, extra: Partial<Command> = {}) =>
  ({
    type: 'admitNode',
    invitationId: 'i1',
    secretHash: HASH,
    peerId,
    name: '',
    zone: '',
    addrs: [],
    ...extra,
  }) as Extract<Command, { type: 'admitNode' }>

let machine: MetadataMachine
let index: number

beforeEach(async () => {
  machine = machineOn(new MemoryStateStore())
  await machine.open(0)
  index = 0
})

/** The result of the command, or the code of its error. */
async function run<C extends Command>(command: C, timeMs = TIME_MS): Promise<unknown> {
  index++
  const [bytes] = await machine.apply([entryOf(index, command, undefined, { timeMs })])
  const outcome = decodeOutcome(bytes!)
  if (outcome.status === 'done') return decodeResult(command.type, outcome.result)
  return outcome.status === 'refused' ? outcome.code : outcome.status
}

test('founding: works once, and can be repeated only for the same cluster', async () => {
  expect(await run(INVITE)).toBe('FAILED_PRECONDITION')
  expect(await run(FOUND)).toEqual({})
  expect(await run(FOUND)).toEqual({})
  expect(await run({ ...FOUND, clusterId: 'c2' })).toBe('FAILED_PRECONDITION')
  expect(readCluster(machine)).toMatchObject({
    clusterId: 'c1',
    mode: 'hybrid',
    nextIncarnation: 2,
  })
  expect(await listNodes(machine)).toMatchObject([
    { peerId: 'p1', incarnation: 1, name: 'one', state: 'online', joinedAtMs: TIME_MS },
  ])
})

describe('invitations', () => {
  beforeEach(async () => {
    await run(FOUND)
    expect(await run(INVITE)).toEqual({ expiresAtMs: TIME_MS + 60_000 })
  })

  test('invitations: the right secret admits one node, with a new incarnation', async () => {
    expect(await run(admit('p2'))).toEqual({ incarnation: 2 })
    expect(readNode(machine, 'p2')).toMatchObject({
      incarnation: 2,
      leaving: false,
      draining: false,
      kind: 'full-time',
      capacityBytes: 0,
      isNameSet: false,
      isZoneSet: false,
      macs: [],
      wantedRole: 'auto',
    })
  })

  test('invitations: wrong, unknown, expired and used secrets are rejected', async () => {
    expect(await run(admit('p2', { secretHash: OTHER }))).toBe('PERMISSION_DENIED')
    expect(await run(admit('p2', { invitationId: 'i9' }))).toBe('PERMISSION_DENIED')
    expect(await run(admit('p2'), TIME_MS + 60_000)).toBe('PERMISSION_DENIED')
    await run({ ...INVITE, id: 'i2' })
    expect(await run(admit('p2', { invitationId: 'i2' }))).toMatchObject({ incarnation: 2 })
    expect(await run(admit('p3', { invitationId: 'i2' }))).toBe('PERMISSION_DENIED')
    expect((await listNodes(machine)).map(({ peerId }) => peerId)).toEqual(['p1', 'p2'])
  })

  test("invitations: expire by log time, not by the leader's clock", async () => {
    await run(FOUND, TIME_MS + 61_000)
    expect(await run(admit('p2'), TIME_MS)).toBe('PERMISSION_DENIED')
  })

  test('invitations: a node may use its invitation again, with a new incarnation', async () => {
    expect(await run(admit('p2'))).toEqual({ incarnation: 2 })
    expect(await run(admit('p2'))).toEqual({ incarnation: 3 })
    expect(await run({ type: 'retireNode', peerId: 'p2', incarnation: 2 })).toBe('NOT_FOUND')
  })

  test("invitations: a removed node can't use its invitation again", async () => {
    await run({ ...INVITE, id: 'i2', usesMax: 2 })
    const again = admit('p2', { invitationId: 'i2' })
    const member = { peerId: 'p2', incarnation: 2 }
    expect(await run(again)).toEqual({ incarnation: 2 })
    await run({ type: 'retireNode', ...member })
    expect(await run(again), 'a second use').toEqual({ incarnation: 3 })
    await run({ type: 'retireNode', ...member, incarnation: 3 })
    expect(await run(again)).toBe('PERMISSION_DENIED')
    await run({ type: 'forgetNode', ...member, incarnation: 3 })
    expect(await run(again)).toBe('PERMISSION_DENIED')
  })

  test('invitations: the use limit counts peers', async () => {
    await run({ ...INVITE, id: 'i3', usesMax: 2 })
    for (const peer of ['p2', 'p3', 'p2']) {
      expect(await run(admit(peer, { invitationId: 'i3' }))).toHaveProperty('incarnation')
    }
    expect(await run(admit('p4', { invitationId: 'i3' }))).toBe('PERMISSION_DENIED')
  })

  test('invitations: an id can be used only once', async () => {
    expect(await run(INVITE)).toBe('ALREADY_EXISTS')
  })

  test('invitations: only expired ones are deleted', async () => {
    await run({ ...INVITE, id: 'i2', ttlMs: 120_000 })
    await run({ type: 'pruneInvitations', ids: ['i1', 'i2', 'i9'] }, TIME_MS + 60_000)
    expect((await listInvitations(machine)).map(({ id }) => id)).toEqual(['i2'])
  })

  test('invitations: the state contains only the hash of the secret', async () => {
    const [invitation] = await listInvitations(machine)
    expect(Buffer.from(invitation!.secretHash)).toEqual(Buffer.from(HASH))
  })
})

describe('members', () => {
  const member = { peerId: 'p1', incarnation: 1 }
  beforeEach(async () => {
    await run(FOUND)
  })

  test('members: record their addresses, name and zone', async () => {
    const told = { name: 'uno', zone: 'z2', addrs: ['/ip4/10.0.0.9/tcp/1'] }
    await run({ type: 'describeNode', ...member, ...told })
    expect(readNode(machine, 'p1')).toMatchObject(told)
  })

  test('members: only state changes are recorded, with the log time', async () => {
    await run({ type: 'observeNode', ...member, state: 'offline' }, TIME_MS + 5)
    await run({ type: 'observeNode', ...member, state: 'offline' }, TIME_MS + 9)
    expect(readNode(machine, 'p1')).toMatchObject({ state: 'offline', stateSinceMs: TIME_MS + 5 })
  })

  test('members: a joining node can be abandoned until the leader hears from it', async () => {
    await run(INVITE)
    await run(admit('p2'))
    const newcomer = { peerId: 'p2', incarnation: 2 }
    await run({ type: 'awaitNode', ...newcomer }, TIME_MS + 5)
    expect(readNode(machine, 'p2')).toMatchObject({ state: 'joining', stateSinceMs: TIME_MS + 5 })
    await run({ type: 'observeNode', ...newcomer, state: 'online' }, TIME_MS + 9)
    // These commands come from a former leader and arrive too late.
    await run({ type: 'awaitNode', ...newcomer }, TIME_MS + 10)
    await run({ type: 'giveUpNode', ...newcomer }, TIME_MS + 11)
    expect(readNode(machine, 'p2')).toMatchObject({ state: 'online', leaving: false })
    await run(admit('p2'))
    const again = { peerId: 'p2', incarnation: 3 }
    await run({ type: 'awaitNode', ...again })
    await run({ type: 'giveUpNode', ...again })
    expect(readNode(machine, 'p2')).toMatchObject({ state: 'joining', leaving: true })
  })

  test('members: a drained member stays a member, and drained, until a command says otherwise', async () => {
    await run({ type: 'drainNode', ...member, draining: true })
    await run({ type: 'observeNode', ...member, state: 'offline' })
    expect(readNode(machine, 'p1')).toMatchObject({ draining: true, leaving: false })
    await run({ type: 'drainNode', ...member, draining: false })
    expect(readNode(machine, 'p1')?.draining).toBe(false)
    const unknown = { peerId: 'p9', incarnation: 1 }
    expect(await run({ type: 'drainNode', ...unknown, draining: true })).toBe('NOT_FOUND')
  })

  test('members: a name set by a command stays until the command sets an empty one', async () => {
    const described = { type: 'describeNode' as const, ...member, zone: 'z1', addrs: [] }
    await run({ type: 'setNode', ...member, name: 'attic', kind: 'witness', capacityBytes: 5 })
    await run({ ...described, name: 'own' })
    const changed = { name: 'attic', zone: 'z1', kind: 'witness', capacityBytes: 5 }
    expect(readNode(machine, 'p1')).toMatchObject(changed)
    await run({ type: 'setNode', ...member, name: '' })
    await run({ ...described, name: 'own' })
    expect(readNode(machine, 'p1')).toMatchObject({ ...changed, name: 'own' })
  })

  test('members: only a leaving member can be deleted; promote or demote cancels its departure', async () => {
    expect(await run({ type: 'forgetNode', ...member })).toBe('FAILED_PRECONDITION')
    await run({ type: 'retireNode', ...member })
    expect(readNode(machine, 'p1')?.leaving).toBe(true)
    await run({ type: 'setWantedRole', ...member, wantedRole: 'voter' })
    expect(readNode(machine, 'p1')).toMatchObject({ leaving: false, wantedRole: 'voter' })
    await run({ type: 'retireNode', ...member })
    expect(await run({ type: 'forgetNode', ...member })).toEqual({})
    expect(readNode(machine, 'p1')?.state).toBe('removed')
    expect(await run({ type: 'describeNode', ...member, name: '', zone: '', addrs: [] })).toBe(
      'NOT_FOUND',
    )
  })

  test('mode: is changed for the whole cluster', async () => {
    await run({ type: 'setClusterMode', mode: 'local_only' })
    expect(readCluster(machine)).toMatchObject({ clusterId: 'c1', mode: 'local_only' })
  })

  test('recovery: assigns a new cluster id, removes the other members, and continues the incarnation numbers', async () => {
    await run(INVITE)
    await run(admit('p2'))
    const again: Command = {
      type: 'refoundCluster',
      clusterId: 'c2',
      formerId: 'c1',
      peerId: 'p2',
      incarnation: 3,
      lost: ['p1', 'p9'],
    }
    expect(await run({ ...again, formerId: 'c0' })).toBe('FAILED_PRECONDITION')
    expect(await run(again)).toEqual({})
    expect(await run(again)).toEqual({})
    expect(readCluster(machine)).toMatchObject({
      clusterId: 'c2',
      formerIds: ['c1'],
      nextIncarnation: 4,
    })
    expect(await listNodes(machine)).toMatchObject([
      { peerId: 'p1', state: 'removed' },
      { peerId: 'p2', state: 'online', incarnation: 3, wantedRole: 'auto' },
    ])
  })
})
