/** The cases that `smoke/process-runtime.test.ts` can't reach on Linux. */
import { spawnSync } from 'node:child_process'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { applyRuntimeOptions } from '../../src/cli/output/runtime-options.js'

vi.mock('node:child_process', () => ({ spawnSync: vi.fn(() => ({ status: 11 })) }))

const MIB = 2 ** 20
const exit = vi.fn()
const { signal } = new AbortController()

beforeEach(() => {
  const windows = { platform: 'win32', argv0: 'dps-node', execPath: 'C:\\dps-node.exe' }
  const argv = [windows.execPath, windows.execPath, 'start', '--lan']
  vi.stubGlobal('process', { ...process, ...windows, argv, send: undefined, exit })
})
afterEach(() => {
  vi.unstubAllGlobals()
  vi.clearAllMocks()
})

test('runtime options: on Windows, a heap limit runs the command as a child process and propagates its exit code', async () => {
  await applyRuntimeOptions({ A: 'b' }, { semiSpaceBytes: 2 * MIB, heapBytes: 300 * MIB }, signal)
  const NODE_OPTIONS = '--max-semi-space-size=2 --max-old-space-size=294 '
  expect(spawnSync).toHaveBeenCalledExactlyOnceWith('C:\\dps-node.exe', ['start', '--lan'], {
    argv0: 'dps-node',
    env: expect.objectContaining({ A: 'b', NODE_OPTIONS }),
    stdio: 'inherit',
  })
  expect(exit).toHaveBeenCalledExactlyOnceWith(11)
})

test('runtime options: on Windows, no second process runs without a heap limit', async () => {
  expect(await applyRuntimeOptions({}, { semiSpaceBytes: 2 * MIB, heapBytes: 0 }, signal)).toBe(
    false,
  )
  expect(spawnSync).not.toHaveBeenCalled()
})

test('runtime options: a process started by a dynamic loader is not replaced', async () => {
  const execve = vi.fn()
  const loader = { platform: 'linux', execPath: '/opt/lib/ld-linux-x86-64.so.2', execve }
  Object.assign(process, loader, { listeners: () => [], removeAllListeners() {} })
  await applyRuntimeOptions({}, { semiSpaceBytes: 2 * MIB, heapBytes: 0 }, signal)
  expect(execve).not.toHaveBeenCalled()
})
