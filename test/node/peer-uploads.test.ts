/** Chunks that another peer stores on a whole node, and what becomes of them. */
import { multiaddr } from '@multiformats/multiaddr'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/config.js'
import { sha256 } from '../../src/content/index.js'
import { createNode } from '../../src/node/index.js'
import { clientOf } from '../exchange/support.js'
import { bareNode } from '../network/calls-support.js'
import { cleanUp, tempDir } from '../support/temp.js'

test('chunks that a peer stores are kept until its upload has ended', async () => {
  const sender = await bareNode()
  const flags = {
    'network.listen': ['/ip4/127.0.0.1/tcp/0'],
    'network.mdns': false,
    'api.listen': '127.0.0.1:0',
    'log.level': 'error',
    'exchange.allow': [sender.peerId],
  }
  const node = await createNode(await loadSettings({ dataDir: tempDir(), flags, env: {} }))
  cleanUp(() => node.stop())
  await node.start()
  const client = new ApiClient(node.api)
  cleanUp(() => client.close())
  await sender.libp2p.dial(node.addrs().map((addr) => multiaddr(addr)))

  const chunks = clientOf(sender)
  const chunkOf = (text: string) => {
    const bytes = new Uint8Array(Buffer.from(text))
    return { digest: sha256(bytes), kind: 'chunk' as const, bytes }
  }
  const stored = async () => (await client.node.status({})).content?.chunks
  const collect = async () => {
    for await (const _ of client.content.collect({})) {
    }
  }
  const { clusterId } = await client.cluster.clusterStatus({})
  // The cluster has no such upload, so it counts as ended.
  await chunks.store(node.peerId, `${clusterId}/7`, [chunkOf('one'), chunkOf('two')])
  expect(await stored()).toBe(2)
  await collect()
  expect(await stored()).toBe(0)
  // Nobody can tell whether this one has ended. It expires.
  await chunks.store(node.peerId, 'another-name', [chunkOf('three')])
  await collect()
  expect(await stored()).toBe(1)
})
