import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { CONTRIBUTION_SAVE_MS, ContributionLedger } from '../../src/node/contribution.js'
import { silentLog } from '../../src/observability/index.js'
import { ManualTime } from '../support/manual-time.js'

function disk() {
  const time = new ManualTime()
  const state = { value: undefined as Uint8Array | undefined, writes: 0, isFailing: false }
  const table = {
    async get() {
      if (state.isFailing) throw new Error('I/O error')
      return state.value
    },
    async put(_: string, value: Uint8Array) {
      state.value = value
      state.writes++
    },
  }
  const pass = async (ms: number) => {
    time.goTo(time.nowMs + ms)
    await setImmediate()
  }
  const start = async () => {
    const ledger = new ContributionLedger({ table, log: silentLog, time })
    await ledger.start()
    await pass(0)
    return ledger
  }
  return { state, start, pass }
}

test('contribution: is saved once soon after changes and at shutdown, but never while idle', async () => {
  const { state, start, pass } = disk()
  const killed = await start()
  killed.add('servedBytes', 5)
  await pass(CONTRIBUTION_SAVE_MS - 1)
  killed.add('storedBytes', 7)
  await pass(1)
  expect(state.writes).toBe(1)
  killed.add('storedBytes', 0)
  await pass(1000 * CONTRIBUTION_SAVE_MS)
  expect(state.writes).toBe(1)

  const stopped = await start()
  stopped.add('provenRanges', 2)
  stopped.add('servedBytes', 1)
  await stopped.stop()
  expect((await start()).totals()).toEqual({ storedBytes: 7, servedBytes: 6, provenRanges: 2 })
})

test("contribution: a record that can't be read at startup is not overwritten", async () => {
  const { state, start, pass } = disk()
  state.value = Buffer.from('{"servedBytes":100}')
  state.isFailing = true
  const ledger = await start()
  ledger.add('servedBytes', 1)
  await pass(CONTRIBUTION_SAVE_MS)
  expect(state.writes).toBe(0)
  state.isFailing = false
  await ledger.stop()
  expect((await start()).totals().servedBytes).toBe(101)
})
