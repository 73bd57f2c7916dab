import { expect, test } from 'vitest'
import { DAY_MS } from '../../src/base/index.js'
import { cidOf } from '../../src/content/index.js'
import { CopiesCheck } from '../../src/healing/index.js'
import { silentLog } from '../../src/observability/index.js'
import { randomChunk } from '../support/chunk-store-suite.js'
import { ManualTime } from '../support/manual-time.js'
import { cleanUp, eventually } from '../support/temp.js'

test('the daily check covers a hundred versions of an image in a month, once it knows them', async () => {
  const stored = 10_000_000
  const found = { checked: 0, damaged: 0, repaired: 0 }
  const position = { reason: 'placed', cid: cidOf('chunk', randomChunk(1).digest) }
  const cycles: number[] = []
  let cycle = { days: 0, left: 100 * stored }
  const repairNext = async ({ chunksMax }: { chunksMax: number }) => {
    const followed = Math.min(cycle.left, Math.ceil(chunksMax))
    cycle = { days: cycle.days + 1, left: cycle.left - followed }
    if (cycle.left > 0) return { ...found, followed, last: position }
    cycles.push(cycle.days)
    cycle = { days: 0, left: 100 * stored }
    return { ...found, followed, last: undefined }
  }
  const time = new ManualTime()
  const rows = new Map<string, Uint8Array>()
  const components = {
    verifier: { repairCorrupt: async () => found, repairNext },
    store: { stats: async () => ({ chunks: stored }) },
    members: { others: () => [] },
    table: {
      get: async (key: string) => rows.get(key),
      put: async (key: string, value: Uint8Array) => void rows.set(key, value),
    },
    clock: { ...time.clock, now: () => Date.UTC(2030, 0) + time.nowMs },
    timers: time.timers,
    log: silentLog,
  }
  const check = new CopiesCheck(components as never, { peerId: 'a' })
  cleanUp(() => check.stop())
  await check.start()
  for (let day = 0; day < 110; day++) {
    await eventually('the check rests', () => time.pending === 1, { everyMs: 1 })
    time.goTo(time.nowMs + DAY_MS)
  }
  expect(cycles).toEqual([71, 30])
})
