import { expect, test } from 'vitest'
import { systemTimers } from '../../src/base/index.js'
import { QuorumContact } from '../../src/metadata/index.js'

const HOUR_MS = 3_600_000

function machine() {
  const records = new Map<string, Uint8Array>()
  const now = { wallMs: 100 * HOUR_MS, monotonicMs: 0, hasQuorum: true }
  const replica = { clusterId: 'c1', index: 7, timeMs: 50 * HOUR_MS }
  const start = async () => {
    const read = async ({ onStale }: { onStale?: (() => void) | undefined } = {}) => {
      if (!now.hasQuorum) onStale?.()
      return { appliedIndex: replica.index } as never
    }
    const contact = new QuorumContact(
      {
        metadata: { read, onChange: () => () => {} },
        replica: () => replica,
        table: {
          get: async (key) => records.get(key),
          put: async (key, value) => void records.set(key, value),
        },
        clock: { now: () => now.wallMs, monotonicMs: () => now.monotonicMs },
        timers: systemTimers,
        log: {} as never,
      },
      { isPassive: true },
    )
    await contact.start()
    return contact
  }
  return { now, replica, start }
}

test('quorum contact: the age includes sleep and backward clock jumps', async () => {
  const { now, start } = machine()
  const contact = await start()
  expect(await contact.confirm()).toBe(true)
  now.hasQuorum = false
  now.wallMs += 2 * HOUR_MS
  expect(await contact.confirm()).toBe(false)
  expect([contact.currentAtMs, contact.ageMs]).toEqual([100 * HOUR_MS, 2 * HOUR_MS])
  now.monotonicMs += 3 * HOUR_MS
  expect(contact.ageMs).toBe(3 * HOUR_MS)
  now.wallMs = 99 * HOUR_MS
  expect(contact.ageMs).toBe(Number.POSITIVE_INFINITY)
})

test('quorum contact: survives a restart, unless the replica has lost entries or belongs to another cluster', async () => {
  const { now, replica, start } = machine()
  const first = await start()
  await first.confirm()
  await first.stop()
  now.wallMs += HOUR_MS
  const contact = await start()
  expect([contact.currentAtMs, contact.ageMs]).toEqual([100 * HOUR_MS, HOUR_MS])
  replica.index = 6
  expect(contact.currentAtMs).toBe(50 * HOUR_MS)
  Object.assign(replica, { index: 9, clusterId: 'c2' })
  expect([contact.currentAtMs, contact.ageMs]).toEqual([50 * HOUR_MS, 51 * HOUR_MS])
})

test('quorum contact: a restart with the clock turned back keeps the accumulated age', async () => {
  const { now, start } = machine()
  const first = await start()
  await first.confirm()
  now.wallMs += 30 * HOUR_MS
  now.monotonicMs += 30 * HOUR_MS
  await first.stop()
  now.wallMs -= 30 * HOUR_MS
  const second = await start()
  now.monotonicMs += HOUR_MS
  expect(second.ageMs).toBe(31 * HOUR_MS)
  await second.confirm()
  await second.stop()
  expect((await start()).ageMs).toBe(0)
})

test('quorum contact: a clock that was briefly ahead does not inflate the age', async () => {
  const { now, start } = machine()
  const first = await start()
  await first.confirm()
  now.wallMs += 9600 * HOUR_MS
  await first.stop()
  now.wallMs -= 9600 * HOUR_MS
  expect([first.ageMs, (await start()).ageMs]).toEqual([0, 0])
})
