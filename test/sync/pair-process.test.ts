/**
 * What the daemon says about a process that is silent or has ended, and what the log of a pair
 * keeps.
 */
import type { ChildProcess } from 'node:child_process'
import { EventEmitter } from 'node:events'
import * as fs from 'node:fs'
import { afterEach, expect, test, vi } from 'vitest'
import { createLog } from '../../src/observability/index.js'
import { ActivityLog, PairFiles, type SyncPair } from '../../src/sync/index.js'
import { PairProcess } from '../../src/sync/pairs/pair-process.js'
import { NEW_STATUS } from '../../src/sync/pairs/status.js'
import { MIB } from '../support/data.js'
import { tempDir } from '../support/temp.js'

const id = '0123456789abcdef'
const SYNCED = { ...NEW_STATUS, state: 'synced' } as const

afterEach(() => void vi.useRealTimers())

function pairFiles(): PairFiles {
  const files = new PairFiles(tempDir())
  fs.mkdirSync(files.stateFolder(id), { recursive: true })
  return files
}

/** A process that has started, and has said that its pair is synced. */
async function start() {
  const files = pairFiles()
  const log = await createLog({ level: 'silent' })
  vi.useFakeTimers()
  const child = Object.assign(new EventEmitter(), { send: vi.fn() })
  const spawn = vi.fn(() => child as unknown as ChildProcess)
  const live = new PairProcess({ files, log, spawn, onStatus() {} }, { id } as SyncPair)
  files.writeStatus(id, SYNCED)
  live.start()
  expect(files.readStatus(id).state).toBe('syncing')
  files.writeStatus(id, SYNCED)
  child.emit('message', SYNCED)
  return { files, child, spawn, live, status: () => files.readStatus(id) }
}

test('an unresponsive process is shown as not synced, then as stopped, and runs a pass when it recovers', async () => {
  const { files, child, live, status } = await start()
  await Promise.all([live.check(), vi.advanceTimersByTimeAsync(3_000)])
  const message = expect.stringContaining('is not responding')
  expect(status()).toMatchObject({
    state: 'syncing',
    message: 'waiting for the local folder to respond',
  })
  await vi.advanceTimersByTimeAsync(17_000)
  expect(status()).toMatchObject({ state: 'stopped', message })
  child.emit('message', 'checked')
  expect(status()).toMatchObject({ state: 'syncing', message: '' })
  expect(child.send.mock.calls.map(([order]) => order)).toEqual(['check', 'wake'])
  const logged = new ActivityLog(files, id).read()
  expect(logged).toMatchObject([{ state: 'stopped', message }, { state: 'syncing' }])
})

test('a process that lists a slow folder does not count as hung', async () => {
  const { child, live, status } = await start()
  void live.check()
  for (let tens = 0; tens < 6; tens++) {
    await vi.advanceTimersByTimeAsync(10_000)
    expect(status().state).toBe('syncing')
    child.emit('message', 'busy')
  }
})

test('a crashed process is reported and restarted', async () => {
  const { child, spawn, live, status } = await start()
  child.emit('exit', null, 'SIGKILL')
  expect(status()).toMatchObject({ state: 'stopped', message: expect.stringContaining('SIGKILL') })
  live.start()
  expect(spawn).toHaveBeenCalledTimes(2)
})

test('a process that keeps crashing is restarted with backoff until it has synced', async () => {
  const { child, spawn, live, status } = await start()
  const crash = () => {
    child.emit('exit', null, 'SIGABRT')
    live.start()
  }
  for (let crashes = 0; crashes < 3; crashes++) crash()
  expect(spawn).toHaveBeenCalledTimes(3)
  expect(status().message).toContain('in 1 minute')
  await vi.advanceTimersByTimeAsync(60_000)
  live.start()
  child.emit('message', SYNCED)
  crash()
  expect(spawn).toHaveBeenCalledTimes(5)
})

test('the log keeps its newest lines in about 2 MiB, and skips a damaged one', () => {
  const files = pairFiles()
  const log = new ActivityLog(files, id)
  const folder = files.stateFolder(id)
  for (let atMs = 0; atMs <= 5_000; atMs++) {
    log.add({ atMs, event: 'problem', path: 'x'.repeat(1000), reason: '' })
    if (atMs === 4_999) fs.appendFileSync(`${folder}/activity.jsonl`, '\n{"atMs":')
  }
  log.flush()
  const sizes = fs.readdirSync(folder).map((name) => fs.statSync(`${folder}/${name}`).size)
  expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(2.3 * MIB)
  const times = log.read().map(({ atMs }) => atMs)
  expect(times.slice(-900)).toEqual(Array.from({ length: 900 }, (_, at) => 4_101 + at))
})
