// @module-tag full
/** A go-libp2p peer, written from formats.md and protos/ alone, exchanges files with this program. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { MIB, sha256, writeRandomFile } from '../support/data.js'
import { spawnNode } from '../support/processes.js'
import { CACHE, cleanUp, tempDir } from '../support/temp.js'

const GO_PEER = join(CACHE, 'dps-node-go-peer/go-peer')

const hasGoPeer = existsSync(GO_PEER)
if (!hasGoPeer) {
  process.stderr.write('SKIPPED  trials with go-libp2p: they need Go and `.ci/install go-peer`\n')
}

const withoutPeerId = (addr: string) => addr.replace(/\/p2p\/\w+$/, '')

async function goPeer(...args: string[]): Promise<string> {
  return (await promisify(execFile)(GO_PEER, args, { timeout: 120_000 })).stdout.trim()
}

test.skipIf(!hasGoPeer)('go-libp2p finds a provider in the DHT and fetches its file', async () => {
  const bootstrap = await spawnNode()
  const provider = await spawnNode({ bootstrap: bootstrap.addrs })
  await provider.connectedTo(bootstrap)
  const file = join(tempDir(), 'file')
  const hash = await writeRandomFile(file, 20_000_000, 7)
  const cid = (await provider.ok(['publish', '-Q', file])).stdout.trim()

  const copy = join(tempDir(), 'copy')
  expect(await goPeer('get', bootstrap.addrs[0]!, cid, copy)).toBe(provider.peerId)
  expect(sha256(readFileSync(copy))).toBe(hash)
})

test.skipIf(!hasGoPeer)('get finds and fetches a file that go-libp2p announces', async () => {
  const bootstrap = await spawnNode()
  const file = join(tempDir(), 'file')
  const hash = await writeRandomFile(file, 6 * MIB + 123, 8)
  const args = ['serve', bootstrap.addrs[0]!, file]
  const peer = spawn(GO_PEER, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  cleanUp(() => void peer.kill('SIGKILL'))
  const [cid] = await Promise.race([once(createInterface(peer.stdout), 'line'), once(peer, 'exit')])
  expect(cid).toBe((await bootstrap.ok(['publish', '--only-hash', '-Q', file])).stdout.trim())

  // This node starts after the announcement, so it can only learn the peer's address from the DHT.
  const reader = await spawnNode({ bootstrap: bootstrap.addrs })
  await reader.connectedTo(bootstrap)
  const copy = join(tempDir(), 'copy')
  await reader.ok(['get', cid, '-o', copy])
  expect(sha256(readFileSync(copy))).toBe(hash)
})

test.skipIf(!hasGoPeer)("a node answers go-libp2p on libp2p's standard protocols", async () => {
  const node = await spawnNode()
  const found = JSON.parse(await goPeer('probe', node.addrs[0]!))
  expect(found).toMatchObject({
    agent: 'dps-node/format-6',
    listenAddrs: [withoutPeerId(node.addrs[0]!)],
    pings: 5,
    reserve: 'RESERVATION_REFUSED',
    hop: 'PERMISSION_DENIED',
    stop: 'PERMISSION_DENIED',
    autonat: 'E_DIAL_REFUSED',
  })
  expect(withoutPeerId(found.observedAddr)).toBe(found.localAddr)
  // When a node lists another standard protocol, add it to `probe` in main.go.
  expect(found.protocols.filter((id: string) => !id.startsWith('/dps/')).sort()).toEqual([
    '/ipfs/id/1.0.0',
    '/ipfs/id/push/1.0.0', // Not probed: it has no response.
    '/ipfs/ping/1.0.0',
    '/libp2p/autonat/1.0.0',
    '/libp2p/circuit/relay/0.2.0/hop',
    '/libp2p/circuit/relay/0.2.0/stop',
    '/libp2p/dcutr', // Not probed: it is only for members.
  ])
})
