/** How a host supervises the process of a protected disk. The process and the clock are simulated. */
import type { ChildProcess } from 'node:child_process'
import { EventEmitter } from 'node:events'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { NodeRecord } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { saveDiskList } from '../../src/protected-disks/disk-list.js'
import { type MemberMessage, ProtectedDisks } from '../../src/protected-disks/index.js'
import { tempDir } from '../support/temp.js'

const MINUTE_MS = 60_000
const DISK = { path: '/mnt/a/dps', peerId: 'a', capacityBytes: 0, number: 1 }

/** A host with one disk. `offline` is a command on a stopped node, and `runtime` a running node. */
async function host(mode: 'offline' | 'runtime') {
  const dataDir = tempDir()
  await saveDiskList(dataDir, { disks: [DISK] })
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
  onTestFinished(() => void vi.useRealTimers())
  const children: EventEmitter[] = []
  let onSpawn = () => {}
  const spawned = new Promise<void>((resolve) => {
    onSpawn = resolve
  })
  const spawn = () => {
    children.push(new EventEmitter())
    onSpawn()
    return children.at(-1) as ChildProcess
  }
  const report: { diskTroubleMs?: number; machine?: object } = {}
  const components = {
    cluster: { brief: () => ({ id: 'mine' }) },
    members: { records: [] },
    reports: { of: () => report },
    pins: { noteChange: () => {} },
    clock: Date,
  }
  const disks = new ProtectedDisks({ ...components, [mode]: { spawn }, log: silentLog } as never, {
    peerId: 'host',
    dataDir,
  })
  const starting = disks.processes.start!()
  if (mode === 'runtime') await spawned.then(() => vi.advanceTimersByTimeAsync(20_000))
  await starting
  const send = (message: MemberMessage) => children.at(-1)!.emit('message', message)
  const fail = () => {
    send({ failure: { code: 'UNAVAILABLE', message: 'part of the pool is missing' } })
    children.at(-1)!.emit('exit', 1, null)
  }
  return { disks, children, report, send, fail }
}

describe('a command on a stopped node', () => {
  test('starts a member only once, so that --force accepts no later losses', async () => {
    const { disks, children, fail } = await host('offline')
    const connecting = disks.connections()
    fail()
    await vi.advanceTimersByTimeAsync(10 * MINUTE_MS)
    expect(children).toHaveLength(1)
    for (const connections of [await connecting, await disks.connections()])
      expect(connections).toMatchObject([{ failure: { message: 'part of the pool is missing' } }])
    expect(children).toHaveLength(1)
  })

  test('waits for a repair while it makes progress, and no longer', async () => {
    const { disks, send } = await host('offline')
    const onResult = vi.fn()
    void disks.connections().then(onResult)
    for (let waitedMs = 0; waitedMs < 10 * MINUTE_MS; waitedMs += 5_000) {
      send({ isBusy: true })
      await vi.advanceTimersByTimeAsync(5_000)
    }
    expect(onResult).not.toHaveBeenCalled()
    await vi.advanceTimersByTimeAsync(2 * MINUTE_MS)
    expect(onResult.mock.lastCall).toMatchObject([
      [{ failure: { message: 'it is not responding yet' } }],
    ])
  })
})

describe('a running node', () => {
  test('restarts a member that has exited', async () => {
    const { children, fail } = await host('runtime')
    fail()
    await vi.advanceTimersByTimeAsync(MINUTE_MS)
    expect(children).toHaveLength(2)
  })

  test('awaits a disk that is starting or has just become silent, but not one that failed', async () => {
    const { disks, report, fail } = await host('runtime')
    const isAwaited = (state: NodeRecord['state'], forMs = 0, peerId = DISK.peerId) =>
      disks.isAwaited({ peerId, state, stateSinceMs: Date.now() - forMs } as NodeRecord)
    expect(isAwaited('offline', 60 * MINUTE_MS), 'it is starting').toBe(true)
    expect(isAwaited('online', 0, 'other'), 'it is on another machine').toBe(false)
    await vi.advanceTimersByTimeAsync(MINUTE_MS)
    expect([isAwaited('suspect'), isAwaited('offline', MINUTE_MS - 1)]).toEqual([true, true])
    expect(isAwaited('offline', MINUTE_MS)).toBe(false)
    report.diskTroubleMs = MINUTE_MS
    expect(isAwaited('online'), 'it hangs').toBe(false)
    report.diskTroubleMs = 0
    report.machine = { disks: [{ state: 'failing' }] }
    expect(isAwaited('online'), 'it reports errors').toBe(false)
    report.machine = { disks: [{ state: 'ok' }] }
    expect(isAwaited('online')).toBe(true)
    fail()
    expect(isAwaited('online'), 'it has exited').toBe(false)
  })
})
