/**
 * A peer outside of the cluster asks a whole node for chunks, and must not learn which private
 * files it has.
 */
import { multiaddr } from '@multiformats/multiaddr'
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/config.js'
import { cidOf, parseCid, sha256 } from '../../src/content/index.js'
import { createNode } from '../../src/node/index.js'
import { clientOf } from '../exchange/support.js'
import { bareNode } from '../network/calls-support.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

async function onlineNode() {
  const flags = {
    'network.listen': ['/ip4/127.0.0.1/tcp/0'],
    'network.mdns': false,
    'api.listen': '127.0.0.1:0',
    'log.level': 'error',
  }
  const node = await createNode(await loadSettings({ dataDir: tempDir(), flags, env: {} }))
  cleanUp(() => node.stop())
  await node.start()
  const client = new ApiClient(node.api)
  cleanUp(() => client.close())
  return { node, client }
}

async function* once(text: string) {
  yield Buffer.from(text)
}

test('private files: strangers can fetch only pinned and public content', async () => {
  const { node, client } = await onlineNode()
  const stranger = await bareNode()
  await stranger.libp2p.dial(node.addrs().map((addr) => multiaddr(addr)))
  const chunks = clientOf(stranger)
  const has = (cids: readonly CID[]) => chunks.has(node.peerId, cids)
  /** @returns what anybody can compute who guesses the text: the CIDs of its manifest and chunk */
  const put = async (text: string, path: string, policy = 'default') => {
    const { cid } = await client.put(once(text), path, { policy })
    return [parseCid(cid), cidOf('chunk', sha256(Buffer.from(text)))]
  }

  const secret = await put('the code is 4711', '/secret')
  expect(secret).toHaveLength(2)
  expect(await has(secret)).toEqual([false, false])
  for (const cid of secret) {
    await expect(chunks.retrieve(node.peerId, cid, 1024)).rejects.toMatchObject({
      code: 'NOT_FOUND',
    })
    await expect(chunks.find(node.peerId, cid)).rejects.toMatchObject({ code: 'NOT_FOUND' })
  }

  const open = await put('for everybody', '/open', 'public')
  expect(await has([...open, ...secret])).toEqual([true, true, false, false])
  const read = await chunks.retrieve(node.peerId, open[1]!, 1024)
  expect(Buffer.from(read.subarray()).toString()).toBe('for everybody')
  const found = await chunks.find(node.peerId, open[1]!, { sizeMaxBytes: 1024 })
  expect(Buffer.from(found!.subarray()).toString()).toBe('for everybody')

  await client.publish(once('the code is 4711'))
  expect(await has(secret)).toEqual([true, true])
  await client.content.pinRemove({ cid: String(secret[0]) })
  await eventually('the pin no longer counts', async () => !(await has(secret)).includes(true))
})
