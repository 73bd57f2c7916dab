/** A new node joins the cluster in its settings. */
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { AutomaticJoin } from '../../src/metadata/index.js'
import { encodeToken } from '../../src/metadata/members/calls-codec.js'
import { silentLog } from '../../src/observability/index.js'
import { ManualTime } from '../support/manual-time.js'
import { listedBy } from '../support/problems.js'
import { eventually } from '../support/temp.js'

const token = encodeToken({
  clusterId: 'home',
  invitationId: 'i1',
  secret: new Uint8Array(32),
  addrs: [],
  expiresAtMs: 1,
})

/** A node whose first joins fail with these errors. */
function node(...failures: DpsError[]) {
  const time = new ManualTime()
  const rows = new Map<string, Uint8Array>()
  const state = { clusterId: 'own', joins: 0 }
  const cluster = {
    brief: () => ({
      id: state.clusterId,
      leader: undefined,
      role: 'voter' as const,
      mode: 'hybrid',
    }),
    join: async () => {
      state.joins++
      const failure = failures.shift()
      if (failure !== undefined) throw failure
      state.clusterId = 'home'
      return { clusterId: 'home', caughtUp: true, imported: 0, keptAside: '' }
    },
  }
  const table = {
    get: async (key: string) => rows.get(key),
    put: async (key: string, value: Uint8Array) => void rows.set(key, value),
  }
  const start = async () => {
    const part = new AutomaticJoin(
      { cluster, table, clock: time.clock, timers: time.timers, log: silentLog },
      { token },
    )
    await part.start()
    return part
  }
  return { state, time, start }
}

test('automatic join: retries after an error, and reports it until then', async () => {
  const away = new DpsError('UNAVAILABLE', 'no member answers', { hint: 'start one' })
  const { state, time, start } = node(away)
  const part = await start()
  await eventually('the error is known', () => listedBy(part)[0]?.hint === 'start one')
  expect(listedBy(part)[0]!.message).toContain('no member answers')
  expect(part.isPending).toBe(true)
  await eventually('it has joined', async () => {
    time.goTo(time.nowMs + 60_000)
    return !part.isPending
  })
  expect(listedBy(part)).toEqual([])
  expect(state).toEqual({ clusterId: 'home', joins: 2 })
  await part.stop()
})

test('automatic join: a node that has left the cluster stays standalone', async () => {
  const { state, start } = node()
  const first = await start()
  await eventually('it has joined', () => !first.isPending)
  await first.stop()
  state.clusterId = 'own again'
  const second = await start()
  await eventually('it has looked', () => !second.isPending)
  expect(state).toEqual({ clusterId: 'own again', joins: 1 })
  await second.stop()
})
