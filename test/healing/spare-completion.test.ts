import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Spares } from '../../src/healing/copies/spares.js'
import * as state from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { ManualTime } from '../support/manual-time.js'

test('a spare records that it is complete as soon as its last extent is confirmed', async () => {
  const confirmed = new Set<number>()
  const spies = [
    vi.spyOn(state, 'extentOf').mockImplementation((_, extent) => {
      const holder = { peerId: 'spare', state: 'confirmed', missing: [] }
      return { holders: confirmed.has(extent) ? [holder] : [] } as never
    }),
  ]
  const listeners: [(keys: string[]) => void, string[]][] = []
  const metadata = {
    read: vi.fn(async () => ({})),
    execute: vi.fn(async () => {}),
    onApplied: (...listener: (typeof listeners)[0]) => {
      listeners.push(listener)
      return () => {}
    },
  }
  // No timer ever fires.
  const { timers } = new ManualTime()
  const components = {
    ...{ metadata, timers, log: silentLog, clock: { now: () => 1, monotonicMs: () => 0 } },
    overview: { index: { groups: () => [], extentsIn: () => [1, 2, 3] } },
    records: () => [{ peerId: 'spare', kind: 'part-time', stateSinceMs: 1 }],
    onLoss: () => () => {},
  }
  const spares = new Spares(components as never, { peerId: 'spare' })
  onTestFinished(async () => {
    await spares.stop()
    for (const spy of spies) spy.mockRestore()
  })
  await spares.start()
  for (const extent of [1, 2, 3]) {
    await setImmediate()
    expect(metadata.execute).not.toHaveBeenCalled()
    confirmed.add(extent)
    const key = state.extentKey(extent)
    for (const [listener, prefixes] of listeners)
      if (prefixes.some((prefix) => key.startsWith(prefix))) listener([key])
  }
  await setImmediate()
  expect(metadata.execute).toHaveBeenCalledOnce()
  expect(metadata.read).toHaveBeenCalledTimes(2)
})
