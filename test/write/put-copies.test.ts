// @module-tag full
/** Whole nodes: a put stores files on several of them at once. */
import { expect, test } from 'vitest'
import type { ApiClient } from '../../src/client/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { startPeers } from '../support/nodes.js'
import { eventually } from '../support/temp.js'

async function put(client: ApiClient, path: string, bytes: Uint8Array) {
  return await client.put(bytes, path)
}

async function read(client: ApiClient, path: string): Promise<Buffer> {
  const pieces: Uint8Array[] = []
  for await (const piece of (await client.downloadPath(path)).body) pieces.push(piece)
  return Buffer.concat(pieces)
}

test('put: three nodes have the file, and the others can read it when the first one is gone', async () => {
  const [first, ...others] = await startPeers(4)
  const bytes = randomBytes(20 * MIB, 1)
  const { copies, copiesWanted, members } = await put(first!.client, '/a', bytes)
  expect({ copiesWanted, members }).toEqual({ copiesWanted: 3, members: 4 })
  // On a busy machine, one of them may be too slow. It gets the file afterwards.
  expect(copies).toBeGreaterThanOrEqual(2)
  const holders = await eventually('three holders', async () => {
    const { holders } = await first!.client.namespace.statPath({ path: '/a' })
    return holders.length === 3 && holders
  })
  await first!.node.stop()
  const reader = others.find(({ node }) => !holders.includes(node.peerId))
  expect(Buffer.compare(await read(reader!.client, '/a'), bytes)).toBe(0)
})
