import { describe, expect, test } from 'vitest'
import {
  DpsError,
  systemClock,
  systemRandom,
  systemTimers,
  TIMER_MS_MAX,
  type Timers,
} from '../../src/base/index.js'
import { revokeTokens } from '../../src/metadata/client/revoke-tokens.js'
import { encodeCommand } from '../../src/metadata/commands/table.js'
import {
  type ClientReplica,
  MetadataClient,
  type MetadataClientInit,
  type MetadataMachine,
} from '../../src/metadata/index.js'
import { decodeEntry, encodeEntry, encodeProposal } from '../../src/metadata/state-machine/codec.js'
import { rangeOf } from '../../src/metadata/state-machine/keys.js'
import {
  SESSION_TTL_MS,
  SESSION_WINDOW,
  sessionKey,
} from '../../src/metadata/state-machine/session-rules.js'
import { listTokens } from '../../src/metadata/users/index.js'
import { silentLog } from '../../src/observability/index.js'
import { type NodeId, NotLeaderError, type ProposeResult } from '../../src/raft/index.js'
import type { Proposal } from '../../src/wire/state/types.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { PATIENCE_MS } from '../support/temp.js'
import { machineOn, open } from './machine-support.js'

/** The outcome of a proposal: whether it is applied, and whether it is answered. */
type Fate = 'done' | 'lostAnswer' | 'lost' | 'busy' | 'notLeader' | 'hangs' | 'tooNew'

/**
 * A cluster without Raft: the test plays the log and applies proposals in the order in which they
 * arrive.
 */
class Group {
  readonly machine: MetadataMachine = machineOn(new MemoryStateStore())
  leader: NodeId | undefined = 'm1:1'
  /** The fates of the next proposals. Later ones are done. */
  fates: Fate[] = []
  readonly proposals: Proposal[] = []
  readonly listeners = new Set<() => void>()
  clusterId = 'test'
  /** The number of waiting timers of all its authorities. */
  pending = 0
  /** When set, timers practically never fire, so only events can end a wait. */
  timeStands = false
  readonly #timers: Timers = {
    ...systemTimers,
    after: (delayMs, run) => {
      const over = () => {
        if (timer !== undefined) this.pending--
        timer = undefined
      }
      const realMs = this.timeStands ? TIMER_MS_MAX : delayMs
      let timer: (() => void) | undefined = systemTimers.after(realMs, () => {
        over()
        run()
      })
      this.pending++
      return () => {
        timer?.()
        over()
      }
    },
  }

  async open(): Promise<this> {
    await this.machine.open(0)
    return this
  }

  async propose(data: Uint8Array, waiting?: Promise<never>): Promise<ProposeResult> {
    const fate = this.fates.shift() ?? 'done'
    this.proposals.push(decodeEntry(data).proposal)
    if (fate === 'hangs') return waiting ?? new Promise(() => {})
    if (fate === 'tooNew') throw new DpsError('UNIMPLEMENTED', 'unknown command')
    if (fate === 'busy') throw new DpsError('RESOURCE_EXHAUSTED', 'too many proposals')
    if (fate === 'notLeader') throw new NotLeaderError(undefined)
    if (fate === 'lost') throw new DpsError('UNAVAILABLE', 'the outcome is unknown')
    const index = this.machine.appliedIndex + 1
    const [result] = await this.machine.apply([{ kind: 'command', index, term: 1, data }])
    if (fate === 'lostAnswer') throw new DpsError('UNAVAILABLE', 'the outcome is unknown')
    return { index, term: 1, result: result! }
  }

  elect(leader: NodeId | undefined): void {
    this.leader = leader
    for (const listener of this.listeners) listener()
  }

  /** The replica of one member. */
  replica(id: NodeId): ClientReplica {
    const status = () => ({
      state: 'running',
      role: this.leader === id ? 'leader' : 'follower',
      leader: this.leader,
      term: 1,
    })
    return {
      clusterId: this.clusterId,
      machine: this.machine,
      runner: {
        id,
        failure: undefined,
        propose: (data, { deadline } = {}) => {
          const ended = new Promise<never>((_, reject) => deadline?.onExpired(reject))
          ended.catch(() => {})
          return this.propose(data, ended)
        },
        announceCommit: () => {},
        readBarrier: async () => {
          if (this.leader === undefined) throw new DpsError('UNAVAILABLE', 'no majority')
          return this.machine.appliedIndex
        },
        status: status as ClientReplica['runner']['status'],
        onChange: (listener) => {
          this.listeners.add(listener)
          return () => this.listeners.delete(listener)
        },
      },
    }
  }

  metadata(id: NodeId, init: MetadataClientInit = {}): MetadataClient {
    const metadata = new MetadataClient(
      {
        peers: {
          propose: async (_target, proposal, { signal }) => {
            const aborted = new Promise<never>((_, reject) => {
              signal?.addEventListener('abort', () => reject(signal.reason))
            })
            aborted.catch(() => {})
            return (await this.propose(encodeEntry(1, proposal), aborted)).result
          },
        },
        clock: systemClock,
        timers: this.#timers,
        random: systemRandom,
        log: silentLog,
      },
      init,
    )
    metadata.replaceReplica(this.replica(id))
    return metadata
  }

  /** The number of sessions, including those that the authorities use themselves. */
  async opened(): Promise<number> {
    let count = 0
    for await (const rows of this.machine.range(rangeOf('s/'))) count += rows.length
    return count
  }
}

const members: [string, NodeId][] = [
  ['at the leader', 'm1:1'],
  ['at a follower', 'm2:1'],
]

describe.each(members)('metadata client %s', (_where, id) => {
  test.each<[string, Fate[]]>([
    ['goes well', []],
    ['was applied but not answered', ['lostAnswer', 'lostAnswer']],
    ['was lost', ['lost', 'lost']],
    ['met a busy leader', ['busy', 'busy']],
    ['met no leader', ['notLeader']],
    ['met all of it', ['lost', 'lostAnswer', 'busy', 'notLeader', 'lostAnswer']],
  ])('client: a command that %s is applied once', async (_what, fates) => {
    const group = await new Group().open()
    const metadata = group.metadata(id)
    await metadata.execute(open)
    expect(await group.opened()).toBe(2)
    group.fates = [...fates]
    const { session } = await metadata.execute(open)
    expect(await group.opened()).toBe(3)
    expect(group.machine.get(sessionKey(session))).toBeDefined()
    // Every attempt used the same sequence number.
    const attempts = group.proposals.slice(-1 - fates.length)
    expect(new Set(attempts.map(({ session: of, seq }) => `${of}/${seq}`)).size).toBe(1)
  })

  test('client: a rejected command returns its error and is not retried', async () => {
    const group = await new Group().open()
    const metadata = group.metadata(id)
    const missing = { type: 'rename', from: place('a'), to: place('b') } as never
    const before = group.proposals.length
    await expect(metadata.execute(missing)).rejects.toMatchObject({
      name: 'DpsError',
      code: 'NOT_FOUND',
    })
    expect(group.proposals.length - before).toBe(2)
  })

  test('client: after the deadline, the error says that the outcome is unknown', async () => {
    const group = await new Group().open()
    const metadata = group.metadata(id)
    await metadata.execute(open)
    group.fates = ['hangs']
    await expect(metadata.execute(open, { timeoutMs: 50 })).rejects.toMatchObject({
      code: 'DEADLINE_EXCEEDED',
    })
    group.fates = Array.from({ length: 100 }, () => 'lost')
    await expect(metadata.execute(open, { timeoutMs: 50 })).rejects.toThrow('outcome is unknown')
    group.fates = []
    await metadata.execute(open)
  })

  test('client: an error guarantees that nothing happened only if no attempt could have been applied', async () => {
    const group = await new Group().open()
    const metadata = group.metadata(id)
    await metadata.execute(open)
    group.fates = ['tooNew']
    await expect(metadata.execute(open)).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
    group.fates = ['busy', 'tooNew']
    await expect(metadata.execute(open)).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
    expect(await group.opened()).toBe(2)
    group.fates = ['lostAnswer', 'tooNew']
    await expect(metadata.execute(open)).rejects.toMatchObject({
      code: 'UNAVAILABLE',
      message: expect.stringContaining('may or may not have been applied'),
    })
    expect(await group.opened()).toBe(3)
  })

  test('client: an abort throws its reason', async () => {
    const group = await new Group().open()
    const metadata = group.metadata(id)
    await metadata.execute(open)
    group.fates = ['hangs']
    const abort = new AbortController()
    const running = metadata.execute(open, { signal: abort.signal })
    const reason = new DpsError('CANCELLED', 'enough')
    abort.abort(reason)
    await expect(running).rejects.toBe(reason)
    await expect(metadata.execute(open, { signal: abort.signal })).rejects.toBe(reason)
  })
})

const place = (name: string) => ({ directoryId: 0, names: [name] })

describe('client: sessions', () => {
  test('client: many commands share one session, and received results are deleted', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m1:1')
    // More than may be unanswered at once, so some commands must wait.
    const sessions = await Promise.all(
      Array.from({ length: 6_000 }, async () => (await metadata.execute(open)).session),
    )
    expect(new Set(sessions).size).toBe(6_000)
    expect(new Set(group.proposals.map(({ session }) => session)).size).toBe(2)
    // Commands beyond the window are not even proposed.
    const widths = group.proposals.map(({ seq, lowest }) => seq - lowest + 1)
    expect(Math.max(...widths)).toBeLessThanOrEqual(SESSION_WINDOW)
    await metadata.execute(open)
    let kept = 0
    for await (const rows of group.machine.range(rangeOf('r/'))) kept += rows.length
    expect(kept).toBe(1)
  })

  test('client: a command is applied even if this node used its number before a rollback', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m1:1')
    await metadata.execute(open)
    for (const used of [1, 3]) {
      const { session, seq } = group.proposals.at(-1)!
      for (let next = seq + 1; next <= seq + used; next++) {
        const command = encodeCommand({ type: 'expireSessions', sessions: [] })
        const proposal = encodeProposal({ ...command, session, seq: next, lowest: next })
        const index = group.machine.appliedIndex + 1
        const data = encodeEntry(Date.now(), proposal)
        await group.machine.apply([{ kind: 'command', index, term: 1, data }])
      }
      expect((await metadata.execute(open)).session).toBe(group.machine.appliedIndex)
    }
  })

  test('client: an expired session is replaced, unless a command may have been applied', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m1:1')
    await metadata.execute(open)
    const expire = async () => {
      const session = group.proposals.at(-1)!.session
      const late = Math.max(Date.now(), group.machine.mark.timeMs) + SESSION_TTL_MS
      const index = group.machine.appliedIndex + 1
      const command = encodeCommand({ type: 'expireSessions', sessions: [session] })
      const data = encodeEntry(late, encodeProposal({ ...command, session: 0, seq: 0, lowest: 0 }))
      await group.machine.apply([{ kind: 'command', index, term: 1, data }])
    }
    await expire()
    const before = await group.opened()
    await metadata.execute(open)
    // One session opened by the command, and a new one for the metadata client.
    expect(await group.opened()).toBe(before + 2)
    group.fates = ['lostAnswer']
    const propose = group.propose.bind(group)
    group.propose = async (data) => {
      try {
        return await propose(data)
      } catch (error) {
        await expire()
        throw error
      }
    }
    await expect(metadata.execute(open)).rejects.toMatchObject({
      code: 'UNAVAILABLE',
      message: expect.stringContaining('may or may not have been applied'),
    })
    group.propose = propose
    await metadata.execute(open)
  })

  test('client: if opening a session fails, the next command retries', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m1:1', { timeoutMs: 60 })
    group.fates = Array.from({ length: 50 }, () => 'lost')
    await expect(metadata.execute(open)).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED' })
    group.fates = []
    await metadata.execute(open, { timeoutMs: PATIENCE_MS })
  })
})

describe('client: leaders', () => {
  test('client: a command waits for a leader, and is sent as soon as there is one', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m2:1')
    await metadata.execute(open)
    group.elect(undefined)
    // Only a change of leader can end the back-off.
    group.timeStands = true
    const running = metadata.execute(open)
    await systemTimers.settle()
    expect(group.pending, 'it waits').toBeGreaterThan(0)
    group.elect('m3:1')
    await running
  })

  test('client: after a long time without a leader, calls fail fast until there is one', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m2:1', { leaderlessMs: 60 })
    await metadata.execute(open)
    group.elect(undefined)
    const noLeader = {
      code: 'UNAVAILABLE',
      message: expect.stringContaining('too few of its machines are online'),
    }
    await expect(metadata.execute(open)).rejects.toMatchObject(noLeader)
    await expect(metadata.read()).rejects.toMatchObject({
      ...noLeader,
      hint: expect.stringContaining('cluster status'),
    })
    group.elect('m3:1')
    await metadata.execute(open)
    await metadata.read()
  })

  test('client: without a leader, the error says whether the command may have been applied', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m1:1', { leaderlessMs: 60 })
    group.elect('m1:1')
    await metadata.execute(open)
    group.fates = ['lost']
    const running = metadata.execute(open)
    group.elect(undefined)
    await expect(running).rejects.toMatchObject({
      message: expect.stringContaining('may or may not have been applied'),
    })
  })

  test('client: a command pending at a former leader is sent to the new one', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m2:1')
    await metadata.execute(open)
    group.fates = ['hangs']
    const running = metadata.execute(open)
    await new Promise((resolve) => setTimeout(resolve, 20))
    group.elect('m3:1')
    await running
    expect(await group.opened()).toBe(3)
  })

  test('client: a follower rejects forwarded commands', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m1:1')
    const there = { from: 'm2', clusterId: 'test', to: 'm1:1' }
    const proposal = (tag: number) =>
      encodeProposal({ session: 0, seq: 0, lowest: 0, tag, version: 1, body: new Uint8Array(0) })
    await expect(
      metadata.receiveProposal({ ...there, to: 'm1:2' }, proposal(1)),
    ).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    await expect(
      metadata.receiveProposal({ ...there, clusterId: 'other' }, proposal(1)),
    ).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    // A command that would stop every replica must not enter the log.
    await expect(metadata.receiveProposal(there, proposal(60_000))).rejects.toMatchObject({
      code: 'UNIMPLEMENTED',
    })
    const raise = encodeCommand({ type: 'raiseLevel', level: 1_000 })
    const tooHigh = encodeProposal({ ...raise, session: 0, seq: 0, lowest: 0 })
    await expect(metadata.receiveProposal(there, tooHigh)).rejects.toMatchObject({
      code: 'UNIMPLEMENTED',
    })
    await expect(metadata.receiveProposal(there, new Uint8Array(3))).rejects.toMatchObject({
      code: 'INVALID_ARGUMENT',
    })
    expect(group.proposals).toEqual([])
    await metadata.receiveProposal(there, proposal(1))
    expect(group.proposals.length).toBe(1)
    // A follower can neither leave out its name nor use that of another node.
    const removal = {
      ...encodeCommand({ type: 'removeUser', name: 'a' }),
      session: 0,
      seq: 0,
      lowest: 0,
    }
    const proposer = { peerId: 'm3', who: 'mira', account: 'mira', from: '', callId: '' }
    await metadata.receiveProposal(there, encodeProposal(removal))
    await metadata.receiveProposal(there, encodeProposal({ ...removal, proposer }))
    expect(group.proposals.slice(1).map(({ proposer }) => proposer?.peerId)).toEqual(['m2', 'm2'])
  })

  test('client: a member waiting for its snapshot reports that, rather than a lost quorum', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m2:1')
    const replica = group.replica('m2:1')
    replica.runner.readBarrier = () => new Promise(() => {})
    metadata.replaceReplica(replica)
    await expect(metadata.read({ timeoutMs: 50 })).rejects.toMatchObject({
      code: 'DEADLINE_EXCEEDED',
      message: "this node has not received the cluster's state yet",
    })
  })

  test('client: stale reads work without a quorum; linearizable reads wait for one', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m2:1')
    const { session } = await metadata.execute(open)
    group.elect(undefined)
    const stale = await metadata.read({ stale: true })
    expect(stale.get(sessionKey(session))).toBeDefined()
    await expect(metadata.read({ timeoutMs: 50 })).rejects.toMatchObject({
      code: 'DEADLINE_EXCEEDED',
    })
    const reading = metadata.read()
    group.elect('m1:1')
    expect((await reading).get(sessionKey(session))).toBeDefined()
  })

  test('client: continues with another replica, in a new session', async () => {
    const [group, other] = [await new Group().open(), await new Group().open()]
    other.clusterId = 'other'
    const metadata = group.metadata('m1:1')
    await metadata.execute(open)
    let changes = 0
    metadata.onChange(() => changes++)
    const heard: unknown[] = []
    metadata.onApplied((keys) => heard.push(keys))
    metadata.replaceReplica(undefined)
    expect(() => metadata.status()).toThrow('the metadata is currently unavailable')
    const running = metadata.execute(open)
    metadata.replaceReplica(other.replica('m1:1'))
    await running
    expect(await other.opened()).toBe(2)
    expect(await group.opened()).toBe(2)
    expect(metadata.status()).toMatchObject({ clusterId: 'other', leading: true, leader: 'm1:1' })
    expect(changes).toBeGreaterThanOrEqual(2)
    expect(heard[0]).toBe('all')
    // Events of the former group no longer arrive.
    const before = changes
    group.elect('m2:1')
    expect(changes).toBe(before)
  })

  test('client: a command is not sent to the next cluster of its node', async () => {
    const [group, other] = [await new Group().open(), await new Group().open()]
    other.clusterId = 'other'
    const metadata = group.metadata('m1:1')
    await metadata.execute(open)
    group.fates = Array(100).fill('busy')
    const running = metadata.execute(open)
    metadata.replaceReplica(undefined)
    metadata.replaceReplica(other.replica('m1:1'))
    await expect(running).rejects.toMatchObject({ code: 'ABORTED' })
    const late = metadata.execute(open, { clusterId: 'test' })
    await expect(late).rejects.toMatchObject({ code: 'ABORTED' })
    expect(other.proposals.filter(({ session }) => session !== 0)).toEqual([])
  })

  test('client: a move that would update too many grants is not proposed', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m1:1')
    const at = (name: string) => ({ directoryId: 0, names: [name] })
    const attributes = { mode: 0o755, uid: 0, gid: 0, mtimeNs: 0n }
    await metadata.execute({ type: 'mkdir', place: at('a'), attributes, parents: false })
    const token = { user: '', label: '', parent: '', ttlMs: 0, secretHash: new Uint8Array(32) }
    const ids = Array.from({ length: 125 }, (_, n) => `${n}`.padStart(8, '0'))
    for (const id of ids) {
      const paths = Array.from({ length: 64 }, (_, n) => `/a/${id}/${n}/d/e/f/g/h`)
      await metadata.execute({ type: 'createToken', id, role: 'reader', paths, ...token })
    }
    const proposed = group.proposals.length
    await expect(
      metadata.execute({ type: 'rename', from: at('a'), to: at('b'), into: false }),
    ).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    expect(group.proposals).toHaveLength(proposed)
    // A removal updates less, because the paths stay the same.
    await metadata.execute({ type: 'remove', place: at('a'), recursive: true })
  })

  describe('client: the grants of tokens', () => {
    const at = (...names: string[]) => ({ directoryId: 0, names })
    const attributes = { mode: 0o755, uid: 0, gid: 0, mtimeNs: 0n }
    const FULL = { code: 'RESOURCE_EXHAUSTED' }
    const LONG = Array.from({ length: 15 }, () => 'e'.repeat(250))
    const REMOVE = { type: 'remove', place: at('a'), recursive: true } as const

    async function drive() {
      const group = await new Group().open()
      const metadata = group.metadata('m1:1')
      const mkdir = (...names: string[]) =>
        metadata.execute({ type: 'mkdir', place: at(...names), attributes, parents: true })
      await mkdir('a', 'b')
      let count = 0
      /** Creates a token with four paths in a folder. The owner's have no limit. */
      const create = (folder: string[], user = '', options = {}) => {
        const id = `${count++}`.padStart(8, '0')
        const paths = [0, 1, 2, 3].map((n) => `/${folder.join('/')}/${n}`)
        const token = { id, user, paths, label: '', parent: '', secretHash: new Uint8Array(32) }
        return metadata.execute(
          { type: 'createToken', role: 'reader', ttlMs: 0, ...token },
          options,
        )
      }
      const addUser = async (id: string) => {
        const rights = { role: 'writer', paths: ['/a'] } as const
        await metadata.execute({ type: 'setUser', name: id, isNew: true, ...rights })
        const user = { kind: 'user', id, version: group.machine.appliedIndex } as const
        return { caller: { ...user, needs: 'write', skipsPathCheck: false } as const }
      }
      return { group, metadata, mkdir, create, addUser }
    }

    test("of one user can't keep the owner from moving or removing a folder", async () => {
      const { metadata, create, addUser } = await drive()
      const mira = await addUser('mira')
      const all = Array.from({ length: 650 }, () => create(['a', ...LONG], 'mira', mira))
      const results = await Promise.allSettled(all)
      expect(results[30]).toMatchObject({ status: 'fulfilled' })
      expect(results.at(-1)).toMatchObject({ reason: FULL })
      await create(['a'], 'zoe', await addUser('zoe'))
      await metadata.execute({ type: 'rename', from: at('a'), to: at('c'), into: false })
      await metadata.execute({ ...REMOVE, place: at('c') })
    })

    test("of all users can't keep anybody from moving or removing a folder", async () => {
      const { metadata, create, addUser } = await drive()
      const mira = await addUser('mira')
      for (let n = 0; n < 160; n++) await create(['a', ...LONG])
      await expect(create(['a'], 'mira', mira)).rejects.toThrow("the paths of the drive's tokens")
      await metadata.execute({ type: 'rename', from: at('a'), to: at('c'), into: false })
      await metadata.execute({ ...REMOVE, place: at('c') })
    })

    test("can't grow beyond a user's limit through that user's move", async () => {
      const { metadata, mkdir, create, addUser } = await drive()
      const mira = await addUser('mira')
      for (let n = 0; n < 100; n++) await create(['a', 'b'], 'mira', mira)
      await mkdir('a', ...LONG)
      const move = { type: 'rename', from: at('a', 'b'), into: false } as const
      await expect(metadata.execute({ ...move, to: at('a', ...LONG, 'b') }, mira)).rejects.toThrow(
        'the paths of your tokens',
      )
      await metadata.execute({ ...move, to: at('a', 'c') }, mira)
    })

    test('are checked before an expiry or a restore, and are revoked in parts', async () => {
      const { group, metadata, create } = await drive()
      await metadata.execute({ ...REMOVE, by: 'me' })
      for (let n = 0; n < 700; n++) await create(['a', ...LONG])
      const proposed = group.proposals.length
      const content = { kind: 'directory', restore: false } as const
      const items = [{ place: at('a', 'b'), content, attributes }]
      for (const command of [
        { type: 'restore', items: [{ past: 1 }] },
        { type: 'bringBack', items, by: 'me' },
        { type: 'expire', entries: [{ directoryId: 0, name: 'a' }] },
      ] as const)
        await expect(metadata.execute(command), command.type).rejects.toMatchObject(FULL)
      expect(group.proposals).toHaveLength(proposed)

      const ids = async () => (await listTokens(await metadata.read())).map(({ id }) => id)
      await revokeTokens(metadata, await ids(), {})
      expect([await ids(), group.proposals.length - proposed > 1]).toEqual([[], true])
    })
  })

  test('client: only a waiting call has a timer', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m1:1')
    await Promise.all(Array.from({ length: 100 }, () => metadata.execute(open)))
    expect(group.pending).toBe(0)
    group.fates = ['hangs']
    const abort = new AbortController()
    const hanging = metadata.execute(open, { signal: abort.signal })
    await metadata.stop()
    expect(group.pending).toBe(1)
    abort.abort(new DpsError('CANCELLED', 'enough'))
    await expect(hanging).rejects.toThrow('enough')
    expect(group.pending).toBe(0)
  })

  test('client: once stopped, it rejects commands immediately', async () => {
    const group = await new Group().open()
    const metadata = group.metadata('m1:1')
    await metadata.execute(open)
    await metadata.stop()
    await expect(metadata.execute(open)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    await expect(metadata.read()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  })
})
