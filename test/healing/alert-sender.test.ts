/** Alerts are sent once when they begin, and once when they end. */
import { expect, test } from 'vitest'
import { AlertSender } from '../../src/healing/index.js'
import type { Alert } from '../../src/healing/watch/watched-cluster.js'
import { silentLog } from '../../src/observability/index.js'
import { ManualTime } from '../support/manual-time.js'

const alert: Alert = { id: 'away/p1', level: 'warning', message: 'gone', hint: '', node: 'p1' }

test('alerts: a receiver is notified when one fires and resolves, with a retry after a failure', async () => {
  const time = new ManualTime()
  const cluster = { clusterId: 'c', peerId: 'a', leader: 'a', alerts: [alert] }
  const sent: string[] = []
  let isDown = true
  const sender = new AlertSender({
    cluster: () => cluster,
    receiver: {
      setting: 'alerts.webhook',
      send: async ({ event, id, time }) => {
        sent.push(`${event} ${id} ${time}`)
        if (isDown) throw new Error('it is down')
      },
    },
    clock: { now: () => time.nowMs, monotonicMs: () => time.nowMs },
    timers: time.timers,
    log: silentLog,
  })
  await sender.start()
  /** Lets the worker look at this time. */
  const at = async (seconds: number) => {
    for (let ms = time.nowMs; ms <= seconds * 1000; ms += 1000) {
      time.goTo(ms)
      await new Promise((resolve) => setImmediate(resolve))
    }
  }
  await at(25)
  expect(sent, 'short troubles are not told').toEqual([])
  await at(35)
  expect(sent).toEqual(['raised away/p1 1970-01-01T00:00:30.000Z'])
  expect(sender.problems()).toMatchObject([
    { message: "can't send alerts to alerts.webhook: it is down" },
  ])
  isDown = false
  await at(60)
  expect(sent).toHaveLength(2)
  expect(sender.problems()).toEqual([])
  cluster.alerts = []
  await at(100)
  expect(sent.slice(2).map((text) => text.slice(0, 15))).toEqual(['cleared away/p1'])

  cluster.leader = 'b'
  cluster.alerts = [alert]
  await at(200)
  expect(sent, 'another node leads').toHaveLength(3)
  await sender.stop()
})

test('alerts: a flapping device causes three messages a day, and persistent problems are still reported', async () => {
  const time = new ManualTime()
  const cluster = { clusterId: 'c', peerId: 'a', leader: 'a', alerts: [] as Alert[] }
  const sent: string[] = []
  const sender = new AlertSender({
    cluster: () => cluster,
    receiver: { setting: 'alerts.mail', send: async ({ event }) => void sent.push(event) },
    clock: { now: () => time.nowMs, monotonicMs: () => time.nowMs },
    timers: time.timers,
    log: silentLog,
  })
  await sender.start()
  for (let look = 0; look <= 100; look++) {
    cluster.alerts = look % 10 < 6 ? [{ ...alert, id: 'sync/stopped/laptop' }] : []
    time.goTo(time.nowMs + 10_000)
    await new Promise(setImmediate)
  }
  expect(sent.join()).toBe('raised,cleared,raised,cleared,raised,cleared')
  for (let hour = 0; hour < 25; hour++) {
    time.goTo(time.nowMs + 3_600_000)
    await new Promise(setImmediate)
  }
  expect(sent.slice(6)).toEqual(['raised'])
  await sender.stop()
})
