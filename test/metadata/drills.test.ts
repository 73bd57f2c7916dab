/** A member acts as if it had failed, when another one asks. */
import { expect, test } from 'vitest'
import { Drills } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { ManualTime } from '../support/manual-time.js'

test('drill: the member responds, then stays disconnected for the given time', async () => {
  const time = new ManualTime()
  const isolated: number[] = []
  const drillsOf = (id: string): Drills =>
    new Drills({
      cluster: { brief: () => ({ id }) },
      network: {
        call: async (_peer, _method, payload) => {
          const { signal } = new AbortController()
          return (await target.receive({ peer: 'a', payload, signal })).payload
        },
      },
      isolate: async (durationMs) => void isolated.push(durationMs),
      timers: time.timers,
      log: silentLog,
    })
  const target = drillsOf('c1')
  await drillsOf('c1').run('b', 60_000)
  expect(isolated, 'the answer is sent first').toEqual([])
  time.goTo(1_000)
  expect(isolated).toEqual([60_000])

  await expect(drillsOf('c2').run('b', 60_000)).rejects.toThrow('this node is in cluster c1')
  await expect(drillsOf('c1').run('b', 3_600_000)).rejects.toThrow('invalid drill duration: 3600 s')
})
