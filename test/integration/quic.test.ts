// @module-tag full
/** Real nodes that speak QUIC, and nodes on a system without its compiled module. */
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { canLoadQuic, QUIC_LOOPBACK } from '../support/quic.js'
import { eventually, tempDir } from '../support/temp.js'

const hasQuic = await canLoadQuic()

test.skipIf(!hasQuic)('a private cluster works over QUIC alone', async () => {
  const member = { listen: QUIC_LOOPBACK, flags: ['--mode', 'cluster_only'] }
  const [a, b] = await Promise.all([spawnNode(member), spawnNode(member)])
  const { token } = JSON.parse((await a.ok(['cluster', 'invite', '--json'])).stdout)
  await b.ok(['cluster', 'join', '--full-time', token])
  const input = randomBytes(6_000_000)
  await b.ok(['put', '-', '/video'], { input })
  expect((await a.ok(['cat', '/video'])).bytes.equals(input)).toBe(true)
  await Promise.all([a.stop(), b.stop()])
})

test('without the native module, a node reports it and falls back to TCP', async () => {
  const preload = join(tempDir(), 'no-quic.cjs')
  writeFileSync(
    preload,
    `const { dlopen } = process
    process.dlopen = (...args) => {
      if (args[1].includes('libp2p-quic')) throw new Error('wrong system')
      return dlopen(...args)
    }`,
  )
  const nodeFlags = ['--require', preload]
  const node = await spawnNode({ flags: ['--listen', QUIC_LOOPBACK], nodeFlags })
  expect(node.addrs).toEqual([expect.stringContaining('/tcp/')])
  await eventually('the warning', () => /QUIC is not available.*uses only TCP/.test(node.log))
  await expect(spawnNode({ listen: QUIC_LOOPBACK, nodeFlags })).rejects.toThrow(
    'QUIC is not available',
  )
})

test.skipIf(process.platform !== 'linux')('a default node does not load QUIC', async () => {
  const { pid } = await spawnNode()
  expect(readFileSync(`/proc/${pid}/maps`, 'utf8')).not.toContain('libp2p-quic')
})
