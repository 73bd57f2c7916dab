// @module-tag slow
/** A pin store that runs in a process of its own. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { DiskFullError } from '../../src/base/index.js'
import { digestHex } from '../../src/content/index.js'
import { silentLog } from '../../src/observability/index.js'
import { type ChunkStore, DataDir, Disks, type PinProcessSettings } from '../../src/store/index.js'
import { all, chunkStoreSuite, each, randomChunk } from '../support/chunk-store-suite.js'
import { MIB } from '../support/data.js'
import { ensureBuilt, ROOT } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { OWNER } from './disks-support.js'
import { damageOnDisk } from './level-support.js'

const canPause = process.platform !== 'win32'

/** A host whose pin stores run in the built program. Those that a test opens are in `folder`. */
async function host({ root = tempDir(), folder = tempDir(), times = {} } = {}) {
  ensureBuilt()
  const children = new Map<string, ChildProcess>()
  const spawned: string[] = []
  const start = (settings: PinProcessSettings) => {
    const args = [join(ROOT, 'bin', 'dps-node.cjs'), 'start', '--disk-member', '--data-dir', root]
    spawned.push(settings.pinsAt)
    const child = spawn(process.execPath, args, {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      serialization: 'advanced',
    })
    child.send(settings)
    children.set(settings.pinsAt, child)
    return child
  }
  const limits = { capacityBytes: 0, reserveBytes: 0, repair: false, ...times }
  const init = { paths: DataDir.pathsOf(root), peerId: OWNER.peerId, ...limits }
  const disks = new Disks({ log: silentLog, spawn: start }, init)
  await disks.start()
  cleanUp(() => disks.stop())
  disks.chunks.groupsForPins = async () => ['pins']
  const open = async (member = 'a') => {
    const path = join(folder, member)
    await disks.openPinStore(member, path, { creates: true })
    const store = disks.checked().find((disk) => disk.path === path)!.store as ChunkStore
    return { path, store, child: children.get(path)! }
  }
  return { root, folder, disks, open, spawned }
}

chunkStoreSuite('in a process', async () => {
  let running = await host()
  let { store, path } = await running.open()
  const damage = async (digest: Uint8Array) => {
    const [info] = await store.info([digest])
    await running.disks.stop()
    await damageOnDisk(path, digest, info!.sequence)
    running = await host(running)
    ;({ store } = await running.open())
  }
  const current = new Proxy({} as ChunkStore, {
    get: (_, name) => {
      const value = Reflect.get(store, name, store)
      return typeof value === 'function' ? value.bind(store) : value
    },
  })
  return { store: current, damage, close: () => running.disks.stop() }
})

test('pin process: new stores start side by side, with one process each', async () => {
  const { open, spawned } = await host()
  const opening = Promise.all([open('a'), open('b')])
  expect(spawned).toHaveLength(2)
  await opening
  expect(spawned).toHaveLength(2)
})

test('pin process: it shares one sequence with the host, even after a restart', async () => {
  const before = await host()
  const { store } = await before.open()
  const { chunks } = before.disks
  await chunks.put([randomChunk(MIB)])
  const [from, chunk] = [chunks.nextSequence, randomChunk(MIB)]
  await store.put([chunk])
  const listed = await all(chunks.listStored({ from, to: chunks.nextSequence }))
  expect(listed.map(({ digest }) => digestHex(digest))).toEqual([digestHex(chunk.digest)])
  await before.disks.stop()
  expect((await host(before)).disks.chunks.nextSequence).toBeGreaterThan(from + MIB)
})

test.runIf(canPause)(
  'pin process: a lookup right after a verdict on garbage finds nothing',
  async () => {
    const { store, child } = await (await host()).open()
    const chunk = randomChunk()
    await store.put([chunk])
    const later = vi.fn(() => Promise.all([store.has([chunk.digest]), store.put([chunk])]))
    const isGarbage = () => {
      // The process then reads the verdict and the later calls at once.
      child.kill('SIGSTOP')
      queueMicrotask(later)
      setImmediate(() => child.kill('SIGCONT'))
      return true
    }
    await store.collect(each([chunk.digest]), { isGarbage })
    expect(await later.mock.results[0]!.value).toEqual([[false], [{ stored: true }]])
    expect(await store.has([chunk.digest])).toEqual([true])
  },
)

test('pin process: a barrier covers the puts that wait to be sent, and outlasts a crash', async () => {
  const { disks, open } = await host()
  const { store, child } = await open()
  const chunks = Array.from({ length: 600 }, (_, i) => randomChunk(i < 24 ? MIB : 100))
  const puts = chunks.map((chunk) => store.put([chunk]))
  await store.barrier()
  child.kill('SIGKILL')
  await Promise.allSettled(puts)
  disks.watch(async () => {})
  await expect(store.stats()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  await eventually('it is reopened', async () => (await all(disks.chunks.list())).length === 600)
})

test.runIf(canPause)(
  'pin process: if it hangs, calls fail and its unsynced chunks go elsewhere',
  async () => {
    const { disks, open } = await host({ times: { hangAfterMs: 15_000 } })
    const { store, child } = await open()
    const chunk = randomChunk()
    await disks.chunks.pins.put([chunk])
    const other = await open('b')
    child.kill('SIGSTOP')
    const exited = once(child, 'exit')
    await expect(store.put([randomChunk()])).rejects.toThrow(/has not responded/)
    await disks.chunks.pins.barrier()
    expect(await other.store.has([chunk.digest])).toEqual([true])
    await exited
  },
)

test('pin process: errors keep their class and hint, and a failed pace ends a recount', async () => {
  const { disks, open } = await host()
  const { store } = await open()
  await store.put(Array.from({ length: 1500 }, () => randomChunk(100)))
  await all(store.list())
  const stop = new Error('stop')
  await expect(store.recount({ pace: () => Promise.reject(stop) })).rejects.toBe(stop)
  disks.spaceBeside = () => ({ keptBytes: 2 ** 50, capacityBytes: 0 })
  const error = await store.put([randomChunk()]).catch((thrown) => thrown)
  expect(error).toBeInstanceOf(DiskFullError)
  expect(error.hint).toContain('dps-node')
})

test('pin process: a retirement erases the store, and a process ends with its host', async () => {
  const { disks, open } = await host()
  const [retired, other] = [await open(), await open('b')]
  const chunk = randomChunk()
  await retired.store.put([chunk])
  const exits = [retired, other].map(({ child }) => once(child, 'exit'))
  await all(disks.retire(retired.path))
  expect(existsSync(retired.path)).toBe(false)
  expect(await other.store.has([chunk.digest])).toEqual([true])
  other.child.disconnect()
  await Promise.all(exits)
})
