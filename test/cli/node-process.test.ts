import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { awaitNode } from '../../src/cli/api/node-process.js'
import { Collector } from '../../src/healing/index.js'
import { cleanUp, eventually } from '../support/temp.js'
import { cli, fakeNode, tempDir } from './support.js'

const IDENTITY = {
  peerId: '12D3KooWGC6TvWhfapngX6wvJHZtMYhFKRKGNhA7tSBKJrjVHFcH',
  name: 'alpha',
  addrs: [],
  version: '0.5.0',
  protocols: [],
  instanceId: 'i1',
  nodeVersion: 'v20.20.2',
}

/** A process that has the data directory, as a node that is still starting. */
async function lockedBy(dataDir: string): Promise<ChildProcess> {
  const child = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)'])
  cleanUp(() => void child.kill('SIGKILL'))
  await writeFile(join(dataDir, 'lock'), JSON.stringify({ pid: child.pid }))
  return child
}

test('commands wait for a node that is starting', async () => {
  const node = await fakeNode({ node: { id: async () => IDENTITY } })
  const apiFile = join(node.dataDir, 'api.json')
  const api = await readFile(apiFile)
  await rm(apiFile)
  const child = await lockedBy(node.dataDir)
  let done = false
  const running = node.cli(['id', '--json']).finally(() => {
    done = true
  })
  await new Promise((resolve) => setTimeout(resolve, 100))
  expect(done, 'it waits').toBe(false)
  await writeFile(apiFile, api)
  const { code, stdout, stderr } = await running
  expect(code, stderr).toBe(0)
  expect(JSON.parse(stdout).peerId).toBe(IDENTITY.peerId)
  child.kill('SIGKILL')
})

test('a command reports that its node is suspended', async ({ skip }) => {
  if (process.platform !== 'linux') skip('only Linux tells that')
  const node = await fakeNode({ node: { id: async () => IDENTITY } })
  const apiFile = join(node.dataDir, 'api.json')
  const child = await lockedBy(node.dataDir)
  const api = JSON.parse(await readFile(apiFile, 'utf8'))
  await writeFile(apiFile, JSON.stringify({ ...api, pid: child.pid }))
  const notes = async () => (await node.cli(['id'])).stderr
  expect(await notes()).toBe('')
  child.kill('SIGSTOP')
  await expect.poll(notes).toContain(`resume it with: kill -CONT ${child.pid}`)
})

test('a waiting command continues when the other process exits', async () => {
  const dataDir = await tempDir()
  const child = await lockedBy(dataDir)
  const found = awaitNode(dataDir, { onWait: () => child.kill('SIGKILL') })
  expect(await found).toBeUndefined()
})

test('waiting for another process times out with an error that identifies it', async () => {
  const dataDir = await tempDir()
  const { pid } = await lockedBy(dataDir)
  await expect(awaitNode(dataDir, { onWait: () => {}, timeoutMs: 50 })).rejects.toMatchObject({
    exitCode: 11,
    message: expect.stringContaining(`process ${pid}`),
    hint: expect.stringContaining(`kill ${pid}`),
  })
})

test("a node that can't stop cleanly reports it, even after a signal", async () => {
  const dataDir = join(await tempDir(), 'data')
  const stop = vi.spyOn(Collector.prototype, 'stop').mockRejectedValue(new Error('disk is gone'))
  cleanUp(() => stop.mockRestore())
  let signal = (_name: NodeJS.Signals) => {}
  const running = cli(
    ['start', '--mode', 'local_only', '--api', '127.0.0.1:0', '--data-dir', dataDir],
    {
      onStart: (send) => {
        signal = send
      },
    },
  )
  await eventually('the node is ready', () => existsSync(join(dataDir, 'api.json')))
  signal('SIGTERM')
  const { code, stderr } = await running
  expect(stderr).toContain('error: the node did not stop cleanly: disk is gone')
  expect(stderr).not.toContain('interrupted')
  expect(code).toBe(1)
})
