// @module-tag full
/** Complete replicas with real runners and LevelDB, connected by function calls. */
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { LevelStateStore, type View } from '../../src/metadata/index.js'
import { SESSIONS } from '../../src/metadata/state-machine/codec.js'
import {
  bytesOfKey,
  rangeOf,
  readU64,
  STATE_RANGE,
  textOfKey,
} from '../../src/metadata/state-machine/keys.js'
import { SESSION_WINDOW, sessionKey } from '../../src/metadata/state-machine/session-rules.js'
import { eventually, PATIENCE_MS } from '../support/temp.js'
import { LocalCluster, type Member } from './local-cluster.js'
import { damage, open, putLinks } from './machine-support.js'

async function started(size: number, init: { keepLogBytes?: number } = {}): Promise<LocalCluster> {
  const cluster = new LocalCluster(size, init)
  await cluster.startAll()
  return cluster
}

/** The state without the mark, which only says how far a replica is. */
async function stateOf(view: View): Promise<string[]> {
  const rows: string[] = []
  for await (const page of view.range(STATE_RANGE)) {
    for (const [key, value] of page) {
      // Both change with each election.
      if (['m/state', 'm/epoch'].includes(textOfKey(key))) continue
      rows.push(`${textOfKey(key)}=${Buffer.from(value).toString('hex')}`)
    }
  }
  return rows
}

async function settled(cluster: LocalCluster): Promise<void> {
  const { metadata } = await cluster.leader()
  const { appliedIndex } = metadata.status()
  await eventually('all have applied', () =>
    [...cluster.members.values()].every(
      ({ replica }) => replica.machine.appliedIndex >= appliedIndex,
    ),
  )
}

async function equalStates(cluster: LocalCluster): Promise<string[]> {
  await settled(cluster)
  const states = await Promise.all(
    [...cluster.members.values()].map(({ replica }) => stateOf(replica.view)),
  )
  for (const state of states) expect(state).toEqual(states[0])
  return states[0]!
}

/**
 * Executes many commands. Each one opens a session, so the number of sessions shows how often
 * commands were applied.
 */
async function openMany({ metadata }: Member, count: number): Promise<number[]> {
  return Promise.all(
    Array.from({ length: count }, async () => {
      return (await metadata.execute(open, { timeoutMs: PATIENCE_MS })).session
    }),
  )
}

/** Executes commands until every member has removed the beginning of its log. */
async function shortenLogs(cluster: LocalCluster): Promise<number[]> {
  const sessions: number[] = []
  const isShort = ({ replica }: Member) => replica.runner.status().firstIndex > 500
  await eventually('short logs', async () => {
    sessions.push(...(await openMany(await cluster.leader(), 300)))
    return [...cluster.members.values()].every(isShort)
  })
  return sessions
}

/** The ids of all sessions, with the highest applied sequence number of each. */
async function sessionsIn(view: View): Promise<Map<number, number>> {
  const sessions = new Map<number, number>()
  for await (const rows of view.range(rangeOf('s/'))) {
    for (const [key, value] of rows) sessions.set(readU64(key, 2), SESSIONS.decode(value).highest)
  }
  return sessions
}

describe('replica', () => {
  test('replica: all members accept commands and reach the same state', async () => {
    const cluster = await started(3)
    const leader = await cluster.leader()
    const follower = await cluster.follower()
    const [{ session: one }, { session: two }] = await Promise.all([
      leader.metadata.execute(open),
      follower.metadata.execute(open),
    ])
    expect(one).not.toBe(two)
    for (const { metadata } of cluster.members.values()) {
      const view = await metadata.read()
      expect([view.get(sessionKey(one)), view.get(sessionKey(two))]).not.toContain(undefined)
    }
    await expect(
      follower.metadata.execute({
        type: 'rename',
        from: { directoryId: 0, names: ['a'] },
        to: { directoryId: 0, names: ['b'] },
      } as never),
    ).rejects.toMatchObject({ code: 'NOT_FOUND' })
    await equalStates(cluster)
  })

  test('replica: commands are applied exactly once when leaders are disconnected', async () => {
    const cluster = await started(3)
    const members = [...cluster.members.values()]
    await cluster.leader()
    const answered: number[] = []
    const working = members.map(async (member) => {
      for (let round = 0; round < 12; round++) answered.push(...(await openMany(member, 20)))
    })
    const done = Promise.all(working)
    let over = false
    void done.finally(() => {
      over = true
    })
    while (!over) {
      const leading = members.find(({ metadata }) => metadata.status().leading)
      if (leading !== undefined) cluster.network.cut.add(leading.id)
      await new Promise((resolve) => setTimeout(resolve, 300))
      cluster.network.cut.clear()
      await new Promise((resolve) => setTimeout(resolve, 200))
    }
    await done
    expect(new Set(answered).size).toBe(3 * 12 * 20)
    await equalStates(cluster)
    const sessions = await sessionsIn(await members[0]!.metadata.read())
    for (const session of answered) expect(sessions.has(session)).toBe(true)
    // The other sessions were opened by the authorities themselves, more than one if an answer was
    // lost. Each metadata client used only one of them, so no command was applied twice.
    const used = [...sessions].filter(([, highest]) => highest > 0)
    expect(used.map(([, highest]) => highest)).toEqual([240, 240, 240])
  })

  test('replica: a restart keeps everything, including sessions', async () => {
    const cluster = await started(1)
    const [member] = cluster.members.values()
    const sessions = await openMany(member!, 50)
    const before = await stateOf(member!.replica.view)
    await cluster.stop(member!.id)
    const again = await cluster.start(member!.id)
    const view = await again.metadata.read()
    expect(await stateOf(view)).toEqual(before)
    expect(sessions.every((session) => view.get(sessionKey(session)) !== undefined)).toBe(true)
    await again.metadata.execute(open)
  })

  test('replica: a member that was offline for a long time gets a snapshot, even if the transfer is interrupted', async () => {
    const cluster = await started(3, { keepLogBytes: 20_000 })
    const away = await cluster.follower()
    await cluster.stop(away.id)
    await shortenLogs(cluster)
    cluster.network.breakAfterPieces = 1
    const back = await cluster.start(away.id)
    await equalStates(cluster)
    expect(cluster.network.breakAfterPieces).toBeUndefined()
    // The head was sent only once: the second transfer continued after it.
    expect(cluster.network.piecesSent).toBe(3)
    await eventually('the former state is gone', () => {
      const states = readdirSync(back.path).filter((name) => name.startsWith('state-'))
      return states.join() === 'state-1'
    })
  })

  test('replica: a transfer keeps its progress across restarts of both sides and a leader change', async () => {
    const cluster = await started(3, { keepLogBytes: 20_000 })
    const { network } = cluster
    const away = await cluster.follower()
    await cluster.stop(away.id)
    for (let from = 0; from < 2000; from += 100) {
      const { metadata } = await cluster.leader()
      await metadata.execute(putLinks(from, 100, 'x'.repeat(4000)), { timeoutMs: PATIENCE_MS })
    }
    await shortenLogs(cluster)
    let bytes = 0
    let pauseAtBytes = 0
    network.onPiece = ({ length }) => {
      bytes += length
      if (bytes >= pauseAtBytes) network.cut.add(away.id)
    }
    const sendMore = async () => {
      await openMany(await cluster.leader(), 1)
      pauseAtBytes = bytes + 2_000_000
      network.cut.clear()
      await eventually('the transfer is interrupted', () => network.cut.has(away.id))
    }
    const restart = async (id: string) => {
      await cluster.stop(id)
      await cluster.start(id)
    }
    network.cut.add(away.id)
    await cluster.start(away.id)
    await sendMore()
    await restart(away.id)
    await sendMore()
    // It hands the leadership over when it stops.
    await restart((await cluster.leader()).id)
    await sendMore()
    expect(cluster.member(away.id).replica.machine.appliedIndex).toBeLessThan(10)
    pauseAtBytes = Number.POSITIVE_INFINITY
    network.cut.clear()
    let stateBytes = 0
    for await (const piece of (
      await (await cluster.leader()).replica.machine.snapshot()
    ).chunks()) {
      stateBytes += piece.length
    }
    await equalStates(cluster)
    expect(bytes).toBeLessThan(1.1 * stateBytes)
  })
})

describe('replica: a corrupt state', () => {
  test('replica: without a checkpoint, it recovers from the leader’s snapshot at the next start', async () => {
    const cluster = await started(3, { keepLogBytes: 20_000 })
    const sessions = await shortenLogs(cluster)
    const follower = await cluster.follower()
    await cluster.stop(follower.id)
    await damage(follower.path, sessionKey(sessions[7]!))
    // The damaged record has not been read yet.
    const back = await cluster.start(follower.id)
    const failed = back.replica.runner.failed
    const leader = await cluster.leader()
    await expect(stateOf(back.replica.view)).rejects.toMatchObject({ code: 'DATA_LOSS' })
    await openMany(leader, 1)
    expect(await failed).toMatchObject({ code: 'DATA_LOSS' })
    await eventually('the note', () => readdirSync(back.path).includes('state-damaged'))
    await cluster.stop(follower.id)
    rmSync(join(follower.path, 'checkpoint'), { recursive: true })
    const healed = await cluster.start(follower.id)
    await equalStates(cluster)
    await eventually('healed', () => !healed.replica.runner.status().healing)
    expect(readdirSync(healed.path)).toContain('state.damaged')
    expect(readdirSync(healed.path)).not.toContain('state-damaged')
  })

  test('replica: with a complete log, it repairs its state on its own', async () => {
    const cluster = await started(1)
    const [member] = cluster.members.values()
    await openMany(member!, 30)
    const before = await stateOf(member!.replica.view)
    await cluster.stop(member!.id)
    await damageMark(member!.path)
    const again = await cluster.start(member!.id)
    await again.metadata.read()
    expect(await stateOf(again.replica.view)).toEqual(before)
    expect(again.replica.runner.status().healing).toBe(false)
  })

  test('replica: alone and without a checkpoint, it refuses to start and deletes nothing', async () => {
    const cluster = await started(1, { keepLogBytes: 10_000 })
    const [member] = cluster.members.values()
    await shortenLogs(cluster)
    await cluster.stop(member!.id)
    await damageMark(member!.path)
    rmSync(join(member!.path, 'checkpoint'), { recursive: true })
    const names = readdirSync(member!.path)
    await expect(cluster.start(member!.id)).rejects.toMatchObject({
      code: 'DATA_LOSS',
      message: expect.stringContaining('no other member has a copy'),
    })
    expect(readdirSync(member!.path)).toEqual(names)
  })
})

async function damageMark(path: string): Promise<void> {
  const store = new LevelStateStore(path)
  const state = await store.open(0)
  await state.write([{ key: bytesOfKey('m/state'), value: new Uint8Array(30) }])
  await state.close()
}

test("replica: more commands than fit in a session's window can run concurrently", async () => {
  const cluster = await started(3)
  const follower = await cluster.follower()
  const sessions = await openMany(follower, SESSION_WINDOW + 500)
  expect(new Set(sessions).size).toBe(SESSION_WINDOW + 500)
  const view = await follower.metadata.read()
  let outcomes = 0
  for await (const rows of view.range(rangeOf('r/'))) outcomes += rows.length
  expect(outcomes).toBeLessThanOrEqual(SESSION_WINDOW)
})
