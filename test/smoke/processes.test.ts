/** The helper that the other integration tests stand on, and the smallest life of a node. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { FEATURE_LEVEL } from '../../src/base/index.js'
import { pairDevice } from '../support/devices.js'
import { jsonLines, runCli, spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

test('node: starts on free ports, publishes, reads back, stops, starts again', async () => {
  const node = await spawnNode({ spawnsCommands: true })
  expect(node.peerId).toMatch(/^12D3KooW/)
  expect(node.addrs[0]).toMatch(/^\/ip4\/127\.0\.0\.1\/tcp\/\d+\/p2p\/12D3KooW/)
  expect(node.api).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/)
  expect(node.token.length).toBeGreaterThan(20)
  if (process.platform === 'linux') expect(node.rss()).toBeGreaterThan(1024 * 1024)

  const file = join(tempDir(), 'file')
  writeFileSync(file, 'some bytes')
  const published = await node.ok(['publish', '--json', file])
  const [added] = jsonLines<{ event: string; cid: string }>(published.stdout)
  expect(added!.event).toBe('added')
  expect((await node.ok(['cat', added!.cid])).stdout).toBe('some bytes')

  const { peerId } = node
  await node.restart()
  expect(node.peerId).toBe(peerId)
  expect((await node.ok(['cat', added!.cid])).stdout).toBe('some bytes')

  await node.stop()
  expect(node.running).toBe(false)
  expect(existsSync(join(node.dataDir, 'api.json'))).toBe(false)
  expect((await node.ok(['cat', added!.cid])).stdout).toBe('some bytes')
})

test('node: two nodes find each other through a bootstrap address', async () => {
  const a = await spawnNode()
  const b = await spawnNode({ bootstrap: a.addrs })
  await b.connectedTo(a)
  await a.connectedTo(b)
})

test('device: reaches its node using only the device bundles', async () => {
  const node = await spawnNode()
  await node.ok(['mkdir', '/shared'])
  const laptop = await pairDevice(node)
  expect((await laptop.ok(['ls', '/'])).stdout).toContain('shared')
})

test('node: a failed command returns its exit code, stdout and stderr', async () => {
  const result = await runCli(['cat', 'nonsense', '--data-dir', join(tempDir(), 'none')])
  expect(result.code).not.toBe(0)
  expect(result.stdout).toBe('')
  expect(result.stderr).toMatch(/^error: /)
})

test('node: a drive that is created without a running node has the newest feature level', async () => {
  const dataDir = tempDir()
  for (const args of [['init'], ['mkdir', '/a']]) await runCli([...args, '--data-dir', dataDir])
  expect(JSON.parse(readFileSync(join(dataDir, 'version.json'), 'utf8')).level).toBe(FEATURE_LEVEL)
})
