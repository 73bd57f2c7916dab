/** What the state keeps about devices, under a clock that the test moves. */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../src/base/index.js'
import { deviceFacts } from '../../src/healing/watch/device-facts.js'
import { type Command, DeviceNotes, SyncQuestions, tokenSweeper } from '../../src/metadata/index.js'
import { listQuestions, readQuestionedChanges } from '../../src/metadata/users/index.js'
import { silentLog } from '../../src/observability/index.js'
import { ManualTime } from '../support/manual-time.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { problemsOf } from '../support/problems.js'
import { cleanUp } from '../support/temp.js'
import { entryOf, machineOn, TIME_MS } from './machine-support.js'

const LAPTOP = '0123456789'
const counts = { files: 9, pending: 0, conflicts: 0, problems: 0, message: '' }
const pair = (state: string) => ({ path: '/docs', state, ...counts })

async function world() {
  const machine = machineOn(new MemoryStateStore())
  await machine.open(0)
  const time = new ManualTime()
  const jump = { unconfirmedMs: 0 }
  const clock = {
    ...time.clock,
    now: () => TIME_MS + time.nowMs + jump.unconfirmedMs,
    confirmedNow: () => TIME_MS + time.nowMs,
  }
  const writes: Command[] = []
  let onApplied = () => {}
  const metadata = {
    status: () => ({ leading: true }) as never,
    read: async () => machine,
    onChange: () => () => {},
    onApplied: (listener: (...args: never[]) => void) => {
      onApplied = listener
      return () => {}
    },
    execute: async (command: Command) => {
      writes.push(command)
      const at = { timeMs: clock.now() }
      await machine.apply([entryOf(machine.appliedIndex + 1, command, undefined, at)])
      onApplied()
      return {} as never
    },
  }
  const components = { metadata, clock, timers: time.timers, log: silentLog }
  const addDevice = (id: string, parent = '') => {
    const token = {
      id,
      parent,
      secretHash: new Uint8Array(32),
      user: '',
      label: 'laptop',
      ttlMs: 0,
    }
    return metadata.execute({
      type: 'createToken',
      ...token,
      role: 'writer',
      paths: ['/'],
      device: 'joined',
    })
  }
  await addDevice(LAPTOP)
  const pass = async (ms: number) => {
    const endMs = time.nowMs + ms
    do {
      time.goTo(Math.min(endMs, time.nextMs))
      for (let turn = 0; turn < 4; turn++) await new Promise(setImmediate)
    } while (time.nowMs < endMs)
  }
  /** As a node that starts. */
  const start = async () => {
    const notes = new DeviceNotes({ ...components, members: { records: [] } })
    cleanUp(() => notes.stop())
    await notes.start()
    await pass(0)
    return {
      notes,
      alerts: () => problemsOf(deviceFacts(notes.watched())).map(({ message }) => message),
    }
  }
  return { machine, components, jump, writes, addDevice, pass, start }
}

test('a week without contact raises an alert, even after a restart, but a clock jump does not', async () => {
  const { jump, writes, pass, start } = await world()
  const first = await start()
  writes.length = 0
  for (let hour = 0; hour < 60; hour++) {
    first.notes.heard(LAPTOP, [{ ...pair('synced'), files: hour }])
    await pass(HOUR_MS)
  }
  await pass(DAY_MS)
  expect(writes, 'one a day').toHaveLength(4)
  await first.notes.stop()

  const { notes, alerts } = await start()
  jump.unconfirmedMs = 400 * DAY_MS
  expect(alerts()).toEqual([])
  jump.unconfirmedMs = 0
  await pass(6 * DAY_MS - 2 * HOUR_MS)
  expect(alerts()).toEqual([])
  await pass(2 * HOUR_MS)
  expect(alerts()).toEqual(['No contact with laptop for a week'])
  notes.heard(LAPTOP)
  await pass(1_000)
  expect(alerts()).toEqual([])
})

test('a halt lasts until a pass completes without it', async () => {
  const { notes, alerts, pass } = await world().then(async (one) => ({
    ...one,
    ...(await one.start()),
  }))
  const after = async (state?: string) => {
    notes.heard(LAPTOP, state ? [pair(state)] : undefined)
    await pass(2 * DAY_MS)
    return alerts()
  }
  for (const state of ['stopped', 'offline', 'syncing', undefined])
    expect(await after(state), state).toEqual(['Sync on laptop has stopped'])
  expect(await after('synced')).toEqual([])
})

test('a flapping device causes few writes, and shares its alerts with the devices it adds', async () => {
  const { writes, addDevice, pass, start } = await world()
  const { notes, alerts } = await start()
  for (let turn = 0; turn <= 100; turn++) {
    notes.heard(LAPTOP, [pair(turn % 2 ? 'synced' : 'asking')])
    await pass(1_000)
  }
  expect(writes.length).toBeLessThan(25)
  for (const id of ['aaaaaaaaaa', 'bbbbbbbbbb']) {
    await addDevice(id, LAPTOP)
    notes.heard(id, [pair('asking')])
  }
  await pass(15 * MINUTE_MS)
  expect(alerts()).toEqual(['Sync on laptop and 2 other devices is waiting for your decision'])
})

test('a report that is too long or rejected by the state does not silence other devices', async () => {
  const { addDevice, pass, start } = await world()
  const { notes, alerts } = await start()
  for (const id of ['aaaaaaaaaa', 'bbbbbbbbbb']) await addDevice(id)
  notes.heard('aaaaaaaaaa', [{ ...pair('asking'), files: 2 ** 64 }])
  notes.heard('bbbbbbbbbb', Array(2_000).fill(pair('asking')))
  notes.heard(LAPTOP, [pair('stopped')])
  await pass(5 * MINUTE_MS)
  expect(alerts()).toEqual([
    'Sync on laptop is waiting for your decision',
    'Sync on laptop has stopped',
  ])
})

test('questions and answers are bounded, and expire', async () => {
  const { machine, components, pass } = await world()
  const questions = new SyncQuestions(components)
  const ask = (id: string) => {
    const question = {
      id,
      asker: LAPTOP,
      pair: id,
      path: '/',
      isInDrive: true,
      changesId: id,
      atMs: 0,
    }
    const places = [{ path: '/docs', isFolder: true, removed: 30, replaced: 0 }]
    return questions.change({
      type: 'askQuestion',
      question,
      changes: { places, fingerprints: 'f' },
    })
  }
  const answers = async () => {
    const ids = []
    for await (const { id } of questions.answers(['/docs'], [])) ids.push(id)
    return ids
  }
  for (let at = 0; at < 40; at++) {
    await ask(`answered ${at}`)
    await questions.change({
      type: 'answerQuestion',
      user: '',
      id: `answered ${at}`,
      choice: 'apply',
    })
  }
  for (let at = 0; at < 40; at++) await ask(`open ${at}`)
  expect((await listQuestions(machine))[0]![1]).toHaveLength(32 + 8)
  expect(readQuestionedChanges(machine, 'answered 7').places).toEqual([])
  await pass(29 * DAY_MS)
  expect(await answers()).toEqual(Array.from({ length: 32 }, (_, at) => `answered ${8 + at}`))
  await pass(DAY_MS)
  expect(await answers()).toEqual([])
  const sweeper = tokenSweeper(components)
  sweeper.start(0)
  await sweeper.settled()
  await sweeper.stop()
  expect(await listQuestions(machine)).toEqual([])
  expect(readQuestionedChanges(machine, 'answered 39').places).toEqual([])
})
