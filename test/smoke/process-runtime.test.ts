// @module-tag slow
/**
 * The memory limit and the signals of the built program. CI runs this on Node.js 20 and 24, which
 * restart in different ways.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { spawnObservedNode } from '../support/heap-limit.js'
import { spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

const MIB = 2 ** 20

test('memory limit: node.memory bounds the heap of the process that was started', async () => {
  const { node, runtime, preload } = await spawnObservedNode()
  const before = await runtime()
  expect(before.heapLimitBytes).toBeGreaterThan(300 * MIB)

  await node.ok(['config', 'set', 'node.memory', '300MiB'])
  await node.restart()
  const { pid, heapLimitBytes, env } = await runtime()
  expect(heapLimitBytes).toBe(300 * MIB)
  // Service managers watch this process.
  expect(pid).toBe(node.pid)
  expect(env.MALLOC_ARENA_MAX).toBe('1')
  // Programs that the node starts don't inherit the limit.
  expect(env.NODE_OPTIONS).toBe(preload)
  expect(node.log).not.toMatch(/warning/i)
  await node.stop()
})

test("memory limit: the user's own flag takes precedence", async () => {
  const env = { DPS_NODE_MEMORY: '256MB', NODE_OPTIONS: '--max-old-space-size=500' }
  const { runtime } = await spawnObservedNode({ env })
  expect((await runtime()).heapLimitBytes).toBeGreaterThan(500 * MIB)
})

/** Starts a node after a script, which runs in the first process and again in the restarted one. */
function startAfter(code: string) {
  const script = join(tempDir(), 'before.cjs')
  writeFileSync(script, code)
  return spawnNode({ nodeFlags: ['--require', script] })
}

test('memory limit: the process restarts only once, even if something else changes NODE_OPTIONS', async () => {
  const node = await startAfter(`
    console.error('started')
    process.env.NODE_OPTIONS = '--no-deprecation ' + (process.env.NODE_OPTIONS ?? '')`)
  expect(node.log.match(/^started$/gm)).toHaveLength(2)
})

test('memory limit: a stop signal before the restart is not lost', async () => {
  // The budget is computed just before the restart.
  const started = startAfter(`
    const { constrainedMemory } = process
    if (!process.env.NODE_OPTIONS?.includes('semi-space')) {
      process.constrainedMemory = () => {
        process.constrainedMemory = constrainedMemory
        process.kill(process.pid, 'SIGTERM')
      }
    }`)
  await expect(started).rejects.toThrow('ended with 130 before it was ready')
})

// Without that collection, Node.js 24 sometimes deadlocks in `process.exit`.
test('a node with a small budget runs garbage collection after all other exit listeners', async () => {
  const script = join(tempDir(), 'exit.cjs')
  writeFileSync(
    script,
    `const vm = require('node:vm')
    const { runInNewContext } = vm
    vm.runInNewContext = (code, ...rest) => (console.error('ran', code), runInNewContext(code, ...rest))
    process.once('dps-node-ready', () => process.on('exit', () => console.error('listener')))`,
  )
  const env = { DPS_NODE_MEMORY: '300MiB' }
  const node = await spawnNode({ env, nodeFlags: ['--require', script] })
  await node.stop()
  await expect.poll(() => node.log).toMatch(/listener\nran globalThis\.gc\?\.\(\)\n$/)
})

test.runIf(process.platform === 'linux')(
  'memory limit: a cgroup that is too small triggers a warning',
  async () => {
    const node = await startAfter(`
    const fs = require('node:fs')
    const { readFileSync } = fs
    const files = { '/proc/self/cgroup': '0::/', '/sys/fs/cgroup/memory.max': '134217728' }
    fs.readFileSync = (path, ...rest) => files[path] ?? readFileSync(path, ...rest)`)
    expect(node.log).toContain('is limited to 128')
  },
)

test.skipIf(process.platform === 'win32')(
  'a node without a terminal survives SIGHUP, as `nohup` promises',
  async () => {
    const node = await spawnNode()
    process.kill(node.pid, 'SIGHUP')
    await node.ok(['status'])
    await node.stop()
  },
)

test.skipIf(process.platform === 'win32').each([
  ['2GiB', process.versions.node.startsWith('24.')],
  ['1GiB', false],
])('garbage collection: with a budget of %s, deferring it is %s', async (memory, isDeferred) => {
  const script = join(tempDir(), 'flags.cjs')
  writeFileSync(
    script,
    `const v8 = require('node:v8')
    const { setFlagsFromString } = v8
    v8.setFlagsFromString = (flag) => (console.error('set', flag), setFlagsFromString(flag))
    process.once('dps-node-ready', () => console.error('inherited:', process.env._DPS_DEFER_GC))`,
  )
  const env = { DPS_NODE_MEMORY: memory }
  const node = await spawnNode({ env, nodeFlags: ['--require', script] })
  await expect.poll(() => node.log).toContain('inherited: undefined')
  expect(node.log.includes('set --external-memory-accounted-in-global-limit')).toBe(isDeferred)
  expect(node.log).toContain(`set --heap-growing-percent=${isDeferred ? 200 : 70}`)
  expect(node.log).not.toMatch(/unrecognized flag|illegal value/)
})
